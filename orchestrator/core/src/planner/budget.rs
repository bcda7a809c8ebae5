//! Upload budgets: one per peer, in wire bit/s, shared by all its trees.
//!
//! A child of a stripe costs the stripe's share of the track's payload rate, times the overhead.
//! Children, edges that a move is about to leave, and slots reserved as a successor all count. Each
//! node stores how many children the budget allows beside the load of the peer's other trees, so
//! that a search reads one record per candidate.

use espalier_protocol::NatClass;

use super::Forest;
use super::node::{Flags, Node, NodeRef, OptionalNode, Peer, PeerRef};
use super::reasons::Reason;

impl Forest {
    /// Whether the peer may have children at all. A peer without UDP may only have children if
    /// others share its public address.
    pub(crate) fn contributes(&self, peer: &Peer) -> bool {
        let reachable = peer.profile.nat != NatClass::NoUdp || peer.lan_peers != [None; 2];
        reachable && !peer.quarantined && self.policy.may_serve(peer.role, &peer.profile)
    }

    /// The number of children that the node could have if its peer served nothing else.
    pub(crate) fn whole_capacity(&self, node: NodeRef) -> u32 {
        let record = self.node(node);
        let cost = self.cost_in(record.peer, record.tree);
        let peer = self.peer(record.peer);
        self.fitting(peer, peer.upload_bps, cost, (0, 0))
    }

    /// The number of children that the node will probably be able to have once its peer's upload is
    /// known.
    pub(super) fn expected_capacity(&self, node: NodeRef) -> u32 {
        let load = self.load_beside(node, Node::child_count);
        let record = self.node(node);
        let cost = self.cost_in(record.peer, record.tree);
        let upload = self.expected_upload(record.peer);
        self.fitting(self.peer(record.peer), upload, cost, load)
    }

    /// The number of children of this cost that the peer could have with this upload beside a load:
    /// the cost of other edges, and their number.
    fn fitting(&self, peer: &Peer, upload: u64, cost: u64, (bps, children): (u64, u64)) -> u32 {
        if !self.contributes(peer) {
            return 0;
        }
        let fits = upload.saturating_sub(bps) / cost;
        let most = u64::from(self.policy.max_children(peer.role)).saturating_sub(children);
        u32::try_from(fits.min(most)).unwrap_or(u32::MAX)
    }

    /// Adds up the edges of the peer's other nodes: their cost in wire bit/s, and their number.
    fn load_beside(&self, beside: NodeRef, edges: impl Fn(&Node) -> u32) -> (u64, u64) {
        let record = self.node(beside);
        let mut sum = (0_u64, 0_u64);
        if record.is_one_of_several() {
            for node in self.nodes_of(record.peer).filter(|node| *node != beside) {
                let node = self.node(node);
                let edges = u64::from(edges(node));
                let cost = self.cost_in(node.peer, node.tree);
                let cost = cost.saturating_mul(edges);
                sum = (sum.0.saturating_add(cost), sum.1 + edges);
            }
        }
        sum
    }

    /// Updates the capacity, the flags and the lists of all nodes of a peer.
    pub(super) fn refresh_peer(&mut self, peer: PeerRef) {
        let record = self.peer(peer);
        let may_serve =
            record.is_reachable() && record.excluded_until.is_none() && self.contributes(record);
        let (consumer, distrusted) = (!self.contributes(record), record.distrusted);
        let mut next = record.first_node;
        while let Some(node) = next.get() {
            self.refresh_capacity(node);
            let record = self.node_mut(node);
            record.flags.set(Flags::MAY_SERVE, may_serve);
            record.flags.set(Flags::CANNOT_SERVE, consumer);
            record.flags.set(Flags::DISTRUSTED, distrusted);
            next = record.next_of_peer;
            self.rank_root(node);
            self.reindex(node);
        }
    }

    fn refresh_capacity(&mut self, node: NodeRef) {
        let load = self.load_beside(node, |other| other.carried() + other.reserved_for_others());
        let record = self.node(node);
        let cost = self.cost_in(record.peer, record.tree);
        let peer = self.peer(record.peer);
        let capacity = self.fitting(peer, peer.upload_bps, cost, load);
        self.node_mut(node).capacity = u16::try_from(capacity).unwrap_or(u16::MAX);
    }

    /// Updates the capacity of the peer's other nodes after the edges or reservations of this one
    /// changed.
    pub(super) fn edges_changed(&mut self, node: NodeRef) {
        self.reindex(node);
        if !self.node(node).is_one_of_several() {
            return;
        }
        let mut next = self.peer(self.node(node).peer).first_node;
        while let Some(other) = next.get() {
            next = self.node(other).next_of_peer;
            if other != node {
                self.refresh_capacity(other);
                self.reindex(other);
            }
        }
    }

    /// The number of children that the node can take without using a reserved slot.
    pub(crate) fn free(&self, node: NodeRef) -> u32 {
        self.node(node).free()
    }

