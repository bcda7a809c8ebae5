//! Reads the chunks that `schedule` has chosen from the CDN, and tells the parents what to omit.
//!
//! If all stripes come from the CDN, the peer requests the whole object. If only some stripes do,
//! it requests only their chunks. The lease limits everything beyond the assignment.

use std::collections::BTreeSet;

use espalier_media::{CHUNK_SIZE, ChunkIndex, ObjectKey};

use espalier_protocol::{PeerId, Source};

use crate::ring::{Object, Status};

use super::RelayEngine;
use super::schedule::Counts;

/// The lease does not block requests while the buffer is shorter than this, in tenths of a target
/// duration.
const LOW_BUFFER_TENTHS: u32 = 15;

impl RelayEngine {
    /// Requests so many of each stripe's last missing chunks of an object from the CDN.
    pub(super) fn take_from_cdn(&mut self, t: usize, key: ObjectKey, counts: &Counts) {
        let Some(object) = self.ring.get(&key) else {
            return;
        };
        let mut runs = object.unread_runs(|stripe| counts[stripe]);
        // Each answer contains the whole object then, so one request is enough, and no peer is needed.
        let whole = self.ignores_ranges.then(|| (0, object.chunk_count()));
        if self.ignores_ranges {
            runs.truncate(usize::from(!object.is_being_read()));
        }
        for (first, count) in runs {
            if self.yields_to_roots(t, key, ChunkIndex(first)) {
                continue;
            }
            let bytes = self.beyond_assignment(t, key, first, count);
            if !self.can_fetch(key.track) || !self.may_take(t, bytes) {
                return;
            }
            self.fetch_chunks(key, first, count);
            let (first, count) = whole.unwrap_or((first, count));
            self.withdraw(t, key, first, count);
        }
    }

    /// Tells the peers that would send a run of chunks to omit it, unless the CDN has failed before.
    fn withdraw(&mut self, t: usize, key: ObjectKey, first: u32, count: u32) {
        let Some(object) = self.ring.get_mut(&key).filter(|it| it.failed_fetches == 0) else {
            return;
        };
        let mut peers = BTreeSet::new();
        for chunk in first..first + count {
            let number = object.stripe_of(chunk);
            let share = object.share_mut(number);
            share.withdrawn = Some(share.withdrawn.unwrap_or(chunk).min(chunk));
            peers.extend(share.asked.map(|(peer, _)| peer));
            peers.extend(self.tracks[t].stripes[number].subscribed.keys());
        }
        peers.into_iter().for_each(|peer| self.send_cancel(peer, key, (first, count).into()));
    }

    /// Tells all peers that would send anything of an object to omit it.
    pub(super) fn withdraw_all(&mut self, t: usize, key: ObjectKey) {
        self.withdraw(t, key, 0, self.ring.get(&key).map_or(0, Object::chunk_count));
    }

    /// Tells the parents to omit what follows an object that needs the whole line, up to the next one to be
    /// published. If there is no such object, lets them send all that this peer needs from them again.
    pub(super) fn hold_parents(&mut self, t: usize, pressed: Option<ObjectKey>) {
        let track = &mut self.tracks[t];
        let (Some(pressed), Some(newest)) = (pressed, track.newest) else {
            return self.renew_subscriptions(t);
        };
        let told = track.held_up_to.replace(newest.behind()).unwrap_or(pressed);
        let all = self.ring.wanted_of(pressed.track).copied().chain([newest.behind()]);
        let later: Vec<ObjectKey> = all.filter(|key| *key > told).collect();
        let parents: BTreeSet<PeerId> =
            track.stripes.iter().flat_map(|it| it.subscribed.keys().copied()).collect();
        for parent in parents {
            later.iter().for_each(|key| self.send_cancel(parent, *key, (0, 0).into()));
        }
    }

    /// Cancels the requests for an object, and leaves their chunks to the parents again.
    pub(super) fn stop_reading(&mut self, key: ObjectKey) {
        let readings = self.ring.get_mut(&key).map(Object::take_readings).unwrap_or_default();
        readings.into_iter().for_each(|id| self.cancel_fetch(id));
        self.return_to_parents(key);
    }

    /// Lets the parents send the chunks of an object that they were told to omit.
    pub(super) fn return_to_parents(&mut self, key: ObjectKey) {
        let Some(t) = self.track_of(key.track) else { return };
        for number in 0..self.tracks[t].stripes.len() {
            let Some(object) = self.ring.get_mut(&key).filter(|it| it.status() == Status::Wanted)
            else {
                return;
            };
            object.share_mut(number).withdrawn = None;
            self.tracks[t].stripes[number].needs_renewal |= object.unread(number).next().is_some();
        }
    }

    /// Subscribes again where chunks have returned to the parents, once for all objects.
    fn renew_subscriptions(&mut self, t: usize) {
        let was_held = self.tracks[t].held_up_to.take().is_some();
        let Some(index) = self.tracks[t].index else { return };
        for number in 0..self.tracks[t].stripes.len() {
            if core::mem::take(&mut self.tracks[t].stripes[number].needs_renewal) || was_held {
                for parent in self.parents(t, number) {
                    self.subscribe_anew(t, index, number, parent);
                }
            }
        }
    }

    /// Returns how many bytes of a run belong to stripes whose assigned source is not the CDN.
    fn beyond_assignment(&self, t: usize, key: ObjectKey, first: u32, count: u32) -> u64 {
        let Some(object) = self.ring.get(&key) else {
            return 0;
        };
        let track = &self.tracks[t];
        let beyond = |chunk: &ChunkIndex| {
            let assigned = track.stripes[track.stripe_of(*chunk)].assigned;
            assigned.source != Some(Source::Cdn)
        };
        let chunks = (first..first.saturating_add(count)).map(ChunkIndex);
        let lengths = chunks
            .filter(beyond)
            .map(|chunk| object.descriptor().chunk_len(chunk).unwrap_or(CHUNK_SIZE));
        lengths.map(|length| length as u64).sum()
    }

    /// Returns whether the lease allows a request or the buffer is so low that the lease does not
    /// matter.
    fn may_take(&mut self, t: usize, bytes: u64) -> bool {
        if bytes == 0 {
            return true;
        }
        let track = &self.tracks[t];
        let low = track.playout.buffer(self.now) < track.target() * LOW_BUFFER_TENTHS / 10;
        if self.lease.try_take(bytes, self.now) {
            return true;
        }
        if low {
            self.counters.cdn_overrun_bytes += bytes;
        }
        low
    }
}
