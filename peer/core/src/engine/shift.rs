//! Time shift: follows a player that is far behind live, or in a recording.
//!
//! Its tracks have no parents and no children. The feed describes the segments around the player, and the
//! scheduler pulls them from the suppliers, which the planner chooses by the peer's [`Span`].

use core::time::Duration;

use bytes::Bytes;
use espalier_media::{ChunkIndex, ObjectKey, Place, SignedStatement, TrackKind};
use espalier_model::{Source, Span};

use super::RelayEngine;
use crate::command::Command;
use crate::object::{Object, Status};
use crate::stripe::Assigned;
use crate::track::{Shift, Track};

/// How many segments the peer pulls before the player asks for them. Slow suppliers would otherwise drain
/// its buffer.
const PREFETCHED: u64 = 2;

impl RelayEngine {
    pub(super) fn is_shifted(&self) -> bool {
        self.tracks.first().is_some_and(|it| it.shift.is_some())
    }

    fn kind_of(&self, track: &Track) -> Option<TrackKind> {
        Some(self.master_header()?.track(track.index?.whole())?.kind)
    }

    pub(super) fn on_player_seeks(&mut self, place: Place) {
        let Some(t) = self.shifted_track(&place) else { return };
        let known = self.ring.of_track(place.track).find(|(_, it)| place.fits(it.descriptor()));
        let (known, track) = (known.map(|it| *it.0), &mut self.tracks[t]);
        let Some(shift) = &mut track.shift else { return };
        shift.place = known.map_or(place, |it| Place::at(it.track, it.sequence));
        track.asked = known.or(track.asked);
        let is_covered = known
            .zip(shift.located)
            .is_some_and(|(key, (at, _))| key.sequence.wrapping_sub(at) < Place::AHEAD / 2);
        if !is_covered {
            let places = self.tracks.iter().filter_map(|it| Some(it.shift.as_ref()?.place.clone()));
            self.commands.push_back(Command::MoveFeed(places.collect()));
        }
        self.ticks.is_dirty = true;
    }

    /// Returns the track of a place. A new one replaces all live tracks, and the one of its kind.
    fn shifted_track(&mut self, place: &Place) -> Option<usize> {
        if let Some(t) = self.track_of(place.track).filter(|_| self.is_shifted()) {
            return Some(t);
        }
        let name = self.master_header()?.track(place.track)?.name.parse().ok()?;
        let track = Track {
            index: Some(place.track),
            shift: Some(Shift { place: place.clone(), located: None, buffer: Duration::ZERO }),
            is_served: true,
            ..Track::new(name, vec![Assigned::default()], self.now)
        };
        for t in (0..self.tracks.len()).rev() {
            let other = &self.tracks[t];
            if other.shift.is_none() || self.kind_of(other) == self.kind_of(&track) {
                self.drop_track(t);
            }
        }
        self.clear_spare();
        self.tracks.push(track);
        Some(self.tracks.len() - 1)
    }

    /// Returns to the live stream.
    pub(super) fn end_shift(&mut self) {
        self.player.loaded.clear();
        if self.is_shifted() {
            (0..self.tracks.len()).rev().for_each(|t| self.drop_track(t));
            self.clear_spare();
            self.statements.feed = super::statements::Feed::default();
            self.commands.push_back(Command::CloseFeed);
        }
    }

    /// Moves a track to where its feed is, and forgets the descriptors that are of no use there.
    pub(super) fn on_located(&mut self, key: ObjectKey) {
        let Some(track) = self.track_of(key.track).map(|t| &mut self.tracks[t]) else { return };
        let Some(shift) = &mut track.shift else { return };
        let before = shift.located.filter(|(at, _)| key.sequence.wrapping_sub(*at) <= Place::AHEAD);
        shift.located = Some((key.sequence, before.map_or(key.sequence, |it| it.1)));
        track.asked = track.asked.filter(|_| before.is_some()).max(Some(key));
        if before.is_none() {
            track.since = self.now;
            self.statements.forget_verified();
        }
        let is_useless = |(other, object): &(&ObjectKey, &Object)| {
            let is_near = other.sequence.abs_diff(key.sequence) <= Place::AHEAD;
            other.epoch != key.epoch || !(object.holds_any() || before.is_some() && is_near)
        };
        let useless = self.ring.of_track(key.track).filter(is_useless).map(|it| *it.0);
        for old in useless.collect::<Vec<_>>() {
            self.give_up(old, Status::Absent);
            self.ring.forget(&old);
        }
    }

    /// Takes a descriptor of a time-shifted track. The latest one stands, because files may be replaced.
    pub(super) fn take_shifted(&mut self, key: ObjectKey, statement: SignedStatement) {
        let hashes = statement.statement().as_object().map(|object| &object.chunk_hashes);
        if self.ring.get(&key).is_some_and(|known| Some(&known.descriptor().chunk_hashes) != hashes)
        {
            self.retract(key);
        }
        if self.ring.get(&key).is_none_or(|it| it.descriptor().is_unread) {
            self.ring.forget(&key);
            self.ring.insert(key, statement, self.now);
            self.list(key);
            let loaded = core::mem::take(&mut self.player.loaded).into_iter();
            self.player.loaded = loaded.filter(|it| !self.adopt_body(key, it)).collect();
        }
    }

    /// Forgets an object's descriptor. Its bytes are kept aside, in case the signer confirms them.
    fn retract(&mut self, key: ObjectKey) {
        // The signer may repeat what it has said before.
        self.statements.forget_verified();
        let Some(object) = self.ring.get(&key).filter(|it| !it.descriptor().is_unread) else {
            return;
        };
        let body = body_of(object);
        self.give_up(key, Status::Absent);
        self.ring.forget(&key);
        body.into_iter().for_each(|body| self.on_player_loaded(body));
    }

