//! The number of stripes, if the policy leaves it to the planner.
//!
//! Each of these rules can ask for more stripes:
//!
//! - **Links.** Packet loss limits what one link carries, so a stripe costs at most [`MAX_STRIPE`].
//!   If the links of many viewers are too slow even so, there are [`MAX_STRIPES`]. Parts wait for
//!   such reports, because the root of a stripe must request each of their small chunks by itself.
//! - **Depth.** A viewer whose uplink carries only one copy of the stream can serve a single other
//!   one, so such viewers form a chain. With stripes, each of them sends a part of the stream to
//!   several others. The median of the [uplinks that are needed](needed) decides, in copies of what
//!   the viewer itself receives: see [`suitable`].
//! - **Rest.** What is left of an uplink below the cost of a stripe is lost. If the uplinks together
//!   cannot carry a track to all of its viewers, [`MAX_STRIPES`] lose the least.
//!
//! A track below [`SLOW_TRACK`] gets at most half of [`MAX_STRIPES`], and one below [`TINY_TRACK`] stays whole.
//!
//! If the CDN ignores ranges, the root of each stripe reads the whole stream. A small audience then gets
//! one stripe. A low `max_children` limits the number too: see [`Policy::most_stripes`].
//!
//! What a new viewer claims counts until its reports show what it has.
//!
//! Another number changes all trees of the cell. So uplinks near a limit do not change it back (see
//! [`better`]), and the more peers a cell has, the longer a change waits.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use espalier_model::{PeerId, PeerReport, PeerRole};

use super::records::PeerRef;
use super::tree::Tree;
use super::upload::Upload;
use super::voice::{Voice, Witnesses};
use super::{Forest, count};
use crate::state::Policy;

/// The most that a child of one stripe costs, in wire bit/s. A link with a round trip of 40 ms that
/// loses 1 % of its packets carries about 2.4 Mbit/s.
const MAX_STRIPE: u64 = 2_200_000;
/// The largest number of stripes.
const MAX_STRIPES: u8 = 8;
/// Below this rate in bit/s, a segment of 2 s has about one chunk for each of [`MAX_STRIPES`]. Each level
/// of a tree could then take as long as the segment.
const SLOW_TRACK: u64 = 2_500_000;
/// Below this rate, it has at most four. Stripes would then only multiply the links, whose CPU time is most of what
/// such a track costs a browser.
const TINY_TRACK: u64 = 1_000_000;
/// How long a report of a slow link counts, or of a CDN without ranges.
const SLOW_COUNTS: Duration = Duration::from_secs(60);
/// How long the links of an audience count as slow. With small stripes nobody reports them, so only
/// another try shows whether they still are.
const SLOW_LINKS: Duration = Duration::from_secs(1_800);
/// Without ranges, the roots of stripes cost so small an audience more than stripes gain.
const FEW_PEERS: usize = 20;
/// A chain of so many viewers is short enough without stripes.
const SHORT_CHAIN: u32 = 4;
/// How long the uplinks must have been too slow. New ones are not known at first.
const SHORTAGE: Duration = Duration::from_secs(10);
/// How long after a change the number does not fall. Measured uplinks vary while an audience arrives.
const FEWER_AFTER: Duration = Duration::from_secs(60);
/// The most peers whose trees one entry of the log replaces. No full cell has as many.
const MAX_PEERS: usize = 10_000;
/// The pause between two examinations of the uplinks, for each 256 peers.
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
    /// The number of peers that have joined or left since then.
    pub(super) joins_and_leaves: usize,
    changed_at: Option<Duration>,
    /// For each child that has lately reported a late parent: the last such parent, and when.
    slow: BTreeMap<Voice, (PeerId, Duration)>,
    /// Until when the links count as slow.
    slow_until: Duration,
    /// When a peer last reported that the CDN ignores ranges.
    lacked_ranges_at: Option<Duration>,
    lacking_ranges: Witnesses,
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

/// The strongest of these uplinks that together carry the stream to so many viewers, with a quarter to spare.
/// The others need not serve anybody, so they are no reason for stripes.
fn needed(mut uplinks: Vec<u64>, viewers: u32) -> Vec<u64> {
    uplinks.sort_unstable_by_key(|uplink| Reverse(*uplink));
    let mut missing = u64::from(viewers) * 125;
    uplinks.retain(|uplink| {
        let is_needed = missing > 0;
        missing = missing.saturating_sub(*uplink);
        is_needed
    });
    uplinks
}

