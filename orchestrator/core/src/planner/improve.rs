//! Planned moves that make trees shallower, a few at a time.
//!
//! In a burst of joins no peer has data yet, so subtrees end up below each other as their members
//! become able to serve. Later, nodes of the deepest level move to slots further up, alone or with
//! a whole subtree around them:
//!
//! - There are at most two moves per second, and only in a tree that is at rest.
//! - A move starts at the deepest level. It must gain two levels, unless all nodes of that level
//!   can move up. So every move is a step towards a shallower tree, and the moves come to an end.
//! - Every move is make-before-break, and the moved node is then left alone for a while.
//!
//! A large tree is never at rest, and one move at a time would be too slow for it. There, each
//! viewer-hour earns as many planned moves as the policy allows. Successors that take over use some
//! of them. The rest is spent on three improvements in turn:
//!
//! - The subtree around one of the deepest leaves moves up if it gains two levels.
//! - A strong idle node changes places with a leaf further up that can have at most one child.
//! - The best idle node takes over the position and the children of a weak or young node high in
//!   the tree.

use core::time::Duration;

use super::Forest;
use super::index::{DISTRUSTED, FIRST_IDLE, LAST_IDLE, LEAF, SERVES_OTHER_STRIPE, STRONG_RESERVED};
use super::node::{Flags, NodeRef, NodeSource};
use super::proximity::{areas_of, region_of};
use super::reasons::Reason;

/// The least time between two moves in a tree.
pub(super) const INTERVAL: Duration = Duration::from_millis(500);
/// How long no node may have lost its source before the tree is improved. Repairs go first.
const CALM: Duration = Duration::from_secs(5);
/// How long a node stays where it is after it moved up.
const REST: Duration = Duration::from_secs(5);
/// How many nodes of the deepest level one event examines, and how many slots for each of them.
const MAX_EXAMINED: usize = 4;
const MAX_SLOTS: usize = 32;
/// One planned move, in units of the credit.
pub(super) const MOVE: i64 = 1_000_000;
/// How many nodes one event samples to find a weak one.
const MAX_SAMPLED: u32 = 3;
/// The longest pause after attempts that changed nothing, in events.
const LONGEST_PAUSE: u32 = 32;
/// How much credit can be saved, in milliseconds, and how many moves at least: enough to replace a
/// node with eight children.
const MAX_SAVED_MS: i64 = 5_000;
const MIN_SAVED: i64 = 10;
/// The least rank of a replacement, in quarters of the current node's rank.
const BETTER: u64 = 6;
/// A level with more nodes than this is not emptied one by one.
const FEW: u32 = 8;

impl Forest {
    /// Moves one of the deepest nodes of each tree up, if that is worth a move.
    pub(crate) fn improve(&mut self, now: Duration) {
        self.reason = Reason::Shallower;
        for tree in self.tree_indices() {
            if self.tree(tree).is_large() {
                if !(self.is_urgent && self.tree(tree).is_busy()) {
                    self.improve_large(tree, now);
                }
                continue;
            }
            if !self.is_at_rest(tree, now) {
                continue;
            }
            let is_new = self.is_new(tree);
            let has_settled_roots = self.has_settled_roots(tree, now);
            let may_rearrange = has_settled_roots || self.plans_roots(tree);
            if is_new && may_rearrange && self.rearrange(tree, now) || !has_settled_roots {
                continue;
            }
            let is_uneven = self.tree(tree).is_uneven();
            let rise = is_uneven.then(|| self.find_rise(tree, now)).flatten();
            if let Some((node, slot)) = rise {
                self.move_to(node, NodeSource::Parent(slot), false, now);
                self.hold(node, now + REST);
                self.note_moved(node);
                self.tree_mut(tree).improved_at = now;
            } else if !is_new {
                self.rearrange(tree, now);
            }
        }
    }

    /// Deducts planned moves from the tree's credit.
    pub(super) fn spend(&mut self, tree: u8, moves: i64) {
        self.tree_mut(tree).credit -= moves * MOVE;
    }

    fn improve_large(&mut self, tree: u8, now: Duration) {
        let per_hour = i64::from(self.policy.max_planned_moves_per_viewer_hour());
        let record = self.tree_mut(tree);
        let passed = now.saturating_sub(record.credited).as_millis();
        if passed > 0 {
            record.credited = now;
            let each = i64::from(record.members) * per_hour * MOVE / 3_600_000;
            let passed = i64::try_from(passed).unwrap_or(i64::MAX).min(60_000);
            let saved = (MAX_SAVED_MS * each).max(MIN_SAVED * MOVE);
            record.credit = (record.credit + passed * each).clamp(-60_000 * each, saved);
        }
        if record.credit < 2 * MOVE {
            return;
        }
        if record.improve_in > 0 {
            record.improve_in -= 1;
            return;
        }
        record.turn = record.turn.wrapping_add(1);
        let before = record.credit;
        match record.turn % 4 {
            0 => self.raise_a_branch(tree, now),
            1 => self.exchange_a_leaf(tree, now),
            _ => self.replace_a_weak_one(tree, now),
        }
        let record = self.tree_mut(tree);
        record.improve_pause = match record.credit < before {
            true => 0,
            false => (record.improve_pause + 1).min(LONGEST_PAUSE).min(record.members / 64),
        };
        record.improve_in = record.improve_pause;
    }