    /// Receives the segments that the player needs next, and no others.
    pub(super) fn tend_shift(&mut self, t: usize) {
        let Some(asked) = self.tracks[t].asked else { return };
        let is_left = |it: &&ObjectKey| it.sequence.abs_diff(asked.sequence) > PREFETCHED;
        for key in Vec::from_iter(self.ring.wanted_of(asked.track).filter(is_left).copied()) {
            self.give_up(key, Status::Absent);
        }
        // A player that starts needs the whole downlink, and one that uses its CDN needs nothing.
        if !self.tracks[t].buffer(self.now).is_zero() && self.tracks[t].is_served {
            for ahead in 1..=PREFETCHED {
                self.begin(
                    t,
                    ObjectKey { sequence: asked.sequence.saturating_add(ahead), ..asked },
                );
            }
        }
    }

    pub(super) fn on_player_loaded(&mut self, body: Bytes) {
        let tracks = self.tracks.iter().filter_map(|it| Some(it.shift.as_ref()?.place.track));
        let keys: Vec<_> = tracks.flat_map(|it| self.ring.of_track(it)).map(|it| *it.0).collect();
        if keys.into_iter().any(|key| self.adopt_body(key, &body)) {
            return;
        }
        self.player.loaded.push_back(body);
        while self.player.loaded.len() as u64 > Place::AHEAD * 4
            || self.player.loaded.iter().map(|it| it.len() as u64).sum::<u64>()
                > self.config.ring_bytes / 2
        {
            self.player.loaded.pop_front();
        }
    }

    /// Keeps what a live track has received while the player was paused.
    pub(super) fn keep_unplayed(&mut self, track: &Track) {
        let Some(asked) = track.asked.filter(|it| track.shift.is_none() && !it.track.is_parts())
        else {
            return;
        };
        let mut bytes: u64 = self.player.loaded.iter().map(|it| it.len() as u64).sum();
        for (_, object) in self.ring.of_track(asked.track).filter(|it| *it.0 > asked) {
            bytes += object.bytes();
            if bytes <= self.config.ring_bytes / 2 {
                self.player.loaded.extend(body_of(object));
            }
        }
    }

    /// Stores one of the player's downloads if it is this object, and returns whether it is.
    fn adopt_body(&mut self, key: ObjectKey, body: &Bytes) -> bool {
        let Some((t, chunks)) = self.track_of(key.track).zip(self.verified_chunks(key, body))
        else {
            return false;
        };
        self.begin(t, key);
        for (index, bytes) in chunks {
            self.accept(t, key, index, bytes, Some(Source::Cdn));
        }
        true
    }

    /// Returns the chunks of a body, if it is an object that the ring lacks.
    fn verified_chunks(&self, key: ObjectKey, body: &Bytes) -> Option<Vec<(ChunkIndex, Bytes)>> {
        let object = self.ring.get(&key).filter(|it| it.missing() > 0)?.descriptor();
        let chunks = (0..).map(ChunkIndex).zip(body.chunks(key.kind.chunk_size()));
        let verify = |(index, bytes)| {
            Some((index, (self.config.verify)(object, index, body.slice_ref(bytes)).ok()?))
        };
        (object.length == body.len() as u64).then(|| chunks.map(verify).collect())?
    }

    /// Returns whether an object is neither in memory nor on its way.
    pub(super) fn lacks(&self, key: &ObjectKey) -> bool {
        self.ring.get(key).is_none_or(|it| it.status() != Status::Wanted && !it.holds_any())
    }

    pub(super) fn on_restored(&mut self, statement: SignedStatement, body: &Bytes) {
        let key = statement.statement().as_object().map(|it| it.key);
        let Some(key) = key.filter(|it| self.lacks(it)) else { return };
        self.ring.forget(&key);
        self.ring.insert(key, statement, self.now);
        let Some(chunks) = self.verified_chunks(key, body) else {
            self.ring.forget(&key);
            return;
        };
        self.ring.want(&key);
        self.ring.get_mut(&key).into_iter().for_each(|it| it.is_restored = true);
        for (index, bytes) in chunks {
            self.ring.store(&key, index, bytes);
        }
        self.ticks.is_dirty = true;
    }

    /// Returns what the peer has of its video, or else of its first track.
    pub(super) fn span(&self) -> Option<Span> {
        let rank = |it: &&Track| (self.kind_of(it) != Some(TrackKind::Variant), it.is_in_parts());
        let track = self.tracks.iter().min_by_key(rank)?;
        let at = if track.shift.is_some() { track.asked } else { track.newest }?;
        let mut objects = self.ring.of_track(at.track);
        let oldest =
            objects.find(|(key, it)| key.epoch == at.epoch && key.is_played() && it.holds_any());
        let loaded = at.sequence.saturating_sub(Place::AHEAD.min(self.player.loaded.len() as u64));
        let began = track.shift.as_ref().and_then(|it| it.located).map_or(0, |it| it.1);
        let first = oldest.map_or(loaded, |it| it.0.sequence.min(loaded)).max(began);
        Some(Span { track: at.track, first, position: at.sequence })
    }
}

/// Returns an object's bytes, if it has any and lacks none.
fn body_of(object: &Object) -> Option<Bytes> {
    let chunks = (0..object.chunk_count()).map(|index| object.chunk(ChunkIndex(index)).cloned());
    let chunks = chunks.collect::<Option<Vec<_>>>().filter(|_| object.holds_any())?;
    Some(chunks.concat().into())
}
