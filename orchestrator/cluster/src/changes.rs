//! The changes to a cluster that an operator requests: adding, removing and draining nodes, and
//! moving leaders.
//!
//! Each request is checked against the cluster's current state and the nodes that this node can
//! reach. Then the desired state is written, and the membership controllers of the leaders work
//! towards it.
//!
//! Invariant: a node's id is committed before the node learns it, so no two nodes get the same id.
//!
//! Invariant: no request may leave the cluster without a majority of reachable nodes, as far as
//! this node can tell.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::groups::balance::CAUGHT_UP;
use crate::groups::{GroupId, GroupStatus, RaftNodeId};
use espalier_orchestrator_core::NodeId;
use espalier_orchestrator_core::state::{
    FIRST_FORMAT, Membership, MetaOp, MetaState, NodeAddresses, NodePhase, NodeRecord, Refusal,
};
use openraft::{AsyncRuntime, Instant};

use crate::cluster_network::{Clock, ClusterNetwork};
use crate::error::MetaError;
use crate::handle::ClusterHandle;
use crate::identity::Identity;

/// How many ids are tried if concurrent requests take the free ones.
const ID_ATTEMPTS: usize = 8;
/// How often the leader is checked during a transfer, and how often the transfer is requested
/// again.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Why a change was not made.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The cluster's state could not be changed or read.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// The node does not exist.
    #[error("there is no node {0}")]
    UnknownNode(RaftNodeId),
    /// The group does not exist.
    #[error("there is no group {0}")]
    UnknownGroup(GroupId),
    /// The address already belongs to a node.
    #[error("{address} is already the address of node {node}")]
    Present {
        /// The node that has the address.
        node: RaftNodeId,
        /// The address.
        address: String,
    },
    /// No node that could be added answers at the address.
    #[error("no node answers at {address}: {reason}")]
    Unanswered {
        /// The address.
        address: String,
        /// The cause.
        reason: String,
    },
    /// The node at the address cannot be added.
    #[error("the node at {address} cannot be added: {reason}")]
    Unfit {
        /// The address.
        address: String,
        /// The cause.
        reason: String,
    },
    /// The remaining nodes would have no reachable majority.
    #[error(
        "without node {node}, the cluster has {voters} nodes, of which {living} can be reached: that is not a majority"
    )]
    NoMajority {
        /// The node that was to leave.
        node: RaftNodeId,
        /// The number of voters that would remain.
        voters: usize,
        /// How many of them are reachable.
        living: usize,
    },
    /// No other node could take over the node's leaderships.
    #[error("no other node can take over from node {0}")]
    NoOtherNode(RaftNodeId),
    /// The node's phase does not allow the change.
    #[error("node {node} {problem}")]
    NotInService {
        /// The node.
        node: RaftNodeId,
        /// The reason, as the rest of a sentence that begins with the node.
        problem: &'static str,
    },
    /// The node cannot lead the group.
    #[error("node {node} cannot lead {group}: {problem}")]
    CannotLead {
        /// The node.
        node: RaftNodeId,
        /// The group.
        group: GroupId,
        /// The cause.
        problem: &'static str,
    },
    /// This node does not lead the group.
    #[error("this node does not lead {0}")]
    NotLeader(GroupId),
    /// The other node did not become the leader in time.
    #[error("node {node} does not lead {group} yet")]
    NotMoved {
        /// The node.
        node: RaftNodeId,
        /// The group.
        group: GroupId,
    },
}

impl<N: ClusterNetwork> ClusterHandle<N> {
    /// Adds the node that waits at this address and returns its id. The node catches up afterwards.
    /// Repeating the call while the node joins has no effect.
    ///
    /// # Errors
    ///
    /// See [`ChangeError`].
    pub async fn add_node(&self, address: &str) -> Result<RaftNodeId, ChangeError> {
        let mut asked = false;
        for _ in 0..ID_ATTEMPTS {
            let state = self.current_meta().await?;
            if state.cluster().is_none() {
                // The founders are not recorded yet, so their ids would seem to be free.
                return Err(MetaError::Unavailable.into());
            }
            let node = match joining(&state, address)? {
                Some(node) => node,
                None => {
                    if !asked {
                        // Ask first, so that a node that cannot be added uses up no id.
                        let reads = self.invite(0, address).await?;
                        may_read(&state, address, reads)?;
                        asked = true;
                    }
                    let node = state.unused_node_id();
                    match self.change(vec![new_node(node, address, Membership::Voter)]).await {
                        Ok(()) => node,
                        Err(MetaError::Refused(Refusal::AlreadyExists | Refusal::NodeIdUsed)) => {
                            continue;
                        }
                        Err(error) => return Err(error.into()),
                    }
                }
            };
            self.invite(node.0, address).await?;
            return Ok(node.0);
        }
        Err(MetaError::Unavailable.into())
    }

    /// Gives a node its id, or asks with id 0 whether it could be added. Returns the newest data
    /// format that the node reads.
    pub(crate) async fn invite(&self, node: RaftNodeId, address: &str) -> Result<u32, ChangeError> {
        let Identity { cluster, shards, .. } = &self.identity;
        let identity = Identity::new(cluster.clone(), node, *shards);
        self.meta_client.network.invite(address, identity).await
    }

