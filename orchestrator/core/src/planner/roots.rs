//! Selects the peers that the CDN feeds: as few as the policy asks for and the audience's upload
//! allows.
//!
//! The strongest roots stay: relays before others, then by the band of their capacity, then the
//! oldest. Surplus roots move, with their subtrees, to the shallowest legal slots below other
//! roots, a few per event. If there are two roots and a free slot, one of the roots can always move
//! below the other, so their number falls as far as the slots allow.
//!
//! In a small tree, peers that have just joined stay roots until [`super::rearrange`] has planned
//! the tree. Then they move straight to their final parents.

use core::time::Duration;

use espalier_protocol::PeerRole;

use super::Forest;
use super::node::{NodeRef, NodeSource, OptionalNode};
use super::reasons::Reason;

/// How many roots one event examines.
pub(super) const MAX_EXAMINED: usize = 16;
/// How many roots one event moves.
pub(super) const MAX_MOVED: usize = 4;
/// How long no new root may have appeared before a stronger root moves below a weaker one. After a
/// burst of joins, a strong root may have no free slots only because the peers below it have not
/// received data yet.
pub(super) const SETTLED: Duration = Duration::from_secs(5);

impl Forest {
    /// Brings the number of each tree's roots closer to the policy's target.
    pub(crate) fn settle_roots(&mut self, now: Duration) {
        if self.newest_root.0 != self.roots_so_far {
            self.newest_root = (self.roots_so_far, now);
        }
        let sheds = self.has_to_shed(now);
        for tree in self.tree_indices() {
            self.demote(tree, now);
            self.promote(tree, now);
            self.keep_latency(tree, now);
            if sheds {
                self.shed_roots(tree, now);
            }
            self.seek_bridge(tree, now);
            self.seek_helper(tree, now);
        }
        self.raise_rendition(now);
        self.release_a_helper(now);
    }

    /// Whether the CDN should feed more roots of the tree than it does.
    pub(super) fn lacks_roots(&self, tree: u8) -> bool {
        let tree = self.tree(tree);
        tree.fed_count() < tree.fed_target(&self.policy)
    }

    fn demote(&mut self, tree: u8, now: Duration) {
        let record = self.tree(tree);
        let target = record.fed_target(&self.policy);
        let is_settled = record.fed_count() <= target || self.is_replacing_a_root(tree);
        if is_settled || record.shallowest_open().is_none() {
            return;
        }
        let from = record.demote_cursor.get().or_else(|| self.roots(tree).next());
        let Some(from) = from else { return };
        let is_fed = |node: &NodeRef| !self.is_bridge(*node);
        let turn: Vec<_> = self.roots_from(from).take(MAX_EXAMINED).filter(is_fed).collect();
        let next = self.roots_from(from).nth(MAX_EXAMINED);
        // The strongest roots move below weaker ones only if no weaker root is waiting for its
        // turn. If there is a bridge, none of them stays.
        let strongest: Vec<_> =
            self.strongest_roots(tree).filter(is_fed).take(target as usize).collect();
        let least = strongest.last().map(|root| self.rank_of(*root));
        let stays = |node: NodeRef| {
            let rank = Some(self.rank_of(node));
            least.is_some() && (rank > least || (rank == least && strongest.contains(&node)))
        };
        let turn: Vec<_> = turn.into_iter().map(|node| (node, stays(node))).collect();
        self.tree_mut(tree).demote_cursor = next.into();
        let waiting = turn.iter().any(|(node, stays)| !stays && !self.is_movable(*node, now))
            || now < self.newest_root.1 + SETTLED;
        let mut moved = 0;
        for (node, stays) in turn {
            if moved == MAX_MOVED || self.tree(tree).fed_count() <= target {
                break;
            }
            if self.node(node).source() == NodeSource::Cdn && (!stays || !waiting) {
                moved += usize::from(self.demote_one(node, now));
            }
        }
        if self.tree(tree).fed_count() <= target {
            self.tree_mut(tree).demote_cursor = OptionalNode::NONE;
        }
    }

    fn demote_one(&mut self, node: NodeRef, now: Duration) -> bool {
        self.reason = Reason::FewerRoots;
        if !self.is_movable(node, now) || self.awaits_final_parent(node) {
            return false;
        }
        let Some(parent) = self.find_slot(node) else {
            return self.try_blocked_link(node, now);
        };
        self.move_to(node, NodeSource::Parent(parent), false, now);
        true
    }

