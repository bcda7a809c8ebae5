//! Infers from requests which playlists are played, how far behind live, and with how much buffer.
//!
//! A request that continues one playlist's position in another is a switch, and takes effect at once. Any
//! other start may be a second player, or one that looks into every rendition as ffmpeg does. The next
//! requests then show which playlists are in use.

use std::collections::BTreeMap;
use std::time::Duration;

use espalier_media::{ObjectKey, ObjectKind, TrackKind};

use crate::time_shift::{Distance, STARTING_BUFFER};

/// How much of the stream a native viewer can keep for a player that is behind live.
const MEMORY_BITS: u64 = 8 << 27;
/// A track has no player after so many segments without a request. Blocking reloads take three.
const UNUSED_SEGMENTS: u32 = 5;
/// Players start at least so many target durations behind live (RFC 8216, section 6.3.3).
const HOLD_BACK: u32 = 3;

/// A request for a segment or a part.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Position {
    pub(crate) kind: TrackKind,
    pub(crate) key: ObjectKey,
    pub(crate) duration: Duration,
    /// How far its start is behind live.
    pub(crate) behind: Duration,
    pub(crate) target: Duration,
    pub(crate) bandwidth_bps: u64,
    /// Whether it counts as far behind live, whatever the distance.
    pub(crate) is_shifted: bool,
}

impl Position {
    /// Returns whether the live trees can still serve it so much `later`.
    pub(crate) fn is_near_live(&self, later: Duration) -> bool {
        !self.is_shifted && !self.distance(later).is_out_of_reach()
    }

