//! The types with which openraft is configured. They are generic over its runtime, so that the
//! simulator can run the same groups on virtual time.
//!
//! Invariant: each term has one leader (`leader_id_std`). So (term, index) identifies a decision,
//! and the term alone is enough to fence a channel's engine.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
pub use espalier_orchestrator_core::state::LogPosition;
use openraft::impls::leader_id_std;
use openraft::impls::{BoxedErrorSource, InlineBatch, ProgressResponder};
use openraft::{AsyncRuntime, EntryPayload, OptionalSend, RaftTypeConfig};
use serde::{Deserialize, Serialize};

/// The id of a node, as Raft uses it. It is never given to another node, even after a removal.
pub type RaftNodeId = u64;

/// The id of a Raft group. 0 is the meta group; the others hold channels.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct GroupId(pub u32);

impl GroupId {
    /// The group that holds the directory, the nodes and the cluster's own settings.
    pub const META: GroupId = GroupId(0);
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "g{}", self.0)
    }
}

/// The addresses of a node, as the membership of each group contains them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// The `host:port` of the node's listener for other nodes.
    pub cluster_address: String,
    /// The `host:port` at which peers and API clients reach the node's gateway. Empty if unknown.
    pub public_address: String,
}

/// One command in the log. Only the replica interprets it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command(pub Bytes);

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Command({} B)", self.0.len())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} B", self.0.len())
    }
}

/// The replica's answer to a command. Only the proposer interprets it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer(pub Bytes);

/// openraft's type configuration on the runtime `Rt`.
pub type Types<Rt> = TypesOf<PhantomData<fn() -> Rt>>;

/// The type behind [`Types`]. openraft needs the derived traits, which `PhantomData` has for every
/// runtime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypesOf<Marker>(Marker);

impl<Rt: AsyncRuntime> RaftTypeConfig for Types<Rt> {
    type D = Command;
    type R = Answer;
    type NodeId = RaftNodeId;
    type Node = NodeInfo;
    type Term = u64;
    type LeaderId = leader_id_std::LeaderId<u64, RaftNodeId>;
    type Vote = openraft::Vote<Self::LeaderId>;
    type Membership = openraft::Membership<RaftNodeId, NodeInfo>;
    type MembershipEdit = openraft::ChangeMembers<RaftNodeId, NodeInfo>;
    type Payload = EntryPayload<Command, Self::Membership>;
    type Entry =
        openraft::Entry<<Self::LeaderId as openraft::vote::RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = Rt;
    type Responder<T>
        = ProgressResponder<Self, T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// A vote in openraft's form: the term, the candidate, and whether a quorum granted it.
pub type Vote<Rt> = <Types<Rt> as RaftTypeConfig>::Vote;

/// A log id in openraft's form.
pub type LogId<Rt> = openraft::type_config::alias::LogIdOf<Types<Rt>>;

/// The membership at a position in the log.
pub type StoredMembership<Rt> = openraft::type_config::alias::StoredMembershipOf<Types<Rt>>;

/// The metadata of a snapshot.
pub type SnapshotMeta<Rt> = openraft::type_config::alias::SnapshotMetaOf<Types<Rt>>;

/// Returns the position that a log id contains.
pub(crate) fn position<Rt: AsyncRuntime>(id: &LogId<Rt>) -> LogPosition {
    LogPosition { term: **id.committed_leader_id(), index: id.index() }
}
