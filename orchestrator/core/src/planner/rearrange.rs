//! Planned moves in small trees, where strong nodes can be below weak ones: the first peers to join
//! are highest, whatever their upload.
//!
//! A tree is rearranged only if it is deeper than necessary. [`super::arrangement`] finds the
//! shallowest tree that needs few moves, and each node that moves goes straight to its final parent.
//! So hardly any viewer moves twice:
//!
//! - While viewers are joining, nothing moves. The CDN feeds those for which there is no slot yet.
//! - An upload that is still being learned counts as what the peer claims.
//! - The moves that are left are remembered, and only replaced if they no longer fit.
//! - A node that has moved keeps its parent for a minute.
//!
//! The moves are make-before-break. They are made one after the other, each as soon as its slot is
//! free: see [`super::steps`]. If a strong node becomes a root in place of a weaker one, there is
//! one root too many until the weaker one moves below.
//!
//! Each new member earns one planned move, which can be used for a minute. Each viewer-hour earns
//! as many as the policy allows. After that minute nothing is rearranged while peers are being kept
//! apart, so that a peer that keeps reporting others cannot make nodes move.
//!
//! With stripes, one tree is rearranged after the other. What a peer sends in the other trees is no
//! room in this one, so peers that are high in one tree are low in the others.

use core::time::Duration;

use espalier_protocol::PeerRole;

use super::arrangement::{self, Above, Aim, Member, depths};
use super::improve::{INTERVAL, MOVE};
use super::node::{Flags, Flow, Node, NodeRef, NodeSource};
use super::roots::MAX_MOVED;
use super::steps::Moves;
use super::{Forest, Tree};

/// A tree with more members takes too long to examine.
const MAX_MEMBERS: u32 = 64;
/// The pause between two examinations of a tree, and of one in which no edge has changed.
const PAUSE: Duration = Duration::from_secs(2);
const LONG_PAUSE: Duration = Duration::from_secs(5);
/// How long moved nodes stay where they are, whatever the reason for another move is.
const MOVE_PAUSE: Duration = Duration::from_secs(5);
/// How long no peer may have joined a tree of up to [`FEW`] members, in tenths of a second. New
/// peers change which moves are useful. They change less in a larger tree, so this time is shorter
/// there.
const JOIN_PAUSE: u32 = 35;
const FEW: u32 = 12;
/// How long a surplus root waits for its final parent after it joined, in tenths of a second.
const MAX_WAIT: u32 = 450;
/// How long it waits at most after no peer has joined for that time, in tenths of a second.
const PLANNING: u32 = 20;
/// How long a tree counts as new after a peer joined, in tenths of a second: the moves that new
/// members earn can be used, and no node moves twice.
const NEW_TREE_TIME: u32 = 600;
/// How many earned moves are saved after that.
const MAX_SAVED: i64 = 8 * MOVE;
/// How long no two peers may have been kept apart in a tree that does not grow, in tenths of a
/// second.
const STABLE_TIME: u32 = 600;

/// The members of a small tree. Both lists have the same order.
struct SmallTree {
    nodes: Vec<NodeRef>,
    members: Vec<Member>,
}

impl SmallTree {
    fn find(&self, node: NodeRef) -> Option<usize> {
        self.nodes.iter().position(|other| *other == node)
    }

    fn place_of(&self, above: Above) -> NodeSource {
        above.map_or(NodeSource::Cdn, |above| NodeSource::Parent(self.nodes[above]))
    }
}

impl Forest {
    /// Whether the tree may still have to be rearranged: an edge has changed since it was last
    /// examined, or some moves are left.
    pub(super) fn is_unordered(&self, tree: u8) -> bool {
        let record = self.tree(tree);
        let is_examined = record.examined_at.0 == self.version;
        self.may_rearrange(tree) && !(is_examined && record.planned_moves.is_empty())
    }

    fn may_rearrange(&self, tree: u8) -> bool {
        let record = self.tree(tree);
        (3..=MAX_MEMBERS).contains(&record.members)
    }

    /// Whether a peer joined the small tree during the last minute.
    pub(super) fn is_new(&self, tree: u8) -> bool {
        self.may_rearrange(tree) && self.now_tenths < self.tree(tree).last_join_at + NEW_TREE_TIME
    }

