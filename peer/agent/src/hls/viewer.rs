//! Estimates from the player's requests how far the viewer is behind live, which is the end of the
//! newest media that the playlist lists.
//!
//! The server knows what the player requests, but not what it shows. Whatever the player requests
//! for the first time, it has not shown yet. So the viewer is at least as far behind live as the
//! beginning of these media. The longest such distance is the estimate: without a jump, a viewer
//! does not get closer to live.
//!
//! The estimate is up to one segment too high, because a player may begin in the middle of the
//! first segment that it requests. After a pause, it is too low by what the player had buffered. A
//! jump within what the player has buffered causes no request, and is not noticed.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use espalier_media::{Descriptor, ObjectKey, ObjectKind, TrackKind};
use espalier_peer_core::PlayoutStatistics;
use tokio::time::Instant;

use super::demand::LINGER;
use crate::store::TrackView;

/// What is known of the player that sent requests last.
#[derive(Debug, Default)]
pub(crate) struct Viewer(Mutex<Watching>);

#[derive(Debug, Default)]
struct Watching {
    /// Until when the player counts as connected without another request.
    until: Option<Instant>,
    /// The estimate.
    behind: Option<Duration>,
    /// The end of the media that were requested last, for each kind of track.
    ends: HashMap<TrackKind, End>,
}

/// How far the end of some media was behind live at one time.
#[derive(Debug, Clone, Copy)]
struct End {
    behind: Duration,
    at: Instant,
}

/// Where some media are on the timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TimelinePosition {
    /// How far their beginning is behind live.
    behind: Duration,
    duration: Duration,
}

impl Viewer {
    /// Records a request for a playlist. A player sends these while it is paused, too. It counts as
    /// connected for `linger`.
    pub(super) fn reloads(&self, now: Instant, linger: Duration) {
        drop(self.watching(now, linger));
    }

    /// Records a request for media.
    pub(super) fn reads(&self, kind: TrackKind, place: TimelinePosition, now: Instant) {
        let mut watching = self.watching(now, LINGER);
        let end = End { behind: place.behind.saturating_sub(place.duration), at: now };
        let before = watching.ends.insert(kind, end);
        // The tolerance is two segments, because live moves on by whole segments.
        let jumps = before.is_some_and(|before| {
            let then = before.behind + now.saturating_duration_since(before.at);
            place.behind + place.duration * 2 < then
        });
        let before = watching.behind.filter(|_| !jumps);
        watching.behind = before.max(Some(place.behind));
    }

    /// Returns how far the viewer is behind live. If no player is connected, that is how far a
    /// player would be: the engine's virtual player.
    pub(crate) fn latency(&self, player: &PlayoutStatistics) -> Duration {
        self.behind_live(Instant::now()).unwrap_or(player.latency)
    }

    /// Returns how far the viewer is behind live, or `None` if no player is connected.
    fn behind_live(&self, now: Instant) -> Option<Duration> {
        let watching = self.lock();
        watching.behind.filter(|_| watching.is_connected(now))
    }

    /// Returns the state for a request. It begins anew if the player was away.
    fn watching(&self, now: Instant, linger: Duration) -> MutexGuard<'_, Watching> {
        let mut watching = self.lock();
        if !watching.is_connected(now) {
            *watching = Watching::default();
        }
        watching.until = watching.until.max(Some(now + linger));
        watching
    }

    /// No code panics while it holds the lock, so the data behind a poisoned lock is consistent.
    fn lock(&self) -> MutexGuard<'_, Watching> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watching {
    fn is_connected(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| now < until)
    }
}

