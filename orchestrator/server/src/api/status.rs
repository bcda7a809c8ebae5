//! Maps errors to gRPC statuses with `google.rpc` details. No other module does this.
//!
//! Invariant: a status describes what the caller did wrong or can do next. It reveals no internal
//! details; this module logs internal errors, once each.

mod accounts;
mod cluster;
mod reports;

use core::time::Duration;
use std::collections::HashMap;

use espalier_cluster::MetaError;
use espalier_orchestrator_core::state::Refusal;
use espalier_proto::convert::Violation;
use http::StatusCode;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

pub(crate) use self::accounts::AccountError;
pub(crate) use self::cluster::{ClusterError, shard_name};
pub(crate) use self::reports::ReportError;
use crate::access::Scope;
use crate::channels::registry::RegistryError;
use crate::owner::cell::HandleError;

/// The domain of every `ErrorInfo` from Espalier.
pub const ERROR_DOMAIN: &str = "espalier.v1";
/// The reason for a channel without an owner, for example while its shard moves to another node.
pub(crate) const NO_OWNER: &str = "NO_OWNER";

/// Why a call on channels failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChannelError {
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

/// The reason why a session was refused or ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionError {
    /// A message is invalid.
    #[error("the message has {} mistakes", .0.len())]
    Invalid(Vec<Violation>),
    /// The first message is not `Open`, or a later message is.
    #[error("{0}")]
    OutOfOrder(&'static str),
    /// There is no such channel.
    #[error("there is no channel {0}")]
    NoChannel(String),
    /// Another session uses this peer id, and the caller has no valid ticket for it.
    #[error("peer {0} already has a session: only its ticket permits taking it over")]
    PeerIdInUse(String),
    /// The peer supports none of the protocol versions that this cluster's peers use.
    #[error("no common protocol version: this node's peers support {supported}")]
    Versions {
        /// The supported versions.
        supported: String,
    },
    /// The peer did not send an `Open` in time.
    #[error("no Open message within {0:?}")]
    OpenTimeout(Duration),
    /// The node has reached its limit of sessions.
    #[error("the node has {limit} sessions, which is its limit")]
    TooMany {
        /// The limit.
        limit: usize,
    },
    /// The channel's customer has reached its limit of viewers.
    #[error("the channel's customer has {limit} viewers, which is its limit")]
    TooManyViewers {
        /// The limit.
        limit: u32,
    },
    /// A newer session of the same peer replaced this one.
    #[error("a newer session of this peer replaced this one")]
    Superseded,
    /// The session of a `Send` call does not exist.
    #[error("the session no longer exists: attach again")]
    UnknownSession,
    /// The messages of a `Send` call do not follow the previous ones without a gap.
    #[error("expected message {next}, but got message {sequence}")]
    SequenceGap {
        /// The number of the next expected message.
        next: u64,
        /// The number of the first message in the call.
        sequence: u64,
    },
    /// The session's queue of incoming messages is full.
    #[error("too many messages are waiting to be read")]
    Backlog,
    /// The peer's queue of outgoing messages is full, because it reads too slowly.
    #[error("the peer reads too slowly: attach again to get the whole state")]
    SlowReader,
    /// The node is stopping.
    #[error("the node is stopping: attach to another node")]
    Stopping,
    /// The channel's rollout does not include this browser.
    #[error("the channel's trees are not rolled out to this viewer: play from the CDN")]
    NotRolledOut,
    /// The channel's actor did not accept an event.
    #[error("the channel cannot answer")]
    Channel(#[from] HandleError),
}

/// The reason why a caller was not admitted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AccessError {
    /// The request has no token.
    #[error("no token: send `authorization: Bearer TOKEN`")]
    Missing,
    /// The token is unknown.
    #[error("the token is unknown")]
    Unknown,
    /// The viewer token is invalid or has expired.
    #[error("{0}")]
    Viewer(espalier_token::VerifyError),
    /// A guest asks for a channel that is private or does not exist.
    #[error("there is no public channel of this name: a private one needs a viewer token")]
    NotPublic,
    /// The guest's address has reached its limit.
    #[error(
        "this address has as many viewers without a token as the node's `guests_per_address` allows"
    )]
    TooManyGuests,
    /// The guest's address opens sessions too fast.
    #[error("viewers at this address connect too often")]
    TooManyJoins,
    /// The viewer token is for another channel.
    #[error("the viewer token is for another channel")]
    OtherChannel,
    /// The viewer token was issued for an earlier channel with the same name.
    #[error("the viewer token was issued before the channel was created")]
    EarlierChannel,
    /// The viewer was removed, or the token was revoked.
    #[error("the viewer was removed from the channel, or its token was revoked")]
    Removed,
    /// The API token does not have the required scope.
    #[error("the API token does not have the right `{0}`")]
    Scope(Scope),
    /// The API token is not valid for this channel.
    #[error("the API token is not valid for channel {0}")]
    Channel(String),
    /// The viewer token's issuer was deleted.
    #[error("the viewer token's issuer was deleted")]
    IssuerDeleted,
    /// The token's customer makes too many requests.
    #[error("the customer makes more than {limit} requests per second, which is its limit")]
    Rate { limit: u32, wait: Duration },
    /// The node would not know whether the token has been revoked.
    #[error("no majority of the cluster's nodes can be reached from here")]
    CutOff,
    /// The node cannot tell whether something has expired.
    #[error(
        "the clocks of the nodes differ by {seconds} seconds: `espalier status` shows which one is wrong"
    )]
    Clock { seconds: u64 },
}