    /// Samples a few nodes, at each depth equally often. If the best idle node ranks much higher
    /// than one of them, it takes over that node's position and children.
    fn replace_a_weak_one(&mut self, tree: u8, now: Duration) {
        let above = self.tree(tree).high().unwrap_or(1).max(1);
        for _ in 0..MAX_SAMPLED.min(above) {
            let turn = self.tree(tree).turn;
            self.tree_mut(tree).turn = turn.wrapping_add(4);
            let Some(weak) = self.sample(tree, 1 + turn / 4 % above, turn) else {
                return;
            };
            let record = self.node(weak);
            let idle = record.children == 0 && record.depth > 1;
            if idle || self.is_bridge(weak) || !self.is_movable(weak, now) {
                continue;
            }
            if let Some(strong) = self.best_for_place(weak, now) {
                let moves = i64::from(self.node(weak).children) + 2;
                if self.replace(weak, strong, now) {
                    self.spend(tree, moves);
                    return;
                }
            }
        }
    }

    /// Returns a node of this depth below the next root, or the last node on the way if the path
    /// ends earlier.
    fn sample(&mut self, tree: u8, depth: u32, lot: u32) -> Option<NodeRef> {
        let root = self.tree(tree).sample_cursor.get().or_else(|| self.roots(tree).next())?;
        let next = self.roots_from(root).nth(1);
        self.tree_mut(tree).sample_cursor = next.into();
        let mut lot = lot.wrapping_mul(0x9e37_79b9);
        let mut at = root;
        for _ in 1..depth {
            let children = self.node(at).children;
            if children == 0 {
                break;
            }
            let pick = lot >> 16;
            lot = lot.wrapping_mul(0x85eb_ca6b).wrapping_add(1);
            let pick = pick as usize % usize::from(children);
            at = self.children(at).nth(pick).unwrap_or(at);
        }
        Some(at)
    }

    /// The best node in the region to replace this one: it has no children, is deeper, and ranks
    /// much higher.
    fn best_for_place(&self, weak: NodeRef, now: Duration) -> Option<NodeRef> {
        let record = self.node(weak);
        let tree = self.tree(record.tree);
        let region = region_of(record.area());
        let least = self.rank_for_high(weak) * BETTER / 4;
        let next = |node: &NodeRef| self.node(*node).next_listed.get();
        let fits = |node: &NodeRef| {
            let strong = self.node(*node);
            strong.children == 0
                && strong.capacity >= record.children
                && self.rank_for_high(*node) > least
                && self.may_rise(*node, now)
        };
        let mut best: Option<(u64, NodeRef)> = None;
        for depth in record.depth() + 1..=tree.deepest() {
            for area in areas_of(region) {
                let present = tree.index.classes(area, depth);
                let classes = (super::index::idle_class(record.children)..=LAST_IDLE)
                    .chain([STRONG_RESERVED]);
                for class in classes.filter(|class| present & 1 << class != 0) {
                    let first = tree.index.first(area, depth, class);
                    let found = core::iter::successors(first, next).take(2).find(fits);
                    if let Some(found) = found {
                        let rank = self.rank_for_high(found);
                        if best.is_none_or(|(other, _)| rank > other) {
                            best = Some((rank, found));
                        }
                    }
                }
            }
        }
        best.map(|(_, node)| node)
    }