impl TimelinePosition {
    /// Finds a segment or a part among what is listed. Segments that the peer does not have count
    /// as long as its own are on average.
    pub(super) fn of(key: &ObjectKey, view: &TrackView) -> Option<Self> {
        let played: Vec<_> = view
            .objects
            .iter()
            .filter_map(|object| object.descriptor())
            .filter(|it| it.key.is_played())
            .collect();
        let first = played.first()?.key;
        let sum = |is_meant: &dyn Fn(&ObjectKey) -> bool| -> Duration {
            let meant = played.iter().filter(|it| is_meant(&it.key));
            meant.map(|it: &&Descriptor| it.duration).sum()
        };
        let count = |segments: u64| u32::try_from(segments).unwrap_or(u32::MAX);
        // If the origin has restarted its numbering, there are segments of two epochs.
        let mut segments: Vec<_> =
            played.iter().map(|it| (it.key.epoch, it.key.sequence)).collect();
        segments.dedup();
        let average = sum(&|_| true) / count(segments.len() as u64);
        let place = |key: &ObjectKey| (key.epoch, key.sequence, key.part);
        let missing = match key.epoch == first.epoch {
            true => first.sequence.saturating_sub(key.sequence),
            false => 0,
        };
        let is_part = key.kind == ObjectKind::Part;
        let own = sum(&|it| {
            let is_of_segment = (it.epoch, it.sequence) == (key.epoch, key.sequence);
            is_of_segment && (!is_part || it.part == key.part)
        });
        Some(Self {
            behind: sum(&|it| place(it) >= place(key)) + average * count(missing),
            duration: if own.is_zero() { average } else { own },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);

    /// A player's requests: after how many seconds, for which kind of track, and how far behind
    /// live the segment of two seconds begins. Returns the estimate in seconds after the last one.
    fn estimate(requests: &[(u32, TrackKind, u32)]) -> Option<u64> {
        let (viewer, start) = (Viewer::default(), Instant::now());
        let mut now = start;
        for (after, kind, behind) in requests {
            now = start + S * *after;
            let (behind, duration) = (S * *behind, S * 2);
            viewer.reads(*kind, TimelinePosition { behind, duration }, now);
        }
        viewer.behind_live(now).map(|behind| behind.as_secs())
    }

    #[test]
    fn the_first_segment_tells_how_far_the_viewer_is_behind_live() {
        use TrackKind::{Audio, Variant};
        let start = [(0, Variant, 6), (0, Variant, 4), (0, Variant, 2)];
        assert_eq!(estimate(&start), Some(6));
        let steady = [(2, Variant, 2), (4, Variant, 2), (7, Variant, 2)];
        assert_eq!(estimate(&[&start[..], &steady].concat()), Some(6));
        // The sound is loaded later than the picture.
        let sound = [(0, Audio, 6), (3, Audio, 6), (3, Variant, 2), (5, Audio, 4)];
        assert_eq!(estimate(&[&start[..], &sound].concat()), Some(6));
        assert_eq!(estimate(&[]), None);
    }

    #[test]
    fn pauses_and_jumps_change_the_estimate() {
        use TrackKind::Variant;
        let start = [(0, Variant, 6), (0, Variant, 4), (0, Variant, 2)];
        let after = |more: &[_]| estimate(&[&start[..], more].concat());
        assert_eq!(after(&[(20, Variant, 20)]), Some(20), "a pause");
        assert_eq!(after(&[(2, Variant, 60), (4, Variant, 60)]), Some(60), "back");
        let and_to_live = [(2, Variant, 60), (4, Variant, 60), (9, Variant, 6)];
        assert_eq!(after(&and_to_live), Some(6));
        // The origin was silent, and so the player played all that it had.
        assert_eq!(after(&[(20, Variant, 2)]), Some(2));
    }

    #[test]
    fn a_player_is_connected_while_it_reloads_its_playlist() {
        let (viewer, start) = (Viewer::default(), Instant::now());
        viewer.reloads(start, LINGER);
        assert_eq!(viewer.behind_live(start), None, "it has not read anything");
        let place = TimelinePosition { behind: S * 6, duration: S * 2 };
        viewer.reads(TrackKind::Variant, place, start);
        viewer.reloads(start + LINGER / 2, LINGER);
        assert_eq!(viewer.behind_live(start + LINGER), Some(S * 6));
        assert_eq!(viewer.behind_live(start + LINGER * 2), None);
        // Another player begins anew.
        let place = TimelinePosition { behind: S, ..place };
        viewer.reads(TrackKind::Variant, place, start + LINGER * 2);
        assert_eq!(viewer.behind_live(start + LINGER * 2), Some(S));
    }
}
