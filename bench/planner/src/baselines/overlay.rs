//! Lets the simulator run a baseline in place of the planner.

use std::time::Duration;

use espalier_orchestrator_core::standalone::{EdgeChange, Newcomer, PeerSlot, SourceSlot, TreeId};

use super::{Baseline, Node, ROUND, Rule};
use crate::overlay::{Overlay, Trees};

impl Trees for Baseline {
    fn source(&self, peer: PeerSlot, _: TreeId) -> Option<SourceSlot> {
        self.nodes.get(peer.0 as usize)?.source
    }

    fn children(&self, peer: PeerSlot, _: TreeId, into: &mut Vec<PeerSlot>) {
        into.extend(&self.node(peer).children);
    }

    fn levels(&self, _: TreeId) -> Vec<u32> {
        self.levels.clone()
    }

    fn state_hash(&self) -> u64 {
        let mut hash = 0;
        for (at, node) in (0_u64..).zip(&self.nodes) {
            let place = match node.source {
                None => 0,
                Some(SourceSlot::Cdn) => 1,
                Some(SourceSlot::Peer(parent)) => u64::from(parent.0) + 2,
            };
            hash = espalier_peer_network::mix(hash ^ (at << 32) ^ place);
        }
        hash
    }
}

impl Overlay for Baseline {
    fn join(&mut self, newcomer: Newcomer, now: Duration) -> PeerSlot {
        let at = self.free.pop().unwrap_or_else(|| {
            self.nodes.push(Node::default());
            PeerSlot(u32::try_from(self.nodes.len() - 1).unwrap_or(u32::MAX))
        });
        let capacity = u32::try_from(newcomer.upload_bps / self.cost_bps).unwrap_or(u32::MAX);
        *self.node_mut(at) = Node {
            present: true,
            capacity: capacity.min(self.most),
            joined_at: now,
            ..Node::default()
        };
        self.place(at, false);
        at
    }

    fn leave(&mut self, peers: &[PeerSlot], _: Duration) {
        let mut orphans = Vec::new();
        for &at in peers {
            for child in self.node(at).children.clone() {
                self.detach(child);
                orphans.push(child);
            }
            self.detach(at);
            self.close(at);
            let depth = self.node(at).depth as usize;
            self.levels[depth] -= 1;
            *self.node_mut(at) = Node::default();
            self.record_change(at, false);
        }
        for orphan in orphans {
            if self.node(orphan).present {
                self.place(orphan, false);
            }
        }
        self.free.extend(peers);
    }

    fn arrived(&mut self, peer: PeerSlot, _: TreeId, _: Duration) {
        self.node_mut(peer).warm = true;
        self.reindex(peer);
        self.gather(peer);
    }

    fn failed(&mut self, child: PeerSlot, parent: PeerSlot, _: Duration) {
        if self.parent(child) == Some(parent) {
            self.detach(child);
            self.attach(child, None, false);
        }
    }

    /// Visits some of the peers. Surplus roots move below other peers, and with ROST, strong and
    /// old peers rise.
    fn tick(&mut self, now: Duration) {
        let all = u32::try_from(self.nodes.len()).unwrap_or(u32::MAX);
        let part = all / 30 + 1;
        for _ in 0..part {
            self.cursor = if self.cursor + 1 < all { self.cursor + 1 } else { 0 };
            let at = PeerSlot(self.cursor);
            if all > 0 && self.node(at).present {
                self.gather(at);
                if self.rule == Rule::Rost {
                    self.rise(at, now);
                }
            }
        }
        self.turned = now;
    }

    fn next_timeout(&self) -> Option<Duration> {
        Some(self.turned + ROUND / 30)
    }

    fn take_changes(&mut self, into: &mut Vec<EdgeChange>) {
        into.append(&mut self.changes);
    }

    fn standby(&self, _: PeerSlot, _: TreeId) -> Option<SourceSlot> {
        Some(SourceSlot::Cdn)
    }

    fn findings(&self) -> Vec<String> {
        let mut findings = Vec::new();
        for (at, node) in (0..).map(PeerSlot).zip(&self.nodes) {
            if !node.present {
                continue;
            }
            let (depth, known) = match node.source {
                None => (0, true),
                Some(SourceSlot::Cdn) => (1, true),
                Some(SourceSlot::Peer(parent)) => {
                    let above = self.node(parent);
                    (above.depth + 1, above.children.contains(&at))
                }
            };
            if node.depth != depth || depth == 0 || !known {
                findings
                    .push(format!("{at:?}: depth {} and {depth}, {:?}", node.depth, node.source));
            }
            if node.children.len() > node.capacity as usize
                || node.open_at.is_some() != self.is_open(at)
            {
                findings.push(format!(
                    "{at:?}: {} children of {}",
                    node.children.len(),
                    node.capacity
                ));
            }
        }
        findings
    }
}
