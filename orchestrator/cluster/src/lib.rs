//! A node's part in the cluster: its Raft groups on disk, the network between nodes, membership and
//! balance.
//!
//! ```text
//!             Cluster
//!  meta group, shards 1..=N ──── groups/ (Raft on any runtime, shared with the simulator)
//!       │            │
//!  network/      raft-store       membership controller       replacement task: killed leaders
//! ```
//!
//! This crate does not know channels, sessions or gateways, and does not interpret log entries.

mod changes;
mod clocks;
mod cluster;
mod cluster_network;
mod comparison_task;
mod config;
mod contact;
mod error;
mod founders;
mod gateways;
pub mod groups;
mod hand_over;
mod handle;
mod health;
mod heartbeats;
mod identity;
mod json_file;
mod listener;
mod managed_group;
mod member;
mod membership_controller;
mod meta_client;
mod network;
mod node_status;
mod outlines;
mod progress;
mod replacement_task;
mod shard_changes;
mod snapshots;
mod start;
mod tls;
mod waiting;
mod wire;

pub use changes::ChangeError;
pub use cluster::{Cluster, MetaGroup, NodeGroup, ShardGroup};
pub use cluster_network::{ClusterNetwork, FounderReply, GroupOn, Opened, Report, Unopened};
pub use config::{ClusterConfig, DEFAULT_SHARDS, Formation};
pub use error::{Fault, MetaError, StartError};
pub use founders::may_begin;
pub use gateways::{are_apart, is_gateway};
pub use handle::ClusterHandle;
pub use heartbeats::send_heartbeats;
pub use identity::Identity;
pub use json_file::FileError;
pub use listener::{Connection, ConnectionInfo, Listener, UntrustedConnections};
pub use managed_group::ManagedGroup;
pub use member::{Member, MemberTasks};
pub use network::connections::BadAddress;
pub use node_status::{Neighbour, Neighbours, NodeStatus};
pub use outlines::{Outline, Outliner};
pub use replacement_task::replace_leaders;
pub use shard_changes::propose;
pub use snapshots::{DiskSnapshot, DiskSnapshots};
pub use tls::{
    CertificateError, CertificateFiles, CertificatePems, Certificates, NodeName, TlsConfig,
    days_until,
};
pub use waiting::Waiting;