    /// Makes an idle node take over another node's position and children, while the other node
    /// takes the idle node's old position. Only these two change their depth. Returns whether this
    /// was possible.
    fn replace(&mut self, weak: NodeRef, strong: NodeRef, now: Duration) -> bool {
        let Some(below) = self.node(strong).parent() else {
            return false;
        };
        let place = self.node(weak).source();
        let children: Vec<_> = self.children(weak).collect();
        let fit = self.node(strong).carried() == 0
            && self.node(weak).leaving == 0
            && self.node(below).serves()
            && self.node(below).peer != self.node(weak).peer
            && self.may_meet(below, weak)
            && self.is_clear_of(below, weak)
            && match place {
                NodeSource::None => false,
                NodeSource::Cdn => true,
                NodeSource::Parent(above) => {
                    self.node(above).serves()
                        && self.node(above).peer != self.node(strong).peer
                        && self.may_meet(above, strong)
                }
            }
            && children.iter().all(|child| {
                self.node(*child).peer != self.node(strong).peer
                    && self.may_meet(*child, strong)
                    && self.is_movable(*child, now)
            });
        if !fit {
            return false;
        }
        while let Some(protected) = self.node(strong).protects.get() {
            self.release_successor(protected);
        }
        self.leave_for_another(strong, true);
        self.leave_for_another(weak, true);
        self.set_source(strong, place);
        for child in &children {
            self.leave_for_another(*child, false);
            self.set_source(*child, NodeSource::Parent(strong));
        }
        self.set_source(weak, NodeSource::Parent(below));
        for node in [strong, weak].iter().chain(&children) {
            self.set_deadline(*node, Some(now + super::moves::MOVE_TIMEOUT));
        }
        self.hold(strong, now + REST);
        self.hold(weak, now + REST);
        true
    }

    /// Moves the largest subtree with one of the deepest leaves that can gain two levels.
    fn raise_a_branch(&mut self, tree: u8, now: Duration) {
        let record = self.tree(tree);
        let (deepest, shallowest) = (record.deepest(), record.shallowest_open());
        let Some(least) = shallowest.map(|slot| slot + 3) else {
            return;
        };
        for leaf in self.some_leaves(tree, deepest) {
            let gains =
                |node: &NodeRef| self.node(*node).depth() >= least && self.may_rise(*node, now);
            let Some(top) = self.upwards(leaf).filter(gains).last() else {
                continue;
            };
            let slot = self.find_slot(top);
            // No node moves below a node that is moving, held or being repaired.
            let fits = |slot: &NodeRef| {
                self.node(*slot).depth() + 3 <= self.node(top).depth()
                    && self.upwards(*slot).all(|above| self.is_movable(above, now))
            };
            if let Some(slot) = slot.filter(fits) {
                self.move_to(top, NodeSource::Parent(slot), false, now);
                self.hold(top, now + REST);
                self.spend(tree, 1);
                return;
            }
        }
    }

    /// Makes a strong idle node change places with a leaf further up that can have at most one
    /// child.
    fn exchange_a_leaf(&mut self, tree: u8, now: Duration) {
        let regions = self.tree(tree).index.region_count();
        let turn = u8::try_from(self.tree(tree).turn / 4 % 256).unwrap_or(0);
        let region = turn % regions.max(1);
        let Some((weak, depth)) = self.shallowest_leaf(tree, region, now) else {
            return;
        };
        // Children of the strong node must not end up deeper than most nodes already are.
        if depth + 2 > self.tree(tree).bulk() + 1 {
            return;
        }
        if let Some(strong) = self.strongest_below(tree, region, depth, now) {
            self.exchange(strong, weak, now);
            self.spend(tree, 2);
        }
    }

    fn shallowest_leaf(&self, tree: u8, region: u8, now: Duration) -> Option<(NodeRef, u32)> {
        let index = &self.tree(tree).index;
        let next = |node: &NodeRef| self.node(*node).next_listed.get();
        for depth in 2..=self.tree(tree).bulk() {
            for area in areas_of(region) {
                let mut weak = [LEAF, FIRST_IDLE]
                    .into_iter()
                    .flat_map(|class| {
                        core::iter::successors(index.first(area, depth, class), next)
                            .take(MAX_EXAMINED)
                    })
                    .filter(|node| self.node(*node).capacity <= 1);
                if let Some(node) = weak.find(|node| self.may_rise(*node, now)) {
                    return Some((node, depth));
                }
            }
        }
        None
    }

    fn strongest_below(&self, tree: u8, region: u8, depth: u32, now: Duration) -> Option<NodeRef> {
        let index = &self.tree(tree).index;
        let next = |node: &NodeRef| self.node(*node).next_listed.get();
        for class in (FIRST_IDLE + 3..=LAST_IDLE).rev() {
            for below in (depth + 1..=self.tree(tree).deepest()).rev() {
                for area in areas_of(region) {
                    let first = index.first(area, below, class);
                    let mut some = core::iter::successors(first, next).take(2);
                    let found = some.find(|node| self.may_rise(*node, now));
                    if found.is_some() {
                        return found;
                    }
                }
            }
        }
        None
    }

    /// Exchanges the positions of two nodes without children. The old parents serve them until they
    /// have moved.
    fn exchange(&mut self, strong: NodeRef, weak: NodeRef, now: Duration) {
        let (Some(above), Some(below)) = (self.node(weak).parent(), self.node(strong).parent())
        else {
            return;
        };
        let fit = above != below
            && self.node(above).serves()
            && self.node(below).serves()
            && self.may_meet(above, strong)
            && self.may_meet(below, weak)
            && self.node(above).peer != self.node(strong).peer
            && self.node(below).peer != self.node(weak).peer
            && above != strong
            && below != weak;
        if !fit {
            return;
        }
        for (node, parent) in [(strong, above), (weak, below)] {
            self.leave_for_another(node, true);
            self.set_source(node, NodeSource::Parent(parent));
            self.set_deadline(node, Some(now + super::moves::MOVE_TIMEOUT));
            self.hold(node, now + REST);
        }
    }