/// The number of stripes for the median of these uplinks. It changes only for more than half of
/// them, because a change can interrupt viewers who have little buffered.
fn better_for(current: u8, mut uplinks: Vec<u64>) -> u8 {
    uplinks.sort_unstable();
    let at = |index: usize| uplinks.get(index).map_or(current, |uplink| better(current, *uplink));
    at(uplinks.len() / 2).max(at(uplinks.len().saturating_sub(1) / 2).min(current))
}

/// The most stripes that a track's segments have enough chunks for.
fn most_useful(tree: &Tree) -> u8 {
    match tree.track.rate_bps {
        _ if tree.key.track.is_parts() => MAX_STRIPES,
        ..TINY_TRACK => 1,
        TINY_TRACK..SLOW_TRACK => MAX_STRIPES / 2,
        _ => MAX_STRIPES,
    }
}

impl Forest {
    /// Takes a child's report that its parent is late. The links count as slow if half of the
    /// viewers report this, and not all about the same parent. A quarter do so with Wi-Fi alone.
    pub(super) fn note_slow_link(&mut self, parent: PeerId, child: Voice) {
        let (peers, now, striping) = (self.voice_count(), self.now, &mut self.striping);
        if peers > MAX_PEERS || striping.slow_until >= now + SLOW_LINKS - INTERVAL {
            return;
        }
        striping.slow.retain(|_, (_, at)| now < *at + SLOW_COUNTS);
        striping.slow.insert(child, (parent, now));
        let parents: BTreeSet<PeerId> = striping.slow.values().map(|(it, _)| *it).collect();
        if parents.len() > 1 && striping.slow.len() * 2 >= peers {
            (striping.slow_until, striping.examined_at) = (now + SLOW_LINKS, Duration::ZERO);
        }
    }

    /// Takes a report that the CDN ignores ranges. A guest's needs a second voice.
    pub(super) fn note_ranges(&mut self, peer: PeerRef, report: &PeerReport) {
        if report.cdn_ignores_ranges {
            let (voice, now) = (self.voice(peer), self.now);
            self.striping.lacking_ranges.note(voice, now);
            let voices = self.striping.lacking_ranges.within(SLOW_COUNTS, now);
            if self[peer].guest_of.is_none() || voices > 1 || self.voice_count() == 1 {
                self.striping.lacked_ranges_at = Some(now);
            }
        }
    }

    /// Changes the number of stripes if another one suits the uplinks better.
    pub(super) fn choose_stripes(&mut self) {
        let (peers, now) = (self.peer_count(), self.now);
        if !self.policy.leaves_stripes_to_planner() || peers > MAX_PEERS {
            self.striping.candidate = None;
            return;
        }
        let is_due = now >= self.striping.examined_at + INTERVAL * count(1 + peers / 256);
        if !is_due && self.striping.joins_and_leaves <= peers / 25 {
            return;
        }
        (self.striping.examined_at, self.striping.joins_and_leaves) = (now, 0);
        let current = self.policy.stripes();
        let least = self.least_stripes(current).unwrap_or(current);
        // A number between the two would change whenever the uplinks are measured anew.
        // More stripes mean more parents, so they must carry a twentieth more.
        let more = |tree: &Tree| {
            let most = most_useful(tree);
            (self.carried(tree, most) * 20 > self.carried(tree, least) * 21).then_some(most)
        };
        let mut best = self.watched_trees().filter_map(more).fold(least, u8::max);
        let is_recent = |at: Duration| now < at + FEWER_AFTER;
        if self.uploads.are_measured && self.striping.changed_at.is_some_and(is_recent) {
            best = best.max(current);
        }
        let are_few = peers <= if current == 1 { FEW_PEERS * 2 } else { FEW_PEERS };
        if are_few && self.striping.lacked_ranges_at.is_some_and(|at| now < at + SLOW_COUNTS) {
            best = 1;
        }
        best = best.min(self.policy.most_stripes());
        let before = self.striping.candidate.filter(|(number, _)| *number == best);
        let since = before.map_or(now, |(_, since)| since);
        let peers = u64::from(count(peers));
        let settled =
            if best <= least { Duration::from_secs((peers / 25).min(5)) } else { SHORTAGE };
        let pause = Duration::from_secs((peers * peers / 60).clamp(10, 300));
        self.striping.candidate = (best != current).then_some((best, since));
        let has_paused = self.striping.changed_at.is_none_or(|at| now >= at + pause);
        if best != current && has_paused && now >= since + settled {
            (self.striping.candidate, self.striping.changed_at) = (None, Some(now));
            self.plan_with_policy(Policy { stripes: best, ..self.policy.clone() });
        }
    }

