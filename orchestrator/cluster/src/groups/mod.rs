//! The Raft groups that hold the orchestrator's state. The nodes and the simulator share this code.
//!
//! Everything here is generic over openraft's runtime, the replicated state ([`Replica`]) and the
//! storage of snapshots ([`SnapshotStore`]). The caller provides the network and the log storage.
//!
//! Pure engines decide when a lost leader is replaced early ([`leader_replacement`]), which leaders
//! move ([`balance`]), which nodes belong to a group ([`reconcile`]), and whether a founder with an
//! empty disk may start ([`founding`]).
//!
//! This module contains no channels, sockets, disks or actors.

mod addresses;
mod answers;
pub mod balance;
mod compaction;
pub mod comparison;
mod errors;
pub mod founding;
mod group;
mod group_task;
mod inbound;
pub mod leader_replacement;
mod leadership;
pub(crate) mod links;
mod machine;
mod membership;
pub mod memory;
pub mod reconcile;
mod replica;
mod settings;
mod snapshot_publisher;
mod snapshots;
mod states;
mod status;
mod stored;
mod timing;
mod types;

pub use addresses::{AddressBook, addresses, next_node_to_ask, register_addresses};
pub use answers::{AppendAnswer, OpenAppends};
pub use errors::{MembershipError, ProposeError, ReadError, StartError, Stopped};
pub(crate) use group::LeaderId;
pub use group::{Group, Placement};
pub use inbound::{Appends, Inbound};
pub use leadership::Leadership;
pub use machine::{Builder, Machine};
pub use replica::{Halt, Replica};
pub use settings::{MAX_COMMAND, Settings};
pub use snapshot_publisher::{decode_meta, encode_meta};
pub use snapshots::{SnapshotFile, SnapshotStore, Spool};
pub use status::GroupStatus;
pub use timing::Timing;
pub use types::{
    Answer, Command, GroupId, LogId, LogPosition, NodeInfo, RaftNodeId, SnapshotMeta,
    StoredMembership, Types, TypesOf, Vote,
};

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex and ignores poisoning. Only for data that is never left inconsistent by a panic.
pub(crate) fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
