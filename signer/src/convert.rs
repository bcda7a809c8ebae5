//! Converts the events of a feed to and from `espalier.v1.FeedMessage`.

use bytes::Bytes;
use espalier_media::{ByteRange, SignedStatement, StatementError, TrustedKeys};
use espalier_proto::v1::{self, feed_message::Kind};
use espalier_proto::wire::v1 as wire;

use crate::feed::FeedEvent;
use crate::status::{Announcement, OriginState, OriginStatus};

pub(crate) fn to_message(event: &FeedEvent) -> v1::FeedMessage {
    let kind = match event {
        FeedEvent::Announce(announcement) => Kind::Announce(v1::Announce {
            object: Some(announcement.key.into()),
            uri: announcement.uri.clone(),
            byte_range: announcement
                .byte_range
                .map(|range| wire::ByteRange { offset: range.offset, length: range.length }),
        }),
        FeedEvent::Statement(statement) => Kind::Statement(wire::Signed {
            payload: statement.payload().clone(),
            signature: Bytes::copy_from_slice(statement.signature()),
            key_id: Bytes::copy_from_slice(&statement.key_id().0),
        }),
        FeedEvent::CaughtUp => Kind::CaughtUp(v1::CaughtUp {}),
        FeedEvent::Origin(status) => Kind::OriginStatus(v1::OriginStatus {
            state: u32::try_from(i32::from(state_to_wire(status.state))).unwrap_or(0),
            problem: status.problem.clone(),
            missing: status.is_missing,
        }),
    };
    v1::FeedMessage { kind: Some(kind) }
}

/// The reason why a message from a remote signer is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FeedMessageError {
    /// This version does not know the type of the message. It can be skipped.
    #[error("this version does not know the type of the message")]
    Unknown,
    /// The statement in the message is refused.
    #[error("a statement is refused")]
    Statement(#[from] StatementError),
    /// The announcement does not contain a valid object.
    #[error("an announcement does not contain a valid object")]
    Announcement,
}

/// Converts a message from a remote signer to an event, and verifies statements.
///
/// # Errors
/// [`FeedMessageError`] if the message is refused.
pub fn from_message(
    message: v1::FeedMessage,
    trusted: &TrustedKeys,
) -> Result<FeedEvent, FeedMessageError> {
    Ok(match message.kind.ok_or(FeedMessageError::Unknown)? {
        Kind::Announce(announce) => FeedEvent::Announce(announcement(announce)?),
        Kind::Statement(signed) => FeedEvent::Statement(SignedStatement::from_parts(
            signed.payload,
            &signed.signature,
            &signed.key_id,
            trusted,
        )?),
        Kind::Located(_) => return Err(FeedMessageError::Unknown),
        Kind::CaughtUp(v1::CaughtUp {}) => FeedEvent::CaughtUp,
        Kind::OriginStatus(status) => FeedEvent::Origin(OriginStatus {
            state: state_from_wire(status.state).ok_or(FeedMessageError::Unknown)?,
            problem: status.problem,
            is_missing: status.missing,
        }),
    })
}

fn announcement(announce: v1::Announce) -> Result<Announcement, FeedMessageError> {
    let key =
        announce.object.and_then(|it| it.try_into().ok()).ok_or(FeedMessageError::Announcement)?;
    let byte_range =
        announce.byte_range.map(|range| ByteRange { offset: range.offset, length: range.length });
    if byte_range.is_some_and(|range| range.length == 0 || range.end().is_none()) {
        return Err(FeedMessageError::Announcement);
    }
    Ok(Announcement { key, uri: announce.uri, byte_range })
}

fn state_to_wire(state: OriginState) -> v1::OriginState {
    match state {
        OriginState::Starting => v1::OriginState::Starting,
        OriginState::Live => v1::OriginState::Live,
        OriginState::Frozen => v1::OriginState::Frozen,
        OriginState::Unreachable => v1::OriginState::Unreachable,
        OriginState::Invalid => v1::OriginState::Invalid,
        OriginState::Ended => v1::OriginState::Ended,
    }
}

fn state_from_wire(state: u32) -> Option<OriginState> {
    let state = v1::OriginState::try_from(i32::try_from(state).ok()?).ok()?;
    match state {
        v1::OriginState::Unspecified => None,
        v1::OriginState::Starting => Some(OriginState::Starting),
        v1::OriginState::Live => Some(OriginState::Live),
        v1::OriginState::Frozen => Some(OriginState::Frozen),
        v1::OriginState::Unreachable => Some(OriginState::Unreachable),
        v1::OriginState::Invalid => Some(OriginState::Invalid),
        v1::OriginState::Ended => Some(OriginState::Ended),
    }
}