    /// Removes a node from the cluster permanently.
    ///
    /// # Errors
    ///
    /// See [`ChangeError`].
    pub async fn remove_node(&self, node: RaftNodeId) -> Result<(), ChangeError> {
        let state = self.current_meta().await?;
        let phase = record(&state, node)?.phase;
        if phase == NodePhase::Leaving {
            return Ok(());
        }
        may_leave(&state, node, &self.living())?;
        self.set_phase(node, phase, NodePhase::Leaving).await
    }

    /// Drains a node, so that it leads no group and holds no sessions. `undo` puts it back into
    /// service.
    ///
    /// # Errors
    ///
    /// See [`ChangeError`].
    pub async fn drain_node(&self, node: RaftNodeId, undo: bool) -> Result<(), ChangeError> {
        let state = self.current_meta().await?;
        let phase = record(&state, node)?.phase;
        let wanted = match (phase, undo) {
            (NodePhase::Leaving, _) => return Err(leaving(node)),
            (NodePhase::Joining, false) => {
                let problem = "is still joining";
                return Err(ChangeError::NotInService { node, problem });
            }
            (NodePhase::Draining, false) | (NodePhase::Joining | NodePhase::Active, true) => {
                return Ok(());
            }
            (NodePhase::Active, false) => NodePhase::Draining,
            (NodePhase::Draining, true) => NodePhase::Active,
        };
        let able = self.may_lead(&state);
        if wanted == NodePhase::Draining && able.iter().all(|other| *other == node) {
            return Err(ChangeError::NoOtherNode(node));
        }
        self.set_phase(node, phase, wanted).await
    }

    /// Transfers a group that this node leads to another node, and returns when that node leads.
    ///
    /// # Errors
    ///
    /// See [`ChangeError`].
    pub async fn transfer(
        &self,
        group: GroupId,
        to: RaftNodeId,
    ) -> Result<GroupStatus, ChangeError> {
        let managed = self.group(group).ok_or(ChangeError::UnknownGroup(group))?;
        let until = Clock::<N>::now() + self.timing().silence();
        let mut asked = false;
        loop {
            let status = managed.status();
            if status.leader == Some(to) {
                return Ok(status);
            }
            if status.leader == Some(self.identity.node) {
                self.check_new_leader(&status, to)?;
                managed.transfer(to).await;
            } else if !asked || status.leader.is_some() {
                return Err(ChangeError::NotLeader(group));
            }
            asked = true;
            let retry_at = Clock::<N>::now() + RETRY_INTERVAL;
            while managed.status().leader != Some(to) && Clock::<N>::now() < retry_at {
                N::Runtime::sleep(CHECK_INTERVAL).await;
            }
            if Clock::<N>::now() > until {
                return Err(ChangeError::NotMoved { node: to, group });
            }
        }
    }

    fn check_new_leader(&self, status: &GroupStatus, to: RaftNodeId) -> Result<(), ChangeError> {
        let cannot = |problem| ChangeError::CannotLead { node: to, group: status.group, problem };
        let state = self.meta_client.state();
        if !status.voters.contains(&to) {
            return Err(cannot("it has no vote in this group"));
        }
        if !self.may_lead(&state).contains(&to) {
            return Err(cannot(
                "it cannot be reached, or must not lead (draining, leaving, about to stop, or with a full disk or a wrong clock)",
            ));
        }
        if !status.caught_up(CAUGHT_UP).contains(&to) {
            return Err(cannot("it is too far behind"));
        }
        Ok(())
    }

    async fn set_phase(
        &self,
        node: RaftNodeId,
        from: NodePhase,
        to: NodePhase,
    ) -> Result<(), ChangeError> {
        let op = MetaOp::SetNodePhase { node: NodeId(node), from, to };
        match self.change(vec![op]).await {
            Err(MetaError::Refused(Refusal::UnknownNode)) => Err(ChangeError::UnknownNode(node)),
            Err(MetaError::Refused(Refusal::WrongPhase)) => {
                let problem = "was changed by another request at the same time: check its state and try again";
                Err(ChangeError::NotInService { node, problem })
            }
            other => Ok(other?),
        }
    }
}

/// Refuses a node whose release cannot read the cluster's data format.
pub(crate) fn may_read(state: &MetaState, address: &str, reads: u32) -> Result<(), ChangeError> {
    let version = state.cluster().map_or(FIRST_FORMAT, |it| it.version);
    if reads >= version {
        return Ok(());
    }
    Err(ChangeError::Unfit {
        address: address.to_owned(),
        reason: format!(
            "its release reads formats up to {reads}, and the cluster's data have format {version}; \
             install the release that the other nodes run"
        ),
    })
}

fn record(state: &MetaState, node: RaftNodeId) -> Result<&NodeRecord, ChangeError> {
    let record = state.nodes().get(&NodeId(node));
    record.ok_or(ChangeError::UnknownNode(node))
}

fn leaving(node: RaftNodeId) -> ChangeError {
    let problem = "is leaving the cluster";
    ChangeError::NotInService { node, problem }
}

