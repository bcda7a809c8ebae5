//! The number of stripes, if the policy leaves it to the planner.
//!
//! Each of these rules can ask for more stripes:
//!
//! - **Links.** Packet loss limits what one link carries, so a stripe costs at most [`MAX_STRIPE`].
//!   If the links of many viewers are too slow even so, there are [`MAX_STRIPES`].
//! - **Depth.** A viewer whose uplink carries only one copy of the stream can serve a single other
//!   one, so such viewers form a chain. With stripes, each of them sends a part of the stream to
//!   several others. The median uplink decides, in copies of what the viewer itself receives: see
//!   [`suitable`].
//! - **Rest.** What is left of an uplink below the cost of a stripe is lost. If the uplinks together
//!   cannot carry a track to all of its viewers, [`MAX_STRIPES`] lose the least.
//!
//! What a new viewer claims counts until its reports show what it has.
//!
//! Another number changes all trees of the cell, so it is rare:
//!
//! - Uplinks near a limit do not change it back: see [`better`].
//! - It changes at once only while the cell has few peers. Later, the uplinks must have asked for
//!   it for [`SETTLED`], and [`PAUSE`] must have passed since the last change.
//! - With more than [`MAX_PEERS`] peers it stays as it is.
//!
//! No viewer loses its source. A new tree is a copy of another one, so each peer gets the new stripe
//! from the parent that has sent it the same chunks so far. Planned moves then make the trees
//! different and shallower.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use espalier_protocol::{PeerId, PeerRole};

use super::improve::MOVE;
use super::node::{FormerSource, NodeRef, NodeSource, PeerRef, TreeKey};
use super::reasons::Reason;
use super::{Forest, Tree};
use crate::planner::upload::Upload;
use crate::policy::Policy;

/// The most that a child of one stripe costs, in wire bit/s. A link with a round trip of 40 ms that
/// loses 1 % of its packets carries about 2.4 Mbit/s.
const MAX_STRIPE: u64 = 2_200_000;
/// The largest number of stripes.
const MAX_STRIPES: u8 = 8;
/// How long a child's report of a slow link counts.
const SLOW_COUNTS: Duration = Duration::from_secs(60);
/// How long the links of an audience count as slow. With small stripes nobody reports them, so only
/// another try shows whether they still are.
const SLOW_LINKS: Duration = Duration::from_secs(1_800);
/// The number of members from which on a tree is divided so that it becomes shallower. In a smaller
/// one, even a chain is short.
const MIN_MEMBERS: u32 = 5;
/// How long the uplinks must have been too slow. New ones are not known at first.
const SHORTAGE: Duration = Duration::from_secs(10);
/// Up to this number of peers, the number of stripes changes at once, and again after
/// [`SHORT_PAUSE`].
const FEW_PEERS: usize = 24;
const SHORT_PAUSE: Duration = Duration::from_secs(10);
/// The most peers in a cell whose number of stripes changes. One event plans all of them again. No
/// full cell has as many.
const MAX_PEERS: usize = 10_000;
/// With more peers than this, joins and departures cause no examination of the uplinks, and the
/// pause between two grows with the number of peers.
const QUICKLY_EXAMINED: usize = 256;
/// How long another number must have been better.
const SETTLED: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_secs(300);
/// The pause between two examinations of the uplinks, unless peers join or leave.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a new viewer's claim counts although the viewer has sent no report.
const CLAIM_LIFETIME: Duration = Duration::from_secs(10);

/// What the planner remembers to choose the number of stripes.
#[derive(Debug, Default)]
pub(super) struct Striping {
    /// The number comes from the previous owner, and the configured policy is not known yet.
    pub(super) is_inherited: bool,
    /// A number that would be better, and since when.
    candidate: Option<(u8, Duration)>,
    examined_at: Duration,
    changed_at: Option<Duration>,
    /// For each child that has lately reported a late parent: the last such parent, and when.
    slow: BTreeMap<PeerId, (PeerId, Duration)>,
    /// Until when the links count as slow.
    slow_until: Duration,
}

/// What a viewer can send to others.
struct Uplink {
    upload_bps: u64,
    /// What the planner reserves for one child with all of its stripes.
    copy_bps: u64,
    most_children: u64,
}

impl Striping {
    /// Continues with the number of the previous owner, which may have chosen it at this time.
    pub(super) fn inherited(changed_at: Option<Duration>) -> Self {
        Self { is_inherited: true, changed_at, ..Self::default() }
    }

