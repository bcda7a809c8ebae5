//! Restores the planner's trees from the replicated records. Every edge stays as it was.
//!
//! The records have each node's source. Children, depths, reservations and indices are computed
//! from it, in one pass over the records. The nodes are then in the order of their peers' ids.
//!
//! Invariants:
//!
//! - Equal records give equal trees.
//! - Restoring plans nothing, with one exception: a node whose path does not end at the CDN becomes
//!   a root. No planner records such a path.
//! - Any records are accepted.

mod layout;

use core::time::Duration;

use espalier_protocol::{PeerId, Source};

use super::cdn::Lowered;
use super::helpers::Help;
use super::node::{
    Flags, FormerSource, Node, NodeRef, NodeSource, OptionalNode, Peer, PeerRef, Session, TreeKey,
    count,
};
use super::striping::Striping;
use super::{Forest, Tree};
use crate::planner::nat_pairs::NatPairs;
use crate::state::{CellState, EdgeRecord, PeerRecord, TrackRecord};
use layout::{Layout, Reading, moving_from};

impl Forest {
    /// Restores the trees that these records describe. No peer has a session yet.
    pub(crate) fn restore(state: &CellState, now: Duration) -> Self {
        let mut forest = Self::new(state.policy().clone());
        forest.striping = Striping::inherited((state.peer_count() > 0).then_some(now));
        forest.pairs = state.pairs().clone();
        forest.nats = NatPairs::restore(state.nats(), now);
        forest.churn = state.churn();
        for track in state.tracks() {
            forest.restore_tree(track, now);
        }
        let mut reading = Reading::with_capacity(state.peer_count());
        for (peer, record) in state.peers() {
            for known in forest.planned(record) {
                reading.push(peer, forest.slot_of(known), &known.edge);
            }
        }
        let layout = reading.into_layout();
        forest.restore_nodes(state, &layout, now);
        forest.restore_former_sources(&layout);
        forest.restore_successors(&layout);
        forest.restore_indices(&layout);
        forest.inherit_uploads();
        forest.newest_root = (forest.roots_so_far, now);
        // The alarms about these roots have been raised already.
        forest.crossings().clear();
        forest.changes.offers.clear();
        forest
    }

    fn restore_tree(&mut self, record: &TrackRecord, now: Duration) {
        for stripe in 0..self.policy.stripes() {
            let track = record.index;
            let key = TreeKey { track, stripe };
            let mut tree = Tree::new(key, record.name.clone(), record.default);
            (tree.rate_bps, tree.measured) = (record.rate_bps, record.measured);
            tree.rendition = record.rendition;
            // A new owner lets the tree come to rest before it improves it.
            (tree.improved_at, tree.repaired_at, tree.credited) = (now, now, now);
            self.insert_tree(tree);
        }
    }

