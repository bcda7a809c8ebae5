//! A tree's index: which nodes can take a child, how deep they are and how many slots they have,
//! and which nodes are leaves.
//!
//! Each node is in at most one list, which follows from its record: see [`Forest::class_of`]. There
//! is one list for each area (a region and a NAT group), depth and class. Bit sets tell which lists
//! have members, so a search finds the best slot by reading a few words, whatever the size of the
//! audience.
//!
//! *Idle* nodes can take children, but have none and reserve no slots for
//! others.
//!
//! The lists of nodes that can take a child are ordered by age, the oldest first, with a few
//! exceptions.

use super::Forest;
use super::node::{Flags, Node, NodeRef, OptionalNode};
use super::proximity::{GROUPS, area_at, region_of};
use crate::planner::arena::Arena;

/// The node has a free slot, and already has children or reserves slots for others.
pub(super) const PARTLY_USED: u8 = 0;
/// The node is idle. This is the first of several classes by capacity: see [`idle_class`].
pub(super) const FIRST_IDLE: u8 = 1;
/// The last class of idle nodes.
pub(super) const LAST_IDLE: u8 = 9;
/// From this class on, an idle node is strong. Strong nodes are kept for positions that many depths
/// depend on.
pub(super) const STRONG: u8 = 6;
/// The node has a slot only if a reservation is released.
pub(super) const RESERVED: u8 = 10;
/// The node has a slot, but its peer accuses too many others.
pub(super) const DISTRUSTED: u8 = 11;
/// The node has no children and cannot take one, now or at all.
pub(super) const LEAF: u8 = 12;
/// The node is strong and has no children, but reserves all its slots as a successor.
pub(super) const STRONG_RESERVED: u8 = 13;
/// Like an idle node, but the node's peer has children in the tree of another stripe.
pub(super) const SERVES_OTHER_STRIPE: u8 = 14;
/// The classes of nodes that can take a child, the best first: nodes with children, then the strong
/// ones.
pub(super) const BY_PREFERENCE: [u8; 14] = [
    PARTLY_USED,
    9,
    8,
    7,
    6,
    5,
    4,
    3,
    2,
    1,
    SERVES_OTHER_STRIPE,
    RESERVED,
    STRONG_RESERVED,
    DISTRUSTED,
];
const CLASSES: usize = 15;
/// The class of nodes that are in no list.
pub(super) const UNLISTED: u8 = 15;

const fn bits(from: u8, to: u8) -> u16 {
    (1 << (to + 1)) - (1 << from)
}

/// The classes of nodes that can take a child, one bit each.
pub(super) const OPEN: u16 =
    bits(PARTLY_USED, DISTRUSTED) | 1 << STRONG_RESERVED | 1 << SERVES_OTHER_STRIPE;

/// The number of depths, including 0. A policy allows a depth of at most 64.
pub(super) const DEPTHS: usize = 65;
pub(super) const DEEPEST: u32 = 64;

/// The class of an idle node by its capacity: one class each for 1 to 7, one for 8 to 15, one for
/// 16 and more.
pub(super) fn idle_class(capacity: u16) -> u8 {
    match capacity {
        0..=7 => FIRST_IDLE + u8::try_from(capacity.max(1) - 1).unwrap_or(0),
        8..=15 => FIRST_IDLE + 7,
        16.. => LAST_IDLE,
    }
}

#[derive(Debug, Clone, Copy)]
struct Ends {
    first: OptionalNode,
    last: OptionalNode,
}

const EMPTY: Ends = Ends { first: OptionalNode::NONE, last: OptionalNode::NONE };

/// The lists of one area.
#[derive(Debug, Clone)]
struct Area {
    /// The ends of the lists, by depth and class.
    ends: Vec<[Ends; CLASSES]>,
    /// By depth: the classes that have members, one bit each.
    classes: [u16; DEPTHS],
}

impl Area {
    fn new() -> Self {
        Self { ends: Vec::new(), classes: [0; DEPTHS] }
    }
}

/// The lists of one tree.
#[derive(Debug, Default)]
pub(super) struct Index {
    areas: Vec<Area>,
    /// By area: the depths at which a node can take a child, one bit each.
    open: Vec<u128>,
}

impl Index {
    pub(super) fn region_count(&self) -> u8 {
        u8::try_from(self.areas.len().div_ceil(GROUPS.len())).unwrap_or(u8::MAX)
    }

    /// All areas up to the highest that has ever had members, ordered by NAT group.
    pub(super) fn areas(&self) -> impl Iterator<Item = u8> + use<> {
        let regions = 0..self.region_count();
        let of_group = move |group| regions.clone().map(move |region| area_at(region, group));
        GROUPS.into_iter().flat_map(of_group)
    }

