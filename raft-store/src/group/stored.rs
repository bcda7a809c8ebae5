//! The stored form of openraft's types. These are separate types, so that a new release of openraft
//! does not change the stored bytes.
//!
//! Invariant: the encoding of these types does not change while any released version can read it. A
//! change requires a new type, and a new version of the records that contain it.

use std::collections::{BTreeMap, BTreeSet};

use openraft::impls::leader_id_std::LeaderId;
use openraft::type_config::alias::{LogIdOf, VoteOf};
use openraft::vote::RaftLeaderId;
use openraft::{AppData, Entry, EntryPayload, LogId, Membership, Node, RaftTypeConfig, Vote};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The id of a leader in log entries, which is its term.
type Committed = <LeaderId<u64, u64> as RaftLeaderId>::Committed;

/// A Raft configuration whose types can be stored. Nodes and terms are numbers, and each term has
/// at most one leader.
pub trait StoredTypes: RaftTypeConfig {
    /// The stored form of an entry.
    type EntryRecord: DeserializeOwned;

    /// Converts an entry to its stored form.
    fn entry_out(entry: &Self::Entry) -> impl Serialize;
    /// Converts an entry from its stored form.
    ///
    /// # Errors
    ///
    /// When a membership entry has voters that are missing in its nodes.
    fn entry_in(record: Self::EntryRecord) -> Result<Self::Entry, String>;
    /// Converts a vote to its stored form.
    fn vote_out(vote: &VoteOf<Self>) -> VoteRecord;
    /// Converts a vote from its stored form.
    fn vote_in(record: VoteRecord) -> VoteOf<Self>;
    /// Converts a log id to its stored form.
    fn log_id_out(id: &LogIdOf<Self>) -> LogIdRecord;
    /// Converts a log id from its stored form.
    fn log_id_in(record: LogIdRecord) -> LogIdOf<Self>;
}

/// The position of an entry in its group's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogIdRecord {
    /// Term of the leader that proposed the entry.
    pub term: u64,
    /// Index of the entry.
    pub index: u64,
}

/// The position up to which a log is purged. It starts with the index as 8 plain bytes, so that the
/// store can read the index without Raft's types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PurgeMark {
    index: [u8; 8],
    pub(super) id: LogIdRecord,
}

impl PurgeMark {
    pub(super) fn new(id: LogIdRecord) -> Self {
        let index = id.index.to_be_bytes();
        Self { index, id }
    }
}

/// A vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteRecord {
    /// Term of the vote.
    pub term: u64,
    /// The node that received the vote. It is always set.
    pub candidate: Option<u64>,
    /// Whether a majority has granted the vote.
    pub committed: bool,
}

/// An entry of a group's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryRecord<D, N> {
    /// Position in the log.
    pub id: LogIdRecord,
    /// Content of the entry.
    pub payload: PayloadRecord<D, N>,
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PayloadRecord<D, N> {
    /// An empty entry, which a new leader appends first.
    Blank,
    /// A command.
    Command(D),
    /// The members of the group.
    Members(MembersRecord<N>),
}

/// The members of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersRecord<N> {
    /// Ids of the voters. There are two sets during a membership change.
    pub voters: Vec<BTreeSet<u64>>,
    /// All members with their addresses, by id.
    pub nodes: BTreeMap<u64, N>,
}