/// Returns the operation that adds a new node at an address.
pub(crate) fn new_node(node: NodeId, address: &str, membership: Membership) -> MetaOp {
    let addresses = NodeAddresses { cluster: vec![address.to_owned()], ..Default::default() };
    let record = NodeRecord { addresses, membership, phase: NodePhase::Joining };
    MetaOp::AddNode { node, record }
}

/// Returns the node that is joining at an address, if there is one.
fn joining(state: &MetaState, address: &str) -> Result<Option<NodeId>, ChangeError> {
    let at = |record: &NodeRecord| record.addresses.cluster.iter().any(|it| it == address);
    let mut known = state.nodes().iter().filter(|(_, record)| at(record));
    let Some((node, record)) = known.next() else {
        return Ok(None);
    };
    match record.phase {
        NodePhase::Joining => Ok(Some(*node)),
        NodePhase::Leaving => Err(leaving(node.0)),
        NodePhase::Active | NodePhase::Draining => {
            Err(ChangeError::Present { node: node.0, address: address.to_owned() })
        }
    }
}

/// Checks that the remaining nodes would have a reachable majority.
fn may_leave(
    state: &MetaState,
    node: RaftNodeId,
    living: &BTreeSet<RaftNodeId>,
) -> Result<(), ChangeError> {
    let voting = |record: &NodeRecord| {
        record.membership == Membership::Voter && record.phase != NodePhase::Leaving
    };
    let nodes = state.nodes().iter();
    let left: Vec<RaftNodeId> = nodes
        .filter(|(other, record)| other.0 != node && voting(record))
        .map(|(node, _)| node.0)
        .collect();
    let alive = left.iter().filter(|node| living.contains(node)).count();
    if alive * 2 > left.len() {
        return Ok(());
    }
    Err(ChangeError::NoMajority { node, voters: left.len(), living: alive })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use espalier_orchestrator_core::state::{ClusterRecord, LogPosition, MetaEntry};

    use super::*;
    use NodePhase::{Active, Draining, Joining, Leaving};

    fn state(nodes: &[(RaftNodeId, NodePhase)]) -> MetaState {
        let cluster = ClusterRecord { id: "c".into(), version: 1, shards: 2 };
        let mut ops = vec![MetaOp::Initialise { cluster }];
        for (node, phase) in nodes {
            let node = NodeId(*node);
            let address = format!("n{node}:7301");
            ops.push(new_node(node, &address, Membership::Voter));
            let (from, to) = (Joining, *phase);
            ops.push(MetaOp::SetNodePhase { node, from, to });
        }
        let mut state = MetaState::default();
        let at = LogPosition { term: 1, index: 1 };
        let outcomes = state.apply(&MetaEntry::new(1, ops), at);
        assert!(outcomes.iter().all(|outcome| outcome.is_ok()));
        state
    }

    #[test]
    fn a_removal_that_would_cost_the_majority_is_refused() {
        let three = state(&[(1, Active), (2, Active), (3, Draining)]);
        let check = |state: &MetaState, node, living: &[RaftNodeId], expect: bool| {
            let living = living.iter().copied().collect();
            let may = may_leave(state, node, &living).is_ok();
            assert_eq!(may, expect, "node {node}, living {living:?}");
        };
        check(&three, 3, &[1, 2, 3], true);
        // A dead node may leave. This is how it is replaced.
        check(&three, 3, &[1, 2], true);
        check(&three, 2, &[1, 2], false);
        check(&three, 1, &[1], false);
        check(&state(&[(1, Active)]), 1, &[1], false);
        check(&state(&[(1, Active), (2, Leaving)]), 1, &[1, 2], false);
        let five = state(&[(1, Active), (2, Active), (3, Active), (4, Active), (5, Joining)]);
        check(&five, 1, &[1, 2, 3, 4], true);
        check(&five, 1, &[1, 2, 3], false);
    }

    #[test]
    fn a_release_that_cannot_read_the_data_is_not_added() {
        let mut state = state(&[(1, Active)]);
        assert!(may_read(&state, "n2:7301", 1).is_ok());
        let raise = vec![MetaOp::RaiseVersion { version: 2 }];
        state.apply(&MetaEntry::new(1, raise), LogPosition { term: 1, index: 2 });
        assert!(may_read(&state, "n2:7301", 2).is_ok());
        let refused = may_read(&state, "n2:7301", 1).unwrap_err().to_string();
        assert!(refused.contains("formats up to 1"), "{refused}");
    }

    #[test]
    fn an_address_is_joined_once() {
        let state = state(&[(1, Active), (2, Joining), (3, Leaving)]);
        assert_eq!(joining(&state, "n2:7301").unwrap(), Some(NodeId(2)));
        assert_eq!(joining(&state, "n9:7301").unwrap(), None);
        let present = joining(&state, "n1:7301");
        assert_matches!(present, Err(ChangeError::Present { node: 1, .. }));
        let leaving = joining(&state, "n3:7301");
        assert_matches!(leaving, Err(ChangeError::NotInService { node: 3, .. }));
    }
}
