//! Implements openraft's network trait: the calls of one group to one other node.
//!
//! Appends form a bidirectional stream with many requests in flight. One append may take more than
//! a second, because the follower writes it to disk first. It is not repeated, because that would
//! only add to the disk's work.

use std::future::Future;
use std::io::{self, Read};
use std::pin::pin;
use std::time::Instant;

use crate::groups::{GroupId, NodeInfo, OpenAppends, RaftNodeId, SnapshotFile, Vote, encode_meta};
use bytes::Bytes;
use espalier_proto::cluster::v1 as proto;
use futures::future::Either;
use futures::{FutureExt, Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::AppendResult;
use openraft::type_config::alias::SnapshotOf;
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use openraft_rt_tokio::TokioRuntime;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Response, Status, Streaming};

use super::connections::{Client, Connections, client};
use crate::cluster_network::ClusterNetwork as _;
use crate::outlines::Outline;
use crate::snapshots::DiskSnapshot;
use crate::wire::{
    Append, Appended, Candidacy, Installed, Transfer, Transferred, Types, VoteAnswered, VoteAsked,
    decode, encode,
};

/// The size of a snapshot's parts in transit, and how many of them are read ahead.
const PART_BYTES: usize = 256 << 10;
const PARTS_AHEAD: usize = 8;

type Rpc = RPCError<Types>;

/// Creates the clients of one group.
pub(crate) struct Outgoing {
    connections: Connections,
    group: GroupId,
}

impl Outgoing {
    pub(crate) fn new(connections: Connections, group: GroupId) -> Self {
        Outgoing { connections, group }
    }

    fn line(&self, to: RaftNodeId, info: &NodeInfo, heartbeats: bool) -> Line {
        let address = info.cluster_address.clone();
        Line { connections: self.connections.clone(), to, address, group: self.group, heartbeats }
    }
}

impl RaftNetworkFactory<Types> for Outgoing {
    type Network = Line;

    async fn new_client(&mut self, target: RaftNodeId, node: &NodeInfo) -> Line {
        self.line(target, node, false)
    }

    async fn new_heartbeat_client(&mut self, target: RaftNodeId, node: &NodeInfo) -> Line {
        self.line(target, node, true)
    }
}

/// The client of one group for one other node.
pub(crate) struct Line {
    connections: Connections,
    to: RaftNodeId,
    address: String,
    group: GroupId,
    heartbeats: bool,
}

impl Line {
    fn control(&self) -> Result<Client, Rpc> {
        Ok(client(
            self.connections.to(self.to, &self.address).map_err(|bad| unreachable(&bad))?.control,
        ))
    }

    fn destination(&self) -> Option<proto::Destination> {
        Some(self.connections.destination(self.to, self.group))
    }

    /// Sends one message and waits for its answer, for longer than openraft's deadline. openraft counts late answers
    /// too, and HTTP/2 closes a connection with many cancelled calls.
    async fn ask<Q, A, F>(
        &self,
        question: &Q,
        call: impl FnOnce(Client, proto::RaftMessage) -> F,
    ) -> Result<A, Rpc>
    where
        Q: Serialize,
        A: DeserializeOwned,
        F: Future<Output = Result<Response<proto::RaftMessage>, Status>>,
    {
        let message = proto::RaftMessage { to: self.destination(), body: encode(question) };
        let (limit, begun) = (self.connections.timing().answer(), Instant::now());
        let answer = tokio::time::timeout(limit, call(self.control()?, message)).await;
        let answer = answer.map_err(|_elapsed| network("no answer in time"))?;
        let body = answer.map_err(|status| failed(&status))?.into_inner().body;
        self.connections.measured.note_round_trip(
            self.to,
            begun.elapsed(),
            self.connections.timing,
        );
        decode(&body).map_err(|error| network(&error.to_string()))
    }

    async fn open_appends<S>(&self, requests: S) -> Result<Streaming<proto::RaftMessage>, Rpc>
    where
        S: Stream<Item = Append> + Send + 'static,
    {
        let connections =
            self.connections.to(self.to, &self.address).map_err(|bad| unreachable(&bad))?;
        let first = proto::RaftMessage { to: self.destination(), body: Bytes::new() };
        let rest = requests.map(|request| proto::RaftMessage { to: None, body: encode(&request) });
        let messages = futures::stream::iter([first]).chain(rest);
        let mut client = client(connections.entries);
        let opened =
            tokio::time::timeout(self.connections.timing().answer(), client.append(messages))
                .await
                .map_err(|_elapsed| unreachable(&"no answer in time"))?;
        Ok(opened.map_err(|status| failed(&status))?.into_inner())
    }
}

impl RaftNetworkV2<Types> for Line {
    type SnapshotData = DiskSnapshot;

