//! A virtual player. It estimates the position of a player that watches the track, and when that
//! player needs each segment.
//!
//! The virtual player starts as far before the end of the newest segment as HLS players do, which
//! is three target durations unless the origin says otherwise, or where the real player starts.
//! As soon as it has data there, it
//! advances in real time. If the next segment is missing, it stalls until the segment arrives. All
//! deadlines for repairs follow from it. It behaves the same for a peer that watches, for a relay,
//! which has no viewer, and for a peer whose real player is paused, because relaying must not
//! depend on pause and seek.
//!
//! It knows the segments' durations and whether they are available, but not their bytes.

use core::time::Duration;
use std::collections::VecDeque;

use espalier_media::ObjectKey;

/// The number of target durations between a player and the live edge.
pub(crate) const TARGETS_BEHIND: u32 = 3;
/// The maximum number of segments on the timeline.
const MAX_SEGMENTS: usize = 1_024;

#[derive(Debug, Clone, Copy)]
struct Segment {
    key: ObjectKey,
    start: Duration,
    end: Duration,
    available: bool,
}

/// The playhead. `since` is when it began to run from a position, or when it stalled at one.
#[derive(Debug, Clone, Copy)]
enum Playhead {
    Running { from: Duration, since: Duration },
    Stalled { at: Duration, since: Duration },
}

/// The timeline of a track and the playhead on it.
#[derive(Debug, Default)]
pub(crate) struct Playout {
    segments: VecDeque<Segment>,
    playhead: Option<Playhead>,
    stalls: u32,
    stalled: Duration,
}

/// The start of the first segment on the timeline. It is not zero, so that the playhead can start
/// before it.
const ORIGIN: Duration = Duration::from_secs(86_400);

impl Playout {
    /// Appends a segment, unless it is older than the newest one or the same.
    pub(crate) fn append(&mut self, key: ObjectKey, duration: Duration) {
        if self.segments.back().is_some_and(|last| last.key >= key) {
            return;
        }
        let start = self.segments.back().map_or(ORIGIN, |last| last.end);
        self.segments.push_back(Segment { key, start, end: start + duration, available: false });
        if self.segments.len() > MAX_SEGMENTS {
            self.segments.pop_front();
        }
    }

    /// Gives the next segment some time if the stream has paused. A player that went on at the live edge
    /// would need all further segments at once, so none of them could come from a parent.
    pub(crate) fn resume(&mut self, time: Duration, now: Duration) {
        if let Some(Playhead::Stalled { at, since }) = self.playhead
            && self.segments.back().is_some_and(|last| last.end <= at)
        {
            self.stalled += now.saturating_sub(since);
            self.playhead = Some(Playhead::Running { from: at.saturating_sub(time), since: now });
        }
    }

    /// Starts the playhead so far before the end of the newest segment, unless it has already
    /// started.
    pub(crate) fn start(&mut self, behind: Duration, now: Duration) {
        if self.playhead.is_none()
            && let Some(last) = self.segments.back()
        {
            let from = last.end.saturating_sub(behind);
            self.playhead = Some(Playhead::Running { from, since: now });
        }
    }

    /// Starts again with earlier segments, for which the real player waits. They are in order, and
    /// directly precede the timeline.
    pub(crate) fn start_earlier(&mut self, earlier: &[(ObjectKey, Duration)], now: Duration) {
        for &(key, duration) in earlier.iter().rev() {
            let end = self.segments.front().map_or(ORIGIN, |first| first.start);
            let start = end.saturating_sub(duration);
            self.segments.push_front(Segment { key, start, end, available: false });
            self.playhead = Some(Playhead::Running { from: start, since: now });
        }
    }

    /// Moves the playhead forward if it is further than `behind` before the end of the newest
    /// segment and nothing else is missing. Players of parts play faster then, until they have
    /// caught up.
    pub(crate) fn catch_up(&mut self, behind: Duration, now: Duration) {
        let (Some(at), Some(last)) = (self.position(now), self.segments.back()) else {
            return;
        };
        let from = last.end.saturating_sub(behind);
        if at < from && self.playable_end(at) >= last.start {
            self.playhead = Some(Playhead::Running { from, since: now });
        }
    }

