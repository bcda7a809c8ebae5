//! Successors: each node with children has a node outside its subtree that takes over when it
//! leaves, with slots reserved for the children.
//!
//! The best successor is an old idle node with enough capacity, because its whole budget is free.
//! The second choice is a node with children and free slots. A reservation never keeps a child out:
//! its slots are released if the tree would otherwise grow deeper or need another root. Each event
//! looks for successors for a few of the nodes that have none. Until then, the standby of their
//! children is the CDN.

use core::ops::RangeInclusive;

use super::Forest;
use super::index::{
    DEPTHS, Index, LAST_IDLE, PARTLY_USED, RESERVED, SERVES_OTHER_STRIPE, STRONG, STRONG_RESERVED,
    idle_class,
};
use super::node::{Flags, Node, NodeRef, OptionalNode};
use super::proximity::region_of;

/// How many candidates one search examines.
const MAX_EXAMINED: u32 = 96;
/// A node on the last of the high levels waits for a successor while more than one slot per this
/// many members is reserved.
const KEPT_FOR_THE_HIGH: u32 = 16;
/// The same for the nodes below that level.
const KEPT_FOR_THE_LOW: u32 = 32;
/// How many nodes of each list are examined, except of idle nodes.
const PER_LIST: usize = 4;
/// How many successors of other nodes one search examines.
const MAX_TAKEN: usize = 8;
/// How many unused records are skipped to find a node.
const MAX_SKIPPED: usize = 8;
/// How many nodes without a successor one event handles.
const MAX_PROTECTED: usize = 4;
/// The longest pause after searches that found no successor, in events.
const LONGEST_PAUSE: u32 = 256;
/// The longest pause while all nodes without a successor must wait. A new one in a high position
/// ends it.
const WAITING_PAUSE: u32 = 16;

impl Forest {
    /// Releases the node's successor and the slots that it reserves.
    pub(super) fn release_successor(&mut self, node: NodeRef) {
        let record = self.node_mut(node);
        let reserved = core::mem::take(&mut record.reserved_by_successor);
        let successor = core::mem::replace(&mut record.successor, OptionalNode::NONE);
        let Some(successor) = successor.get() else {
            return;
        };
        self.unlink_protected(successor, node);
        self.node_mut(successor).reserved_for_others -= reserved;
        let tree = self.node(node).tree;
        self.tree_mut(tree).reserved_for_others -= u32::from(reserved);
        self.standbys_changed(node);
        self.touched_by_node(successor);
        self.changed(node);
        self.edges_changed(successor);
        self.note_unprotected(node);
    }

    /// Uses up the slot that a successor reserves for a child that has switched to it. The slots of
    /// the other children stay reserved.
    pub(super) fn use_reservation(&mut self, left: NodeRef, successor: NodeRef) {
        let record = self.node_mut(left);
        if record.successor.get() == Some(successor) && record.reserved_by_successor > 0 {
            record.reserved_by_successor -= 1;
            self.node_mut(successor).reserved_for_others -= 1;
            let tree = self.node(successor).tree;
            self.tree_mut(tree).reserved_for_others -= 1;
            self.edges_changed(successor);
        }
    }

    pub(super) fn note_unprotected(&mut self, node: NodeRef) {
        let record = self.node_mut(node);
        let is_unprotected = record.successor == OptionalNode::NONE && record.children > 0;
        let was_unprotected = record.flags.has(Flags::UNPROTECTED);
        if is_unprotected == was_unprotected {
            return;
        }
        record.flags.set(Flags::UNPROTECTED, is_unprotected);
        let tree = record.tree;
        let high = is_unprotected && self.is_high(node);
        let tree = self.tree_mut(tree);
        if is_unprotected {
            tree.unprotected_count += 1;
            match high {
                true => {
                    tree.unprotected.push_front(node);
                    tree.waiting_in = 0;
                }
                false => tree.unprotected.push_back(node),
            }
        } else {
            tree.unprotected_count -= 1;
        }
    }

    fn standbys_changed(&mut self, node: NodeRef) {
        let mut next = self.node(node).first_child.get();
        while let Some(child) = next {
            next = self.node(child).next_sibling.get();
            self.touched_by_node(child);
        }
    }

