//! Runs the [scheduler](crate::scheduler) for each missing chunk, earliest deadline first, and sends the
//! resulting requests. No other module asks a peer or the CDN for a signed object.
//!
//! Sources work through an object from its start, so a chunk changes its source from the end.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use espalier_media::{ChunkIndex, ObjectKey};
use espalier_protocol::{CdnAccess, PeerId, Source};

use super::RelayEngine;
use super::estimates::{Outlook, Queues};
use crate::frame::{ChunkRun, Frame, MAX_RANGES};
use crate::object::{Claim, Object, Status, runs};
use crate::scheduler::{Estimate, Reason, choose};

/// The maximum number of objects of a track that one pass examines.
const MAX_OBJECTS: usize = 32;

/// The chunks of an object that get another source.
#[derive(Debug, Default)]
struct Changes {
    peers: BTreeMap<PeerId, Vec<u32>>,
    cdn: BTreeMap<u32, Reason>,
    /// Whether a chunk has no source that meets the aim.
    needs_offers: bool,
}

impl RelayEngine {
    pub(super) fn schedule_chunks(&mut self) {
        let mut wanted = Vec::new();
        for (t, track) in self.tracks.iter().enumerate() {
            let keys = track.index.into_iter().flat_map(|index| self.ring.wanted_of(index));
            wanted.extend(keys.take(MAX_OBJECTS).map(|key| (self.time_left(t, key), *key, t)));
        }
        wanted.sort_unstable();
        self.tracks.iter_mut().for_each(|track| track.is_pressed = false);
        let mut queues = Queues::default();
        for (left, key, t) in wanted {
            self.drop_if_hopeless(t, key);
            if self.tracks[t].is_pressed {
                self.withdraw_all(t, key);
            } else {
                self.schedule_object(t, key, left, &mut queues);
                self.tracks[t].is_pressed = self.needs_whole_downlink(key, left);
            }
        }
        for (peer, link) in &mut self.links {
            link.pace.set_owing(queues.chunks.get(&Source::Peer(*peer)) > Some(&0), self.now);
        }
    }

    fn schedule_object(&mut self, t: usize, key: ObjectKey, left: Duration, queues: &mut Queues) {
        self.take_from_parts(t, key);
        let Some(object) = self.ring.get(&key).filter(|it| it.status() == Status::Wanted) else {
            return;
        };
        if self.awaits_parts(t, object) {
            return;
        }
        queues.transfer += self.transfer_time(object);
        let outlook = self.outlook(t, object, left);
        let changes = self.choose_sources(t, object, &outlook, queues);
        if !changes.cdn.is_empty() && self.leaves_to_player(t, object) {
            return self.give_up(key, Status::Lost);
        }
        if changes.needs_offers && (self.tracks[t].is_served || self.is_needed(t, &key)) {
            self.seek(t, key);
        }
        for (peer, chunks) in changes.peers {
            self.request(t, key, peer, &chunks);
        }
        if !changes.cdn.is_empty() && self.take_turn(t, key) {
            self.take_from_cdn(t, key, &changes.cdn, outlook.is_closed);
        }
    }

    fn choose_sources(
        &self,
        t: usize,
        object: &Object,
        outlook: &Outlook,
        queues: &mut Queues,
    ) -> Changes {
        let may_fetch = self.now >= object.retry_at && self.is_needed(t, &object.descriptor().key);
        let owner = |chunk| (chunk, self.owner(t, object, chunk, outlook, queues));
        let mut chunks: Vec<_> = object.missing_chunks().map(owner).collect();
        chunks.sort_by_key(|(_, owner)| owner.is_none());
        let (mut changes, mut estimates) = (Changes::default(), Vec::new());
        for (chunk, owner) in chunks.into_iter().rev() {
            let current = owner.map(|it| it.source);
            let handover =
                current.map(|it| self.handover(object, chunk, it, outlook)).unwrap_or_default();
            let holders = object.offers.iter().filter(|(_, offer)| offer.has(chunk));
            let neighbours = holders.filter_map(|(peer, _)| {
                let time = self.neighbour(*peer, queues)?.0 + handover;
                Some(Estimate {
                    source: Source::Peer(*peer),
                    time,
                    cost: self.cost(*peer, current),
                })
            });
            let cdn = self.cdn(t, object, chunk, owner.is_some(), outlook, queues.transfer);
            let others = neighbours.chain(cdn.filter(|_| may_fetch));
            estimates.clear();
            estimates
                .extend(owner.into_iter().chain(others.filter(|it| Some(it.source) != current)));
            let choice = choose(outlook.deadline, &estimates);
            changes.needs_offers |= choice.is_none_or(|(_, reason)| reason != Reason::Planned);
            let Some((source, reason)) = choice.filter(|it| Some(it.0) != current) else {
                continue;
            };
            match source {
                Source::Cdn => drop(changes.cdn.insert(chunk, reason)),
                Source::Peer(peer) if self.neighbour(peer, queues).is_some_and(|it| it.1) => {
                    changes.peers.entry(peer).or_default().push(chunk);
                }
                Source::Peer(_) => {}
            }
            *queues.chunks.entry(source).or_default() += 1;
        }
        changes
    }

