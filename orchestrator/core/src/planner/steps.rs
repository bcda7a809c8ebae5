//! Compares a tree with the [best one](super::best), and finds the moves that bring a node to its
//! level: to a free slot, or into that of a node that is too high and makes way.

use core::cmp::Reverse;

use super::improve::{MAX_EXAMINED, SLACK};
use super::place::FAR;
use super::records::{NodeRef, NodeSource};
use super::tree::{DEEPEST, TreeKey};
use super::{Forest, count};

/// A move must lower the mean depth by at least one in so many parts of a level.
const MIN_GAIN: u64 = 1_000;

/// Moves that are made together, each of a node to its new source.
pub(super) type Step = Vec<(NodeRef, NodeSource)>;

/// How a tree differs from the best one.
pub(super) struct Round {
    /// Whether each node has to go straight to its final parent.
    is_careful: bool,
    /// The nodes that should move, the one that gains most first.
    pub(super) misplaced: Vec<NodeRef>,
    /// The nodes that are too high, the one with the least merit first.
    too_high: Vec<NodeRef>,
}

impl Forest {
    /// The depth at which a child of this source is. A careful round counts on the source to reach
    /// its own level.
    fn depth_below(&self, source: NodeSource, is_careful: bool) -> u32 {
        let parent = source.parent().map(|parent| &self[parent]);
        1 + parent.map_or(0, |parent| if is_careful { parent.level } else { parent.depth })
    }

    /// Compares a tree with the best one. A move gains the levels that a node rises, times the size
    /// of a subtree on its level.
    pub(super) fn compare(&self, tree: TreeKey, is_careful: bool) -> Round {
        let (record, all) = (&self[tree], u64::from(self[tree].size()));
        let mut below = all;
        let mut sizes = vec![0];
        for level in &record.best.levels {
            sizes.push(MIN_GAIN * below / u64::from(level.members));
            below = below.saturating_sub(level.members.into());
        }
        let (mut misplaced, mut too_high) = (Vec::new(), Vec::new());
        for &node in record.members.iter().filter(|node| self.may_make_move(**node)) {
            let (level, depth) =
                (self[node].level, self.depth_below(self[node].source, is_careful));
            if depth < level && self[node].depth > 1 {
                too_high.push(node);
            }
            let rises =
                if is_careful { u32::from(depth != level) } else { depth.saturating_sub(level) };
            let gain = sizes.get(level as usize).map_or(0, |size| size * u64::from(rises));
            let is_near_enough =
                || self.is_fed_in_office(node) && self[node].depth <= record.best.depth() + SLACK;
            if gain >= all && !is_near_enough() && self.now >= self[node].retry_at {
                misplaced.push((Reverse((gain, self[node].merit)), node));
            }
        }
        misplaced.sort_unstable();
        too_high.sort_by_key(|node| (self[*node].merit, self[*node].children.len()));
        Round { is_careful, misplaced: misplaced.into_iter().map(|it| it.1).collect(), too_high }
    }

    pub(super) fn may_make_move(&self, node: NodeRef) -> bool {
        self[node].has_data && self[node].rests_until <= self.now && self.is_movable(node)
    }

    /// Finds the moves that bring a node to its level, or else as near to it as possible.
    pub(super) fn find_step(&self, round: &Round, node: NodeRef) -> Option<Step> {
        let (level, mut step) = (self[node].level, Step::new());
        if !self.may_make_move(node) {
            return None;
        }
        if level == 1 && self.may_become_root(node) {
            return Some(vec![(node, NodeSource::Cdn)]);
        }
        let deepest = if round.is_careful { level } else { self[node].depth - 1 };
        (level.max(2)..=deepest).any(|depth| self.extend_step(round, node, Some(depth), &mut step));
        (!step.is_empty()).then_some(step)
    }

