//! Bridges: peers that take a track in parts, and feed the tree of its whole segments.
//!
//! Peers that support parts are in other trees than peers that do not. A segment consists of the
//! bytes of its parts, so a peer in the tree of parts can be a root in the tree of whole segments
//! without reading anything from the CDN. All other roots then move below it, and the CDN feeds
//! only the tree of parts.
//!
//! A bridge is a helper (see [`super::helpers`]) that wants parts. It feeds the trees of all tracks
//! that it takes in parts. Its source there is the CDN, from which it reads what it lacks. It stays
//! a root while it is a bridge, and is removed if it cannot serve any more, or if no peer needs it.
//!
//! If a bridge leaves, the CDN feeds a root again, as it does when any only root leaves, until
//! another bridge has joined.

use core::cmp::Reverse;
use core::time::Duration;

use espalier_protocol::TrackName;

use super::budget::band;
use super::helpers::{HELPER_DELAY, Help, MAX_ROOTS, pause};
use super::node::{NodeRef, NodeSource, PeerRef, TreeKey, count};
use super::proximity::region_of;
use super::{Forest, Tree};

/// How long the CDN must have fed a tree before it gets its first bridges. At the start of a
/// stream, the search can then choose among all peers that joined in the first seconds. Further
/// bridges, for roots that find no slot, wait as long as other helpers.
const SOON: Duration = Duration::from_secs(2);
/// How many candidates a search compares: half of them in the region of the roots.
const MAX_EXAMINED: usize = 32;

/// Whether a peer that wants these tracks wants them in parts.
pub(super) fn wants_parts(tracks: &[TrackName]) -> bool {
    let mut names = tracks.iter().map(TrackName::as_str);
    names.any(|name| name == TrackName::IN_PARTS)
}

impl Forest {
    /// Whether the peer is a bridge for the tracks that it takes in parts.
    pub(super) fn acts_as_bridge(&self, peer: PeerRef) -> bool {
        self.helps_with(peer).is_some() && wants_parts(&self.peer(peer).wanted)
    }

    /// Whether the node's peer is a bridge and has the segments of this tree in parts.
    pub(crate) fn is_bridge(&self, node: NodeRef) -> bool {
        let record = self.node(node);
        self.acts_as_bridge(record.peer) && {
            let key = self.tree(record.tree).key;
            let track = key.track.parts();
            track != key.track && self.by_key.contains_key(&TreeKey { track, ..key })
        }
    }

    /// Counts the roots of all helpers, or stops counting them, because a tree of parts comes or
    /// goes.
    pub(super) fn count_helpers(&mut self, added: bool) {
        for helper in self.helping.keys().copied().collect::<Vec<_>>() {
            self.count_roots_of(helper, added);
        }
    }

    /// Adds a bridge from this tree of parts to the trees of the same track in whole segments, if
    /// the CDN feeds them, or if they have fewer roots than the policy wants. Only the tree of the
    /// first stripe triggers this.
    pub(super) fn seek_bridge(&mut self, parts: u8, now: Duration) {
        let key = self.tree(parts).key;
        if !key.track.is_parts() || key.stripe != 0 {
            return;
        }
        let track = key.track.whole();
        let Some(whole) = self.by_key.get(&TreeKey { track, ..key }).copied() else {
            return;
        };
        let stripes = || self.trees().filter(|tree| tree.key.track == track);
        let fed = stripes().map(Tree::fed_count).max().unwrap_or(0);
        let bridges = stripes().map(|tree| tree.bridge_count).min().unwrap_or(0);
        let others = self.tree(whole).members.saturating_sub(bridges);
        let has_few = bridges < self.policy.target_roots().min(others);
        if self.tree(parts).members == 0 || (fed == 0 && !has_few) {
            self.tree_mut(whole).next_bridge = None;
            return;
        }
        let latest = now + if has_few { SOON } else { HELPER_DELAY };
        let due = self.tree(whole).next_bridge;
        let due = due.map_or(latest, |due| due.min(latest));
        self.tree_mut(whole).next_bridge = Some(due);
        if now < due {
            return;
        }
        let bridge = self.find_bridge(whole, parts);
        let next = match bridge {
            // Whether more bridges are needed is known when the roots have moved below this one.
            Some(_) if has_few => None,
            _ => Some(now + pause(bridge.is_some(), fed.max(1))),
        };
        self.tree_mut(whole).next_bridge = next;
        if let Some(bridge) = bridge {
            self.set_help(bridge, Some(Help { track, since: now }));
            self.update_trees(bridge, now);
            for root in self.nodes_of(bridge).collect::<Vec<_>>() {
                let tree = self.node(root).tree;
                if self.is_bridge(root) {
                    let tree = self.tree_mut(tree);
                    tree.next_bridge = tree.next_bridge.and(next);
                    // Other helpers cost the CDN a copy, so they wait until no bridge is found.
                    tree.next_helper = None;
                }
            }
        }
    }

