//! Handles the frames of other peers. Each chunk is verified before it is used.

use core::time::Duration;

use bytes::Bytes;
use espalier_media::{ChunkIndex, ObjectKey};

use espalier_protocol::{LinkState, PeerId, Source};

use crate::command::Publication;
use crate::frame::{DataHeader, Frame};
use crate::ring::Status;

use super::RelayEngine;
use super::links::up;

/// The maximum time to wait for a peer that is looking for a new source, whatever it expects.
const MAX_REPAIR: Duration = Duration::from_secs(4);
/// The source that delivered a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Via {
    Parent(PeerId),
    /// The standby, or the parent of another stripe.
    Standby(PeerId),
    Cdn,
    /// The parts of the segment, which this peer holds anyway.
    Parts,
}

impl RelayEngine {
    pub(super) fn on_frame(&mut self, peer: PeerId, bytes: Bytes) {
        let now = self.now;
        self.hear(peer);
        let Some(link) = up(&mut self.links, peer) else {
            return;
        };
        let greeted = link.greeted;
        match Frame::decode(bytes) {
            Err(error) => self.fail_link(peer, LinkState::Invalid, &error.to_string()),
            Ok(Frame::Hello(hello)) if !greeted => self.on_hello(peer, &hello),
            Ok(Frame::Bye { reason }) => self.on_bye(peer, &reason),
            Ok(_) if !greeted => {
                self.fail_link(peer, LinkState::Invalid, "a frame arrived before Hello")
            }
            Ok(Frame::Data(header, bytes)) => self.on_data(peer, header, bytes),
            Ok(frame) => {
                let allowed = if matches!(frame, Frame::Statement(_)) {
                    &mut link.statement_allowance
                } else {
                    &mut link.control_allowance
                };
                if allowed.try_take(1, now) {
                    self.on_control(peer, frame);
                } else {
                    self.fail_link(peer, LinkState::Invalid, "too many frames");
                }
            }
        }
    }

    fn on_control(&mut self, peer: PeerId, frame: Frame) {
        let now = self.now;
        let Some(link) = self.links.get_mut(&peer) else {
            return;
        };
        match frame {
            Frame::Statement(part) => match link.assemble_statement(part) {
                Ok(Some(encoded)) => self.on_statement(encoded, Some(peer)),
                Ok(None) => {}
                Err(()) => self.fail_link(
                    peer,
                    LinkState::Invalid,
                    "the parts of a statement do not fit together",
                ),
            },
            Frame::Subscribe(subscribe) => self.on_subscribe(peer, &subscribe),
            Frame::Unsubscribe { track, stripe } => link.downstream.unsubscribe(track, stripe),
            Frame::Cancel { object, first, count } => link.cancel(object, first, count),
            Frame::Request { object, ranges } => {
                let room = link.downstream.request(object, &ranges, now);
                if !room || self.asks_for_itself(object, &ranges) {
                    self.send(peer, &Frame::Unavailable { object });
                }
            }
            Frame::Unavailable { object } => self.on_unavailable(peer, object),
            Frame::Upstream { track, stripe, repairing, expected_ms, depth } => {
                let expected = Duration::from_millis(u64::from(expected_ms)).min(MAX_REPAIR);
                let expected = repairing.then_some(expected);
                self.on_upstream(peer, track, usize::from(stripe), expected, depth);
            }
            Frame::Hello(_) | Frame::Data(..) | Frame::Bye { .. } => {
                self.fail_link(peer, LinkState::Invalid, "a second Hello");
            }
        }
    }