    fn is_at_rest(&self, tree: u8, now: Duration) -> bool {
        let tree = self.tree(tree);
        now >= tree.improved_at + INTERVAL && now >= tree.repaired_at + CALM
    }

    /// Whether no surplus root will soon move below another node.
    fn has_settled_roots(&self, tree: u8, now: Duration) -> bool {
        let is_replacing_a_root = self.is_replacing_a_root(tree);
        let tree = self.tree(tree);
        let gathered = is_replacing_a_root || tree.fed_count() <= tree.fed_target(&self.policy);
        gathered || now >= self.newest_root.1 + super::roots::SETTLED
    }

    /// Finds a node that can move up, and the slot for it.
    fn find_rise(&mut self, tree: u8, now: Duration) -> Option<(NodeRef, NodeRef)> {
        let deepest = self.tree(tree).deepest();
        let shallowest = self.tree(tree).shallowest_open()?;
        let gain = if self.can_be_emptied(tree, deepest) { 1 } else { 2 };
        for leaf in self.some_leaves(tree, deepest) {
            let subtree = self.best_cut(leaf, shallowest, now);
            for node in [subtree, Some(leaf)].into_iter().flatten() {
                if let Some(slot) = self.find_higher_slot(node, gain, now) {
                    return Some((node, slot));
                }
            }
        }
        None
    }

    /// Returns a few leaves of this depth.
    pub(super) fn some_leaves(&self, tree: u8, depth: u32) -> Vec<NodeRef> {
        let index = &self.tree(tree).index;
        let mut leaves = Vec::new();
        for area in index.areas() {
            for class in [LEAF, DISTRUSTED, SERVES_OTHER_STRIPE]
                .into_iter()
                .chain(FIRST_IDLE..=LAST_IDLE + 1)
            {
                let first = index.first(area, depth, class);
                let next = |node: &NodeRef| self.node(*node).next_listed.get();
                let room = MAX_EXAMINED - leaves.len();
                leaves.extend(core::iter::successors(first, next).take(room));
            }
        }
        leaves
    }

    /// Whether there are enough slots above the parents of the deepest level for all nodes of that
    /// level.
    fn can_be_emptied(&self, tree: u8, deepest: u32) -> bool {
        let nodes = self.tree(tree).depths()[deepest as usize];
        let slots = self.higher(tree, deepest - 1);
        let slots: u32 = slots.iter().map(|slot| self.reclaimable_slots(*slot)).sum();
        nodes <= FEW.min(slots)
    }

    /// Nodes above this depth that can take a child, the shallowest first.
    fn higher(&self, tree: u8, depth: u32) -> Vec<NodeRef> {
        let open = self.shallow_open(tree, 1, MAX_SLOTS);
        let fit = |node: &NodeRef| {
            let record = self.node(*node);
            record.depth() < depth && !record.flags.has(Flags::DISTRUSTED)
        };
        open.into_iter().filter(fit).collect()
    }

    /// Finds the best subtree around a leaf to move to a slot of this depth. It minimizes the
    /// greater of two depths: that of the moved subtree, and that of the path that remains.
    fn best_cut(&self, leaf: NodeRef, slot: u32, now: Duration) -> Option<NodeRef> {
        let way = self
            .upwards(leaf)
            .filter(|node| self.node(*node).depth() > slot + 1 && self.may_rise(*node, now));
        way.min_by_key(|node| {
            let depth = self.node(*node).depth();
            slot.saturating_add(self.height(*node)).max(depth - 1)
        })
    }

    fn may_rise(&self, node: NodeRef, now: Duration) -> bool {
        self.node(node).has_data() && self.is_movable(node, now) && !self.has_moved(node)
    }

    fn find_higher_slot(&mut self, node: NodeRef, gain: u32, now: Duration) -> Option<NodeRef> {
        let record = self.node(node);
        if !self.may_rise(node, now) || record.depth() <= gain + 1 {
            return None;
        }
        let consumer = record.flags.has(Flags::CANNOT_SERVE);
        let mut slots = self.higher(record.tree, record.depth() - gain);
        if consumer {
            slots.reverse();
        }
        let mut examined = 0;
        let found = slots.into_iter().find(|slot| {
            examined += 1;
            self.legal(*slot, node)
        });
        self.work.examined += examined;
        found
    }
}
