//! An HLS player, and what its viewer sees.
//!
//! It reloads the playlist as RFC 8216 says, starts some segments behind live, and loads one segment
//! after the other. It plays a segment when that is complete. A player of parts learns of each part
//! at once, as with blocking reloads, and starts one part further behind.
//!
//! Like hls.js, it starts with the first rendition, moves down when that exceeds 95 % of the estimated
//! bandwidth, and moves up when the next one is below 70 %.

use std::time::Duration;

use espalier_peer_core::TrackName;

use crate::origin::{Origin, TARGET};
use crate::page::{Playback, millis};

/// A shorter wait for a segment does not stop the picture, because the decoder still has frames.
const UNNOTICED: Duration = Duration::from_millis(100);
/// How much of the stream a playlist lists at least.
const WINDOW: Duration = Duration::from_secs(20);

/// How much a player that is far behind live buffers, as hls.js does at least.
const MAX_BUFFER: Duration = Duration::from_secs(30);

/// A player. Segments and parts are known by their numbers.
#[derive(Debug, Default)]
pub(super) struct Screen {
    /// The duration of a segment or part.
    interval: Duration,
    behind: u64,
    /// The picture stops with so much left in the buffer, because the decoder needs its next frames.
    pub(super) undecoded: Duration,
    /// The rendition. Each level halves the bitrate.
    pub(super) level: u32,
    /// Whether it is kept at the lowest one.
    pub(super) is_lowered: bool,
    estimate_bps: Option<u64>,
    newest: Option<u64>,
    reload_at: Duration,
    /// Whether the playlist is that of a recording.
    pub(super) has_ended: bool,
    next: Option<u64>,
    /// The segment that is being loaded.
    pub(super) loading: Option<u64>,
    /// When the buffer will be empty.
    pub(super) dry_at: Option<Duration>,
    pub(super) first_picture: Option<Duration>,
    /// When the picture stood still, and for how long.
    pub(super) stalls: Vec<(Duration, Duration)>,
}

impl Screen {
    pub(super) fn new(interval: Duration, behind: u64) -> Self {
        Self { interval, behind, ..Self::default() }
    }

    pub(super) fn is_shifted(&self) -> bool {
        self.behind > 20
    }

    /// Returns the tracks with which a native peer's session begins.
    pub(super) fn tracks(&self, origin: &Origin) -> Vec<TrackName> {
        if self.is_shifted() {
            return vec![TrackName::none()];
        }
        origin.track_names()[self.level as usize].parse().into_iter().collect()
    }

    pub(super) fn is_full(&self, now: Duration) -> bool {
        self.is_shifted() && self.buffer(now) >= MAX_BUFFER
    }

    /// Chooses the rendition after a download at this rate.
    pub(super) fn adapt(&mut self, sample_bps: u64, top_bps: u64, levels: u32) {
        let estimate =
            self.estimate_bps.map_or(sample_bps, |estimate| estimate.midpoint(sample_bps));
        let fits = |level: &u32| {
            top_bps >> level <= estimate * if *level < self.level { 70 } else { 95 } / 100
        };
        self.level = (0..levels).find(fits).filter(|_| !self.is_lowered).unwrap_or(levels - 1);
        self.estimate_bps = Some(estimate);
    }

    /// Returns whether to load the playlist, in which the origin lists this segment last.
    pub(super) fn reloads(&self, listed: u64, now: Duration) -> bool {
        let is_due =
            if self.interval < TARGET { self.newest < Some(listed) } else { now >= self.reload_at };
        is_due && !self.has_ended
    }

    /// Takes the newest segment of a playlist that was requested at this time.
    pub(super) fn on_playlist(&mut self, newest: u64, requested: Duration) {
        self.reload_at = requested + self.interval / if Some(newest) > self.newest { 1 } else { 2 };
        self.newest = Some(newest);
    }

    /// Returns a segment to load now.
    pub(super) fn poll(&mut self) -> Option<u64> {
        let in_parts = self.interval < TARGET;
        let newest = self.newest.filter(|_| self.loading.is_none())?;
        let window = (WINDOW.as_millis() / self.interval.as_millis()).max(6);
        let next = self
            .next
            .filter(|next| self.is_shifted() || u128::from(newest.saturating_sub(*next)) < window);
        let next = next.unwrap_or((newest + 1).saturating_sub(self.behind) - u64::from(in_parts));
        self.loading = (next <= newest).then_some(next);
        self.loading
    }

    /// Returns how long the buffer lasts.
    pub(super) fn buffer(&self, now: Duration) -> Duration {
        self.dry_at.unwrap_or(now).saturating_sub(now)
    }

    /// Returns what a video element would show of it.
    pub(super) fn playback(&self) -> Playback {
        Playback {
            buffered_until: self.interval.as_secs_f64() * self.next.unwrap_or(0) as f64,
            dry_at_ms: self.dry_at.map(millis),
            paused_until_ms: 0.0,
        }
    }

    /// Plays the segment that was being loaded.
    pub(super) fn on_loaded(&mut self, now: Duration) {
        self.next = self.loading.take().map(|number| number + 1);
        self.first_picture.get_or_insert(now);
        self.count_stall(now);
        self.dry_at =
            Some(self.dry_at.map_or(now, |at| at.max(now + self.undecoded)) + self.interval);
    }

    /// Counts a stall that ends now.
    pub(super) fn count_stall(&mut self, now: Duration) {
        let stop = self.dry_at.map(|at| at - self.undecoded).filter(|at| now > *at + UNNOTICED);
        self.stalls.extend(stop.map(|at| (at, now - at)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_that_comes_after_the_buffer_has_run_out_is_a_stall() {
        let mut screen = Screen::new(TARGET, 3);
        let at = Duration::from_secs;
        screen.on_playlist(10, at(0));
        for (number, loaded) in [(8, 1), (9, 3), (10, 8)] {
            assert_eq!(screen.poll(), Some(number));
            screen.on_loaded(at(loaded));
        }
        assert_eq!(screen.poll(), None);
        screen.count_stall(at(11));
        assert_eq!(screen.first_picture, Some(at(1)));
        assert_eq!(screen.stalls, [(at(5), at(3)), (at(10), at(1))]);
    }
}
