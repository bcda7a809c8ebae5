//! The baselines that the planner is compared with: three published ways to build a tree, and none.
//! Each of them sees the whole audience here, which no distributed protocol does.
//!
//! - *Nobody*: the CDN feeds everyone. The cost of such a run is the simulator's own cost.
//! - *Random*: any peer with a free upload slot.
//! - *Minimum depth*: the shallowest free upload slot (Sripanidkulchai et al., SIGCOMM 2004).
//! - *ROST*: minimum depth, but a child swaps places with its parent when its uplink times its age
//!   is greater (Tan and Jarvis, 2007).
//!
//! As with the planner, a peer serves others only after it has received data itself, and an orphan
//! keeps its subtree. The only standby is the CDN.

mod overlay;

use std::time::Duration;

use espalier_orchestrator_core::TrackIndex;
use espalier_orchestrator_core::standalone::{EdgeChange, PeerSlot, SourceSlot, TreeId};

use espalier_peer_network::SimRng;

const TREE: TreeId = TreeId { track: TrackIndex(0), stripe: 0 };
/// The number of random attempts to find a parent. After that, the shallowest free upload slot is
/// taken.
const TRIES: u32 = 32;
/// The time in which ticks visit all peers once.
const ROUND: Duration = Duration::from_secs(30);

/// The rule that selects a peer's parent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// No parent: every peer is a root.
    Nobody,
    /// Any peer with a free upload slot.
    Random,
    /// The free upload slot with the least depth.
    MinimumDepth,
    /// Minimum depth, and peers with a fast uplink and a high age move up.
    Rost,
}

#[derive(Debug, Clone, Default)]
struct Node {
    present: bool,
    warm: bool,
    source: Option<SourceSlot>,
    depth: u32,
    capacity: u32,
    joined_at: Duration,
    children: Vec<PeerSlot>,
    /// Its index in the list of peers with a free upload slot at its depth, if it has one.
    open_at: Option<usize>,
}

/// A tree that is built by a rule.
#[derive(Debug)]
pub(crate) struct Baseline {
    rule: Rule,
    cost_bps: u64,
    most: u32,
    target: u32,
    nodes: Vec<Node>,
    free: Vec<PeerSlot>,
    /// For each depth, the peers with a free upload slot.
    open: Vec<Vec<PeerSlot>>,
    levels: Vec<u32>,
    changes: Vec<EdgeChange>,
    rng: SimRng,
    /// The peer that was visited last. `turned` is the time of the last tick.
    cursor: u32,
    turned: Duration,
}

impl Baseline {
    pub(crate) fn new(rule: Rule, cost_bps: u64, most: u32, target: u32, seed: u64) -> Self {
        Self {
            rule,
            cost_bps,
            most,
            target,
            nodes: Vec::new(),
            free: Vec::new(),
            open: Vec::new(),
            levels: Vec::new(),
            changes: Vec::new(),
            rng: SimRng::new(seed),
            cursor: 0,
            turned: Duration::ZERO,
        }
    }

    fn node(&self, at: PeerSlot) -> &Node {
        &self.nodes[at.0 as usize]
    }

    fn node_mut(&mut self, at: PeerSlot) -> &mut Node {
        &mut self.nodes[at.0 as usize]
    }

    fn is_open(&self, at: PeerSlot) -> bool {
        let node = self.node(at);
        let free = node.children.len() < node.capacity as usize;
        node.present && node.warm && node.source.is_some() && free
    }

    /// Adds the node to the list of open peers at its depth, or removes it, according to its state.
    fn reindex(&mut self, at: PeerSlot) {
        let depth = self.node(at).depth as usize;
        match (self.node(at).open_at, self.is_open(at)) {
            (None, true) => {
                self.open.resize_with(self.open.len().max(depth + 1), Vec::new);
                self.open[depth].push(at);
                self.node_mut(at).open_at = Some(self.open[depth].len() - 1);
            }
            (Some(index), false) => {
                self.open[depth].swap_remove(index);
                if let Some(moved) = self.open[depth].get(index).copied() {
                    self.node_mut(moved).open_at = Some(index);
                }
                self.node_mut(at).open_at = None;
            }
            (None, false) | (Some(_), true) => {}
        }
    }

    fn find(&mut self, child: PeerSlot) -> Option<PeerSlot> {
        match self.rule {
            Rule::Nobody => None,
            Rule::Random => self.find_any(child),
            Rule::MinimumDepth | Rule::Rost => self.find_shallowest(child),
        }
    }

