//! The configuration of a node's part in a cluster.

use std::net::SocketAddr;
use std::path::PathBuf;

use crate::groups::Settings;

use crate::tls::TlsConfig;
use crate::waiting::Waiting;

/// The number of shards of a new cluster, unless the configuration sets another.
pub const DEFAULT_SHARDS: u32 = 16;

/// The configuration of a node's part in a cluster.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The directory of the node's identity, logs and snapshots.
    pub dir: PathBuf,
    /// The cluster's id.
    pub cluster: String,
    /// The address on which this node serves the other nodes. `None` for a single node, which
    /// serves none.
    pub listen: Option<SocketAddr>,
    /// The `host:port` at which the other nodes reach this node.
    pub advertise: String,
    /// The `host:port` or URI at which peers and API clients reach this node.
    pub public_address: String,
    /// How a node without an identity gets one.
    pub formation: Formation,
    /// The number of shards, if this node creates the cluster.
    pub shards: u32,
    /// The certificate for mutual TLS between nodes, and the authority of all of them. `None` for
    /// plain TCP.
    pub tls: Option<TlsConfig>,
    /// The timeouts and limits of the Raft groups.
    pub settings: Settings,
    /// Receives a description of what the node waits for while it starts.
    pub waiting: Waiting,
}

/// How a node without an identity gets one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Formation {
    /// The node is a cluster of one.
    Alone,
    /// The node creates a cluster together with the others at these addresses, which include its
    /// own. The first address belongs to node 1, the second to node 2, and so on. All founders must
    /// have the same list.
    Bootstrap(Vec<String>),
    /// The node waits until an operator adds it to a cluster.
    Join,
    /// The node is a gateway without a vote. It asks the nodes at these addresses to add it, and
    /// deletes its directory whenever it starts.
    Gateway(Vec<String>),
}
