//! Tracks, their rates, and the policy. A change of these can affect the whole audience; all other
//! events affect a bounded part of it.

use core::time::Duration;

use espalier_protocol::{TrackIndex, TrackName};

use super::Forest;
use super::Tree;
use super::node::{Flags, NodeRef, NodeSource, TreeKey};
use super::reasons::Reason;
use crate::cell::events::TrackInfo;
use crate::policy::Policy;
use crate::state::TrackRecord;

/// The rate that is assumed for a track until it has been measured.
const ASSUMED_RATE_BPS: u64 = 2_000_000;
impl Forest {
    pub(crate) fn track_named(&self, name: &TrackName) -> Option<TrackIndex> {
        self.trees().find(|tree| tree.name == *name).map(|tree| tree.key.track)
    }

    /// Returns the tracks with their planned rates.
    pub(crate) fn track_records(&self) -> Vec<TrackRecord> {
        let record = |tree: &Tree| TrackRecord {
            index: tree.key.track,
            name: tree.name.clone(),
            default: tree.default,
            rendition: tree.rendition,
            rate_bps: tree.rate_bps,
            measured: tree.measured,
        };
        let tracks = self.trees().filter(|tree| tree.key.stripe == 0);
        tracks.map(record).collect()
    }

    /// Replaces the channel's tracks. The trees of removed tracks are removed, and each peer joins
    /// the trees of the new tracks that it wants.
    pub(crate) fn set_tracks(&mut self, tracks: &[TrackInfo], now: Duration) {
        self.changes.tracks = true;
        let same =
            |tree: &Tree, info: &TrackInfo| tree.name == info.name && tree.key.track == info.index;
        let gone: Vec<_> = self
            .trees()
            .filter(|tree| !tracks.iter().any(|info| same(tree, info)))
            .map(|tree| tree.key)
            .collect();
        for key in gone {
            self.remove_tree(key);
        }
        for info in tracks {
            self.add_trees(info);
            for tree in self.trees_of(info.index) {
                let tree = self.tree_mut(tree);
                (tree.default, tree.rendition) = (info.default, info.rendition);
            }
            self.set_rate(info.index, info.rate_bps, now);
        }
        for (_, peer) in self.peers() {
            self.update_trees(peer, now);
        }
    }

    /// Adds the trees of a track that the cell does not have yet.
    fn add_trees(&mut self, info: &TrackInfo) {
        let taken = self.trees_of(info.index).next().is_some();
        if taken || self.track_named(&info.name).is_some() {
            return;
        }
        for stripe in 0..self.policy.stripes() {
            let track = info.index;
            let key = TreeKey { track, stripe };
            let mut tree = Tree::new(key, info.name.clone(), info.default);
            tree.rate_bps = ASSUMED_RATE_BPS;
            self.insert_tree(tree);
        }
    }

    /// Adds a tree without members, if there is still room for one.
    pub(super) fn insert_tree(&mut self, mut tree: Tree) {
        tree.cost = self.policy.child_cost(tree.key.track, tree.rate_bps);
        let free = self.trees.iter().position(Option::is_none);
        let slot = free.unwrap_or(self.trees.len());
        let Ok(number) = u8::try_from(slot) else {
            return;
        };
        if slot == self.trees.len() {
            self.trees.push(None);
        }
        self.count_helpers(false);
        self.by_key.insert(tree.key, number);
        self.trees[slot] = Some(tree);
        self.count_helpers(true);
        self.used_trees[slot / 64] |= 1 << (slot % 64);
    }

    /// The trees of a track, one for each stripe.
    pub(super) fn trees_of(&self, track: TrackIndex) -> impl Iterator<Item = u8> + use<> {
        let key = |stripe| TreeKey { track, stripe };
        let trees = self.by_key.range(key(0)..=key(u8::MAX));
        trees.map(|(_, slot)| *slot).collect::<Vec<_>>().into_iter()
    }

    /// Removes a tree with all its nodes. Nothing of it is left, so nothing has to be repaired.
    pub(super) fn remove_tree(&mut self, key: TreeKey) {
        let members: Vec<NodeRef> = self.members(key).collect();
        for node in &members {
            if self.node(*node).source() == NodeSource::Cdn {
                self.count_root(*node, false);
            }
            self.release_sides(*node);
        }
        for node in members {
            self.touched_by_node(node);
            self.drop_node(node);
        }
        self.rates.retain(|change| change.track != key.track);
        self.count_helpers(false);
        let slot = self.by_key.remove(&key);
        self.count_helpers(true);
        if let Some(slot) = slot {
            self.trees[usize::from(slot)] = None;
            self.used_trees[usize::from(slot / 64)] &= !(1 << (slot % 64));
        }
    }

    /// Removes what is kept outside a node's record, because its whole tree is removed.
    fn release_sides(&mut self, node: NodeRef) {
        if let Some(former) = self.former_sources.remove(&node)
            && let NodeSource::Parent(parent) = former.source
        {
            self.leaving.remove(&(parent, node));
        }
        self.root_since.remove(&node);
        let record = self.node_mut(node);
        record.flags.set(Flags::MOVING, false);
        (record.children, record.leaving, record.reserved_for_others) = (0, 0, 0);
    }

    /// Replaces the policy and adapts all trees to it.
    pub(crate) fn set_policy(&mut self, mut policy: Policy, now: Duration) {
        if policy.leaves_stripes_to_planner() {
            policy.stripes = self.stripes_to_start_with(now);
        }
        // The follow-up work of each event keeps the latency target and chooses the number of
        // stripes, so nothing has to be planned again.
        self.policy.latency_target_ms = policy.latency_target_ms;
        self.policy.stripe_choice = policy.stripe_choice;
        self.striping.is_inherited = false;
        if self.policy != policy {
            self.plan_with_policy(policy, now);
        }
    }

    /// Adapts all trees to another policy.
    pub(super) fn plan_with_policy(&mut self, policy: Policy, now: Duration) {
        let stripes = self.policy.stripes();
        let other_privacy = policy.privacy() != self.policy.privacy();
        self.end_changes();
        self.policy = policy;
        self.changes.policy = true;
        for tree in self.trees.iter_mut().flatten() {
            tree.cost = self.policy.child_cost(tree.key.track, tree.rate_bps);
        }
        self.recount_roots();
        if stripes != self.policy.stripes() {
            self.restripe(stripes, now);
        }
        let peers: Vec<_> = self.peers().into_iter().map(|(_, peer)| peer).collect();
        self.reweigh(&peers, now);
        if other_privacy {
            for peer in &peers {
                self.keep_privacy_of(*peer, now);
            }
        }
        let trees: Vec<_> = self.by_key.keys().copied().collect();
        for key in trees {
            self.cut_depth(key, now);
        }
    }

    /// Moves nodes that are deeper than the policy allows.
    fn cut_depth(&mut self, key: TreeKey, now: Duration) {
        let most = self.policy.max_depth();
        let deepest = |forest: &Self| {
            let slot = forest.by_key.get(&key);
            slot.map_or(0, |slot| forest.tree(*slot).deepest())
        };
        // A subtree may still be too deep in its new place. The next round then moves the part that
        // is.
        while deepest(self) > most {
            let members: Vec<_> = self.members(key).collect();
            for node in members {
                if self.node(node).depth() == most + 1 {
                    self.reason = Reason::TooDeep;
                    self.evict(node, now);
                }
            }
        }
    }
}