impl From<ChannelError> for Status {
    fn from(error: ChannelError) -> Self {
        let message = error.to_string();
        match error {
            ChannelError::Invalid(violations) => invalid(violations),
            ChannelError::NotFound(id) => {
                resource(Code::NotFound, message, "CHANNEL_NOT_FOUND", &id)
            }
            ChannelError::Stopping => {
                later(Code::Unavailable, message, "STOPPING", Duration::from_secs(1))
            }
            ChannelError::NoViewer(peer) => {
                let details = info("VIEWER_NOT_FOUND", [("peer", peer)]);
                failed(Code::NotFound, message, details)
            }
            ChannelError::ViewerAway(peer) => {
                failed(Code::FailedPrecondition, message, info("VIEWER_AWAY", [("peer", peer)]))
            }
            ChannelError::NoCell(cell) => failed(
                Code::NotFound,
                message,
                info("CELL_NOT_FOUND", [("cell", cell.to_string())]),
            ),
            ChannelError::TooLarge { limit, .. } => {
                let details = info("TOPOLOGY_TOO_LARGE", [("limit", limit.to_string())]);
                failed(Code::FailedPrecondition, message, details)
            }
            ChannelError::TooManyRefused { limit } => quota("refused", message, limit),
            ChannelError::Exists(id) => {
                resource(Code::AlreadyExists, message, "CHANNEL_EXISTS", &id)
            }
            ChannelError::Changed(id) => resource(Code::Aborted, message, "ETAG_MISMATCH", &id),
            ChannelError::ExperimentRuns => {
                plain(Code::FailedPrecondition, message, "EXPERIMENT_RUNS")
            }
            ChannelError::NoExperiment => plain(Code::FailedPrecondition, message, "NO_EXPERIMENT"),
            ChannelError::SignerUnreachable { uri, problem } => {
                let metadata = [("signer_uri", uri), ("problem", problem)];
                let details = info("SIGNER_UNREACHABLE", metadata);
                retry(Code::Unavailable, message, details, Duration::from_secs(5))
            }
            ChannelError::SignerUnfit { uri, .. } => {
                let details = info("SIGNER_UNFIT", [("signer_uri", uri)]);
                failed(Code::FailedPrecondition, message, details)
            }
            ChannelError::Channel(error) => error.into(),
            ChannelError::Registry(error) => error.into(),
        }
    }
}

impl From<SessionError> for Status {
    fn from(error: SessionError) -> Self {
        let message = error.to_string();
        let soon = Duration::from_secs(1);
        match error {
            SessionError::Invalid(violations) => invalid(violations),
            SessionError::OutOfOrder(_) => plain(Code::InvalidArgument, message, "OUT_OF_ORDER"),
            SessionError::NoChannel(id) => {
                resource(Code::NotFound, message, "CHANNEL_NOT_FOUND", &id)
            }
            SessionError::PeerIdInUse(peer) => {
                let details = info("PEER_ATTACHED", [("peer", peer)]);
                failed(Code::AlreadyExists, message, details)
            }
            SessionError::Versions { supported } => {
                let details = info("VERSION_UNSUPPORTED", [("supported", supported)]);
                failed(Code::FailedPrecondition, message, details)
            }
            SessionError::OpenTimeout(_) => plain(Code::DeadlineExceeded, message, "NO_OPEN"),
            SessionError::TooMany { limit } => quota("sessions", message, limit),
            SessionError::TooManyViewers { limit } => quota("viewers", message, limit),
            SessionError::Superseded => plain(Code::Aborted, message, "SUPERSEDED"),
            SessionError::UnknownSession => plain(Code::NotFound, message, "SESSION_ENDED"),
            SessionError::SequenceGap { next, .. } => {
                let details = info("SEQUENCE_GAP", [("next_sequence", next.to_string())]);
                failed(Code::OutOfRange, message, details)
            }
            SessionError::Backlog => later(Code::ResourceExhausted, message, "BACKLOG", soon / 10),
            SessionError::SlowReader => later(Code::ResourceExhausted, message, "LAGGARD", soon),
            SessionError::NotRolledOut => {
                plain(Code::FailedPrecondition, message, "NOT_ROLLED_OUT")
            }
            SessionError::Stopping => later(Code::Unavailable, message, "STOPPING", soon),
            SessionError::Channel(error) => error.into(),
        }
    }
}

