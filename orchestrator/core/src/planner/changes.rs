//! Collects what one event changes. Flags in the nodes prevent duplicates without any look-up.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use espalier_protocol::PeerId;

use super::Forest;
use super::node::{Flags, NodeRef, PeerRef, TreeKey};
use crate::planner::forbidden_pairs::Pair;
use crate::state::{DecidedEdgeChange, Edge};

/// The changes of one event. [`Forest::take_changes`] returns them ordered and without duplicates.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) policy: bool,
    pub(crate) tracks: bool,
    pub(crate) joined: Vec<PeerId>,
    pub(crate) left: Vec<PeerId>,
    /// Peers whose offer or wanted tracks changed, including new peers.
    pub(crate) offers: Vec<PeerId>,
    pub(crate) separated: BTreeMap<Pair, Duration>,
    /// Nodes whose edge may differ from the one in the last entry.
    pub(crate) nodes: Vec<NodeRef>,
    /// Edges that the next entry must remove.
    pub(crate) removed: BTreeSet<(PeerId, TreeKey)>,
    /// Removed nodes, each with its peer and its tree.
    pub(crate) dropped: Vec<(NodeRef, PeerRef, TreeKey)>,
    /// Peers whose assignment may have changed.
    pub(crate) peers: Vec<PeerId>,
    /// Nodes whose peer's assignment may have changed.
    assignment_dirty: Vec<NodeRef>,
}

impl Changes {
    pub(super) fn returns(&mut self, peer: PeerId, key: TreeKey) {
        if !self.removed.is_empty() {
            self.removed.remove(&(peer, key));
        }
    }

    fn forget_the_rest(&mut self) {
        let Self {
            policy,
            tracks,
            joined,
            left,
            offers,
            separated,
            nodes: _,
            removed,
            dropped,
            peers,
            assignment_dirty: _,
        } = self;
        (*policy, *tracks) = (false, false);
        for list in [joined, left, offers, peers] {
            list.clear();
        }
        separated.clear();
        removed.clear();
        dropped.clear();
    }

    /// Records that a peer has left. If it joined since the last entry, nothing about it needs to
    /// be recorded.
    pub(super) fn gone(&mut self, peer: PeerId) {
        let newcomer = self.joined.iter().rposition(|joined| *joined == peer);
        match newcomer {
            Some(at) => drop(self.joined.swap_remove(at)),
            None => self.left.push(peer),
        }
        self.offers.retain(|other| *other != peer);
    }
}

impl Forest {
    /// Returns the changes since the last call.
    pub(crate) fn take_changes(&mut self) -> Changes {
        let mut changes = core::mem::take(&mut self.changes);
        changes.nodes.retain(|node| {
            let flags = &mut self.nodes[node.index()].flags;
            let is_dirty = flags.has(Flags::EDGE_DIRTY | Flags::ALIVE);
            flags.set(Flags::EDGE_DIRTY, false);
            is_dirty
        });
        for node in changes.assignment_dirty.drain(..) {
            let record = &mut self.nodes[node.index()];
            if record.flags.has(Flags::ASSIGNMENT_DIRTY | Flags::ALIVE) {
                record.flags.set(Flags::ASSIGNMENT_DIRTY, false);
                let peer = record.peer;
                changes.peers.push(self.peer(peer).id);
            }
        }
        for peers in
            [&mut changes.joined, &mut changes.left, &mut changes.offers, &mut changes.peers]
        {
            peers.sort_unstable();
            peers.dedup();
        }
        let here = |peer: &PeerId| self.by_id.contains(*peer);
        changes.peers.retain(here);
        changes
    }

    /// Returns one of the removed nodes. Take them all before [`Forest::take_changed_nodes`], which
    /// discards the rest.
    pub(crate) fn take_dropped(&mut self) -> Option<(NodeRef, PeerRef, TreeKey)> {
        self.changes.dropped.pop()
    }

