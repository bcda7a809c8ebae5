//! The gateway's end of the stream to a shard's owner at another node.

use core::time::Duration;

use espalier_orchestrator_core::stream::{ToGateway, ToOwner};
use espalier_orchestrator_core::{NodeId, ShardId};
use espalier_proto::cluster::v1 as wire;
use espalier_proto::cluster::v1::gateway_link_service_client::GatewayLinkServiceClient;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _};
use tonic::transport::Channel;

use super::stream_wire;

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