    fn find_any(&mut self, child: PeerSlot) -> Option<PeerSlot> {
        let all: u64 = self.open.iter().map(|level| level.len() as u64).sum();
        for _ in 0..TRIES.min(u32::try_from(all).unwrap_or(TRIES)) {
            let mut index = usize::try_from(self.rng.below(all)).unwrap_or(0);
            let level = self.open.iter().find(|level| {
                let found = index < level.len();
                index -= if found { 0 } else { level.len() };
                found
            });
            let found = level.map(|level| level[index]);
            if let Some(parent) = found.filter(|parent| !self.is_within(*parent, child)) {
                return Some(parent);
            }
        }
        self.find_shallowest(child)
    }

    fn find_shallowest(&self, child: PeerSlot) -> Option<PeerSlot> {
        let mut open = self.open.iter().flatten().copied();
        open.find(|parent| !self.is_within(*parent, child))
    }

    fn is_within(&self, at: PeerSlot, top: PeerSlot) -> bool {
        if self.node(top).children.is_empty() {
            return at == top;
        }
        core::iter::successors(Some(at), |at| self.parent(*at)).any(|at| at == top)
    }

    fn parent(&self, at: PeerSlot) -> Option<PeerSlot> {
        match self.node(at).source? {
            SourceSlot::Peer(parent) => Some(parent),
            SourceSlot::Cdn => None,
        }
    }

    fn roots(&self) -> u32 {
        self.levels.get(1).copied().unwrap_or(0)
    }

    /// Finds a source for a node that has none. Its subtree moves with it.
    fn place(&mut self, at: PeerSlot, planned: bool) {
        let may_be_root = self.node(at).capacity > 0 && self.roots() < self.target;
        let parent = if may_be_root { None } else { self.find(at) };
        self.attach(at, parent, planned);
    }

    /// Gives a node this parent, or makes it a root.
    fn attach(&mut self, at: PeerSlot, parent: Option<PeerSlot>, planned: bool) {
        let depth = parent.map_or(1, |parent| {
            self.node_mut(parent).children.push(at);
            self.reindex(parent);
            self.node(parent).depth + 1
        });
        self.node_mut(at).source = Some(parent.map_or(SourceSlot::Cdn, SourceSlot::Peer));
        self.relabel(at, depth);
        self.record_change(at, planned);
    }

    fn detach(&mut self, at: PeerSlot) {
        if let Some(parent) = self.parent(at) {
            self.node_mut(parent).children.retain(|child| *child != at);
            self.reindex(parent);
        }
        self.node_mut(at).source = None;
    }

    fn relabel(&mut self, top: PeerSlot, depth: u32) {
        let mut stack = vec![(top, depth)];
        while let Some((at, depth)) = stack.pop() {
            let old = self.node(at).depth;
            if old != depth {
                self.close(at);
                self.levels.resize(self.levels.len().max(depth as usize + 1), 0);
                self.levels[depth as usize] += 1;
                if old > 0 {
                    self.levels[old as usize] -= 1;
                }
                self.node_mut(at).depth = depth;
                let children = &self.nodes[at.0 as usize].children;
                stack.extend(children.iter().map(|child| (*child, depth + 1)));
            }
            self.reindex(at);
        }
    }

    /// Removes the node from the list of open peers at its depth.
    fn close(&mut self, at: PeerSlot) {
        let present = core::mem::replace(&mut self.node_mut(at).present, false);
        self.reindex(at);
        self.node_mut(at).present = present;
    }

    fn record_change(&mut self, at: PeerSlot, planned: bool) {
        self.changes.push(EdgeChange {
            peer: at,
            tree: TREE,
            source: self.node(at).source,
            planned,
        });
    }

    /// Moves a root below another peer if there are more roots than the target.
    fn gather(&mut self, at: PeerSlot) {
        if self.node(at).source != Some(SourceSlot::Cdn) || self.roots() <= self.target {
            return;
        }
        if let Some(parent) = self.find(at) {
            self.attach(at, Some(parent), true);
        }
    }

    /// Swaps the node with its parent if its upload slots times its age are greater.
    fn rise(&mut self, at: PeerSlot, now: Duration) {
        let Some(parent) = self.parent(at) else {
            return;
        };
        let node = self.node(at);
        let worth = |node: &Node| u128::from(node.capacity) * (now - node.joined_at).as_millis();
        let above = self.node(parent);
        let swaps = node.warm && worth(node) > worth(above) && node.capacity >= above.capacity;
        if !swaps || above.children.len() > node.capacity as usize {
            return;
        }
        let siblings = above.children.clone();
        let below = node.children.clone();
        let grandparent = self.parent(parent);
        self.detach(parent);
        for child in siblings.iter().chain(&below) {
            self.detach(*child);
        }
        self.attach(at, grandparent, true);
        self.attach(parent, Some(at), true);
        for child in siblings.into_iter().filter(|child| *child != at) {
            self.attach(child, Some(at), true);
        }
        for child in below {
            let open = [parent, at].into_iter().find(|parent| self.is_open(*parent));
            let parent = open.or_else(|| self.find(child));
            self.attach(child, parent, true);
        }
    }
}