    /// Whether one of the roots will move below another that replaces it.
    pub(super) fn is_replacing_a_root(&self, tree: u8) -> bool {
        let is_root = |node: NodeRef| self.node(node).source() == NodeSource::Cdn;
        let mut moves = self.tree(tree).planned_moves.iter();
        self.may_rearrange(tree) && moves.any(|(node, to)| *to != NodeSource::Cdn && is_root(*node))
    }

    /// How long no peer may have joined the tree before it is rearranged, in tenths of a second.
    fn join_pause(&self, tree: u8) -> u32 {
        JOIN_PAUSE * FEW / self.tree(tree).members.max(FEW)
    }

    /// Whether the root has just joined a small tree whose shape will soon be planned.
    pub(super) fn awaits_final_parent(&self, root: NodeRef) -> bool {
        let node = self.node(root);
        let tree = self.tree(node.tree);
        let planned_at = tree.last_join_at + self.join_pause(node.tree) + PLANNING;
        tree.members <= FEW
            && self.plans_roots(node.tree)
            && self.now_tenths < planned_at.min(node.joined_at + MAX_WAIT)
    }

    /// Whether a plan for the tree's shape also decides which roots move below others. Bridges
    /// decide it for their trees. Trees of several stripes are planned one after the other, which
    /// takes too long.
    pub(super) fn plans_roots(&self, tree: u8) -> bool {
        let record = self.tree(tree);
        record.bridge_count == 0 && record.next_bridge.is_none() && self.policy.stripes() == 1
    }

    /// Records a planned move if the tree is small.
    pub(super) fn note_moved(&mut self, node: NodeRef) {
        let now_tenths = self.now_tenths;
        let tree = self.node(node).tree;
        if !self.may_rearrange(tree) {
            return;
        }
        let tree = self.tree_mut(tree);
        tree.moved.retain(|(_, at)| now_tenths < at + NEW_TREE_TIME);
        tree.moved.push((node, now_tenths));
    }

    /// Removes the record of a planned move that failed, so that the node may make another.
    pub(super) fn forget_move(&mut self, node: NodeRef) {
        let tree = self.node(node).tree;
        self.tree_mut(tree).moved.retain(|(moved, _)| *moved != node);
    }

    /// Whether the node has made a planned move in the last minute.
    pub(super) fn has_moved(&self, node: NodeRef) -> bool {
        let record = self.node(node);
        let mut moved = self.tree(record.tree).moved.iter();
        moved.any(|(moved, at)| {
            *moved == node && *at >= record.joined_at && self.now_tenths < at + NEW_TREE_TIME
        })
    }

    /// Makes the next planned moves in a small tree, if they lead to a shallower one. Returns
    /// whether no other planned moves should be made now.
    pub(super) fn rearrange(&mut self, tree: u8, now: Duration) -> bool {
        let record = self.tree(tree);
        if !self.may_rearrange(tree) {
            return false;
        }
        if self.now_tenths < record.last_join_at + self.join_pause(tree) {
            return true;
        }
        let (version, at) = record.examined_at;
        let is_pending = !record.planned_moves.is_empty();
        if !is_pending && self.other_stripes(tree).any(|it| !it.planned_moves.is_empty()) {
            return true;
        }
        let pause = match version == self.version {
            _ if is_pending => INTERVAL,
            false => PAUSE,
            true => LONG_PAUSE,
        };
        if now < at + pause {
            return is_pending;
        }
        let affordable = self.affordable_moves(tree, now);
        let small_tree = self.small_tree(tree, now);
        let to = self.remaining(tree, &small_tree).or_else(|| {
            if affordable == 0 {
                return None;
            }
            let to = self.shallowest(tree, &small_tree, now)?;
            let moved = arrangement::moved(&small_tree.members, &to).count();
            (moved <= affordable).then_some(to)
        });
        self.tree_mut(tree).examined_at = (self.version, now);
        let Some(to) = to else {
            self.tree_mut(tree).planned_moves.clear();
            return false;
        };
        self.next_planned_moves(small_tree, to, now);
        true
    }

