//! The metadata of a snapshot, as it is stored and sent. These are types of this crate, so that a
//! new openraft release does not change the encoding. `StoredTypes` in `raft-store` does the same
//! for the log.
//!
//! Invariant: the encoding stays the same for as long as a supported release reads it.

use std::collections::{BTreeMap, BTreeSet};

use openraft::{AsyncRuntime, Membership};
use serde::{Deserialize, Serialize};

use crate::groups::types::{LogId, SnapshotMeta, StoredMembership, position};
use crate::groups::{LogPosition, NodeInfo, RaftNodeId};

/// The metadata of a snapshot.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MetaRecord {
    /// The position of the last entry that the snapshot includes.
    last: Option<LogPosition>,
    /// The position of the entry that set the membership.
    members_at: Option<LogPosition>,
    /// The sets of voters. There are two during a joint configuration.
    voters: Vec<BTreeSet<RaftNodeId>>,
    /// All members, with their addresses.
    nodes: BTreeMap<RaftNodeId, NodeInfo>,
    /// Always empty. The first release wrote it.
    reserved: String,
}

impl MetaRecord {
    pub(crate) fn new<Rt: AsyncRuntime>(meta: &SnapshotMeta<Rt>) -> Self {
        let members = &meta.last_membership;
        let nodes = members.membership().nodes();
        Self {
            last: meta.last_log_id.as_ref().map(position::<Rt>),
            members_at: members.log_id().as_ref().map(position::<Rt>),
            voters: members.membership().get_joint_config().clone(),
            nodes: nodes.map(|(id, info)| (*id, info.clone())).collect(),
            reserved: String::new(),
        }
    }

    /// Converts the record to openraft's type.
    ///
    /// # Errors
    ///
    /// When a voter is missing from `nodes`.
    pub(crate) fn into_meta<Rt: AsyncRuntime>(self) -> Result<SnapshotMeta<Rt>, String> {
        let id = |at: LogPosition| LogId::<Rt>::new(at.term.into(), at.index);
        let members = Membership::new(self.voters, self.nodes).map_err(|it| it.to_string())?;
        Ok(SnapshotMeta::<Rt> {
            last_log_id: self.last.map(id),
            last_membership: StoredMembership::<Rt>::new(self.members_at.map(id), members),
        })
    }
}

#[cfg(test)]
mod tests {
    use openraft_rt_tokio::TokioRuntime;

    use super::*;

    fn record(voters: &[&[RaftNodeId]]) -> MetaRecord {
        let at = |index| Some(LogPosition { term: 300, index });
        let info = |id: RaftNodeId| NodeInfo {
            cluster_address: format!("n{id}"),
            public_address: String::new(),
        };
        MetaRecord {
            last: at(9),
            members_at: at(4),
            voters: voters.iter().map(|set| set.iter().copied().collect()).collect(),
            nodes: BTreeMap::from([(1, info(1)), (2, info(2))]),
            reserved: String::new(),
        }
    }

    #[test]
    fn the_encoding_of_snapshot_metadata_never_changes() {
        let bytes: &[u8] = &[
            1, 0xac, 2, 9, 1, 0xac, 2, 4, 1, 1, 1, 2, 1, 2, b'n', b'1', 0, 2, 2, b'n', b'2', 0, 0,
        ];
        let record = record(&[&[1]]);
        assert_eq!(postcard::to_vec(&record).unwrap(), bytes);
        let meta = record.into_meta::<TokioRuntime>().unwrap();
        // The first release stored openraft's own encoding, which is identical.
        assert_eq!(postcard::to_vec(&meta).unwrap(), bytes);
        let again: MetaRecord = postcard::from_bytes(bytes).unwrap();
        assert_eq!(again.into_meta::<TokioRuntime>().unwrap(), meta);
    }

    #[test]
    fn a_membership_with_unknown_voters_is_refused() {
        let empty = MetaRecord::new::<TokioRuntime>(&SnapshotMeta::<TokioRuntime> {
            last_log_id: None,
            last_membership: StoredMembership::<TokioRuntime>::default(),
        });
        assert!(empty.into_meta::<TokioRuntime>().is_ok());
        assert!(record(&[&[3]]).into_meta::<TokioRuntime>().is_err());
    }
}
