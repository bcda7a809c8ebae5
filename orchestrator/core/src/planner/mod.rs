//! The planner: all trees of a cell, with one upload budget per peer.
//!
//! This module has the planner's state, [`Forest`], and the primitive changes that keep records and
//! indices consistent. The submodules decide what to change, or keep the data for such decisions:
//!
//! - `place`: which parent a node gets
//! - `moves`: make-before-break moves
//! - `repair`: new sources for nodes that lost theirs
//! - `succession`: which node takes over another's children
//! - `roots`: which peers the CDN feeds
//! - `improve`, `rearrange`, `arrangement`, `steps`: planned moves that make trees shallower
//! - `adopt`: edges that returning peers still have
//! - `helpers`: peers that relay a rendition they do not watch
//! - `bridges`: peers that feed a tree of whole segments from the parts that they receive
//! - `uploads`, `rates`, `budget`, `cdn`: upload budgets, costs per child, and the CDN's budgets
//! - `latency`: how deep the trees of parts may be
//! - `striping`: the number of stripes
//! - `potential`: the offload that the uplinks allow, and why less is reached
//! - `reasons`: why each node has its source
//! - `index`: which nodes can take a child
//!
//! Invariants between events (see [`crate::cell::check`]):
//!
//! - Every node has a source.
//! - The edges form no cycle, even with the edges that moves are leaving.
//! - Each node is in exactly the lists that follow from its record.
//! - A node's successor is outside its subtree and reserves a slot for each of its children.
//!
//! The planner does not know attachments, generations or messages.

mod adopt;
pub(crate) mod arena;
mod arrangement;
mod bridges;
mod budget;
pub(crate) mod cdn;
mod changes;
pub(crate) mod churn_model;
mod deadlines;
pub(crate) mod forbidden_pairs;
mod helpers;
pub(crate) mod id_map;
mod improve;
mod index;
mod join;
mod latency;
mod moves;
pub(crate) mod nat_pairs;
mod nats;
pub(crate) mod node;
mod nodes;
mod peers;
mod place;
pub(crate) mod potential;
mod proximity;
mod rates;
mod rearrange;
pub(crate) mod reasons;
mod records;
mod repair;
mod restore;
mod roots;
pub mod standalone;
mod steps;
mod striping;
mod succession;
mod tracks;
mod tree;
pub(crate) mod upload;
mod uploads;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use deadlines::Deadlines;
use node::{
    Flags, Flow, FormerSource, Node, NodeRef, NodeSource, OptionalNode, Peer, PeerRef, TreeKey,
};

pub(crate) use changes::Changes;
use proximity::Proximity;
use reasons::Reason;
pub(crate) use tree::Tree;

use espalier_protocol::{PeerId, Source};

use crate::planner::arena::Arena;
use crate::planner::forbidden_pairs::Pairs;
use crate::planner::id_map::IdMap;
use crate::planner::nat_pairs::NatPairs;
use crate::policy::Policy;
use crate::state::ChurnModel;
use crate::state::Edge;

/// The work that one event caused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Work {
    /// Candidate parents and successors that were examined.
    pub examined: u32,
    /// Edges that changed.
    pub edges: u32,
    /// Nodes whose depth changed.
    pub relabelled: u32,
}

