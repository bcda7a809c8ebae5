//! A baseline with one rule: compare the tree with the best one for the same viewers, and make the
//! moves that gain most.
//!
//! The best tree is filled from the top with the peers that have the most upload slots, the oldest
//! first. A peer's *weight* is the size of its subtree there. A move gains the weight of the peer
//! times the levels that it rises, less the same for the peer whose place it takes.

use std::cmp::Reverse;
use std::time::Duration;

use espalier_orchestrator_core::standalone::{PeerSlot, SourceSlot};

use super::Baseline;

/// The planned moves that a viewer-second earns, which is the policy's default.
const MOVES_PER_SECOND: f64 = 1.0 / 3600.0;
/// The most moves that can be saved.
const SAVED_MOVES: f64 = 10.0;

/// A peer's place in the best tree.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Ideal {
    depth: u32,
    weight: f64,
}

impl Baseline {
    /// Returns the shallowest free slot that the best tree does not need for a stronger peer, or
    /// else the deepest one.
    pub(super) fn find_ideal(&self, child: PeerSlot) -> Option<PeerSlot> {
        let node = self.node(child);
        let newcomer = || self.newcomer_depths.get(node.capacity as usize).copied().unwrap_or(0);
        let depth = node.ideal.map_or_else(newcomer, |ideal| ideal.depth) as usize;
        let (above, below) = self.open.split_at(depth.saturating_sub(1).min(self.open.len()));
        let mut open = below.iter().chain(above.iter().rev()).flatten().copied();
        open.find(|parent| !self.is_within(*parent, child))
    }

    /// Computes the best tree, and makes as many moves towards it as the viewers have earned.
    pub(super) fn approach_best_tree(&mut self, passed: Duration) {
        let viewers = f64::from(self.levels.iter().sum::<u32>());
        self.moves =
            SAVED_MOVES.min(self.moves + viewers * passed.as_secs_f64() * MOVES_PER_SECOND);
        if self.moves < 2.0 {
            return;
        }
        let peers = self.compute_best_tree();
        while self.moves >= 2.0 {
            let Some((peer, other, parent)) = self.best_move(&peers) else { return };
            let former = self.parent(peer);
            for moved in other.into_iter().chain([peer]) {
                self.detach(moved);
                self.moves -= 1.0;
            }
            self.attach(peer, parent, true);
            if let Some(other) = other {
                let is_free = |it: &PeerSlot| self.is_open(*it) && !self.is_within(*it, other);
                let parent = self.find_ideal(other).or(former.filter(is_free));
                self.attach(other, parent, true);
            }
        }
    }

    /// Gives each peer its place in the best tree, and returns the peers from the top down.
    fn compute_best_tree(&mut self) -> Vec<PeerSlot> {
        let all = (0..).map(PeerSlot).zip(&self.nodes);
        let mut peers: Vec<_> = all.filter(|(_, node)| node.present).map(|(at, _)| at).collect();
        peers.sort_by_key(|at| (Reverse(self.node(*at).capacity), self.node(*at).joined_at));
        let mut parents: Vec<Option<usize>> = vec![None; self.target as usize];
        let mut places = Vec::<Ideal>::new();
        self.newcomer_depths = vec![1; self.most as usize + 1];
        for (rank, peer) in peers.iter().enumerate() {
            // A peer for which no slot is left is a root too.
            parents.resize(parents.len().max(rank + 1), None);
            let depth = parents[rank].map_or(1, |parent| places[parent].depth + 1);
            let capacity = self.node(*peer).capacity as usize;
            parents.extend(std::iter::repeat_n(Some(rank), capacity));
            places.push(Ideal { depth, weight: 1.0 });
            self.newcomer_depths[..=capacity].iter_mut().for_each(|it| *it = depth.max(*it));
        }
        for (rank, peer) in peers.iter().enumerate().rev() {
            if let Some(parent) = parents[rank] {
                places[parent].weight += places[rank].weight;
            }
            self.node_mut(*peer).ideal = Some(places[rank]);
        }
        peers
    }

    /// Returns the peer that should rise, the one whose place it takes, and its new parent.
    fn best_move(
        &self,
        peers: &[PeerSlot],
    ) -> Option<(PeerSlot, Option<PeerSlot>, Option<PeerSlot>)> {
        let weight = |at: PeerSlot| self.node(at).ideal.map_or(1.0, |ideal| ideal.weight);
        // The lightest and the heaviest peer of each level.
        let mut levels: Vec<Option<[PeerSlot; 2]>> = vec![None; self.levels.len()];
        for peer in peers.iter().copied().filter(|at| self.node(*at).warm) {
            let [light, heavy] = levels[self.node(peer).depth as usize].get_or_insert([peer; 2]);
            *light = if weight(peer) < weight(*light) { peer } else { *light };
            *heavy = if weight(peer) > weight(*heavy) { peer } else { *heavy };
        }
        let levels: Vec<_> = levels.into_iter().flatten().collect();
        let mut best = (0.0, None);
        for (index, [light, _]) in levels.iter().copied().enumerate() {
            let depth = self.node(light).depth;
            let free = self.open.get(depth as usize - 1).and_then(|open| open.first().copied());
            for [_, heavy] in levels[index + 1..].iter().copied() {
                let rises = f64::from(self.node(heavy).depth - depth);
                let (gain, found) = match free {
                    Some(_) => (rises * weight(heavy), (heavy, None, free)),
                    None => {
                        let gain = rises * (weight(heavy) - weight(light)) / 2.0;
                        (gain, (heavy, Some(light), self.parent(light)))
                    }
                };
                if gain > best.0 && self.node(heavy).source != Some(SourceSlot::Cdn) {
                    best = (gain, Some(found));
                }
            }
        }
        best.1
    }
}
