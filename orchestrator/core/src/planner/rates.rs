//! How a track's bitrate affects uploads: how many children fit, and which peers have too many.
//!
//! A changed rate affects every peer with the track, so one event applies it to at most
//! [`MAX_PER_EVENT`] peers. Until all peers are updated, a child costs the new price at the updated
//! ones and the old price at the others. The records keep the old rate until the end, so an owner
//! that takes over in between starts again.

use core::time::Duration;

use espalier_protocol::TrackIndex;

use super::Forest;
use super::node::{NodeRef, PeerRef};

/// How many peers one event updates.
const MAX_PER_EVENT: usize = 256;

/// A rate change that is being applied.
#[derive(Debug, Clone, Copy)]
pub(super) struct Change {
    pub(super) track: TrackIndex,
    rate_bps: u64,
    /// The new cost of a child in one stripe, in wire bit/s.
    cost: u64,
    /// The index of the first peer that is not updated yet.
    next: u32,
}

impl Forest {
    /// Takes a track's measured rate. The planned rate rises at once, but falls only if the
    /// measured rate is at least an eighth lower, so that small variations of a stream move no
    /// peer. Zero means no measurement.
    pub(crate) fn set_rate(&mut self, track: TrackIndex, rate_bps: u64, now: Duration) {
        let Some(first) = self.trees_of(track).next().filter(|_| rate_bps > 0) else {
            return;
        };
        let known = self.tree(first);
        let coming = self.rates.iter().rev().find(|one| one.track == track);
        let planned = coming.map_or(known.rate_bps, |one| one.rate_bps);
        let falls = rate_bps <= planned - planned / 8;
        if (known.measured || coming.is_some()) && rate_bps <= planned && !falls {
            return;
        }
        self.rates.push_back(Change {
            track,
            rate_bps,
            cost: self.policy.child_cost(track, rate_bps),
            next: 0,
        });
        self.apply_rates(now);
    }

    /// Applies the current rate change to the next slice of peers.
    pub(super) fn apply_rates(&mut self, now: Duration) {
        let Some(change) = self.rates.front().copied() else {
            return;
        };
        let numbers = change.next..super::node::count(self.peers.len());
        let concerned = |peer: &PeerRef| {
            let mut nodes = self.nodes_of(*peer);
            nodes.any(|node| self.tree_of(node).key.track == change.track)
        };
        let peers: Vec<_> = numbers
            .filter_map(|number| self.peer_at(number))
            .filter(concerned)
            .take(MAX_PER_EVENT)
            .collect();
        let last = peers.last().filter(|_| peers.len() == MAX_PER_EVENT);
        let next = last.map_or(u32::MAX, |last| last.0 + 1);
        self.rates[0].next = next;
        self.reweigh(&peers, now);
        if next == u32::MAX {
            self.end_change();
        }
    }

    /// Completes the current rate change. All peers are updated.
    fn end_change(&mut self) {
        let Some(change) = self.rates.pop_front() else {
            return;
        };
        for slot in self.trees_of(change.track) {
            let tree = self.tree_mut(slot);
            (tree.measured, tree.rate_bps, tree.cost) = (true, change.rate_bps, change.cost);
        }
        self.changes.tracks = true;
        self.recount_roots();
    }

    /// Completes all rate changes at once, because a new policy changes every cost anyway.
    pub(super) fn end_changes(&mut self) {
        while !self.rates.is_empty() {
            self.end_change();
        }
    }

    /// Adapts the planned uploads, the lists and the children of these peers to the current costs.
    pub(super) fn reweigh(&mut self, peers: &[PeerRef], now: Duration) {
        for peer in peers {
            self.mark_assignment_dirty(self.peer(*peer).id);
            self.plan_upload(*peer, now);
            self.refresh_peer(*peer);
        }
        for peer in peers {
            self.shed(*peer, now);
        }
    }

    /// Returns the current rate change if it already applies to this peer and track.
    fn change_at(&self, peer: PeerRef, track: TrackIndex) -> Option<&Change> {
        let change = self.rates.front();
        change.filter(|change| peer.0 < change.next && change.track == track)
    }

    /// The cost of a child of the node, in wire bit/s.
    pub(crate) fn cost_at(&self, node: NodeRef) -> u64 {
        let record = self.node(node);
        self.cost_in(record.peer, record.tree)
    }

    pub(super) fn cost_in(&self, peer: PeerRef, tree: u8) -> u64 {
        let tree = self.tree(tree);
        let change = self.change_at(peer, tree.key.track);
        change.map_or(tree.cost, |change| change.cost)
    }

    /// Returns the upload that a parent needs for one child with the peer's tracks, in one stripe.
    pub(super) fn slot_cost(&self, peer: PeerRef) -> u64 {
        let nodes = self.nodes_of(peer).filter(|node| !self.is_bridge(*node));
        let first = nodes.filter(|node| self.tree_of(*node).key.stripe == 0);
        first.map(|node| self.cost_at(node)).fold(0, u64::saturating_add).max(1)
    }

    /// Returns the sum of the planned rates of the peer's tracks, in bit/s. What a bridge feeds
    /// from parts does not count a second time.
    pub(crate) fn rate_of(&self, peer: PeerRef) -> u64 {
        let nodes = self.nodes_of(peer).filter(|node| !self.is_bridge(*node));
        let trees = nodes.map(|node| self.tree_of(node));
        let tracks = trees.filter(|tree| tree.key.stripe == 0);
        let rates = tracks.map(|tree| {
            let change = self.change_at(peer, tree.key.track);
            change.map_or(tree.rate_bps, |change| change.rate_bps)
        });
        rates.fold(0, u64::saturating_add)
    }
}
