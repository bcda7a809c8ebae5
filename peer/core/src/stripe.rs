//! The state of one stripe of a track: its sources, and how well they deliver.
//!
//! Most tracks have a single stripe. If there are several, each stripe has its own source and
//! standby and reacts to failures on its own, so the loss of a parent affects the chunks of one
//! stripe only. This module only holds state. `upstream` and `engine` make the decisions.

use core::time::Duration;
use std::collections::BTreeMap;

use espalier_media::ObjectKey;

use espalier_protocol::{PeerId, Source, SourceState};

use crate::ids::Depth;
use crate::liveness::SILENT_AFTER;
use crate::upstream::Decision;

/// The sources that the orchestrator assigned to a stripe.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Assigned {
    pub(crate) source: Option<Source>,
    pub(crate) standby: Option<Source>,
    pub(crate) make_before_break: bool,
}

/// This peer's subscription to a stripe at another peer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Subscribed {
    /// When the subscription was made.
    pub(crate) since: Duration,
    /// When the other peer last reported that it has a source again, or a bypass ended. Initially,
    /// when the subscription was made.
    pub(crate) resumed: Duration,
    /// The first object of the subscription; `None` if it started with the newest segment of the
    /// other peer.
    pub(crate) from: Option<ObjectKey>,
    /// The newest object whose descriptor arrived from the other peer.
    pub(crate) stated: Option<ObjectKey>,
    /// Whether the subscription has delivered data, or descriptors of objects whose data this peer
    /// already had.
    pub(crate) flowed: bool,
    /// Whether the other peer delivered the track when its number of stripes changed. It then still
    /// sends the track's statements, even if this subscription has not delivered anything yet.
    pub(crate) continued: bool,
}

/// A subscription from before a track's number of stripes changed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stale {
    pub(crate) peer: PeerId,
    /// The stripe's number at that time.
    pub(crate) stripe: usize,
    /// Whether the peer delivered the stripe.
    pub(crate) flowing: bool,
}

/// The state of a stripe's source, as last sent to the children.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct SentUpstream {
    /// Whether this peer is looking for a new source.
    pub(crate) repairing: bool,
    /// This peer's distance from the CDN.
    pub(crate) depth: Depth,
}

/// The state of one stripe.
#[derive(Debug, Default)]
pub(crate) struct Stripe {
    pub(crate) assigned: Assigned,
    /// When the assigned source last changed.
    pub(crate) assigned_at: Duration,
    /// The previous source, which is kept until the new one delivers data.
    pub(crate) previous: Option<PeerId>,
    /// Whether the stripe came from the CDN before a peer was assigned as its source. The CDN then
    /// remains its source until the peer delivers data.
    pub(crate) previous_root: bool,
    pub(crate) subscribed: BTreeMap<PeerId, Subscribed>,
    /// The peers that reported that they are looking for a new source. The two times are when the
    /// first report arrived, and how long this peer waits for them.
    pub(crate) repairing_peers: BTreeMap<PeerId, (Duration, Duration)>,
    /// The distances from the CDN that were reported by the peers to which this peer is subscribed.
    pub(crate) depths: BTreeMap<PeerId, Depth>,
    /// Peers that receive this stripe from this peer, and how long they must not be used as its
    /// source.
    pub(crate) refused: BTreeMap<PeerId, Duration>,
    pub(crate) decision: Decision,
    /// The number of this peer's children in this stripe.
    pub(crate) children: usize,
    /// Whether the parents have to send chunks that they were told to omit, or to learn of `forwards`.
    pub(crate) needs_renewal: bool,
    /// When the CDN became the stripe's source; `None` if it is not.
    pub(crate) root_since: Option<Duration>,
    pub(crate) cdn_flowed: bool,
    /// When the last missing chunk arrived from a peer.
    pub(crate) progress: Duration,
    /// When a source last started or resumed.
    pub(crate) begun: Duration,
    /// The smoothed time between two chunks while any are missing.
    pub(crate) chunk_interval: Duration,
    /// The source and its state that were last reported to the orchestrator.
    pub(crate) reported: Option<(Source, SourceState)>,
    /// The state that was last sent to the children.
    pub(crate) sent: SentUpstream,
    /// The number of consecutive objects that the source did not deliver completely in time.
    pub(crate) late_objects: u32,
    pub(crate) late_reported: Option<Duration>,
}

impl Stripe {
    pub(crate) fn new(assigned: Assigned, now: Duration) -> Self {
        Self { assigned, assigned_at: now, progress: now, begun: now, ..Self::default() }
    }

