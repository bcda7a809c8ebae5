//! Helpers: strong peers that join the tree of a rendition that they do not watch.
//!
//! If the viewers of a rendition offer too few slots, the CDN must feed a root for each missing
//! slot, while the viewers of another rendition may have slots to spare. A viewer of the other
//! rendition that could serve [`MIN`] children in the short tree joins it as an additional root.
//! It takes over other roots as soon as data has flowed to it. After [`MIN_HELPER_TIME`], a helper without
//! children leaves the tree.
//!
//! A peer that wants its tracks in parts helps in another way: see [`super::bridges`].
//!
//! The planner does not know a peer's downlink. It assumes that a peer that can send a rendition
//! three times beside everything else can also receive it once.

use core::time::Duration;

use espalier_protocol::TrackIndex;

use super::bridges::wants_parts;
use super::index::{FIRST_IDLE, LAST_IDLE};
use super::node::{NodeRef, PeerRef, TreeKey};
use super::{Forest, Tree};

/// How long a tree must have had too many roots before it gets a helper. Newcomers can serve soon,
/// so a flash crowd needs no helpers.
pub(super) const HELPER_DELAY: Duration = Duration::from_secs(15);
/// The least number of roots that a helper must be able to take over. It is a root itself.
const MIN: u64 = 3;
/// The least time that a peer remains a helper.
const MIN_HELPER_TIME: Duration = Duration::from_secs(60);
/// In this time, in milliseconds, one helper joins for every [`PART`] surplus roots. After a search
/// that finds none, the next search waits for the same time.
const ROUND_MS: u64 = 4_000;
const PART: u64 = 8;
/// How many roots are examined to find one that the helper may serve.
pub(super) const MAX_ROOTS: usize = 8;
/// How many peers of each list a search examines, and how many in total.
const PER_LIST: usize = 2;
const MAX_EXAMINED: usize = 64;

/// The track that a peer helps with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Help {
    pub(super) track: TrackIndex,
    /// When it began; for a bridge, when it was last seen to have children.
    pub(super) since: Duration,
}

/// The pause after a search, while the CDN feeds this many surplus roots.
pub(super) fn pause(found: bool, surplus: u32) -> Duration {
    Duration::from_millis(match found {
        true => ROUND_MS * PART / u64::from(surplus),
        false => ROUND_MS,
    })
}

impl Forest {
    /// Adds one helper to all trees of a track if one of them has too few slots. Only the tree of
    /// the first stripe triggers this.
    pub(super) fn seek_helper(&mut self, tree: u8, now: Duration) {
        let TreeKey { track, stripe } = self.tree(tree).key;
        if !self.tree(tree).rendition || stripe != 0 {
            return;
        }
        let stripes = self.trees().filter(|tree| tree.key.track == track);
        let surplus = |tree: &Tree| {
            let target = tree.fed_target(&self.policy);
            tree.fed_count().saturating_sub(target)
        };
        let surplus = stripes.map(surplus).max().unwrap_or(0);
        if u64::from(surplus) < MIN {
            self.tree_mut(tree).next_helper = None;
            return;
        }
        let due = *self.tree_mut(tree).next_helper.get_or_insert(now + HELPER_DELAY);
        if now < due {
            return;
        }
        let helper = self.find_helper(tree, now);
        let pause = pause(helper.is_some(), surplus);
        self.tree_mut(tree).next_helper = Some(now + pause);
        if let Some(helper) = helper {
            self.set_help(helper, Some(Help { track, since: now }));
            self.update_trees(helper, now);
        }
    }

    /// Finds the strongest peer without children in another rendition that has enough slots. It
    /// never takes the last peer of a list.
    fn find_helper(&mut self, short: u8, now: Duration) -> Option<PeerRef> {
        let mut examined = 0;
        let found = self.spare_peers(short).take(MAX_EXAMINED).find(|node| {
            examined += 1;
            let peer = self.node(*node).peer;
            let stripes = u64::from(self.policy.stripes());
            let needed = self.tree(short).cost.saturating_mul(MIN * stripes);
            self.is_movable(*node, now)
                && self.upload_left(peer) >= needed
                && self.roots(short).take(MAX_ROOTS).any(|root| self.may_meet(*node, root))
                && !self.helping.contains_key(&peer)
                && !self.lowered.contains_key(&peer)
                && !wants_parts(&self.peer(peer).wanted)
        });
        let found = found.map(|node| self.node(node).peer);
        self.work.examined += examined;
        found
    }

