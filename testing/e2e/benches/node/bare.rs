//! A minimal server for comparison. It sends each peer a `Welcome`, and a notice to all peers when
//! it stops.

use std::pin::Pin;
use std::time::Duration;

use espalier_proto::v1;
use espalier_proto::v1::node_message::Kind;
use espalier_proto::v1::peer_service_server::{PeerService, PeerServiceServer};
use futures::{Stream, StreamExt as _};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

struct MinimalServer(watch::Receiver<bool>);

impl PeerService for MinimalServer {
    type SessionStream = Pin<Box<dyn Stream<Item = Result<v1::NodeMessage, Status>> + Send>>;

    async fn session(
        &self,
        request: Request<Streaming<v1::PeerMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let mut messages = request.into_inner();
        tokio::spawn(async move { while let Ok(Some(_)) = messages.message().await {} });
        let message = |kind| Ok(v1::NodeMessage { kind: Some(kind) });
        let welcome = message(Kind::Welcome(v1::Welcome::default()));
        let drained = futures::stream::unfold(self.0.clone(), move |mut draining| async move {
            draining.changed().await.ok()?;
            let drain = v1::notice::Kind::Drain(v1::Drain { within_ms: 2_000 });
            let notice = v1::Notice { kind: Some(drain) };
            Some((message(Kind::Notice(notice)), draining))
        });
        let messages = futures::stream::iter([welcome]).chain(drained);
        Ok(Response::new(messages.boxed()))
    }

    type AttachStream = Self::SessionStream;

    async fn attach(
        &self,
        _request: Request<v1::AttachRequest>,
    ) -> Result<Response<Self::AttachStream>, Status> {
        Err(Status::unimplemented("native peers open a Session"))
    }

    async fn send(
        &self,
        _request: Request<v1::SendRequest>,
    ) -> Result<Response<v1::SendResponse>, Status> {
        Err(Status::unimplemented("native peers open a Session"))
    }
}

/// Serves until SIGTERM, then sends the notice to all peers.
pub(crate) async fn serve() -> anyhow::Result<()> {
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into())?.with_nodelay(Some(true));
    println!("ESPALIER_ENDPOINT=http://{}", incoming.local_addr()?);
    let (drain, draining) = watch::channel(false);
    let mut terminate = signal(SignalKind::terminate())?;
    let server = Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(10)))
        .max_concurrent_streams(100_000)
        .add_service(PeerServiceServer::new(MinimalServer(draining)))
        .serve_with_incoming(incoming);
    tokio::select! {
        served = server => served?,
        () = async {
            terminate.recv().await;
            drain.send_replace(true);
            tokio::time::sleep(Duration::from_secs(3)).await;
        } => {}
    }
    Ok(())
}
