//! Finds new sources for nodes that lost theirs.
//!
//! Such a node goes to its standby if possible, otherwise to a free slot, otherwise to the CDN.
//! Until data flows from a free slot, the CDN feeds the node, because it has already switched there
//! by itself. Only the top of a subtree moves; the nodes below it keep their parents and continue
//! to play.

use core::cmp::Reverse;
use core::time::Duration;

use espalier_protocol::PeerId;

use super::Forest;
use super::node::{Flags, Flow, FormerSource, NodeRef, NodeSource, PeerRef, Session};
use super::reasons::Reason;

/// How long a node that switched to the CDN by itself stays there.
const HOLD_AFTER_SWITCH: Duration = Duration::from_secs(2);
/// How long a node that was moved away from a slow parent stays where it is.
const HOLD_AFTER_RELIEF: Duration = Duration::from_secs(30);

impl Forest {
    /// Removes peers and repairs the trees. All of them are taken out of the indices before the
    /// first repair, so that none of them becomes another's new parent.
    pub(crate) fn remove_peers(&mut self, peers: &[PeerRef], now: Duration) {
        if peers.is_empty() {
            return;
        }
        self.is_urgent = true;
        self.amid_mass_event |= peers.len() >= crate::cell::absences::MAX_REMOVED_PER_EVENT;
        for peer in peers {
            self.set_session(*peer, Session::Missing);
        }
        for peer in peers {
            if let Some(node) = self.peer(*peer).first_node.get() {
                self.observe_leaver(node);
            }
            while let Some(node) = self.peer(*peer).first_node.get() {
                self.remove_node(node, now);
            }
            self.leave_lan(*peer);
            self.set_lowered(*peer, None);
            self.set_help(*peer, None);
            self.changing_rendition.remove(peer);
            let record =
                self.peers[peer.index()].take().expect("invariant: the peer is in the forest");
            if let Some(until) = record.excluded_until {
                self.excluded.remove(&(until, *peer));
            }
            self.by_id.remove(record.id);
            self.free_peers.push(*peer);
            self.changes.gone(record.id);
        }
    }

    /// Removes a node from its tree. Its successor, or another suitable node, takes over its
    /// position and its children.
    pub(super) fn remove_node(&mut self, node: NodeRef, now: Duration) {
        let record = self.node_mut(node);
        record.flags.set(Flags::HAS_DATA, false);
        let (tree, place, depth) = (record.tree, record.source(), record.depth());
        let is_interior = record.children > 0;
        self.reindex(node);
        if is_interior {
            self.note_repair(tree, now);
        }
        self.release_former(node);
        let (mut orphans, successor) = self.orphan_children(node);
        self.clear_source(node);
        let promoted =
            successor.filter(|successor| self.promote_successor(*successor, place, depth, now));
        self.reason = Reason::ParentLeft;
        if promoted.is_none() && place == NodeSource::Cdn {
            self.promote_orphan(tree, &mut orphans);
        }
        for orphan in orphans {
            self.find_new_source(orphan, successor, now);
        }
        self.drop_node(node);
    }

    /// Moves all children away from a peer that may not have any.
    pub(crate) fn remove_children(&mut self, peer: PeerRef, now: Duration) {
        self.refresh_peer(peer);
        let nodes: Vec<_> = self.nodes_of(peer).collect();
        for node in nodes {
            self.reason = Reason::ParentBarred;
            let (orphans, successor) = self.orphan_children(node);
            for orphan in orphans {
                self.find_new_source(orphan, successor, now);
            }
        }
        self.refresh_peer(peer);
    }

    /// Notes that the tree is being repaired, which postpones improvements.
    pub(super) fn note_repair(&mut self, tree: u8, now: Duration) {
        self.tree_mut(tree).repaired_at = now;
    }

    /// Detaches all children of a node and releases all reservations at it. Returns the children,
    /// those with the most children first, and the node that should take them over.
    fn orphan_children(&mut self, node: NodeRef) -> (Vec<NodeRef>, Option<NodeRef>) {
        let record = self.node(node);
        let successor = match record.successor.get() {
            None if record.children > 0 => self.find_successor(node, true),
            appointed => appointed,
        };
        let mut orphans: Vec<_> = self.children(node).collect();
        orphans.sort_by_key(|orphan| (Reverse(self.node(*orphan).children), *orphan));
        let leaving: Vec<_> = self.leaving(node).collect();
        for leaver in leaving {
            self.release_former(leaver);
        }
        while let Some(protected) = self.node(node).protects.get() {
            self.release_successor(protected);
        }
        self.release_successor(node);
        for orphan in &orphans {
            self.clear_source(*orphan);
        }
        let serves = |successor: &NodeRef| self.node(*successor).serves();
        (orphans, successor.filter(serves))
    }

    /// Moves a successor up into a free position, so that the children that it takes over keep
    /// their depth. Returns whether it is there, or was higher already.
    fn promote_successor(
        &mut self,
        successor: NodeRef,
        place: NodeSource,
        depth: u32,
        now: Duration,
    ) -> bool {
        self.reason = Reason::Succession;
        let record = self.node(successor);
        if record.depth() <= depth {
            return true;
        }
        let tree = record.tree;
        self.spend(tree, 1);
        match place {
            NodeSource::Cdn if self.lacks_roots(tree) && self.has_cdn_room(successor, 0) => {
                self.move_to(successor, NodeSource::Cdn, false, now);
                true
            }
            NodeSource::Parent(parent)
                if self.node(parent).serves() && self.legal(parent, successor) =>
            {
                self.move_to(successor, place, false, now);
                true
            }
            NodeSource::Cdn | NodeSource::Parent(_) | NodeSource::None => false,
        }
    }

