//! Decides whether a founder with an empty disk may start.
//!
//! If a node has already voted or acknowledged entries, and then runs under the same id with an
//! empty log, acknowledged entries can be lost. So a founder asks the others first. A missing
//! answer does not count as consent, because the nodes that do not answer may hold the only
//! remaining copies.

use std::collections::{BTreeMap, BTreeSet};

use espalier_orchestrator_core::NodeId;
use espalier_orchestrator_core::state::{MetaState, NodePhase};
/// What another founder knows about the founder that asks. An answer that this release does not know
/// counts as [`FounderAnswer::Unspecified`], which decides nothing.
pub use espalier_proto::cluster::v1::FounderAnswer;

use crate::groups::{GroupStatus, Leadership, RaftNodeId};

/// The term of a node that has started and has not seen an election.
const FIRST_TERM: u64 = 1;

/// The conclusion from all answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartDecision {
    /// The founder may start.
    Start,
    /// The founder must wait for these nodes.
    Wait(BTreeSet<RaftNodeId>),
    /// The founder had data and has lost them.
    DataLost,
    /// The founder was removed from the cluster.
    Removed,
}

/// Returns the conclusion from the answers so far.
///
/// The founder may start when all others have confirmed that it is new. It may also start when it
/// and the nodes without a usable answer are fewer than a majority. Any majority that acknowledged
/// an entry then contains a node that has answered.
#[must_use]
pub fn start_decision(
    founders: &BTreeSet<RaftNodeId>,
    me: RaftNodeId,
    answers: &BTreeMap<RaftNodeId, FounderAnswer>,
) -> StartDecision {
    let any = |wanted: FounderAnswer| answers.values().any(|answer| *answer == wanted);
    if any(FounderAnswer::Removed) {
        return StartDecision::Removed;
    }
    if any(FounderAnswer::WasMember) {
        return StartDecision::DataLost;
    }
    let others = founders.iter().filter(|node| **node != me);
    let missing: BTreeSet<RaftNodeId> =
        others.filter(|node| answers.get(node) != Some(&FounderAnswer::New)).copied().collect();
    let majority = founders.len() / 2 + 1;
    if missing.is_empty() || missing.len() + 1 < majority {
        StartDecision::Start
    } else {
        StartDecision::Wait(missing)
    }
}

/// Returns what a node with data knows about another, according to its copy of the meta group.
///
/// A founder becomes known as a member shortly after its start. If it loses its data before that,
/// it cannot be distinguished from a new one.
#[must_use]
pub fn answer_about(
    node: RaftNodeId,
    state: &MetaState,
    status: &GroupStatus,
    leadership: Leadership,
) -> FounderAnswer {
    let record = state.nodes().get(&NodeId(node));
    if state.is_gone(NodeId(node)) {
        return FounderAnswer::Removed;
    }
    if status.leader == Some(node) {
        return FounderAnswer::WasMember;
    }
    match record.map(|record| record.phase) {
        Some(NodePhase::Active | NodePhase::Draining | NodePhase::Leaving) => {
            FounderAnswer::WasMember
        }
        Some(NodePhase::Joining) | None if is_current(state, status, leadership) => {
            FounderAnswer::New
        }
        Some(NodePhase::Joining) | None => FounderAnswer::Unknown,
    }
}

/// Whether this node's copy of the meta group is current. It is if a leader is known and the whole
/// log is applied. It also is if the log holds only the initial membership and the node has seen no
/// election. After an election, such a node lacks entries that the others hold.
fn is_current(state: &MetaState, status: &GroupStatus, leadership: Leadership) -> bool {
    let applied = status.applied.map_or(0, |at| at.index);
    let first = status.last_log_index == 0 && status.term <= FIRST_TERM;
    first || (state.cluster().is_some() && leadership.is_led() && applied >= status.last_log_index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use FounderAnswer::{New, Removed, Unknown, WasMember};

    fn check(founders: u64, answers: &[(RaftNodeId, FounderAnswer)], expect: StartDecision) {
        let founders: BTreeSet<RaftNodeId> = (1..=founders).collect();
        let answers = answers.iter().copied().collect();
        assert_eq!(start_decision(&founders, 1, &answers), expect, "{founders:?} {answers:?}");
    }

    fn wait(nodes: &[RaftNodeId]) -> StartDecision {
        StartDecision::Wait(nodes.iter().copied().collect())
    }

    #[test]
    fn a_missing_answer_does_not_count_as_consent() {
        check(1, &[], StartDecision::Start);
        check(2, &[], wait(&[2]));
        check(2, &[(2, New)], StartDecision::Start);
        check(3, &[], wait(&[2, 3]));
        check(3, &[(2, New)], wait(&[3]));
        check(3, &[(2, New), (3, Unknown)], wait(&[3]));
        check(3, &[(2, New), (3, New)], StartDecision::Start);
        check(5, &[(2, New), (3, New)], wait(&[4, 5]));
        check(5, &[(2, New), (3, New), (4, New)], StartDecision::Start);
    }

    #[test]
    fn one_founder_that_knows_the_caller_prevents_its_start() {
        check(3, &[(2, WasMember)], StartDecision::DataLost);
        check(3, &[(2, New), (3, WasMember)], StartDecision::DataLost);
        check(5, &[(5, Removed)], StartDecision::Removed);
    }

    #[test]
    fn an_empty_founder_may_start_only_before_the_first_election() {
        use std::collections::BTreeMap;

        let status = |term, leader| GroupStatus {
            group: crate::groups::GroupId::META,
            term,
            leader,
            last_log_index: 0,
            applied: None,
            snapshot: None,
            purged: None,
            voters: BTreeSet::from([1, 2, 3]),
            members: BTreeMap::new(),
            changing: false,
            matched: BTreeMap::new(),
            answering: BTreeSet::new(),
        };
        let answer = |status: GroupStatus| {
            let led = status.leader.map(|leader| Leadership::Follower { leader, term: 3 });
            answer_about(3, &MetaState::default(), &status, led.unwrap_or_default())
        };
        assert_eq!(answer(status(0, None)), New);
        assert_eq!(answer(status(1, None)), New);
        assert_eq!(answer(status(3, None)), Unknown);
        assert_eq!(answer(status(3, Some(1))), Unknown);
        assert_eq!(answer(status(3, Some(3))), WasMember, "it leads");
    }
}