    /// The number of stripes with which the planner begins if a policy leaves it to the planner. If
    /// the policy before did the same, it stays. It also stays if the owner is new.
    pub(super) fn stripes_to_start_with(&self) -> u8 {
        let was_chosen = self.policy.leaves_stripes_to_planner() || self.striping.is_inherited;
        match was_chosen && self.peer_count() > 0 {
            true => self.policy.stripes(),
            false => self.least_stripes(1).unwrap_or(1),
        }
    }

    /// The first tree of each track that is watched.
    fn watched_trees(&self) -> impl Iterator<Item = &Tree> {
        self.trees.values().filter(|tree| tree.key.stripe == 0 && tree.size() > 0)
    }

    /// The least number of stripes with which links carry each stripe and the trees are shallow;
    /// `None` if the rate is not known yet.
    fn least_stripes(&self, current: u8) -> Option<u8> {
        let tree =
            self.watched_trees().max_by_key(|it| it.size()).filter(|it| it.track.measured)?;
        let most = self.watched_trees().map(most_useful).max()?;
        if self.striping.has_slow_links(self.now) {
            return Some(most);
        }
        let segments = self.watched_trees().filter(|it| !it.key.track.is_parts());
        let dearest =
            segments.map(|it| self.policy.edge_cost(it.track.rate_bps)).max().unwrap_or(0);
        let carried = u8::try_from(dearest.div_ceil(MAX_STRIPE)).unwrap_or(u8::MAX);
        let would_be_deep = tree.size() / self.policy.target_roots().max(1) > SHORT_CHAIN;
        let uplinks = || needed(self.uplinks(tree), tree.size());
        let shallow = if would_be_deep { better_for(current, uplinks()) } else { current };
        Some(shallow.min(most).max(carried.clamp(1, MAX_STRIPES)))
    }

    /// The peers in a tree that can serve others.
    fn servers(&self, tree: &Tree) -> impl Iterator<Item = PeerRef> {
        let peers = tree.members.iter().map(|node| self[*node].peer);
        peers.filter(|peer| self[*peer].is_reachable() && self.contributes(*peer))
    }

    /// How many copies of a track its viewers can send to each other in so many stripes, in
    /// hundredths. More than they need does not count. For fewer stripes than now, they need a
    /// reserve of a tenth.
    fn carried(&self, tree: &Tree, stripes: u8) -> u64 {
        let needed = u64::from(tree.size().saturating_sub(self.policy.target_roots())) * 100;
        let (current, stripes) = (u64::from(self.policy.stripes()), u64::from(stripes));
        let tenths = if stripes < current { 9 } else { 10 };
        let children = self.servers(tree).map(|peer| {
            let copy = self.policy.child_cost(tree.key.track, self.rate_of(peer)) * current;
            let upload = self.expected_upload(peer) / 10 * tenths;
            u64::from(self.fitting(peer, upload, copy.div_ceil(stripes), (0, 0)))
        });
        (children.sum::<u64>() * 100 / stripes).min(needed)
    }

    /// The uplinks of the viewers in a tree that can serve others, in hundredths of what each of
    /// them receives, once for each voice. A new viewer that has not reported yet probably has what
    /// it claims.
    fn uplinks(&self, tree: &Tree) -> Vec<u64> {
        let viewers = self.servers(tree).filter(|peer| self[*peer].role == PeerRole::Contributor);
        let mut voices = BTreeSet::new();
        let uplinks = viewers.filter(|peer| voices.insert(self.voice(*peer))).map(|peer| {
            let is_new = self.now < self[peer].joined_at + CLAIM_LIFETIME;
            let unreported = self.learned_upload(peer).filter(|it| is_new && !it.has_reported());
            let upload = unreported.map_or_else(|| self.expected_upload(peer), Upload::claimed_bps);
            upload.saturating_mul(100) / self.policy.edge_cost(self.rate_of(peer))
        });
        uplinks.filter(|uplink| *uplink > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{better, better_for, needed};

    #[test]
    fn weak_uplinks_ask_for_stripes_only_if_the_strong_ones_are_not_enough() {
        let mixed = vec![450, 30, 110, 1_100, 60, 220, 30, 170];
        assert_eq!(better_for(1, needed(mixed.clone(), 8)), 1);
        assert_eq!(better_for(1, needed(mixed, 20)), 2);
        assert_eq!(better_for(1, needed(vec![110; 8], 8)), 4);
    }

    #[test]
    fn the_number_changes_only_for_more_than_half_of_the_uplinks() {
        assert_eq!(better_for(2, vec![400, 160, 400, 160]), 2);
        assert_eq!(better_for(1, vec![400, 160, 400, 160]), 1);
        assert_eq!(better_for(2, vec![400, 160, 400]), 1);
        assert_eq!(better_for(1, vec![160, 400, 160]), 2);
        assert_eq!(better_for(4, Vec::new()), 4);
    }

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