    /// Returns the nodes whose edge or standby may have changed, and discards all other changes.
    pub(crate) fn take_changed_nodes(&mut self) -> Vec<NodeRef> {
        for node in self.changes.assignment_dirty.drain(..) {
            let flags = &mut self.nodes[node.index()].flags;
            let standby_only = !flags.has(Flags::EDGE_DIRTY) && flags.has(Flags::ALIVE);
            flags.set(Flags::ASSIGNMENT_DIRTY, false);
            if standby_only {
                flags.set(Flags::EDGE_DIRTY, true);
                self.changes.nodes.push(node);
            }
        }
        let mut nodes = core::mem::take(&mut self.changes.nodes);
        nodes.retain(|node| {
            let flags = &mut self.nodes[node.index()].flags;
            let is_dirty = flags.has(Flags::EDGE_DIRTY | Flags::ALIVE);
            flags.set(Flags::EDGE_DIRTY, false);
            is_dirty
        });
        self.changes.forget_the_rest();
        nodes
    }

    /// Takes the list from [`Forest::take_changed_nodes`] back, so that the next event need not
    /// allocate.
    pub(crate) fn give_back(&mut self, mut nodes: Vec<NodeRef>) {
        nodes.clear();
        if self.changes.nodes.is_empty() {
            self.changes.nodes = nodes;
        }
    }

    /// Returns the work since the last call.
    pub(crate) fn take_work(&mut self) -> super::Work {
        core::mem::take(&mut self.work)
    }

    /// Returns the peers whose assignment may differ from the one that follows from the last entry.
    pub(crate) fn touched_peers(&self) -> BTreeSet<PeerId> {
        let nodes = self.changes.assignment_dirty.iter().map(|node| self.id_of(*node));
        nodes.chain(self.changes.peers.iter().copied()).collect()
    }

    /// Marks the node's current edge as recorded. If it differs from the last recorded one, returns
    /// both.
    pub(crate) fn decide(&mut self, node: NodeRef) -> Option<(DecidedEdgeChange, Option<Edge>)> {
        let edge = self.edge_of(node)?;
        let before = self.decided(node);
        let TreeKey { track, stripe } = self.tree_of(node).key;
        let peer = self.id_of(node);
        if self.decided.len() <= node.index() {
            self.decided.resize(self.nodes.len(), None);
        }
        self.decided[node.index()] = Some(edge);
        let edge = Some(edge);
        let decided = DecidedEdgeChange { peer, track, stripe, edge };
        (before != edge).then_some((decided, before))
    }

    /// Returns the node's edge as the last entry recorded it.
    pub(crate) fn decided(&self, node: NodeRef) -> Option<Edge> {
        self.decided.get(node.index()).copied().flatten()
    }

    /// Notes that the node's edge may have changed in a way that does not affect its peer's
    /// assignment.
    pub(super) fn mark_edge_dirty(&mut self, node: NodeRef) {
        let flags = &mut self.node_mut(node).flags;
        if !flags.has(Flags::EDGE_DIRTY) {
            flags.set(Flags::EDGE_DIRTY, true);
            self.changes.nodes.push(node);
        }
    }

    /// The nodes whose edge may differ from the one in the last entry.
    pub(super) fn noted_nodes(&self) -> impl Iterator<Item = NodeRef> + '_ {
        let alive = |node: &NodeRef| self.node(*node).flags.has(Flags::ALIVE);
        self.changes.nodes.iter().copied().filter(alive)
    }

    /// Records that data has flowed to the node, so that it may have children.
    pub(super) fn warm_up(&mut self, node: NodeRef) {
        self.node_mut(node).flags.set(Flags::HAS_DATA, true);
        let peer = self.node(node).peer;
        if !self.changing_rendition.is_empty() && self.changing_rendition.contains(&peer) {
            self.received_new_rendition.push(peer);
        }
        self.mark_edge_dirty(node);
    }

    /// Notes that the node's edge, and so its peer's assignment, may have changed.
    pub(super) fn changed(&mut self, node: NodeRef) {
        self.mark_edge_dirty(node);
        self.touched_by_node(node);
    }

    /// Notes that the peer's assignment may have changed.
    pub(crate) fn mark_assignment_dirty(&mut self, peer: PeerId) {
        self.changes.peers.push(peer);
    }

    pub(super) fn touched_by_node(&mut self, node: NodeRef) {
        let flags = &mut self.node_mut(node).flags;
        if !flags.has(Flags::ASSIGNMENT_DIRTY) {
            flags.set(Flags::ASSIGNMENT_DIRTY, true);
            self.changes.assignment_dirty.push(node);
        }
    }
}
