//! The planner without sessions, entries and assignments, for the simulator and the benchmarks.
//!
//! A [`Planner`] is the node's planner with dense slots instead of ids, so that the caller can
//! keep its own data about peers in arrays. The caller passes each event with the time;
//! [`Planner::take_changes`] returns the edges that changed since the last call.
//!
//! Invariant: all decisions are those of `Forest`. The same calls at the same times give the same
//! changes.
//!
//! There are no sessions here and no log: the caller says which peers are lost, and when data has
//! arrived.

mod records;

use core::time::Duration;

use espalier_protocol::{PeerId, PeerProfile, PeerReport, PeerRole, TrackName};
use twox_hash::XxHash3_64;

use crate::cell::events::TrackInfo;
use crate::cell::view::Finding;
use crate::planner::node::{Node, NodeRef, NodeSource, Peer, Session};
use crate::planner::potential::PossibleOffload;
use crate::planner::{Forest, Tree};
use crate::policy::Policy;

pub use crate::cell::absences::MAX_REMOVED_PER_EVENT;
pub use crate::planner::Work;
pub use crate::planner::node::{PeerRef as PeerSlot, TreeKey as TreeId};

/// How often unfinished work is tried again.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// How long two peers are kept apart after one of them reported that their link failed.
const AFTER_FAILURE: Duration = Duration::from_secs(60);

/// Where a peer receives a tree's data from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SourceSlot {
    /// The CDN: the peer is a root.
    Cdn,
    /// Another peer.
    Peer(PeerSlot),
}

/// A peer that joins.
#[derive(Debug, Clone)]
pub struct Newcomer {
    /// Its id.
    pub id: PeerId,
    /// The role that it accepts.
    pub role: PeerRole,
    /// The upload that it offers, in wire bit/s.
    pub upload_bps: u64,
    /// Its NAT, device and locality.
    pub profile: PeerProfile,
    /// The names of the tracks that it wants; empty for the default tracks.
    pub wanted: Vec<TrackName>,
}

/// A peer's edge in one tree that changed since the last [`Planner::take_changes`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EdgeChange {
    /// The peer.
    pub peer: PeerSlot,
    /// The tree.
    pub tree: TreeId,
    /// The new source; `None` if the peer left the tree.
    pub source: Option<SourceSlot>,
    /// The source to use if `source` fails; `None` for a root.
    pub standby: Option<SourceSlot>,
    /// Whether this is a make-before-break move away from a source that worked.
    pub planned: bool,
}

impl Work {
    /// Returns the sum of all counts.
    pub fn total(self) -> u32 {
        self.examined + self.edges + self.relabelled
    }
}

/// The memory that the planner uses, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Memory {
    /// The nodes of the trees, with all indices.
    pub trees: usize,
    /// The records of the peers.
    pub records: usize,
    /// The map from ids to peers.
    pub ids: usize,
}

/// An edge as it was last reported, in eight bytes, because every event reads some.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ReportedEdge {
    source: u32,
    standby: u32,
}

impl ReportedEdge {
    const CDN: u32 = u32::MAX - 1;
    const NOTHING: Self = Self { source: u32::MAX, standby: u32::MAX };

    fn of(source: SourceSlot, standby: Option<SourceSlot>) -> Self {
        let packed = |source| match source {
            SourceSlot::Cdn => Self::CDN,
            SourceSlot::Peer(PeerSlot(slot)) => slot,
        };
        let (source, standby) = (packed(source), standby.map_or(u32::MAX, packed));
        Self { source, standby }
    }

    fn source(self) -> Option<SourceSlot> {
        match self.source {
            u32::MAX => None,
            Self::CDN => Some(SourceSlot::Cdn),
            slot => Some(SourceSlot::Peer(PeerSlot(slot))),
        }
    }
}

/// Production's planner with dense slots instead of ids.
#[derive(Debug)]
pub struct Planner {
    forest: Forest,
    /// The last reported edge of each node.
    reported: Vec<ReportedEdge>,
    now: Duration,
    work: Work,
}

