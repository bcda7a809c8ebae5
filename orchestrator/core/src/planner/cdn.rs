//! The CDN's budgets: how many streams the planner may have the CDN feed, for the whole cell and
//! for single regions.
//!
//! Budgets count whole streams: the rendition with the highest rate, and the default tracks beside
//! it. A root of one tree counts with the cost of that tree. A bridge counts nowhere: it makes its
//! segments from parts, and reads from the CDN only what it lacks, as every peer does.
//!
//! Budgets limit plans, not viewers: the CDN feeds every peer that has no parent, whatever the
//! budgets say. If a budget has been exceeded for [`MAX_EXCEEDED`], the planner reduces the roots, the
//! weakest of each tree first. Such a root moves to a parent if there is one. Otherwise its peer
//! gets the lowest rendition, which costs the CDN less, and costs a parent less upload. If the
//! roots of the lowest rendition still exceed the budget, only the alarm remains.
//!
//! A peer keeps the lower rendition for at least [`MIN_LOWERED_TIME`]. It gets its own back when there is a
//! parent for it, or when the CDN has room with an eighth of the budget to spare. The old rendition
//! continues until data of the new one flows.

use core::time::Duration;
use std::collections::BTreeMap;

use espalier_protocol::{PeerRole, TrackIndex};

use super::node::{NodeRef, NodeSource, PeerRef, TreeKey};
use super::reasons::Reason;
use super::roots::{MAX_EXAMINED, MAX_MOVED};
use super::{Forest, Tree};
use crate::cell::summary::BudgetUse;
use crate::cell::view::ExceededBudget;
use crate::policy::Policy;

/// How long a budget may be exceeded before roots are moved. Newcomers find parents as soon as
/// others can serve them.
const MAX_EXCEEDED: Duration = Duration::from_secs(10);
/// The least time that a peer keeps the lowest rendition.
const MIN_LOWERED_TIME: Duration = Duration::from_secs(60);
/// The pause between two attempts to give a peer its rendition back.
const PAUSE: Duration = Duration::from_millis(250);

/// One of the CDN's budgets, and what its roots cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Budget {
    /// The region; `None` for the whole cell.
    region: Option<u16>,
    /// The limit, in whole streams.
    most: u32,
    /// The cost of all its roots, in wire bit/s.
    fed: u64,
    /// Whether it was exceeded when [`Forest::crossings`] was last called.
    alarmed: bool,
}

impl Budget {
    /// Whether the budget is exceeded, given the cost of a whole stream in wire bit/s.
    fn is_exceeded(&self, stream: u64) -> bool {
        self.fed > self.limit(stream)
    }

    fn limit(&self, stream: u64) -> u64 {
        stream.saturating_mul(u64::from(self.most))
    }

    fn exceeded(&self, stream: u64) -> ExceededBudget {
        ExceededBudget {
            region: self.region,
            roots: u32::try_from(self.fed.div_ceil(stream)).unwrap_or(u32::MAX),
            limit: self.most,
        }
    }
}

/// A peer that gets a lower rendition than it wants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lowered {
    /// The rendition that it gets instead.
    pub(crate) to: TrackIndex,
    pub(crate) since: Duration,
}

/// Returns the policy's budgets, ordered by region and without any roots.
pub(super) fn budgets(policy: &Policy) -> Vec<Budget> {
    let whole = policy.max_planned_roots().map(|most| (None, most));
    let regional = policy.cdn_budgets().iter().map(|budget| (Some(budget.region), budget.roots));
    let budget = |(region, most)| Budget { region, most, fed: 0, alarmed: false };
    whole.into_iter().chain(regional).map(budget).collect()
}

impl Forest {
    /// The indices of the budgets that the node counts against when it is a root.
    fn budgets_of(&self, node: NodeRef) -> impl Iterator<Item = usize> + use<> {
        let place = |region| {
            let budgets = &self.budgets;
            budgets.binary_search_by_key(&region, |budget| budget.region)
        };
        let places = if self.budgets.is_empty() {
            [None, None]
        } else {
            let region = self.peer(self.node(node).peer).profile.locality.region;
            [place(None).ok(), place(Some(region)).ok()]
        };
        places.into_iter().flatten()
    }

    /// What a node costs the CDN. The reserve on uplinks does not count.
    fn cdn_cost(&self, tree: &Tree) -> u64 {
        self.policy.stripe_cost(tree.rate_bps)
    }

