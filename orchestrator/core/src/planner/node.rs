//! The planner's records: peers, and their nodes in the trees.
//!
//! A node is one cache line. State that only a few nodes have (a move, a deadline, a hold) is in
//! maps of the [`super::Forest`]; flags tell whether there is an entry. Nodes are linked by index:
//! the children of a parent, the members of a list in the tree's index, the nodes with the same
//! successor, and the nodes of a peer each form a linked list.

use espalier_protocol::{PeerId, PeerProfile, PeerRole, TrackIndex, TrackName};

use core::time::Duration;

/// The index of a node. It is reused after the node is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct NodeRef(pub(super) u32);

/// The index of a peer. Indices are dense, and reused after the peer is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerRef(pub u32);

impl NodeRef {
    pub(crate) fn index(self) -> usize {
        self.0 as usize
    }
}

impl PeerRef {
    pub(super) fn index(self) -> usize {
        self.0 as usize
    }
}

/// An optional [`NodeRef`] in four bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct OptionalNode(u32);

impl OptionalNode {
    pub(super) const NONE: Self = Self(u32::MAX);

    pub(super) fn to(node: NodeRef) -> Self {
        Self(node.0)
    }

    pub(super) fn get(self) -> Option<NodeRef> {
        (self != Self::NONE).then_some(NodeRef(self.0))
    }
}

impl From<Option<NodeRef>> for OptionalNode {
    fn from(node: Option<NodeRef>) -> Self {
        node.map_or(Self::NONE, Self::to)
    }
}

impl core::fmt::Debug for OptionalNode {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.get().fmt(f)
    }
}

/// Identifies a tree: there is one for each stripe of each track.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TreeKey {
    /// The track.
    pub track: TrackIndex,
    /// The stripe; 0 if the track has only one.
    pub stripe: u8,
}

/// Where a node gets its stripe from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeSource {
    /// The node has no source. This occurs only within an event, before the node gets a new source.
    None,
    Cdn,
    Parent(NodeRef),
}

/// [`NodeSource`] in four bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct PackedSource(u32);

impl PackedSource {
    const NONE: u32 = u32::MAX;
    const CDN: u32 = u32::MAX - 1;

    pub(super) fn get(self) -> NodeSource {
        match self.0 {
            Self::NONE => NodeSource::None,
            Self::CDN => NodeSource::Cdn,
            index => NodeSource::Parent(NodeRef(index)),
        }
    }
}

impl From<NodeSource> for PackedSource {
    fn from(place: NodeSource) -> Self {
        match place {
            NodeSource::None => Self(Self::NONE),
            NodeSource::Cdn => Self(Self::CDN),
            NodeSource::Parent(node) => Self(node.0),
        }
    }
}

impl core::fmt::Debug for PackedSource {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.get().fmt(f)
    }
}

/// The source that a move is leaving. It is kept until data flows from the new source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FormerSource {
    pub(crate) source: NodeSource,
    /// The old parent's budget no longer covers this edge.
    pub(crate) evicted: bool,
}

/// The state of a node's source, as the peer last reported it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    Flowing,
    Repairing,
    Bypass,
}

/// A peer's session, as far as the cell's owner knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Session {
    /// The peer can be sent something now.
    Open,
    /// The stream of the gateway that holds the session is down.
    Silent,
    /// The peer has no session, or has not been reported by its gateway to this owner yet.
    Missing,
}

/// A peer, with one upload budget for all its nodes. The fields that searches read come first and
/// share a cache line.
#[derive(Debug)]
#[repr(C, align(64))]
pub(crate) struct Peer {
    pub(crate) id: PeerId,
    pub(crate) upload_bps: u64,
    pub(crate) profile: PeerProfile,
    /// The first of its nodes; the others follow in the order of their trees' keys.
    pub(super) first_node: OptionalNode,
    pub(crate) role: PeerRole,
    pub(crate) session: Session,
    /// Enough other peers have accused it: it gets no children.
    pub(crate) quarantined: bool,
    /// It accuses too many others: it gets children last.
    pub(crate) distrusted: bool,
    /// The next newer and the next older peer with the same public address.
    pub(super) lan_peers: [Option<PeerRef>; 2],
    pub(crate) joined_at: Duration,
    /// The names of the tracks that the peer asked for; empty for the default tracks.
    pub(crate) wanted: Vec<TrackName>,
    /// Until when it gets no new children, because a neighbour lost its connection to it.
    pub(crate) excluded_until: Option<Duration>,
}

