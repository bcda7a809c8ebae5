//! The reconciler moves the groups towards the desired set of nodes. It determines the next
//! membership step of one group, and the changes that the meta group then records.
//!
//! The leader of each group requests the next step, takes it, and repeats. All inputs are
//! replicated, so a new leader continues where the old one stopped.
//!
//! Invariant: a node gets its vote only when it holds (nearly) the whole log, and a leaving node
//! loses its vote before it is removed.
//!
//! Invariant: a leaving node's record is removed only by a leader that knows the members of all
//! groups, because the node then ends itself.
//!
//! Invariant: a group gets new voters only while a majority of them answers. Otherwise they could not
//! complete the change, and the group would stop.
//!
//! Invariant: while a change is in progress, the only step is to complete it. There are no steps
//! before the cluster's record exists.

use std::collections::{BTreeMap, BTreeSet};

use espalier_orchestrator_core::NodeId;
use espalier_orchestrator_core::state::{Membership, MetaOp, MetaState, NodePhase, NodeRecord};

use crate::groups::{GroupId, GroupStatus, NodeInfo, RaftNodeId};

/// A learner may become a voter if it lacks at most this many entries.
const MAX_LAG: u64 = 256;

/// One change of a group's membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Adds a node that receives the log without a vote.
    AddLearner(RaftNodeId, NodeInfo),
    /// Changes the addresses of a member.
    SetAddress(RaftNodeId, NodeInfo),
    /// Replaces the set of voters.
    SetVoters(BTreeSet<RaftNodeId>),
    /// Removes a node that has no vote.
    RemoveLearner(RaftNodeId),
}

/// Returns a node's addresses in the form that the groups use.
#[must_use]
pub fn info(record: &NodeRecord) -> NodeInfo {
    let first = |list: &[String]| list.first().cloned().unwrap_or_default();
    NodeInfo {
        cluster_address: first(&record.addresses.cluster),
        public_address: first(&record.addresses.public),
    }
}

/// Returns the nodes that should be members of a group, and whether each should vote.
fn wanted(state: &MetaState, group: GroupId) -> BTreeMap<RaftNodeId, (NodeInfo, bool)> {
    let nodes = state.nodes().iter();
    nodes
        .filter(|(_, record)| record.phase != NodePhase::Leaving)
        .filter_map(|(id, record)| match record.membership {
            Membership::Voter => Some((id.0, (info(record), true))),
            Membership::Learner => (group == GroupId::META).then(|| (id.0, (info(record), false))),
            Membership::Gateway => None,
        })
        .collect()
}

/// Returns the next step of a group that this node leads.
#[must_use]
pub fn next_step(state: &MetaState, group: &GroupStatus) -> Option<Step> {
    let wanted = wanted(state, group.group);
    if state.cluster().is_none() || !wanted.values().any(|(_, votes)| *votes) {
        return None;
    }
    if group.changing {
        // If a leader was lost in the middle of a joint change, old and new voters must both agree
        // until the second half is requested. If the change is still running, openraft refuses this
        // request.
        return Some(Step::SetVoters(voters(&wanted, group)));
    }
    for (node, (info, _)) in &wanted {
        match group.members.get(node) {
            None => return Some(Step::AddLearner(*node, info.clone())),
            Some(known) if known.cluster_address != info.cluster_address => {
                return Some(Step::SetAddress(*node, info.clone()));
            }
            Some(_) => {}
        }
    }
    let target = voters(&wanted, group);
    if target != group.voters {
        let answering = target.intersection(&group.answering).count();
        return (answering * 2 > target.len()).then_some(Step::SetVoters(target));
    }
    // A leaving node learns that it leaves from the meta group's log, and then gives up its
    // leaderships. So it stays a member of the meta group until its record is removed.
    let needs_meta_log = |node: &RaftNodeId| {
        group.group == GroupId::META && state.nodes().contains_key(&NodeId(*node))
    };
    let removable =
        group.members.keys().filter(|node| !wanted.contains_key(node) && !needs_meta_log(node));
    let mut idle = removable.filter(|node| !group.voters.contains(node));
    idle.next().map(|node| Step::RemoveLearner(*node))
}

/// Returns the nodes that should vote now.
fn voters(
    wanted: &BTreeMap<RaftNodeId, (NodeInfo, bool)>,
    group: &GroupStatus,
) -> BTreeSet<RaftNodeId> {
    let ready = |node: &RaftNodeId| {
        let has_log =
            group.matched.get(node).is_some_and(|at| at + MAX_LAG >= group.last_log_index);
        group.voters.contains(node) || has_log
    };
    let votes = wanted.iter().filter(|(_, (_, votes))| *votes).map(|(node, _)| *node);
    let voters: BTreeSet<RaftNodeId> = votes.filter(ready).collect();
    // While a new voter catches up, leaving voters stay, because their votes may be needed.
    let all_ready = voters.len() == wanted.values().filter(|(_, votes)| *votes).count();
    if all_ready { voters } else { voters.union(&group.voters).copied().collect() }
}

