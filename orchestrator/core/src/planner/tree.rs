//! A tree: the state that all its nodes share, its roots, and its index.

use core::time::Duration;
use std::collections::VecDeque;

use espalier_protocol::{PeerRole, TrackName};

use super::Forest;
use super::budget::band;
use super::index::{DEPTHS, Index};
use super::node::{NodeRef, NodeSource, OptionalNode, TreeKey};
use crate::policy::Policy;

/// The number of ranks that a root can have. Ranks are ordered by the band of the root's capacity,
/// with relays above all others. Within a band, roots with children rank above those without, so
/// that fewer nodes move.
const RANKS: usize = 16;
/// The band of relays.
const RELAY: u32 = 7;
/// One in this many members can have a high position: see [`Tree::high`].
const FEW_OF: u32 = 5;

/// The tree of one stripe of one track.
#[derive(Debug)]
pub(crate) struct Tree {
    pub(crate) key: TreeKey,
    pub(crate) name: TrackName,
    pub(crate) default: bool,
    /// Whether the track is a rendition. A viewer plays one rendition at a time.
    pub(crate) rendition: bool,
    /// The planned payload rate of the whole track, in bit/s; see [`Forest::set_rate`].
    pub(crate) rate_bps: u64,
    pub(crate) measured: bool,
    /// The cost of a child, in wire bit/s.
    pub(crate) cost: u64,
    pub(crate) members: u32,
    /// The sum of the times at which its members' peers joined, in tenths of a second.
    pub(super) joined_at_sum: u64,
    /// The number of slots that successors reserve.
    pub(super) reserved_for_others: u32,
    pub(super) index: Index,
    /// The ends of each rank's list of roots: the newest and the oldest.
    roots: [(OptionalNode, OptionalNode); RANKS],
    root_count: u32,
    /// How many of the roots are bridges: see [`Forest::is_bridge`].
    pub(crate) bridge_count: u32,
    /// Where the search for surplus roots continues.
    pub(super) demote_cursor: OptionalNode,
    /// The number of nodes at each depth.
    depths: [u32; DEPTHS],
    /// One bit for each depth that has nodes.
    occupied: u128,
    /// Nodes with children that wait for a successor. Some entries may be outdated.
    pub(super) unprotected: VecDeque<NodeRef>,
    /// The number of nodes that have children but no successor.
    pub(crate) unprotected_count: u32,
    /// When a node was last moved to improve the tree.
    pub(super) improved_at: Duration,
    /// When a node last lost its source.
    pub(super) repaired_at: Duration,
    /// When the small tree was last examined for planned moves: `Forest::version` and the time.
    pub(super) examined_at: (u64, Duration),
    /// The planned moves that were left then: each node and its new place.
    pub(super) planned_moves: Vec<(NodeRef, NodeSource)>,
    /// The nodes of a small tree that have moved in the last minute, and when, in tenths of a
    /// second.
    pub(super) moved: Vec<(NodeRef, u32)>,
    /// The planned moves that may be made, in millionths of a move.
    pub(super) credit: i64,
    /// The time up to which the credit has been counted.
    pub(super) credited: Duration,
    /// How many events pass before the next search for a successor.
    pub(super) protect_in: u32,
    /// How long the last such pause was.
    pub(super) protect_pause: u32,
    /// How many events pass before the next search, because all nodes without a successor must
    /// wait.
    pub(super) waiting_in: u32,
    /// How many events pass before the next improvement.
    pub(super) improve_in: u32,
    /// How long the last such pause was.
    pub(super) improve_pause: u32,
    /// Selects the next improvement and the path to the next sampled node.
    pub(super) turn: u32,
    /// The root below which the next node is sampled.
    pub(super) sample_cursor: OptionalNode,
    /// When the last member joined, in tenths of a second.
    pub(super) last_join_at: u32,
    /// Like `credit` and `credited`, for the planned moves in a small tree.
    pub(super) earned: i64,
    pub(super) earned_at: Duration,
    /// The root that is examined next while the CDN's budgets are exceeded.
    pub(super) shed_cursor: OptionalNode,
    /// When the next helper may join; `None` if the tree needs none.
    pub(super) next_helper: Option<Duration>,
    /// The same for bridges.
    pub(super) next_bridge: Option<Duration>,
}

