//! Requests missing chunks from peers that do not send them by themselves, and gives up objects that
//! nobody delivers. `schedule` decides when.

use std::collections::BTreeSet;

use espalier_media::{ChunkIndex, ObjectKey};

use espalier_protocol::{PeerId, Source};

use crate::command::Publication;
use crate::frame::{ChunkRun, Frame, MAX_RANGES};
use crate::link::Link;
use crate::liveness::Health;
use crate::object::Share;
use crate::ring::{Object, Status};
use crate::stripe::Stripe;
use crate::track::Track;

use super::RelayEngine;

/// The number of chunks in flight on a link while the remote peer is sending.
const CHUNKS_UNDER_WAY: u32 = 3;
/// How long an object is awaited, in target durations. It counts as listed at the origin for so long if no
/// header defines the window.
const UNLISTED_AFTER: u32 = 8;
/// The number of failed requests after which an object is given up, if its play-out deadline has
/// passed and the origin no longer lists it.
pub(super) const MAX_FAILURES: u32 = 5;

/// Removes the first missing chunks from a request because they are already in flight.
fn leave_under_way(runs: &mut Vec<ChunkRun>, mut under_way: u32) {
    while let Some(run) = runs.first_mut() {
        if run.count > under_way {
            run.first.0 += under_way;
            run.count -= under_way;
            return;
        }
        under_way -= run.count;
        runs.remove(0);
    }
}

/// Merges adjacent runs. The runs must be in order.
fn merge(runs: Vec<ChunkRun>) -> Vec<ChunkRun> {
    let mut merged: Vec<ChunkRun> = Vec::new();
    for run in runs {
        match merged.last_mut() {
            Some(last) if last.first.0 + last.count == run.first.0 => last.count += run.count,
            Some(_) | None => merged.push(run),
        }
    }
    merged
}

/// Returns how many chunks of an object a peer has yet to deliver.
fn owed_by(peer: PeerId, track: &Track, object: &Object) -> usize {
    let owes = |(number, stripe): &(usize, &Stripe)| {
        stripe.subscribed.contains_key(&peer) || object.share(*number).was_asked_of(peer)
    };
    let stripes = track.stripes.iter().enumerate().filter(owes);
    stripes.map(|(number, _)| object.unread(number).count()).sum()
}

impl RelayEngine {
    /// Returns the peer from which the missing chunks of a stripe can be requested now: the standby, or
    /// else the parent of another stripe. Only one of those is asked, or they would send chunks twice.
    pub(super) fn helper(&self, track: &Track, number: usize, object: &Object) -> Option<PeerId> {
        let (stripe, share) = (&track.stripes[number], object.share(number));
        let may_help = |peer: &PeerId| self.may_help(*peer, stripe, share);
        let standby = stripe.assigned.standby.and_then(Source::peer).filter(may_help);
        let helper = standby.or_else(|| match share.asked {
            _ if track.is_in_parts() => None,
            Some((peer, at)) => Some(peer).filter(|it| share.last_chunk > at && may_help(it)),
            None => {
                let parents = track.stripes.iter().filter_map(|it| it.assigned.source?.peer());
                let others = parents.filter(|it| !stripe.is_had_from(*it));
                let owing = others.filter(may_help).map(|it| (owed_by(it, track, object), it));
                // A parent that still owes chunks has no time to spare, but is better than the CDN.
                owing.min().filter(|(owed, _)| *owed == 0 || stripe.decision.root).map(|it| it.1)
            }
        });
        helper.filter(|peer| share.awaits(self.now) != Some(*peer))
    }

    /// Returns whether a peer can be asked for chunks of a stripe that it does not send by itself.
    fn may_help(&self, peer: PeerId, stripe: &Stripe, share: &Share) -> bool {
        !stripe.subscribed.contains_key(&peer)
            && !stripe.repairing_peers.contains_key(&peer)
            && !share.is_refused_by(peer)
            && self.can_ask(peer)
    }

    pub(super) fn can_ask(&self, peer: PeerId) -> bool {
        let link = self.links.get(&peer);
        link.is_some_and(|link| link.is_ready() && link.health(self.now) == Health::Alive)
    }