fn activate(node: NodeId) -> MetaOp {
    let (from, to) = (NodePhase::Joining, NodePhase::Active);
    MetaOp::SetNodePhase { node, from, to }
}

/// Returns the changes to the nodes' records that the meta group's leader proposes. `groups`
/// contains the status of all groups on that node, the meta group first.
#[must_use]
pub fn note_nodes(state: &MetaState, groups: &[GroupStatus]) -> Vec<MetaOp> {
    let nodes = state.nodes().iter();
    nodes
        .filter_map(|(node, record)| match (record.phase, record.membership) {
            (NodePhase::Joining, Membership::Voter) => {
                let meta = groups.first()?;
                let votes = groups.iter().all(|group| group.voters.contains(&node.0));
                // Only a group's leader knows `matched`, so this can only check the meta group's
                // log. In the other groups, the node got its vote because it held their logs.
                let matched = meta.matched.get(&node.0).is_some_and(|at| *at > 0);
                let has_log = matched || meta.leader == Some(node.0);
                (votes && has_log).then(|| activate(*node))
            }
            (NodePhase::Joining, Membership::Learner) => {
                groups.first()?.members.contains_key(&node.0).then(|| activate(*node))
            }
            (NodePhase::Leaving, _) => {
                let (meta, shards) = groups.split_first()?;
                let votes = meta.voters.contains(&node.0);
                // A leader that has just joined the cluster does not know the members of the shards
                // before it is one of them.
                let has_left = |shard: &GroupStatus| {
                    let is_member = |id: RaftNodeId| shard.members.contains_key(&id);
                    meta.leader.is_some_and(is_member) && !is_member(node.0)
                };
                let gone = !votes && shards.iter().all(has_left);
                gone.then_some(MetaOp::RemoveNode { node: *node })
            }
            (NodePhase::Joining, Membership::Gateway)
            | (NodePhase::Active | NodePhase::Draining, _) => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use espalier_orchestrator_core::state::{ClusterRecord, LogPosition, MetaEntry, NodeAddresses};

    use super::*;

    fn record(node: RaftNodeId, phase: NodePhase) -> NodeRecord {
        let addresses =
            NodeAddresses { cluster: vec![format!("n{node}:7301")], ..Default::default() };
        NodeRecord { addresses, membership: Membership::Voter, phase }
    }

    fn state(nodes: &[(RaftNodeId, NodePhase)]) -> MetaState {
        let cluster = ClusterRecord { id: "c".into(), version: 1, shards: 2 };
        let mut ops = vec![MetaOp::Initialise { cluster }];
        ops.extend(nodes.iter().map(|(node, phase)| MetaOp::AddNode {
            node: NodeId(*node),
            record: record(*node, *phase),
        }));
        let mut state = MetaState::default();
        let at = LogPosition { term: 1, index: 1 };
        let outcomes = state.apply(&MetaEntry::new(1, ops), at);
        assert!(outcomes.iter().all(|outcome| outcome.is_ok()));
        state
    }

    fn group(
        voters: &[RaftNodeId],
        learners: &[RaftNodeId],
        matched: &[(RaftNodeId, u64)],
    ) -> GroupStatus {
        let members = voters.iter().chain(learners);
        GroupStatus {
            group: GroupId(1),
            term: 1,
            leader: voters.first().copied(),
            last_log_index: 1_000,
            applied: None,
            snapshot: None,
            purged: None,
            voters: voters.iter().copied().collect(),
            members: members.map(|node| (*node, info(&record(*node, NodePhase::Active)))).collect(),
            changing: false,
            matched: matched.iter().copied().collect(),
            answering: voters.iter().chain(learners).copied().collect(),
        }
    }

    fn set(nodes: &[RaftNodeId]) -> BTreeSet<RaftNodeId> {
        nodes.iter().copied().collect()
    }

    use NodePhase::{Active, Joining, Leaving};

    #[test]
    fn a_correct_membership_does_not_change() {
        let state = state(&[(1, Active), (2, Active), (3, Active)]);
        assert_eq!(next_step(&state, &group(&[1, 2, 3], &[], &[])), None);
    }

    #[test]
    fn an_unfinished_change_is_completed_first() {
        assert_eq!(next_step(&MetaState::default(), &group(&[1], &[], &[])), None);
        let mut changing = group(&[1], &[], &[]);
        changing.changing = true;
        assert_eq!(
            next_step(&state(&[(1, Active), (2, Joining)]), &changing),
            Some(Step::SetVoters(set(&[1])))
        );
        // The leader was lost while old and new voters both had to agree.
        let mut halfway = group(&[1, 2, 3], &[], &[(1, 1_000), (2, 1_000)]);
        halfway.changing = true;
        assert_eq!(
            next_step(&state(&[(1, Active), (2, Active), (3, Leaving)]), &halfway),
            Some(Step::SetVoters(set(&[1, 2])))
        );
    }

    #[test]
    fn a_new_node_votes_once_it_has_the_log() {
        let state = state(&[(1, Active), (2, Joining)]);
        let added = next_step(&state, &group(&[1], &[], &[(1, 1_000)]));
        assert_eq!(added, Some(Step::AddLearner(2, info(&record(2, Joining)))));
        let behind = group(&[1], &[2], &[(1, 1_000), (2, 100)]);
        assert_eq!(next_step(&state, &behind), None);
        let near = group(&[1], &[2], &[(1, 1_000), (2, 900)]);
        assert_eq!(next_step(&state, &near), Some(Step::SetVoters(set(&[1, 2]))));
    }

    #[test]
    fn a_leaving_voter_stays_until_its_replacement_has_the_log() {
        let state = state(&[(1, Active), (2, Active), (3, Leaving), (4, Joining)]);
        let behind = group(&[1, 2, 3], &[4], &[(4, 1)]);
        assert_eq!(next_step(&state, &behind), None);
        let near = group(&[1, 2, 3], &[4], &[(4, 999)]);
        assert_eq!(next_step(&state, &near), Some(Step::SetVoters(set(&[1, 2, 4]))));
        let after = group(&[1, 2, 4], &[3], &[]);
        assert_eq!(next_step(&state, &after), Some(Step::RemoveLearner(3)));
    }

    #[test]
    fn voters_leave_only_if_a_majority_of_the_others_answers() {
        let leaving = state(&[(1, Leaving), (2, Active), (3, Active), (4, Leaving)]);
        let mut group = group(&[3, 1, 2, 4], &[], &[]);
        assert_eq!(next_step(&leaving, &group), Some(Step::SetVoters(set(&[2, 3]))));
        group.answering.remove(&2);
        assert_eq!(next_step(&leaving, &group), None);
        let without = state(&[(1, Leaving), (2, Leaving), (3, Active), (4, Leaving)]);
        assert_eq!(next_step(&without, &group), Some(Step::SetVoters(set(&[3]))));
    }

    #[test]
    fn a_leaving_node_gets_the_meta_groups_log_until_its_removal() {
        let leaving = state(&[(1, Active), (2, Active), (3, Leaving)]);
        let gone = state(&[(1, Active), (2, Active)]);
        let mut meta = group(&[1, 2], &[3], &[]);
        meta.group = GroupId::META;
        assert_eq!(next_step(&leaving, &meta), None);
        assert_eq!(next_step(&gone, &meta), Some(Step::RemoveLearner(3)));
        let remove = MetaOp::RemoveNode { node: NodeId(3) };
        let led = group(&[1, 2, 3], &[], &[]);
        assert_eq!(note_nodes(&leaving, &[meta.clone(), led]), vec![]);
        let unknown = group(&[], &[], &[]);
        assert_eq!(note_nodes(&leaving, &[meta.clone(), unknown]), vec![]);
        let left = group(&[1, 2], &[], &[]);
        assert_eq!(note_nodes(&leaving, &[meta, left]), vec![remove]);
    }

    #[test]
    fn a_gateway_is_a_member_of_the_meta_group_alone() {
        let mut state = state(&[(1, Active)]);
        let gateway = crate::changes::new_node(NodeId(2), "n2:7301", Membership::Learner);
        state.apply(&MetaEntry::new(1, vec![gateway]), LogPosition { term: 1, index: 9 });
        let meta = |learners| GroupStatus { group: GroupId::META, ..group(&[1], learners, &[]) };
        let added = Step::AddLearner(2, info(&record(2, Joining)));
        assert_eq!(next_step(&state, &meta(&[])), Some(added));
        assert_eq!(next_step(&state, &group(&[1], &[], &[])), None);
        assert_eq!(note_nodes(&state, &[meta(&[2]), group(&[1], &[], &[])]), [activate(NodeId(2))]);
    }

    #[test]
    fn a_new_address_is_added_to_the_membership() {
        let state = state(&[(1, Active)]);
        let mut moved = group(&[1], &[], &[]);
        moved
            .members
            .insert(1, NodeInfo { cluster_address: "old:1".into(), ..NodeInfo::default() });
        assert_eq!(next_step(&state, &moved), Some(Step::SetAddress(1, info(&record(1, Active)))));
    }

    #[test]
    fn the_phase_of_a_node_follows_from_its_memberships() {
        let state = state(&[(1, Active), (2, Joining), (3, Leaving)]);
        let both = [group(&[1, 2], &[3], &[(2, 5)]), group(&[1, 2], &[3], &[])];
        assert_eq!(note_nodes(&state, &both), vec![activate(NodeId(2))]);
        let unseen = [group(&[1, 2], &[3], &[]), group(&[1, 2], &[3], &[])];
        assert_eq!(note_nodes(&state, &unseen), vec![]);
        let gone = [group(&[1], &[], &[]), group(&[1], &[], &[])];
        assert_eq!(note_nodes(&state, &gone), vec![MetaOp::RemoveNode { node: NodeId(3) }]);
    }
}