    /// The areas in which a node can take a child.
    pub(super) fn open_areas(&self) -> impl Iterator<Item = u8> + '_ {
        let open = |area: &u8| self.open.get(usize::from(*area)).is_some_and(|open| *open != 0);
        self.areas().filter(open)
    }

    fn make_area(&mut self, area: u8, depth: usize) {
        let needed = usize::from(area) + 1;
        if self.areas.len() < needed {
            self.areas.resize_with(needed, Area::new);
            self.open.resize(needed, 0);
        }
        let ends = &mut self.areas[usize::from(area)].ends;
        if ends.len() <= depth {
            ends.resize(depth + 1, [EMPTY; CLASSES]);
        }
    }

    /// The shallowest depth, starting at `from`, at which a node in the area can take a child.
    pub(super) fn shallowest_open(&self, area: u8, from: u32) -> Option<u32> {
        let depths = self.open.get(usize::from(area))? >> from;
        (depths != 0).then(|| from + depths.trailing_zeros())
    }

    /// The depths at which a node can take a child, one bit each: in this region, and in all
    /// others.
    pub(super) fn open_depths(&self, region: u8) -> (u128, u128) {
        let mut depths = (0, 0);
        for (area, open) in (0_u8..).zip(&self.open) {
            if region_of(area) == region {
                depths.0 |= open;
            } else {
                depths.1 |= open;
            }
        }
        depths
    }

    pub(super) fn classes(&self, area: u8, depth: u32) -> u16 {
        let area = self.areas.get(usize::from(area));
        area.map_or(0, |area| area.classes[depth as usize])
    }

    /// By depth: the classes that have members in any of these areas, one bit each.
    pub(super) fn classes_of(&self, areas: &[u8]) -> [u16; DEPTHS] {
        let mut present = [0; DEPTHS];
        for area in areas.iter().filter_map(|area| self.areas.get(usize::from(*area))) {
            for (all, classes) in present.iter_mut().zip(&area.classes) {
                *all |= classes;
            }
        }
        present
    }

    pub(super) fn first(&self, area: u8, depth: u32, class: u8) -> Option<NodeRef> {
        let ends = self.areas.get(usize::from(area))?.ends.get(depth as usize)?;
        ends[usize::from(class)].first.get()
    }

    pub(super) fn bytes(&self) -> usize {
        let lists = self.areas.iter().map(|area| area.ends.capacity());
        lists.sum::<usize>() * size_of::<[Ends; CLASSES]>()
            + self.areas.capacity() * (size_of::<Area>() + size_of::<u128>())
    }

    fn note(&mut self, area: u8, depth: usize, class: u8, has_members: bool) {
        let classes = &mut self.areas[usize::from(area)].classes[depth];
        if has_members {
            *classes |= 1 << class;
        } else {
            *classes &= !(1 << class);
        }
        let open = *classes & OPEN != 0;
        let depths = &mut self.open[usize::from(area)];
        if open {
            *depths |= 1 << depth;
        } else {
            *depths &= !(1 << depth);
        }
    }

    fn insert(&mut self, nodes: &mut Arena<Node>, node: NodeRef, class: u8) {
        let record = &nodes[node.index()];
        let (area, depth) = (record.area(), usize::from(record.depth));
        self.make_area(area, depth);
        let ends = &mut self.areas[usize::from(area)].ends[depth][usize::from(class)];
        let was_empty = ends.first == OptionalNode::NONE;
        let after = match class {
            PARTLY_USED..=RESERVED | STRONG_RESERVED | SERVES_OTHER_STRIPE => {
                older(nodes, ends.last, record.joined_at)
            }
            _ => ends.last.get(),
        };
        let before = match after {
            None => core::mem::replace(&mut ends.first, OptionalNode::to(node)),
            Some(after) => {
                core::mem::replace(&mut nodes[after.index()].next_listed, OptionalNode::to(node))
            }
        };
        match before.get() {
            None => ends.last = OptionalNode::to(node),
            Some(before) => nodes[before.index()].previous_listed = OptionalNode::to(node),
        }
        let record = &mut nodes[node.index()];
        record.previous_listed = after.into();
        record.next_listed = before;
        if was_empty {
            self.note(area, depth, class, true);
        }
    }

    fn remove(&mut self, nodes: &mut Arena<Node>, node: NodeRef, class: u8) {
        let record = &mut nodes[node.index()];
        let (area, depth) = (record.area(), usize::from(record.depth));
        let before = core::mem::replace(&mut record.previous_listed, OptionalNode::NONE);
        let after = core::mem::replace(&mut record.next_listed, OptionalNode::NONE);
        let ends = &mut self.areas[usize::from(area)].ends[depth][usize::from(class)];
        match before.get() {
            None => ends.first = after,
            Some(before) => nodes[before.index()].next_listed = after,
        }
        match after.get() {
            None => ends.last = before,
            Some(after) => nodes[after.index()].previous_listed = before,
        }
        if ends.first == OptionalNode::NONE {
            self.note(area, depth, class, false);
        }
    }
}

