//! Verifies every invariant of the trees on the live state, recomputed from the edges alone.

use std::collections::{BTreeMap, BTreeSet};

use espalier_protocol::{PeerId, PeerRole, TrackName};

use crate::cell::absences::Absences;
use crate::cell::assignment;
use crate::cell::dispatch::Dispatch;
use crate::cell::view::Finding;
use crate::planner::node::{Node, NodeRef, NodeSource, PeerRef};
use crate::planner::{Forest, Tree};

/// Verifies the trees.
pub(crate) fn forest(forest: &Forest) -> Vec<Finding> {
    let mut check = Check { forest, findings: Vec::new() };
    for tree in forest.trees() {
        let members: BTreeSet<NodeRef> = forest.members(tree.key).collect();
        check.cycles(tree, &members);
        for node in &members {
            check.edges(*node, tree, &members);
            check.labels(*node, tree);
            check.rules(*node, tree);
            check.successor(*node, tree);
        }
        check.counts(tree, &members);
    }
    for (invariant, details) in [
        ("index", forest.wrongly_listed()),
        ("cdn", forest.budget_findings()),
        ("nat", forest.nats.findings()),
    ] {
        for detail in details {
            check.found(invariant, None, None, detail);
        }
    }
    for (_, peer) in forest.peers() {
        check.budget(peer);
    }
    check.findings
}

/// Verifies that every peer has been sent, or is about to be sent, its place in the trees.
pub(crate) fn assignments(
    forest: &Forest,
    dispatch: &Dispatch,
    absences: &Absences,
) -> Vec<Finding> {
    let mut check = Check { forest, findings: Vec::new() };
    for absent in absences.peers().filter(|peer| forest.is_attached(*peer)) {
        let what = "it has a session but counts as absent";
        check.found("session", Some(absent), None, what);
    }
    for (id, peer) in forest.peers() {
        if !dispatch.is_staged(id, &assignment(forest, peer)) {
            let what = "its assignment differs from the plan";
            check.found("assignment", Some(id), None, what);
        }
    }
    check.findings
}

struct Check<'a> {
    forest: &'a Forest,
    findings: Vec<Finding>,
}

