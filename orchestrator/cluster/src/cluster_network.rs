//! The interface through which a node's tasks reach the other nodes.
//!
//! The node implements it with gRPC (`network/calls.rs`), and the simulator (`testing/cluster-sim`)
//! with a simulated network. Everything that only uses this interface is the same code in both.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::future::Future;

use bytes::Bytes;
use espalier_proto::v1::LinkProblemKind;
use futures::stream::BoxStream;
use openraft::AsyncRuntime;

use crate::changes::ChangeError;
use crate::groups::founding::FounderAnswer;
use crate::groups::reconcile::Step;
use crate::groups::{
    Group, GroupId, GroupStatus, ProposeError, RaftNodeId, Replica, SnapshotStore, Timing,
};
use crate::identity::Identity;
use crate::node_status::NodeStatus;

/// The other nodes, as one node reaches them, and the kind of the groups that it shares with them.
pub trait ClusterNetwork: Clone + Send + Sync + 'static {
    /// The runtime of the node's groups and tasks.
    type Runtime: AsyncRuntime;
    /// The storage of a group's snapshots.
    type Snapshots: SnapshotStore;
    /// The replica of a group with the state `S`.
    type Replicated<S: Replica>: Replica + Borrow<S>;

    /// Returns the time limits between the nodes.
    fn timing(&self) -> Timing;

    /// Returns what slows down the connections to a node.
    fn problems(&self, _node: RaftNodeId) -> Vec<(LinkProblemKind, String)> {
        Vec::new()
    }

    /// Updates the addresses to those that the cluster has recorded.
    fn follow(&self, nodes: &BTreeMap<RaftNodeId, String>);

    /// Returns all nodes with the addresses that the cluster has recorded.
    fn known(&self) -> BTreeMap<RaftNodeId, String>;

    /// Lets another node propose an entry to the meta group. `passed_on` tells it not to forward
    /// the entry again.
    fn propose(
        &self,
        to: RaftNodeId,
        entry: Bytes,
        passed_on: bool,
    ) -> impl Future<Output = Result<Bytes, ProposeError>> + Send;

    /// Returns the read index of a group, if the other node leads it.
    fn read_index(
        &self,
        leader: RaftNodeId,
        group: GroupId,
    ) -> impl Future<Output = Option<u64>> + Send;

    /// Gives the node at an address its identity, or asks with id 0 whether it could be added.
    /// Returns the newest data format that the node reads.
    fn invite(
        &self,
        address: &str,
        identity: Identity,
    ) -> impl Future<Output = Result<u32, ChangeError>> + Send;

    /// Asks the founder `node` about the founder with this identity, which has an empty disk.
    /// `list` is that founder's `bootstrap` list.
    fn ask_founder(
        &self,
        identity: &Identity,
        list: &[String],
        node: RaftNodeId,
        address: &str,
    ) -> impl Future<Output = FounderReply> + Send;

    /// Opens an idle connection from node `me` to another one. `otherwise` is the other node's
    /// address if none is known.
    fn open(
        &self,
        me: RaftNodeId,
        node: RaftNodeId,
        otherwise: &str,
    ) -> impl Future<Output = Result<Opened, Unopened>> + Send;

    /// Whether this node applies a step of a group's membership. It does, unless a simulator plants
    /// a bug.
    fn applies(&self, _group: &GroupStatus, _step: &Step) -> bool {
        true
    }
}

/// A founder's answer and its `bootstrap` list, or the reason for their absence.
pub type FounderReply = Result<(FounderAnswer, Vec<String>), String>;

/// An open idle connection to another node.
pub struct Opened {
    /// A number that identifies the other node's process.
    pub boot: u64,
    /// The first report, and one after each change. They end with the connection.
    pub reports: BoxStream<'static, Report>,
}

/// Why a connection did not open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unopened {
    /// No process listens at the address.
    Refused,
    /// The lookup, the handshake or the call failed for this reason.
    Failed(String),
    /// Any other failure, which proves nothing.
    Other,
}

/// What a node reports on an idle connection.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// The node's status.
    pub status: NodeStatus,
    /// Whether the node that opened the connection was removed from the cluster.
    pub removed: bool,
    /// The status of the gateways that the node reaches, if a gateway opened the connection.
    pub gateways: BTreeMap<RaftNodeId, NodeStatus>,
}

/// A group with the state `S` on the network `N`.
pub type GroupOn<N, S> = Group<
    <N as ClusterNetwork>::Runtime,
    <N as ClusterNetwork>::Replicated<S>,
    <N as ClusterNetwork>::Snapshots,
>;

/// The clock of a node's tasks.
pub(crate) type Clock<N> = <<N as ClusterNetwork>::Runtime as AsyncRuntime>::Instant;