    /// Requests chunks from a peer. A REQUEST replaces the previous one, so it repeats what is still open.
    fn request(&mut self, t: usize, object: ObjectKey, peer: PeerId, chunks: &[u32]) {
        self.reclaim(t, object, chunks.iter().copied(), Claim::Requested(peer));
        let Some(found) = self.ring.get(&object) else { return };
        let mut ranges = runs(found.claimed(Claim::Requested(peer)));
        ranges.truncate(MAX_RANGES);
        self.counters.repair_requests += 1;
        self.send(peer, &Frame::Request { object, ranges });
    }

    /// Gives missing chunks another source, and cancels them at their previous ones.
    pub(super) fn reclaim(
        &mut self,
        t: usize,
        key: ObjectKey,
        chunks: impl Iterator<Item = u32>,
        claim: Claim,
    ) {
        let Some(object) = self.ring.get_mut(&key) else { return };
        let (mut senders, mut fetches) = (BTreeMap::<_, BTreeSet<_>>::new(), Vec::new());
        for chunk in chunks {
            if object.has(chunk) {
                continue;
            }
            if let Some(peer) = self.tracks[t].sender(object, chunk) {
                senders.entry(peer).or_default().insert(chunk);
            }
            if let Claim::Fetched(id) =
                core::mem::replace(&mut object.claims[chunk as usize], claim)
            {
                fetches.push(id);
            }
        }
        fetches.retain(|id| object.claimed(Claim::Fetched(*id)).next().is_none());
        fetches.into_iter().for_each(|id| self.cancel_fetch(id));
        for (peer, chunks) in senders {
            for ChunkRun { first, count } in runs(chunks) {
                self.send(peer, &Frame::Cancel { object: key, first, count });
            }
        }
    }

    /// Cancels all missing chunks of an object at their sources.
    pub(super) fn withdraw_all(&mut self, t: usize, key: ObjectKey) {
        self.reclaim(t, key, 0..self.ring.get(&key).map_or(0, Object::chunk_count), Claim::Open);
    }

    /// Requests chunks from the CDN, as far as the lease allows.
    ///
    /// A peer to which the CDN is closed takes one chunk at a time. Its neighbours take other ones, so that
    /// each chunk from a full origin serves many viewers.
    fn take_from_cdn(
        &mut self,
        t: usize,
        key: ObjectKey,
        chunks: &BTreeMap<u32, Reason>,
        is_closed: bool,
    ) {
        let mut chosen = runs(chunks.keys().copied());
        if is_closed {
            let at = usize::from(self.random().to_be_bytes()[0]) % chunks.len();
            chosen = runs(chunks.keys().nth(at).copied().filter(|_| self.fetches.is_empty()));
        }
        for ChunkRun { first, count } in chosen {
            let is_open = |it: &Object| !matches!(it.claims[first.0 as usize], Claim::Fetched(_));
            if !self.ring.get(&key).is_some_and(is_open)
                || !self.can_fetch(key.track)
                || !self.may_take(t, key, first.0, count)
            {
                return;
            }
            self.fetch_chunks(t, key, (first.0, count), chunks[&first.0]);
        }
    }

    /// Returns whether the lease covers a run of chunks, or the buffer is so low that it does not matter.
    fn may_take(&mut self, t: usize, key: ObjectKey, first: u32, count: u32) -> bool {
        let track = &self.tracks[t];
        let Some(object) = self.ring.get(&key) else { return false };
        let unplanned =
            (first..first + count).filter(|it| track.stripe_of(*it).assigned.parent.is_some());
        let bytes = unplanned
            .filter_map(|it| object.descriptor().chunk_len(ChunkIndex(it)))
            .sum::<usize>() as u64;
        if bytes == 0 || self.lease.try_take(bytes, self.now) {
            return true;
        }
        let is_low = track.playout.buffer(self.now) < track.target() * 3 / 2;
        self.counters.cdn_overrun_bytes += if is_low { bytes } else { 0 };
        is_low
    }

    /// Returns whether another download would leave the earlier segments in time. Downloads share the
    /// connection, so each may last as long as all together. The time for a part is mostly round trips.
    pub(super) fn take_turn(&self, t: usize, key: ObjectKey) -> bool {
        let is_earlier = |it: &ObjectKey| it.track == key.track && *it < key && it.is_played();
        let earlier: BTreeSet<ObjectKey> = self.active_reads().filter(is_earlier).collect();
        let Some(first) = earlier.first() else { return true };
        let (track, left) = (&self.tracks[t], self.time_left(t, first));
        if track.is_in_parts() {
            return !left.is_zero() || !self.ring.get(first).is_some_and(|it| it.is_asked_for);
        }
        let time = |key| self.ring.get(key).map_or(track.target(), |it| self.transfer_time(it));
        left >= earlier.iter().chain([&key]).map(time).sum::<Duration>() + track.margin()
    }

    /// Returns whether a segment from the CDN would be late with half of a downlink that carries the stream,
    /// but with little to spare.
    fn needs_whole_downlink(&self, key: ObjectKey, left: Duration) -> bool {
        let Some(object) = self.ring.get(&key).filter(|_| !key.track.is_parts()) else {
            return false;
        };
        let (whole, duration) = (
            self.cdn_speed.transfer_time(object.descriptor(), self.now),
            object.descriptor().duration,
        );
        self.mesh.cdn == CdnAccess::Open
            && (duration / 3..duration * 5 / 4).contains(&whole)
            && left < self.transfer_time(object) * 2
            && self.active_reads().any(|it| it == key)
    }
}