    /// The cost of a whole stream in wire bit/s: the rendition with the highest rate, and the
    /// default tracks beside it.
    pub(super) fn stream_cost(&self) -> u64 {
        let renditions = self.trees().filter(|tree| tree.rendition);
        let most_expensive = renditions
            .max_by_key(|tree| (tree.rate_bps, tree.key.track))
            .map(|tree| tree.key.track);
        let counts = |tree: &&Tree| match tree.rendition {
            true => Some(tree.key.track) == most_expensive,
            false => tree.default,
        };
        let costs = self.trees().filter(counts).map(|tree| self.cdn_cost(tree));
        costs.fold(0, u64::saturating_add).max(1)
    }

    /// Adds a root to its budgets, or removes it from them. A bridge is only counted in its tree.
    pub(super) fn count_root(&mut self, node: NodeRef, added: bool) {
        if self.is_bridge(node) {
            let tree = self.node(node).tree;
            let bridges = &mut self.tree_mut(tree).bridge_count;
            *bridges = if added { *bridges + 1 } else { *bridges - 1 };
            return;
        }
        let cost = self.cdn_cost(self.tree_of(node));
        for place in self.budgets_of(node) {
            let fed = &mut self.budgets[place].fed;
            *fed = if added { *fed + cost } else { *fed - cost };
        }
    }

    /// Adds all roots of a peer to their budgets, or removes them, because the peer changes its
    /// region or becomes or ceases to be a bridge.
    pub(super) fn count_roots_of(&mut self, peer: PeerRef, added: bool) {
        let roots = self.nodes_of(peer).filter(|node| self.node(*node).source() == NodeSource::Cdn);
        for node in roots.collect::<Vec<_>>() {
            self.count_root(node, added);
        }
    }

    /// Rebuilds the budgets after the policy or the costs changed.
    pub(super) fn recount_roots(&mut self) {
        let before = core::mem::replace(&mut self.budgets, budgets(&self.policy));
        for budget in &mut self.budgets {
            let known = before.iter().find(|known| known.region == budget.region);
            budget.alarmed = known.is_some_and(|known| known.alarmed);
        }
        if self.budgets.is_empty() {
            return;
        }
        for tree in self.tree_indices() {
            let fed = self.roots(tree).filter(|root| !self.is_bridge(*root));
            for root in fed.collect::<Vec<_>>() {
                self.count_root(root, true);
            }
        }
    }

    /// Whether the budgets allow the node as an additional root, with this many eighths of them to
    /// spare.
    pub(super) fn has_cdn_room(&self, node: NodeRef, eighths: u64) -> bool {
        let mut budgets = self.budgets_of(node).peekable();
        if budgets.peek().is_none() {
            return true;
        }
        let (cost, stream) = (self.cdn_cost(self.tree_of(node)), self.stream_cost());
        budgets.all(|place| {
            let budget = self.budgets[place];
            let limit = budget.limit(stream);
            budget.fed.saturating_add(cost) <= limit - limit / 8 * eighths
        })
    }

    /// Whether the root belongs to an exceeded budget. For each peer that is changing renditions,
    /// one stream is deducted, because its old root remains only until the new rendition flows.
    pub(super) fn is_too_much(&self, root: NodeRef, stream: u64) -> bool {
        let on_the_way = u64::from(super::node::count(self.changing_rendition.len()));
        let left = stream.saturating_mul(on_the_way);
        let mut budgets = self.budgets_of(root).map(|place| self.budgets[place]);
        budgets.any(|budget| budget.fed.saturating_sub(left) > budget.limit(stream))
    }

    /// Whether a budget has been exceeded for so long that roots must be moved.
    pub(super) fn has_to_shed(&mut self, now: Duration) -> bool {
        if self.budgets.is_empty() {
            return false;
        }
        let stream = self.stream_cost();
        if !self.budgets.iter().any(|budget| budget.is_exceeded(stream)) {
            self.over_since = None;
            return false;
        }
        now >= *self.over_since.get_or_insert(now) + MAX_EXCEEDED
    }

    /// Moves some roots of exceeded budgets to parents, or gives their peers the lowest rendition.
    pub(super) fn shed_roots(&mut self, tree: u8, now: Duration) {
        let from = self.tree(tree).shed_cursor.get();
        let Some(from) = from.or_else(|| self.roots(tree).next()) else {
            return;
        };
        let turn: Vec<_> = self.roots_from(from).take(MAX_EXAMINED).collect();
        let next = self.roots_from(from).nth(MAX_EXAMINED);
        self.tree_mut(tree).shed_cursor = next.into();
        let stream = self.stream_cost();
        let mut shed = 0;
        for root in turn {
            let is_fed = self.node(root).source() == NodeSource::Cdn && !self.is_bridge(root);
            let stays = !is_fed || !self.is_too_much(root, stream);
            if shed < MAX_MOVED && !stays && self.is_movable(root, now) {
                shed += usize::from(self.shed_root(root, now));
            }
        }
    }

