//! Learns how long an MPD's segments take to reach the CDN.
//!
//! Many MPDs leave it to the clock which segments exist, and rely on players to stay some seconds behind.
//! An HLS player requests whatever is listed. So the clock by which segments are listed stands still while
//! one of them is missing. If that one then arrives, the clock stays so much behind. It cannot fall behind by
//! more than an upload takes, however many tracks wait at once.
//!
//! The delay shortens the player's buffer, so a single late segment is soon forgotten. The longer
//! segments have been late, the longer it is kept.

use std::ops::Range;
use std::time::Duration;

/// The interval at which a missing segment is requested.
pub(crate) const RETRY: Duration = Duration::from_millis(500);
/// How long a player's request waits for its segment. ExoPlayer gives up after 8 s.
pub(crate) const PATIENCE: Duration = Duration::from_secs(7);
/// The longest delay.
const MAX_DELAY: Duration = Duration::from_secs(30);
/// The delay is kept for this multiple of the time for which segments have been late, within these limits.
const MEMORY_FACTOR: u32 = 4;
const MEMORY: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(3_600));

#[derive(Debug, Default)]
pub(crate) struct Uploads {
    delay: Duration,
    /// Since when the clock stands still, and when it catches up unless a segment is still missing.
    standstill: Option<Range<Duration>>,
    /// When the first and the last of the late segments arrived.
    late: Option<Range<Duration>>,
}

impl Uploads {
    /// Returns how far the clock for listing segments is behind the real one.
    pub(crate) fn delay(&self, now: Duration) -> Duration {
        let is_remembered = self.late.as_ref().is_some_and(|late| now < late.end + memory(late));
        let learned = if is_remembered { self.delay } else { Duration::ZERO };
        let stood = self.standing_since(now).map_or(Duration::ZERO, |since| now - since);
        MAX_DELAY.min(learned + stood)
    }

    /// Records that the CDN lacks a listed segment, which is requested again after [`RETRY`].
    pub(crate) fn missing(&mut self, now: Duration) {
        self.standstill = Some(self.standing_since(now).unwrap_or(now)..now + RETRY * 2);
    }

    /// Records that a missing segment has arrived.
    pub(crate) fn arrived(&mut self, now: Duration) {
        self.delay = self.delay(now);
        self.standstill = self.standstill.take().map(|standstill| now..standstill.end);
        let recent = self.late.take().filter(|late| now < late.end + memory(late) * 2);
        self.late = Some(recent.map_or(now, |late| late.start)..now);
    }

    fn standing_since(&self, now: Duration) -> Option<Duration> {
        let current = self.standstill.as_ref().filter(|standstill| now < standstill.end);
        current.map(|standstill| standstill.start)
    }
}

fn memory(late: &Range<Duration>) -> Duration {
    ((late.end - late.start) * MEMORY_FACTOR).clamp(MEMORY.0, MEMORY.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays segments of 2 s on two tracks for an hour. `upload_ms` says how late the segment with a number
    /// is. Returns how many segments were missing at first, and the delay in ms after each minute.
    fn play(upload_ms: impl Fn(u64) -> u64) -> (u64, Vec<u64>) {
        let zero = Duration::from_secs(100);
        let mut uploads = Uploads::default();
        let mut next = [1; 2];
        let mut missed_at_ms = [None; 2];
        let mut missed = 0;
        let mut delays_ms = Vec::new();
        for now_ms in (500..=3_600_000).step_by(500) {
            let now = zero + Duration::from_millis(now_ms);
            let delay_ms = crate::whole_ms(uploads.delay(now));
            delays_ms.extend((now_ms % 60_000 == 0).then_some(delay_ms));
            for (number, missed_at_ms) in next.iter_mut().zip(&mut missed_at_ms) {
                if *number * 2_000 + delay_ms > now_ms {
                    continue;
                }
                if now_ms >= *number * 2_000 + upload_ms(*number) {
                    if missed_at_ms.take().is_some() {
                        uploads.arrived(now);
                    }
                    *number += 1;
                } else if now_ms < *missed_at_ms.get_or_insert(now_ms) + crate::whole_ms(PATIENCE) {
                    missed += u64::from(*missed_at_ms == Some(now_ms));
                    uploads.missing(now);
                } else {
                    *missed_at_ms = None;
                    *number += 1;
                }
            }
        }
        (missed / 2, delays_ms)
    }

    #[test]
    fn the_delay_becomes_the_time_that_uploads_take_and_is_rarely_tested_again() {
        for upload_ms in [0, 500, 3_000, 10_000] {
            let (missed, delays_ms) = play(|_| upload_ms);
            // Each time that the delay is forgotten, the segments that are on their way are missed.
            let most = 6 * upload_ms.div_ceil(2_000);
            assert!(missed <= most, "{missed} segments were missing with {upload_ms} ms");
            assert_eq!(delays_ms.last(), Some(&upload_ms));
            assert_eq!(delays_ms.iter().max(), Some(&upload_ms));
        }
    }

    #[test]
    fn a_single_late_or_lost_segment_leaves_no_delay() {
        for upload_ms in [5_000, 9_000_000] {
            let (missed, delays_ms) = play(|number| if number == 9 { upload_ms } else { 0 });
            assert_eq!((missed, delays_ms.iter().max()), (1, Some(&0)), "{upload_ms}");
        }
    }
}