/// All trees of a cell.
#[derive(Debug)]
pub(crate) struct Forest {
    pub(crate) policy: Policy,
    pub(crate) pairs: Pairs,
    /// Marks the peers that may be in one of the `pairs`, so that most checks need no look-up. A
    /// stale mark only costs a look-up.
    in_forbidden_pair: peers::Marks,
    /// When two peers were last kept apart, in tenths of a second.
    last_forbidden_at: u32,
    pub(crate) nats: NatPairs,
    /// What has been learned about how long peers stay.
    pub(crate) churn: ChurnModel,
    /// The current time, while a search also considers parents that NATs have blocked so far.
    blocked_search_at: Option<Duration>,
    /// No such search starts before this time.
    next_blocked_attempt: Duration,
    uploads: uploads::Uploads,
    striping: striping::Striping,
    /// Rate changes that are being applied, one after the other.
    rates: VecDeque<rates::Change>,
    peers: Arena<Option<Peer>>,
    free_peers: Vec<PeerRef>,
    by_id: IdMap<PeerId, PeerRef>,
    nodes: Arena<Node>,
    free_nodes: Vec<NodeRef>,
    trees: Vec<Option<Tree>>,
    by_key: BTreeMap<TreeKey, u8>,
    /// One bit for each index of `trees` that is in use.
    used_trees: [u64; 4],
    /// The sources that moving nodes are leaving.
    former_sources: BTreeMap<NodeRef, FormerSource>,
    /// The same by parent: the old parent and the node that is leaving it.
    leaving: BTreeSet<(NodeRef, NodeRef)>,
    /// When pending joins and moves are given up.
    deadlines: Deadlines,
    /// Until when a node is excluded from planned moves.
    holds: BTreeMap<NodeRef, Duration>,
    hold_ends: BTreeSet<(Duration, NodeRef)>,
    /// The source that the peer last reported data from, where it differs from the planned source.
    reported_sources: BTreeMap<NodeRef, Source>,
    /// Peers that get no new children for now, ordered by when that ends.
    excluded: BTreeSet<(Duration, PeerRef)>,
    /// The CDN's budgets, ordered by region.
    budgets: Vec<cdn::Budget>,
    /// Since when at least one of them has been exceeded.
    over_since: Option<Duration>,
    /// Peers that get a lower rendition than they want.
    lowered: BTreeMap<PeerRef, cdn::Lowered>,
    /// The same peers, ordered by how long they have waited for their rendition.
    lowered_since: BTreeSet<(Duration, PeerRef)>,
    /// No peer gets its rendition back before this time.
    next_rise: Duration,
    /// The helpers: peers in the tree of a rendition that they do not watch, and bridges.
    helping: BTreeMap<PeerRef, helpers::Help>,
    /// The helper that was last checked for whether it still has children.
    asked_helper: PeerRef,
    /// Peers that are changing renditions and receive both the old and the new one.
    changing_rendition: BTreeSet<PeerRef>,
    /// Those of them that have begun to receive data of a tree since the last event.
    received_new_rendition: Vec<PeerRef>,
    /// A sequence number for each root, in the order in which nodes became roots.
    root_since: BTreeMap<NodeRef, u64>,
    /// How many roots there have been so far; the last sequence number given.
    roots_so_far: u64,
    /// The sequence number of the newest root, and when it was first seen.
    newest_root: (u64, Duration),
    /// Each node's edge as the last entry recorded it. It stays empty if no entry is ever made.
    decided: Vec<Option<Edge>>,
    proximity: Proximity,
    /// Increases with each change of an edge.
    version: u64,
    /// A cache for [`Forest::height`]: the node, the version at which it was measured, and its
    /// height.
    measured: core::cell::Cell<(OptionalNode, u64, u32)>,
    /// A full slice of a mass event has been removed, so more slices will follow.
    amid_mass_event: bool,
    /// This event adds or removes peers. In a busy tree, improvements wait for another event.
    is_urgent: bool,
    /// The current time in tenths of a second.
    now_tenths: u32,
    /// The reason of the rule that is being applied.
    reason: Reason,
    /// The reason for the source of each node.
    reasons: Vec<Reason>,
    changes: Changes,
    work: Work,
}

impl Forest {
    pub(crate) fn new(policy: Policy) -> Self {
        Self {
            budgets: cdn::budgets(&policy),
            over_since: None,
            policy,
            pairs: Pairs::default(),
            in_forbidden_pair: peers::Marks::default(),
            last_forbidden_at: 0,
            nats: NatPairs::default(),
            churn: ChurnModel::default(),
            blocked_search_at: None,
            next_blocked_attempt: Duration::ZERO,
            uploads: uploads::Uploads::default(),
            striping: striping::Striping::default(),
            rates: VecDeque::new(),
            peers: Arena::default(),
            free_peers: Vec::new(),
            by_id: IdMap::default(),
            nodes: Arena::default(),
            free_nodes: Vec::new(),
            trees: Vec::new(),
            by_key: BTreeMap::new(),
            used_trees: [0; 4],
            former_sources: BTreeMap::new(),
            leaving: BTreeSet::new(),
            deadlines: Deadlines::default(),
            holds: BTreeMap::new(),
            hold_ends: BTreeSet::new(),
            reported_sources: BTreeMap::new(),
            excluded: BTreeSet::new(),
            lowered: BTreeMap::new(),
            lowered_since: BTreeSet::new(),
            next_rise: Duration::ZERO,
            helping: BTreeMap::new(),
            asked_helper: PeerRef(0),
            changing_rendition: BTreeSet::new(),
            received_new_rendition: Vec::new(),
            root_since: BTreeMap::new(),
            roots_so_far: 0,
            newest_root: (0, Duration::ZERO),
            decided: Vec::new(),
            proximity: Proximity::default(),
            version: 0,
            measured: (OptionalNode::NONE, 0, 0).into(),
            amid_mass_event: false,
            is_urgent: false,
            now_tenths: 0,
            reason: Reason::Inherited,
            reasons: Vec::new(),
            changes: Changes::default(),
            work: Work::default(),
        }
    }