    fn on_data(&mut self, peer: PeerId, header: DataHeader, bytes: Bytes) {
        let length = bytes.len() as u64;
        let key = header.object;
        self.counters.bytes_from_peers += length;
        self.uplink.receive(length);
        if self.is_reading() {
            self.cdn_speed.on_bytes(length, self.now);
        }
        let Some(t) = self.track_of(key.track) else {
            self.on_unexpected(peer, length);
            return;
        };
        let number = self.tracks[t].stripe_of(header.chunk);
        let via = self.via(t, number, key, peer);
        if matches!(via, Via::Standby(_)) {
            self.counters.bytes_from_standby += length;
        }
        let stripe = &mut self.tracks[t].stripes[number];
        if let Some(subscribed) = stripe.subscribed.get_mut(&peer)
            && !subscribed.flowed
        {
            subscribed.flowed = true;
            self.dirty = true;
        }
        self.start_from_data(t, key);
        let Some(object) = self.ring.get(&key) else {
            self.on_unexpected(peer, length);
            return;
        };
        let Some(whole) = object.descriptor().chunk_len(header.chunk) else {
            self.fail_link(peer, LinkState::Invalid, "a chunk beyond the end of its object");
            return;
        };
        if header.offset as usize + bytes.len() > whole {
            self.fail_link(peer, LinkState::Invalid, "a fragment beyond the end of its chunk");
            return;
        }
        if object.status() != Status::Wanted || object.chunk(header.chunk).is_some() {
            self.counters.duplicate_bytes += length;
            self.on_unexpected(peer, length);
            return;
        }
        let Some(link) = self.links.get_mut(&peer) else {
            return;
        };
        if let Some(unfinished) = link.assembly.take_if(|_| header.offset == 0) {
            self.counters.duplicate_bytes += unfinished.bytes.len() as u64;
        }
        let assembled = link.assemble_chunk(key, header.chunk, header.offset, whole, bytes);
        if let Some(chunk) = assembled {
            self.on_chunk(peer, t, key, header.chunk, chunk, via);
        }
    }

    /// Starts the track at the first data from a parent, unless the feed has already determined the
    /// start.
    fn start_from_data(&mut self, t: usize, key: ObjectKey) {
        if self.tracks[t].start.is_some() {
            return;
        }
        let start = if key.is_played() { Some(key) } else { self.tracks[t].newest };
        if let Some(start) = start.filter(|start| self.ring.get(start).is_some()) {
            self.start_at(t, start);
        }
    }

    fn via(&self, t: usize, number: usize, key: ObjectKey, peer: PeerId) -> Via {
        let assigned = &self.tracks[t].stripes[number].assigned;
        let source = assigned.source == Some(Source::Peer(peer));
        let was_asked = self.ring.get(&key).is_some_and(|it| it.share(number).was_asked_of(peer));
        if (assigned.standby == Some(Source::Peer(peer)) || was_asked) && !source {
            Via::Standby(peer)
        } else {
            Via::Parent(peer)
        }
    }

    /// Counts data that was not requested. A few late chunks after a Cancel are allowed, but a
    /// steady stream of them ends the link.
    fn on_unexpected(&mut self, peer: PeerId, length: u64) {
        let now = self.now;
        if let Some(link) = self.links.get_mut(&peer)
            && !link.unexpected_allowance.try_take(length, now)
        {
            self.fail_link(peer, LinkState::Invalid, "it sends data that was not requested");
        }
    }

    fn on_chunk(
        &mut self,
        peer: PeerId,
        t: usize,
        key: ObjectKey,
        index: ChunkIndex,
        bytes: Bytes,
        via: Via,
    ) {
        let Some(object) = self.ring.get(&key) else {
            return;
        };
        if let Err(error) = object.descriptor().verify_chunk(index, &bytes) {
            self.counters.corrupt_chunks += 1;
            self.fail_link(peer, LinkState::Corrupt, &format!("object {key}: {error}"));
            return;
        }
        self.first_tree_byte.get_or_insert(self.now);
        self.tracks[t].tree_flowed = true;
        self.accept(t, key, index, bytes, via);
    }