    /// Moves the playhead behind a segment that the real player has left out.
    pub(crate) fn skip(&mut self, key: &ObjectKey, now: Duration) {
        let end = self.segments.iter().find(|it| it.key == *key).map(|it| it.end);
        if let Some(from) = end.filter(|_| end > self.position(now)) {
            self.stalled = self.stalls(now).1;
            self.playhead = Some(Playhead::Running { from, since: now });
        }
    }

    /// Marks a segment as available. This also applies to a segment that will never arrive and is
    /// skipped.
    pub(crate) fn make_available(&mut self, key: &ObjectKey, now: Duration) {
        self.advance(now);
        if let Some(segment) = self.segments.iter_mut().find(|segment| segment.key == *key) {
            segment.available = true;
        }
        self.advance(now);
    }

    /// Moves the playhead to its position at `now` and counts stalls.
    pub(crate) fn advance(&mut self, now: Duration) {
        let Some(playhead) = self.playhead else {
            return;
        };
        match playhead {
            Playhead::Running { from, since } => {
                let (reached, end) = (from + now.saturating_sub(since), self.playable_end(from));
                if end == from {
                    // The player has not begun to play. Waiting for the first data is no stall.
                    self.playhead = Some(Playhead::Running { from, since: now });
                } else if reached > end {
                    self.stalls += 1;
                    let dry = since + end.saturating_sub(from);
                    self.playhead = Some(Playhead::Stalled { at: end, since: dry });
                    self.advance(now);
                } else {
                    self.forget_played(reached);
                }
            }
            Playhead::Stalled { at, since } => {
                if self.playable_end(at) > at {
                    self.stalled += now.saturating_sub(since);
                    self.playhead = Some(Playhead::Running { from: at, since: now });
                }
            }
        }
    }

    /// Returns how long after `now` the player needs an object, or else the first segment after it.
    /// This is zero if the player is waiting for it or has passed it.
    pub(crate) fn time_to(&self, key: &ObjectKey, now: Duration) -> Option<Duration> {
        let start = match self.segments.iter().position(|segment| segment.key >= *key) {
            Some(0) if self.segments[0].key > *key && key.is_played() => Duration::ZERO,
            Some(at) => self.segments[at].start,
            None => self.segments.back()?.end,
        };
        Some(start.saturating_sub(self.position(now)?))
    }

    /// Returns how much media is available after the playhead without a gap.
    pub(crate) fn buffer(&self, now: Duration) -> Duration {
        self.position(now).map_or(Duration::ZERO, |at| self.playable_end(at).saturating_sub(at))
    }

    /// Returns how far the playhead is behind the end of the newest segment.
    pub(crate) fn latency(&self, now: Duration) -> Duration {
        let end = self.segments.back().map_or(Duration::ZERO, |last| last.end);
        self.position(now).map_or(Duration::ZERO, |at| end.saturating_sub(at))
    }

    /// Returns the number of stalls and their total duration.
    pub(crate) fn stalls(&self, now: Duration) -> (u32, Duration) {
        let current = match self.playhead {
            Some(Playhead::Stalled { since, .. }) => now.saturating_sub(since),
            Some(Playhead::Running { .. }) | None => Duration::ZERO,
        };
        (self.stalls, self.stalled + current)
    }

    fn position(&self, now: Duration) -> Option<Duration> {
        Some(match self.playhead? {
            Playhead::Running { from, since } => from + now.saturating_sub(since),
            Playhead::Stalled { at, .. } => at,
        })
    }

    /// Returns where a playhead at position `at` would stall. Everything before the first segment
    /// counts as available: it is what the player reads at its start, and the player requests that
    /// itself.
    fn playable_end(&self, at: Duration) -> Duration {
        let mut end = self.segments.front().map_or(at, |first| first.start.max(at));
        for segment in self.segments.iter().filter(|segment| segment.end > at) {
            if !segment.available {
                return end.min(segment.start.max(at));
            }
            end = segment.end;
        }
        end
    }

