//! One node's part in one Raft group.
//!
//! Invariant: a command is appended only in the term that its proposer names.
//!
//! Invariant: linearizable reads use the read index, never a lease, because the replacement
//! of killed leaders drops leases.
//!
//! The caller provides the network and the log storage. This module does not interpret commands.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, InitializeError, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::network::NetSnapshot;
use openraft::storage::RaftLogStorage;
use openraft::type_config::alias::{WatchReceiverOf, WatchSenderOf};
use openraft::vote::RaftLeaderId;
use openraft::{AsyncRuntime, Raft, RaftNetworkFactory, RaftTypeConfig, ReadPolicy, ServerState};

use crate::groups::errors::{MembershipError, ProposeError, ReadError, StartError, Stopped};
use crate::groups::machine::{Machine, Shared};
use crate::groups::settings::MAX_COMMAND;
use crate::groups::types::position;
use crate::groups::{
    Command, GroupId, Leadership, LogPosition, NodeInfo, RaftNodeId, Replica, Settings,
    SnapshotStore, Timing, Types, group_task, lock,
};

/// A leader's id, as votes contain it.
pub(crate) type LeaderId<Rt> = openraft::type_config::alias::LeaderIdOf<Types<Rt>>;

/// A node's handle to one group. Clones refer to the same group.
pub struct Group<Rt: AsyncRuntime, R: Replica, S: SnapshotStore> {
    pub(crate) inner: Arc<Inner<Rt, R, S>>,
}

pub(crate) struct Inner<Rt: AsyncRuntime, R: Replica, S: SnapshotStore> {
    pub(crate) id: GroupId,
    pub(crate) node: RaftNodeId,
    pub(crate) raft: Raft<Types<Rt>, Machine<Rt, R, S>>,
    pub(crate) shared: Arc<Shared<Rt, R, S>>,
    pub(crate) applied: WatchReceiverOf<Types<Rt>, Option<LogPosition>>,
    leadership: WatchReceiverOf<Types<Rt>, Leadership>,
    /// The highest term in which a leader has sent something to this node, and that leader.
    pub(crate) heard: std::sync::Mutex<WatchSenderOf<Types<Rt>, (u64, RaftNodeId)>>,
    /// When that leader was last heard.
    pub(crate) heard_at: Arc<std::sync::Mutex<Option<Rt::Instant>>>,
    pub(crate) timing: Timing,
}

impl<Rt: AsyncRuntime, R: Replica, S: SnapshotStore> Clone for Group<Rt, R, S> {
    fn clone(&self) -> Self {
        Group { inner: Arc::clone(&self.inner) }
    }
}

/// The identity and the settings of a group on one node.
#[derive(Clone, Copy, Debug)]
pub struct Placement {
    /// The id of this node.
    pub node: RaftNodeId,
    /// The group.
    pub group: GroupId,
    /// The timeouts and limits of the group.
    pub settings: Settings,
}

impl<Rt: AsyncRuntime, R: Replica, S: SnapshotStore> Group<Rt, R, S> {
    /// Starts this node's part from its storage. `replica` is the state before the first entry.
    ///
    /// # Errors
    ///
    /// When the settings are inconsistent or the storage cannot be read.
    pub async fn start<N, L>(
        placement: Placement,
        network: N,
        log: L,
        snapshots: S,
        replica: R,
    ) -> Result<Self, StartError>
    where
        N: RaftNetworkFactory<Types<Rt>>,
        N::Network: NetSnapshot<Types<Rt>, SnapshotData = S::File>,
        L: RaftLogStorage<Types<Rt>>,
    {
        let Placement { node, group: id, settings } = placement;
        let config = settings
            .config(id.to_string())
            .map_err(|error| StartError::Settings(Box::new(error)))?;
        let (applied_tx, applied) = watch::<Rt, _>(None);
        let (machine, shared) = Machine::new(replica, snapshots, applied_tx);
        let raft = Raft::new(node, Arc::new(config), network, log, machine)
            .await
            .map_err(|error| StartError::Storage(error.to_string()))?;
        let (leadership_tx, leadership) = watch::<Rt, _>(Leadership::Unknown);
        let heard = watch::<Rt, _>((0, node)).0.into();
        let inner = Arc::new(Inner {
            id,
            node,
            raft,
            shared,
            applied,
            leadership,
            heard,
            heard_at: Arc::default(),
            timing: settings.timing,
        });
        group_task::spawn(&inner, settings, leadership_tx);
        Ok(Group { inner })
    }