    /// Makes sure that a slot is reserved for each child, or releases the successor if it has too
    /// few.
    pub(super) fn fit_reservation(&mut self, node: NodeRef) {
        let record = self.node(node);
        let (need, reserved) = (record.children, record.reserved_by_successor);
        if let Some(successor) = record.successor.get() {
            let more = need.saturating_sub(reserved);
            if need == 0 || self.free(successor) < u32::from(more) {
                self.release_successor(node);
            } else {
                // The successor accepts links from the children, so its assignment changes with
                // them.
                self.touched_by_node(successor);
                if more > 0 {
                    self.node_mut(node).reserved_by_successor = need;
                    self.node_mut(successor).reserved_for_others += more;
                    let tree = self.node(node).tree;
                    self.tree_mut(tree).reserved_for_others += u32::from(more);
                    self.edges_changed(successor);
                }
            }
        }
        self.note_unprotected(node);
    }

    /// Releases successors that are now below the nodes that they protect, because their subtree
    /// has moved.
    pub(super) fn drop_captured_successors(&mut self, moved: NodeRef, parent: NodeRef) {
        let record = self.node(moved);
        if record.children == 0 && record.protects == OptionalNode::NONE {
            return;
        }
        let mut at = Some(parent);
        while let Some(node) = at {
            let record = self.node(node);
            at = record.parent();
            let successor = record.successor.get();
            if successor.is_some_and(|successor| self.is_within(successor, moved)) {
                self.release_successor(node);
            }
        }
    }

    /// Finds successors for a few of the nodes that need one.
    pub(crate) fn protect(&mut self) {
        for tree in self.tree_indices() {
            self.protect_in(tree);
        }
    }

    fn protect_in(&mut self, tree: u8) {
        if self.is_urgent && self.tree(tree).is_busy() {
            return;
        }
        let record = self.tree_mut(tree);
        if record.unprotected_count == 0 || record.protect_in > 0 {
            record.protect_in = record.protect_in.saturating_sub(1);
            return;
        }
        if record.waiting_in > 0 {
            record.waiting_in -= 1;
            return;
        }
        record.waiting_in = WAITING_PAUSE.min(record.members / 64);
        let waiting = record.unprotected.len();
        for _ in 0..waiting.min(MAX_PROTECTED) {
            let Some(node) = self.tree_mut(tree).unprotected.pop_front() else {
                return;
            };
            let record = self.node(node);
            if record.tree != tree || !record.flags.has(Flags::UNPROTECTED) {
                continue;
            }
            if self.must_wait(node) {
                self.tree_mut(tree).unprotected.push_back(node);
                continue;
            }
            let found = self.find_successor(node, false).or_else(|| self.take_from_below(node));
            let record = self.tree_mut(tree);
            record.waiting_in = 0;
            // If a search finds no successor for one node, there is hardly one for the next.
            record.protect_pause = match found {
                Some(_) => 0,
                None => (2 * record.protect_pause + 1).min(LONGEST_PAUSE).min(record.members / 64),
            };
            record.protect_in = record.protect_pause;
            match found {
                Some(successor) => self.appoint(node, successor),
                None => self.tree_mut(tree).unprotected.push_back(node),
            }
        }
    }

    /// Makes `successor` the successor of the node. It must have enough free slots.
    pub(super) fn appoint(&mut self, node: NodeRef, successor: NodeRef) {
        let record = self.node(node);
        // Also reserves free slots for children that the node may get later, so that these need no
        // new reservation.
        let spare = u32::from(record.capacity).min(self.free(successor));
        let need = u32::from(record.children).max(spare);
        let need = u16::try_from(need).unwrap_or(u16::MAX);
        let after = self.node_mut(successor);
        after.reserved_for_others += need;
        let tree = after.tree;
        let others = core::mem::replace(&mut after.protects, OptionalNode::to(node));
        let record = self.node_mut(node);
        record.successor = OptionalNode::to(successor);
        record.reserved_by_successor = need;
        record.next_protected = others;
        self.tree_mut(tree).reserved_for_others += u32::from(need);
        self.standbys_changed(node);
        self.touched_by_node(successor);
        self.changed(node);
        self.edges_changed(successor);
        self.note_unprotected(node);
    }