    fn forget_played(&mut self, position: Duration) {
        while self.segments.len() > 1 && self.segments[0].end < position {
            self.segments.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use espalier_media::TrackIndex;

    const S: Duration = Duration::from_secs(1);
    const T: Duration = Duration::from_secs(2);

    fn key(sequence: u64) -> ObjectKey {
        ObjectKey::segment(TrackIndex(0), 0, sequence)
    }

    /// Creates a player that joined at segment 10, at time zero.
    fn joined() -> Playout {
        let mut playout = Playout::default();
        playout.append(key(10), T);
        playout.start(T * TARGETS_BEHIND, Duration::ZERO);
        playout.make_available(&key(10), Duration::ZERO);
        playout
    }

    #[test]
    fn playback_starts_three_target_durations_behind_live() {
        let playout = joined();
        assert_eq!(playout.latency(Duration::ZERO), T * 3);
        assert_eq!(playout.buffer(Duration::ZERO), T * 3);
        assert_eq!(playout.time_to(&key(10), Duration::ZERO), Some(T * 2));
    }

    #[test]
    fn a_late_segment_stalls_it_and_its_arrival_ends_the_stall() {
        let mut playout = joined();
        playout.append(key(11), T);
        playout.advance(S * 6);
        assert_eq!(playout.stalls(S * 6), (0, Duration::ZERO));
        playout.advance(S * 7);
        assert_eq!(playout.stalls(S * 7), (1, S));
        assert_eq!(playout.time_to(&key(11), S * 7), Some(Duration::ZERO));
        playout.make_available(&key(11), S * 8);
        assert_eq!(playout.stalls(S * 9), (1, S * 2));
        assert_eq!(playout.buffer(S * 8), T);
    }

    #[test]
    fn waiting_for_the_first_data_is_no_stall() {
        let mut playout = Playout::default();
        for sequence in 10..14 {
            playout.append(key(sequence), T);
        }
        playout.start(T * TARGETS_BEHIND, Duration::ZERO);
        playout.advance(S);
        playout.make_available(&key(10), S);
        playout.make_available(&key(11), S * 2);
        assert_eq!(playout.stalls(S * 2), (0, Duration::ZERO));
        assert_eq!(playout.buffer(S * 2), T);
        playout.advance(S * 5);
        assert_eq!(playout.stalls(S * 5), (1, S), "segment 12 is missing");
    }

    #[test]
    fn a_steady_stream_never_stalls_it() {
        let mut playout = joined();
        for n in 0..500_u32 {
            let now = T * (n + 1);
            playout.append(key(11 + u64::from(n)), T);
            playout.make_available(&key(11 + u64::from(n)), now);
            assert_eq!(playout.latency(now), T * 3);
        }
        assert_eq!(playout.stalls(T * 500), (0, Duration::ZERO));
        assert!(playout.segments.len() < 6);
    }

    #[test]
    fn playback_catches_up_where_nothing_is_missing() {
        let mut playout = joined();
        playout.append(key(11), T);
        // The player began half a segment late.
        playout.catch_up(T * 3, S);
        assert_eq!(playout.latency(S), T * 3);
        playout.append(key(12), T);
        playout.catch_up(T * 3, S);
        assert_eq!(playout.latency(S), T * 4, "segment 11 is missing");
        playout.make_available(&key(11), S);
        playout.catch_up(T * 3, S);
        assert_eq!(playout.latency(S), T * 3);
        assert_eq!(playout.time_to(&key(12), S), Some(T * 2));
        assert_eq!(playout.stalls(S), (0, Duration::ZERO));
    }

    #[test]
    fn after_a_pause_of_the_stream_parents_have_time_again() {
        let mut playout = joined();
        for (sequence, now) in [(11, S * 20), (12, S * 22)] {
            playout.advance(now);
            playout.resume(T, now);
            playout.append(key(sequence), T);
            assert_eq!(playout.time_to(&key(sequence), now), Some(T));
            playout.make_available(&key(sequence), now + S);
        }
        assert_eq!(playout.stalls(S * 23), (1, S * 14));
    }

    #[test]
    fn a_gap_ends_the_buffer() {
        let mut playout = joined();
        for sequence in 11..14 {
            playout.append(key(sequence), T);
        }
        playout.make_available(&key(12), S);
        assert_eq!(playout.buffer(S), S * 5);
        playout.make_available(&key(11), S);
        assert_eq!(playout.buffer(S), S * 9);
    }
}
