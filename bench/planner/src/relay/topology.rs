//! A copy of the channel engine's trees, with the same interface as the planner's.

use espalier_orchestrator_core::standalone::{PeerSlot, SourceSlot, TreeId};
use espalier_orchestrator_core::{NodeView, PeerId, Source, TrackName};

use super::peer_slots::PeerSlots;
use crate::overlay::Trees;
use espalier_peer_network::mix;

#[derive(Debug, Clone, Default)]
struct Node {
    source: Option<SourceSlot>,
    children: Vec<PeerSlot>,
}

#[derive(Debug, Clone, Default)]
struct Tree {
    nodes: Vec<Node>,
    levels: Vec<u32>,
}

/// The trees at one moment. They exclude peers whose session is lost, even if the planner has not
/// removed these yet.
#[derive(Debug, Default)]
pub(crate) struct Topology {
    ids: Vec<TreeId>,
    trees: Vec<Tree>,
    hash: u64,
}

impl Topology {
    /// Copies the trees. `trees` are those of the channel, each with the name of its track.
    pub(crate) fn new(
        rows: &[NodeView],
        peer_slots: &PeerSlots,
        trees: &[(TreeId, TrackName)],
    ) -> Self {
        let mut topology = Self {
            ids: trees.iter().map(|(tree, _)| *tree).collect(),
            trees: vec![Tree::default(); trees.len()],
            hash: 0,
        };
        for row in rows {
            let place = trees
                .iter()
                .position(|(tree, name)| tree.stripe == row.stripe && *name == row.track);
            if let (Some(tree), Some(slot)) = (place, peer_slots.present(row.peer)) {
                topology.take(row, tree, slot, peer_slots);
            }
        }
        topology
    }

    fn take(&mut self, row: &NodeView, tree: usize, slot: PeerSlot, peer_slots: &PeerSlots) {
        let source = match row.source {
            None => None,
            Some(Source::Cdn) => Some(SourceSlot::Cdn),
            Some(Source::Peer(parent)) => peer_slots.slot(parent).map(SourceSlot::Peer),
        };
        let source_hash = match row.source {
            None => 0,
            Some(Source::Cdn) => 1,
            Some(Source::Peer(PeerId(parent))) => parent,
        };
        self.hash = mix(self.hash ^ row.peer.0).wrapping_add(mix(source_hash ^ tree as u64));
        let (index, depth) = (slot.0 as usize, row.depth as usize);
        let tree = &mut self.trees[tree];
        let nodes = tree.nodes.len().max(index + 1);
        tree.nodes.resize(nodes, Node::default());
        tree.nodes[index] = Node {
            source,
            children: row.children.iter().filter_map(|id| peer_slots.present(*id)).collect(),
        };
        tree.levels.resize(tree.levels.len().max(depth + 1), 0);
        tree.levels[depth] += 1;
    }

    fn tree(&self, id: TreeId) -> Option<&Tree> {
        let at = self.ids.iter().position(|tree| *tree == id)?;
        self.trees.get(at)
    }

    fn node(&self, peer: PeerSlot, tree: TreeId) -> Option<&Node> {
        self.tree(tree)?.nodes.get(peer.0 as usize)
    }
}

impl Trees for Topology {
    fn source(&self, peer: PeerSlot, tree: TreeId) -> Option<SourceSlot> {
        self.node(peer, tree)?.source
    }

    fn children(&self, peer: PeerSlot, tree: TreeId, into: &mut Vec<PeerSlot>) {
        let node = self.node(peer, tree);
        into.extend(node.into_iter().flat_map(|node| &node.children));
    }

    fn levels(&self, tree: TreeId) -> Vec<u32> {
        self.tree(tree).map_or(Vec::new(), |tree| tree.levels.clone())
    }

    fn state_hash(&self) -> u64 {
        self.hash
    }
}