impl Tree {
    pub(super) fn new(key: TreeKey, name: TrackName, default: bool) -> Self {
        Self {
            key,
            name,
            default,
            rendition: false,
            rate_bps: 0,
            measured: false,
            cost: 1,
            members: 0,
            joined_at_sum: 0,
            reserved_for_others: 0,
            index: Index::default(),
            roots: [(OptionalNode::NONE, OptionalNode::NONE); RANKS],
            root_count: 0,
            bridge_count: 0,
            demote_cursor: OptionalNode::NONE,
            depths: [0; DEPTHS],
            occupied: 0,
            unprotected: VecDeque::new(),
            unprotected_count: 0,
            improved_at: Duration::ZERO,
            repaired_at: Duration::ZERO,
            examined_at: (0, Duration::ZERO),
            planned_moves: Vec::new(),
            moved: Vec::new(),
            credit: 0,
            credited: Duration::ZERO,
            protect_in: 0,
            protect_pause: 0,
            waiting_in: 0,
            improve_in: 0,
            improve_pause: 0,
            turn: 0,
            sample_cursor: OptionalNode::NONE,
            last_join_at: 0,
            earned: 0,
            earned_at: Duration::ZERO,
            shed_cursor: OptionalNode::NONE,
            next_helper: None,
            next_bridge: None,
        }
    }

    /// Whether the tree has so many members that it is never at rest.
    pub(super) fn is_large(&self) -> bool {
        const LARGE: u32 = 256;
        self.members >= LARGE
    }

    /// Whether the tree has so many members that events never stop. Work that is not urgent can
    /// then wait for another event.
    pub(super) fn is_busy(&self) -> bool {
        const BUSY: u32 = 10_000;
        self.members >= BUSY
    }

    /// Returns an empty tree of the same track, for another stripe.
    pub(super) fn without_members(&self) -> Self {
        Self {
            rendition: self.rendition,
            rate_bps: self.rate_bps,
            measured: self.measured,
            improved_at: self.improved_at,
            repaired_at: self.repaired_at,
            credited: self.credited,
            ..Self::new(self.key, self.name.clone(), self.default)
        }
    }

    pub(crate) fn root_count(&self) -> u32 {
        self.root_count
    }

    /// The number of roots that the CDN feeds. A bridge feeds itself.
    pub(crate) fn fed_count(&self) -> u32 {
        self.root_count - self.bridge_count
    }

    /// The number of roots that the CDN should feed: none if there is a bridge.
    pub(crate) fn fed_target(&self, policy: &Policy) -> u32 {
        match self.bridge_count {
            0 => policy.target_roots(),
            _ => 0,
        }
    }

    /// The number of nodes at each depth. Depth 0 has none.
    pub(crate) fn depths(&self) -> &[u32] {
        &self.depths
    }

    pub(crate) fn deepest(&self) -> u32 {
        self.occupied.checked_ilog2().unwrap_or(0)
    }

    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.index.bytes() + self.unprotected.capacity() * size_of::<NodeRef>()
    }

    /// The greatest depth that counts as high. Few nodes are at this depth or above it, and the
    /// depths of all others depend on them. `None` if the tree is not large.
    pub(super) fn high(&self) -> Option<u32> {
        if !self.is_large() {
            return None;
        }
        let few = self.members / FEW_OF;
        let mut above = 0;
        let high = self.depths.iter().take_while(|nodes| {
            above += **nodes;
            above <= few
        });
        // Depth 0 has no nodes.
        Some(super::node::count(high.count()).saturating_sub(1))
    }

    /// The average time since the members joined, in tenths of a second.
    pub(super) fn mean_age(&self, now_tenths: u32) -> u64 {
        u64::from(now_tenths).saturating_sub(self.joined_at_sum / u64::from(self.members.max(1)))
    }

    /// The depth with the most nodes; of equals, the deepest.
    pub(super) fn bulk(&self) -> u32 {
        let depths = (0..=self.deepest()).zip(&self.depths);
        let most = depths.max_by_key(|(depth, nodes)| (**nodes, *depth));
        most.map_or(0, |(depth, _)| depth)
    }

    pub(super) fn count_depth(&mut self, old: u8, new: u8) {
        // A node has depth 0 until it first gets a source. It is not counted before that.
        if old > 0 {
            let nodes = &mut self.depths[usize::from(old)];
            *nodes -= 1;
            if *nodes == 0 {
                self.occupied &= !(1 << old);
            }
        }
        if new > 0 {
            self.depths[usize::from(new)] += 1;
            self.occupied |= 1 << new;
        }
    }

    /// The shallowest depth at which a node can take a child.
    pub(super) fn shallowest_open(&self) -> Option<u32> {
        let areas = self.index.open_areas();
        areas.filter_map(|area| self.index.shallowest_open(area, 1)).min()
    }

    /// Whether there is a slot above the parents of the deepest nodes.
    pub(crate) fn is_uneven(&self) -> bool {
        let deepest = self.deepest();
        self.shallowest_open().is_some_and(|depth| depth + 2 <= deepest)
    }
}

