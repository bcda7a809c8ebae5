//! Bugs that can be planted, to prove that the simulator finds them.

use clap::ValueEnum;

use crate::cluster::Kind;

/// A known way to get a replicated system wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Bug {
    /// A log entry counts as durable as soon as it is handed to the disk.
    AckBeforeSync,
    /// Linearizable reads rely on the leader's lease, although killed leaders are replaced before
    /// their lease ends.
    LeaseReads,
    /// A vote is answered before it is on the disk.
    UnsyncedVote,
    /// A channel's actor continues after its term has ended, and proposes entries in a later term.
    OutlivingActor,
    /// A founder with an empty disk starts although other founders have not answered.
    SilentConsent,
    /// A leader keeps using the address that a node had when the replication to it began.
    KeptAddress,
    /// A node writes its whole record back, with a phase that may be out of date.
    WholeRecord,
    /// A node that may no longer lead a shard reports that a channel exists already.
    StaleCreate,
    /// If a leader is lost during a change of the voters, the next leader does not complete it.
    HalfChange,
    /// A node that has moved reports its new address only to a leader that it knows.
    UnheardMove,
    /// A gateway gets only one outline from each leader.
    OldOutline,
}

impl Bug {
    /// Returns the kind of run that can find the bug.
    #[must_use]
    pub fn kind(self) -> Kind {
        match self {
            Self::AckBeforeSync | Self::LeaseReads | Self::UnsyncedVote | Self::OutlivingActor => {
                Kind::Shard
            }
            Self::SilentConsent
            | Self::KeptAddress
            | Self::WholeRecord
            | Self::StaleCreate
            | Self::HalfChange
            | Self::UnheardMove => Kind::Members,
            Self::OldOutline => Kind::Cells,
        }
    }
}
