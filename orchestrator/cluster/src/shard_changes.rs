//! Changes the channels of a shard on the node that leads it.

use std::borrow::Borrow as _;

use espalier_orchestrator_core::ShardId;
use espalier_orchestrator_core::state::{
    ChannelStep, Refusal, ShardEntry, ShardOp, decode_outcomes, unfinished_channels,
};
use openraft::AsyncRuntime;

use crate::cluster_network::ClusterNetwork;
use crate::error::MetaError;
use crate::groups::{Group, GroupId, LogPosition, ProposeError, Replica, SnapshotStore};
use crate::handle::ClusterHandle;

impl<N: ClusterNetwork> ClusterHandle<N> {
    /// Proposes operations to a shard as one entry, in the term in which this node leads the shard.
    ///
    /// # Errors
    ///
    /// See [`propose`].
    pub async fn change_shard(&self, shard: ShardId, ops: Vec<ShardOp>) -> Result<(), MetaError> {
        let group =
            self.shard(GroupId(shard.0)).ok_or(MetaError::Refused(Refusal::UnknownShard))?;
        let term = group.current_leadership().leading_term();
        propose(group, term.ok_or(MetaError::Unavailable)?, ops).await?;
        Ok(())
    }

    /// Applies the steps of a channel's creation or deletion, up to the first that fails.
    ///
    /// # Errors
    ///
    /// When a step fails. The shard's next leader applies the missing steps.
    pub async fn apply_steps(&self, steps: Vec<ChannelStep>) -> Result<(), MetaError> {
        for step in steps {
            match step {
                ChannelStep::Meta(op) => self.change(vec![op]).await?,
                ChannelStep::Shard(shard, op) => self.change_shard(shard, vec![op]).await?,
            }
        }
        Ok(())
    }

    /// Finishes the changes that an earlier leader of the shard left incomplete. A channel that was
    /// being created becomes active if the shard has it; otherwise its name is freed. A channel
    /// that was being deleted is deleted.
    ///
    /// # Errors
    ///
    /// When this node no longer leads the shard. The next leader then continues.
    pub async fn finish_channels(&self, shard: ShardId) -> Result<(), MetaError> {
        let meta = self.current_meta().await?;
        let group =
            self.shard(GroupId(shard.0)).ok_or(MetaError::Refused(Refusal::UnknownShard))?;
        for steps in group.read(|_, state| unfinished_channels(&meta, shard, state.borrow())) {
            match self.apply_steps(steps).await {
                // Another node has already finished this change.
                Ok(()) | Err(MetaError::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Proposes operations as one entry of this term. They are applied in order. Returns the entry's
/// position in the log.
///
/// # Errors
///
/// When an operation is not part of the state, or may not be. [`MetaError::Unavailable`]: the entry
/// has no effect, because the node does not lead in this term.
pub async fn propose<Rt: AsyncRuntime, R: Replica, S: SnapshotStore>(
    group: &Group<Rt, R, S>,
    term: u64,
    ops: Vec<ShardOp>,
) -> Result<LogPosition, MetaError> {
    let entry = ShardEntry::new(term, ops)
        .encode()
        .map_err(|error| MetaError::TooLarge(error.to_string()))?;
    let (at, answer) = group.propose(term, entry.into()).await?;
    check(&answer)?;
    Ok(at)
}

/// Says what a group's answer to a proposal means: all operations are part of the state, or the
/// error.
pub(crate) fn check(answer: &[u8]) -> Result<(), MetaError> {
    for outcome in decode_outcomes(answer).map_err(|_| MetaError::Answer)? {
        match outcome {
            Ok(()) => {}
            // The leader changed between the proposal and its entry in the log.
            Err(Refusal::Term { .. }) => return Err(MetaError::Unavailable),
            // An earlier decision is missing in the log. Settings in the same entry are applied.
            Err(Refusal::Gap { .. }) => return Err(MetaError::Unknown),
            Err(refusal) => return Err(MetaError::Refused(refusal)),
        }
    }
    Ok(())
}

impl From<ProposeError> for MetaError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader => Self::Unavailable,
            ProposeError::Unknown => Self::Unknown,
            ProposeError::TooLarge { .. } => Self::TooLarge(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use espalier_orchestrator_core::state::{Outcome, encode_outcomes};

    use super::*;

    #[test]
    fn the_first_refusal_is_the_result_of_a_proposal() {
        let [term, gap, etag] = [
            Refusal::Term { made: 3, written: 4 },
            Refusal::Gap { follows: 2, here: 1 },
            Refusal::Etag,
        ]
        .map(Err);
        let after = |outcomes: &[Outcome]| check(&encode_outcomes(outcomes));
        assert!(after(&[Ok(()), Ok(())]).is_ok());
        assert_matches!(after(&[term]), Err(MetaError::Unavailable));
        assert_matches!(after(&[gap, etag]), Err(MetaError::Unknown));
        let refused = after(&[Ok(()), etag]);
        assert_matches!(refused, Err(MetaError::Refused(Refusal::Etag)));
        assert_matches!(check(&[]), Err(MetaError::Answer));
    }
}
