//! Decides from which source to request missing chunks, and when. Each stripe of an object is
//! handled separately.
//!
//! A root asks the CDN at once. All other peers wait while their parent delivers data. If it does
//! not, they ask the standby, and later the parents of other stripes. They ask the CDN in time for
//! the play-out deadline, whatever other peers report, because Espalier must never interrupt
//! playback. The lease limits what the CDN delivers beyond the assignment, but never while the
//! buffer is low. What this peer holds in parts is not read from the CDN.

use core::time::Duration;
use std::collections::BTreeSet;

use espalier_media::{ChunkIndex, ObjectKey};

use espalier_protocol::{PeerId, Source};

use crate::command::Publication;
use crate::frame::{ChunkRun, Frame, MAX_RANGES, MAX_STRIPES};
use crate::link::Link;
use crate::liveness::Health;
use crate::object::Share;
use crate::ring::{Object, Status};
use crate::stripe::{Stripe, StripeSet};
use crate::track::Track;

use super::RelayEngine;

/// The maximum number of objects that one pass examines.
const MAX_OBJECTS: usize = 32;
/// The maximum number of objects that a new peer reads from the CDN before other peers deliver
/// data.
const START_OBJECTS: u32 = 3;
/// How long a parent may deliver nothing while chunks are missing before the standby is asked for
/// them.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// The number of chunks in flight on a link while the remote peer is sending.
const CHUNKS_UNDER_WAY: u32 = 3;
/// How long to wait for the answer to a request before it is repeated.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// How long a peer may take to deliver an object for which the player is waiting before the CDN is
/// asked.
const PLAYER_TIMEOUT: Duration = Duration::from_millis(700);
/// How long the player of a new peer waits for other peers to deliver data, once the peer has read
/// [`START_OBJECTS`] objects from the CDN.
const JOIN_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long before the play-out deadline the CDN is asked, in tenths of the target duration.
const CDN_LEAD_TENTHS: u32 = 6;
/// The minimum and the maximum of this time.
const CDN_LEAD: (Duration, Duration) = (Duration::from_millis(800), Duration::from_secs(3));
/// The same time while chunks keep arriving. It is shorter because chunks from a slow uplink are
/// already in flight and would arrive twice.
const CDN_LEAD_FLOWING: Duration = Duration::from_millis(400);
/// Chunks keep arriving if the last one is no older than this time or this number of usual
/// intervals, whichever is longer.
const FLOWING: (Duration, u32) = (Duration::from_millis(500), 3);
/// On a track of parts, players often have only a second left when a part is listed. If no chunk
/// arrives for this share of that time, in percent, the standby is asked.
const PARTS_LULL_PERCENT: u32 = 25;
/// The share of the same time that is left when the CDN is asked, in percent. A new connection and
/// a part take some five round trips.
const PARTS_CDN_LEAD_PERCENT: u32 = 40;
/// How long an object counts as listed at the origin if no header defines the window, in target
/// durations.
const UNLISTED_AFTER: u32 = 8;
/// The number of failed requests after which an object is given up, if its play-out deadline has
/// passed and the origin no longer lists it.
const MAX_FAILURES: u32 = 5;

/// The action for the missing chunks of a stripe in an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remedy {
    /// Wait for the regular source.
    Wait,
    /// Request them explicitly from this peer.
    Ask(PeerId),
    /// Request them from the CDN.
    Cdn,
    /// Request them from the CDN, as one of the objects with which a new peer starts.
    Start,
}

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

