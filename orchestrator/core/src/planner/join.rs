//! How a peer enters the trees: its record, the trees that it should be in, and its first source in
//! each of them.

use core::time::Duration;

use espalier_protocol::{PeerId, TrackName};

use super::bridges::wants_parts;
use super::node::{
    Flags, Node, NodeRef, NodeSource, OptionalNode, Peer, PeerRef, Session, TreeKey,
};
use super::nodes::tenths;
use super::peers::Offered;
use super::reasons::Reason;
use super::{Forest, Tree};

/// How many tracks one peer may have.
const MAX_TRACKS: usize = 16;

impl Forest {
    /// Adds a peer without nodes. [`Forest::want`] adds those.
    pub(crate) fn add_peer(
        &mut self,
        id: PeerId,
        (role, upload_bps, profile): Offered,
        now: Duration,
    ) -> PeerRef {
        let record = Peer {
            id,
            role,
            upload_bps,
            profile,
            session: Session::Open,
            quarantined: false,
            distrusted: false,
            excluded_until: None,
            wanted: Vec::new(),
            joined_at: now,
            first_node: OptionalNode::NONE,
            lan_peers: [None; 2],
        };
        let peer = match self.free_peers.pop() {
            Some(peer) => {
                self.peers[peer.index()] = Some(record);
                peer
            }
            None => {
                let index = u32::try_from(self.peers.len());
                self.peers.push(Some(record));
                PeerRef(index.expect("invariant: fewer than 2^32 peers"))
            }
        };
        self.is_urgent = true;
        self.by_id.insert(id, peer);
        self.mark_if_separated(peer);
        self.join_lan(peer);
        self.refresh_lan_peer(peer);
        self.changes.joined.push(id);
        self.changes.offers.push(id);
        // A peer that wants none of the channel's tracks gets no node, but still needs an
        // assignment.
        self.mark_assignment_dirty(id);
        peer
    }

    /// Sets the tracks that a peer wants; empty for the default tracks.
    pub(crate) fn want(&mut self, peer: PeerRef, mut tracks: Vec<TrackName>, now: Duration) {
        tracks.truncate(MAX_TRACKS);
        let record = self.peer_mut(peer);
        if record.wanted != tracks {
            let (id, in_parts) = (record.id, wants_parts(&record.wanted));
            if in_parts != wants_parts(&tracks) {
                // Helpers and bridges are in different trees.
                self.set_help(peer, None);
            }
            self.peer_mut(peer).wanted = tracks;
            self.changes.offers.push(id);
        }
        self.update_trees(peer, now);
    }

    pub(super) fn update_trees(&mut self, peer: PeerRef, now: Duration) {
        let wanted = self.wanted(peer);
        // The peer joins new trees before it leaves old ones, so that it always has a source during
        // a change.
        for tree in &wanted {
            if self.node_in(peer, *tree).is_none() {
                let node = self.add_node(peer, *tree);
                self.place_newcomer(node, now);
            }
        }
        if self.keeps_the_old(peer, &wanted) {
            return;
        }
        let surplus = self.nodes_of(peer).filter(|node| !wanted.contains(&self.node(*node).tree));
        for node in surplus.collect::<Vec<_>>() {
            self.remove_node(node, now);
        }
    }

    /// Returns the trees that the peer should be in: those of the tracks that it wants and the
    /// cell has, after a lower rendition or a helper's track is taken into account. A bridge
    /// should be in the trees of parts and in those of whole segments.
    pub(super) fn wanted(&self, peer: PeerRef) -> Vec<u8> {
        let (wanted, lowered) = (&self.peer(peer).wanted, self.lowered_to(peer));
        let in_parts = wants_parts(wanted);
        let names_any = wanted.len() > usize::from(in_parts);
        let wants = |tree: &Tree| {
            if names_any { wanted.contains(&tree.name) } else { tree.default }
        };
        let instead = lowered.filter(|to| {
            let there = |tree: &Tree| tree.rendition && tree.key.track == *to;
            self.trees().any(there) && self.trees().any(|tree| tree.rendition && wants(tree))
        });
        let bridges = self.acts_as_bridge(peer);
        let helps = self.helps_with(peer).filter(|_| !bridges);
        let takes = |tree: &Tree| match instead {
            _ if helps == Some(tree.key.track) => true,
            Some(to) if tree.rendition => tree.key.track == to,
            Some(_) | None => wants(tree),
        };
        let mut trees = Vec::new();
        let mut tracks = 0;
        for (key, slot) in &self.by_key {
            if takes(self.tree(*slot)) {
                tracks += usize::from(key.stripe == 0);
                if tracks > MAX_TRACKS {
                    break;
                }
                let parts = TreeKey { track: key.track.parts(), ..*key };
                let parts = self.by_key.get(&parts).filter(|_| in_parts);
                trees.push(*parts.unwrap_or(slot));
                if bridges {
                    trees.push(*slot);
                }
            }
        }
        trees.sort_unstable();
        trees.dedup();
        trees
    }

    pub(super) fn add_node(&mut self, peer: PeerRef, tree: u8) -> NodeRef {
        let mut record = Node::new(peer, tree);
        let owner = self.peer(peer);
        record.joined_at = tenths(owner.joined_at);
        let id = owner.id;
        record.set_area(self.area_of(peer));
        record.flags.set(Flags::SHARES_LAN, self.shares_lan(peer));
        let node = match self.free_nodes.pop() {
            Some(node) => {
                self.nodes[node.index()] = record;
                node
            }
            None => {
                let index = u32::try_from(self.nodes.len());
                self.nodes.push(record);
                NodeRef(index.expect("invariant: fewer than 2^32 nodes"))
            }
        };
        self.link_to_peer(peer, node);
        let key = self.tree(tree).key;
        self.changes.returns(id, key);
        let joined_at = u64::from(self.node(node).joined_at);
        let now_tenths = self.now_tenths;
        let is_replacing_a_root = self.is_replacing_a_root(tree);
        let in_tree = self.tree_mut(tree);
        in_tree.members += 1;
        in_tree.joined_at_sum += joined_at;
        in_tree.last_join_at = now_tenths;
        in_tree.earned += super::improve::MOVE;
        // A new root would otherwise move back. The new node may have the index of a former one.
        let stays =
            |(one, to): &(NodeRef, NodeSource)| *one != node && *to != NodeSource::Parent(node);
        in_tree.planned_moves.retain(|planned| is_replacing_a_root && stays(planned));
        self.refresh_peer(peer);
        node
    }

    /// Gives a new node its first source.
    pub(super) fn place_newcomer(&mut self, node: NodeRef, now: Duration) {
        self.reason = Reason::Joined;
        let record = self.node(node);
        let serves = self.lacks_roots(record.tree) && record.capacity > 0;
        let slot = if self.is_bridge(node) || (serves && self.has_cdn_room(node, 0)) {
            None
        } else {
            self.find_slot(node)
        };
        self.take_slot(node, slot, now);
    }

    /// Attaches a node without a source to this parent, or to the CDN if there is none.
    pub(super) fn take_slot(&mut self, node: NodeRef, slot: Option<NodeRef>, now: Duration) {
        match slot {
            Some(parent) => {
                self.make_room(parent);
                self.set_source(node, NodeSource::Parent(parent));
                self.set_deadline(node, Some(now + super::moves::MOVE_TIMEOUT));
            }
            None => {
                self.set_source(node, NodeSource::Cdn);
                self.set_deadline(node, None);
            }
        }
    }
}