impl Check<'_> {
    fn found(
        &mut self,
        invariant: &'static str,
        peer: Option<PeerId>,
        track: Option<&TrackName>,
        detail: impl Into<String>,
    ) {
        self.findings.push(Finding {
            invariant,
            peer,
            track: track.cloned(),
            detail: detail.into(),
        });
    }

    fn at(&mut self, invariant: &'static str, node: NodeRef, tree: &Tree, detail: &str) {
        let peer = self.forest.id_of(node);
        self.found(invariant, Some(peer), Some(&tree.name), detail);
    }

    /// Checks that there is no cycle, counting the edges that moves are about to remove. It removes
    /// nodes without parents until none is left.
    fn cycles(&mut self, tree: &Tree, members: &BTreeSet<NodeRef>) {
        let mut above: BTreeMap<NodeRef, usize> = BTreeMap::new();
        let mut below: BTreeMap<NodeRef, Vec<NodeRef>> = BTreeMap::new();
        for node in members {
            let parents = self.parents(*node);
            above.insert(*node, parents.len());
            for parent in parents {
                below.entry(parent).or_default().push(*node);
            }
        }
        let mut free: Vec<NodeRef> =
            above.iter().filter(|(_, parents)| **parents == 0).map(|(node, _)| *node).collect();
        while let Some(node) = free.pop() {
            above.remove(&node);
            for child in below.remove(&node).unwrap_or_default() {
                if let Some(parents) = above.get_mut(&child) {
                    *parents -= 1;
                    if *parents == 0 {
                        free.push(child);
                    }
                }
            }
        }
        for node in above.keys() {
            self.at("acyclic", *node, tree, "it is on or below a cycle");
        }
    }

    fn parents(&self, node: NodeRef) -> Vec<NodeRef> {
        let former = self.forest.former(node).map(|former| former.source);
        let places = [Some(self.forest.node(node).source()), former];
        let parents = places.into_iter().flatten().filter_map(|place| match place {
            NodeSource::Parent(parent) => Some(parent),
            NodeSource::Cdn | NodeSource::None => None,
        });
        parents.collect()
    }

    /// Checks that each node has one source, or two during a move, and that both ends of each edge
    /// know it.
    fn edges(&mut self, at: NodeRef, tree: &Tree, members: &BTreeSet<NodeRef>) {
        let forest = self.forest;
        let node = forest.node(at);
        if node.source() == NodeSource::None {
            self.at("source", at, tree, "it has no source");
        }
        let knows = |parent| forest.children(parent).any(|child| child == at);
        if node.parent().is_some_and(|parent| !members.contains(&parent) || !knows(parent)) {
            self.at("source", at, tree, "its parent does not list it as a child");
        }
        if let Some(former) = forest.former(at) {
            if former.source == node.source() || former.source == NodeSource::None {
                self.at("source", at, tree, "its former source is missing or unchanged");
            }
            let knows = |parent| forest.leaving(parent).any(|leaver| leaver == at);
            if matches!(former.source, NodeSource::Parent(parent) if !knows(parent)) {
                let what = "its former parent does not list it as leaving";
                self.at("source", at, tree, what);
            }
            if forest.deadline(at).is_none() {
                self.at("source", at, tree, "its move has no deadline");
            }
        }
        let stranger = |child: NodeRef| forest.node(child).parent() != Some(at);
        let leaves = |leaver: NodeRef| forest.former(leaver).map(|former| former.source);
        if forest.children(at).any(stranger)
            || forest.leaving(at).any(|leaver| leaves(leaver) != Some(NodeSource::Parent(at)))
        {
            self.at("source", at, tree, "it lists a child of another parent");
        }
        let edges = forest.children(at).count() + forest.leaving(at).count();
        if edges != node.carried() as usize {
            let detail = format!("{} edges stored, {edges} actual", node.carried());
            self.at("source", at, tree, &detail);
        }
    }

    /// Checks that the stored depth is the real depth.
    fn labels(&mut self, at: NodeRef, tree: &Tree) {
        let node = self.forest.node(at);
        let depth = match node.source() {
            NodeSource::Parent(parent) => self.forest.node(parent).depth() + 1,
            NodeSource::Cdn => 1,
            NodeSource::None => 0,
        };
        if node.depth() != depth {
            let detail = format!("stored {}, actual {depth}", node.depth());
            self.at("depth", at, tree, &detail);
        }
        if node.depth() > self.forest.policy.max_depth() {
            self.at("max_depth", at, tree, &format!("depth {}", node.depth()));
        }
    }

    /// Checks which peers may have children, and which children they may have.
    fn rules(&mut self, at: NodeRef, tree: &Tree) {
        let forest = self.forest;
        let node = forest.node(at);
        let peer = forest.peer(node.peer);
        let parents = self.parents(at);
        let mut check = |invariant, holds: bool, otherwise| {
            if !holds {
                self.at(invariant, at, tree, otherwise);
            }
        };
        if node.carried() > 0 || node.reserved_for_others() > 0 {
            let serves = forest.policy.may_serve(peer.role, &peer.profile);
            let provider = peer.role != PeerRole::Consumer;
            check("consumer", provider, "a consumer has children");
            check("profile", serves, "a peer has children although the policy does not allow it");
            check("quarantine", !peer.quarantined, "a quarantined peer has children");
            check("warm", node.has_data(), "a peer that has received nothing has children");
        }
        for parent in parents {
            let separated = forest.pairs.is_permanent(peer.id, forest.id_of(parent));
            let allowed = node.parent() != Some(parent) || forest.keeps_privacy(at, parent);
            let other = forest.node(parent).peer != node.peer;
            check("separated", !separated, "it and its parent must never be neighbours");
            check("privacy", allowed, "the policy does not allow its parent");
            check("source", other, "it is its own parent");
        }
    }

    /// Checks that a successor is outside the node's subtree and has reserved a slot for each of
    /// its children.
    fn successor(&mut self, at: NodeRef, tree: &Tree) {
        let forest = self.forest;
        let node = forest.node(at);
        let protected = || forest.protected_by(at);
        let reserved: u32 = protected().map(|one| forest.node(one).reserved_by_successor()).sum();
        if reserved != node.reserved_for_others() {
            let detail = format!("{} stored, {reserved} actual", node.reserved_for_others());
            self.at("reserved", at, tree, &detail);
        }
        if protected().any(|one| forest.node(one).successor() != Some(at)) {
            self.at("reserved", at, tree, "it protects a peer with another successor");
        }
        let standby = forest.standby_of(at);
        if standby.is_some() && standby == forest.source_at(node.source()) {
            self.at("standby", at, tree, "its standby is its parent");
        }
        let Some(successor) = node.successor() else {
            return;
        };
        if forest.is_within(successor, at) {
            self.at("standby", at, tree, "its successor is in its own subtree");
        }
        if node.reserved_by_successor() < node.child_count() || node.child_count() == 0 {
            let what = "it has no children, or its successor has reserved too few slots";
            self.at("reserved", at, tree, what);
        }
        if !forest.protected_by(successor).any(|one| one == at) {
            self.at("reserved", at, tree, "its successor does not list it as protected");
        }
    }

    /// Checks that no peer carries more than it offers. Edges that the peer was forced to give up
    /// do not count.
    fn budget(&mut self, at: PeerRef) {
        let peer = self.forest.peer(at);
        let (mut bps, mut children) = (0_u64, 0_u64);
        for node in self.forest.nodes_of(at) {
            let edges =
                u64::from(self.forest.staying(node) + self.forest.node(node).reserved_for_others());
            let cost = self.forest.cost_at(node);
            children += edges;
            bps = bps.saturating_add(cost.saturating_mul(edges));
        }
        let most = u64::from(self.forest.policy.max_children(peer.role));
        if bps > peer.upload_bps || children > most {
            let detail =
                format!("{bps} of {} bit/s, {children} of {most} children", peer.upload_bps);
            self.found("budget", Some(peer.id), None, detail);
        }
    }

    /// Checks that the incrementally updated counters match the nodes.
    fn counts(&mut self, tree: &Tree, members: &BTreeSet<NodeRef>) {
        let nodes = || members.iter().map(|at| self.forest.node(*at));
        let roots = nodes().filter(|node| node.source() == NodeSource::Cdn).count();
        let is_bridge = |at: &&NodeRef| {
            self.forest.node(**at).source() == NodeSource::Cdn && self.forest.is_bridge(**at)
        };
        let bridges = members.iter().filter(is_bridge).count();
        let unprotected = |node: &&Node| node.successor().is_none() && node.child_count() > 0;
        let unprotected = nodes().filter(unprotected).count();
        let mut depths = vec![0; tree.depths().len()];
        for node in nodes().filter(|node| node.depth() > 0) {
            depths[node.depth() as usize] += 1;
        }
        for (name, same) in [
            ("members", members.len() == tree.members as usize),
            ("roots", roots == tree.root_count() as usize),
            ("bridges", bridges == tree.bridge_count as usize),
            ("unprotected", unprotected == tree.unprotected_count as usize),
            ("depths", depths == tree.depths()),
        ] {
            if !same {
                let detail = format!("the stored number of {name} is wrong");
                self.found("index", None, Some(&tree.name), detail);
            }
        }
    }
}