impl<C, D, N> StoredTypes for C
where
    D: AppData + Serialize + DeserializeOwned,
    N: Node + Serialize + DeserializeOwned,
    C: RaftTypeConfig<
            D = D,
            NodeId = u64,
            Node = N,
            Term = u64,
            LeaderId = LeaderId<u64, u64>,
            Vote = Vote<LeaderId<u64, u64>>,
            Payload = EntryPayload<D, Membership<u64, N>>,
            Entry = Entry<Committed, EntryPayload<D, Membership<u64, N>>>,
        >,
{
    type EntryRecord = EntryRecord<D, N>;

    fn entry_out(entry: &C::Entry) -> impl Serialize {
        EntryRecord {
            id: C::log_id_out(&entry.log_id),
            payload: match &entry.payload {
                EntryPayload::Blank => PayloadRecord::Blank,
                EntryPayload::Normal(command) => PayloadRecord::Command(command),
                EntryPayload::Membership(members) => PayloadRecord::Members(MembersRecord {
                    voters: members.get_joint_config().clone(),
                    nodes: members.nodes().map(|(id, node)| (*id, node)).collect(),
                }),
            },
        }
    }

    fn entry_in(record: EntryRecord<D, N>) -> Result<C::Entry, String> {
        let payload = match record.payload {
            PayloadRecord::Blank => EntryPayload::Blank,
            PayloadRecord::Command(command) => EntryPayload::Normal(command),
            PayloadRecord::Members(MembersRecord { voters, nodes }) => {
                let members = Membership::new(voters, nodes);
                EntryPayload::Membership(members.map_err(|error| error.to_string())?)
            }
        };
        let log_id = C::log_id_in(record.id);
        Ok(Entry { log_id, payload })
    }

    fn vote_out(vote: &VoteOf<C>) -> VoteRecord {
        VoteRecord {
            term: vote.leader_id.term,
            candidate: Some(vote.leader_id.voted_for),
            committed: vote.committed,
        }
    }

    fn vote_in(record: VoteRecord) -> VoteOf<C> {
        let leader_id =
            LeaderId { term: record.term, voted_for: record.candidate.unwrap_or_default() };
        Vote { leader_id, committed: record.committed }
    }

    fn log_id_out(id: &LogIdOf<C>) -> LogIdRecord {
        LogIdRecord { term: *id.leader_id, index: id.index }
    }

    fn log_id_in(record: LogIdRecord) -> LogIdOf<C> {
        LogId { leader_id: record.term.into(), index: record.index }
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;

    openraft::declare_raft_types!(
        Config:
            D = String,
            R = (),
            NodeId = u64,
            Node = String,
            LeaderId = LeaderId<u64, u64>,
            AsyncRuntime = openraft_rt_tokio::TokioRuntime,
    );

    fn entry(
        payload: EntryPayload<String, Membership<u64, String>>,
    ) -> <Config as RaftTypeConfig>::Entry {
        let log_id = Config::log_id_in(LogIdRecord { term: 300, index: 7 });
        Entry { log_id, payload }
    }

    /// Checks that both encodings equal the bytes that release 0.1.0 stored. That release stored
    /// openraft's own types.
    fn golden<T: Serialize, O: Serialize>(ours: &T, openraft: &O, bytes: &[u8]) {
        assert_eq!(postcard::to_vec(ours).unwrap(), bytes);
        assert_eq!(postcard::to_vec(openraft).unwrap(), bytes);
    }

    fn back<T: DeserializeOwned + Debug>(bytes: &[u8]) -> T {
        let (value, rest) = postcard::take_from_bytes(bytes).unwrap();
        assert_eq!(rest, []);
        value
    }

    #[test]
    fn entries_keep_their_encoding() {
        let node = |id: u64| (id, format!("n{id}"));
        let members = Membership::new(
            vec![BTreeSet::from([1, 2]), BTreeSet::from([2])],
            BTreeMap::from([node(1), node(2), node(3)]),
        );
        let table: [(_, &[u8]); 3] = [
            (EntryPayload::Blank, &[0xac, 2, 7, 0]),
            (EntryPayload::Normal("ab".to_owned()), &[0xac, 2, 7, 1, 2, b'a', b'b']),
            (
                EntryPayload::Membership(members.unwrap()),
                &[
                    0xac, 2, 7, 2, 2, 2, 1, 2, 1, 2, 3, 1, 2, b'n', b'1', 2, 2, b'n', b'2', 3, 2,
                    b'n', b'3',
                ],
            ),
        ];
        for (payload, bytes) in table {
            let entry = entry(payload);
            golden(&Config::entry_out(&entry), &entry, bytes);
            assert_eq!(Config::entry_in(back(bytes)).unwrap(), entry);
        }
    }

    #[test]
    fn votes_and_log_ids_keep_their_encoding() {
        let mut vote = VoteOf::<Config>::new(300, 5);
        vote.committed = true;
        golden(&Config::vote_out(&vote), &vote, &[0xac, 2, 1, 5, 1]);
        assert_eq!(Config::vote_in(back(&[0xac, 2, 1, 5, 1])), vote);
        let id = entry(EntryPayload::Blank).log_id;
        golden(&Config::log_id_out(&id), &id, &[0xac, 2, 7]);
        assert_eq!(Config::log_id_in(back(&[0xac, 2, 7])), id);
        let mark = PurgeMark::new(Config::log_id_out(&id));
        let bytes = [0, 0, 0, 0, 0, 0, 0, 7, 0xac, 2, 7];
        assert_eq!(postcard::to_vec(&mark).unwrap(), bytes);
        assert_eq!(back::<PurgeMark>(&bytes), mark);
    }

    #[test]
    fn voters_without_an_address_are_an_error() {
        let record = EntryRecord::<String, String> {
            id: LogIdRecord { term: 1, index: 1 },
            payload: PayloadRecord::Members(MembersRecord {
                voters: vec![BTreeSet::from([1])],
                nodes: BTreeMap::new(),
            }),
        };
        assert!(Config::entry_in(record).is_err());
    }
}