    /// Does the work that is due at this time, whatever the event is.
    pub(crate) fn pass_time(&mut self, now: Duration) {
        self.now_tenths = nodes::tenths(now);
        self.expire(now);
        self.give_up(now);
        self.apply_rates(now);
    }

    /// Does the follow-up work of an event, within the limits for one event. During a mass event it
    /// only looks for successors, because the next slices may remove the peers that now define
    /// roots and depths.
    pub(crate) fn settle(&mut self, now: Duration) {
        if core::mem::take(&mut self.amid_mass_event) {
            self.is_urgent = false;
            self.protect();
            return;
        }
        self.choose_stripes(now);
        self.complete_reported_moves();
        if !self.received_new_rendition.is_empty() {
            self.end_switches(now);
        }
        self.settle_roots(now);
        self.improve(now);
        self.protect();
        self.is_urgent = false;
        self.reason = Reason::Inherited;
    }

    /// Whether some follow-up work is left that a later event may do.
    pub(crate) fn has_undone_work(&self) -> bool {
        let undone = |tree: &Tree| {
            tree.unprotected_count > 0
                || tree.fed_count() != tree.fed_target(&self.policy)
                || tree.is_uneven()
                || tree.bridge_count > 0
                || tree.next_bridge.is_some()
        };
        self.striping.is_waiting()
            || !self.lowered.is_empty()
            || self.over_since.is_some()
            || self.late_count() > 0
            || self.trees().any(undone)
            || self.tree_indices().any(|tree| self.is_unordered(tree))
    }

    /// Returns the memory in bytes of the trees with all their indices, and of the map from ids to
    /// peers.
    pub(crate) fn bytes(&self) -> (usize, usize) {
        /// The approximate overhead of an entry in a B-tree, beside its key and value.
        const ENTRY: usize = 8;
        let sides = self.former_sources.len() * 2 * (size_of::<(NodeRef, FormerSource)>() + ENTRY)
            + self.deadlines.bytes()
            + self.holds.len() * 2 * (size_of::<(NodeRef, Duration)>() + ENTRY)
            + self.reported_sources.len() * (size_of::<(NodeRef, Source)>() + ENTRY)
            + self.root_since.len() * (size_of::<(NodeRef, u64)>() + ENTRY);
        let nodes = self.nodes.bytes() + self.free_nodes.capacity() * size_of::<NodeRef>();
        let trees: usize = self.trees.iter().flatten().map(Tree::bytes).sum();
        (nodes + sides + trees, self.by_id.bytes())
    }

    /// Gives a node without a source its source. The caller has checked that it fits there.
    fn set_source(&mut self, node: NodeRef, place: NodeSource) {
        self.work.edges += 1;
        self.note_reason(node);
        self.keep_reported_source(node);
        self.node_mut(node).source = place.into();
        let depth = match place {
            NodeSource::None => unreachable!("invariant: a node is attached to something"),
            NodeSource::Cdn => {
                self.roots_so_far += 1;
                self.root_since.insert(node, self.roots_so_far);
                self.add_root(node);
                1
            }
            NodeSource::Parent(parent) => {
                self.add_child(parent, node);
                self.fit_reservation(parent);
                self.drop_captured_successors(node, parent);
                self.touched_by_node(parent);
                self.edges_changed(parent);
                self.node(parent).depth() + 1
            }
        };
        self.relabel(node, depth);
        self.reindex(node);
        self.changed(node);
    }

    /// Removes a node's source. The same event must give it another one or remove the node.
    fn clear_source(&mut self, node: NodeRef) {
        self.keep_reported_source(node);
        let place = self.node(node).source();
        match place {
            NodeSource::None => return,
            NodeSource::Cdn => {
                self.remove_root(node);
                self.root_since.remove(&node);
                self.node_mut(node).source = NodeSource::None.into();
            }
            NodeSource::Parent(parent) => {
                self.remove_child(parent, node);
                self.node_mut(node).source = NodeSource::None.into();
                self.fit_reservation(parent);
                self.touched_by_node(parent);
                self.edges_changed(parent);
            }
        }
        // A node without a source must not get children.
        self.unlist(node);
        self.changed(node);
    }