    fn shed_root(&mut self, root: NodeRef, now: Duration) -> bool {
        self.reason = Reason::Budget;
        match self.find_slot(root) {
            Some(parent) => {
                self.move_to(root, NodeSource::Parent(parent), false, now);
                true
            }
            None => self.lower(root, now),
        }
    }

    /// Gives the root's peer the lowest rendition instead of the one that it wants. Returns whether
    /// it did: peers with children here, relays and helpers keep their rendition.
    fn lower(&mut self, root: NodeRef, now: Duration) -> bool {
        let record = self.node(root);
        let (peer, tree) = (record.peer, self.tree(record.tree));
        let track = tree.key.track.whole();
        let whole = self.find_tree(TreeKey { track, ..tree.key });
        let is_rendition = whole.is_some_and(|tree| tree.rendition);
        let known = self.peer(peer);
        let serves = record.carried() > 0 || known.role == PeerRole::Relay;
        // A helper does not watch this track. It is in this tree to reduce the number of roots. A
        // bridge does the same in another tree.
        let helps = self.helps_with(peer) == Some(tree.key.track) || self.acts_as_bridge(peer);
        let serves = serves || helps;
        let lowest = self.lowest_rendition();
        let lowest = lowest.filter(|lowest| is_rendition && *lowest != track);
        let Some(to) = lowest.filter(|_| !serves && !self.lowered.contains_key(&peer)) else {
            return false;
        };
        self.set_lowered(peer, Some(Lowered { to, since: now }));
        self.changing_rendition.insert(peer);
        self.update_trees(peer, now);
        true
    }

    fn lowest_rendition(&self) -> Option<TrackIndex> {
        let renditions = self.trees().filter(|tree| tree.rendition);
        let lowest = renditions.min_by_key(|tree| (tree.rate_bps, tree.key));
        lowest.map(|tree| tree.key.track)
    }

    pub(super) fn set_lowered(&mut self, peer: PeerRef, lowered: Option<Lowered>) {
        let before = match lowered {
            Some(lowered) => self.lowered.insert(peer, lowered),
            None if self.lowered.is_empty() => None,
            None => self.lowered.remove(&peer),
        };
        if let Some(before) = before {
            self.lowered_since.remove(&(before.since, peer));
        }
        if let Some(lowered) = lowered {
            self.lowered_since.insert((lowered.since, peer));
        }
        if before.map(|before| before.to) != lowered.map(|lowered| lowered.to) {
            let id = self.peer(peer).id;
            self.changes.offers.push(id);
        }
    }

    /// The rendition that the peer gets instead of the one that it wants.
    pub(crate) fn lowered_to(&self, peer: PeerRef) -> Option<TrackIndex> {
        self.lowered.get(&peer).map(|lowered| lowered.to)
    }

    /// Gives the peer that has waited longest its rendition back, if that exceeds no budget.
    pub(super) fn raise_rendition(&mut self, now: Duration) {
        let Some((since, peer)) = self.lowered_since.first().copied() else {
            return;
        };
        if now < since + MIN_LOWERED_TIME || now < self.next_rise {
            return;
        }
        self.next_rise = now + PAUSE;
        let lowered = self.lowered.remove(&peer);
        let joined = self.joins_wanted(peer, now);
        self.lowered.extend(lowered.map(|lowered| (peer, lowered)));
        if joined {
            self.set_lowered(peer, None);
            self.changing_rendition.insert(peer);
            self.update_trees(peer, now);
        } else {
            // There is no room for it, so it goes to the end of the queue.
            let again = lowered.map(|lowered| Lowered { since: now, ..lowered });
            self.set_lowered(peer, again);
        }
    }

    /// Joins all trees of what the peer wants. If there is no room in one of them, it joins none.
    fn joins_wanted(&mut self, peer: PeerRef, now: Duration) -> bool {
        self.reason = Reason::Joined;
        let missing =
            self.wanted(peer).into_iter().filter(|tree| self.node_in(peer, *tree).is_none());
        let mut joined = Vec::new();
        for tree in missing.collect::<Vec<_>>() {
            let node = self.add_node(peer, tree);
            let slot = self.find_slot(node);
            if slot.is_none() && !self.has_cdn_room(node, 1) {
                self.drop_node(node);
                for node in joined {
                    self.remove_node(node, now);
                }
                return false;
            }
            self.take_slot(node, slot, now);
            joined.push(node);
        }
        true
    }