impl From<AccessError> for Status {
    fn from(error: AccessError) -> Self {
        let message = error.to_string();
        let (code, reason) = match error {
            AccessError::TooManyGuests | AccessError::TooManyJoins => {
                return later(
                    Code::ResourceExhausted,
                    message,
                    "GUEST_LIMIT",
                    Duration::from_secs(30),
                );
            }
            AccessError::Missing | AccessError::NotPublic => {
                (Code::Unauthenticated, "TOKEN_MISSING")
            }
            AccessError::Unknown => (Code::Unauthenticated, "TOKEN_UNKNOWN"),
            AccessError::Viewer(espalier_token::VerifyError::Expired) => {
                (Code::Unauthenticated, "TOKEN_EXPIRED")
            }
            AccessError::Viewer(_) | AccessError::IssuerDeleted => {
                (Code::Unauthenticated, "TOKEN_INVALID")
            }
            AccessError::OtherChannel | AccessError::EarlierChannel => {
                (Code::PermissionDenied, "TOKEN_OF_OTHER_CHANNEL")
            }
            AccessError::Removed => (Code::PermissionDenied, "VIEWER_REMOVED"),
            AccessError::Scope(_) => (Code::PermissionDenied, "TOKEN_SCOPE"),
            AccessError::Channel(_) => (Code::PermissionDenied, "TOKEN_CHANNELS"),
            AccessError::Rate { wait, .. } => {
                return later(Code::ResourceExhausted, message, "RATE_LIMIT", wait);
            }
            AccessError::CutOff => return RegistryError::NoMajority.into(),
            AccessError::Clock { .. } => (Code::Unavailable, "CLOCK"),
        };
        plain(code, message, reason)
    }
}

impl From<HandleError> for Status {
    fn from(error: HandleError) -> Self {
        let message = error.to_string();
        let soon = Duration::from_secs(1);
        let (code, reason, after) = match error {
            HandleError::Busy => (Code::ResourceExhausted, "CHANNEL_BUSY", soon),
            HandleError::Ended => (Code::Unavailable, "CHANNEL_ENDED", soon),
            HandleError::NoOwner => (Code::Unavailable, NO_OWNER, soon / 4),
        };
        later(code, message, reason, after)
    }
}

impl From<RegistryError> for Status {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::NoLeader => HandleError::NoOwner.into(),
            RegistryError::NoMajority => ClusterError::from(MetaError::Unavailable).into(),
            RegistryError::TooManyChannels(customer, limit) => {
                let owner =
                    customer.map_or("the cluster".to_owned(), |it| format!("customer {it}"));
                let message = format!("{owner} has reached its limit of {limit} channels");
                quota("channels", message, limit)
            }
            RegistryError::Refused(Refusal::UnsupportedByCluster) => {
                let message = "a node runs an older release, or was not reachable since the upgrade: upgrade and start all nodes first";
                plain(Code::FailedPrecondition, message, "REFUSED")
            }
            RegistryError::Unknown => outcome_unknown(Duration::from_millis(250)),
            RegistryError::Refused(refusal) => {
                plain(Code::FailedPrecondition, refusal.to_string(), "REFUSED")
            }
            RegistryError::Backup(problem) => {
                plain(Code::FailedPrecondition, problem, "BACKUP_UNFIT")
            }
            error @ (RegistryError::Record(_) | RegistryError::Log(_)) => {
                tracing::error!(error = %crate::error_chain(&error), "the cluster's state could not be read or changed");
                let message = "the cluster's state could not be read or changed";
                plain(Code::Internal, message, "STORAGE")
            }
        }
    }
}