    /// Makes the moves that can be made now, and remembers the others. Only surplus roots move
    /// several at a time.
    fn next_planned_moves(&mut self, mut small_tree: SmallTree, mut to: Vec<Above>, now: Duration) {
        let tree = self.node(small_tree.nodes[0]).tree;
        for _ in 0..MAX_MOVED {
            let step = self.next_step(&small_tree, &to);
            let moves: Vec<_> = arrangement::moved(&small_tree.members, &to).collect();
            let planned = |at: &usize| (small_tree.nodes[*at], small_tree.place_of(to[*at]));
            let left = moves.iter().filter(|at| !step.contains(at));
            self.tree_mut(tree).planned_moves = left.map(planned).collect();
            for at in &step {
                self.make_planned_move(planned(at), step.len() > 1, now);
            }
            let moves_a_root = |at: &usize| small_tree.members[*at].above.is_none();
            if !step.iter().any(moves_a_root) {
                return;
            }
            small_tree = self.small_tree(tree, now);
            match self.remaining(tree, &small_tree) {
                Some(rest) => to = rest,
                None => return,
            }
        }
    }

    /// The trees of the same track's other stripes. Their nodes share the peers' uploads.
    fn other_stripes(&self, tree: u8) -> impl Iterator<Item = &Tree> {
        let key = self.tree(tree).key;
        self.trees().filter(move |it| it.key.track == key.track && it.key.stripe != key.stripe)
    }

    /// The number of planned moves that have been earned and may be used now.
    fn affordable_moves(&mut self, tree: u8, now: Duration) -> usize {
        let per_hour = i64::from(self.policy.max_planned_moves_per_viewer_hour());
        let is_new = self.is_new(tree);
        let is_stable = self.now_tenths >= self.last_forbidden_at + STABLE_TIME;
        let record = self.tree_mut(tree);
        let passed = now.saturating_sub(record.earned_at).as_millis();
        let passed = i64::try_from(passed).unwrap_or(i64::MAX).min(3_600_000);
        record.earned_at = now;
        record.earned += passed * i64::from(record.members) * per_hour * MOVE / 3_600_000;
        if !is_new {
            record.earned = record.earned.min(MAX_SAVED);
        }
        if is_new || is_stable { usize::try_from(record.earned / MOVE).unwrap_or(0) } else { 0 }
    }

    fn small_tree(&self, tree: u8, now: Duration) -> SmallTree {
        let mut nodes: Vec<NodeRef> = self.roots(tree).collect();
        let mut members: Vec<Member> = Vec::new();
        members.extend(nodes.iter().map(|root| self.member(*root, None, now)));
        let mut at = 0;
        while let Some(parent) = nodes.get(at).copied() {
            for child in self.children(parent) {
                nodes.push(child);
                members.push(self.member(child, Some(at), now));
            }
            at += 1;
        }
        SmallTree { nodes, members }
    }

    fn member(&self, node: NodeRef, above: Above, now: Duration) -> Member {
        let record = self.node(node);
        let serves = record.has_data()
            && record.flags.has(Flags::MAY_SERVE)
            && !record.flags.has(Flags::DISTRUSTED);
        let expected = if serves { self.expected_capacity(node) } else { 0 };
        let is_relay = self.peer(record.peer).role == PeerRole::Relay;
        Member {
            above,
            capacity: expected.max(record.child_count()),
            is_fixed: !record.has_data()
                || self.is_held(node, now)
                || self.has_moved(node)
                || self.is_bridge(node)
                || (is_relay && above.is_none())
                || !self.peer(record.peer).is_reachable(),
        }
    }

