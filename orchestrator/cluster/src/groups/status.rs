//! The status of a group, for operators and for the reconciler.

use std::collections::{BTreeMap, BTreeSet};

use openraft::async_runtime::WatchReceiver;
use openraft::vote::RaftLeaderId;
use openraft::{AsyncRuntime, Instant as _, ServerState};

use crate::groups::types::position;
use crate::groups::{Group, GroupId, LogPosition, NodeInfo, RaftNodeId, Replica, SnapshotStore};

/// The status of a group on one node at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The group.
    pub group: GroupId,
    /// The current term, as far as this node knows.
    pub term: u64,
    /// The leader, as far as this node knows.
    pub leader: Option<RaftNodeId>,
    /// The index of the last entry in the log.
    pub last_log_index: u64,
    /// The position of the last applied entry.
    pub applied: Option<LogPosition>,
    /// The position of the latest snapshot.
    pub snapshot: Option<LogPosition>,
    /// The position up to which the log is purged.
    pub purged: Option<LogPosition>,
    /// The voters of the newest configuration. Both old and new voters while it is joint.
    pub voters: BTreeSet<RaftNodeId>,
    /// All members, including learners, with their addresses.
    pub members: BTreeMap<RaftNodeId, NodeInfo>,
    /// Whether a membership change is in progress.
    pub changing: bool,
    /// The last index that each member has confirmed. Only set on the leader.
    pub matched: BTreeMap<RaftNodeId, u64>,
    /// The members that have answered the leader lately, and the leader. Only set on the leader.
    pub answering: BTreeSet<RaftNodeId>,
}

impl GroupStatus {
    /// Returns the voters that lack at most `lag` entries. Only meaningful on the leader.
    #[must_use]
    pub fn caught_up(&self, lag: u64) -> BTreeSet<RaftNodeId> {
        let holds = |node: &RaftNodeId| {
            self.matched.get(node).is_some_and(|index| index + lag >= self.last_log_index)
        };
        self.voters.iter().copied().filter(holds).collect()
    }
}

impl<Rt: AsyncRuntime, R: Replica, S: SnapshotStore> Group<Rt, R, S> {
    /// Returns the current status of the group on this node.
    #[must_use]
    pub fn status(&self) -> GroupStatus {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = &metrics.membership_config;
        let matched = metrics.replication.iter().flatten();
        let committed = &metrics.committed_membership_config;
        let answered = metrics.heartbeat.iter().flatten().filter(|(_, at)| {
            let at = at.as_ref();
            at.is_some_and(|at| at.elapsed() < self.inner.timing.call())
        });
        let leads = (metrics.state == ServerState::Leader).then_some(metrics.id);
        GroupStatus {
            group: self.inner.id,
            term: metrics.vote.leader_id().term(),
            leader: metrics.current_leader,
            last_log_index: metrics.last_log_index.unwrap_or_default(),
            applied: metrics.last_applied.as_ref().map(position::<Rt>),
            snapshot: metrics.snapshot.as_ref().map(position::<Rt>),
            purged: metrics.purged.as_ref().map(position::<Rt>),
            voters: membership.voter_ids().collect(),
            members: membership.nodes().map(|(id, info)| (*id, info.clone())).collect(),
            changing: membership.membership().get_joint_config().len() > 1
                || membership.log_id() != committed.log_id(),
            matched: matched.filter_map(|(node, id)| Some((*node, id.as_ref()?.index()))).collect(),
            answering: answered.map(|(node, _)| *node).chain(leads).collect(),
        }
    }
}