    /// Requests the missing chunks of an object's stripes from these peers. A request replaces the
    /// previous one for the same object. It therefore also repeats what was recently requested from
    /// the same peer for other stripes.
    pub(super) fn ask_each(
        &mut self,
        t: usize,
        object: ObjectKey,
        asks: &BTreeSet<(PeerId, usize)>,
    ) {
        let peers: BTreeSet<PeerId> = asks.iter().map(|(peer, _)| *peer).collect();
        for peer in peers {
            let mut runs: Vec<ChunkRun> = Vec::new();
            for number in 0..self.tracks[t].stripes.len() {
                let awaited =
                    self.ring.get(&object).and_then(|it| it.share(number).awaits(self.now));
                if asks.contains(&(peer, number)) {
                    runs.extend(self.ask(t, number, object, peer));
                } else if awaited == Some(peer) {
                    runs.extend(self.missing_of(object, number));
                }
            }
            runs.sort_by_key(|run| run.first);
            let mut ranges = merge(runs);
            ranges.truncate(MAX_RANGES);
            if !ranges.is_empty() {
                self.counters.repair_requests += 1;
                self.send(peer, &Frame::Request { object, ranges });
            }
        }
    }

    /// Returns the chunks to request from a peer for one stripe of an object. Tells the stripe's
    /// source to omit them.
    fn ask(&mut self, t: usize, number: usize, object: ObjectKey, peer: PeerId) -> Vec<ChunkRun> {
        let now = self.now;
        let subscribed = &self.tracks[t].stripes[number].subscribed;
        let others = !subscribed.is_empty() && !subscribed.contains_key(&peer);
        let under_way = if others { self.under_way(t, number, object) } else { 0 };
        let mut runs = self.missing_of(object, number);
        if let Some(found) = self.ring.get_mut(&object) {
            found.share_mut(number).asked = Some((peer, now));
        }
        leave_under_way(&mut runs, under_way);
        runs.truncate(MAX_RANGES);
        if others {
            self.divide(t, number, object, &runs);
        }
        self.disappoint(object);
        runs
    }

    fn missing_of(&self, object: ObjectKey, stripe: usize) -> Vec<ChunkRun> {
        let found = self.ring.get(&object);
        let runs = found.map_or(Vec::new(), |found| {
            found.unread_runs(|it| if it == stripe { usize::MAX } else { 0 })
        });
        runs.into_iter().map(ChunkRun::from).collect()
    }

    /// Returns how many of a stripe's first missing chunks must not be requested explicitly,
    /// because they would arrive twice. A link accepts chunks up to its limit, and a Cancel arrives
    /// too late for those. A parent that is only slow keeps half of them at first.
    fn under_way(&self, t: usize, number: usize, key: ObjectKey) -> u32 {
        let (now, track) = (self.now, &self.tracks[t]);
        let Some(object) = self.ring.get(&key) else {
            return 0;
        };
        let (stripe, share) = (&track.stripes[number], object.share(number));
        let tight = self.time_left(t, &key) < track.target();
        let lull = track.patience() / 2;
        let moving = match share.asked {
            // The work was already divided, so chunks are now in flight from both peers.
            Some(_) => now < share.last_chunk + lull,
            None => stripe.decision.flowing && now < stripe.progress + lull,
        };
        let first = object.unread(number).next();
        let half = u32::try_from(object.unread(number).count() / 2).unwrap_or(0);
        match (moving, share.asked) {
            _ if stripe.decision.root => 0,
            (true, None) if half > 0 && !track.is_in_parts() => half,
            (true, _) if !tight => CHUNKS_UNDER_WAY,
            // The chunks of parts are so short that one which arrives twice costs little.
            (_, None) if share.missing() > 2 && !track.is_in_parts() => 1,
            (_, None | Some(_)) => u32::from(self.is_arriving(key, first)),
        }
    }

    /// Returns whether a part of a chunk has arrived from a peer.
    pub(super) fn is_arriving(&self, key: ObjectKey, chunk: Option<u32>) -> bool {
        let mut arriving = self.links.values().filter_map(|link| link.assembly.as_ref());
        arriving.any(|it| it.object == key && Some(it.chunk.0) == chunk)
    }