const _: () = assert!(
    core::mem::offset_of!(Peer, lan_peers) <= 64 && size_of::<Option<Peer>>() == 128,
    "what a search asks for is one cache line, and a record two"
);

impl Peer {
    /// Whether the peer has a session through which it can be sent something now.
    pub(crate) fn is_reachable(&self) -> bool {
        self.session == Session::Open
    }

    /// Whether the peer has a session, as far as is known. Its gateway may be silent.
    pub(crate) fn is_attached(&self) -> bool {
        self.session != Session::Missing
    }
}

/// What is true of a node, one bit each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Flags(u16);

impl Flags {
    /// The record is in use: its node is in a tree.
    pub(super) const ALIVE: u16 = 1;
    /// Data has flowed to the node, so it may have children.
    pub(super) const HAS_DATA: u16 = 1 << 1;
    /// Its peer has a session, may have children, and is not excluded.
    pub(super) const MAY_SERVE: u16 = 1 << 2;
    pub(super) const REPAIRING: u16 = 1 << 3;
    pub(super) const BYPASS: u16 = 1 << 4;
    /// The node has a [`FormerSource`] source.
    pub(super) const MOVING: u16 = 1 << 5;
    /// The node has a hold.
    pub(super) const HELD: u16 = 1 << 6;
    /// The node has a deadline.
    pub(super) const TIMED: u16 = 1 << 7;
    /// Its edge may differ from the one in the last entry.
    pub(super) const EDGE_DIRTY: u16 = 1 << 8;
    /// Its peer's assignment may have changed.
    pub(super) const ASSIGNMENT_DIRTY: u16 = 1 << 9;
    /// The peer last reported data from the node's current source.
    pub(super) const REPORTED_CURRENT: u16 = 1 << 10;
    /// The peer last reported data from another source, which is in `Forest::reported_sources`.
    pub(super) const REPORTED_OTHER: u16 = 1 << 11;
    /// It has children but no successor, and waits for one.
    pub(super) const UNPROTECTED: u16 = 1 << 12;
    /// Its peer may not have children at all.
    pub(super) const CANNOT_SERVE: u16 = 1 << 13;
    /// Its peer accuses too many others.
    pub(super) const DISTRUSTED: u16 = 1 << 14;
    /// Other peers of the cell have, or have had, the same public address.
    pub(super) const SHARES_LAN: u16 = 1 << 15;

    pub(super) fn has(self, all: u16) -> bool {
        self.0 & all == all
    }

    pub(super) fn has_any(self, any: u16) -> bool {
        self.0 & any != 0
    }

    pub(super) fn set(&mut self, flags: u16, on: bool) {
        if on {
            self.0 |= flags;
        } else {
            self.0 &= !flags;
        }
    }
}

/// A peer's position in one tree.
#[derive(Debug, Clone)]
#[repr(align(64))]
pub(crate) struct Node {
    pub(crate) peer: PeerRef,
    pub(super) source: PackedSource,
    pub(super) first_child: OptionalNode,
    /// The next child of the same parent, or the next root of the same rank.
    pub(super) next_sibling: OptionalNode,
    pub(super) previous_sibling: OptionalNode,
    /// The neighbours in the list of the tree's index that the node is in.
    pub(super) next_listed: OptionalNode,
    pub(super) previous_listed: OptionalNode,
    /// The node that takes over the children. It keeps `reserved_by_successor` slots free for them.
    pub(super) successor: OptionalNode,
    /// The first of the nodes that have this one as their successor.
    pub(super) protects: OptionalNode,
    /// The next node with the same successor.
    pub(super) next_protected: OptionalNode,
    /// The next node of the same peer.
    pub(super) next_of_peer: OptionalNode,
    /// When its peer joined, in tenths of a second.
    pub(super) joined_at: u32,
    /// The number of its children.
    pub(super) children: u16,
    /// How many nodes are moving away from it but still receive data from it.
    pub(super) leaving: u16,
    /// How many slots its successor reserves for its children.
    pub(super) reserved_by_successor: u16,
    /// How many slots it reserves for the children of others.
    pub(super) reserved_for_others: u16,
    /// The most children that its peer's budget allows here, given the load of the peer's other
    /// nodes.
    pub(super) capacity: u16,
    /// 1 for a root.
    pub(super) depth: u8,
    /// The index of its tree.
    pub(super) tree: u8,
    pub(super) flags: Flags,
    /// Lower four bits: the class of its list, see [`super::index`]. Upper four bits: its rank as a
    /// root.
    pub(super) listed: u8,
    /// Its region and NAT group, see [`super::index`]. The highest bit is set if its peer has other
    /// nodes.
    area: u8,
}

