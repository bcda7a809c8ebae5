//! The encoding of Raft messages: one version byte, then postcard.
//!
//! postcard encodes fields by position, so a new openraft release with other types needs a new
//! version, or a type of ours with the old fields.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, StreamAppendResult, TransferLeaderRequest};
use openraft::raft::{SnapshotResponse, TransferLeaderResponse, VoteRequest, VoteResponse};
use openraft_rt_tokio::TokioRuntime;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::groups::{LogId, Vote};

/// openraft's types for the groups of a node.
pub(crate) type Types = crate::groups::Types<TokioRuntime>;
pub(crate) type Append = AppendEntriesRequest<Types>;
pub(crate) type Appended = StreamAppendResult<Types>;
pub(crate) type VoteAsked = VoteRequest<Types>;
pub(crate) type VoteAnswered = VoteResponse<Types>;
pub(crate) type Transfer = TransferLeaderRequest<Types>;
pub(crate) type Transferred = TransferLeaderResponse<Types>;
pub(crate) type Installed = SnapshotResponse<Types>;

const VERSION: u8 = 1;

/// A request for a vote, as all releases send it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Candidacy {
    vote: Vote<TokioRuntime>,
    last_log_id: Option<LogId<TokioRuntime>>,
    is_transfer: bool,
}

impl From<VoteAsked> for Candidacy {
    fn from(VoteRequest { vote, last_log_id, leadership_transfer_from }: VoteAsked) -> Self {
        Self { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }
}

impl From<Candidacy> for VoteAsked {
    /// The group that answers fills in the leader of a transfer.
    fn from(Candidacy { vote, last_log_id, is_transfer }: Candidacy) -> Self {
        Self { vote, last_log_id, leadership_transfer_from: is_transfer.then_some(vote) }
    }
}

/// A message from another node cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WireError {
    /// The message has the version of another release.
    #[error("the message has version {found}, but this release supports version {VERSION}")]
    Version {
        /// The version of the message.
        found: u8,
    },
    /// The message is truncated or corrupt.
    #[error("the message cannot be read: {0}")]
    Garbled(String),
}

/// Encodes a message.
///
/// # Panics
///
/// Never: postcard can encode all of openraft's types.
pub(crate) fn encode<T: Serialize>(message: &T) -> Bytes {
    let mut bytes = vec![VERSION];
    postcard::to_extend(message, &mut bytes).expect("invariant: every Raft message can be written");
    bytes.into()
}

/// Decodes a message, which must fill all of `bytes`.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, WireError> {
    match bytes.split_first() {
        Some((&VERSION, body)) => match postcard::take_from_bytes(body) {
            Ok((message, [])) => Ok(message),
            Ok((_, rest)) => Err(WireError::Garbled(format!("{} extra bytes", rest.len()))),
            Err(error) => Err(WireError::Garbled(format!("{error:?}"))),
        },
        Some((&found, _)) => Err(WireError::Version { found }),
        None => Err(WireError::Garbled("it is empty".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use crate::groups::Command;
    use openraft::raft::StreamAppendError;
    use openraft::vote::{RaftLeaderId, RaftVote};
    use openraft::{Entry, EntryPayload};

    use super::*;

    type Leader = openraft::type_config::alias::LeaderIdOf<Types>;

    fn append(command: &'static [u8]) -> Append {
        let leader = Leader::new(7, 2);
        let id = |index| LogId::<TokioRuntime>::new(leader.to_committed(), index);
        AppendEntriesRequest {
            vote: Vote::<TokioRuntime>::from_leader_id(leader, true),
            prev_log_id: Some(id(8)),
            entries: vec![Entry {
                log_id: id(9),
                payload: EntryPayload::Normal(Command(Bytes::from_static(command))),
            }],
            leader_commit: None,
        }
    }

    #[test]
    fn messages_survive_encoding() {
        let bytes = encode(&append(b"entry"));
        let back: Append = decode(&bytes).unwrap();
        assert_eq!(format!("{back:?}"), format!("{:?}", append(b"entry")));
        assert!(bytes.len() < 40, "{} bytes around 5", bytes.len());
    }

    /// Nodes of adjacent releases exchange these messages, so openraft's encoding must stay the
    /// same or get a new version.
    #[test]
    fn the_encoding_of_messages_never_changes() {
        fn check<T: Serialize + DeserializeOwned + std::fmt::Debug>(message: &T, bytes: &[u8]) {
            assert_eq!(encode(message), [&[VERSION], bytes].concat());
            let again: T = decode(&encode(message)).unwrap();
            assert_eq!(format!("{again:?}"), format!("{message:?}"));
        }
        let leader = Leader::new(7, 2);
        let vote = Vote::<TokioRuntime>::from_leader_id(leader, true);
        let ninth = LogId::<TokioRuntime>::new(leader.to_committed(), 9);
        let last = Some(ninth);
        check(&append(b"ab"), &[7, 1, 2, 1, 1, 7, 8, 1, 7, 9, 1, 2, b'a', b'b', 0]);
        for is_transfer in [false, true] {
            let asked = VoteAsked::from(Candidacy { vote, last_log_id: last, is_transfer });
            check(&Candidacy::from(asked), &[7, 1, 2, 1, 1, 7, 9, is_transfer.into()]);
        }
        check(&VoteAnswered::new(vote, last, true), &[7, 1, 2, 1, 1, 1, 7, 9]);
        check::<Appended>(&Ok(last), &[0, 1, 7, 9]);
        check::<Appended>(&Err(StreamAppendError::Conflict(ninth)), &[1, 0, 7, 9]);
        check::<Appended>(&Err(StreamAppendError::HigherVote(vote)), &[1, 1, 7, 1, 2, 1]);
        check(&Transfer::new(vote, 3, last), &[7, 1, 2, 1, 3, 1, 7, 9]);
        check(&Installed::new(vote), &[7, 1, 2, 1]);
    }

    #[test]
    fn invalid_messages_are_errors() {
        let good = encode(&append(b"entry"));
        for cut in 0..good.len() {
            assert!(decode::<Append>(&good[..cut]).is_err(), "cut to {cut}");
        }
        let longer = [&good[..], b"x"].concat();
        assert_matches!(decode::<Append>(&longer), Err(WireError::Garbled(_)));
        let newer = [&[2], &good[1..]].concat();
        assert_eq!(decode::<Append>(&newer).err(), Some(WireError::Version { found: 2 }));
    }
}
