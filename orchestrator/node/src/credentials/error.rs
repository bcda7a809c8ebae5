//! Why a caller was not admitted.

use core::time::Duration;

use super::Scope;

/// The reason why a caller was not admitted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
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
    Rate {
        /// The limit.
        limit: u32,
        /// How long until the next request is allowed.
        wait: Duration,
    },
    /// The node would not know whether the token has been revoked.
    #[error("no majority of the cluster's nodes can be reached from here")]
    CutOff,
    /// The node cannot tell whether something has expired.
    #[error(
        "the clocks of the nodes differ by {seconds} seconds: `espalier status` shows which one is wrong"
    )]
    Clock {
        /// The difference.
        seconds: u64,
    },
}