    /// The first peers of each list of idle nodes in renditions with enough slots, the strongest and
    /// deepest first.
    fn spare_peers(&self, short: u8) -> impl Iterator<Item = NodeRef> + '_ {
        let rich = self.tree_indices().filter(move |other| {
            let tree = self.tree(*other);
            let same = tree.key.track == self.tree(short).key.track;
            tree.rendition && !same && tree.fed_count() <= tree.fed_target(&self.policy)
        });
        let next = |node: &NodeRef| self.node(*node).next_listed.get();
        rich.flat_map(move |other| {
            let tree = self.tree(other);
            let lists = (FIRST_IDLE..=LAST_IDLE).rev().flat_map(move |class| {
                let depths = (1..=tree.deepest()).rev();
                depths.flat_map(move |depth| {
                    let areas = tree.index.open_areas();
                    areas.filter_map(move |area| tree.index.first(area, depth, class))
                })
            });
            let lists = lists.filter(move |first| next(first).is_some());
            lists.flat_map(move |first| core::iter::successors(Some(first), next).take(PER_LIST))
        })
    }

    /// The part of the peer's upload budget that none of its trees uses, in wire bit/s.
    fn upload_left(&self, peer: PeerRef) -> u64 {
        let nodes = self.nodes_of(peer).map(|node| {
            let record = self.node(node);
            let edges = u64::from(record.carried() + u32::from(record.reserved_for_others));
            self.cost_at(node).saturating_mul(edges)
        });
        self.peer(peer).upload_bps.saturating_sub(nodes.sum())
    }

    /// Checks the next helper, and releases it if it has no children in the trees that it helps and
    /// has stayed long enough.
    pub(super) fn release_a_helper(&mut self, now: Duration) {
        let from = (core::ops::Bound::Excluded(self.asked_helper), core::ops::Bound::Unbounded);
        let next = self.helping.range(from).next().or_else(|| self.helping.first_key_value());
        let Some((helper, help)) = next.map(|(helper, help)| (*helper, *help)) else {
            return;
        };
        self.asked_helper = helper;
        let serves = self.nodes_of(helper).any(|node| {
            let helps = self.tree_of(node).key.track == help.track || self.is_bridge(node);
            helps && self.node(node).carried() > 0
        });
        let bridges = self.acts_as_bridge(helper);
        if serves {
            if bridges {
                let help = Help { since: now, ..help };
                self.helping.insert(helper, help);
            }
            return;
        }
        let is_new = now < help.since + MIN_HELPER_TIME;
        let stays = match bridges {
            true => self.keeps_bridge(helper, is_new),
            false => is_new,
        };
        if !stays {
            self.set_help(helper, None);
            self.update_trees(helper, now);
        }
    }

    pub(super) fn set_help(&mut self, peer: PeerRef, help: Option<Help>) {
        self.count_roots_of(peer, false);
        let before = match help {
            Some(help) => self.helping.insert(peer, help),
            None => self.helping.remove(&peer),
        };
        self.count_roots_of(peer, true);
        for node in self.nodes_of(peer).collect::<Vec<_>>() {
            self.reindex(node);
        }
        if before.map(|help| help.track) != help.map(|help| help.track) {
            let id = self.peer(peer).id;
            self.changes.offers.push(id);
        }
    }

    /// The track that the peer relays as a helper.
    pub(crate) fn helps_with(&self, peer: PeerRef) -> Option<TrackIndex> {
        match self.helping.is_empty() {
            true => None,
            false => self.helping.get(&peer).map(|help| help.track),
        }
    }
}