    /// Whether the links between the viewers count as slow.
    pub(super) fn has_slow_links(&self, now: Duration) -> bool {
        now < self.slow_until
    }

    /// Whether another number would be better, and has to wait.
    pub(super) fn is_waiting(&self) -> bool {
        self.candidate.is_some()
    }
}

/// The number of stripes for an uplink that carries this many hundredths of the stream: the least
/// one with which the uplink can serve two others, and keep the reserve of
/// [`Policy::child_cost`].
fn suitable(uplink: u64) -> u8 {
    match uplink {
        260.. => 1,
        150.. => 2,
        _ => 4,
    }
}

/// The number of stripes to change to. A change from one number of several to another, and back to
/// a single stripe, needs an uplink that is a quarter beyond the limit.
fn better(current: u8, uplink: u64) -> u8 {
    let suitable_now = suitable(uplink);
    if suitable_now < current {
        suitable(uplink * 4 / 5).min(current)
    } else if current > 1 {
        suitable(uplink * 5 / 4).max(current)
    } else {
        suitable_now
    }
}

impl Forest {
    /// Takes a child's report that its parent is late. The links count as slow if a quarter of the
    /// viewers report this, and not all about the same parent.
    pub(super) fn note_slow_link(&mut self, parent: PeerId, child: PeerId, now: Duration) {
        let peers = self.peer_count();
        if peers > MAX_PEERS || self.striping.slow_until >= now + SLOW_LINKS - INTERVAL {
            return;
        }
        let striping = &mut self.striping;
        striping.slow.retain(|_, (_, at)| now < *at + SLOW_COUNTS);
        striping.slow.insert(child, (parent, now));
        let parents: BTreeSet<PeerId> = striping.slow.values().map(|(it, _)| *it).collect();
        if parents.len() > 1 && striping.slow.len() * 4 >= peers {
            striping.slow_until = now + SLOW_LINKS;
            striping.examined_at = Duration::ZERO;
        }
    }

    /// Changes the number of stripes if another one suits the uplinks better.
    pub(super) fn choose_stripes(&mut self, now: Duration) {
        let peers = self.peer_count();
        if !self.policy.leaves_stripes_to_planner() || peers > MAX_PEERS {
            self.striping.candidate = None;
            return;
        }
        let pause = INTERVAL * super::node::count(peers.div_ceil(QUICKLY_EXAMINED).max(1));
        if !(self.is_urgent && peers <= QUICKLY_EXAMINED) && now < self.striping.examined_at + pause
        {
            return;
        }
        self.striping.examined_at = now;
        let current = self.policy.stripes();
        let least = self.least_stripes(current, now).unwrap_or(current);
        let best = self.fullest_stripes(current, least);
        let before = self.striping.candidate.filter(|(number, _)| *number == best);
        let since = before.map_or(now, |(_, since)| since);
        let (settled, pause) = match peers {
            ..=FEW_PEERS => (Duration::ZERO, SHORT_PAUSE),
            _ => (SETTLED, PAUSE),
        };
        let settled = if best == least { settled } else { SHORTAGE };
        let has_paused = self.striping.changed_at.is_none_or(|at| now >= at + pause);
        if best == current {
            self.striping.candidate = None;
        } else if has_paused && now >= since + settled {
            self.striping.candidate = None;
            self.striping.changed_at = Some(now);
            let policy = Policy { stripes: best, ..self.policy.clone() };
            self.plan_with_policy(policy, now);
        } else {
            self.striping.candidate = Some((best, since));
        }
    }

    /// The number of stripes with which the planner begins if a policy leaves it to the planner. If
    /// the policy before did the same, it stays. It also stays if the owner is new.
    pub(super) fn stripes_to_start_with(&self, now: Duration) -> u8 {
        let was_chosen = self.policy.leaves_stripes_to_planner() || self.striping.is_inherited;
        if was_chosen && self.peer_count() > 0 {
            self.policy.stripes()
        } else {
            self.least_stripes(1, now).unwrap_or(1)
        }
    }

    /// The first tree of each track that is watched.
    fn first_trees(&self) -> impl Iterator<Item = u8> {
        self.tree_indices().filter(|tree| {
            let tree = self.tree(*tree);
            tree.key.stripe == 0 && tree.members > 0
        })
    }