    fn add_child(&mut self, parent: NodeRef, child: NodeRef) {
        self.version += 1;
        let above = self.node_mut(parent);
        above.children += 1;
        let next = core::mem::replace(&mut above.first_child, OptionalNode::to(child));
        if let Some(next) = next.get() {
            self.node_mut(next).previous_sibling = OptionalNode::to(child);
        }
        let record = self.node_mut(child);
        record.next_sibling = next;
        record.previous_sibling = OptionalNode::NONE;
        if next == OptionalNode::NONE {
            self.rank_root(parent);
        }
    }

    fn remove_child(&mut self, parent: NodeRef, child: NodeRef) {
        self.version += 1;
        let record = self.node_mut(child);
        let next = core::mem::replace(&mut record.next_sibling, OptionalNode::NONE);
        let previous = core::mem::replace(&mut record.previous_sibling, OptionalNode::NONE);
        if let Some(next) = next.get() {
            self.node_mut(next).previous_sibling = previous;
        }
        if let Some(previous) = previous.get() {
            self.node_mut(previous).next_sibling = next;
        }
        let above = self.node_mut(parent);
        above.children -= 1;
        if above.first_child == OptionalNode::to(child) {
            above.first_child = next;
        }
        if above.children == 0 {
            self.rank_root(parent);
        }
    }

    /// Updates the depths of a subtree whose top has moved. It skips branches whose depth is right.
    fn relabel(&mut self, top: NodeRef, depth: u32) {
        if self.node(top).depth() == depth {
            return;
        }
        self.relabel_one(top, depth);
        if self.node(top).children == 0 {
            return;
        }
        let mut stack = vec![(top, depth)];
        while let Some((node, depth)) = stack.pop() {
            let mut next = self.node(node).first_child.get();
            while let Some(child) = next {
                next = self.node(child).next_sibling.get();
                if self.node(child).depth() != depth + 1 {
                    self.relabel_one(child, depth + 1);
                    self.reindex(child);
                    stack.push((child, depth + 1));
                }
            }
        }
    }

    fn relabel_one(&mut self, node: NodeRef, depth: u32) {
        self.work.relabelled += 1;
        self.unlist(node);
        let record = self.node_mut(node);
        let new = u8::try_from(depth).expect("invariant: no tree is deeper than 64");
        let old = core::mem::replace(&mut record.depth, new);
        let tree = record.tree;
        self.tree_mut(tree).count_depth(old, new);
    }

    /// Whether the node is `top` or in its subtree.
    pub(crate) fn is_within(&self, node: NodeRef, top: NodeRef) -> bool {
        // Nodes below `top` are deeper than it, so the walk can stop at its depth.
        let depth = self.node(top).depth;
        let below = |at: &NodeRef| self.node(*at).depth > depth;
        let first = self.upwards(node).find(|at| !below(at));
        first == Some(top)
    }

    /// Iterates over the node, its parent, and so on up to the root.
    pub(crate) fn upwards(&self, node: NodeRef) -> impl Iterator<Item = NodeRef> {
        core::iter::successors(Some(node), |at| self.node(*at).parent())
    }

    /// Records how the node's source is doing. The report must be about the node's current source.
    pub(crate) fn set_flow(&mut self, node: NodeRef, flow: Flow) {
        let flags = &mut self.node_mut(node).flags;
        flags.set(Flags::REPAIRING, flow == Flow::Repairing);
        flags.set(Flags::BYPASS, flow == Flow::Bypass);
        self.reindex(node);
    }

    /// Returns the source that takes over if the node's parent fails: the parent's successor, or
    /// the CDN.
    pub(crate) fn standby_of(&self, node: NodeRef) -> Option<Source> {
        let parent = self.node(node).parent()?;
        let standby = self.node(parent).successor.get();
        let standby = standby.filter(|standby| self.may_turn_to(node, *standby));
        Some(standby.map_or(Source::Cdn, |standby| Source::Peer(self.id_of(standby))))
    }

    /// Returns the number of peers that the CDN feeds in at least one tree, and the greatest depth.
    pub(crate) fn extent(&self) -> (u32, u32) {
        let trees = || self.trees.iter().flatten();
        let deepest = trees().map(Tree::deepest).max().unwrap_or(0);
        let mut roots = trees().map(Tree::root_count).sum();
        if self.by_key.len() > 1 {
            let fed = self.root_since.keys().filter(|node| !self.is_bridge(**node));
            let peers: BTreeSet<PeerRef> = fed.map(|node| self.node(*node).peer).collect();
            roots = node::count(peers.len());
        }
        (roots, deepest)
    }
}
