//! Reads and changes the cluster's own state from any node, through the leader of the meta group.
//!
//! Every operation is idempotent. So if the outcome of an attempt is unknown, the client repeats it
//! until the deadline.

use std::borrow::Borrow;
use std::time::Duration;

use bytes::Bytes;
use espalier_orchestrator_core::state::{MetaEntry, MetaOp, MetaState};
use openraft::async_runtime::WatchReceiver;
use openraft::{AsyncRuntime, Instant};

use crate::cluster_network::{Clock, ClusterNetwork, GroupOn};
use crate::error::MetaError;
use crate::groups::{Group, Leadership, MAX_COMMAND, ProposeError, Replica, next_node_to_ask};
use crate::shard_changes::check;

const PAUSE: Duration = Duration::from_millis(25);

/// Reads and changes the cluster's own state.
#[derive(Clone)]
pub(crate) struct MetaClient<N: ClusterNetwork> {
    pub(crate) meta: GroupOn<N, MetaState>,
    pub(crate) network: N,
}

impl<N: ClusterNetwork> MetaClient<N> {
    /// Returns the state, as far as this node has applied it.
    pub(crate) fn state(&self) -> MetaState {
        self.meta.read(|_, state| Borrow::<MetaState>::borrow(state).clone())
    }

    /// Proposes operations to the leader of the meta group. Either all of them are applied, or the
    /// first refusal is returned.
    pub(crate) async fn change(&self, ops: Vec<MetaOp>) -> Result<(), MetaError> {
        let entry = MetaEntry::new(0, ops);
        let deadline = Clock::<N>::now() + self.network.timing().call();
        let mut unknown = false;
        for number in 0.. {
            if Clock::<N>::now() >= deadline {
                break;
            }
            let attempt = self.propose(entry.clone(), number);
            let attempt = N::Runtime::timeout_at(deadline, attempt).await;
            let answer = attempt.unwrap_or(Err(ProposeError::Unknown)).map_err(MetaError::from);
            match answer.and_then(|answer| check(&answer)) {
                Err(MetaError::Unavailable) => {}
                Err(MetaError::Unknown) => unknown = true,
                done => return done,
            }
            N::Runtime::sleep(PAUSE).await;
        }
        Err(if unknown { MetaError::Unknown } else { MetaError::Unavailable })
    }

    /// Returns the state, including everything that was committed before the call.
    pub(crate) async fn current(&self) -> Result<MetaState, MetaError> {
        let state = self.current_of(&self.meta).await?;
        Ok(Borrow::<MetaState>::borrow(&state).clone())
    }

    /// Returns the state of any group, including everything that was committed before the call.
    pub(crate) async fn current_of<R: Replica>(
        &self,
        group: &Group<N::Runtime, R, N::Snapshots>,
    ) -> Result<R, MetaError> {
        let deadline = Clock::<N>::now() + self.network.timing().call();
        while Clock::<N>::now() < deadline {
            let read = N::Runtime::timeout_at(deadline, self.read_index(group)).await;
            if let Ok(Some(index)) = read {
                let mut applied = group.applied();
                let reached = applied.wait_until(|at| at.is_some_and(|at| at.index >= index));
                if let Ok(Ok(_)) = N::Runtime::timeout_at(deadline, reached).await {
                    return Ok(group.state().1);
                }
            }
            N::Runtime::sleep(PAUSE).await;
        }
        Err(MetaError::Unavailable)
    }

    async fn propose(&self, entry: MetaEntry, attempt: usize) -> Result<Bytes, ProposeError> {
        let leadership = self.meta.current_leadership();
        match leadership {
            Leadership::Leader { .. } | Leadership::Preparing { .. } => {
                return self.propose_here(entry).await;
            }
            Leadership::Follower { .. } | Leadership::Unknown => {}
            Leadership::Stopped => return Err(ProposeError::NotLeader),
        }
        let (me, nodes) = (self.meta.node(), self.network.known());
        let asked = next_node_to_ask(leadership, me, &nodes, attempt);
        let (Some(asked), Ok(entry)) = (asked, entry.encode()) else {
            return Err(ProposeError::NotLeader);
        };
        let asking = self.network.propose(asked, entry.into(), false);
        let answer = N::Runtime::timeout(self.network.timing().answer(), asking).await;
        answer.unwrap_or(Err(ProposeError::Unknown))
    }

    /// Proposes an entry for another node, or forwards it to the leader. An entry that was passed
    /// on is not forwarded again.
    pub(crate) async fn propose_for(
        &self,
        entry: Bytes,
        passed_on: bool,
    ) -> Result<Bytes, ProposeError> {
        let leader = self.meta.current_leadership().other();
        if let Some(leader) = leader.filter(|_| !passed_on) {
            return self.network.propose(leader, entry, true).await;
        }
        match MetaEntry::decode(&entry) {
            Ok(entry) => self.propose_here(entry).await,
            Err(error) => {
                tracing::warn!(%error, "the proposal of another node cannot be read");
                Err(ProposeError::NotLeader)
            }
        }
    }

    /// Proposes an entry on this node under the current term, if this node leads.
    async fn propose_here(&self, mut entry: MetaEntry) -> Result<Bytes, ProposeError> {
        let term = self.meta.current_leadership().leading_term();
        entry.term = term.ok_or(ProposeError::NotLeader)?;
        let command = entry
            .encode()
            .map_err(|_too_long| ProposeError::TooLarge { size: usize::MAX, limit: MAX_COMMAND })?;
        let (_, outcomes) = self.meta.propose(entry.term, command.into()).await?;
        Ok(outcomes)
    }

    async fn read_index<R: Replica>(
        &self,
        group: &Group<N::Runtime, R, N::Snapshots>,
    ) -> Option<u64> {
        match group.current_leadership().other() {
            Some(leader) => {
                let asking = self.network.read_index(leader, group.id());
                N::Runtime::timeout(self.network.timing().answer(), asking).await.ok()?
            }
            None => Some(group.read_index().await.ok()?.index),
        }
    }
}