    /// Returns the parents that the moves that are left lead to, if they still make the tree
    /// shallower, are allowed and can be made.
    fn remaining(&self, tree: u8, small_tree: &SmallTree) -> Option<Vec<Above>> {
        let now: Vec<Above> = small_tree.members.iter().map(|member| member.above).collect();
        let mut to = now.clone();
        for (node, place) in &self.tree(tree).planned_moves {
            to[small_tree.find(*node)?] = match place {
                NodeSource::Parent(parent) => Some(small_tree.find(*parent)?),
                NodeSource::Cdn | NodeSource::None => None,
            };
        }
        let extent = |above: &[Above]| {
            let roots = above.iter().filter(|above| above.is_none()).count();
            (roots, depths(above).into_iter().max())
        };
        let is_better = extent(&to) < extent(&now);
        let capacities: Vec<usize> =
            small_tree.members.iter().map(|member| member.capacity as usize).collect();
        // The policy, the sessions and the pairs that are kept apart may have changed.
        let may_move = |at: usize| {
            let node = small_tree.nodes[at];
            let is_allowed = match to[at] {
                Some(parent) => self.may_meet(node, small_tree.nodes[parent]),
                None => self.has_cdn_room(node, 0),
            };
            is_allowed && !small_tree.members[at].is_fixed
        };
        let is_allowed = arrangement::moved(&small_tree.members, &to).all(may_move);
        let can_be_made = || Moves::between(now, &to, &capacities).make_all() == 0;
        (is_better && is_allowed && can_be_made()).then_some(to)
    }

    /// Finds the shallowest tree for the same members, with as few roots as possible.
    fn shallowest(&self, tree: u8, small_tree: &SmallTree, now: Duration) -> Option<Vec<Above>> {
        let record = self.tree(tree);
        let (roots, target) = (record.fed_count(), record.fed_target(&self.policy));
        // A root that is held for a moment is no reason to move all others below it.
        if roots > target && self.roots(tree).any(|root| self.is_held(root, now)) {
            return None;
        }
        let plans_roots = self.plans_roots(tree);
        let aim = Aim {
            surplus: if plans_roots { roots.saturating_sub(target) as usize } else { 0 },
            max_depth: self.deepest_in_time(tree) as usize,
        };
        let fits = |at: usize, above: Above| {
            let node = small_tree.nodes[at];
            match above {
                Some(above) => {
                    let above = small_tree.nodes[above];
                    self.node(node).peer != self.node(above).peer && self.may_meet(node, above)
                }
                // While other rules reduce the number of roots, the strongest of them will stay.
                None => (plans_roots || roots <= target) && self.has_cdn_room(node, 0),
            }
        };
        arrangement::shallowest(&small_tree.members, aim, &fits)
    }

    /// Returns the members that can move to their new parents now.
    fn next_step(&self, small_tree: &SmallTree, to: &[Above]) -> Vec<usize> {
        let records: Vec<&Node> = small_tree.nodes.iter().map(|node| self.node(*node)).collect();
        let former = |node: &NodeRef| match self.former(*node)?.source {
            NodeSource::Parent(parent) => small_tree.find(parent),
            NodeSource::Cdn | NodeSource::None => None,
        };
        let can_move =
            |node: &&Node| node.has_data() && !node.is_moving() && node.flow() == Flow::Flowing;
        // A surplus root that is moving has the CDN until its new parent delivers.
        let can_serve = |node: &NodeRef| {
            let former = self.former(*node).map(|former| former.source);
            self.node(*node).serves() && matches!(former, None | Some(NodeSource::Cdn))
        };
        let free = |node: &NodeRef| self.reclaimable_slots(*node) as usize;
        let moves = Moves {
            to,
            now: small_tree.members.iter().map(|member| member.above).collect(),
            former: small_tree.nodes.iter().map(former).collect(),
            free_slots: small_tree.nodes.iter().map(free).collect(),
            can_move: records.iter().map(can_move).collect(),
            can_serve: small_tree.nodes.iter().map(can_serve).collect(),
            max_depth: self.policy.max_depth() as usize,
        };
        moves.next()
    }

    fn make_planned_move(
        &mut self,
        (node, to): (NodeRef, NodeSource),
        evicted: bool,
        now: Duration,
    ) {
        match to {
            // The old parent may have no slot left, but it serves the node until it has moved.
            NodeSource::Parent(parent) if evicted => {
                self.leave_for_another(node, true);
                self.make_room(parent);
                self.set_source(node, to);
                self.set_deadline(node, Some(now + super::moves::MOVE_TIMEOUT));
            }
            NodeSource::Parent(_) | NodeSource::Cdn | NodeSource::None => {
                self.move_to(node, to, false, now)
            }
        }
        self.hold(node, now + MOVE_PAUSE);
        self.note_moved(node);
        let tree = self.node(node).tree;
        let tree = self.tree_mut(tree);
        tree.improved_at = now;
        tree.earned -= MOVE;
    }
}
