//! The search for a node's parent.
//!
//! The shallowest legal slot is the best, so that trees grow wide before they grow deep. A slot in
//! the node's own region is preferred if it is at most [`NEARNESS`] levels deeper. For a site, the
//! region around it comes next. Among equal slots, one at the same provider is preferred.
//!
//! Of equally deep parents, one that already has children is preferred to an idle node, and both to
//! releasing a reservation. Nodes that will serve few others or none leave the high positions to
//! nodes that relay more. At low positions, the oldest weak nodes are used first.
//!
//! Each pass of a search examines at most [`MAX_EXAMINED`] candidates, whatever the size of the
//! audience.

use core::ops::RangeInclusive;

use espalier_protocol::PeerRole;

use super::Forest;
use super::index::{BY_PREFERENCE, DEEPEST, OPEN, PARTLY_USED, STRONG};
use super::node::{Flags, Node, NodeRef, NodeSource, OptionalNode};
use super::proximity::{GROUPS, area_at, region_of};

/// How many candidates one pass of a search examines.
const MAX_EXAMINED: u32 = 64;
/// How many nodes a walk towards the CDN visits. This is more than a legal tree with its moves
/// needs.
const MAX_VISITED: u32 = 512;
/// How many nodes are visited to measure the height of a subtree. A larger subtree is too high for
/// any slot.
const MAX_MEASURED: u32 = 4096;
/// How many peers with the same public address one search examines.
const MAX_LAN_PEERS: usize = 8;
/// How many equally good nodes a search compares to find one at the same provider. In a large tree
/// it only takes the first, because younger nodes further down the list leave sooner.
const MAX_COMPARED: u32 = 4;
/// A node with room for at most this many children is weak, however many the policy allows.
const WEAK: u32 = 4;
/// How many levels deeper a node may go to stay in its region.
const NEARNESS: u32 = 1;

/// A search for a parent.
struct Search {
    node: NodeRef,
    region: u8,
    /// The regions to search, in this order: see [`Forest::regions_for`].
    regions: [u32; 3],
    /// The NAT groups to search, in this order: see [`super::proximity`].
    groups: &'static [u8],
    /// The greatest depth of a parent.
    deepest: u32,
    /// How many more candidates may be examined.
    left: u32,
}

impl Forest {
    /// Finds the best legal parent for a node and its subtree.
    pub(super) fn find_slot(&mut self, node: NodeRef) -> Option<NodeRef> {
        let record = self.node(node);
        let region = region_of(record.area());
        let mut search = Search {
            node,
            region,
            regions: self.regions_for(region),
            groups: self.groups_for(node),
            deepest: self.latest_depth(node).map_or(DEEPEST, |depth| depth - 1),
            left: MAX_EXAMINED,
        };
        let all = 0..=search.deepest;
        if let Some(found) = self.search_lan(&mut search) {
            self.work.examined += MAX_EXAMINED - search.left;
            return Some(found);
        }
        let found = match (self.goes_deep(record), self.tree(record.tree).high()) {
            (false, _) => None,
            (true, None) => self.deep_first(&mut search),
            (true, Some(high)) => {
                let bulk = self.tree(record.tree).bulk().min(search.deepest);
                self.shallow_first(&mut search, high + 1..=bulk)
            }
        };
        let mut found = found.or_else(|| self.shallow_first(&mut search, all.clone()));
        if found.is_none() && self.looks_further(node) {
            search.groups = &GROUPS;
            search.left = MAX_EXAMINED;
            found = self.shallow_first(&mut search, all);
        }
        self.work.examined += MAX_EXAMINED - search.left;
        found
    }

    /// Finds a slot at a peer with the same public address that does not make the tree deeper.
    fn search_lan(&self, search: &mut Search) -> Option<NodeRef> {
        if !self.node(search.node).flags.has(Flags::SHARES_LAN) {
            return None;
        }
        let record = self.node(search.node);
        let bulk = self.tree(record.tree).bulk();
        let lan_peers = self.lan_peers(record.peer).take(MAX_LAN_PEERS);
        let nodes = lan_peers.filter_map(|lan_peer| self.node_in(lan_peer, record.tree));
        let open = nodes.filter(|node| {
            let lan_peer = self.node(*node);
            lan_peer.serves()
                && lan_peer.depth() <= bulk.max(1)
                && !lan_peer.flags.has(Flags::DISTRUSTED)
        });
        let legal = open.filter(|node| {
            search.left = search.left.saturating_sub(1);
            self.legal(*node, search.node)
        });
        legal.min_by_key(|node| (self.node(*node).depth, *node))
    }