impl Planner {
    /// Creates the planner of a cell with these tracks and no peers.
    pub fn new(policy: Policy, tracks: &[TrackInfo], now: Duration) -> Self {
        let mut forest = Forest::new(policy);
        forest.set_tracks(tracks, now);
        drop(forest.take_changes());
        Self { forest, reported: Vec::new(), now, work: Work::default() }
    }

    /// Adds a peer. The planner must not have a peer with this id yet.
    pub fn join(&mut self, newcomer: Newcomer, now: Duration) -> PeerSlot {
        self.pass_time(now);
        let Newcomer { id, role, upload_bps, profile, wanted } = newcomer;
        let planned = self.forest.upload_for_claim(id, role, upload_bps);
        let offered = (role, planned, profile);
        let peer = self.forest.add_peer(id, offered, self.now);
        self.forest.want(peer, wanted, self.now);
        self.forest.start_upload(id, upload_bps, self.now);
        self.settle();
        peer
    }

    /// Marks peers as lost: they cannot receive messages and get no new children. In a mass event,
    /// mark all lost peers before the first one leaves, so that none of them becomes another's new
    /// parent. Production does the same: sessions end before their peers are removed.
    pub fn lose(&mut self, peers: &[PeerSlot], now: Duration) {
        self.pass_time(now);
        for slot in peers {
            if let Some(peer) = self.peer(*slot) {
                self.forest.set_session(peer, Session::Missing);
            }
        }
        self.work = self.forest.take_work();
    }

    /// Removes peers and repairs the trees. The work grows with the number of peers, so pass a mass
    /// event in slices of at most [`MAX_REMOVED_PER_EVENT`], after [`Planner::lose`].
    pub fn leave(&mut self, peers: &[PeerSlot], now: Duration) {
        self.pass_time(now);
        let peers: Vec<_> = peers.iter().filter_map(|slot| self.peer(*slot)).collect();
        for peer in &peers {
            self.forest.forget_upload(self.forest.peer(*peer).id);
        }
        self.forest.remove_peers(&peers, self.now);
        self.settle();
    }

    /// Records that data flows to the peer from its assigned source.
    pub fn arrived(&mut self, peer: PeerSlot, tree: TreeId, now: Duration) {
        self.pass_time(now);
        if let Some(node) = self.node(peer, tree) {
            let record = self.forest.node(node);
            let (has_data, parent) = (record.has_data(), record.parent());
            if let Some(parent) = parent.filter(|_| !has_data || record.is_moving()) {
                let (child, parent) = (record.peer, self.forest.node(parent).peer);
                self.forest.observe_link(child, parent, true, self.now);
            }
            self.forest.arrived(node);
            if !has_data {
                self.forest.raise_relay(node, self.now);
            }
        }
        self.settle();
    }

    /// Records that the child reports its link to the parent as broken.
    pub fn failed(&mut self, child: PeerSlot, parent: PeerSlot, now: Duration) {
        self.pass_time(now);
        if let (Some(one), Some(other)) = (self.peer(child), self.peer(parent)) {
            self.forest.observe_link(one, other, false, self.now);
            let [child, parent] = [one, other].map(|peer| self.forest.peer(peer).id);
            self.forest.forbid_until(child, parent, self.now + AFTER_FAILURE);
            self.forest.break_pair(child, parent, self.now);
        }
        self.settle();
    }

    /// Records that the child reports a link to the parent that works but is too slow for its
    /// share.
    pub fn late(&mut self, child: PeerSlot, parent: PeerSlot, now: Duration) {
        self.pass_time(now);
        if let (Some(child), Some(parent)) = (self.id(child), self.id(parent)) {
            self.forest.learn_from_lateness(parent, child, self.now);
            if self.forest.relieve(child, parent, self.now) {
                self.forest.forbid_until(child, parent, self.now + AFTER_FAILURE);
            }
        }
        self.settle();
    }

    /// Takes a peer's report. The planner learns the peer's upload from it if the policy says so.
    pub fn report(&mut self, peer: PeerSlot, report: &PeerReport, now: Duration) {
        self.pass_time(now);
        if let Some(id) = self.id(peer) {
            self.forest.learn_from_report(id, report, self.now);
        }
        self.settle();
    }