    /// Whether `successor` may take over all of the node's children with its free slots.
    pub(super) fn succeeds(&self, successor: NodeRef, node: NodeRef) -> bool {
        let need = u32::from(self.node(node).children);
        self.node(successor).free() >= need && self.could_succeed(successor, node)
    }

    /// The same, but the slots that it reserves for others count as free.
    fn could_succeed(&self, successor: NodeRef, node: NodeRef) -> bool {
        let after = self.node(successor);
        let room = u32::from(after.capacity).saturating_sub(after.carried());
        room >= u32::from(self.node(node).children) && self.might_succeed(successor, node)
    }

    /// The same, but it may have too few slots for all of the children.
    fn might_succeed(&self, successor: NodeRef, node: NodeRef) -> bool {
        let record = self.node(node);
        let after = self.node(successor);
        after.serves()
            && record.children > 0
            && !self.is_within(successor, node)
            && self
                .children(node)
                .all(|child| self.node(child).peer != after.peer && self.may_meet(child, successor))
    }

    /// Finds a successor: first among idle nodes, then among nodes with children. Of these it takes the
    /// deepest, because the shallow ones are the next newcomers' parents. It prefers a successor
    /// outside the subtree of the node's parent, which survives if both leave. With `use_reserved`,
    /// slots that are reserved for others count as free.
    pub(super) fn find_successor(&mut self, node: NodeRef, use_reserved: bool) -> Option<NodeRef> {
        let record = self.node(node);
        // The successor should be near the children, which can be in another region than the node.
        let nearest = record.first_child.get().unwrap_or(node);
        let own = region_of(self.node(nearest).area());
        let mut search =
            SuccessorSearch { node, parent: record.parent(), examined: 0, use_reserved };
        let reserved_classes = use_reserved.then_some([STRONG_RESERVED, RESERVED]);
        let mut found = None;
        for near in [true, false] {
            let areas = self
                .tree_of(node)
                .index
                .open_areas()
                .filter(|area| (region_of(*area) == own) == near);
            let areas = Areas::new(&self.tree_of(node).index, areas.collect());
            found = self.best_idle(&mut search, &areas);
            let striped = (self.policy.stripes() > 1).then_some(SERVES_OTHER_STRIPE);
            let classes = [PARTLY_USED].into_iter().chain(striped);
            for class in classes.chain(reserved_classes.into_iter().flatten()) {
                found = found.or_else(|| self.deepest_of(&mut search, &areas, class));
            }
            if found.is_some() {
                break;
            }
        }
        self.work.examined += search.examined;
        found
    }

    /// In a small tree, takes over the successor of a node below this one, if another successor
    /// will do for that node. It takes the shallowest, at most one level deeper than this node, so
    /// that the children do not get much deeper.
    fn take_from_below(&mut self, node: NodeRef) -> Option<NodeRef> {
        let tree = self.tree_of(node);
        if tree.is_large() {
            return None;
        }
        let next = |node: &NodeRef| self.node(*node).next_listed.get();
        let lists = tree.index.open_areas().flat_map(|area| {
            let depths = 1..=tree.deepest().min(self.node(node).depth() + 1);
            depths.map(move |depth| tree.index.first(area, depth, RESERVED))
        });
        let reserved = lists.flat_map(|first| core::iter::successors(first, next));
        let able: Vec<_> = reserved
            .take(MAX_TAKEN)
            .filter(|successor| self.could_succeed(*successor, node))
            .collect();
        for successor in able {
            let below =
                |protected: &NodeRef| *protected != node && self.is_within(*protected, node);
            let Some(protected) = self.protected_by(successor).find(below) else {
                continue;
            };
            let room = self.node(successor).free() + self.node(protected).reserved_by_successor();
            if room >= self.node(node).child_count()
                && let Some(other) = self.find_successor(protected, false)
            {
                self.release_successor(protected);
                self.appoint(protected, other);
                return Some(successor);
            }
        }
        None
    }

