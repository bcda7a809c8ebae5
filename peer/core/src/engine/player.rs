//! Follows the player: which objects it needs from the engine, and when.
//!
//! Invariant: a viewer without children asks the CDN for nothing while its player fetches by itself.

use core::time::Duration;

use espalier_media::ObjectKey;

use crate::command::Publication;
use crate::ring::{Object, Status};

use super::RelayEngine;

impl RelayEngine {
    pub(super) fn on_player_wants(&mut self, key: ObjectKey, within: Option<Duration>) {
        let Some(t) = self.track_of(key.track) else { return };
        let now = self.now;
        if let Some(object) = self.ring.get_mut(&key) {
            (object.is_asked_for, object.needed_at) = (true, within.map(|time| now + time));
        }
        self.follow_player(t, key, within, true);
        let init = self.ring.init_of(&key).filter(|_| !self.has_player);
        for key in init.into_iter().chain([key]).chain(self.start_with_player(t, key)) {
            // An object that is being received needs no extra request.
            if let Some(object) = self.ring.get_mut(&key).filter(|it| it.status() == Status::Absent)
            {
                object.player_waits = Some(now);
                self.begin(t, key);
            }
        }
    }

    pub(super) fn on_player_fetches(&mut self, key: ObjectKey) {
        let Some(t) = self.track_of(key.track) else { return };
        self.follow_player(t, key, None, false);
        let is_wanted = self.ring.get(&key).is_some_and(|it| it.status() == Status::Wanted);
        if is_wanted && !self.tracks[t].forwards() {
            self.withdraw_all(t, key);
            self.ring.release(&key, Status::Absent);
            self.stop_reading(key);
            self.publish(Publication::Lost { object: key });
        }
    }

    fn follow_player(
        &mut self,
        t: usize,
        key: ObjectKey,
        within: Option<Duration>,
        is_served: bool,
    ) {
        self.dirty = true;
        let Some(object) = self.ring.get(&key).filter(|_| key.is_played()) else { return };
        let track = &mut self.tracks[t];
        track.is_served = is_served;
        let goes_on = track.asked.replace(key).is_some_and(|it| key.sequence <= it.sequence + 1);
        // Without a time, only a jump shows that the player has moved forward.
        let behind = if within.is_none() && goes_on { Duration::MAX } else { track.hold_back() };
        let most = object.position.saturating_sub(within.unwrap_or_default());
        track.playout.follow(most, behind, self.now);
    }

    /// Moves the start of a new peer back to a recent segment that its player requests. Returns the
    /// segments that this adds.
    fn start_with_player(&mut self, t: usize, key: ObjectKey) -> Vec<ObjectKey> {
        let track = &mut self.tracks[t];
        let is_near = |newest: ObjectKey| key >= self.ring.first_listed(&newest.beginning());
        let moves = key.is_played() && !track.tree_flowed && track.newest.is_some_and(is_near);
        let Some(start) = track.start.filter(|start| moves && key < *start) else {
            return Vec::new();
        };
        track.start = Some(key);
        track.stripes.iter_mut().for_each(|stripe| stripe.needs_renewal = true);
        let known = self.ring.of_track(key.track).map(|(it, _)| *it);
        known.filter(|it| it.is_played() && (key..start).contains(it)).collect()
    }

    /// Returns whether an object is worth a request to the CDN. While the engine serves the player,
    /// parts and repairs do not wait for its next request.
    pub(super) fn is_needed(&self, t: usize, key: &ObjectKey) -> bool {
        let track = &self.tracks[t];
        !self.has_player
            || track.forwards()
            || track.is_served && (track.is_in_parts() || !track.is_root())
            || self.ring.get(key).is_some_and(|it| it.is_asked_for)
    }

    /// Lets the playhead advance as far as the first object that it lacks.
    pub(super) fn play(&mut self, t: usize) {
        let (track, at) = (&self.tracks[t], self.tracks[t].playout.position(self.now));
        let is_ahead = |it: &&Object| Some(it.position + it.descriptor().duration) > at;
        let wanted = track.index.into_iter().flat_map(|index| self.ring.wanted_of(index));
        let needed = wanted.filter(|key| key.is_played() && self.is_needed(t, key));
        let missing = needed.filter_map(|key| self.ring.get(key)).find(is_ahead);
        let playable = missing.map_or(track.playout.end(), |it| it.position);
        self.tracks[t].playout.advance(playable, self.now);
    }

    /// Returns how long it takes until this peer's player, or that of a child, reaches an object.
    pub(super) fn time_to(&self, t: usize, key: &ObjectKey) -> Option<Duration> {
        let (track, playout) = (&self.tracks[t], &self.tracks[t].playout);
        // An init section is needed with the first segment after the start.
        let key = track.start.filter(|_| !key.is_played()).map_or(*key, |it| it.max(*key));
        let position = self.ring.at_or_after(&key).map_or(playout.end(), |(_, it)| it.position);
        let lag = if track.forwards() { playout.lag } else { Duration::ZERO };
        Some(position.saturating_sub(playout.position(self.now)? + lag))
    }
}