    /// The least number of stripes with which links carry each stripe and the trees are shallow;
    /// `None` if the rate is not known yet.
    fn least_stripes(&self, current: u8, now: Duration) -> Option<u8> {
        let largest = self.first_trees().max_by_key(|tree| self.tree(*tree).members)?;
        let tree = self.tree(largest);
        if !tree.measured {
            return None;
        }
        if self.striping.has_slow_links(now) {
            return Some(MAX_STRIPES);
        }
        let watched = self.trees().filter(|tree| tree.members > 0);
        let copies = watched.map(|tree| self.policy.edge_cost(tree.rate_bps));
        let dearest = copies.max().unwrap_or_default();
        let carried = u8::try_from(dearest.div_ceil(MAX_STRIPE)).unwrap_or(u8::MAX);
        let carried = carried.clamp(1, MAX_STRIPES);
        let is_large = tree.members >= MIN_MEMBERS.saturating_mul(self.policy.target_roots());
        let uplink = self.typical_uplink(largest, now).filter(|_| is_large);
        let shallow = uplink.map_or(current, |uplink| better(current, uplink));
        Some(shallow.max(carried))
    }

    /// `least`, or [`MAX_STRIPES`] if the uplinks then carry more of a track that they cannot carry to
    /// all of its viewers otherwise.
    ///
    /// A number between the two would change whenever the uplinks are measured anew.
    fn fullest_stripes(&self, current: u8, least: u8) -> u8 {
        let gains =
            |tree| self.carried(tree, current, MAX_STRIPES) > self.carried(tree, current, least);
        if self.first_trees().any(gains) { MAX_STRIPES } else { least }
    }

    /// How many copies of a track its viewers can send to each other in so many stripes, in hundredths.
    /// More than they need does not count. For fewer stripes than now, they need a reserve of a tenth.
    fn carried(&self, tree: u8, current: u8, stripes: u8) -> u64 {
        let members = self.tree(tree).members;
        let needed = u64::from(members.saturating_sub(self.policy.target_roots())) * 100;
        let tenths = if stripes < current { 9 } else { 10 };
        let children = |uplink: &Uplink| {
            let cost = uplink.copy_bps.div_ceil(u64::from(stripes)).max(1);
            (uplink.upload_bps / 10 * tenths / cost).min(uplink.most_children)
        };
        let children: u64 = self.uplinks(tree).iter().map(children).sum();
        (children * 100 / u64::from(stripes)).min(needed)
    }

    /// The uplinks of a tree's members that can serve others.
    fn uplinks(&self, tree: u8) -> Vec<Uplink> {
        let track = self.tree(tree).key.track;
        let stripes = u64::from(self.policy.stripes());
        let peers =
            self.in_order(tree).into_iter().map(|node| self.node(node).peer).filter(|peer| {
                let record = self.peer(*peer);
                record.is_reachable() && self.contributes(record)
            });
        let uplink = |peer| Uplink {
            upload_bps: self.expected_upload(peer),
            copy_bps: self.policy.child_cost(track, self.rate_of(peer)) * stripes,
            most_children: u64::from(self.policy.max_children(self.peer(peer).role)),
        };
        peers.map(uplink).collect()
    }

    /// The median uplink of the viewers in a tree that can serve others, in hundredths of what each
    /// of them receives.
    fn typical_uplink(&self, tree: u8, now: Duration) -> Option<u64> {
        let peers =
            self.in_order(tree).into_iter().map(|node| self.node(node).peer).filter(|peer| {
                let record = self.peer(*peer);
                record.role == PeerRole::Contributor
                    && record.is_reachable()
                    && self.contributes(record)
            });
        let uplink = |peer| {
            let copy = self.policy.edge_cost(self.rate_of(peer));
            self.likely_upload(peer, now).saturating_mul(100) / copy
        };
        let mut uplinks: Vec<u64> = peers.map(uplink).filter(|uplink| *uplink > 0).collect();
        uplinks.sort_unstable();
        uplinks.get(uplinks.len() / 2).copied()
    }

    /// The upload that a peer probably has. A new peer that has not reported yet probably has what it
    /// claims.
    fn likely_upload(&self, peer: PeerRef, now: Duration) -> u64 {
        let is_new = now < self.peer(peer).joined_at + CLAIM_LIFETIME;
        let learned = self.learned_upload(peer);
        let unreported = learned.filter(|upload| is_new && !upload.has_reported());
        unreported.map_or_else(|| self.expected_upload(peer), Upload::claimed_bps)
    }

