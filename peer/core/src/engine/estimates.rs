//! Makes the estimates from which the [scheduler](crate::scheduler) chooses: when an object is needed,
//! and when each source would deliver a chunk of it.

use core::time::Duration;
use std::collections::BTreeMap;

use espalier_media::ObjectKey;
use espalier_protocol::{CdnAccess, PeerId, Source};

use super::RelayEngine;
use crate::cdn_speed::micros;
use crate::liveness::SILENT_AFTER;
use crate::object::{Claim, Object, Offer};
use crate::scheduler::{Cost, Estimate};

/// A neighbour is asked for as many chunks as it delivers in this time and a round trip.
const WINDOW: Duration = Duration::from_millis(300);

/// The work that comes before the chunk that is being scheduled.
#[derive(Debug, Default)]
pub(super) struct Queues {
    /// The number of chunks that each source owes or is about to be asked for.
    pub(super) chunks: BTreeMap<Source, u32>,
    /// How long the CDN would need for everything that is missing, including the current object.
    pub(super) transfer: Duration,
}

/// The times that apply to all chunks of an object, counted from now.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outlook {
    /// When the object must be complete.
    pub(super) deadline: Duration,
    /// When it should be complete. A source that takes longer competes with the neighbours.
    aim: Duration,
    /// What a change of source is charged, because chunks in flight would arrive twice.
    handover: Duration,
    /// The CDN's time per chunk.
    cdn_interval: Duration,
    /// How long before its last moment the CDN becomes a candidate.
    cdn_lead: Duration,
    /// Whether a neighbour may yet deliver.
    has_supplier: bool,
    /// Whether the orchestrator has closed the CDN to this peer.
    pub(super) is_closed: bool,
}

impl RelayEngine {
    pub(super) fn outlook(&self, t: usize, object: &Object, left: Duration) -> Outlook {
        let (track, descriptor) = (&self.tracks[t], object.descriptor());
        // Behind live, a supplier that has no chunk of a requested segment is unlikely to get it soon.
        let is_overdue = track.shift.is_some() && self.now > object.wanted_at + track.patience();
        let has_supplier = self.links.keys().any(|peer| {
            let is_supplier = match object.offers.get(peer) {
                Some(Offer::Refused) => false,
                Some(Offer::Chunks(bits)) if is_overdue => bits.iter().any(|it| *it > 0),
                Some(Offer::Chunks(_)) if self.mesh.takers.contains(peer) => true,
                _ => track.is_had_from(*peer) || self.mesh.suppliers.contains(peer),
            };
            is_supplier
                && (self.is_alive(*peer)
                    || self.is_opening(*peer)
                        && self.now < self.links[peer].since + track.patience() * 2)
        });
        let is_closed = self.mesh.cdn == CdnAccess::Closed && has_supplier;
        let has_supplier = has_supplier || self.awaits_suppliers(t);
        // A buffer must outlast an outage of Wi-Fi. A very fast CDN needs less of a head start.
        let whole = self.cdn_speed.transfer_time(descriptor, self.now);
        let kept = match self.had_outage {
            _ if is_closed || track.is_in_parts() || track.shift.is_some() => Duration::ZERO,
            true => track.reserve() * 3 / 8,
            false => (track.reserve() / 8).min(whole * 2),
        };
        // A parent whose player is behind those of its children already has that much more buffered.
        let kept = kept.saturating_sub(track.lead());
        let after = |time: Duration| (object.wanted_at + time).saturating_sub(self.now);
        let mut deadline = left.saturating_sub(track.margin() + kept);
        if self.mesh.cdn == CdnAccess::Seed {
            deadline = deadline.min(after(track.target()));
        }
        Outlook {
            deadline,
            aim: after(track.target() / 2).min(deadline),
            handover: (left / 3).clamp(track.patience() / 4, track.patience()),
            cdn_interval: whole / object.chunk_count(),
            cdn_lead: (track.patience() / 2).min(whole * 2),
            has_supplier,
            is_closed,
        }
    }

    /// Returns the estimate for the source that already owes a chunk, and adds the chunk to its queue. The
    /// longer a pause has lasted, the longer it is expected to go on.
    pub(super) fn owner(
        &self,
        t: usize,
        object: &Object,
        chunk: u32,
        outlook: &Outlook,
        queues: &mut Queues,
    ) -> Option<Estimate> {
        let key = object.descriptor().key;
        let (source, interval, delay) = if let Claim::Fetched(id) = object.claims[chunk as usize] {
            let silence = self.now - self.fetches.get(&id)?.active.unwrap_or(self.now);
            (Source::Cdn, outlook.cdn_interval, silence * 2)
        } else {
            let peer = self.tracks[t].sender(object, chunk)?;
            let link = self.links.get(&peer).filter(|_| self.is_alive(peer))?;
            // A parent that relays a segment as it arrives lacks the rest too, but is not late.
            let pause = self.now - object.wanted_at.max(object.grown_at);
            let upstream = pause * object.is_lacked_by(peer, chunk).into();
            let is_arriving =
                link.assembly.as_ref().is_some_and(|it| (it.object, it.chunk.0) == (key, chunk));
            let interval = if is_arriving { Duration::ZERO } else { link.pace.interval };
            (Source::Peer(peer), interval, upstream.max(link.pace.silence(self.now)))
        };
        let queue = queues.chunks.entry(source).or_default();
        *queue += 1;
        let time = delay + interval * *queue;
        Some(Estimate {
            source,
            time,
            cost: if time <= outlook.aim { Cost::Planned } else { Cost::Spare },
        })
    }