/// Returns the last node of a list whose peer did not join after `joined_at`. It only checks the
/// last few, so lists are ordered with a few exceptions.
fn older(nodes: &Arena<Node>, last: OptionalNode, joined_at: u32) -> Option<NodeRef> {
    const FAR: usize = 4;
    let mut at = last.get();
    for _ in 0..FAR {
        match at {
            Some(node) if nodes[node.index()].joined_at > joined_at => {
                at = nodes[node.index()].previous_listed.get();
            }
            Some(_) | None => return at,
        }
    }
    // The node is much older than the last few, so it goes to the front.
    None
}

impl Forest {
    /// The class of the list that the node belongs to, according to its record.
    pub(super) fn class_of(&self, node: &Node) -> u8 {
        if node.depth == 0 {
            return UNLISTED;
        }
        let carried = node.carried();
        // A bridge may have reserved all its upload in the tree of parts.
        if node.serves() && (node.capacity > 0 || self.acts_as_bridge(node.peer)) {
            if node.free() > 0 {
                return match carried {
                    _ if node.flags.has(Flags::DISTRUSTED) => DISTRUSTED,
                    0 if node.reserved_for_others == 0 && self.serves_elsewhere(node) => {
                        SERVES_OTHER_STRIPE
                    }
                    0 if node.reserved_for_others == 0 => idle_class(node.capacity),
                    _ => PARTLY_USED,
                };
            }
            if self.has_reclaimable_slot(node) {
                return match carried {
                    _ if node.flags.has(Flags::DISTRUSTED) => DISTRUSTED,
                    0 if idle_class(node.capacity) >= STRONG => STRONG_RESERVED,
                    _ => RESERVED,
                };
            }
        }
        if node.children == 0 { LEAF } else { UNLISTED }
    }

    /// Whether the node's peer has children in the trees of other stripes. A peer should serve in
    /// as few trees as the budgets of others allow, so that each viewer loses few stripes when the
    /// peer leaves.
    fn serves_elsewhere(&self, node: &Node) -> bool {
        self.policy.stripes() > 1 && node.is_one_of_several() && {
            let mut nodes = self.nodes_of(node.peer);
            nodes.any(|other| self.node(other).carried() > 0)
        }
    }

    /// Moves the node to the list that follows from its record.
    pub(super) fn reindex(&mut self, node: NodeRef) {
        let record = &self.nodes[node.index()];
        let class = self.class_of(record);
        let old = record.listed & 15;
        if class == old {
            return;
        }
        let tree = &mut self.trees[usize::from(record.tree)];
        let index = &mut tree.as_mut().expect("invariant: the node's tree is there").index;
        if old != UNLISTED {
            index.remove(&mut self.nodes, node, old);
        }
        if class != UNLISTED {
            index.insert(&mut self.nodes, node, class);
        }
        let listed = &mut self.nodes[node.index()].listed;
        *listed = *listed & 0xf0 | class;
    }

    /// Removes the node from its list, before its depth or its area changes.
    pub(super) fn unlist(&mut self, node: NodeRef) {
        let record = &mut self.nodes[node.index()];
        let old = record.listed & 15;
        record.listed |= UNLISTED;
        if old != UNLISTED {
            let tree = &mut self.trees[usize::from(record.tree)];
            let index = &mut tree.as_mut().expect("invariant: the node's tree is there").index;
            index.remove(&mut self.nodes, node, old);
        }
    }

    /// Checks all lists of all trees, and returns what is wrong.
    pub(crate) fn wrongly_listed(&self) -> Vec<String> {
        let mut findings = Vec::new();
        let mut listed = 0;
        for tree in self.trees() {
            for (area, lists) in (0_u8..).zip(&tree.index.areas) {
                for (depth, ends) in (0_u8..).zip(&lists.ends) {
                    for (class, ends) in (0_u8..).zip(ends) {
                        let mut last = OptionalNode::NONE;
                        let mut at = ends.first;
                        while let Some(node) = at.get() {
                            let record = self.node(node);
                            let place = (record.area(), record.depth, record.listed & 15);
                            if place != (area, depth, class) || record.previous_listed != last {
                                findings.push(format!("{node:?} is not where it is listed"));
                                return findings;
                            }
                            listed += 1;
                            last = at;
                            at = record.next_listed;
                        }
                        let noted = lists.classes[usize::from(depth)] & 1 << class != 0;
                        if ends.last != last || noted != (last != OptionalNode::NONE) {
                            findings.push(format!("the list {area}.{depth}.{class} is broken"));
                        }
                    }
                }
            }
        }
        let alive = self.nodes.iter().filter(|node| node.flags.has(Flags::ALIVE));
        for node in alive {
            let class = self.class_of(node);
            if class != node.listed & 15 {
                let is = node.listed & 15;
                findings.push(format!("{:?} is of class {class}, not {is}", node.peer));
            }
            listed -= i64::from(class != UNLISTED);
        }
        if listed != 0 {
            findings.push(format!("{listed} nodes too many are listed"));
        }
        findings
    }
}