    /// Whether the peer keeps its old rendition because data of the new one does not flow yet.
    pub(super) fn keeps_the_old(&self, peer: PeerRef, wanted: &[u8]) -> bool {
        let cold = |tree: &u8| {
            let node = self.node_in(peer, *tree);
            node.is_some_and(|node| !self.node(node).has_data())
        };
        self.changing_rendition.contains(&peer) && wanted.iter().any(cold)
    }

    /// Ends the changes of rendition for which the new data flows.
    pub(super) fn end_switches(&mut self, now: Duration) {
        for peer in core::mem::take(&mut self.received_new_rendition) {
            if self.changing_rendition.contains(&peer)
                && !self.keeps_the_old(peer, &self.wanted(peer))
            {
                self.changing_rendition.remove(&peer);
                self.update_trees(peer, now);
            }
        }
    }

    /// Returns the number of peers that get a lower rendition than they want.
    pub(crate) fn lowered_count(&self) -> usize {
        self.lowered.len()
    }

    /// Returns the budgets that are exceeded now.
    pub(crate) fn exceeded_budgets(&self) -> Vec<ExceededBudget> {
        let stream = self.stream_cost();
        let exceeded = self.budgets.iter().filter(|budget| budget.is_exceeded(stream));
        exceeded.map(|budget| budget.exceeded(stream)).collect()
    }

    /// Returns how much of each budget is used.
    pub(crate) fn budget_uses(&self) -> Vec<BudgetUse> {
        if self.budgets.is_empty() {
            return Vec::new();
        }
        let mut by_region: BTreeMap<Option<u16>, u32> = BTreeMap::new();
        for (_, peer) in self.peers() {
            for region in [None, Some(self.peer(peer).profile.locality.region)] {
                *by_region.entry(region).or_default() += 1;
            }
        }
        let stream = self.stream_cost();
        let used = |budget: &Budget| BudgetUse {
            region: budget.region,
            peers: by_region.get(&budget.region).copied().unwrap_or(0),
            fed_permille: budget.fed.saturating_mul(1000).div_ceil(stream),
            limit: budget.most,
        };
        self.budgets.iter().map(used).collect()
    }

    /// Returns the budgets that became exceeded, or stopped being exceeded, since the last call.
    pub(crate) fn crossings(&mut self) -> Vec<ExceededBudget> {
        if self.budgets.is_empty() {
            return Vec::new();
        }
        let stream = self.stream_cost();
        let mut crossed = Vec::new();
        for budget in &mut self.budgets {
            let over = budget.is_exceeded(stream);
            if core::mem::replace(&mut budget.alarmed, over) != over {
                crossed.push(budget.exceeded(stream));
            }
        }
        crossed
    }

    /// Returns all inconsistencies in the budgets and in the list of peers with a lower rendition.
    pub(crate) fn budget_findings(&self) -> Vec<String> {
        let mut findings = Vec::new();
        if self.lowered.len() != self.lowered_since.len() {
            findings
                .push("the two lists of peers with a lower rendition differ in length".to_owned());
        }
        for budget in &self.budgets {
            let here = |root: &NodeRef| {
                let peer = self.peer(self.node(*root).peer);
                budget.region.is_none_or(|region| peer.profile.locality.region == region)
            };
            let roots = self
                .tree_indices()
                .flat_map(|slot| self.roots(slot))
                .filter(|root| !self.is_bridge(*root));
            let fed: u64 = roots.filter(here).map(|root| self.cdn_cost(self.tree_of(root))).sum();
            if fed != budget.fed {
                let (region, stored) = (budget.region, budget.fed);
                findings.push(format!("budget of {region:?}: {stored} bit/s stored, {fed} actual"));
            }
        }
        for (id, peer) in self.peers() {
            let lowered = self.lowered.get(&peer);
            let listed = lowered.is_some_and(|one| self.lowered_since.contains(&(one.since, peer)));
            if lowered.is_some() != listed {
                findings.push(format!("{id} has a lower rendition but does not wait for its own"));
            }
            let is_missing = |tree: &u8| self.node_in(peer, *tree).is_none();
            if self.wanted(peer).iter().any(is_missing) {
                findings.push(format!("{id} is not in the tree of a track that it should get"));
            }
        }
        findings
    }
}