    /// Whether the node can take a child if reservations may be released for it.
    pub(super) fn has_reclaimable_slot(&self, node: &Node) -> bool {
        let carried = node.carried();
        if u32::from(node.capacity) > carried {
            return true;
        }
        if !node.is_one_of_several() {
            return false;
        }
        self.room_beside(node.peer, self.cost_in(node.peer, node.tree)) > 0
    }

    /// The number of additional children of this cost that the peer could have, in any of its
    /// trees, if all of its reservations were released.
    pub(super) fn room_beside(&self, peer: PeerRef, cost: u64) -> u32 {
        let mut load = (0_u64, 0_u64);
        for node in self.nodes_of(peer) {
            let edges = u64::from(self.node(node).carried());
            let cost = self.cost_at(node).saturating_mul(edges);
            load = (load.0.saturating_add(cost), load.1 + edges);
        }
        let peer = self.peer(peer);
        self.fitting(peer, peer.upload_bps, cost.max(1), load)
    }

    /// The number of children that the node can take if reservations may be released for them.
    /// Reservations in the peer's other trees count for at most one.
    pub(crate) fn reclaimable_slots(&self, node: NodeRef) -> u32 {
        let record = self.node(node);
        let beside = self.has_reclaimable_slot(record);
        u32::from(record.capacity).saturating_sub(record.carried()).max(u32::from(beside))
    }

    /// Whether the peer's edges exceed its budget. Edges that are being evicted do not count.
    fn overloaded(&self, peer: PeerRef, with_reservations: bool) -> bool {
        let (mut bps, mut children) = (0_u64, 0_u64);
        for node in self.nodes_of(peer) {
            let edges = u64::from(self.staying(node));
            let record = self.node(node);
            let reserved_for_others =
                if with_reservations { record.reserved_for_others() } else { 0 };
            let edges = edges + u64::from(reserved_for_others);
            children += edges;
            let cost = self.cost_at(node);
            bps = bps.saturating_add(cost.saturating_mul(edges));
        }
        let peer = self.peer(peer);
        bps > peer.upload_bps || children > u64::from(self.policy.max_children(peer.role))
    }

    /// The number of edges that the node serves, without those that are being evicted.
    pub(crate) fn staying(&self, node: NodeRef) -> u32 {
        let evicted = |child: &NodeRef| self.former(*child).is_some_and(|former| former.evicted);
        let evicted = self.leaving(node).filter(evicted).count();
        self.node(node).carried() - super::node::count(evicted)
    }

    /// Makes sure that the node has a free slot, and releases reservations if necessary.
    pub(super) fn make_room(&mut self, node: NodeRef) {
        while self.free(node) == 0 {
            let Some(protected) = self.a_reservation(self.node(node).peer) else {
                return;
            };
            self.release_successor(protected);
        }
    }

    /// Returns a node for which the peer reserves slots.
    fn a_reservation(&self, peer: PeerRef) -> Option<NodeRef> {
        self.nodes_of(peer).filter_map(|node| self.node(node).protects.get()).last()
    }

    /// Brings a peer back within its budget after the budget shrank or the cost of its edges grew.
    /// It releases reservations first, and then moves away the children that have the fewest
    /// children themselves. Each of them keeps its old source until it has another. A peer that may
    /// not serve at all loses all its children at once.
    pub(super) fn shed(&mut self, peer: PeerRef, now: core::time::Duration) {
        let record = self.peer(peer);
        let serves =
            |node: NodeRef| self.node(node).carried() + self.node(node).reserved_for_others() > 0;
        if !self.policy.may_serve(record.role, &record.profile) && self.nodes_of(peer).any(serves) {
            self.remove_children(peer, now);
        }
        while self.overloaded(peer, true) {
            let Some(protected) = self.a_reservation(peer) else {
                break;
            };
            self.release_successor(protected);
        }
        if self.overloaded(peer, false) {
            let nodes: Vec<_> = self.nodes_of(peer).collect();
            let leaving = nodes.iter().flat_map(|node| self.leaving(*node));
            for child in leaving.collect::<Vec<_>>() {
                if let Some(former) = self.former_sources.get_mut(&child) {
                    former.evicted = true;
                    self.mark_edge_dirty(child);
                }
            }
        }
        while self.overloaded(peer, false) {
            let children = self.nodes_of(peer).flat_map(|node| self.children(node));
            let Some(child) = children.min_by_key(|child| (self.node(*child).children, *child))
            else {
                break;
            };
            self.reason = Reason::ParentFull;
            self.evict(child, now);
        }
        self.refresh_peer(peer);
    }

    /// Removes the node from the list of those that have this successor.
    pub(super) fn unlink_protected(&mut self, successor: NodeRef, node: NodeRef) {
        let after = core::mem::replace(&mut self.node_mut(node).next_protected, OptionalNode::NONE);
        let before = self
            .protected_by(successor)
            .find(|one| self.node(*one).next_protected == OptionalNode::to(node));
        match before {
            None => self.node_mut(successor).protects = after,
            Some(before) => self.node_mut(before).next_protected = after,
        }
    }
}

/// Groups capacities by powers of two: 0, 1, 2–3, 4–7, …
pub(super) fn band(capacity: u32) -> u32 {
    u32::BITS - capacity.leading_zeros()
}