    /// Finds the best bridge between two trees. It can serve most of the nodes that need it, is
    /// near them, and has much upload left.
    fn find_bridge(&mut self, whole: u8, parts: u8) -> Option<PeerRef> {
        let is_bridge = |root: &NodeRef| self.is_bridge(*root);
        let fed = self.roots(whole).filter(|root| !is_bridge(root));
        let bridges = self.roots(whole).filter(is_bridge);
        let served = bridges.flat_map(|bridge| self.children(bridge));
        let tops: Vec<_> = fed.chain(served).take(MAX_ROOTS).collect();
        let region = region_of(self.node(*tops.first()?).area());
        let near = |area: u8| region_of(area) == region;
        let mut open = self.shallow_open_in(parts, near, 1, MAX_EXAMINED / 2);
        open.extend(self.shallow_open(parts, 1, MAX_EXAMINED / 2));
        self.work.examined += count(open.len());
        let able = open.into_iter().filter(|node| self.can_be_bridge(*node));
        let rated = able.map(|node| {
            let record = self.node(node);
            let meets = tops.iter().filter(|top| self.may_meet(node, **top));
            // Each level of the tree of parts adds latency. So peers that have children there come
            // second unless they have much more room.
            let room = band(self.room_of_bridge(record.peer)) + u32::from(record.carried() == 0);
            let rating = (meets.count(), near(record.area()), room);
            (rating, Reverse(record.joined_at), record.peer)
        });
        let best = rated.filter(|((meets, ..), ..)| *meets > 0).max();
        best.map(|(_, _, peer)| peer)
    }

    /// Whether the peer of this node, which can take a child in a tree of parts, may become a
    /// bridge.
    fn can_be_bridge(&self, node: NodeRef) -> bool {
        let peer = self.node(node).peer;
        wants_parts(&self.peer(peer).wanted)
            && !self.peer(peer).distrusted
            && !self.helping.contains_key(&peer)
            && !self.lowered.contains_key(&peer)
            && !self.changing_rendition.contains(&peer)
            && self.room_of_bridge(peer) > 0
    }

    /// The number of children that the peer could have as a bridge if each took all tracks that the
    /// peer takes in parts.
    fn room_of_bridge(&self, peer: PeerRef) -> u32 {
        let keys = self.nodes_of(peer).map(|node| self.tree_of(node).key);
        let parts = keys.filter(|key| key.stripe == 0 && key.track.is_parts());
        let whole = parts.filter_map(|key| {
            let track = key.track.whole();
            self.by_key.get(&TreeKey { track, ..key })
        });
        let cost = whole.fold(0_u64, |sum, tree| sum.saturating_add(self.cost_in(peer, *tree)));
        self.room_beside(peer, cost)
    }

    /// Whether a bridge without children should stay: it can serve, and there are peers for it, or
    /// there were a short time ago.
    pub(super) fn keeps_bridge(&self, peer: PeerRef, was_used: bool) -> bool {
        let target = self.policy.target_roots();
        let is_root = |node: &NodeRef| self.node(*node).source() == NodeSource::Cdn;
        let mut roots = self.nodes_of(peer).filter(is_root);
        roots.any(|root| {
            let tree = self.tree_of(root);
            let is_needed = tree.members > tree.bridge_count && tree.bridge_count <= target;
            self.is_bridge(root)
                && self.has_reclaimable_slot(self.node(root))
                && (was_used || is_needed)
        })
    }
}
