//! Why a call on channels failed.

use espalier_proto::convert::Violation;

use crate::owner::cell::HandleError;
use crate::registry::RegistryError;

/// Why a call on channels failed.
#[derive(Debug, thiserror::Error)]
pub enum ChannelError {
    /// The request is invalid.
    #[error("the request has {} mistakes", .0.len())]
    Invalid(Vec<Violation>),
    /// There is no such channel.
    #[error("there is no channel {0}")]
    NotFound(String),
    /// The node is stopping, and does not know the channel any more.
    #[error("the node is stopping: ask another node, or again in a moment")]
    Stopping,
    /// The channel has no such viewer.
    #[error("the channel has no viewer {0}")]
    NoViewer(String),
    /// A viewer was removed, but no gateway has named its token.
    #[error(
        "viewer {0} has no session, so its token is unknown and still valid; it is revoked if the viewer connects again"
    )]
    ViewerAway(String),
    /// The channel has no such cell.
    #[error("the channel has no cell {0}")]
    NoCell(u32),
    /// The trees of the whole channel are too large for one answer.
    #[error(
        "the channel has {viewers} viewers, but a response can hold at most {limit}: ask for one \
         of its cells"
    )]
    TooLarge {
        /// The channel's viewers.
        viewers: usize,
        /// The most viewers of an answer.
        limit: usize,
    },
    /// The channel's list of refused viewers and tokens is full.
    #[error("the channel already refuses {limit} viewers and tokens, which is the limit")]
    TooManyRefused {
        /// The most entries that the list can have.
        limit: usize,
    },
    /// A different channel with this id exists.
    #[error("channel {0} already exists, and differs from the request")]
    Exists(String),
    /// The channel has changed since the caller read it.
    #[error("channel {0} has changed: its etag differs from the one in the request")]
    Changed(String),
    /// A channel has one experiment at a time.
    #[error("an experiment already runs in the channel: stop it first")]
    ExperimentRuns,
    /// There is no experiment to stop.
    #[error("the channel never had an experiment")]
    NoExperiment,
    /// The channel's external signer does not answer.
    #[error("the signer at {uri} does not answer")]
    SignerUnreachable {
        /// The signer's URI.
        uri: String,
        /// The reason.
        problem: String,
    },
    /// The channel's external signer signs another origin, or has no key.
    #[error("the signer at {uri} {problem}")]
    SignerUnfit {
        /// The signer's URI.
        uri: String,
        /// The reason.
        problem: String,
    },
    /// The channel's actor did not accept the request.
    #[error("the channel cannot answer")]
    Channel(#[from] HandleError),
    /// The cluster's state could not be changed or read.
    #[error("the cluster cannot change its state")]
    Registry(#[from] RegistryError),
}