    /// Tells the stripe's sources not to send the chunks that were requested from a helper, so
    /// that they share the work. If the helper does not have them either, [`unite`](Self::unite)
    /// reverses this.
    fn divide(&mut self, t: usize, number: usize, object: ObjectKey, ranges: &[ChunkRun]) {
        for parent in self.parents(t, number) {
            for run in ranges {
                self.send_cancel(parent, object, *run);
            }
        }
    }

    /// Returns the peers at which this peer is subscribed to a stripe.
    pub(super) fn parents(&self, t: usize, number: usize) -> Vec<PeerId> {
        let subscribed = &self.tracks[t].stripes[number].subscribed;
        subscribed.keys().copied().collect()
    }

    /// Subscribes again at the stripe's sources from the first missing chunk on. They then send the
    /// chunks that they were told to omit and that the helper does not have.
    pub(super) fn unite(&mut self, t: usize, number: usize) {
        let Some(index) = self.tracks[t].index else {
            return;
        };
        for parent in self.parents(t, number) {
            let left_out = |key: &ObjectKey| {
                let share = self.ring.get(key).map(|object| object.share(number));
                share.is_some_and(|share| {
                    share.missing() > 0 && share.asked.is_some() && !share.is_refused_by(parent)
                })
            };
            if self.ring.wanted_of(index).any(left_out) {
                self.subscribe_anew(t, index, number, parent);
            }
        }
    }

    /// Returns whether this peer lacks some of these chunks and had to request them explicitly
    /// itself. Peers that request them from it should then not wait: below a failed parent, all
    /// peers lack the same chunks.
    pub(super) fn asks_for_itself(&self, key: ObjectKey, ranges: &[ChunkRun]) -> bool {
        let Some(object) = self.ring.get(&key) else {
            return false;
        };
        let lacks = |chunk: u32| {
            let asked = object.share(object.stripe_of(chunk)).asked.is_some();
            asked && object.chunk(ChunkIndex(chunk)).is_none()
        };
        let end = |run: &ChunkRun| (run.first.0 + run.count).min(object.chunk_count());
        object.status() == Status::Wanted
            && ranges.iter().any(|run| (run.first.0..end(run)).any(lacks))
    }

    /// Sends Unavailable to the peers that wait for an object from this peer, because it must
    /// request the object itself.
    fn disappoint(&mut self, object: ObjectKey) {
        let waits = |link: &Link| link.is_ready() && link.downstream.waits_for(object);
        let waiting: Vec<PeerId> =
            self.links.iter().filter(|(_, link)| waits(link)).map(|(peer, _)| *peer).collect();
        for peer in waiting {
            self.send(peer, &Frame::Unavailable { object });
        }
    }

    /// Returns whether an object is no longer listed and nobody delivers it, or overdue and not requested by the player.
    pub(super) fn is_hopeless(&self, t: usize, key: ObjectKey, object: &Object) -> bool {
        let track = &self.tracks[t];
        let is_old = self.now >= object.arrived + track.target() * UNLISTED_AFTER;
        let listed = track.is_listed(&key).unwrap_or(!is_old);
        let waits = object.player_waits.is_some_and(|at| self.now < at + track.target() * 4);
        // Some players would wait for ever for a segment that is left to the parent.
        let has_failed = (object.failed_fetches >= MAX_FAILURES || is_old && key.is_played())
            && !object.is_being_read();
        let is_skipped = key.is_played() && track.asked > Some(key) && !object.is_asked_for;
        // A child that arrives later must not make a root fetch all that its player has left out.
        if !self.is_needed(t, &key) && (is_old || track.is_root()) {
            return self.now > object.arrived + track.hold_back();
        }
        let is_gone = has_failed && !listed && self.time_left(t, &key).is_zero();
        !waits && (is_gone || is_skipped && self.now > object.arrived + track.hold_back())
    }

    /// Stops receiving an object. An absent one can be requested again.
    pub(super) fn give_up(&mut self, object: ObjectKey, status: Status) {
        self.ring.release(&object, status);
        self.stop_reading(object);
        self.dirty = true;
        self.publish(match status == Status::Lost {
            true => Publication::Lost { object },
            false => Publication::Evicted { object },
        });
    }
}