    /// Sets the tracks that the peer watches; empty for the default tracks.
    pub fn want(&mut self, peer: PeerSlot, tracks: Vec<TrackName>, now: Duration) {
        self.pass_time(now);
        if let Some(peer) = self.peer(peer) {
            self.forest.want(peer, tracks, self.now);
        }
        self.settle();
    }

    /// Replaces the channel's policy.
    pub fn set_policy(&mut self, policy: Policy, now: Duration) {
        self.pass_time(now);
        self.forest.change_policy(policy, self.now);
        self.settle();
    }

    /// Does the work that is due at this time.
    pub fn tick(&mut self, now: Duration) {
        self.pass_time(now);
        self.settle();
    }

    /// Returns when [`Planner::tick`] is due.
    pub fn next_timeout(&self) -> Option<Duration> {
        let occupied = self.forest.peer_count() > 0 && self.forest.has_undone_work();
        let maintenance = occupied.then(|| self.now + MAINTENANCE_INTERVAL);
        let due = [self.forest.next_timeout(), maintenance];
        due.into_iter().flatten().min()
    }

    /// Appends every edge that changed since the last call.
    pub fn take_changes(&mut self, into: &mut Vec<EdgeChange>) {
        while let Some((node, peer, key)) = self.forest.take_dropped() {
            let edge = self.reported.get_mut(node.index());
            let edge = edge.map(|edge| core::mem::replace(edge, ReportedEdge::NOTHING));
            if edge.is_some_and(|edge| edge != ReportedEdge::NOTHING) {
                into.push(left(peer, key));
            }
        }
        let nodes = self.forest.take_changed_nodes();
        for node in &nodes {
            self.report_edge(*node, into);
        }
        self.forest.give_back(nodes);
    }

    fn report_edge(&mut self, node: NodeRef, into: &mut Vec<EdgeChange>) {
        let record = self.forest.node(node);
        let Some(source) = self.source_of(record) else {
            return;
        };
        let standby = record.parent().map(|parent| {
            let standby = self.forest.node(parent).successor();
            let standby = standby.filter(|standby| self.forest.may_turn_to(node, *standby));
            standby.map_or(SourceSlot::Cdn, |standby| self.slot_of(standby))
        });
        let at = node.index();
        if self.reported.len() <= at {
            self.reported.resize(at + 1, ReportedEdge::NOTHING);
        }
        let edge = ReportedEdge::of(source, standby);
        let before = core::mem::replace(&mut self.reported[at], edge);
        if before == edge {
            return;
        }
        let former = self.forest.former(node).map(|former| self.source_at(former.source));
        let before = before.source();
        into.push(EdgeChange {
            peer: record.peer,
            tree: self.forest.tree_of(node).key,
            source: Some(source),
            standby,
            planned: before.is_some() && before != Some(source) && former == Some(before),
        });
    }

    /// Returns the peer's source in the tree.
    pub fn source(&self, peer: PeerSlot, tree: TreeId) -> Option<SourceSlot> {
        self.source_of(self.forest.node(self.node(peer, tree)?))
    }

    /// Returns the source that the peer would switch to if its parent failed; `None` for a root.
    pub fn standby(&self, peer: PeerSlot, tree: TreeId) -> Option<SourceSlot> {
        let node = self.node(peer, tree)?;
        let parent = self.forest.node(node).parent()?;
        let standby = self.forest.node(parent).successor();
        let standby = standby.filter(|standby| self.forest.may_turn_to(node, *standby));
        Some(standby.map_or(SourceSlot::Cdn, |standby| self.slot_of(standby)))
    }

    /// Returns the peer's depth in the tree: 1 for a root, 0 if it is not in the tree.
    pub fn depth(&self, peer: PeerSlot, tree: TreeId) -> u32 {
        let node = self.node(peer, tree);
        node.map_or(0, |node| self.forest.node(node).depth())
    }

