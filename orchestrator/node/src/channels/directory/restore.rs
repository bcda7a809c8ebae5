//! Restores the channels of a backup. Each channel is created at the node that owns its shard.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use espalier_orchestrator_core::{ChannelId, NodeId, Policy, ShardId};

use super::Directory;
use crate::channels::{ChannelError, check_policy};
use crate::owner::cell::HandleError;
use crate::registry::{BackupChannel, RegistryError};

/// The result of restoring channels at one node.
#[derive(Default)]
pub struct Restored {
    /// The number of channels that now exist in this node's shards.
    pub here: usize,
    /// The owners of the other channels' shards.
    pub elsewhere: BTreeSet<NodeId>,
}

impl Directory {
    /// Creates the channels that belong to shards of this node. Channels that already exist stay as
    /// they are.
    ///
    /// # Errors
    /// Returns an error when a channel cannot be created here, or a shard has no owner. The caller
    /// can safely repeat the call.
    pub async fn restore(
        self: &Arc<Self>,
        channels: Vec<BackupChannel>,
    ) -> Result<Restored, ChannelError> {
        let mut restored = Restored::default();
        let mut mine: BTreeMap<ShardId, Vec<(BackupChannel, Policy)>> = BTreeMap::new();
        for stored in channels {
            let shard = self.ownership.shard_of(&stored.record.id);
            let owner = *self.ownership.owner(shard).borrow();
            let owner = owner.ok_or(HandleError::NoOwner)?;
            if owner == self.ownership.this() {
                let policy = check_policy(&stored.record.policy)?;
                mine.entry(shard).or_default().push((stored, policy));
            } else {
                restored.elsewhere.insert(owner);
            }
        }
        let _changing = self.changing.write().await;
        for (shard, channels) in mine {
            self.sync(shard).await;
            self.expect_room(channels.iter().map(|(stored, _)| &stored.record.id))?;
            let count = channels.len();
            self.registry.restore_channels(shard, channels).await?;
            self.sync(shard).await;
            restored.here += count;
        }
        Ok(restored)
    }

    fn expect_room<'a>(
        &self,
        wanted: impl Iterator<Item = &'a ChannelId>,
    ) -> Result<(), ChannelError> {
        let channels = self.read();
        let new = wanted.filter(|id| !channels.contains_key(*id)).count();
        let limit = self.limits.max_channels;
        if channels.len() + new > limit {
            return Err(RegistryError::TooManyChannels(None, limit as u64).into());
        }
        Ok(())
    }
}
