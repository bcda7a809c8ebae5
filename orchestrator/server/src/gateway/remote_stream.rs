//! The stream between a gateway and a shard's owner at another node: [`open`] is the gateway's end,
//! and [`StreamService`] the owner's. The service also receives the signals that other gateways
//! forward.

use core::pin::Pin;
use core::time::Duration;
use std::sync::Arc;

use espalier_orchestrator_core::stream::{ToGateway, ToOwner};
use espalier_orchestrator_core::{NodeId, ShardId};
use espalier_proto::cluster::v1 as wire;
use espalier_proto::cluster::v1::gateway_link_service_client::GatewayLinkServiceClient;
use espalier_proto::cluster::v1::gateway_link_service_server::GatewayLinkService;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::{signal_in, stream_wire};
use crate::api::Opaque;
use crate::channels::directory::Directory;
use crate::owner::cell::HandleError;

/// The largest message from an owner, bytes. An assignment with as many children as a relay can
/// have must fit.
const MAX_MESSAGE: usize = 1024 * 1024;

/// Opens the stream and returns the owner's messages. The returned stream ends when the call ends,
/// for any reason.
pub(super) async fn open(
    (transport, limit): (Channel, Duration),
    gateway: NodeId,
    shard: ShardId,
    (boot, opening): (u64, u64),
    messages: impl Stream<Item = ToOwner> + Send + 'static,
) -> Result<BoxStream<'static, ToGateway>, String> {
    let open = wire::to_owner::Kind::Open(wire::LinkOpen {
        gateway: gateway.0,
        boot,
        opening,
        shard: shard.0,
    });
    let first = wire::ToOwner { kind: Some(open) };
    let rest = messages.map(stream_wire::to_owner_out);
    let outgoing = futures::stream::iter([first]).chain(rest);
    let mut client =
        GatewayLinkServiceClient::new(transport).max_decoding_message_size(MAX_MESSAGE);
    let answer = tokio::time::timeout(limit, client.link(outgoing))
        .await
        .map_err(|_elapsed| format!("no answer within {limit:?}"))?
        .map_err(|status| format!("{:?}: {}", status.code(), status.message()))?;
    let incoming = answer.into_inner().take_while(|message| {
        if let Err(status) = message {
            tracing::debug!(code = ?status.code(), message = status.message(), "the owner ended the stream");
        }
        std::future::ready(message.is_ok())
    });
    let understood = |message: Result<_, _>| message.ok().and_then(stream_wire::to_gateway_in);
    Ok(incoming.filter_map(move |message| std::future::ready(understood(message))).boxed())
}

/// Implements the gRPC service `espalier.cluster.v1.GatewayLinkService`.
pub(crate) struct StreamService {
    pub(crate) directory: Arc<Directory>,
}

#[tonic::async_trait]
impl GatewayLinkService for Opaque<StreamService> {
    type LinkStream = Pin<Box<dyn Stream<Item = Result<wire::ToGateway, Status>> + Send>>;

    async fn link(
        &self,
        request: Request<Streaming<wire::ToOwner>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        let mut incoming = request.into_inner();
        let first = incoming.message().await?.and_then(|message| message.kind);
        let Some(wire::to_owner::Kind::Open(open)) = first else {
            return Err(Status::invalid_argument("the first message must be LinkOpen"));
        };
        let local = self
            .directory
            .local_shard(ShardId(open.shard))
            .ok_or_else(|| Status::not_found("there is no such shard"))?;
        let messages =
            incoming.take_while(|message| std::future::ready(message.is_ok())).filter_map(
                |message| std::future::ready(message.ok().and_then(stream_wire::to_owner_in)),
            );
        let opening = (open.boot, open.opening);
        let outgoing = local
            .owner
            .accept_remote(NodeId(open.gateway), opening, messages.boxed())
            .await
            .map_err(|refused| {
                tracing::debug!(%refused, gateway = open.gateway, "a gateway's stream is refused");
                Status::from(HandleError::NoOwner)
            })?;
        let outgoing = outgoing.map(|message| Ok(stream_wire::to_gateway_out(message)));
        Ok(Response::new(Box::pin(outgoing)))
    }

    async fn signals(
        &self,
        request: Request<Streaming<wire::ForwardedSignal>>,
    ) -> Result<Response<()>, Status> {
        let mut incoming = request.into_inner();
        while let Some(forwarded) = incoming.message().await? {
            if forwarded.destination != 0 {
                self.directory.forwarder.pass_on(forwarded);
            } else if let Some((gateway, signal)) = signal_in(forwarded)
                && let Some(local) =
                    self.directory.local_shard(self.directory.shard_of_cell(&signal.cell))
            {
                local.gateway.signal_forwarded(gateway, signal);
            }
        }
        Ok(Response::new(()))
    }
}
