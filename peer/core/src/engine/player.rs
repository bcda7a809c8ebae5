//! Follows the player: which objects it needs from the engine, and when.
//!
//! Invariant: a viewer without children asks the CDN for nothing while its player fetches by itself.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use espalier_media::ObjectKey;

use crate::command::Publication;
use crate::ring::{Object, Status};

use super::RelayEngine;

/// How long an object is awaited, in target durations. It counts as listed at the origin for so long if no
/// header defines the window.
const UNLISTED_AFTER: u32 = 8;
/// The number of failed requests after which an overdue object is given up, if the origin no longer lists it.
const MAX_FAILURES: u32 = 5;

/// What the engine knows of the player, apart from its place in each track.
#[derive(Debug, Default)]
pub(super) struct Player {
    pub(super) is_present: bool,
    /// The newest downloads of a time-shifted player that are not signed yet.
    pub(super) loaded: VecDeque<Bytes>,
}

impl RelayEngine {
    pub(super) fn on_player(&mut self, is_present: bool) {
        let was_present = core::mem::replace(&mut self.player.is_present, is_present);
        if is_present || !was_present {
            return;
        }
        // Without a player, the peer needs every segment, also those that it has left out so far.
        for t in 0..self.tracks.len() {
            let before = self.tracks[t].playout.buffer(self.now);
            self.play(t);
            let track = &mut self.tracks[t];
            if track.playout.buffer(self.now) < before {
                track.playout.restart_at_gap(track.target() / 2, self.now);
            }
        }
    }

    pub(super) fn on_player_wants(&mut self, key: ObjectKey, within: Option<Duration>) {
        let Some(t) = self.track_of(key.track) else { return };
        let now = self.now;
        // After a jump back, the neighbours have a segment's duration.
        let track = &mut self.tracks[t];
        let target = track.target();
        let mut allowed = within.or((!track.is_wanted(&key)).then_some(target));
        if let Some(object) = self.ring.get_mut(&key) {
            if let Some((shift, buffer)) = track.shift.as_mut().zip(allowed) {
                // Its buffer grows only while segments arrive faster than they play.
                allowed = Some(buffer.min(buffer / 4 + target / 2).min(target * 2));
                (shift.buffer, object.wanted_at) = (buffer, now);
            }
            (object.is_asked_for, object.needed_at) = (true, allowed.map(|time| now + time));
        }
        self.follow_player(t, key, within, true);
        let init = self.ring.init_of(&key).filter(|_| !self.player.is_present);
        for key in init.into_iter().chain([key]).chain(self.start_with_player(t, key)) {
            self.begin(t, key);
        }
    }

    pub(super) fn on_player_fetches(&mut self, key: ObjectKey) {
        let Some(t) = self.track_of(key.track) else { return };
        self.follow_player(t, key, None, false);
        let is_wanted = self.ring.get(&key).is_some_and(|it| it.status() == Status::Wanted);
        if is_wanted && !self.tracks[t].forwards() {
            self.withdraw_all(t, key);
            self.ring.release(&key, Status::Absent);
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
        self.ticks.is_dirty = true;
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
        let known = self.ring.of_track(key.track).map(|(it, _)| *it);
        known.filter(|it| it.is_played() && (key..start).contains(it)).collect()
    }

    /// Gives up an object that is no longer listed and that nobody delivers, or an overdue one that the
    /// player has skipped.
    pub(super) fn drop_if_hopeless(&mut self, t: usize, key: ObjectKey) {
        let (track, now) = (&self.tracks[t], self.now);
        let Some(object) = self.ring.get(&key).filter(|it| now > it.wanted_at + track.hold_back())
        else {
            return;
        };
        let is_old = now >= object.arrived + track.target() * UNLISTED_AFTER;
        let has_failed = object.failed_fetches >= MAX_FAILURES || is_old && key.is_played();
        let is_gone = has_failed
            && !self.cdn.fetches.values().any(|it| it.object == key)
            && !track.is_listed(&key).unwrap_or(!is_old)
            && self.time_left(t, &key).is_zero();
        let is_passed = track.asked > Some(key) && object.failed_fetches < MAX_FAILURES;
        let is_skipped = is_passed && key.is_played() && !object.is_asked_for;
        let is_needed = self.interest(t, &key).is_needed() || track.shift.is_some();
        // A child that arrives later must not make a root fetch all that its player has left out.
        if is_gone || is_skipped || !is_needed && (is_old || track.is_root()) {
            self.counters.objects_missed += u64::from(is_needed);
            self.give_up(key, if is_passed || !is_needed { Status::Absent } else { Status::Lost });
        }
    }

    /// Stops receiving an object. An absent one can be requested again.
    pub(super) fn give_up(&mut self, object: ObjectKey, status: Status) {
        self.track_of(object.track).into_iter().for_each(|t| self.withdraw_all(t, object));
        self.ring.release(&object, status);
        self.ticks.is_dirty = true;
        self.publish(match status == Status::Lost {
            true => Publication::Lost { object },
            false => Publication::Evicted { object },
        });
    }

    /// Lets the playhead advance as far as the first object that it lacks. The player does not wait for
    /// one that it has skipped.
    pub(super) fn play(&mut self, t: usize) {
        let (track, at) = (&self.tracks[t], self.tracks[t].playout.position(self.now));
        let is_ahead = |it: &&Object| Some(it.position + it.descriptor().duration) > at;
        let wanted = track.index.into_iter().flat_map(|index| self.ring.wanted_of(index));
        let needed = wanted.filter(|key| key.is_played() && self.interest(t, key).is_needed());
        let awaited = |key: &ObjectKey| {
            self.ring.get(key).filter(|object| object.is_asked_for || track.asked <= Some(*key))
        };
        let missing = needed.filter_map(awaited).find(is_ahead);
        let playable = missing.map_or(track.playout.end(), |it| it.position);
        self.tracks[t].playout.advance(playable, self.now);
    }

    /// Returns how long it takes until this peer's player, or that of a child, reaches an object.
    pub(super) fn time_to(&self, t: usize, key: &ObjectKey) -> Option<Duration> {
        let (track, playout) = (&self.tracks[t], &self.tracks[t].playout);
        // An init section is needed with the first segment after the start.
        let key = track.start.filter(|_| !key.is_played()).map_or(*key, |it| it.max(*key));
        let position = self.ring.at_or_after(&key).map_or(playout.end(), |(_, it)| it.position);
        Some(position.saturating_sub(playout.position(self.now)? + track.lead()))
    }
}
