//! A peer that has only a session.

use espalier_proto::v1;
use espalier_proto::v1::node_message::Kind;
use espalier_proto::v1::peer_message::Kind as FromPeer;
use espalier_proto::v1::peer_service_client::PeerServiceClient;
use futures::TryStreamExt as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::node::{Bearer, TestNode};
use crate::wait::within;

/// A simulated peer that sends only what the test tells it to send.
pub struct FakePeer {
    /// Its messages to the node.
    pub outgoing: mpsc::Sender<v1::PeerMessage>,
    /// The node's messages.
    pub incoming: Streaming<v1::NodeMessage>,
    /// The first of these.
    pub welcome: v1::Welcome,
}

/// Returns a contributor's first message.
pub fn open(channel: &str, id: u64) -> v1::Open {
    v1::Open {
        peer: hex(id),
        channel: channel.to_owned(),
        role: v1::PeerRole::Contributor.into(),
        upload_bps: 4_000_000,
        min_version: 1,
        max_version: 1,
        agent: "test".to_owned(),
        ..v1::Open::default()
    }
}

/// Opens a session and returns both of its streams, whether or not the node admits the peer.
pub async fn session(
    transport: &Channel,
    bearer: Bearer,
    first: Vec<FromPeer>,
) -> Result<(mpsc::Sender<v1::PeerMessage>, Streaming<v1::NodeMessage>), Status> {
    let (outgoing, messages) = mpsc::channel(256);
    for kind in first {
        outgoing.send(v1::PeerMessage { kind: Some(kind) }).await.unwrap();
    }
    let mut client = PeerServiceClient::with_interceptor(transport.clone(), bearer);
    let incoming = within(client.session(ReceiverStream::new(messages))).await?.into_inner();
    Ok((outgoing, incoming))
}

impl FakePeer {
    /// Opens a session, and waits until the node admits it.
    pub async fn join(node: &TestNode, token: &str, open: v1::Open) -> Result<Self, Status> {
        Self::attach(&node.transport, token, open).await
    }

    /// The same over any connection.
    pub async fn attach(transport: &Channel, token: &str, open: v1::Open) -> Result<Self, Status> {
        let (outgoing, mut incoming) =
            session(transport, Bearer::new(token), vec![FromPeer::Open(open)]).await?;
        match within(incoming.message()).await?.and_then(|message| message.kind) {
            Some(Kind::Welcome(welcome)) => Ok(Self { outgoing, incoming, welcome }),
            other => panic!("expected Welcome, got {other:?}"),
        }
    }

    /// Sends a message.
    pub async fn send(&self, kind: FromPeer) {
        within(self.outgoing.send(v1::PeerMessage { kind: Some(kind) })).await.unwrap();
    }

    /// Returns the next message.
    pub async fn receive(&mut self) -> Result<Kind, Status> {
        Ok(self.next().await?.expect("the stream ended in order"))
    }

    /// Returns the next message, but none of the empty ones that keep a silent stream open.
    async fn next(&mut self) -> Result<Option<Kind>, Status> {
        let kinds = (&mut self.incoming).try_filter_map(async |message| Ok(message.kind));
        within(core::pin::pin!(kinds).try_next()).await
    }

    /// Reads and acknowledges assignments until one meets the condition.
    pub async fn assigned(&mut self, wanted: impl Fn(&v1::Assignment) -> bool) -> v1::Assignment {
        self.assigned_unless_ended(wanted).await.expect("the stream ended in order")
    }

    /// The same, but `None` if the stream ends in order.
    pub async fn assigned_unless_ended(
        &mut self,
        wanted: impl Fn(&v1::Assignment) -> bool,
    ) -> Option<v1::Assignment> {
        loop {
            if let Some(Kind::Assignment(assignment)) =
                within(self.incoming.message()).await.unwrap()?.kind
            {
                let generation = assignment.generation;
                self.send(FromPeer::Acknowledge(v1::Acknowledge { generation })).await;
                if wanted(&assignment) {
                    return Some(assignment);
                }
            }
        }
    }

    /// Reports that all tracks of an assignment arrive from their assigned sources.
    pub async fn flows(&self, assignment: &v1::Assignment) {
        for track in &assignment.tracks {
            self.send(FromPeer::SourceEvent(v1::SourceEvent {
                track: track.track.clone(),
                stripe: track.stripe,
                source: track.source.clone(),
                state: v1::SourceState::Flowing.into(),
                generation: assignment.generation,
            }))
            .await;
        }
    }

    /// Reads messages until one of this peer's signals comes back undelivered.
    pub async fn signal_refused(&mut self) {
        loop {
            let message =
                within(self.incoming.message()).await.unwrap().expect("the stream has ended");
            if let Some(v1::node_message::Kind::Signal(signal)) = message.kind
                && matches!(signal.kind, Some(v1::signal::Kind::Refused(_)))
            {
                return;
            }
        }
    }

    /// Reads messages until the stream ends, and returns its status.
    pub async fn end(&mut self) -> Status {
        loop {
            match within(self.incoming.message()).await {
                Ok(Some(_)) => {}
                Ok(None) => return Status::ok("the stream ended in order"),
                Err(status) => return status,
            }
        }
    }
}

/// Whether a source is the CDN.
pub fn is_cdn(source: Option<&v1::Source>) -> bool {
    source.is_some_and(|source| matches!(source.kind, Some(v1::source::Kind::Cdn(_))))
}

/// Returns the id of a source that is a peer.
pub fn source_peer(source: Option<&v1::Source>) -> Option<String> {
    match source?.kind.clone()? {
        v1::source::Kind::Peer(peer) => Some(peer),
        v1::source::Kind::Cdn(_) => None,
    }
}

/// Returns a peer's id as the API writes it.
pub fn hex(peer: u64) -> String {
    format!("{peer:016x}")
}