    /// Returns what it costs to take a chunk from its source. Less is in flight if the source lacks it.
    pub(super) fn handover(
        &self,
        object: &Object,
        chunk: u32,
        from: Source,
        outlook: &Outlook,
    ) -> Duration {
        let Source::Peer(peer) = from else { return outlook.handover };
        let rtt = self.links.get(&peer).and_then(|it| it.liveness.rtt()).unwrap_or_default();
        outlook.handover / (1 + u32::from(object.is_lacked_by(peer, chunk))) + rtt * 2
    }

    /// Returns whether the player has only just jumped, so that the planner may still choose suppliers.
    fn awaits_suppliers(&self, t: usize) -> bool {
        self.is_shifted() && self.now < self.tracks[t].since + SILENT_AFTER * 2
    }

    fn is_near(&self, peer: PeerId) -> bool {
        self.links.get(&peer).is_some_and(|it| self.is_in_lan(it))
    }

    /// Returns the cost of a neighbour's chunk. A second copy over a shared connection is as bad as the CDN.
    pub(super) fn cost(&self, peer: PeerId, owner: Option<Source>) -> Cost {
        let is_second =
            owner.and_then(Source::peer).is_some_and(|it| self.is_near(it)) && !self.is_near(peer);
        if is_second { Cost::Cdn } else { Cost::Spare }
    }

    /// Returns when a neighbour would deliver one more chunk, and whether to request that chunk already.
    /// A short queue at each neighbour lets the faster ones take over.
    pub(super) fn neighbour(&self, peer: PeerId, queues: &Queues) -> Option<(Duration, bool)> {
        let link = self.links.get(&peer).filter(|_| self.is_alive(peer))?;
        let queue = queues.chunks.get(&Source::Peer(peer)).copied().unwrap_or(0);
        let (rtt, pace) = (link.liveness.rtt().unwrap_or_default(), &link.pace);
        let busy = pace.silence(self.now) * 2 + pace.interval * queue;
        Some((busy.max(rtt) + pace.interval + pace.wasted * 2, busy <= rtt + WINDOW || queue == 0))
    }

    /// Returns the CDN's estimate for a chunk; `None` while the decision for the CDN can wait.
    pub(super) fn cdn(
        &self,
        t: usize,
        object: &Object,
        chunk: u32,
        is_owed: bool,
        outlook: &Outlook,
        transfer: Duration,
    ) -> Option<Estimate> {
        let (track, source) = (&self.tracks[t], Source::Cdn);
        let (stripe, waited) = (track.stripe_of(chunk), self.now - object.wanted_at);
        let time = self.cdn_speed.latency + transfer;
        if outlook.is_closed {
            let is_last_resort = outlook.deadline.is_zero() && waited > SILENT_AFTER * 3 / 2;
            return is_last_resort.then_some(Estimate {
                source,
                time: SILENT_AFTER * 2,
                cost: Cost::Cdn,
            });
        }
        if stripe.is_root
            && !is_owed
            && (stripe.forwards() || !outlook.has_supplier || track.is_in_parts())
        {
            return Some(Estimate { source, time, cost: Cost::Planned });
        }
        let is_due = outlook.deadline <= time + transfer / 2 + outlook.cdn_lead;
        // A new parent pushes only the next object, but may well have this one.
        let awaits_parent = stripe.parent().is_some_and(|it| {
            self.is_alive(it) && matches!(object.offers.get(&it), None | Some(Offer::Sought))
        });
        // Others wait for this peer, and nobody in its LAN offers the chunk.
        let is_first = (stripe.forwards() || stripe.is_root)
            && waited > track.patience()
            && !awaits_parent
            && !self.awaits_suppliers(t)
            && !object.offers.iter().any(|(peer, it)| it.has(chunk) && self.is_near(*peer));
        let is_hopeless = !is_owed && (is_first || !outlook.has_supplier);
        (is_due || is_hopeless).then_some(Estimate { source, time, cost: Cost::Cdn })
    }

    /// Returns how long the CDN would send what an object lacks.
    pub(super) fn transfer_time(&self, object: &Object) -> Duration {
        let whole = self.cdn_speed.transfer_time(object.descriptor(), self.now);
        // Whole milliseconds give the same sums as in the engine for browsers.
        Duration::from_millis(
            micros(whole * object.missing() / object.chunk_count().max(1)) / 1_000,
        )
    }

    /// Returns how long it takes until the player needs an object.
    pub(super) fn time_left(&self, t: usize, key: &ObjectKey) -> Duration {
        let modelled = self.time_to(t, key).unwrap_or(self.tracks[t].target() * 2);
        // Once there is a player, only its own requests are urgent.
        let object = self.ring.get(key).filter(|it| it.is_asked_for || !self.has_player);
        let told = object.and_then(|it| it.needed_at);
        // The playhead says nothing about a player that has jumped to before the peer's start.
        let most = if self.tracks[t].is_wanted(key) || !key.is_played() {
            modelled
        } else {
            Duration::MAX
        };
        told.map_or(modelled, |at| at.saturating_sub(self.now).min(most))
    }
}
