//! Adapts a replica to openraft's state machine.
//!
//! Invariant: entries are applied in order, each of them once, and the membership is stored with
//! the state.
//!
//! Readers and snapshots get a clone of the state, so they wait for at most one entry. A command
//! that the replica cannot read stops the group on this node.
//!
//! The group task, not this module, decides when a snapshot is due.

use std::io;
use std::sync::{Arc, Mutex};

use futures::{Stream, StreamExt};
use openraft::async_runtime::WatchSender;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{SnapshotOf, WatchSenderOf};
use openraft::{AsyncRuntime, EntryPayload, OptionalSend, RaftSnapshotBuilder};

use crate::groups::snapshot_publisher::SnapshotPublisher;
use crate::groups::types::{LogId, SnapshotMeta, StoredMembership, position};
use crate::groups::{Answer, LogPosition, Replica, SnapshotStore, Types, lock};

/// The state, with its position in the log.
pub(crate) struct Applied<Rt: AsyncRuntime, R> {
    pub(crate) last: Option<LogId<Rt>>,
    pub(crate) membership: StoredMembership<Rt>,
    pub(crate) replica: R,
    /// The size of the commands applied since the latest snapshot, in bytes.
    pub(crate) log_bytes: u64,
    /// An earlier state for the next sample. None is kept unless samples are taken.
    checkpoint: Option<(LogPosition, R)>,
    is_sampled: bool,
}

impl<Rt: AsyncRuntime, R: Clone> Applied<Rt, R> {
    pub(crate) fn freeze(&self) -> (SnapshotMeta<Rt>, R) {
        let meta =
            SnapshotMeta::<Rt> { last_log_id: self.last, last_membership: self.membership.clone() };
        (meta, self.replica.clone())
    }

    /// Returns states to compare with those of other nodes: the current one, and an earlier one.
    ///
    /// The replicas of a busy group are hardly ever at the same position. But of the entries that
    /// they have applied lately, they find the same one whose index ends in the most zero bits.
    pub(crate) fn sample(&mut self) -> Vec<(LogPosition, R)> {
        self.is_sampled = true;
        let current = self.last.as_ref().map(|id| (position::<Rt>(id), self.replica.clone()));
        self.checkpoint.take().into_iter().chain(current).collect()
    }

    fn note_checkpoint(&mut self, at: LogPosition) {
        let known = self.checkpoint.as_ref().map(|(at, _)| at.index.trailing_zeros());
        if self.is_sampled && Some(at.index.trailing_zeros()) > known {
            self.checkpoint = Some((at, self.replica.clone()));
        }
    }
}

/// The data that the state machine shares with the group's handle.
pub(crate) struct Shared<Rt: AsyncRuntime, R, S> {
    pub(crate) state: Mutex<Applied<Rt, R>>,
    pub(crate) snapshots: SnapshotPublisher<S>,
}

/// The state machine of one group on one node.
pub struct Machine<Rt: AsyncRuntime, R, S> {
    shared: Arc<Shared<Rt, R, S>>,
    /// In a mutex because the senders of some runtimes are not `Sync`.
    applied: Mutex<WatchSenderOf<Types<Rt>, Option<LogPosition>>>,
}

impl<Rt: AsyncRuntime, R: Replica, S: SnapshotStore> Machine<Rt, R, S> {
    pub(crate) fn new(
        replica: R,
        snapshots: S,
        applied: WatchSenderOf<Types<Rt>, Option<LogPosition>>,
    ) -> (Self, Arc<Shared<Rt, R, S>>) {
        let state = Applied {
            last: None,
            membership: StoredMembership::<Rt>::default(),
            replica,
            log_bytes: 0,
            checkpoint: None,
            is_sampled: false,
        };
        let shared = Arc::new(Shared {
            state: Mutex::new(state),
            snapshots: SnapshotPublisher::new(snapshots),
        });
        let machine = Machine { shared: Arc::clone(&shared), applied: Mutex::new(applied) };
        (machine, shared)
    }

    fn announce(&self) {
        let at = lock(&self.shared.state).last.as_ref().map(position::<Rt>);
        lock(&self.applied).send_if_different(at);
    }

    fn apply_one(
        &self,
        entry: openraft::type_config::alias::EntryOf<Types<Rt>>,
    ) -> io::Result<Answer> {
        let mut state = lock(&self.shared.state);
        let answer = match entry.payload {
            EntryPayload::Blank => Answer::default(),
            EntryPayload::Normal(command) => {
                state.log_bytes += command.0.len() as u64;
                let at = position::<Rt>(&entry.log_id);
                let answer = state.replica.apply(at, &command.0);
                Answer(answer.map_err(io::Error::other)?)
            }
            EntryPayload::Membership(membership) => {
                state.membership = StoredMembership::<Rt>::new(Some(entry.log_id), membership);
                Answer::default()
            }
        };
        state.last = Some(entry.log_id);
        state.note_checkpoint(position::<Rt>(&entry.log_id));
        Ok(answer)
    }
}

impl<Rt: AsyncRuntime, R: Replica, S: SnapshotStore> RaftStateMachine<Types<Rt>>
    for Machine<Rt, R, S>
{
    type SnapshotData = S::File;
    type SnapshotBuilder = Builder<Rt, R, S>;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<Rt>>, StoredMembership<Rt>), io::Error> {
        let state = lock(&self.shared.state);
        Ok((state.last, state.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types<Rt>>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let answer = self.apply_one(entry)?;
            if let Some(responder) = responder {
                responder.send(answer);
            }
        }
        self.announce();
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder<Rt, R, S> {
        Builder { shared: Arc::clone(&self.shared) }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<Rt>,
        snapshot: S::File,
    ) -> Result<(), io::Error> {
        let like = lock(&self.shared.state).replica.clone();
        let replica = self.shared.snapshots.install::<Rt, R>(meta.clone(), snapshot, like).await?;
        {
            let mut state = lock(&self.shared.state);
            state.last = meta.last_log_id;
            state.membership = meta.last_membership.clone();
            state.replica = replica;
            state.log_bytes = 0;
        }
        self.announce();
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<Types<Rt>, S::File>>, io::Error> {
        self.shared.snapshots.latest::<Rt>().await
    }
}

/// Gives openraft the latest snapshot that the group task has published. Writes one only if there is
/// none.
pub struct Builder<Rt: AsyncRuntime, R, S> {
    shared: Arc<Shared<Rt, R, S>>,
}

impl<Rt: AsyncRuntime, R: Replica, S: SnapshotStore> RaftSnapshotBuilder<Types<Rt>>
    for Builder<Rt, R, S>
{
    type SnapshotData = S::File;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types<Rt>, S::File>, io::Error> {
        let snapshots = &self.shared.snapshots;
        if let Some(latest) = snapshots.latest::<Rt>().await? {
            return Ok(latest);
        }
        let (meta, frozen) = lock(&self.shared.state).freeze();
        snapshots.write::<Rt, R>(meta, frozen).await?;
        let gone = || io::Error::other("the snapshot that was just published is gone");
        snapshots.latest::<Rt>().await?.ok_or_else(gone)
    }
}
