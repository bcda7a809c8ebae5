//! Runs the [scheduler](crate::scheduler) for each missing object, earliest deadline first, and executes its
//! plans. No other module asks a peer or the CDN for a signed object.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use espalier_media::{ChunkIndex, ObjectKey};
use espalier_model::{CdnAccess, PeerId, Source};

use super::RelayEngine;
use crate::frame::{ChunkRun, Frame, MAX_RANGES};
use crate::object::{Claim, Object, Status, runs};
use crate::scheduler::limits::{self, Download};
use crate::scheduler::{self, Queues, Reason};

/// The maximum number of objects of a track that one pass examines.
const MAX_OBJECTS: usize = 32;

impl RelayEngine {
    ///
    /// Returns the time that the most urgent object has to spare.
    pub(super) fn schedule_chunks(&mut self) -> Duration {
        let mut wanted = Vec::new();
        for (t, track) in self.tracks.iter().enumerate() {
            let keys = track.index.into_iter().flat_map(|index| self.ring.wanted_of(index));
            wanted.extend(keys.take(MAX_OBJECTS).map(|key| (self.time_left(t, key), *key, t)));
        }
        wanted.sort_unstable();
        let is_urgent =
            |t: usize| self.assignment.mesh.cdn != CdnAccess::Open || self.tracks[t].is_in_parts();
        let spare =
            wanted.iter().map(|(left, _, t)| if is_urgent(*t) { Duration::ZERO } else { *left });
        let spare = spare.min().unwrap_or(Duration::MAX);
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
            link.pace.set_owing(queues.length(Source::Peer(*peer)) > 0, self.now);
        }
        spare
    }

    fn schedule_object(&mut self, t: usize, key: ObjectKey, left: Duration, queues: &mut Queues) {
        self.take_from_parts(t, key);
        let Some(object) = self.ring.get(&key).filter(|it| it.status() == Status::Wanted) else {
            return;
        };
        if self.awaits_parts(t, object) {
            return;
        }
        let missing = object.missing_chunks().map(|index| self.missing_chunk(t, object, index));
        let plan = scheduler::plan(&self.situation(t, object, left), missing, queues);
        if plan.leaves_to_player {
            return self.give_up(key, Status::Lost);
        }
        if plan.seeks {
            self.seek(t, key);
        }
        for (peer, chunks) in plan.peers {
            self.request(t, key, peer, &chunks);
        }
        if !plan.cdn.is_empty() {
            self.take_from_cdn(t, key, &plan.cdn, plan.takes_only_one);
        }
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
    fn take_from_cdn(
        &mut self,
        t: usize,
        key: ObjectKey,
        chunks: &BTreeMap<u32, Reason>,
        takes_only_one: bool,
    ) {
        let mut chosen = runs(chunks.keys().copied());
        if takes_only_one {
            let at = usize::from(self.random().to_be_bytes()[0]) % chunks.len();
            chosen = runs(chunks.keys().nth(at).copied().filter(|_| self.cdn.fetches.is_empty()));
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
        if bytes == 0 || self.cdn.lease.try_take(bytes, self.now) {
            return true;
        }
        let is_low = limits::may_exceed_lease(track.playout.buffer(self.now), track.target());
        self.counters.cdn_overrun_bytes += if is_low { bytes } else { 0 };
        is_low
    }

    fn needs_whole_downlink(&self, key: ObjectKey, left: Duration) -> bool {
        let is_read = !key.track.is_parts() && self.active_reads().any(|read| read == key);
        self.ring.get(&key).filter(|_| is_read).is_some_and(|object| {
            let download = Download {
                duration: object.descriptor().duration,
                left,
                whole: self.cdn.speed.transfer_time(object.descriptor(), self.now),
                rest: self.transfer_time(object),
            };
            limits::needs_whole_downlink(download, self.assignment.mesh.cdn)
        })
    }
}