/// Returns the shortest time without a chunk after which a track's chunks no longer keep arriving.
fn shortest_lull(track: &Track) -> Duration {
    if track.is_in_parts() {
        FLOWING.0.min(track.reserve() * PARTS_LULL_PERCENT / 100)
    } else {
        FLOWING.0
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

impl RelayEngine {
    pub(super) fn repair(&mut self, t: usize) {
        let Some(index) = self.tracks[t].index else {
            return;
        };
        let wanted: Vec<ObjectKey> =
            self.ring.wanted_of(index).take(MAX_OBJECTS).copied().collect();
        // For each stripe, the number of chunks that its source must deliver before an object is
        // complete.
        let mut backlogs = [0; MAX_STRIPES as usize];
        for key in wanted {
            if self.ring.get(&key).map(Object::status) == Some(Status::Wanted) {
                self.repair_object(t, key, &mut backlogs);
            }
        }
    }

    fn repair_object(&mut self, t: usize, key: ObjectKey, backlogs: &mut [u32]) {
        let Some(object) = self.ring.get(&key) else {
            return;
        };
        let mut open = StripeSet::default();
        for (stripe, backlog) in (0..self.tracks[t].stripes.len()).zip(&mut *backlogs) {
            let share = object.share(stripe);
            let read = object.share_is_read(stripe);
            let elsewhere = read || share.asked.is_some();
            *backlog += if elsewhere { 1 } else { share.missing() };
            if share.missing() > 0 && (!read || self.is_left_out(t, stripe, object)) {
                open.insert(stripe);
            }
        }
        if open.is_empty() {
            return;
        }
        if !object.is_being_read() && self.is_hopeless(t, key, object) {
            self.give_up(t, key);
            return;
        }
        let (mut ask, mut cdn, mut starts) = (BTreeSet::new(), StripeSet::default(), false);
        for stripe in open.iter() {
            match self.remedy(t, stripe, key, object, backlogs[stripe]) {
                Remedy::Wait => {}
                Remedy::Ask(peer) => drop(ask.insert((peer, stripe))),
                Remedy::Cdn => cdn.insert(stripe),
                Remedy::Start => {
                    starts = true;
                    cdn.insert(stripe);
                }
            }
        }
        self.tracks[t].start_objects += u32::from(starts);
        self.ask_each(t, key, &ask);
        if !cdn.is_empty() && !self.take_from_parts(t, key, cdn) {
            self.take_from_cdn(t, key, cdn);
        }
    }

    /// Returns whether a stripe misses chunks that the active requests to the CDN do not cover. A
    /// track with one stripe has only one request at a time, and the remaining chunks wait for it.
    fn is_left_out(&self, t: usize, stripe: usize, object: &Object) -> bool {
        let divided = self.tracks[t].stripes.len() > 1;
        divided && !object.missing_runs(StripeSet::of(stripe)).is_empty()
    }

    fn remedy(
        &self,
        t: usize,
        number: usize,
        key: ObjectKey,
        object: &Object,
        backlog: u32,
    ) -> Remedy {
        let (now, track) = (self.now, &self.tracks[t]);
        let (stripe, share) = (&track.stripes[number], object.share(number));
        if now < object.retry_at {
            return Remedy::Wait;
        }
        if stripe.decision.root {
            return Remedy::Cdn;
        }
        if let Some(since) = object.player_waits
            && !stripe.is_in_flow(&key)
        {
            return self.remedy_for_player(t, number, object, since);
        }
        let left = self.time_left(t, &key);
        let (target, in_parts) = (track.target(), track.is_in_parts());
        let progress = stripe.progress.max(object.arrived);
        let lull = (stripe.chunk_interval * FLOWING.1).max(shortest_lull(track));
        let flowing = stripe.decision.flowing && now < progress + lull;
        let lead = if in_parts {
            CDN_LEAD_FLOWING.min(track.reserve() * PARTS_CDN_LEAD_PERCENT / 100)
        } else if flowing {
            CDN_LEAD_FLOWING
        } else {
            (target * CDN_LEAD_TENTHS / 10).clamp(CDN_LEAD.0, CDN_LEAD.1)
        };
        if left < lead {
            return Remedy::Cdn;
        }
        let limit = if in_parts { lull } else { STALLED_AFTER };
        let stalled = now >= progress + limit && !stripe.decision.patient;
        // At the current rate, this object would not be complete in time.
        let behind = left < stripe.chunk_interval * backlog || left < target && !flowing;
        let late = behind || stalled || share.refusers().next().is_some();
        // The parent may still deliver what the standby does not have.
        let is_awaited =
            |peer| stripe.subscribed.is_empty() || stripe.subscribed.contains_key(&peer);
        match self.helper(stripe, share) {
            Some(helper) if late => Remedy::Ask(helper),
            None if share.refusers().any(is_awaited) => Remedy::Cdn,
            None if behind => {
                self.other_parent(track, number, object).map_or(Remedy::Wait, Remedy::Ask)
            }
            Some(_) | None => Remedy::Wait,
        }
    }

    /// Chooses the action for an object for which the player is waiting. The object may be older
    /// than those that the subscription delivers.
    fn remedy_for_player(
        &self,
        t: usize,
        number: usize,
        object: &Object,
        since: Duration,
    ) -> Remedy {
        let track = &self.tracks[t];
        let (stripe, share) = (&track.stripes[number], object.share(number));
        // Wait while chunks of the object arrive, but no longer than a target duration.
        let moving = share.last_chunk.min(since + track.target());
        let waited = self.now.saturating_sub(since.max(moving));
        let parent = stripe.decision.active.and_then(Source::peer).filter(|parent| {
            !stripe.decision.repairing && !share.is_refused_by(*parent) && self.can_ask(*parent)
        });
        match (parent, share.asked) {
            // A player of parts has less buffered than it would have to wait.
            _ if track.is_in_parts() => Remedy::Cdn,
            (Some(_), Some(_)) if waited < PLAYER_TIMEOUT => Remedy::Wait,
            (Some(parent), None) if waited < PLAYER_TIMEOUT => Remedy::Ask(parent),
            (Some(_), _) => Remedy::Cdn,
            (None, _) if track.tree_flowed => Remedy::Cdn,
            (None, _) if track.start_objects < START_OBJECTS => Remedy::Start,
            (None, _) if waited >= JOIN_TIMEOUT => Remedy::Cdn,
            (None, _) => Remedy::Wait,
        }
    }

    /// Returns the standby if missing chunks can be requested from it now.
    fn helper(&self, stripe: &Stripe, share: &Share) -> Option<PeerId> {
        let standby = stripe.assigned.standby.and_then(Source::peer)?;
        let was_asked = |(peer, at)| peer == standby && self.now < at + ASK_AGAIN;
        let recently = share.asked.is_some_and(was_asked);
        Some(standby).filter(|peer| !recently && self.may_help(*peer, stripe, share))
    }

    /// Returns a parent of another stripe if missing chunks can be requested from it now. It has all
    /// chunks of the track, but maybe later than this stripe's parent. One that still owes chunks of the
    /// object is not asked, because these would be late too.
    fn other_parent(&self, track: &Track, number: usize, object: &Object) -> Option<PeerId> {
        let (stripe, share) = (&track.stripes[number], object.share(number));
        let recently = share.asked.is_some_and(|(_, at)| self.now < at + ASK_AGAIN);
        let parent = |it: &Stripe| it.decision.active.and_then(Source::peer);
        let owes = |peer: PeerId| {
            track.stripes.iter().enumerate().any(|(number, it)| {
                let share = object.share(number);
                let is_asked = share.asked.is_some_and(|(asked, _)| asked == peer);
                share.missing() > 0 && (is_asked || parent(it) == Some(peer))
            })
        };
        let mut parents = track.stripes.iter().filter_map(parent);
        parents.find(|peer| !recently && !owes(*peer) && self.may_help(*peer, stripe, share))
    }

    /// Returns whether a peer can be asked for chunks of a stripe that it does not send by itself.
    fn may_help(&self, peer: PeerId, stripe: &Stripe, share: &Share) -> bool {
        !stripe.subscribed.contains_key(&peer)
            && !stripe.repairing_peers.contains_key(&peer)
            && !share.is_refused_by(peer)
            && self.can_ask(peer)
    }

    fn can_ask(&self, peer: PeerId) -> bool {
        let link = self.links.get(&peer);
        link.is_some_and(|link| link.is_ready() && link.health(self.now) == Health::Alive)
    }

    /// Returns how long it takes until the player needs an object.
    pub(super) fn time_left(&self, t: usize, key: &ObjectKey) -> Duration {
        let track = &self.tracks[t];
        let left = if key.is_played() {
            track.playout.time_to(key, self.now)
        } else {
            track.playout.time_to_first_from(key, self.now)
        };
        left.unwrap_or(track.target() * 2)
    }

    /// Requests the missing chunks of an object's stripes from these peers. A request replaces the
    /// previous one for the same object. It therefore also repeats what was recently requested from
    /// the same peer for other stripes.
    fn ask_each(&mut self, t: usize, object: ObjectKey, asks: &BTreeSet<(PeerId, usize)>) {
        let peers: BTreeSet<PeerId> = asks.iter().map(|(peer, _)| *peer).collect();
        for peer in peers {
            let mut runs: Vec<ChunkRun> = Vec::new();
            for number in 0..self.tracks[t].stripes.len() {
                let asked = self
                    .ring
                    .get(&object)
                    .and_then(|found| found.share(number).asked)
                    .is_some_and(|(known, at)| known == peer && self.now < at + ASK_AGAIN);
                if asks.contains(&(peer, number)) {
                    runs.extend(self.ask(t, number, object, peer));
                } else if asked {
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
        let runs = found.map_or(Vec::new(), |found| found.missing_runs(StripeSet::of(stripe)));
        runs.into_iter().map(ChunkRun::from).collect()
    }

    /// Returns how many of a stripe's first missing chunks must not be requested explicitly,
    /// because they would arrive twice. A link accepts chunks up to its limit, and a Cancel arrives
    /// too late for those.
    fn under_way(&self, t: usize, number: usize, key: ObjectKey) -> u32 {
        let (now, track) = (self.now, &self.tracks[t]);
        let Some(object) = self.ring.get(&key) else {
            return 0;
        };
        let (stripe, share) = (&track.stripes[number], object.share(number));
        let tight = self.time_left(t, &key) < track.target();
        let lull = shortest_lull(track);
        let moving = match share.asked {
            // The work was already divided, so chunks are now in flight from both peers.
            Some(_) => now < share.last_chunk + lull,
            None => stripe.decision.flowing && now < stripe.progress + lull,
        };
        match (moving, share.asked) {
            (true, _) if !tight => CHUNKS_UNDER_WAY,
            // The chunks of parts are so short that one which arrives twice costs little.
            (_, None) if share.missing() > 2 && !track.is_in_parts() => 1,
            (_, None | Some(_)) => 0,
        }
    }

    /// Tells the stripe's sources not to send the chunks that were requested from the standby, so
    /// that they share the work. If the standby does not have them either, [`unite`](Self::unite)
    /// reverses this.
    fn divide(&mut self, t: usize, number: usize, object: ObjectKey, ranges: &[ChunkRun]) {
        for parent in self.parents(t, number) {
            for run in ranges {
                self.send_cancel(parent, object, *run);
            }
        }
    }

    /// Returns the peers at which this peer is subscribed to a stripe.
    fn parents(&self, t: usize, number: usize) -> Vec<PeerId> {
        let subscribed = &self.tracks[t].stripes[number].subscribed;
        subscribed.keys().copied().collect()
    }

    /// Subscribes again at the stripe's sources from the first missing chunk on. They then send the
    /// chunks that they were told to omit and that the standby does not have.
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

    /// Returns whether an object is unavailable and the origin itself no longer lists it.
    fn is_hopeless(&self, t: usize, key: ObjectKey, object: &Object) -> bool {
        let track = &self.tracks[t];
        let window = track.header().map_or(0, |header| u64::from(header.window_segments));
        let listed = match track.newest.filter(|newest| newest.epoch == key.epoch) {
            Some(newest) if window > 0 => key.sequence + window > newest.sequence,
            Some(_) | None => self.now < object.arrived + track.target() * UNLISTED_AFTER,
        };
        let waits = object.player_waits.is_some_and(|at| self.now < at + track.target() * 4);
        object.failed_fetches >= MAX_FAILURES
            && !listed
            && !waits
            && self.time_left(t, &key).is_zero()
    }

    fn give_up(&mut self, t: usize, key: ObjectKey) {
        self.ring.lose(&key);
        self.counters.objects_missed += 1;
        self.tracks[t].playout.make_available(&key, self.now);
        self.publish(Publication::Lost { object: key });
    }
}