    /// Gives a node that lost its source another one.
    pub(super) fn find_new_source(
        &mut self,
        node: NodeRef,
        standby: Option<NodeRef>,
        now: Duration,
    ) {
        let record = self.node(node);
        let (has_data, reachable) = (record.has_data(), self.peer(record.peer).is_reachable());
        if record.is_moving() {
            match self.find_slot(node) {
                Some(slot) if reachable => self.take_slot(node, Some(slot), now),
                Some(_) | None => self.go_back(node, now),
            }
            return;
        }
        let able = |standby: &NodeRef| self.node(*standby).serves();
        if let Some(standby) = standby.filter(able).filter(|s| self.legal(*s, node)) {
            self.take_slot(node, Some(standby), now);
            if has_data {
                self.set_deadline(node, None);
            }
            return;
        }
        let slot = if reachable { self.find_slot(node) } else { None };
        if slot.is_some() && has_data {
            self.set_former(node, FormerSource { source: NodeSource::Cdn, evicted: false });
        }
        self.take_slot(node, slot, now);
    }

    /// Replaces every edge between two peers whose link does not work.
    pub(crate) fn break_pair(&mut self, one: PeerId, other: PeerId, now: Duration) {
        self.reason = Reason::LinkFailed;
        self.mark_assignment_dirty(one);
        self.mark_assignment_dirty(other);
        for (child, parent) in [(one, other), (other, one)] {
            for (node, above) in self.node_pairs(child, parent) {
                let leaves = self.former(node).map(|former| former.source);
                if leaves == Some(NodeSource::Parent(above)) {
                    self.release_former(node);
                }
                if self.node(node).parent() == Some(above) {
                    let standby = self.node(above).successor.get();
                    self.clear_source(node);
                    self.find_new_source(node, standby, now);
                }
            }
        }
    }

    /// Moves a child away from a parent whose link works but is too slow. The child keeps its
    /// source until the new one works. Returns whether it moves. If there is no other parent it
    /// stays, and gets the missing data from its standby or the CDN.
    pub(crate) fn relieve(&mut self, child: PeerId, parent: PeerId, now: Duration) -> bool {
        self.reason = Reason::ParentLate;
        let mut moves = false;
        for (node, above) in self.node_pairs(child, parent) {
            let record = self.node(node);
            let settled = !record.is_moving() && !self.is_held(node, now);
            if record.parent() == Some(above)
                && settled
                && let Some(slot) = self.find_slot(node)
            {
                self.move_to(node, NodeSource::Parent(slot), false, now);
                self.hold(node, now + HOLD_AFTER_RELIEF);
                moves = true;
            }
        }
        moves
    }

    pub(super) fn evict(&mut self, child: NodeRef, now: Duration) {
        let to = self.find_slot(child).map_or(NodeSource::Cdn, NodeSource::Parent);
        self.move_to(child, to, true, now);
    }

    /// Returns the nodes of the two peers that are in the same tree, in pairs.
    fn node_pairs(&self, child: PeerId, parent: PeerId) -> Vec<(NodeRef, NodeRef)> {
        let (Some(child), Some(parent)) = (self.find(child), self.find(parent)) else {
            return Vec::new();
        };
        let pair = |node| Some((node, self.node_in(parent, self.node(node).tree)?));
        self.nodes_of(child).filter_map(pair).collect()
    }

    /// Whether the plan has a link between the two peers: an edge, an edge that a move is leaving,
    /// or a standby.
    pub(crate) fn are_linked(&self, one: PeerId, other: PeerId) -> bool {
        let ways = [(one, other), (other, one)].into_iter();
        let mut pairs = ways.flat_map(|(child, parent)| self.node_pairs(child, parent));
        pairs.any(|(node, above)| {
            let leaves = self.former(node).map(|former| former.source);
            let parent = self.node(node).parent();
            let standby = parent.and_then(|parent| self.node(parent).successor.get());
            parent == Some(above)
                || leaves == Some(NodeSource::Parent(above))
                || standby == Some(above)
        })
    }

    /// Attaches a node to a parent that already sends it data. This proves that the parent has data
    /// itself.
    pub(super) fn set_source_as_found(&mut self, node: NodeRef, parent: NodeRef) {
        self.warm_up(parent);
        self.make_room(parent);
        self.set_source(node, NodeSource::Parent(parent));
    }

    /// Adopts the source that a child has switched to by itself, if it is legal. Otherwise it gets
    /// another one.
    pub(crate) fn adopt_switch(&mut self, node: NodeRef, to: Option<NodeSource>, now: Duration) {
        self.reason = Reason::Switched;
        self.note_repair(self.node(node).tree, now);
        self.warm_up(node);
        self.release_former(node);
        let from = self.node(node).parent();
        self.clear_source(node);
        if let (Some(from), Some(NodeSource::Parent(to))) = (from, to) {
            self.use_reservation(from, to);
        }
        match to {
            Some(NodeSource::Parent(parent)) if self.fits(parent, node) => {
                self.set_source_as_found(node, parent);
                self.set_deadline(node, None);
            }
            Some(NodeSource::Cdn) => {
                self.take_slot(node, None, now);
                self.hold(node, now + HOLD_AFTER_SWITCH);
            }
            Some(NodeSource::Parent(_) | NodeSource::None) | None => {
                self.find_new_source(node, None, now)
            }
        }
        self.set_flow(node, Flow::Flowing);
    }
}
