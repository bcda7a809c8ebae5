//! Infers from a player's requests whether somebody watches. A page asks its media element instead.

use std::time::Duration;

use espalier_media::TrackKind;

use super::participation::{Participation, Unused};
use super::startup::Startup;

/// What a player has lately requested.
#[derive(Debug, Default)]
pub struct Presence {
    /// What the tree has done for these requests.
    pub participation: Participation,
    /// The first request since the player began or resumed.
    began_at: Duration,
    /// The discontinuity sequence of the last request for a variant.
    discontinuity: u64,
    loaded_at: Option<Duration>,
}

impl Presence {
    /// Records the discontinuity sequence of a request.
    pub(crate) fn entered(&mut self, kind: TrackKind, discontinuity: u64, now: Duration) {
        if kind == TrackKind::Variant && discontinuity != self.discontinuity {
            self.discontinuity = discontinuity;
            self.participation.changed(now);
        }
    }

    /// Records a request. The player reads the proxy's playlists, so each has the channel's names.
    pub(crate) fn requested(&mut self, target: Duration, now: Duration) {
        if !self.is_playing(now) {
            self.began_at = now;
            self.participation.excused(now);
        }
        self.participation.segment = target;
        self.participation.requested_at = Some(now);
        self.participation.matched(now);
    }

    /// Records whether the last request was behind live, or in a stream that has ended.
    pub(crate) fn set_lingering(&mut self, lingers: bool, now: Duration) {
        self.participation.linger(lingers.then_some(now));
        if lingers {
            self.participation.excused(now);
        }
    }

    /// Records that media have arrived from the CDN.
    pub(crate) fn loaded(&mut self, now: Duration) {
        self.loaded_at = Some(now);
    }

    /// Returns whether the player has lately requested media.
    #[must_use]
    pub fn is_playing(&self, now: Duration) -> bool {
        let timeout = self.participation.timeout();
        self.participation.requested_at.is_some_and(|last| now < last + timeout)
    }

    /// Returns whether a viewer that keeps its session should receive nothing for now.
    pub fn is_useless(&mut self, now: Duration) -> bool {
        matches!(self.participation.poll(now, true), Some(Unused::Useless | Unused::Late))
    }

    /// Returns whether the player plays, and has finished its start.
    pub(super) fn has_started(&self, now: Duration) -> bool {
        let last_request = self.participation.requested_at;
        let startup = Startup {
            began_at: self.began_at,
            // Behind live, a player loads far ahead at once.
            is_buffered: self.participation.lingers(now) && self.loaded_at >= Some(self.began_at),
            quiet_since: self.loaded_at.filter(|at| Some(*at) >= last_request),
        };
        self.is_playing(now) && startup.has_ended(now)
    }

    pub(super) fn is_absent(&self, now: Duration) -> bool {
        !self.is_playing(now) && !self.participation.lingers(now)
    }
}
