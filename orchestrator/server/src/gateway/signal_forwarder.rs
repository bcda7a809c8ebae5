//! Forwards signals to other gateways.
//!
//! There is one stream for each destination node, opened with the first signal to it. Signals are
//! useful only for a moment, so those that are lost with a stream are not sent again; the peers
//! start a new connection attempt.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use espalier_orchestrator_core::gateway::ForwardedSignal;
use espalier_orchestrator_core::{NodeId, PeerId};
use espalier_proto::cluster::v1 as wire;
use espalier_proto::cluster::v1::gateway_link_service_client::GatewayLinkServiceClient;
use espalier_proto::v1;
use futures::StreamExt as _;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use crate::lock;
use crate::owner::ownership::Ownership;

/// The largest number of signals that can wait for one node.
const MAX_WAITING: usize = 1_024;

/// The streams to the other gateways.
pub(crate) struct SignalForwarder {
    ownership: Arc<dyn Ownership>,
    streams: Mutex<BTreeMap<NodeId, mpsc::Sender<ForwardedSignal<v1::Signal>>>>,
    /// The node's runtime. Actors send signals on threads with a runtime of their own.
    runtime: Handle,
}

impl SignalForwarder {
    pub(crate) fn new(ownership: Arc<dyn Ownership>) -> Self {
        Self { ownership, streams: Mutex::default(), runtime: Handle::current() }
    }

    /// Sends a signal to a node.
    ///
    /// # Errors
    /// Returns the signal if the node is unknown, or too many signals wait for it.
    pub(super) fn send(
        &self,
        node: NodeId,
        signal: ForwardedSignal<v1::Signal>,
    ) -> Result<(), ForwardedSignal<v1::Signal>> {
        let _runtime = self.runtime.enter();
        let mut streams = lock(&self.streams);
        let stream = match streams.get(&node).filter(|stream| !stream.is_closed()) {
            Some(stream) => stream.clone(),
            None => {
                let Some(transport) = self.ownership.transport(node) else {
                    return Err(signal);
                };
                let (stream, signals) = mpsc::channel(MAX_WAITING);
                streams.insert(node, stream.clone());
                tokio::spawn(run(node, transport, signals, self.ownership.this()));
                stream
            }
        };
        stream.try_send(signal).map_err(TrySendError::into_inner)
    }
}

async fn run(
    node: NodeId,
    transport: Channel,
    signals: mpsc::Receiver<ForwardedSignal<v1::Signal>>,
    this: NodeId,
) {
    let signals = ReceiverStream::new(signals).map(move |signal| signal_out(signal, this));
    let mut client = GatewayLinkServiceClient::new(transport);
    if let Err(status) = client.signals(signals).await {
        tracing::debug!(%node, code = ?status.code(), message = status.message(), "the stream of signals has ended");
    }
}

fn signal_out(signal: ForwardedSignal<v1::Signal>, this: NodeId) -> wire::ForwardedSignal {
    wire::ForwardedSignal {
        channel: signal.cell.to_string(),
        from: signal.from.0,
        to: signal.to.0,
        gateway: this.0,
        knows_receiver: signal.knows_receiver,
        signal: Some(v1::Signal { peer: String::new(), ..signal.signal }),
    }
}

/// Reads a signal that another gateway has forwarded. `None`: the signal is invalid.
pub(crate) fn signal_in(
    forwarded: wire::ForwardedSignal,
) -> Option<(NodeId, ForwardedSignal<v1::Signal>)> {
    let signal = ForwardedSignal {
        cell: forwarded.channel.parse().ok()?,
        from: PeerId(forwarded.from),
        to: PeerId(forwarded.to),
        knows_receiver: forwarded.knows_receiver,
        signal: forwarded.signal?,
    };
    Some((NodeId(forwarded.gateway), signal))
}
