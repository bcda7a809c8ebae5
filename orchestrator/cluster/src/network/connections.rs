//! Connections to the other nodes. There are four to each node, shared by all groups and opened at
//! first use.
//!
//! Votes, heartbeats and reads have their own connection, so that they never wait for entries or
//! snapshots. Snapshots have one, so that entries do not wait for them. The gateways have the
//! fourth.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::groups::{AddressBook, GroupId, RaftNodeId, Stopped, Timing, lock};
use espalier_proto::cluster::v1 as proto;
use espalier_proto::cluster::v1::raft_service_client::RaftServiceClient;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::{Service, service_fn};

use super::measurements::Measurements;
use super::resolver::Resolver;
use crate::tls::{Certificates, Loaded};

/// The size limit of a message. It fits what one append reads from the log, plus one entry of the
/// largest size.
pub(crate) const MAX_MESSAGE: usize = 64 << 20;
/// The flow-control window, large enough for a fast network with some latency.
const WINDOW: u32 = 8 << 20;

type Socket = TokioIo<TcpStream>;

/// A client of another node's Raft service.
pub(crate) type Client = RaftServiceClient<Channel>;

/// All connections of this node. Clones share them.
#[derive(Clone)]
pub struct Connections {
    inner: Arc<Inner>,
    pub(super) timing: Timing,
    pub(super) resolver: Resolver,
    pub(crate) measured: Arc<Measurements>,
}

struct Inner {
    cluster: String,
    certificates: Option<Certificates>,
    /// The address at which the others reach this node.
    own_address: String,
    nodes: Mutex<BTreeMap<RaftNodeId, Node>>,
    addresses: Mutex<AddressBook>,
    /// The nodes that have confirmed this node's data. `None`: it has started without any.
    confirmed_by: Mutex<Option<BTreeSet<RaftNodeId>>>,
}

#[derive(Clone)]
struct Node {
    address: String,
    /// The certificates with which the connections were created.
    certificates: Option<Arc<Loaded>>,
    connections: NodeConnections,
}

/// The connections to one node.
#[derive(Clone)]
pub(crate) struct NodeConnections {
    pub(crate) entries: Channel,
    pub(crate) control: Channel,
    pub(crate) bulk: Channel,
    pub(crate) gateways: Channel,
}

/// The address of a node is malformed.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{address} is not a valid node address: {reason}")]
pub struct BadAddress {
    /// The address.
    pub address: String,
    /// The cause.
    pub reason: String,
}

impl Connections {
    pub(crate) fn new(
        cluster: String,
        certificates: Option<Certificates>,
        own_address: String,
        timing: Timing,
    ) -> Self {
        Connections {
            timing,
            resolver: Resolver::default(),
            measured: Arc::default(),
            inner: Arc::new(Inner {
                cluster,
                certificates,
                own_address,
                nodes: Mutex::default(),
                addresses: Mutex::default(),
                confirmed_by: Mutex::default(),
            }),
        }
    }

    /// Returns the address at which the others reach this node.
    pub(crate) fn own_address(&self) -> &str {
        &self.inner.own_address
    }

    /// Returns the certificates that this node presents to other nodes, if it uses TLS.
    pub(crate) fn certificates(&self) -> Option<&Certificates> {
        self.inner.certificates.as_ref()
    }

    /// Records an address that a node has reported itself.
    pub(crate) fn learn(&self, node: RaftNodeId, address: String) {
        self.addresses().learn(node, address);
    }

    /// From now on, votes are only exchanged with nodes that have confirmed this one.
    pub(crate) fn require_confirmations(&self) {
        lock(&self.inner.confirmed_by).get_or_insert_default();
    }

    /// Records that a node has not seen this one further ahead than its data are.
    pub(crate) fn confirm(&self, node: RaftNodeId) {
        if let Some(nodes) = &mut *lock(&self.inner.confirmed_by) {
            nodes.insert(node);
        }
    }

