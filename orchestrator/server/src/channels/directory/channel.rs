//! A channel that runs at this node.

use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::sync::Arc;

use espalier_orchestrator_core::gateway::EndReason;
use espalier_orchestrator_core::owner::OwnerConfig;
use espalier_orchestrator_core::state::ChannelState;
use espalier_orchestrator_core::{ChannelId, ShardId};
use espalier_signer::{Origin, OriginState, SignerHandle};
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::LocalShard;
use super::demand::{Demand, DemandGuard, User};
use crate::api::status::ChannelError;
use crate::channels::registry::{ChannelRecord, Registry};
use crate::channels::signing;
use crate::events::Observer;
use crate::gateway::ShardGateway;
use crate::owner::channel::{ChannelHandle, HandleError};

/// How long to wait for a channel's tasks to end.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// A running channel: its sessions at this node, its signer, and its actor if this node owns the
/// channel.
pub(crate) struct Channel {
    pub(crate) id: ChannelId,
    pub(crate) record: watch::Sender<ChannelRecord>,
    /// The origin that the signer reads.
    pub(super) origin: watch::Sender<Origin>,
    pub(crate) signer: SignerHandle,
    /// Counts the users of the signer's statements.
    pub(crate) demand: Demand,
    /// Cancelled when the channel ends.
    pub(crate) ended: CancellationToken,
    /// Whether it ends because it was deleted, and not because the node stops.
    pub(super) is_deleted: AtomicBool,
    pub(super) shard: Arc<LocalShard>,
    pub(super) registry: Arc<Registry>,
    pub(super) tasks: TaskTracker,
}

impl Channel {
    /// Returns the public keys whose statements peers accept: all keys of the channel, or only
    /// those whose SHA-256 `pinned` contains.
    pub(crate) fn public_keys(&self, pinned: &[String]) -> Vec<Vec<u8>> {
        let keys = self.signer.public_keys().iter().map(|key| key.to_bytes());
        let is_pinned = |key: &[u8; 32]| pinned.contains(&format!("{:x}", Sha256::digest(key)));
        let accepted = keys.filter(|key| pinned.is_empty() || is_pinned(key));
        accepted.map(Vec::from).collect()
    }

    /// Returns the connection that holds the channel's sessions at this node.
    pub(crate) fn gateway(&self) -> &Arc<ShardGateway> {
        &self.shard.gateway
    }

    /// Returns the channel's shard.
    pub(crate) fn shard(&self) -> ShardId {
        self.shard.owner.shard()
    }

    /// Asks for the origin's state. If the origin was not being read, waits for the first result, at
    /// most for `patience`.
    pub(crate) async fn look_at_origin(&self, user: User, patience: Duration) -> DemandGuard {
        let looking = self.demand.count(user);
        let mut status = self.signer.watch_status();
        let read = status.wait_for(|status| status.origin.state != OriginState::Starting);
        // If the origin has not answered by then, the caller gets the state as it is.
        drop(tokio::time::timeout(patience, read).await);
        looking
    }

    /// Runs a future until the channel ends.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let ended = self.ended.clone();
        // The future is boxed so that it is stored once, not again in each future that wraps it.
        // Most channels are idle, so their memory counts.
        let task = Box::pin(task);
        self.tasks.spawn(async move {
            tokio::select! {
                () = ended.cancelled() => {}
                () = task => {}
            }
        });
    }

    /// Returns the channel's actor.
    ///
    /// # Errors
    /// Returns an error when this node does not own the channel.
    pub(crate) fn actor(&self) -> Result<ChannelHandle, HandleError> {
        self.shard.owner.actor(&self.id)
    }

    /// Returns the channel's records as they are now. `None`: this node does not own the channel.
    pub(crate) fn records(&self) -> Option<ChannelState> {
        self.shard.owner.records(&self.id)
    }

    /// Returns the error for those who use the channel when it ends.
    pub(crate) fn why_ended(&self) -> ChannelError {
        match self.is_deleted.load(Ordering::Relaxed) {
            true => ChannelError::NotFound(self.id.to_string()),
            false => ChannelError::Stopping,
        }
    }

    pub(super) async fn end(&self, deleted: bool) {
        self.is_deleted.store(deleted, Ordering::Relaxed);
        self.gateway().end(&self.id, EndReason::Stopped);
        self.ended.cancel();
        self.tasks.close();
        let ending = async {
            self.signer.shutdown().await;
            self.tasks.wait().await;
            self.shard.owner.remove(&self.id, deleted).await;
        };
        if tokio::time::timeout(END_TIMEOUT, ending).await.is_err() {
            tracing::warn!(channel = %self.id, "the channel took too long to end");
        }
    }

    /// Returns the configuration of the channel's owner in this term.
    pub(crate) fn owner_config(&self, term: u64) -> OwnerConfig {
        OwnerConfig {
            channel: self.id.clone(),
            incarnation: self.record.borrow().incarnation,
            term,
        }
    }

    /// Runs the tasks that feed and observe the actor, until `ended` is cancelled.
    pub(crate) fn run_feeds(&self, actor: ChannelHandle, ended: CancellationToken) {
        let observer = Observer {
            registry: Arc::clone(&self.registry),
            channel: self.id.clone(),
            incarnation: self.record.borrow().incarnation,
            demand: self.demand.clone(),
            signer: self.signer.watch_status(),
            view: actor.watch(),
        };
        let observe = Box::pin(observer.run());
        let feed = Box::pin(signing::feed_engine(self.signer.clone(), actor));
        self.spawn(async move {
            // If the actor ends first, its successor gets the tracks from the start.
            let both = futures::future::join(feed, observe);
            let _ended = ended.run_until_cancelled(both).await;
        });
    }
}
