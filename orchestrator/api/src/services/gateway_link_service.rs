//! The owner's end of the streams from gateways at other nodes. It also receives the signals that other
//! gateways forward.

use core::pin::Pin;
use std::sync::Arc;

use espalier_orchestrator_core::{NodeId, ShardId};
use espalier_orchestrator_node::channels::directory::Directory;
use espalier_orchestrator_node::gateway::{signal_in, stream_wire};
use espalier_orchestrator_node::owner::cell::HandleError;
use espalier_proto::cluster::v1 as wire;
use espalier_proto::cluster::v1::gateway_link_service_server::GatewayLinkService;
use futures::{Stream, StreamExt as _};
use tonic::{Request, Response, Status, Streaming};

/// Implements the gRPC service `espalier.cluster.v1.GatewayLinkService`.
pub(crate) struct StreamService {
    pub directory: Arc<Directory>,
}

impl GatewayLinkService for StreamService {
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
