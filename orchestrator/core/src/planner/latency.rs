//! The latency target: how deep the trees of parts may be.
//!
//! The shallowest tree is also the fastest, so a target does not change where a node goes in a
//! tree. It limits the depth. The CDN feeds nodes that would be deeper, as long as its budgets allow it.
//! Otherwise they are deeper, and count as late until there is room for them.
//!
//! A level takes the time of the way through the network, of the check of a chunk, and half of the
//! time in which a parent sends a chunk to all its children. A parent with a full uplink needs the
//! time that a chunk lasts for this.

use core::time::Duration;

use super::node::{NodeRef, NodeSource};
use super::reasons::Reason;
use super::roots::{MAX_EXAMINED, MAX_MOVED};
use super::{Forest, Tree};

/// The way within a region, and the check of a chunk.
const HOP_LATENCY: Duration = Duration::from_millis(14);
/// The size of a chunk of a part.
const CHUNK_BITS: u64 = 8 * 16_384;
/// The time that a chunk lasts at most: a part of a slow track is smaller than a chunk.
const PART: Duration = Duration::from_millis(250);
/// A tree has at least this depth. Otherwise nobody would have a parent.
const MIN_DEPTH: u32 = 2;

impl Forest {
    /// The greatest depth at which viewers have parts in time; `None` if the tree has whole
    /// segments.
    fn depth_in_time(&self, tree: u8) -> Option<u32> {
        let is_in_parts = |tree: &&Tree| tree.key.track.is_parts();
        Some(self.tree(tree)).filter(is_in_parts)?;
        // A peer sends all its tracks through one uplink, and the fastest fills most of it.
        let rates = self.trees().filter(is_in_parts).map(|tree| tree.rate_bps);
        let fastest = rates.max().unwrap_or(0).max(1);
        let chunk = Duration::from_micros(CHUNK_BITS * 1_000_000 / fastest);
        let level = HOP_LATENCY + chunk.min(PART) / 2;
        let below = self.policy.latency_target().saturating_sub(HOP_LATENCY).as_micros()
            / level.as_micros();
        let depth = u32::try_from(below).unwrap_or(u32::MAX).saturating_add(1);
        Some(depth.clamp(MIN_DEPTH, self.policy.max_depth().max(MIN_DEPTH)))
    }

    /// The greatest depth of a tree in which all viewers have their media in time.
    pub(super) fn deepest_in_time(&self, tree: u8) -> u32 {
        let most = self.policy.max_depth();
        self.depth_in_time(tree).map_or(most, |depth| depth.min(most))
    }

    /// The greatest depth at which the node has parts in time; `None` if it may be at any depth.
    pub(super) fn latest_depth(&self, node: NodeRef) -> Option<u32> {
        let depth = self.depth_in_time(self.node(node).tree);
        depth.filter(|_| self.may_be_fed(node))
    }

    /// The greatest depth that the node may have now.
    pub(super) fn greatest_depth(&self, node: NodeRef) -> u32 {
        let most = self.policy.max_depth();
        self.latest_depth(node).map_or(most, |depth| depth.min(most))
    }

    /// The number of peers that are too deep in a tree of parts to have them in time.
    pub(crate) fn late_count(&self) -> u32 {
        let late = |tree: u8| {
            let depth = self.depth_in_time(tree)? as usize;
            let depths = self.tree(tree).depths().iter();
            Some(depths.skip(depth + 1).sum::<u32>())
        };
        self.tree_indices().filter_map(late).max().unwrap_or(0)
    }

    /// Makes room in a tree of parts for nodes that are late, and for surplus roots.
    pub(super) fn keep_latency(&mut self, tree: u8, now: Duration) {
        self.reason = Reason::Latency;
        if let Some(depth) = self.depth_in_time(tree) {
            self.raise_a_strong_one(tree, depth, now);
            self.raise_late_ones(tree, depth, now);
        }
    }

    /// Turns the strongest node whose children would be late into a root, if all slots further up
    /// are taken and at least two other roots can then move below it.
    fn raise_a_strong_one(&mut self, tree: u8, depth: u32, now: Duration) {
        let record = self.tree(tree);
        let surplus = record.fed_count().saturating_sub(record.fed_target(&self.policy));
        let has_slot = record.shallowest_open().is_some_and(|open| open < depth);
        if surplus < 2 || has_slot {
            return;
        }
        let roots = self.roots(tree).take(MAX_EXAMINED);
        let low = roots.filter(|root| self.height(*root) < depth);
        if low.take(2).count() < 2 {
            return;
        }
        let open = self.shallow_open(tree, depth, MAX_EXAMINED).into_iter();
        let may = open.filter(|node| {
            self.free(*node) >= 2 && self.is_movable(*node, now) && self.has_cdn_room(*node, 0)
        });
        if let Some(node) = may.max_by_key(|node| self.free(*node)) {
            self.move_to(node, NodeSource::Cdn, false, now);
        }
    }

    /// Moves some of the deepest nodes that are late, with what is below them, to slots where they
    /// are in time, or to the CDN.
    fn raise_late_ones(&mut self, tree: u8, depth: u32, now: Duration) {
        for _ in 0..MAX_MOVED {
            let deepest = self.tree(tree).deepest();
            if deepest <= depth {
                return;
            }
            let leaves = self.some_leaves(tree, deepest).into_iter();
            let tops = leaves.filter_map(|leaf| {
                let mut way = self.upwards(leaf);
                way.find(|node| self.node(*node).depth() == depth + 1)
            });
            let mut tops = tops.filter(|top| self.is_movable(*top, now));
            let Some(top) = tops.find(|top| self.has_cdn_room(*top, 0)) else {
                return;
            };
            let place = self.find_slot(top).map_or(NodeSource::Cdn, NodeSource::Parent);
            self.move_to(top, place, false, now);
        }
    }

    /// Whether the CDN's budgets allow the node as a root.
    fn may_be_fed(&self, node: NodeRef) -> bool {
        match self.node(node).source() {
            NodeSource::Cdn => !self.is_too_much(node, self.stream_cost()),
            NodeSource::Parent(_) | NodeSource::None => self.has_cdn_room(node, 0),
        }
    }
}