const ONE_OF_SEVERAL: u8 = 1 << 7;

const _: () = assert!(size_of::<Node>() == 64, "a node is one cache line");

impl Node {
    pub(super) fn new(peer: PeerRef, tree: u8) -> Self {
        Self {
            peer,
            source: NodeSource::None.into(),
            first_child: OptionalNode::NONE,
            next_sibling: OptionalNode::NONE,
            previous_sibling: OptionalNode::NONE,
            next_listed: OptionalNode::NONE,
            previous_listed: OptionalNode::NONE,
            successor: OptionalNode::NONE,
            protects: OptionalNode::NONE,
            next_protected: OptionalNode::NONE,
            next_of_peer: OptionalNode::NONE,
            joined_at: 0,
            children: 0,
            leaving: 0,
            reserved_by_successor: 0,
            reserved_for_others: 0,
            capacity: 0,
            depth: 0,
            tree,
            flags: Flags(Flags::ALIVE),
            listed: super::index::UNLISTED,
            area: 0,
        }
    }

    pub(super) fn area(&self) -> u8 {
        self.area & !ONE_OF_SEVERAL
    }

    pub(super) fn set_area(&mut self, area: u8) {
        self.area = self.area & ONE_OF_SEVERAL | area;
    }

    /// Whether its peer's budget also covers other nodes.
    pub(super) fn is_one_of_several(&self) -> bool {
        self.area & ONE_OF_SEVERAL != 0
    }

    pub(super) fn set_one_of_several(&mut self, several: bool) {
        self.area = self.area() | if several { ONE_OF_SEVERAL } else { 0 };
    }

    pub(crate) fn source(&self) -> NodeSource {
        self.source.get()
    }

    pub(crate) fn parent(&self) -> Option<NodeRef> {
        match self.source() {
            NodeSource::Parent(parent) => Some(parent),
            NodeSource::Cdn | NodeSource::None => None,
        }
    }

    pub(crate) fn depth(&self) -> u32 {
        u32::from(self.depth)
    }

    pub(crate) fn child_count(&self) -> u32 {
        u32::from(self.children)
    }

    pub(crate) fn has_data(&self) -> bool {
        self.flags.has(Flags::HAS_DATA)
    }

    pub(crate) fn is_moving(&self) -> bool {
        self.flags.has(Flags::MOVING)
    }

    pub(crate) fn flow(&self) -> Flow {
        if self.flags.has(Flags::BYPASS) {
            Flow::Bypass
        } else if self.flags.has(Flags::REPAIRING) {
            Flow::Repairing
        } else {
            Flow::Flowing
        }
    }

    /// The number of edges that the node serves, without reservations.
    pub(crate) fn carried(&self) -> u32 {
        u32::from(self.children) + u32::from(self.leaving)
    }

    pub(crate) fn successor(&self) -> Option<NodeRef> {
        self.successor.get()
    }

    pub(crate) fn reserved_by_successor(&self) -> u32 {
        u32::from(self.reserved_by_successor)
    }

    pub(crate) fn reserved_for_others(&self) -> u32 {
        u32::from(self.reserved_for_others)
    }

    /// Whether the node may get new children, apart from its budget.
    pub(crate) fn serves(&self) -> bool {
        self.flags.has(Flags::HAS_DATA | Flags::MAY_SERVE | Flags::ALIVE)
            && !self.flags.has_any(Flags::REPAIRING | Flags::BYPASS)
    }

    /// The number of children that the node can take without using a reserved slot.
    pub(crate) fn free(&self) -> u32 {
        u32::from(self.capacity)
            .saturating_sub(self.carried() + u32::from(self.reserved_for_others))
    }
}

/// Converts a length to `u32`. No length here reaches 2^32.
pub(crate) fn count(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