    /// Applies a new assignment. If the assignment says so, the previous source is kept until the
    /// new one delivers data.
    pub(crate) fn reassign(&mut self, assigned: Assigned, now: Duration) {
        if self.assigned.source != assigned.source {
            let new = assigned.source.and_then(Source::peer);
            let active = self.decision.active.and_then(Source::peer);
            self.previous = active.filter(|peer| {
                assigned.make_before_break
                    && Some(*peer) != new
                    && self.subscribed.contains_key(peer)
            });
            self.previous_root = new.is_some() && self.root_since.is_some();
            self.assigned_at = now;
        }
        self.assigned = assigned;
    }

    /// Records the arrival of a missing chunk. `arrived` is when the object's descriptor arrived.
    pub(crate) fn on_progress(&mut self, arrived: Duration, now: Duration) {
        let sample =
            now.saturating_sub(self.progress.max(arrived).max(self.begun)).min(SILENT_AFTER);
        self.chunk_interval = self.chunk_interval - self.chunk_interval / 8 + sample / 8;
        self.progress = now;
    }

    /// Records that a source started or resumed. The time without a source must not count as a slow
    /// chunk.
    pub(crate) fn begin(&mut self, now: Duration) {
        self.begun = now;
    }

    pub(crate) fn forwards(&self) -> bool {
        self.children > 0
    }

    /// Returns whether this peer reads the stripe from the CDN for its children.
    pub(crate) fn feeds_tree(&self) -> bool {
        self.forwards() && self.decision.root
    }

    /// Returns whether the assigned parent is silent or gone, and no standby has taken over.
    pub(crate) fn has_lost_parent(&self) -> bool {
        let has_parent = self.assigned.source.and_then(Source::peer).is_some();
        has_parent && self.decision.root && !self.previous_root
    }

    /// Lets the assigned parent count as the source although it has had nothing to send yet. The
    /// orchestrator would otherwise make this peer another root.
    pub(crate) fn rely_on_parent(&mut self) {
        let parent = self.assigned.source.and_then(Source::peer);
        if let Some(subscribed) = parent.and_then(|it| self.subscribed.get_mut(&it)) {
            subscribed.flowed = true;
        }
    }

    /// Returns the state that the children should know.
    pub(crate) fn upstream_to_send(&self) -> SentUpstream {
        SentUpstream { repairing: self.decision.repairing, depth: self.depth() }
    }

    /// Returns this peer's distance from the CDN.
    pub(crate) fn depth(&self) -> Depth {
        match self.decision.active {
            Some(Source::Cdn) => Depth::ROOT,
            Some(Source::Peer(parent)) => {
                let above = self.depths.get(&parent).copied();
                above.unwrap_or_default().below()
            }
            None => Depth::default(),
        }
    }

    /// Returns the peers to which this stripe needs links.
    pub(crate) fn peers(&self) -> impl Iterator<Item = PeerId> {
        let assigned = [self.assigned.source, self.assigned.standby]
            .into_iter()
            .flatten()
            .filter_map(Source::peer);
        assigned.chain(self.previous)
    }

    /// Returns whether a peer is a source or the standby of this stripe.
    pub(crate) fn is_had_from(&self, peer: PeerId) -> bool {
        self.peers().any(|known| known == peer) || self.subscribed.contains_key(&peer)
    }

    /// Returns the subscriptions, to end or replace them after the number of stripes changed.
    pub(crate) fn into_stale(self, number: usize) -> impl Iterator<Item = Stale> {
        let repairing = self.repairing_peers;
        self.subscribed.into_iter().map(move |(peer, subscribed)| Stale {
            peer,
            stripe: number,
            flowing: (subscribed.flowed || subscribed.continued) && !repairing.contains_key(&peer),
        })
    }

    /// Returns whether the stripe's source sends the track's statements.
    pub(crate) fn delivers_statements(&self) -> bool {
        let active = self.decision.active.and_then(Source::peer);
        let subscribed = active.and_then(|peer| self.subscribed.get(&peer));
        let continued = subscribed.is_some_and(|subscribed| subscribed.continued);
        self.decision.flowing || continued && !self.decision.repairing
    }

    /// Returns whether a subscription delivers an object, so that it need not be requested
    /// explicitly.
    pub(crate) fn is_in_flow(&self, key: &ObjectKey) -> bool {
        self.decision.flowing
            && self.subscribed.values().any(|s| s.flowed && s.from.is_some_and(|from| *key >= from))
    }
}
