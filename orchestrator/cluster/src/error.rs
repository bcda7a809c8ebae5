//! The errors of a node's part in a cluster.

use std::net::SocketAddr;

use crate::groups::RaftNodeId;
use espalier_orchestrator_core::state::Refusal;
use espalier_raft_store::{OpenError, StoreError};

use crate::groups::comparison::Difference;
use crate::json_file::FileError;
use crate::network::connections::BadAddress;
use crate::tls::CertificateError;

/// Why the node's part in the cluster did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The identity, or another file beside the data, cannot be read or written.
    #[error("the node's data directory cannot be used")]
    Identity(#[from] FileError),
    /// The data belong to a node of another cluster.
    #[error(
        "the data directory belongs to a node of cluster {found}, but this node's key belongs to cluster {expected}"
    )]
    OtherCluster {
        /// The cluster that the data belong to.
        found: String,
        /// The cluster that the configuration names.
        expected: String,
    },
    /// The bootstrap list does not contain this node's address.
    #[error("the bootstrap list does not contain this node's own address, {advertise}")]
    NotInList {
        /// The node's own address.
        advertise: String,
    },
    /// Another founder has a different bootstrap list.
    #[error(
        "the nodes have different `bootstrap` lists, but must have the same one, because the order determines their \
         ids: this node has {own}; the one at {address} has {other}"
    )]
    ListsDiffer {
        /// This node's list.
        own: String,
        /// The other founder's address.
        address: String,
        /// The other founder's list.
        other: String,
    },
    /// The node took part in the cluster, but its data are gone.
    #[error(
        "node {node} has taken part in this cluster, but its data are gone: under its old id it could undo \
         changes that the cluster has acknowledged"
    )]
    DataLost {
        /// The node's id.
        node: RaftNodeId,
    },
    /// The node's data must not be used.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The node was removed from the cluster.
    #[error("node {node} was removed from this cluster, and its id cannot be used again")]
    Removed {
        /// The node's id.
        node: RaftNodeId,
    },
    /// The store cannot be opened.
    #[error(transparent)]
    Store(#[from] OpenError),
    /// A group's log cannot be read.
    #[error("a group's log cannot be read")]
    Log(#[from] StoreError),
    /// A group did not start.
    #[error("group {group} did not start")]
    Group {
        /// The group.
        group: crate::groups::GroupId,
        /// The cause.
        #[source]
        source: crate::groups::StartError,
    },
    /// The address is in use, or does not belong to this machine.
    #[error("cannot listen for other nodes on {address}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The certificate or its key cannot be used.
    #[error("the certificate for other nodes, its key or its authority cannot be used")]
    Tls(#[source] CertificateError),
    /// The node was asked to stop before it had started.
    #[error("the node was told to stop before it was added to a cluster")]
    Ended,
    /// A new group did not accept its first members.
    #[error("the cluster cannot be created")]
    Initialise(#[source] crate::groups::MembershipError),
}

impl StartError {
    /// Whether the data directory belongs to a node of another cluster.
    #[must_use]
    pub fn is_of_other_cluster(&self) -> bool {
        matches!(self, StartError::OtherCluster { .. })
    }

    /// Whether the node can only return under a new id, because its data are lost or it was
    /// removed.
    #[must_use]
    pub fn needs_a_new_id(&self) -> bool {
        matches!(
            self,
            StartError::Removed { .. }
                | StartError::DataLost { .. }
                | StartError::Store(OpenError::Absent { .. } | OpenError::Damaged { .. })
        ) || matches!(self, StartError::Fault(fault) if fault.needs_a_new_id())
    }
}

/// Why a node must not continue.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// Its store or one of its groups has failed.
    #[error("{0}")]
    Broken(String),
    /// Its data were replaced with an older copy.
    #[error(
        "the data of node {node} are an older copy, because another node has seen it further ahead: with them it could \
         undo changes that the cluster has acknowledged"
    )]
    SetBack {
        /// The node's id.
        node: RaftNodeId,
    },
    /// One of its replicas differs from those of a majority.
    #[error("{0}, which are a majority")]
    Outvoted(Difference),
    /// One of its replicas differs from another one, and neither has a majority.
    #[error("{0}, and no majority says which is right")]
    Disputed(Difference),
}

impl Fault {
    /// Whether the node can only return under a new id.
    #[must_use]
    pub fn needs_a_new_id(&self) -> bool {
        matches!(self, Fault::SetBack { .. } | Fault::Outvoted(_))
    }
}

/// Why the cluster's own state, or that of a shard, could not be changed or read.
#[derive(Debug, thiserror::Error)]
pub enum MetaError {
    /// No leader answered in time, or this node does not lead. A change had no effect.
    #[error("the cluster has no leader that answers")]
    Unavailable,
    /// The outcome is unknown. Repeating the change is safe.
    #[error("it is unknown whether the change took place")]
    Unknown,
    /// The change was refused.
    #[error("the cluster refused the change: {0}")]
    Refused(Refusal),
    /// This release cannot decode the leader's answer.
    #[error("the leader's answer cannot be read")]
    Answer,
    /// The change is too large for one entry of the log.
    #[error("the log does not accept the change: {0}")]
    TooLarge(String),
    /// The address of a node is malformed.
    #[error(transparent)]
    Address(#[from] BadAddress),
}