    /// Iterates over the peer's children in the tree.
    pub fn children(&self, peer: PeerSlot, tree: TreeId) -> impl Iterator<Item = PeerSlot> {
        let node = self.node(peer, tree);
        let children = node.into_iter().flat_map(|node| self.forest.children(node));
        children.map(|child| self.slot_of_peer(child))
    }

    /// Returns the number of peers that the CDN feeds in the tree.
    pub fn root_count(&self, tree: TreeId) -> u32 {
        self.forest.find_tree(tree).map_or(0, Tree::fed_count)
    }

    /// Returns the number of nodes at each depth; depth 0 is always 0.
    pub fn levels(&self, tree: TreeId) -> Vec<u32> {
        let Some(tree) = self.forest.find_tree(tree) else {
            return Vec::new();
        };
        let deepest = usize::try_from(tree.deepest()).unwrap_or(0);
        tree.depths()[..=deepest].to_vec()
    }

    /// Returns the offload that the uplinks allow, and why the trees reach less; `None` without
    /// peers.
    pub fn possible_offload(&self) -> Option<PossibleOffload> {
        self.forest.possible_offload(None)
    }

    /// Returns the work that the last event caused.
    pub fn work(&self) -> Work {
        self.work
    }

    /// Returns the memory that the planner uses.
    pub fn bytes(&self) -> Memory {
        let (trees, ids) = self.forest.bytes();
        Memory { trees, records: self.forest.peer_count() * size_of::<Peer>(), ids }
    }

    /// Checks every invariant of the trees and returns the violations.
    pub fn check(&self) -> Vec<Finding> {
        crate::cell::check::forest(&self.forest)
    }

    /// Returns a hash of all edges and depths, and of which nodes have received data.
    pub fn state_hash(&self) -> u64 {
        let mut bytes = Vec::new();
        for (id, peer) in self.forest.peers() {
            for node in self.forest.nodes_of(peer) {
                let record = self.forest.node(node);
                let TreeId { track, stripe } = self.forest.tree_of(node).key;
                bytes.extend(id.0.to_le_bytes());
                bytes.extend(track.0.to_le_bytes());
                bytes.push(stripe);
                bytes.extend(record.depth().to_le_bytes());
                bytes.push(u8::from(record.has_data()));
                match record.source() {
                    NodeSource::Parent(parent) => {
                        bytes.extend(self.forest.id_of(parent).0.to_le_bytes())
                    }
                    NodeSource::Cdn => bytes.push(1),
                    NodeSource::None => bytes.push(0),
                }
            }
        }
        XxHash3_64::oneshot(&bytes)
    }

    fn pass_time(&mut self, now: Duration) {
        self.now = self.now.max(now);
        self.forest.pass_time(self.now);
    }

    fn settle(&mut self) {
        self.forest.settle(self.now);
        self.work = self.forest.take_work();
    }

    fn peer(&self, slot: PeerSlot) -> Option<PeerSlot> {
        self.forest.peer_at(slot.0)
    }

    fn id(&self, slot: PeerSlot) -> Option<PeerId> {
        self.peer(slot).map(|peer| self.forest.peer(peer).id)
    }

    fn node(&self, slot: PeerSlot, tree: TreeId) -> Option<NodeRef> {
        self.forest.node_of(self.peer(slot)?, tree)
    }

    fn source_of(&self, node: &Node) -> Option<SourceSlot> {
        self.source_at(node.source())
    }

    fn source_at(&self, place: NodeSource) -> Option<SourceSlot> {
        match place {
            NodeSource::None => None,
            NodeSource::Cdn => Some(SourceSlot::Cdn),
            NodeSource::Parent(parent) => Some(self.slot_of(parent)),
        }
    }

    fn slot_of(&self, node: NodeRef) -> SourceSlot {
        SourceSlot::Peer(self.slot_of_peer(node))
    }

    fn slot_of_peer(&self, node: NodeRef) -> PeerSlot {
        self.forest.node(node).peer
    }
}

fn left(peer: PeerSlot, tree: TreeId) -> EdgeChange {
    EdgeChange { peer, tree, source: None, standby: None, planned: false }
}
#[cfg(test)]
mod tests;