    /// The peer's edges in trees that exist.
    fn planned<'a>(&self, record: &'a PeerRecord) -> impl Iterator<Item = &'a EdgeRecord> {
        record.edges.iter().filter(|known| {
            let (track, stripe) = (known.track, known.stripe);
            self.by_key.contains_key(&TreeKey { track, stripe })
        })
    }

    fn slot_of(&self, known: &EdgeRecord) -> u8 {
        let (track, stripe) = (known.track, known.stripe);
        self.by_key[&TreeKey { track, stripe }]
    }

    /// Creates all peers and nodes, in the order in which they were read.
    fn restore_nodes(&mut self, state: &CellState, layout: &Layout, now: Duration) {
        let mut number = 0;
        self.by_id.reserve(state.peer_count());
        let mut unreachable = Vec::new();
        for (id, record) in state.peers() {
            let at = PeerRef(count(self.peers.len()));
            self.peers.push(Some(restored_peer(id, record)));
            if let Some(to) = record.offer.lowered_to {
                self.set_lowered(at, Some(Lowered { to, since: now }));
            }
            if let Some(track) = record.offer.helps_with {
                self.set_help(at, Some(Help { track, since: now }));
            }
            self.by_id.insert(id, at);
            self.mark_if_separated(at);
            self.join_lan(at);
            let mut before = None;
            for known in self.planned(record).collect::<Vec<_>>() {
                let tree = self.slot_of(known);
                let node = NodeRef(number);
                let mut made = restored_node(at, tree, known, number, layout);
                made.joined_at = super::nodes::tenths(record.offer.joined_at);
                made.set_area(self.area_of(at));
                made.flags.set(Flags::SHARES_LAN, self.shares_lan(at));
                self.nodes.push(made);
                self.decided.push(Some(known.edge));
                match before.replace(node) {
                    None => self.peer_mut(at).first_node = OptionalNode::to(node),
                    Some(before) => {
                        self.node_mut(before).next_of_peer = OptionalNode::to(node);
                        self.node_mut(before).set_one_of_several(true);
                        self.node_mut(node).set_one_of_several(true);
                    }
                }
                if layout.is_unreachable(number) {
                    unreachable.push(node);
                } else {
                    self.restore_sides(node, known, now);
                }
                number += 1;
            }
        }
        for node in unreachable {
            self.roots_so_far += 1;
            self.root_since.insert(node, self.roots_so_far);
            self.changed(node);
        }
    }

    /// Restores what is not in the node's record: a move away from the CDN, the deadline, the hold,
    /// and the sequence number of a root.
    fn restore_sides(&mut self, node: NodeRef, known: &EdgeRecord, now: Duration) {
        let edge = known.edge;
        if let Some(deadline) = edge.deadline {
            self.deadlines.set(node, Some(deadline));
            self.node_mut(node).flags.set(Flags::TIMED, true);
        }
        if edge.hold_until > now {
            self.holds.insert(node, edge.hold_until);
            self.hold_ends.insert((edge.hold_until, node));
            self.node_mut(node).flags.set(Flags::HELD, true);
        }
        if edge.source == Source::Cdn {
            self.root_since.insert(node, edge.root_since);
            self.roots_so_far = self.roots_so_far.max(edge.root_since);
        }
        if moving_from(&edge) == Some(Source::Cdn) {
            let place = NodeSource::Cdn;
            let evicted = edge.evicted;
            self.former_sources.insert(node, FormerSource { source: place, evicted });
            self.node_mut(node).flags.set(Flags::MOVING, true);
        }
    }

    fn restore_former_sources(&mut self, layout: &Layout) {
        for (node, from) in &layout.former_sources {
            if layout.is_unreachable(*node) {
                continue;
            }
            let (node, from) = (NodeRef(*node), NodeRef(*from));
            let evicted = self.decided(node).is_some_and(|edge| edge.evicted);
            let place = NodeSource::Parent(from);
            self.former_sources.insert(node, FormerSource { source: place, evicted });
            self.node_mut(node).flags.set(Flags::MOVING, true);
            self.leaving.insert((from, node));
            self.node_mut(from).leaving += 1;
        }
    }

    /// Restores the successors and reserves a slot for each child. A node without children needs no
    /// successor.
    fn restore_successors(&mut self, layout: &Layout) {
        for (node, successor) in &layout.successors {
            let (node, successor) = (NodeRef(*node), NodeRef(*successor));
            let need = self.node(node).children;
            if need == 0 {
                self.changed(node);
                continue;
            }
            let after = self.node_mut(successor);
            let others = core::mem::replace(&mut after.protects, OptionalNode::to(node));
            after.reserved_for_others += need;
            let tree = after.tree;
            self.tree_mut(tree).reserved_for_others += u32::from(need);
            let record = self.node_mut(node);
            record.successor = OptionalNode::to(successor);
            record.reserved_by_successor = need;
            record.next_protected = others;
        }
    }

    /// Restores the indices. No peer has a session, so no node can take a child yet.
    fn restore_indices(&mut self, layout: &Layout) {
        for number in 0..count(self.nodes.len()) {
            let node = NodeRef(number);
            let record = self.node(node);
            let (tree, depth, place) = (record.tree, record.depth, record.source());
            let joined_at = u64::from(record.joined_at);
            self.note_unprotected(node);
            let in_tree = self.tree_mut(tree);
            in_tree.members += 1;
            in_tree.joined_at_sum += joined_at;
            in_tree.count_depth(0, depth);
            for (child, next) in layout.children(number).zip(layout.children(number).skip(1)) {
                self.node_mut(NodeRef(child)).next_sibling = OptionalNode::to(NodeRef(next));
                self.node_mut(NodeRef(next)).previous_sibling = OptionalNode::to(NodeRef(child));
            }
            if place == NodeSource::Cdn {
                self.add_root(node);
            }
        }
        for number in 0..count(self.peers.len()) {
            self.refresh_peer(PeerRef(number));
        }
    }
}

fn restored_peer(id: PeerId, record: &PeerRecord) -> Peer {
    let offer = &record.offer;
    Peer {
        id,
        role: offer.role,
        upload_bps: offer.upload_bps,
        profile: offer.profile,
        session: Session::Missing,
        quarantined: false,
        distrusted: false,
        excluded_until: None,
        wanted: offer.wanted.clone(),
        joined_at: offer.joined_at,
        first_node: OptionalNode::NONE,
        lan_peers: [None; 2],
    }
}

/// Creates a node from its record, without its successor and without the source that it is leaving.
fn restored_node(
    peer: PeerRef,
    tree: u8,
    known: &EdgeRecord,
    number: u32,
    layout: &Layout,
) -> Node {
    let parent = layout.parent(number).map(NodeRef);
    let mut node = Node::new(peer, tree);
    node.source = parent.map_or(NodeSource::Cdn, NodeSource::Parent).into();
    let mut children = layout.children(number).map(NodeRef);
    node.first_child = children.next().into();
    let others = u16::try_from(children.count()).unwrap_or(u16::MAX);
    node.children = others + u16::from(node.first_child != OptionalNode::NONE);
    node.depth = u8::try_from(layout.depth(number)).unwrap_or(u8::MAX);
    node.flags.set(Flags::HAS_DATA, known.edge.has_data);
    node
}