impl Forest {
    /// How strong the node is as a root. Its peer's load in other trees does not count, because it
    /// changes often. A root moves below stronger ones.
    pub(super) fn root_strength(&self, node: NodeRef) -> u32 {
        let peer = self.peer(self.node(node).peer);
        let capacity = if peer.distrusted { 0 } else { self.whole_capacity(node) };
        match peer.role {
            PeerRole::Relay if capacity > 0 => RELAY,
            PeerRole::Relay | PeerRole::Contributor | PeerRole::Consumer => {
                band(capacity).min(RELAY - 1)
            }
        }
    }

    fn root_rank(&self, node: NodeRef) -> u8 {
        let rank = 2 * self.root_strength(node) + u32::from(self.node(node).children > 0);
        u8::try_from(rank).expect("invariant: bands are at most 7")
    }

    /// Adds a node to the roots. Its source must be the CDN.
    pub(super) fn add_root(&mut self, node: NodeRef) {
        self.count_root(node, true);
        let rank = self.root_rank(node);
        let tree = self.node(node).tree;
        let tree = self.tree_mut(tree);
        tree.root_count += 1;
        let (newest, oldest) = &mut tree.roots[usize::from(rank)];
        let next = core::mem::replace(newest, OptionalNode::to(node));
        match next.get() {
            Some(next) => self.node_mut(next).previous_sibling = OptionalNode::to(node),
            None => *oldest = OptionalNode::to(node),
        }
        let record = self.node_mut(node);
        record.next_sibling = next;
        record.previous_sibling = OptionalNode::NONE;
        record.listed = record.listed & 15 | rank << 4;
    }

    pub(super) fn remove_root(&mut self, node: NodeRef) {
        self.count_root(node, false);
        let record = self.node_mut(node);
        let next = core::mem::replace(&mut record.next_sibling, OptionalNode::NONE);
        let previous = core::mem::replace(&mut record.previous_sibling, OptionalNode::NONE);
        let (rank, tree) = (record.listed >> 4, record.tree);
        if let Some(next) = next.get() {
            self.node_mut(next).previous_sibling = previous;
        }
        if let Some(previous) = previous.get() {
            self.node_mut(previous).next_sibling = next;
        }
        let tree = self.tree_mut(tree);
        tree.root_count -= 1;
        let (newest, oldest) = &mut tree.roots[usize::from(rank)];
        if *newest == OptionalNode::to(node) {
            *newest = next;
        }
        if *oldest == OptionalNode::to(node) {
            *oldest = previous;
        }
        for cursor in [&mut tree.demote_cursor, &mut tree.sample_cursor, &mut tree.shed_cursor] {
            if *cursor == OptionalNode::to(node) {
                *cursor = next;
            }
        }
    }

    /// Moves a root to the list of its rank, if the rank has changed.
    pub(super) fn rank_root(&mut self, node: NodeRef) {
        let record = self.node(node);
        let is_root = record.source() == NodeSource::Cdn;
        if is_root && record.listed >> 4 != self.root_rank(node) {
            self.remove_root(node);
            self.add_root(node);
        }
    }

    /// The roots of a tree in the order in which they should move below others: weak before strong,
    /// new before old.
    pub(super) fn roots(&self, tree: u8) -> impl Iterator<Item = NodeRef> + '_ {
        let ranks = self.tree(tree).roots.iter();
        let next = |node: &NodeRef| self.node(*node).next_sibling.get();
        ranks.flat_map(move |(newest, _)| core::iter::successors(newest.get(), next))
    }

    /// The roots from this one on, in the order of [`Forest::roots`].
    pub(super) fn roots_from(&self, node: NodeRef) -> impl Iterator<Item = NodeRef> + '_ {
        let next = |node: &NodeRef| self.node(*node).next_sibling.get();
        let record = self.node(node);
        let rank = usize::from(record.listed >> 4);
        let others = self.tree(record.tree).roots[rank + 1..]
            .iter()
            .flat_map(move |(newest, _)| core::iter::successors(newest.get(), next));
        core::iter::successors(Some(node), next).chain(others)
    }

    /// The rank of a root. Roots with lower ranks move below others first.
    pub(super) fn rank_of(&self, node: NodeRef) -> u8 {
        self.node(node).listed >> 4
    }

    /// The roots of a tree, the strongest first; of equals, the oldest first.
    pub(super) fn strongest_roots(&self, tree: u8) -> impl Iterator<Item = NodeRef> + '_ {
        let ranks = self.tree(tree).roots.iter().rev();
        let previous = |node: &NodeRef| self.node(*node).previous_sibling.get();
        ranks.flat_map(move |(_, oldest)| core::iter::successors(oldest.get(), previous))
    }
}