    pub(super) fn is_movable(&self, node: NodeRef, now: Duration) -> bool {
        let record = self.node(node);
        !record.is_moving()
            && !self.is_held(node, now)
            && record.flow() == super::node::Flow::Flowing
            && self.peer(record.peer).is_reachable()
    }

    /// While there are too few roots, turns the strongest of the shallow nodes with free slots into
    /// one.
    fn promote(&mut self, tree: u8, now: Duration) {
        self.reason = Reason::MoreRoots;
        for _ in 0..MAX_MOVED {
            if !self.lacks_roots(tree) {
                return;
            }
            let shallow = self.shallow_open(tree, 2, MAX_EXAMINED);
            let may = shallow
                .into_iter()
                .filter(|node| self.is_movable(*node, now) && self.has_cdn_room(*node, 0));
            // Of equally strong nodes, this selects the shallowest.
            let strongest = may.rev().max_by_key(|node| self.node(*node).capacity);
            let Some(node) = strongest else {
                return;
            };
            self.move_to(node, NodeSource::Cdn, false, now);
        }
    }

    /// The first nodes that can take a child, starting at this depth.
    pub(super) fn shallow_open(&self, tree: u8, from: u32, most: usize) -> Vec<NodeRef> {
        self.shallow_open_in(tree, |_| true, from, most)
    }

    /// The same in some of the areas.
    pub(super) fn shallow_open_in(
        &self,
        tree: u8,
        counts: impl Fn(u8) -> bool,
        from: u32,
        most: usize,
    ) -> Vec<NodeRef> {
        let index = &self.tree(tree).index;
        let mut found = Vec::new();
        for depth in from..=self.tree(tree).deepest() {
            for area in index.open_areas().filter(|area| counts(*area)) {
                let mut present = index.classes(area, depth) & super::index::OPEN;
                while present != 0 {
                    let class = u8::try_from(present.trailing_zeros()).unwrap_or(0);
                    present &= present - 1;
                    let first = index.first(area, depth, class);
                    let next = |node: &NodeRef| self.node(*node).next_listed.get();
                    found.extend(core::iter::successors(first, next).take(most - found.len()));
                    if found.len() == most {
                        return found;
                    }
                }
            }
        }
        found
    }

    /// Turns a relay that has just received its first data into a root, if the weakest root is a
    /// viewer that is not stronger.
    pub(crate) fn raise_relay(&mut self, node: NodeRef, now: Duration) {
        self.reason = Reason::Relay;
        let record = self.node(node);
        let tree = record.tree;
        let is_relay = self.peer(record.peer).role == PeerRole::Relay;
        let is_below_bridge = self.tree(tree).bridge_count > 0;
        let stays = !is_relay || record.source() == NodeSource::Cdn || is_below_bridge;
        if stays || !self.is_movable(node, now) {
            return;
        }
        let band = super::budget::band(self.whole_capacity(node));
        let weakest = self.roots(tree).next();
        let weaker = weakest.is_some_and(|root| {
            let relay = self.peer(self.node(root).peer).role == PeerRole::Relay;
            !relay && super::budget::band(self.whole_capacity(root)) <= band
        });
        if weaker && self.has_cdn_room(node, 0) {
            self.move_to(node, NodeSource::Cdn, false, now);
        }
    }

    /// If there are too few roots, turns the strongest orphan into one and removes it from the
    /// list.
    pub(super) fn promote_orphan(&mut self, tree: u8, orphans: &mut Vec<NodeRef>) {
        if !self.lacks_roots(tree) {
            return;
        }
        let strength = |node: NodeRef| {
            let record = self.node(node);
            let peer = self.peer(record.peer);
            let usable = peer.is_reachable() && record.has_data() && !peer.distrusted;
            (
                usable,
                self.has_cdn_room(node, 0),
                peer.role == PeerRole::Relay,
                self.whole_capacity(node),
                core::cmp::Reverse(node),
            )
        };
        let strongest = orphans.iter().copied().max_by_key(|node| strength(*node));
        if let Some(node) = strongest.filter(|node| strength(*node).3 > 0) {
            orphans.retain(|other| *other != node);
            self.release_former(node);
            self.take_slot(node, None, Duration::ZERO);
        }
    }
}