/// Returns INVALID_ARGUMENT with all mistakes of a request.
pub(crate) fn invalid(violations: Vec<Violation>) -> Status {
    let message: Vec<_> = violations.iter().map(Violation::to_string).collect();
    let mut details = info("INVALID", []);
    for Violation { field, problem } in violations {
        details.add_bad_request_violation(field, problem);
    }
    failed(Code::InvalidArgument, message.join("; "), details)
}

/// Returns OUT_OF_RANGE for a stream of events that cannot continue without a gap.
pub(crate) fn events_gone(dropped: u64, newest: u64) -> Status {
    let message =
        format!("the cluster has the events after number {dropped}, up to number {newest}");
    let details =
        info("EVENTS_GONE", [("dropped", dropped.to_string()), ("newest", newest.to_string())]);
    failed(Code::OutOfRange, message, details)
}

/// Returns RESOURCE_EXHAUSTED for a client that exceeds its call rate.
pub(crate) fn too_many_calls(wait: Duration) -> Status {
    let message = "too many calls from this address";
    later(Code::ResourceExhausted, message, "RATE_LIMIT", wait)
}

/// Returns RESOURCE_EXHAUSTED for a node that processes its maximum number of calls.
pub(crate) fn overloaded() -> Status {
    let message = "the node is processing as many calls as it can";
    let soon = Duration::from_secs(1);
    later(Code::ResourceExhausted, message, "OVERLOADED", soon)
}

/// Returns DEADLINE_EXCEEDED for a call that took too long.
pub(crate) fn timed_out() -> Status {
    let (message, soon) = ("the node took too long to answer", Duration::from_secs(1));
    later(Code::DeadlineExceeded, message, "TIMEOUT", soon)
}

/// Returns UNAVAILABLE for a change that may have taken place.
fn outcome_unknown(after: Duration) -> Status {
    let message = "it is unknown whether the change took place: check, or repeat the request";
    later(Code::Unavailable, message, "OUTCOME_UNKNOWN", after)
}

/// Translates a status for a plain HTTP route.
pub(crate) fn refusal(status: &Status) -> (StatusCode, String) {
    let known = [
        (Code::Unauthenticated, StatusCode::UNAUTHORIZED),
        (Code::PermissionDenied, StatusCode::FORBIDDEN),
        (Code::NotFound, StatusCode::NOT_FOUND),
        (Code::InvalidArgument, StatusCode::BAD_REQUEST),
        (Code::ResourceExhausted, StatusCode::TOO_MANY_REQUESTS),
    ];
    let found = known.into_iter().find(|(code, _)| *code == status.code());
    (found.map_or(StatusCode::SERVICE_UNAVAILABLE, |(_, http)| http), status.message().to_owned())
}

fn info<const N: usize>(reason: &str, metadata: [(&str, String); N]) -> ErrorDetails {
    let metadata = metadata.map(|(key, value)| (key.to_owned(), value));
    ErrorDetails::with_error_info(reason, ERROR_DOMAIN, HashMap::from(metadata))
}

/// Returns a status with a reason, but no further details.
fn plain(code: Code, message: impl Into<String>, reason: &str) -> Status {
    failed(code, message, info(reason, []))
}

/// Returns the status for a call that a node of an older release would carry out only in part.
pub(super) fn unknown_to_node(node: u64, field: &str) -> Status {
    let message = format!(
        "node {node} handles this call, but its release does not support `{field}`: upgrade all nodes first"
    );
    plain(Code::FailedPrecondition, message, "REFUSED")
}

/// Returns a status with a reason, and the time after which the client may try again.
fn later(code: Code, message: impl Into<String>, reason: &str, after: Duration) -> Status {
    retry(code, message, info(reason, []), after)
}

fn failed(code: Code, message: impl Into<String>, details: ErrorDetails) -> Status {
    Status::with_error_details(code, message, details)
}

fn retry(
    code: Code,
    message: impl Into<String>,
    mut details: ErrorDetails,
    after: Duration,
) -> Status {
    details.set_retry_info(Some(after));
    failed(code, message, details)
}

fn resource(code: Code, message: String, reason: &str, id: &str) -> Status {
    let mut details = info(reason, [("channel", id.to_owned())]);
    details.set_resource_info("espalier.v1/Channel", format!("channels/{id}"), "", message.clone());
    failed(code, message, details)
}

fn quota(what: &str, message: String, limit: impl core::fmt::Display) -> Status {
    let mut details = info("LIMIT", [("limit", limit.to_string())]);
    details.add_quota_failure_violation(what, message.clone());
    failed(Code::ResourceExhausted, message, details)
}