    /// Whether the node should leave the higher slots to others: it has no children and will have
    /// none, or few in a large tree with many stronger nodes.
    fn goes_deep(&self, node: &Node) -> bool {
        if node.children > 0 {
            return false;
        }
        let most = self.policy.max_children(PeerRole::Contributor);
        let weak = u32::from(node.capacity) <= WEAK.min(most / 4);
        node.flags.has(Flags::CANNOT_SERVE) || (weak && self.tree(node.tree).is_large())
    }

    /// Finds a slot that does not make the tree deeper, starting at the deepest level.
    fn deep_first(&self, search: &mut Search) -> Option<NodeRef> {
        let tree = self.tree_of(search.node);
        let above = tree.bulk().saturating_sub(1).min(search.deepest);
        for near in [true, false] {
            let (own, other) = tree.index.open_depths(search.region);
            let mut depths = if near { own } else { other } & ((2 << above) - 1);
            while depths != 0 && search.left > 0 {
                let depth = 127 - depths.leading_zeros();
                depths &= !(1 << depth);
                let found = self.search_depth(search, depth, near);
                if found.is_some() {
                    return found;
                }
            }
        }
        None
    }

    /// Finds the shallowest slot at nodes of these depths.
    fn shallow_first(&self, search: &mut Search, depths: RangeInclusive<u32>) -> Option<NodeRef> {
        let index = &self.tree_of(search.node).index;
        let (near, far) = index.open_depths(search.region);
        let (from, to) = depths.into_inner();
        let within = (2_u128 << to) - (1 << from.min(to));
        let (near, far) = (near & within, far & within);
        let mut turns = near | far << NEARNESS;
        while turns != 0 && search.left > 0 {
            let turn = turns.trailing_zeros();
            turns &= turns - 1;
            let found = self.search_depth(search, turn, true).or_else(|| {
                let depth = turn.checked_sub(NEARNESS).filter(|depth| *depth >= from)?;
                self.search_depth(search, depth, false)
            });
            if found.is_some() {
                return found;
            }
        }
        None
    }

    /// Searches one depth: of the node's own region, or of all others.
    fn search_depth(&self, search: &mut Search, depth: u32, near: bool) -> Option<NodeRef> {
        let [own, around, far] = search.regions;
        if near {
            return self.search_regions(search, depth, own);
        }
        let found = match around {
            0 => None,
            _ => self.search_regions(search, depth, around),
        };
        found.or_else(|| self.search_regions(search, depth, far))
    }

    /// Searches one depth of these regions, one bit each.
    fn search_regions(&self, search: &mut Search, depth: u32, regions: u32) -> Option<NodeRef> {
        let index = &self.tree_of(search.node).index;
        if depth as usize >= super::index::DEPTHS {
            return None;
        }
        let groups = search.groups;
        let areas = || {
            let regions = (0..index.region_count()).filter(move |one| regions >> one & 1 != 0);
            let of_group = move |group| regions.clone().map(move |one| area_at(one, group));
            groups.iter().copied().flat_map(of_group)
        };
        let present = areas().fold(0, |all, area| all | index.classes(area, depth)) & OPEN;
        let high = self.tree_of(search.node).high();
        let low = high.is_some_and(|high| depth > high);
        if low {
            let first = areas().flat_map(|area| {
                (PARTLY_USED..STRONG).filter_map(move |class| index.first(area, depth, class))
            });
            // No other depth depends on this slot, so it goes to the oldest node, which will
            // probably stay longest.
            let oldest = first.min_by_key(|node| (self.node(*node).joined_at, *node));
            if let Some(oldest) = oldest {
                search.left = search.left.saturating_sub(1);
                if self.legal(oldest, search.node) {
                    return Some(oldest);
                }
            }
        }
        for class in BY_PREFERENCE {
            if present & 1 << class == 0 {
                continue;
            }
            for area in areas() {
                let found = self.search_list(search, index.first(area, depth, class));
                if found.is_some() {
                    return found;
                }
            }
        }
        None
    }

