//! The requests that other nodes send to a group. The trait hides the replica's type, so that one
//! network can serve groups with different states.

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use openraft::async_runtime::{WatchReceiver as _, WatchSender as _};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use openraft::type_config::alias::SnapshotOf;
use openraft::vote::RaftLeaderId as _;
use openraft::{AsyncRuntime, Instant as _};

use crate::groups::errors::{ReadError, Stopped};
use crate::groups::snapshot_publisher::decode_meta;
use crate::groups::types::Vote;
use crate::groups::{
    Group, GroupId, LogPosition, Replica, SnapshotFile, SnapshotStore, Types, lock,
};

/// The answers to a stream of appends, in order. The stream ends at the first failure.
pub type Appends<Rt> = BoxStream<'static, Result<StreamAppendResult<Types<Rt>>, Stopped>>;

/// The answer to one request.
type Reply<T> = BoxFuture<'static, Result<T, Stopped>>;

/// A group, as other nodes see it. `S` stores its snapshots.
pub trait Inbound<Rt: AsyncRuntime, S: SnapshotStore>: Send + Sync {
    /// Returns the id of the group.
    fn group(&self) -> GroupId;

    /// Handles a stream of appends or heartbeats, many of which may be in flight.
    fn append(&self, requests: BoxStream<'static, AppendEntriesRequest<Types<Rt>>>) -> Appends<Rt>;

    /// Answers a vote request.
    fn vote(&self, request: VoteRequest<Types<Rt>>) -> Reply<VoteResponse<Types<Rt>>>;

    /// Answers a pre-vote request. Nothing is written.
    fn pre_vote(&self, request: VoteRequest<Types<Rt>>) -> Reply<VoteResponse<Types<Rt>>>;

    /// Handles a leader's request to transfer the leadership to another node.
    fn transfer(
        &self,
        request: TransferLeaderRequest<Types<Rt>>,
    ) -> Reply<TransferLeaderResponse<Types<Rt>>>;

    /// Installs a snapshot that was received and sealed.
    fn install(&self, vote: Vote<Rt>, file: S::File) -> Reply<SnapshotResponse<Types<Rt>>>;

    /// Returns the store to which received snapshots are written.
    fn snapshots(&self) -> S;

    /// Answers [`Group::read_index`] for nodes that do not lead.
    fn read_index(&self) -> BoxFuture<'static, Result<LogPosition, ReadError>>;
}

impl<Rt: AsyncRuntime, R: Replica, S: SnapshotStore> Group<Rt, R, S> {
    /// Returns the group's interface for other nodes.
    #[must_use]
    pub fn inbound(&self) -> Arc<dyn Inbound<Rt, S>> {
        Arc::new(self.clone())
    }
}

impl<Rt: AsyncRuntime, R: Replica, S: SnapshotStore> Inbound<Rt, S> for Group<Rt, R, S> {
    fn group(&self) -> GroupId {
        self.inner.id
    }

    fn append(&self, requests: BoxStream<'static, AppendEntriesRequest<Types<Rt>>>) -> Appends<Rt> {
        let (heard, heard_at) = (lock(&self.inner.heard).clone(), Arc::clone(&self.inner.heard_at));
        let requests = requests.inspect(move |request| {
            let leader = request.vote.leader_id();
            heard.send_if_greater((leader.term(), *leader.node_id()));
            if heard.borrow_watched().0 == leader.term() {
                *lock(&heard_at) = Some(Rt::Instant::now());
            }
        });
        let answers = self.inner.raft.stream_append(requests);
        answers.map(|answer| Ok(answer.map_err(Stopped::of)?.map_err(Into::into))).boxed()
    }

    fn vote(&self, mut request: VoteRequest<Types<Rt>>) -> Reply<VoteResponse<Types<Rt>>> {
        let raft = self.inner.raft.clone();
        // Messages between nodes do not say which leader has handed over, so any lease gives way. No
        // read relies on one.
        if let Some(leader) = &mut request.leadership_transfer_from {
            *leader = raft.metrics().borrow_watched().vote;
        }
        async move { raft.vote(request).await.map_err(Stopped::of) }.boxed()
    }

    fn pre_vote(&self, request: VoteRequest<Types<Rt>>) -> Reply<VoteResponse<Types<Rt>>> {
        let raft = self.inner.raft.clone();
        async move { raft.pre_vote(request).await.map_err(Stopped::of) }.boxed()
    }

    fn transfer(
        &self,
        request: TransferLeaderRequest<Types<Rt>>,
    ) -> Reply<TransferLeaderResponse<Types<Rt>>> {
        let raft = self.inner.raft.clone();
        async move { raft.handle_transfer_leader(request).await.map_err(Stopped::of) }.boxed()
    }

    fn install(&self, vote: Vote<Rt>, file: S::File) -> Reply<SnapshotResponse<Types<Rt>>> {
        let raft = self.inner.raft.clone();
        async move {
            let meta = decode_meta::<Rt>(file.meta()).map_err(Stopped::of)?;
            let snapshot: SnapshotOf<Types<Rt>, S::File> = Snapshot { meta, snapshot: file };
            let installed = raft.install_full_snapshot(vote, snapshot).await;
            installed.map_err(Stopped::of)
        }
        .boxed()
    }

    fn snapshots(&self) -> S {
        self.inner.shared.snapshots.store().clone()
    }

    fn read_index(&self) -> BoxFuture<'static, Result<LogPosition, ReadError>> {
        let group = self.clone();
        async move { Group::read_index(&group).await }.boxed()
    }
}