    /// All nodes of a tree, each after its parent.
    fn in_order(&self, tree: u8) -> Vec<NodeRef> {
        let mut nodes: Vec<NodeRef> = self.strongest_roots(tree).collect();
        let mut at = 0;
        while let Some(node) = nodes.get(at).copied() {
            nodes.extend(self.children(node));
            at += 1;
        }
        nodes
    }

    /// Adds and removes trees so that each track has one for each of the policy's stripes, of which
    /// there were `before` until now.
    pub(super) fn restripe(&mut self, before: u8, now: Duration) {
        let stripes = self.policy.stripes();
        let surplus = self.by_key.keys().filter(|key| key.stripe >= stripes);
        for key in surplus.copied().collect::<Vec<_>>() {
            self.remove_tree(key);
        }
        let known: Vec<TreeKey> = self.by_key.keys().copied().collect();
        let new = known.iter().filter(|key| key.stripe == 0).flat_map(|key| {
            let key = |stripe| TreeKey { stripe, ..*key };
            // Chunks go to the stripes in turn, so the new one takes its chunks from this one.
            (before..stripes).map(move |stripe| (key(stripe % before), key(stripe)))
        });
        let new: Vec<(TreeKey, TreeKey)> = new.collect();
        for (model, key) in &new {
            let tree = self.find_tree(*model).map(Tree::without_members);
            if let Some(mut tree) = tree {
                tree.key = *key;
                self.insert_tree(tree);
            }
        }
        for (model, key) in new {
            if let (Some(model), Some(tree)) = (self.by_key.get(&model), self.by_key.get(&key)) {
                self.copy_places(*model, *tree);
            }
        }
        self.allow_moves();
        for (_, peer) in self.peers() {
            self.update_trees(peer, now);
        }
    }

    /// Lets small trees be rearranged as if all their members had just joined.
    fn allow_moves(&mut self) {
        let now_tenths = self.now_tenths;
        for tree in self.trees.iter_mut().flatten() {
            tree.last_join_at = now_tenths;
            tree.earned = tree.earned.max(i64::from(tree.members) * MOVE);
            tree.moved.clear();
        }
    }

    /// Gives each member of a tree the same place in another tree.
    fn copy_places(&mut self, from: u8, to: u8) {
        self.reason = Reason::Stripes;
        let models = self.in_order(from);
        for model in &models {
            let node = self.add_node(self.node(*model).peer, to);
            let place = self.same_place(self.node(*model).source(), to);
            self.set_source(node, place);
            if self.node(*model).has_data() {
                self.warm_up(node);
            }
            self.set_flow(node, self.node(*model).flow());
            self.set_deadline(node, self.deadline(*model));
        }
        for model in models {
            let node = self.node_in(self.node(model).peer, to);
            if let (Some(node), Some(FormerSource { source: place, evicted })) =
                (node, self.former(model))
            {
                let place = self.same_place(place, to);
                self.set_former(node, FormerSource { source: place, evicted });
            }
        }
    }

    /// The place below the same parent in another tree.
    fn same_place(&self, place: NodeSource, tree: u8) -> NodeSource {
        match place {
            NodeSource::Parent(parent) => {
                let parent = self.node_in(self.node(parent).peer, tree);
                parent.map_or(NodeSource::Cdn, NodeSource::Parent)
            }
            NodeSource::Cdn | NodeSource::None => NodeSource::Cdn,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::better;

    #[test]
    fn the_number_follows_from_the_uplink_and_the_number_before() {
        // The uplink in hundredths of the stream, and the number after 1, 2, 3, 4 and 8 stripes.
        for (uplink, expected) in [
            (0, [4, 4, 4, 4, 4]),
            (100, [4, 4, 4, 4, 4]),
            (119, [4, 4, 4, 4, 4]),
            (120, [4, 2, 3, 4, 4]),
            (149, [4, 2, 3, 4, 4]),
            (150, [2, 2, 3, 4, 4]),
            (187, [2, 2, 3, 4, 4]),
            (188, [2, 2, 2, 2, 2]),
            (259, [2, 2, 2, 2, 2]),
            (260, [1, 2, 2, 2, 2]),
            (324, [1, 2, 2, 2, 2]),
            (325, [1, 1, 1, 1, 1]),
            (u64::MAX / 100, [1, 1, 1, 1, 1]),
        ] {
            let after = [1, 2, 3, 4, 8].map(|current| better(current, uplink));
            assert_eq!(after, expected, "{uplink} %");
        }
    }
}