    /// Whether the node has a high position: see [`super::Tree::high`].
    fn is_high(&self, node: NodeRef) -> bool {
        let record = self.node(node);
        let high = self.tree(record.tree).high();
        high.is_some_and(|high| record.depth() <= high)
    }

    /// Whether the node must wait for a successor. An idle node with reserved slots does not serve
    /// others, and a large tree does not have enough for all. So the nodes with the largest
    /// subtrees come first.
    fn must_wait(&self, node: NodeRef) -> bool {
        let record = self.node(node);
        let tree = self.tree(record.tree);
        let share = match tree.high() {
            None => return false,
            Some(high) if record.depth() < high => return false,
            Some(high) if record.depth() == high => KEPT_FOR_THE_HIGH,
            Some(_) => KEPT_FOR_THE_LOW,
        };
        tree.reserved_for_others > tree.members / share
    }

    /// Returns the node with the best rank among the first few of each list of idle nodes. For a low
    /// position in a large tree it prefers weak nodes, because the strong ones are for the high
    /// positions.
    fn best_idle(&self, search: &mut SuccessorSearch, areas: &Areas) -> Option<NodeRef> {
        let least = match self.may_take_a_part(search) {
            false => self.node(search.node).children,
            true if self.is_high(search.node) => self.node(search.node).children / 4 * 3,
            // Children with subtrees need a slot here to keep their depth. Leaves find a slot
            // anywhere.
            true => u16::try_from(
                self.children(search.node).filter(|child| self.node(*child).children > 0).count(),
            )
            .unwrap_or(u16::MAX),
        };
        let (least, low) = (idle_class(least), self.is_low(search.node));
        let all = [least..=STRONG - 1, least.max(STRONG)..=LAST_IDLE];
        match low {
            true => {
                all.into_iter().find_map(|classes| self.best_of_classes(search, areas, classes))
            }
            false => self.best_of_classes(search, areas, least..=LAST_IDLE),
        }
    }

    fn best_of_classes(
        &self,
        search: &mut SuccessorSearch,
        areas: &Areas,
        classes: RangeInclusive<u8>,
    ) -> Option<NodeRef> {
        let tree = self.tree_of(search.node);
        let look = if tree.is_large() { 2 } else { usize::MAX };
        // There are many low positions, so their successors need not come from the high ones.
        let from = match self.is_low(search.node) {
            true => tree.high().unwrap_or(1).max(1),
            false => 1,
        };
        let next = |node: &NodeRef| self.node(*node).next_listed.get();
        let mut best: Option<(bool, u64, NodeRef)> = None;
        for class in classes.rev() {
            let depths = from..=tree.deepest();
            for depth in depths.filter(|depth| areas.have(*depth, class)) {
                for area in &areas.numbers {
                    let first = tree.index.first(*area, depth, class);
                    for candidate in core::iter::successors(first, next).take(look) {
                        if search.examined >= MAX_EXAMINED {
                            return best.map(|(_, _, node)| node);
                        }
                        search.examined += 1;
                        let rank = self.rank_as_successor(candidate, search.node);
                        let better = |free| {
                            best.is_none_or(|(other, found, _)| (free, rank) > (other, found))
                        };
                        if !better(true) || !self.takes_over(candidate, search) {
                            continue;
                        }
                        let is_below = |parent| self.is_within(candidate, parent);
                        let free = !search.parent.is_some_and(is_below);
                        if better(free) {
                            best = Some((free, rank, candidate));
                        }
                        break;
                    }
                }
            }
        }
        best.map(|(_, _, node)| node)
    }

    fn takes_over(&self, candidate: NodeRef, search: &SuccessorSearch) -> bool {
        match self.may_take_a_part(search) {
            true => self.might_succeed(candidate, search.node),
            false => self.succeeds(candidate, search.node),
        }
    }

    /// Whether the successor may have too few slots for all children. In a large tree the others
    /// find slots elsewhere.
    fn may_take_a_part(&self, search: &SuccessorSearch) -> bool {
        search.use_reserved && self.tree_of(search.node).is_large()
    }

