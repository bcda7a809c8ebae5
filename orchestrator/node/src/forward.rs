//! Forwards calls to other nodes.
//!
//! The node that runs a channel's actor answers all calls that depend on the actor. A call is
//! forwarded at most once. Otherwise, two nodes that each believe the other to be the owner would
//! forward it back and forth.

use core::time::Duration;
use std::error::Error as _;
use std::sync::Arc;

use espalier_orchestrator_core::{ChannelId, NodeId, ShardId};
use prost::Message;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_types::StatusExt as _;

use crate::access::{Caller, reaching};
use crate::channels::directory::Directory;
use crate::owner::cell::HandleError;
use crate::registry::RegistryError;
use crate::status::{NO_OWNER, unknown_to_node};

/// The header that marks a forwarded call.
const FORWARDED: &str = "espalier-forwarded";

/// The pause before a change is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Returns a connection to the node that answers a call about a channel, and the call as it is to be
/// forwarded; `None` if this node answers. Waits briefly for the channel to have an owner.
///
/// # Errors
/// PERMISSION_DENIED if the caller's token is not valid for the channel. UNAVAILABLE with a retry
/// delay if the channel has no owner after the wait, or if another node forwarded the call here and
/// this node does not become the owner. See also [`check_understood`].
pub async fn elsewhere<T: Clone + Message>(
    directory: &Directory,
    channel: &ChannelId,
    request: &Request<T>,
) -> Result<Option<(Channel, Request<T>)>, Status> {
    elsewhere_in(directory, channel, directory.ownership().shard_of(channel), request).await
}

/// The same for a call about a cell of the channel that is in this shard.
pub async fn elsewhere_in<T: Clone + Message>(
    directory: &Directory,
    channel: &ChannelId,
    shard: ShardId,
    request: &Request<T>,
) -> Result<Option<(Channel, Request<T>)>, Status> {
    let caller = reaching(request, channel)?;
    let ownership = directory.ownership();
    let this = ownership.this();
    let anywhere = !is_forwarded(request);
    let mut owner = ownership.owner(shard);
    let known = owner.wait_for(|owner| owner.is_some_and(|node| anywhere || node == this));
    let owner = match tokio::time::timeout(ownership.timing().new_owner(), known).await {
        Ok(Ok(owner)) => owner.ok_or(HandleError::NoOwner)?,
        Ok(Err(_)) | Err(_) => return Err(HandleError::NoOwner.into()),
    };
    if owner == this {
        return Ok(None);
    }
    let transport = ownership.transport(owner).ok_or(HandleError::NoOwner)?;
    check_understood(directory, owner, request.get_ref())?;
    let request = forwarded_for(&caller, request.get_ref().clone());
    Ok(Some((transport, request)))
}

/// Checks that another node knows everything in a caller's request.
///
/// # Errors
/// FAILED_PRECONDITION if the node's release would ignore a field.
pub fn check_understood(
    directory: &Directory,
    node: NodeId,
    request: &impl Message,
) -> Result<(), Status> {
    let release = directory.ownership().older_release(node);
    match release.and_then(|release| release.unknown_field(request)) {
        Some(field) => Err(unknown_to_node(node.0, &field)),
        None => Ok(()),
    }
}

/// Whether another node forwarded this call.
pub fn is_forwarded<T>(request: &Request<T>) -> bool {
    request.metadata().contains_key(FORWARDED)
}

/// Creates a forwarded call that names its original caller.
pub fn forwarded_for<T>(caller: &Caller, message: T) -> Request<T> {
    let mut request = forwarded(message);
    caller.sign(request.metadata_mut().as_mut());
    request
}

/// Creates a forwarded call without a caller.
pub fn forwarded<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(FORWARDED, MetadataValue::from_static("1"));
    request
}

/// Makes a change, and retries it for a limited time while the channel has no owner. A retry is
/// safe, because an attempt that finds no owner has no effect. A forwarded call is not retried
/// here, because the forwarding node retries it.
pub async fn retry_without_owner<T: Clone, A, F>(
    directory: &Directory,
    request: Request<T>,
    change: impl Fn(Request<T>) -> F,
) -> Result<A, Status>
where
    F: Future<Output = Result<A, Status>>,
{
    let is_forwarded = is_forwarded(&request);
    let (metadata, extensions, message) = request.into_parts();
    let until = Instant::now() + directory.ownership().timing().decision();
    loop {
        let request = Request::from_parts(metadata.clone(), extensions.clone(), message.clone());
        match change(request).await {
            Err(status) if !is_forwarded && has_no_owner(&status) && Instant::now() < until => {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(status) if status.source().is_some() => return Err(RegistryError::Unknown.into()),
            answer => return answer,
        }
    }
}

/// Whether a status proves that the change was not made because the channel had no owner. A status
/// with a source does not: it stands for a lost connection, after which the outcome is unknown.
fn has_no_owner(status: &Status) -> bool {
    let details = status.get_error_details();
    let reason = details.error_info().map(|info| info.reason.as_str());
    status.source().is_none() && reason == Some(NO_OWNER)
}

/// Translates another node's answer. If the connection was lost, the result is the same as for a
/// channel without an owner, and the original status is its source.
pub fn answer<T>(answer: Result<T, Status>) -> Result<T, Status> {
    answer.map_err(|status| {
        if is_lost(&status) {
            tracing::debug!(
                code = ?status.code(),
                message = status.message(),
                "another node did not answer"
            );
            let mut lost = Status::from(HandleError::NoOwner);
            lost.set_source(Arc::new(status));
            lost
        } else {
            status
        }
    })
}

/// Whether a status stands for a lost connection instead of an answer. Such a status has a source,
/// and its code can vary: a call that is waiting when the connection ends gets CANCELLED, and one
/// that HTTP/2 terminates gets INTERNAL.
fn is_lost(status: &Status) -> bool {
    let vague = matches!(status.code(), Code::Unavailable | Code::Unknown);
    status.source().is_some() || (vague && status.details().is_empty())
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn a_closed_connection_is_not_an_answer() {
        for code in [
            Code::Cancelled,
            Code::Internal,
            Code::ResourceExhausted,
            Code::Unavailable,
            Code::Unknown,
        ] {
            let mut lost = Status::new(code, "operation was canceled");
            lost.set_source(Arc::new(io::Error::from(io::ErrorKind::ConnectionReset)));
            let seen = answer::<()>(Err(lost)).unwrap_err();
            assert_eq!(seen.code(), Code::Unavailable, "{code:?}");
            assert!(!seen.details().is_empty(), "when to ask again: {seen:?}");
        }
    }

    #[test]
    fn refusals_of_another_node_are_passed_on_unchanged() {
        for code in [Code::NotFound, Code::Internal, Code::Aborted] {
            let seen = answer::<()>(Err(Status::new(code, "its words"))).unwrap_err();
            assert_eq!((seen.code(), seen.message()), (code, "its words"));
        }
    }
}