    /// Returns the first legal node of a list, or one of the next few if it has the same provider.
    fn search_list(&self, search: &mut Search, first: Option<NodeRef>) -> Option<NodeRef> {
        let own = self.provider_of(search.node);
        let most = if self.tree_of(search.node).is_large() { 1 } else { MAX_COMPARED };
        let (mut found, mut compared) = (None, 0);
        let mut at = first;
        while let Some(candidate) = at
            && search.left > 0
            && compared < most
        {
            search.left -= 1;
            let same_provider = own == 0 || self.provider_of(candidate) == own;
            if (same_provider || found.is_none()) && self.legal(candidate, search.node) {
                if same_provider {
                    return Some(candidate);
                }
                found = Some(candidate);
            }
            compared += u32::from(found.is_some());
            at = self.node(candidate).next_listed.get();
        }
        found
    }

    /// Whether the child may move to this parent, which must be neither its source nor the one it
    /// is leaving.
    pub(super) fn legal(&self, parent: NodeRef, child: NodeRef) -> bool {
        let (above, below) = (self.node(parent), self.node(child));
        above.peer != below.peer
            && below.source() != NodeSource::Parent(parent)
            && self.former(child).is_none_or(|former| former.source != NodeSource::Parent(parent))
            && self.fits(parent, child)
    }

    /// Like [`Forest::legal`], but the parent may also be the child's current or former one.
    pub(super) fn fits(&self, parent: NodeRef, child: NodeRef) -> bool {
        let above = self.node(parent);
        above.tree == self.node(child).tree
            && (above.free() > 0 || self.has_reclaimable_slot(above))
            && self.may_meet(child, parent)
            && self.keeps_depth(above.depth(), child)
            && self.is_clear_of(parent, child)
    }

    /// Whether the peers of the two nodes may be linked: they are not kept apart, their NATs can
    /// connect, and the policy's privacy allows it.
    pub(crate) fn may_meet(&self, one: NodeRef, other: NodeRef) -> bool {
        self.can_connect(one, other)
            && self.keeps_privacy(one, other)
            && !self.are_separated(self.node(one).peer, self.node(other).peer)
    }

    /// Whether the child's whole subtree stays within its greatest depth below a parent of this
    /// depth.
    pub(super) fn keeps_depth(&self, parent: u32, child: NodeRef) -> bool {
        let room = self.greatest_depth(child).saturating_sub(parent);
        let record = self.node(child);
        if record.children == 0 {
            return room >= 1;
        }
        // No subtree reaches deeper than the tree.
        let deepest = self.tree(record.tree).deepest();
        let tallest = deepest.saturating_sub(record.depth()) + 1;
        (record.depth > 0 && tallest <= room) || self.height(child) <= room
    }

    /// The number of levels of a node's subtree; 1 for a leaf.
    pub(crate) fn height(&self, top: NodeRef) -> u32 {
        // A search asks for the height of the same node once per candidate.
        let (measured, at, height) = self.measured.get();
        if (measured, at) == (OptionalNode::to(top), self.version) {
            return height;
        }
        let height = self.measure(top);
        self.measured.set((OptionalNode::to(top), self.version, height));
        height
    }

    fn measure(&self, top: NodeRef) -> u32 {
        let mut level = vec![top];
        let (mut height, mut visited) = (0, 0);
        while !level.is_empty() {
            height += 1;
            visited += super::node::count(level.len());
            if visited > MAX_MEASURED {
                return u32::MAX;
            }
            level = level.iter().flat_map(|node| self.children(*node)).collect();
        }
        height
    }

    /// Whether the node's path to the CDN is complete and does not lead through `child`. Edges that
    /// moves are leaving count as paths, too.
    pub(super) fn is_clear_of(&self, node: NodeRef, child: NodeRef) -> bool {
        let below = self.node(child);
        if below.carried() == 0 {
            return node != child;
        }
        let mut at = node;
        for _ in 0..MAX_VISITED {
            if at == child {
                return false;
            }
            let record = self.node(at);
            if record.is_moving() {
                return self.is_clear_all_ways(at, child);
            }
            match record.source() {
                NodeSource::None => return false,
                NodeSource::Cdn => return true,
                NodeSource::Parent(parent) => at = parent,
            }
        }
        false
    }

    /// The same for a node that is moving, and so has two paths.
    fn is_clear_all_ways(&self, node: NodeRef, child: NodeRef) -> bool {
        let mut stack = vec![node];
        for _ in 0..MAX_VISITED {
            let Some(at) = stack.pop() else { return true };
            if at == child {
                return false;
            }
            match self.node(at).source() {
                NodeSource::None => return false,
                NodeSource::Cdn => {}
                NodeSource::Parent(parent) => stack.push(parent),
            }
            if let Some(NodeSource::Parent(parent)) = self.former(at).map(|former| former.source) {
                stack.push(parent);
            }
        }
        false
    }
}
