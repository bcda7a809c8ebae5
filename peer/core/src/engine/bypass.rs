//! Bypass: plays the objects that the origin's own playlist lists while no statements arrive from
//! the signer.
//!
//! The objects are played unverified and are not relayed. The origin's sequence numbers are the
//! same as in descriptors, so nothing is skipped or repeated when bypass begins or ends. It ends
//! with the first statement about a newer segment.

use std::sync::Arc;

use espalier_media::hls::{DeclaredInit, MediaPlaylist, Part, Segment};
use espalier_media::{ChunkHashes, Descriptor, HashedObject, ObjectKey, ObjectKind, TrackIndex};

use espalier_protocol::TrackName;

use crate::command::{Command, Publication};
use crate::track::{Bypass, Unsigned};

use super::RelayEngine;

/// The number of segments with which a peer starts if it has not received any statement.
const BEGIN_WITH: usize = 3;
/// The maximum number of segments that are added from one playlist.
const MAX_SEGMENTS: usize = 8;
/// The longest pause between two playlist requests, in target durations.
const MAX_PAUSE: u32 = 3;

impl RelayEngine {
    /// Enters bypass when a statement is late by more than the grace period, and requests playlists
    /// while in bypass.
    pub(super) fn tend_bypass(&mut self, t: usize) {
        let now = self.now;
        let track = &self.tracks[t];
        let (target, grace) = (track.target(), track.grace());
        let late = track.due().is_some_and(|due| now >= due + grace);
        // If the player gets the segments in parts, nobody plays them whole.
        let is_played = |index| self.parts_of(index).is_none();
        let known = track.header.is_some() && track.index.is_some_and(is_played);
        let assigned_at = track.stripes.iter().map(|stripe| stripe.assigned_at).max();
        let waited = assigned_at.is_some_and(|at| now >= at + grace * 2);
        let never = track.rhythm.due().is_none() && waited;
        if !track.bypass.active && known && (late || never) {
            let poll_at = now + self.jitter(target / 4);
            let bypass = &mut self.tracks[t].bypass;
            (bypass.active, bypass.poll_at) = (true, poll_at);
        }
        let track = &mut self.tracks[t];
        if track.bypass.active && !track.bypass.asked && now >= track.bypass.poll_at {
            track.bypass.asked = true;
            let (track, uri) = (track.name.clone(), track.uri.clone());
            self.commands.push_back(Command::FetchPlaylist { track, uri });
        }
    }

    pub(super) fn on_playlist(&mut self, name: &TrackName, playlist: Option<&MediaPlaylist>) {
        let Some(t) = self.tracks.iter().position(|track| track.name == *name) else {
            return;
        };
        if !self.tracks[t].bypass.active {
            return;
        }
        if playlist.is_some_and(|playlist| self.waits_for_signer(t, playlist)) {
            return;
        }
        let found = playlist.is_some_and(|playlist| self.follow(t, playlist));
        let target = self.tracks[t].target();
        let idle = if found { 0 } else { self.tracks[t].bypass.idle.saturating_add(1) };
        // The pause grows while the origin publishes nothing new, so that its whole audience does
        // not overload it.
        let pause = (target / 2 * (1 + idle)).min(target * MAX_PAUSE);
        let poll_at = self.now + pause + self.jitter(pause / 4);
        let bypass = &mut self.tracks[t].bypass;
        let plays = bypass.plays || found;
        *bypass = Bypass {
            active: true,
            asked: false,
            poll_at,
            idle,
            plays,
            is_origin_late: bypass.is_origin_late || playlist.is_some() && !plays,
        };
        self.dirty = true;
    }

    /// Gives the signer time for the segments of a playlist if the origin has listed them late, for
    /// example because its playlists are cached. Returns whether it does.
    fn waits_for_signer(&mut self, t: usize, playlist: &MediaPlaylist) -> bool {
        let track = &mut self.tracks[t];
        let is_new = playlist.last_sequence() > track.newest.map(|newest| newest.sequence);
        let waits = is_new && track.bypass.is_origin_late && !track.is_in_parts();
        if waits {
            track.bypass =
                Bypass { active: true, poll_at: self.now + track.grace(), ..Bypass::default() };
        }
        waits
    }

    /// Plays the new segments of a playlist. Returns whether there were any.
    fn follow(&mut self, t: usize, playlist: &MediaPlaylist) -> bool {
        let track = &self.tracks[t];
        let (Some(index), Some(header)) = (track.index, track.header()) else {
            return false;
        };
        let epoch = track.newest.map_or(header.epoch, |newest| newest.epoch);
        if index.is_parts() {
            return self.follow_parts(t, index, epoch, playlist);
        }
        let from = match track.newest {
            Some(newest) => playlist.segments.partition_point(|s| s.sequence <= newest.sequence),
            None => playlist.segments.len().saturating_sub(BEGIN_WITH),
        };
        let new: Vec<&Segment> = playlist.segments[from..].iter().take(MAX_SEGMENTS).collect();
        let found = !new.is_empty();
        for segment in new {
            let key = ObjectKey::segment(index, epoch, segment.sequence);
            let init = self.follow_one(t, key, segment.init.as_deref());
            if !segment.gap {
                self.bypass_object(t, segment.descriptor(index, epoch, init, unread()));
                self.tracks[t].playout.append(key, segment.duration);
            }
        }
        let behind = self.tracks[t].hold_back();
        self.tracks[t].playout.start(behind, self.now);
        found
    }

