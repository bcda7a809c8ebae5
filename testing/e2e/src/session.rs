//! A session without a real peer behind it.

use anyhow::{Context as _, Result};
use espalier_proto::v1;
use espalier_proto::v1::peer_message::Kind;
use espalier_proto::v1::peer_service_client::PeerServiceClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

/// Both directions of an open session.
#[derive(Debug)]
pub struct Session {
    /// Messages to the node.
    pub outgoing: mpsc::Sender<v1::PeerMessage>,
    /// Messages from the node.
    pub incoming: Streaming<v1::NodeMessage>,
}

/// Returns a request that carries a token.
///
/// # Errors
/// When the token is not allowed in an HTTP header.
pub fn authorized<T>(message: T, token: &str) -> Result<Request<T>> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse()?);
    Ok(request)
}

/// Returns the first message of a peer. `number` determines its id. Without upload, it is a consumer.
#[must_use]
pub fn opening(channel: &str, number: usize, upload_bps: u64) -> v1::Open {
    let role = if upload_bps > 0 { v1::PeerRole::Contributor } else { v1::PeerRole::Consumer };
    v1::Open {
        // The ids of real peers are random, so a collision with this prefix is unlikely.
        peer: format!("e2e{number:013x}"),
        channel: channel.to_owned(),
        role: role.into(),
        upload_bps,
        min_version: 1,
        max_version: 1,
        agent: "joiner".to_owned(),
        ..v1::Open::default()
    }
}

impl Session {
    /// Opens a session with a viewer token, and reads its `Welcome`.
    ///
    /// # Errors
    /// When the node cannot be reached, or refuses.
    pub async fn open(connection: Channel, token: &str, open: v1::Open) -> Result<Self> {
        let (outgoing, messages) = mpsc::channel(16);
        outgoing.send(v1::PeerMessage { kind: Some(Kind::Open(open)) }).await?;
        let request = authorized(ReceiverStream::new(messages), token)?;
        let mut incoming = PeerServiceClient::new(connection).session(request).await?.into_inner();
        incoming.message().await?.context("the session ended")?;
        Ok(Self { outgoing, incoming })
    }

    /// Waits for the next assignment, and acknowledges it.
    ///
    /// # Errors
    /// When the session ends.
    pub async fn assignment(&mut self) -> Result<v1::Assignment> {
        loop {
            let message = self.incoming.message().await?.context("the session ended")?;
            if let Some(v1::node_message::Kind::Assignment(assignment)) = message.kind {
                self.acknowledge(&assignment).await;
                return Ok(assignment);
            }
        }
    }

    /// Waits for an assignment that has a source.
    ///
    /// # Errors
    /// When the session ends.
    pub async fn placed(&mut self) -> Result<v1::Assignment> {
        loop {
            let assignment = self.assignment().await?;
            if !assignment.tracks.is_empty() {
                return Ok(assignment);
            }
        }
    }

    /// Acknowledges an assignment.
    pub async fn acknowledge(&self, assignment: &v1::Assignment) {
        self.send(Kind::Acknowledge(v1::Acknowledge { generation: assignment.generation })).await;
    }

    /// Reports that all tracks of an assignment arrive.
    pub async fn report_flowing(&self, assignment: &v1::Assignment) {
        for track in &assignment.tracks {
            let event = v1::SourceEvent {
                track: track.track.clone(),
                stripe: track.stripe,
                source: track.source.clone(),
                state: v1::SourceState::Flowing.into(),
                generation: assignment.generation,
            };
            self.send(Kind::SourceEvent(event)).await;
        }
    }

    async fn send(&self, kind: Kind) {
        // If the session has ended, the next read reports it.
        let _ended = self.outgoing.send(v1::PeerMessage { kind: Some(kind) }).await;
    }
}