    fn distance(&self, later: Duration) -> Distance {
        Distance {
            behind: self.behind.saturating_sub(self.duration) + later,
            segment: self.target,
            memory: Duration::from_secs(MEMORY_BITS / self.bandwidth_bps.max(1)),
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Playhead {
    pub(crate) last: Position,
    pub(crate) requested_at: Duration,
    /// When the player will have played everything before its last request.
    pub(crate) needed_at: Duration,
    /// The longest distance from live since the last jump.
    pub(crate) latency: Duration,
    /// When the player began here, or last jumped.
    began_at: Duration,
    /// When the playlist counts as left, unless it is continued.
    left_at: Option<Duration>,
}

impl Playhead {
    /// Returns whether the player may still be filling its buffer before it plays.
    pub(crate) fn is_starting(&self, now: Duration) -> bool {
        now < self.began_at + STARTING_BUFFER && self.needed_at < now + STARTING_BUFFER
    }

    fn is_left(&self, now: Duration) -> bool {
        self.left_at.is_some_and(|at| now >= at)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Demand {
    pub(crate) playheads: BTreeMap<String, Playhead>,
    /// Until when each playlist has a player, and whether it was requested more than once.
    active: BTreeMap<String, (Duration, bool)>,
    /// A request far behind each live playhead. It is a jump if the next one follows at once.
    jumps: BTreeMap<String, Playhead>,
}

impl Demand {
    pub(crate) fn reloaded(&mut self, name: &str, target: Duration, now: Duration) {
        self.active.retain(|_, (until, _)| now < *until);
        self.playheads.retain(|name, _| self.active.contains_key(name));
        let is_repeated = self.active.contains_key(name);
        self.active.insert(name.to_owned(), (now + target * UNUSED_SEGMENTS, is_repeated));
    }

    /// Returns whether a player has been rewound, and this request does not bring it back.
    pub(crate) fn stays_shifted(
        &self,
        position: &Position,
        has_ended: bool,
        now: Duration,
    ) -> bool {
        self.is_shifted(now) && (has_ended || !position.distance(Duration::ZERO).is_live())
    }

    pub(crate) fn is_shifted(&self, now: Duration) -> bool {
        self.played(now).any(|(_, playhead)| !playhead.last.is_near_live(Duration::ZERO))
    }

    /// Returns the best variant that is being played. A preview has no say in what the viewer receives.
    pub(crate) fn variant(&self, now: Duration) -> Option<(&String, &Position)> {
        let positions = self.played(now).map(|(name, playhead)| (name, &playhead.last));
        let variants = positions.filter(|(_, position)| position.kind == TrackKind::Variant);
        variants.max_by_key(|(_, position)| position.bandwidth_bps)
    }

    /// Records a request for media. Returns when the player needs them.
    pub(crate) fn requested(&mut self, name: &str, position: Position, now: Duration) -> Duration {
        self.reloaded(name, position.target, now);
        let goes_on = |it: &Playhead| position.key.sequence.wrapping_sub(it.last.key.sequence) <= 1;
        let jump = self.jumps.remove(name).filter(|it| now < it.requested_at + position.target / 2);
        let known = jump.filter(goes_on).or(self.playheads.get(name).copied());
        let continued = known.filter(goes_on);
        // The playlist stays wanted while another player requests its live media.
        let is_live = |it: Playhead| {
            it.last.is_near_live(Duration::ZERO) && now < it.requested_at + position.target * 3 / 2
        };
        if let Some(live) =
            known.filter(|it| is_live(*it) && !position.is_near_live(Duration::ZERO))
        {
            let (requested_at, needed_at, began_at) = (now, now, now);
            let jump = Playhead { last: position, requested_at, needed_at, began_at, ..live };
            self.jumps.insert(name.to_owned(), jump);
            return now;
        }
        let mut before = continued;
        let mut is_glance =
            continued.is_some_and(|it| it.is_left(now) && now < it.began_at + position.target / 2);
        if continued.is_none() && known.is_none_or(|it| it.is_left(now)) {
            let others = self
                .playheads
                .values_mut()
                .filter(|it| it.last.kind == position.kind && !it.is_left(now));
            for other in others {
                let is_switch = now >= other.began_at + position.target
                    && position.behind
                        <= other.last.behind + (now - other.requested_at) + position.duration / 2;
                other.left_at = Some(if is_switch { now } else { now + position.target * 2 });
                before = before.or(is_switch.then_some(*other));
                is_glance = before.is_none();
            }
        }
        let needed_at = match before {
            Some(it) if it.last.key == position.key => it.needed_at,
            Some(it) => it.needed_at + it.last.duration,
            None if position.key.kind == ObjectKind::Part => now,
            None => now + (position.target * HOLD_BACK).saturating_sub(position.behind),
        };
        // The media that have just arrived are still in the buffer, however late they were.
        let needed_at = needed_at.max(now + before.map_or(Duration::ZERO, |it| it.last.duration));
        let latency = before.map_or(position.behind, |it| it.latency.max(position.behind));
        let playhead = Playhead {
            last: position,
            requested_at: now,
            needed_at,
            latency,
            began_at: before.map_or(now, |it| it.began_at),
            left_at: is_glance.then_some(now),
        };
        self.playheads.insert(name.to_owned(), playhead);
        needed_at
    }

    /// Returns the playlists whose media are being played.
    pub(crate) fn played(&self, now: Duration) -> impl Iterator<Item = (&String, &Playhead)> {
        let is_active = move |name| self.active.get(name).is_some_and(|it| now < it.0);
        self.playheads.iter().filter(move |(name, it)| !it.is_left(now) && is_active(*name))
    }

    /// Returns whether another player is loading a better rendition. Behind live, only one of each kind is shared.
    pub(crate) fn is_preview(&self, position: &Position, now: Duration) -> bool {
        self.playheads.values().any(|Playhead { last, requested_at, .. }| {
            last.kind == position.kind
                && last.bandwidth_bps > position.bandwidth_bps
                && now < *requested_at + last.target * 3 / 2
        })
    }

    /// Returns the playlists whose live media are of use, or `None` if there is no player. Until it
    /// requests media, these are the ones that it reloads.
    pub(crate) fn wanted(&self, now: Duration) -> Option<Vec<&String>> {
        if self.played(now).next().is_some() {
            let near =
                self.played(now).filter(|(_, it)| it.last.is_near_live(now - it.requested_at));
            return Some(near.map(|it| it.0).collect());
        }
        let reloaded =
            self.active.iter().filter(|(_, (until, is_repeated))| *is_repeated && now < *until);
        Some(reloaded.map(|it| it.0).collect::<Vec<_>>()).filter(|it| !it.is_empty())
    }
}