    /// Plays the new parts of a playlist. Returns whether there were any.
    fn follow_parts(
        &mut self,
        t: usize,
        index: TrackIndex,
        epoch: u32,
        playlist: &MediaPlaylist,
    ) -> bool {
        let key = |part: &Part| ObjectKey::part(index, epoch, part.sequence, part.number);
        let first = playlist.parts.iter().rev().find(|part| part.number == 0);
        let newest = self.tracks[t].newest;
        let is_new = |part: &&Part| match newest {
            Some(newest) => key(part) > newest,
            None => first.is_some_and(|first| part.sequence >= first.sequence),
        };
        let new: Vec<&Part> = playlist.parts.iter().filter(is_new).collect();
        let begin = newest.map(|newest| newest.sequence).or(new.first().map(|part| part.sequence));
        for part in &new {
            let key = key(part);
            let init = self.follow_one(t, key, part.init.as_deref());
            if !part.gap {
                self.bypass_object(t, part.descriptor(index, epoch, init, unread()));
                self.tracks[t].playout.append(key, part.duration);
            }
        }
        let is_whole = |it: &&Segment| Some(it.sequence) >= begin && !new.is_empty();
        for segment in playlist.segments.iter().filter(is_whole) {
            let object = ObjectKey::segment(index, epoch, segment.sequence);
            let init = segment.init.as_deref();
            let init = init.map(|init| self.bypass_init(t, object, init));
            if self.ring.get(&object).is_none() {
                self.publish(Publication::Unverified {
                    object,
                    descriptor: Some(Arc::new(segment.closing(index, epoch, init))),
                    body: Vec::new(),
                });
            }
        }
        let behind = self.tracks[t].hold_back();
        self.tracks[t].playout.start(behind, self.now);
        !new.is_empty()
    }

    /// Makes an object the newest one. Returns the sequence number of its init section.
    fn follow_one(&mut self, t: usize, key: ObjectKey, init: Option<&DeclaredInit>) -> Option<u64> {
        let init = init.map(|init| self.bypass_init(t, key, init));
        self.tracks[t].newest = Some(key);
        self.tracks[t].start.get_or_insert(key);
        init
    }

    /// Returns the sequence number of an init section. A known one is recognised by its URI and
    /// range; a new one is read.
    fn bypass_init(&mut self, t: usize, key: ObjectKey, init: &DeclaredInit) -> u64 {
        let signed = self.signed_init(key.track, key.epoch, init);
        if let Some(sequence) = signed {
            let known = ObjectKey::init(key.track, key.epoch, sequence);
            self.list_init(known);
            self.begin(t, known);
        }
        let unsigned = || {
            let same = |u: &Unsigned| u.uri == init.uri && u.byte_range == init.byte_range;
            let found =
                self.tracks[t].unsigned.iter().find(|(k, u)| k.kind == ObjectKind::Init && same(u));
            found.map(|(key, _)| key.sequence)
        };
        if let Some(sequence) = signed.or_else(unsigned) {
            return sequence;
        }
        let key = ObjectKey::init(key.track, key.epoch, key.sequence);
        self.bypass_object(t, init.descriptor(key.track, key.epoch, key.sequence, unread()));
        key.sequence
    }

    fn signed_init(&self, track: TrackIndex, epoch: u32, init: &DeclaredInit) -> Option<u64> {
        let same = |descriptor: &Descriptor| {
            descriptor.key.epoch == epoch
                && descriptor.key.kind == ObjectKind::Init
                && descriptor.uri == init.uri
                && descriptor.byte_range == init.byte_range
        };
        let known = self.ring.of_track(track).rev().map(|(_, object)| object.descriptor());
        known.into_iter().find(|descriptor| same(descriptor)).map(|d| d.key.sequence)
    }

    fn bypass_object(&mut self, t: usize, descriptor: Descriptor) {
        let key = descriptor.key;
        if self.ring.get(&key).is_some() {
            return;
        }
        let fresh = || Unsigned::new(descriptor.uri.clone(), descriptor.byte_range);
        // The object may already have been requested, because it was announced before the signer
        // failed.
        let unsigned = self.tracks[t].unsigned.entry(key).or_insert_with(fresh);
        unsigned.bypass = Some(Arc::new(descriptor));
        self.play_unsigned(t);
    }
}

/// Returns a placeholder for an object of which only the playlist's description is known.
fn unread() -> HashedObject {
    HashedObject { length: 0, chunk_hashes: ChunkHashes::default() }
}