    /// Stores, publishes and relays a verified chunk.
    pub(super) fn accept(
        &mut self,
        t: usize,
        key: ObjectKey,
        index: ChunkIndex,
        bytes: Bytes,
        via: Via,
    ) {
        if !self.ring.store(&key, index, bytes.clone()) {
            self.counters.duplicate_bytes += bytes.len() as u64;
            return;
        }
        let now = self.now;
        let Some(object) = self.ring.get_mut(&key) else {
            return;
        };
        let number = object.stripe_of(index.0);
        let share = object.share_mut(number);
        share.last_chunk = now;
        let length = bytes.len() as u64;
        match via {
            Via::Parent(_) => share.from.parent_bytes += length,
            Via::Standby(_) => share.from.standby_bytes += length,
            Via::Cdn => share.from.cdn_bytes += length,
            // These bytes were counted when the parts arrived.
            Via::Parts => {}
        }
        let (complete, silent) = (object.status() == Status::Complete, !object.listed);
        let share_complete = object.share(number).missing() == 0;
        let stripe = &mut self.tracks[t].stripes[number];
        if matches!(via, Via::Parent(_) | Via::Standby(_)) {
            stripe.on_progress(object.arrived, now);
        }
        let as_root = matches!(via, Via::Cdn | Via::Parts) && stripe.root_since.is_some();
        // The children must not wait for a repair while another stripe's parent delivers.
        let is_helped = matches!(via, Via::Standby(_)) && stripe.has_lost_parent();
        if (as_root || is_helped) && !stripe.cdn_flowed {
            stripe.cdn_flowed = true;
            self.dirty = true;
        }
        if !silent {
            self.publish(Publication::Chunk { object: key, index, bytes });
        }
        self.cancel_elsewhere(t, key, index, via);
        if share_complete {
            self.complete_share(t, number, key);
        }
        if complete {
            self.complete(t, key);
        }
    }

    /// Sends a Cancel for a chunk to all other peers that would send it.
    fn cancel_elsewhere(&mut self, t: usize, object: ObjectKey, first: ChunkIndex, via: Via) {
        let giver = match via {
            Via::Parent(peer) | Via::Standby(peer) => Some(peer),
            Via::Cdn | Via::Parts => None,
        };
        let number = self.tracks[t].stripe_of(first);
        let subscribed = &self.tracks[t].stripes[number].subscribed;
        let mut others: Vec<PeerId> = match giver {
            // If two subscriptions deliver the same data, one of them is about to end.
            Some(giver) if subscribed.contains_key(&giver) => Vec::new(),
            Some(_) | None => subscribed.keys().copied().collect(),
        };
        let asked = self
            .ring
            .get(&object)
            .and_then(|found| found.share(number).asked)
            .map(|(peer, _)| peer);
        others.extend(asked.filter(|peer| Some(*peer) != giver && !others.contains(peer)));
        for peer in others {
            self.send_cancel(peer, object, (first.0, 1).into());
        }
    }

    /// Handles the arrival of the last missing chunk of a stripe in an object.
    fn complete_share(&mut self, t: usize, number: usize, key: ObjectKey) {
        let Some(object) = self.ring.get(&key) else {
            return;
        };
        if !key.is_played() {
            return;
        }
        let (from, arrived) = (object.share(number).from, object.arrived);
        // No parent is to blame for a line that does not carry the stream, or for a peak of the stream.
        let descriptor = object.descriptor();
        let in_turn = object.player_waits.is_none()
            && !self.is_peak(descriptor)
            && self.cdn_speed.transfer_time(descriptor, self.now) <= descriptor.duration;
        let stripe = &mut self.tracks[t].stripes[number];
        for subscribed in stripe.subscribed.values_mut() {
            subscribed.flowed |= subscribed.stated >= Some(key);
        }
        if in_turn {
            self.judge_source(t, number, from, arrived);
        }
        self.dirty = true;
    }

    /// Handles the arrival of an object's last missing chunk.
    pub(super) fn complete(&mut self, t: usize, key: ObjectKey) {
        let now = self.now;
        let Some(object) = self.ring.get_mut(&key) else {
            return;
        };
        let (from, silent) = (object.from(), !object.listed);
        object.player_waits = None;
        let readings = object.take_readings();
        if object.descriptor().is_unread {
            // The player reads it. A root must count as fed, or it would never get a child.
            self.tracks[t]
                .stripes
                .iter_mut()
                .for_each(|it| it.cdn_flowed |= it.root_since.is_some());
        }
        self.counters.objects_completed += 1;
        for id in readings {
            self.cancel_fetch(id);
        }
        if !silent {
            self.publish(Publication::Complete { object: key, at: now, from });
        }
        let track = &self.tracks[t];
        if track.newest == Some(key) && self.time_left(t, &key) > track.reserve() / 2 {
            self.cdn_speed.on_recovery();
        }
        self.dirty = true;
    }
}
