//! A node whose groups run: creates the groups of a new cluster, and assembles the tasks that
//! maintain them.

use std::collections::BTreeMap;
use std::sync::Arc;

use espalier_orchestrator_core::state::{MetaState, NodeAddresses, ShardState};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;

use crate::cluster_network::{ClusterNetwork, GroupOn};
use crate::error::StartError;
use crate::groups::{MembershipError, NodeInfo, RaftNodeId};
use crate::handle::ClusterHandle;
use crate::heartbeats::send_heartbeats;
use crate::identity::Identity;
use crate::managed_group::ManagedGroup;
use crate::membership_controller::MembershipController;
use crate::meta_client::MetaClient;
use crate::node_status::{Neighbours, NodeStatus};
use crate::replacement_task::ReplacementTask;

/// A node whose groups have started.
pub struct Member<N: ClusterNetwork> {
    /// The ids of the node and its cluster.
    pub identity: Identity,
    /// The founders and their addresses. Empty on a node that joined later.
    pub founders: BTreeMap<RaftNodeId, String>,
    /// The node's addresses.
    pub addresses: NodeAddresses,
    /// Whether the node is configured as a gateway.
    pub is_gateway: bool,
    /// The other nodes.
    pub network: N,
    /// The meta group.
    pub meta: GroupOn<N, MetaState>,
    /// The groups that hold channels, ordered by number, from 1.
    pub shards: Vec<GroupOn<N, ShardState>>,
    /// The status that this node sends to the others.
    pub status: watch::Sender<NodeStatus>,
    /// Prevents older programs from opening data that may have this format.
    pub raise_format: Box<dyn Fn(u32) + Send + Sync>,
}

/// The tasks that maintain the groups of a node.
pub struct MemberTasks {
    /// Maintains the members and the leaders of the groups, for as long as it is polled.
    pub membership: BoxFuture<'static, ()>,
    /// Watches the other nodes and replaces killed leaders. Ends after `membership` was dropped.
    pub replacement: BoxFuture<'static, ()>,
    /// Sends heartbeats, until all groups have stopped.
    pub heartbeats: BoxFuture<'static, ()>,
    /// Monitors the links and the contact to the leaders, for as long as it is polled.
    pub contact: BoxFuture<'static, ()>,
}

impl<N: ClusterNetwork> Member<N> {
    /// Creates the groups, if the node is a founder, and returns its interface and tasks. Existing
    /// groups stay as they are.
    ///
    /// # Errors
    ///
    /// When a new group does not accept its first members.
    pub async fn begin(self) -> Result<(ClusterHandle<N>, MemberTasks), StartError> {
        if !self.founders.is_empty() {
            self.found().await.map_err(StartError::Initialise)?;
        }
        let (nodes_tx, nodes) = watch::channel(self.founders.clone());
        let (neighbours_tx, neighbours) = watch::channel(Neighbours::new());
        let (removed_tx, removed) = watch::channel(false);
        let mut groups: Vec<Arc<dyn ManagedGroup>> = vec![Arc::new(self.meta.clone())];
        for shard in &self.shards {
            groups.push(Arc::new(shard.clone()));
        }
        let handle = ClusterHandle {
            identity: self.identity,
            is_gateway: self.is_gateway,
            shards: self.shards.into(),
            meta_client: MetaClient { meta: self.meta, network: self.network },
            nodes,
            groups: groups.into(),
            neighbours,
            status: self.status,
            removed,
            replicating: watch::Sender::default(),
            store_figures: watch::Sender::default(),
            failed: watch::Sender::new(None),
        };
        let controller = MembershipController {
            handle: handle.clone(),
            founders: self.founders,
            addresses: self.addresses,
            registered: false,
            raise_format: self.raise_format,
            nodes: nodes_tx,
        };
        let replacement = ReplacementTask::new(&handle, neighbours_tx, removed_tx);
        let led = if handle.is_gateway { Arc::default() } else { Arc::clone(&handle.groups) };
        let tasks = MemberTasks {
            membership: controller.run().boxed(),
            replacement: replacement.run().boxed(),
            heartbeats: send_heartbeats::<N::Runtime>(led, handle.timing()).boxed(),
            contact: handle.clone().monitor_contact().boxed(),
        };
        Ok((handle, tasks))
    }

    async fn found(&self) -> Result<(), MembershipError> {
        let info = |address: &String| NodeInfo {
            cluster_address: address.clone(),
            public_address: String::new(),
        };
        let founders = self.founders.iter();
        let members: BTreeMap<RaftNodeId, NodeInfo> =
            founders.map(|(node, address)| (*node, info(address))).collect();
        self.meta.initialize(members.clone()).await?;
        for shard in &self.shards {
            shard.initialize(members.clone()).await?;
        }
        Ok(())
    }
}