    /// Checks that this node may give its vote to another, or ask for the other's.
    pub(super) fn may_vote_with(&self, node: RaftNodeId) -> Result<(), Stopped> {
        match &*lock(&self.inner.confirmed_by) {
            Some(nodes) if !nodes.contains(&node) => {
                Err(Stopped::of(format!("node {node} has not confirmed this node's data yet")))
            }
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn addresses(&self) -> MutexGuard<'_, AddressBook> {
        lock(&self.inner.addresses)
    }

    /// Returns a node's current address, or `otherwise` if none is known.
    pub(crate) fn address_of(&self, node: RaftNodeId, otherwise: &str) -> String {
        let addresses = self.addresses();
        addresses.of(node).unwrap_or(otherwise).to_owned()
    }

    /// Returns the connections to a node. They are replaced when the node has moved or this node
    /// has a new certificate. `otherwise` is the node's address if none is known.
    pub(crate) fn to(
        &self,
        node: RaftNodeId,
        otherwise: &str,
    ) -> Result<NodeConnections, BadAddress> {
        let address = self.address_of(node, otherwise);
        let certificates = self.inner.certificates.as_ref().map(Certificates::now);
        let mut nodes = lock(&self.inner.nodes);
        let shown = certificates.as_ref().map(Arc::as_ptr);
        let same = |known: &&Node| {
            known.address == address && known.certificates.as_ref().map(Arc::as_ptr) == shown
        };
        if let Some(known) = nodes.get(&node).filter(same) {
            return Ok(known.connections.clone());
        }
        let endpoint = self.endpoint(&address)?;
        let open = || endpoint.connect_with_connector_lazy(self.connector());
        let connections =
            NodeConnections { entries: open(), control: open(), bulk: open(), gateways: open() };
        nodes.insert(node, Node { address, certificates, connections: connections.clone() });
        Ok(connections)
    }

    /// Lets further calls to a node use new connections. After an outage, TCP pauses the old ones for long.
    pub(super) fn renew(&self, node: RaftNodeId) {
        lock(&self.inner.nodes).remove(&node);
    }

    /// Forgets a node that has left.
    pub(super) fn forget(&self, node: RaftNodeId, address: &str) {
        self.renew(node);
        self.measured.forget(node);
        self.resolver.forget(address);
    }

    /// Returns what opens the TCP connection for an [endpoint](Self::endpoint).
    pub(super) fn connector(
        &self,
    ) -> impl Service<
        Uri,
        Response = Socket,
        Error = io::Error,
        Future = BoxFuture<'static, io::Result<Socket>>,
    > + use<> {
        let (resolver, limit) = (self.resolver.clone(), self.timing.probe());
        service_fn(move |uri: Uri| {
            let (resolver, name) = (resolver.clone(), uri.authority().map(ToString::to_string));
            async move { resolver.connect(&name.unwrap_or_default(), limit).await.map(TokioIo::new) }.boxed()
        })
    }

    /// Returns the settings for a connection to a node at this address.
    pub(crate) fn endpoint(&self, address: &str) -> Result<Endpoint, BadAddress> {
        let bad = |error: tonic::transport::Error| BadAddress {
            address: address.to_owned(),
            reason: error.to_string(),
        };
        let scheme = if self.inner.certificates.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{address}")).map_err(bad)?;
        let endpoint = endpoint
            .connect_timeout(self.timing.operation())
            .http2_keep_alive_interval(self.timing.call())
            .keep_alive_timeout(self.timing.call())
            .keep_alive_while_idle(true)
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(2 * WINDOW);
        match &self.inner.certificates {
            Some(own) => endpoint.tls_config(own.now().client()).map_err(bad),
            None => Ok(endpoint),
        }
    }

    /// Returns the destination that a call to a node's group must name.
    pub(crate) fn destination(&self, node: RaftNodeId, group: GroupId) -> proto::Destination {
        proto::Destination { cluster: self.inner.cluster.clone(), node, group: group.0 }
    }
}

/// Creates a client on one of a node's connections.
pub(crate) fn client(line: Channel) -> Client {
    RaftServiceClient::new(line)
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE)
}