    /// Returns the id of the group.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.inner.id
    }

    /// Returns the id of this node.
    #[must_use]
    pub fn node(&self) -> RaftNodeId {
        self.inner.node
    }

    /// Creates the group with these voters. On an existing group this has no effect. Several nodes
    /// may call it with the same members.
    ///
    /// # Errors
    ///
    /// When this node is not among the members, or the group has stopped.
    pub async fn initialize(
        &self,
        members: BTreeMap<RaftNodeId, NodeInfo>,
    ) -> Result<(), MembershipError> {
        match self.inner.raft.initialize(members).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(RaftError::APIError(error)) => Err(MembershipError::Refused(error.to_string())),
            Err(RaftError::Fatal(_)) => Err(MembershipError::Stopped),
        }
    }

    /// Appends a command to the log, if this node leads in `term`. Returns its position and the
    /// replica's answer when it is committed and applied on this node. Commands are appended in the
    /// order in which the calls are first polled.
    ///
    /// # Errors
    ///
    /// See [`ProposeError`]. Only with `Unknown` may the command be committed, now or later.
    pub async fn propose(
        &self,
        term: u64,
        command: Bytes,
    ) -> Result<(LogPosition, Bytes), ProposeError> {
        if command.len() > MAX_COMMAND {
            return Err(ProposeError::TooLarge { size: command.len(), limit: MAX_COMMAND });
        }
        let (responder, answer) = ProgressResponder::complete_only();
        let leader = LeaderId::<Rt>::new(term, self.inner.node).to_committed();
        let write = self.inner.raft.write(Command(command)).with_leader(leader);
        let written = write.responder(responder).await;
        written.map_err(|_| ProposeError::NotLeader)?;
        match answer.await {
            Ok(Ok(response)) => Ok((position::<Rt>(&response.log_id), response.data.0)),
            Ok(Err(ClientWriteError::ForwardToLeader(_))) => Err(ProposeError::NotLeader),
            Ok(Err(
                ClientWriteError::LogEntryDiscarded(_)
                | ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_),
            ))
            | Err(_) => Err(ProposeError::Unknown),
        }
    }

    /// Waits until the local state includes everything that any node had committed before this
    /// call, and returns the position of the read. Only the leader can do this.
    ///
    /// # Errors
    ///
    /// When another node leads, or no majority answers.
    pub async fn read_index(&self) -> Result<LogPosition, ReadError> {
        self.read_by(ReadPolicy::ReadIndex).await
    }

    /// Like [`Group::read_index`], but with any policy. To rely on the leader's lease is incorrect,
    /// because the replacement of killed leaders drops leases. Only for simulators that plant bugs.
    ///
    /// # Errors
    ///
    /// See [`Group::read_index`].
    pub async fn read_by(&self, policy: ReadPolicy) -> Result<LogPosition, ReadError> {
        match self.inner.raft.ensure_linearizable(policy).await {
            Ok(read) => Ok(position::<Rt>(read.log_id())),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_))) => {
                Err(ReadError::NotLeader)
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(ReadError::NoQuorum)
            }
            Err(RaftError::Fatal(_)) => Err(ReadError::Stopped),
        }
    }

    /// Reads the current local state, which may be behind (see [`Group::read_index`]). `look` must
    /// be short, because no entry is applied meanwhile. For longer work use [`Group::state`].
    pub fn read<T>(&self, look: impl FnOnce(Option<LogPosition>, &R) -> T) -> T {
        let state = lock(&self.inner.shared.state);
        look(state.last.as_ref().map(position::<Rt>), &state.replica)
    }

    /// Changes this node's state without the log, as damaged memory would. Only for tests.
    pub fn damage(&self, change: impl FnOnce(&mut R)) {
        change(&mut lock(&self.inner.shared.state).replica);
    }

    /// Returns a copy of the state together with its position in the log.
    #[must_use]
    pub fn state(&self) -> (Option<LogPosition>, R) {
        self.read(|at, replica| (at, replica.clone()))
    }

    /// Follows the leadership of the group.
    #[must_use]
    pub fn leadership(&self) -> WatchReceiverOf<Types<Rt>, Leadership> {
        self.inner.leadership.clone()
    }

    /// Returns the current leadership, as far as this node knows.
    #[must_use]
    pub fn current_leadership(&self) -> Leadership {
        *self.inner.leadership.borrow_watched()
    }

    /// Follows the position of the last entry that this node has applied.
    #[must_use]
    pub fn applied(&self) -> WatchReceiverOf<Types<Rt>, Option<LogPosition>> {
        self.inner.applied.clone()
    }

    /// Transfers the leadership to `to`, if this node leads. This takes a few milliseconds if that
    /// node has the whole log. Watch the leadership for the outcome. If no node takes over,
    /// this node takes part in the next election too.
    ///
    /// # Errors
    ///
    /// When the group has stopped.
    pub async fn transfer(&self, to: RaftNodeId) -> Result<(), Stopped> {
        let state = self.inner.raft.metrics().borrow_watched().state;
        if state != ServerState::Leader || to == self.inner.node {
            return Ok(());
        }
        self.inner.raft.trigger().transfer_leader(to).await.map_err(Stopped::of)
    }

    /// Writes and publishes a snapshot now, so that openraft can purge the log before it.
    ///
    /// # Errors
    ///
    /// When the storage fails. The group continues without the snapshot.
    pub async fn snapshot(&self) -> std::io::Result<()> {
        super::compaction::snapshot(&self.inner).await
    }

    /// Stops this node's part. Repeated calls have no effect.
    pub async fn shutdown(&self) {
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::warn!(group = %self.inner.id, %error, "the group did not stop properly");
        }
        // Until then, this node would still ask the leader for a read index, and answer from its state.
        let _ended =
            self.inner.leadership.clone().wait_until(|it| *it == Leadership::Stopped).await;
    }
}

fn watch<Rt: AsyncRuntime, T: Send + Sync>(
    init: T,
) -> (openraft::type_config::alias::WatchSenderOf<Types<Rt>, T>, WatchReceiverOf<Types<Rt>, T>) {
    use openraft::async_runtime::watch::Watch;
    <<Types<Rt> as RaftTypeConfig>::AsyncRuntime as AsyncRuntime>::Watch::channel(init)
}