    fn is_low(&self, node: NodeRef) -> bool {
        self.tree_of(node).is_large() && !self.is_high(node)
    }

    /// Ranks a candidate. The longer a peer has been there, the longer it will probably stay. For a
    /// high position its whole capacity counts, because it will have a large subtree. For a low one
    /// only the children count.
    fn rank_as_successor(&self, candidate: NodeRef, node: NodeRef) -> u64 {
        match self.is_low(node) {
            false => self.rank_for_high(candidate),
            true => {
                let taken = self.node(candidate).capacity.min(self.node(node).children);
                self.maturity(candidate) * u64::from(taken)
            }
        }
    }

    /// Rates how suitable a node is for a high position.
    pub(super) fn rank_for_high(&self, node: NodeRef) -> u64 {
        let capacity = u64::from(self.node(node).capacity.min(16));
        let maturity = self.maturity(node) >> 8;
        maturity * maturity * capacity * capacity
    }

    /// How likely it is that the node stays, in units of 2^-20: see [`crate::state::ChurnModel`].
    fn maturity(&self, node: NodeRef) -> u64 {
        let record = self.node(node);
        let mean = self.tree(record.tree).mean_age(self.now_tenths);
        self.churn.maturity(self.age(record), mean)
    }

    fn age(&self, node: &Node) -> u32 {
        self.now_tenths.saturating_sub(node.joined_at)
    }

    /// Records in the churn model that the node's peer leaves while another peer stays. Peers that
    /// leave in a mass event do not count, because they say nothing about how long viewers stay.
    pub(super) fn observe_leaver(&mut self, node: NodeRef) {
        if self.amid_mass_event {
            return;
        }
        let lot = self.now_tenths.wrapping_add(node.0).wrapping_mul(0x9e37_79b9);
        let some = (lot as usize..).take(MAX_SKIPPED);
        let mut others = some.map(|at| &self.nodes[at % self.nodes.len()]);
        if let Some(other) = others.find(|other| other.flags.has(Flags::ALIVE)) {
            let ages = (self.age(self.node(node)), self.age(other));
            self.churn.observe(ages.0, ages.1);
        }
    }

    /// Returns the first suitable node of a class, starting at the deepest level. Nodes in the
    /// subtree of the node's parent are the second choice.
    fn deepest_of(
        &self,
        search: &mut SuccessorSearch,
        areas: &Areas,
        class: u8,
    ) -> Option<NodeRef> {
        let tree = self.tree_of(search.node);
        let mut fallback = None;
        let depths = (1..=tree.deepest()).rev();
        for depth in depths.filter(|depth| areas.have(*depth, class)) {
            for area in &areas.numbers {
                let first = tree.index.first(*area, depth, class);
                let next = |node: &NodeRef| self.node(*node).next_listed.get();
                for candidate in core::iter::successors(first, next).take(PER_LIST) {
                    if search.examined >= 2 * MAX_EXAMINED {
                        return fallback;
                    }
                    search.examined += 1;
                    let fits = match search.use_reserved {
                        true => self.could_succeed(candidate, search.node),
                        false => self.succeeds(candidate, search.node),
                    };
                    if !fits {
                        continue;
                    }
                    let is_below = |parent| self.is_within(candidate, parent);
                    if !search.parent.is_some_and(is_below) {
                        return Some(candidate);
                    }
                    fallback = fallback.or(Some(candidate));
                }
            }
        }
        fallback
    }
}

/// The areas in which a successor is sought.
struct Areas {
    numbers: Vec<u8>,
    /// By depth: the classes that have members in any of these areas, one bit each.
    classes: [u16; DEPTHS],
}

impl Areas {
    fn new(index: &Index, numbers: Vec<u8>) -> Self {
        let classes = index.classes_of(&numbers);
        Self { numbers, classes }
    }

    fn have(&self, depth: u32, class: u8) -> bool {
        self.classes[depth as usize] & 1 << class != 0
    }
}

/// A search for a successor.
struct SuccessorSearch {
    node: NodeRef,
    parent: Option<NodeRef>,
    examined: u32,
    use_reserved: bool,
}
