//! Adopts the edges of a peer that this engine does not know: one that was presumed gone, or whose
//! position an earlier owner lost. The peer keeps every edge that is legal.

use core::time::Duration;
use std::collections::BTreeMap;

use espalier_protocol::{HeldEdge, PeerId, SessionOpened, Source};

use super::Forest;
use super::node::{NodeRef, NodeSource, OptionalNode, PeerRef, Session, TreeKey};
use super::reasons::Reason;

impl Forest {
    /// Adds a peer with the edges that it reports, and places it in the other trees that it wants.
    pub(crate) fn adopt(&mut self, opened: SessionOpened, now: Duration) {
        let offered = (opened.role, opened.upload_bps, opened.profile);
        let peer = self.add_peer(opened.peer, offered, now);
        self.peer_mut(peer).wanted = opened.tracks;
        self.set_session(peer, Session::Open);
        for (tree, held) in self.held_trees(peer, opened.held) {
            let node = self.add_node(peer, tree);
            self.note_repair(tree, now);
            self.adopt_node(node, &held, now);
            self.adopt_standby(node, held.standby);
        }
        self.update_trees(peer, now);
    }

    /// Matches the edges that a peer reports with the trees that it belongs to, at most one per
    /// tree.
    fn held_trees(&self, peer: PeerRef, held: Vec<HeldEdge>) -> BTreeMap<u8, HeldEdge> {
        let wanted = self.wanted(peer);
        let held = held.into_iter().filter_map(|edge| {
            let (track, stripe) = (self.track_named(&edge.track)?, edge.stripe);
            let tree = self.by_key.get(&TreeKey { track, stripe })?;
            Some((*tree, edge))
        });
        held.filter(|(tree, _)| wanted.contains(tree)).collect()
    }

    /// Attaches the node to the source that it reports, if that is legal; otherwise to the standby
    /// that it reports; otherwise to any parent or the CDN.
    fn adopt_node(&mut self, node: NodeRef, held: &HeldEdge, now: Duration) {
        self.reason = Reason::Returned;
        self.warm_up(node);
        let kept = match held.source {
            Source::Cdn => Some(NodeSource::Cdn),
            Source::Peer(parent) => self.held_parent(node, parent).map(NodeSource::Parent),
        };
        match kept {
            Some(NodeSource::Parent(parent)) => {
                self.set_source_as_found(node, parent);
            }
            Some(NodeSource::Cdn | NodeSource::None) => self.set_source(node, NodeSource::Cdn),
            None => {
                let standby = match held.standby {
                    Some(Source::Peer(standby)) => self.held_parent(node, standby),
                    Some(Source::Cdn) | None => None,
                };
                self.find_new_source(node, standby, now);
            }
        }
    }

    fn held_parent(&self, node: NodeRef, parent: PeerId) -> Option<NodeRef> {
        let peer = self.find(parent)?;
        let parent = self.node_in(peer, self.node(node).tree)?;
        let may = self.contributes(self.peer(peer)) && self.legal(parent, node);
        may.then_some(parent)
    }

    /// Makes the standby that a child reports the successor of the child's parent, if that is
    /// legal.
    fn adopt_standby(&mut self, node: NodeRef, standby: Option<Source>) {
        let (Some(parent), Some(Source::Peer(standby))) = (self.node(node).parent(), standby)
        else {
            return;
        };
        let peer = self.find(standby);
        let Some(standby) = peer.and_then(|peer| self.node_in(peer, self.node(node).tree)) else {
            return;
        };
        if self.node(parent).successor == OptionalNode::NONE && self.succeeds(standby, parent) {
            self.appoint(parent, standby);
        }
    }
}
