//! The errors of operations on accounts, and their gRPC statuses.

use espalier_orchestrator_node::status::{plain, quota};
use tonic::{Code, Status};

/// The error of an operation on an API token, a customer, an issuer or a webhook. The first field
/// names the kind.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AccountError {
    #[error("the {} {} already exists", for_people(.0), .1)]
    Exists(&'static str, String),
    #[error("there is no {} {}", for_people(.0), .1)]
    NotFound(&'static str, String),
    #[error("the {} has rights that your API token does not have", for_people(.0))]
    ExceedsCaller(&'static str),
    #[error("the name {0} is not available to your API token")]
    ForeignName(String),
    #[error("there are {} {}s, which is the limit", .1, for_people(.0))]
    TooMany(&'static str, usize),
    #[error("{0} is the last API token that can create others: create another one first")]
    Last(String),
    #[error("only an API token with all rights for all channels can change customers")]
    OperatorsOnly,
    #[error(
        "sites apply to all channels of their owner, and your API token is valid only for some"
    )]
    AllChannels,
    #[error("the prefix overlaps with `{1}` of customer {0}: choose another one")]
    Prefix(String, String),
    #[error("customer {0} has {1} channels: delete them first")]
    HasChannels(String, u64),
}

fn for_people(kind: &str) -> String {
    kind.replace("api", "API")
}

impl From<AccountError> for Status {
    fn from(error: AccountError) -> Self {
        let message = error.to_string();
        let about = |kind: &str, what| format!("{}_{what}", kind.to_uppercase().replace(' ', "_"));
        let (code, reason) = match error {
            AccountError::Exists(kind, _) => (Code::AlreadyExists, about(kind, "EXISTS")),
            AccountError::NotFound(kind, _) => (Code::NotFound, about(kind, "NOT_FOUND")),
            AccountError::ExceedsCaller(_)
            | AccountError::ForeignName(_)
            | AccountError::AllChannels
            | AccountError::OperatorsOnly => (Code::PermissionDenied, about("token", "SCOPE")),
            AccountError::TooMany(kind, limit) => return quota(kind, message, limit),
            AccountError::Last(_) => (Code::FailedPrecondition, about("api token", "LAST")),
            AccountError::Prefix(..) => (Code::AlreadyExists, about("prefix", "IN_USE")),
            AccountError::HasChannels(..) => {
                (Code::FailedPrecondition, about("customer", "HAS_CHANNELS"))
            }
        };
        plain(code, message, &reason)
    }
}
