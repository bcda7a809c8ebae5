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
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, InitializeError, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::network::NetSnapshot;
use openraft::raft::VoteRequest;
use openraft::storage::RaftLogStorage;
use openraft::type_config::alias::{WatchReceiverOf, WatchSenderOf};
use openraft::vote::{RaftLeaderId, RaftVote};
use openraft::{AsyncRuntime, Raft, RaftNetworkFactory, RaftTypeConfig, ReadPolicy, ServerState};

use crate::groups::errors::{MembershipError, ProposeError, ReadError, StartError, Stopped};
use crate::groups::machine::{Machine, Shared};
use crate::groups::settings::MAX_COMMAND;
use crate::groups::types::{Vote, position};
use crate::groups::{
    Command, GroupId, Leadership, LogPosition, NodeInfo, RaftNodeId, Replica, Settings,
    SnapshotStore, Types, group_task, lock,
};

/// How long the other nodes may take to elect a leader after a transfer has begun. It is longer than
/// an election that begins when the leader falls silent.
const TRANSFER: Duration = Duration::from_secs(2);

/// The number of linearizable reads that this process is serving, in all groups.
static READS: AtomicUsize = AtomicUsize::new(0);

/// Whether this process is serving a linearizable read.
pub(crate) fn is_reading() -> bool {
    READS.load(Ordering::SeqCst) > 0
}

/// Counts a read for as long as it exists.
struct CountedRead;

impl CountedRead {
    fn begin() -> Self {
        READS.fetch_add(1, Ordering::SeqCst);
        Self
    }
}

impl Drop for CountedRead {
    fn drop(&mut self) {
        READS.fetch_sub(1, Ordering::SeqCst);
    }
}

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
        let inner = Arc::new(Inner { id, node, raft, shared, applied, leadership, heard });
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
            Err(RaftError::APIError(error @ InitializeError::NotInMembers(_))) => {
                Err(MembershipError::Refused(error.to_string()))
            }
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
        let _counted = CountedRead::begin();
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
    /// node has the whole log. Watch the leadership for the outcome. If no node has taken over after
    /// `TRANSFER`, this node takes part in the next election too.
    ///
    /// # Errors
    ///
    /// When the group has stopped.
    pub async fn transfer(&self, to: RaftNodeId) -> Result<(), Stopped> {
        let (state, term) = {
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.state, metrics.current_term)
        };
        if state != ServerState::Leader || to == self.inner.node {
            return Ok(());
        }
        let trigger = self.inner.raft.trigger();
        trigger.transfer_leader(to).await.map_err(Stopped::of)?;
        let group = self.clone();
        drop(Rt::spawn(async move {
            Rt::sleep(TRANSFER).await;
            group.step_down(term, to).await;
        }));
        Ok(())
    }

    /// Ends a transfer of the leadership that this node had in `term`, if no node has taken over.
    ///
    /// After a transfer has begun, openraft's leader accepts no commands and sends no heartbeats, and
    /// this never ends if the other nodes cannot elect a leader without its candidacy. So this node
    /// votes for `to` in the next term, as if `to` had asked. It then follows, and can be elected.
    async fn step_down(&self, term: u64, to: RaftNodeId) {
        let last_log = {
            let metrics = self.inner.raft.data_metrics();
            let metrics = metrics.borrow_watched();
            metrics.last_log
        };
        let next = LeaderId::<Rt>::new(term + 1, to);
        let request = VoteRequest {
            vote: <Vote<Rt> as RaftVote>::from_leader_id(next, false),
            last_log_id: last_log,
            leadership_transfer: true,
        };
        // If this node has voted in a later election, it refuses. Nobody waits for the answer.
        drop(self.inner.raft.vote(request).await);
    }

    /// Writes and publishes a snapshot now, so that openraft can purge the log before it.
    ///
    /// # Errors
    ///
    /// When the storage fails. The group continues without the snapshot.
    pub async fn snapshot(&self) -> std::io::Result<()> {
        group_task::snapshot(&self.inner).await
    }

    /// Stops this node's part. Repeated calls have no effect.
    pub async fn shutdown(&self) {
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::warn!(group = %self.inner.id, %error, "the group did not stop properly");
        }
    }
}

fn watch<Rt: AsyncRuntime, T: Send + Sync>(
    init: T,
) -> (openraft::type_config::alias::WatchSenderOf<Types<Rt>, T>, WatchReceiverOf<Types<Rt>, T>) {
    use openraft::async_runtime::watch::Watch;
    <<Types<Rt> as RaftTypeConfig>::AsyncRuntime as AsyncRuntime>::Watch::channel(init)
}