    async fn append_entries(
        &mut self,
        request: Append,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, Rpc> {
        let call = |mut client: Client, message| async move { client.heartbeat(message).await };
        let answer: Appended = self.ask(&request, call).await?;
        Ok(answer.map_err(Into::into))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, Rpc>>, Rpc>>
    where
        S: Stream<Item = Append> + OptionalSend + Unpin + 'static,
    {
        if self.heartbeats {
            return stream_append_sequential(self, input, option);
        }
        async move {
            let open = OpenAppends::default();
            let mut input = open.requests(input);
            // openraft pauses after a failure by delaying this stream. So wait for the first
            // request before connecting; otherwise a dead node would be retried without a pause.
            let Some(first) = input.next().await else {
                return Ok(futures::stream::empty().boxed());
            };
            let requests = futures::stream::iter([first]).chain(input);
            let answers = self.open_appends(requests).await?.map(|answer| {
                let body = answer.map_err(|status| failed(&status))?.body;
                decode(&body).map_err(|error| network(&error.to_string()))
            });
            Ok(open.answers(answers.boxed(), self.connections.timing().answer()).boxed())
        }
        .boxed()
    }

    async fn vote(&mut self, request: VoteAsked, _option: RPCOption) -> Result<VoteAnswered, Rpc> {
        self.connections.may_vote_with(self.to).map_err(|why| unreachable(&why))?;
        let call = |mut client: Client, message| async move { client.vote(message).await };
        self.ask(&Candidacy::from(request), call).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteAsked,
        _option: RPCOption,
    ) -> Result<VoteAnswered, Rpc> {
        self.connections.may_vote_with(self.to).map_err(|why| unreachable(&why))?;
        let call = |mut client: Client, message| async move { client.pre_vote(message).await };
        self.ask(&Candidacy::from(request), call).await
    }

    async fn transfer_leader(
        &mut self,
        request: Transfer,
        _option: RPCOption,
    ) -> Result<Transferred, Rpc> {
        let call = |mut client: Client, message| async move { client.transfer(message).await };
        self.ask(&request, call).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<TokioRuntime>,
        snapshot: SnapshotOf<Types, DiskSnapshot>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<Installed, StreamingError<Types>> {
        let lost = |reason: String| StreamingError::Network(NetworkError::from_string(reason));
        let connections =
            self.connections.to(self.to, &self.address).map_err(|bad| lost(bad.to_string()))?;
        let first = proto::SnapshotPart {
            to: self.destination(),
            vote: encode(&vote).into(),
            meta: encode_meta::<TokioRuntime>(&snapshot.meta).map_err(|e| lost(e.to_string()))?,
            content: Bytes::new(),
        };
        let (pieces, content) = mpsc::channel(PARTS_AHEAD);
        let reading = tokio::task::spawn_blocking(move || read(&snapshot.snapshot, &pieces));
        let parts = futures::stream::iter([first]).chain(ReceiverStream::new(content));
        let mut client = client(connections.bulk);
        let sending = tokio::time::timeout(option.hard_ttl(), client.snapshot(parts));
        let answer = match futures::future::select(pin!(sending), pin!(cancel)).await {
            Either::Left((answer, _)) => {
                answer.map_err(|_| lost("not finished in time".to_owned()))?
            }
            Either::Right((closed, _)) => return Err(StreamingError::Closed(closed)),
        };
        // If the file could not be read, the stream ended early and the receiver refused it. Report
        // the cause.
        if let Ok(Err(error)) = reading.await {
            return Err(lost(format!("the snapshot cannot be read: {error}")));
        }
        let body = answer.map_err(|status| lost(status.to_string()))?.into_inner().body;
        decode(&body).map_err(|error| lost(error.to_string()))
    }
}

/// Sends a shard's outline to a gateway, in the same way as a snapshot.
pub(crate) async fn send_outline(
    connections: &Connections,
    gateway: RaftNodeId,
    shard: GroupId,
    Outline { vote, meta, content }: Outline,
) -> Result<(), String> {
    let to = Some(connections.destination(gateway, shard));
    let first = proto::SnapshotPart { to, vote: encode(&vote).into(), meta, content: Bytes::new() };
    let pieces = content.chunks(PART_BYTES).map(|it| content.slice_ref(it)).chain([Bytes::new()]);
    let rest = pieces.map(|content| proto::SnapshotPart { content, ..Default::default() });
    let parts: Vec<_> = std::iter::once(first).chain(rest).collect();
    let mut client = client(connections.to(gateway, "").map_err(|bad| bad.to_string())?.bulk);
    let sending = client.snapshot(futures::stream::iter(parts));
    match tokio::time::timeout(connections.timing().operation(), sending).await {
        Ok(answer) => answer.map(drop).map_err(|status| status.to_string()),
        Err(_elapsed) => Err("no answer in time".to_owned()),
    }
}

/// Reads a snapshot in parts. An empty part marks the end.
fn read(file: &DiskSnapshot, pieces: &mpsc::Sender<proto::SnapshotPart>) -> io::Result<()> {
    let mut content = file.open()?;
    loop {
        let mut piece = Vec::with_capacity(PART_BYTES);
        content.by_ref().take(PART_BYTES as u64).read_to_end(&mut piece)?;
        let whole = piece.is_empty();
        let part = proto::SnapshotPart { content: piece.into(), ..Default::default() };
        // The receiver is gone because the transfer was cancelled.
        if pieces.blocking_send(part).is_err() || whole {
            return Ok(());
        }
    }
}

fn network(reason: &str) -> Rpc {
    RPCError::Network(NetworkError::from_string(reason))
}

fn unreachable(reason: &dyn std::fmt::Display) -> Rpc {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

/// Maps a status to openraft's errors. If the node cannot be reached, or another node answers at
/// its address, openraft retries after a pause.
fn failed(status: &Status) -> Rpc {
    let reason = format!("{:?}: {}", status.code(), status.message());
    let elsewhere =
        [Code::Unavailable, Code::FailedPrecondition, Code::NotFound, Code::Unauthenticated];
    if elsewhere.contains(&status.code()) { unreachable(&reason) } else { network(&reason) }
}