    /// Whether the best tree has more roots, or one of the roots can move below the node.
    fn may_become_root(&self, node: NodeRef) -> bool {
        let tree = self.tree_of(node);
        // With stripes, an idle peer looks stronger than an equal root, because its whole upload is free in
        // each tree. In an office, where offers are believed, peers would take turns as the root.
        let strength = |it: NodeRef| {
            u128::from(self.expected_upload(self[it].peer)) * u128::from(self.merit(it, 1))
        };
        let is_replaceable = |root: NodeRef| {
            self.policy.stripes() == 1
                || !self.is_in_office(self[root].peer)
                || self.capacity(root) == 0
                || self.peer_of(root).distrusted
                || strength(root) * 5 < strength(node) * 4
        };
        // Without a slot for the root, the node would only go back below it.
        let has_slot = |root: NodeRef| {
            tree.open().any(|it| self.is_within(it, node) || !self.is_within(it, root))
        };
        let makes_way = |root: NodeRef| {
            self[root].level > 1
                && is_replaceable(root)
                && self.is_movable(root)
                && self.may_feed(node, root)
                && self.is_strong_enough(node, root)
                && has_slot(root)
        };
        self.serves(node)
            && self.has_cdn_room(node, 0)
            && (tree.fed_count() + count(tree.lists.bridges.len()) < tree.best.roots()
                || tree.roots().take(MAX_EXAMINED).any(makes_way))
    }

    /// Adds the move of a node to a step, and the moves of those that make way for it. The node
    /// goes to this depth, or to the best free slot. Returns whether that is possible.
    fn extend_step(
        &self,
        round: &Round,
        node: NodeRef,
        depth: Option<u32>,
        step: &mut Step,
    ) -> bool {
        let is_clear = |(_, to): &(NodeRef, NodeSource)| {
            to.parent().is_none_or(|to| self.is_clear_of(to, node))
        };
        if !step.iter().all(is_clear) {
            return false;
        }
        // Only the first node may get others below it, if it rises. So there is no cycle.
        let rises = |(at, (mover, to)): &(usize, &(NodeRef, NodeSource))| {
            *at == 0 && self.depth_below(*to, false) <= self[*mover].depth
        };
        let movers: Vec<_> =
            step.iter().enumerate().filter(|it| !rises(it)).map(|(_, it)| it.0).collect();
        let accepts = |parent: NodeRef| {
            let below = self.depth_below(NodeSource::Parent(parent), round.is_careful);
            depth.is_none_or(|depth| below == depth)
                && movers.iter().all(|mover| self.is_clear_of(parent, *mover))
        };
        let deepest = self.deepest_parent(node);
        let may_take = |parent: NodeRef| {
            accepts(parent)
                && self[parent].depth <= deepest
                && self.serves(parent)
                && self.may_move_below(parent, node)
        };
        let depths = depth.filter(|_| !round.is_careful).map_or(1..=DEEPEST, |it| it - 1..=it - 1);
        let has_room = |it| accepts(it) && !self.is_nearly_full(it);
        let vacated =
            || step.first().and_then(|(first, _)| self[*first].parent()).filter(|it| may_take(*it));
        if let Some(parent) = self.find_slot_among(node, depths, &has_room).or_else(vacated) {
            step.push((node, NodeSource::Parent(parent)));
            return true;
        }
        if step.len() >= if round.is_careful { 2 } else { 1 } {
            return false;
        }
        // The node takes over the branches below the other one, so that they keep their depth.
        let handed_over = |other: NodeRef| {
            let children = self[other].children.iter().copied();
            children.filter(|child| !round.is_careful && !self[*child].children.is_empty())
        };
        let others =
            round.too_high.iter().filter_map(|other| Some((*other, self[*other].parent()?)));
        let others = others.filter(|(other, parent)| {
            (round.is_careful || self[*other].merit * 5 < self[node].merit * 4)
                && *other != node
                && may_take(*parent)
                && self.may_make_move(*other)
                && step.iter().all(|(mover, _)| mover != other)
                && count(handed_over(*other).count())
                    <= self.slots(node).min(self.guest_slots(node))
                && handed_over(*other)
                    .all(|it| self.is_movable(it) && self.may_move_below(node, it))
        });
        let mut others: Vec<_> = others.take(MAX_EXAMINED).collect();
        others.sort_by_key(|(_, parent)| self.distance(*parent, node) >= FAR);
        for (other, parent) in others.into_iter().take(MAX_EXAMINED / 2) {
            let before = step.len();
            step.push((node, NodeSource::Parent(parent)));
            if self.extend_step(round, other, round.is_careful.then_some(self[other].level), step) {
                step.extend(handed_over(other).map(|child| (child, NodeSource::Parent(node))));
                let below = step.iter().filter(|(_, to)| to.parent() == Some(node));
                if round.is_careful || count(below.count()) <= self.slots(node) {
                    return true;
                }
            }
            step.truncate(before);
        }
        false
    }
}
