//! The events that a relay engine handles.
//!
//! Events state facts. They never say how the engine should react. The shell translates all of them
//! and drops none: each request that is not cancelled ends with exactly one [`FetchUpdate::End`] or
//! [`FetchUpdate::Failed`], and each link that came up goes down once.

use core::time::Duration;

use bytes::Bytes;
use espalier_media::{ByteRange, ObjectKey, Place, SignedStatement, TrustedKeys};
use espalier_model::{Assignment, PeerId, TrackName};

use crate::ids::FetchId;

/// An occurrence that the engine must know about.
#[derive(Debug, Clone)]
pub enum Event {
    /// A session with an orchestrator was opened or reopened. Only this event may introduce a new
    /// incarnation, which makes all older generations obsolete.
    SessionWelcomed(Welcome),
    /// The session has ended. Admission control does not apply until the next assignment.
    SessionLost,
    /// The orchestrator sent an assignment.
    Assignment {
        /// The assignment.
        assignment: Assignment,
        /// The peer's upload budget, in bit/s on the wire.
        upload_bps: u64,
    },
    /// A link that [`Command::Connect`](crate::Command::Connect) requested is up: both of its
    /// channels are open.
    LinkUp {
        /// The remote peer.
        peer: PeerId,
    },
    /// A requested link could not be opened.
    LinkFailed {
        /// The remote peer.
        peer: PeerId,
        /// A human-readable reason.
        reason: String,
    },
    /// A link that was up has ended, and not because of
    /// [`Command::Disconnect`](crate::Command::Disconnect).
    LinkDown {
        /// The remote peer.
        peer: PeerId,
        /// How the link ended.
        reason: LinkDown,
    },
    /// A message arrived on the reliable channel.
    Frame {
        /// The sender.
        peer: PeerId,
        /// The whole message. The engine keeps chunks as slices of it. The message must therefore
        /// not be part of a larger buffer, which would stay in memory too.
        bytes: Bytes,
    },
    /// A message arrived on the unordered channel.
    Ping {
        /// The sender.
        peer: PeerId,
        /// The whole message.
        bytes: Bytes,
    },
    /// The same from a shell that lets packets gather before it reads them.
    GatheredPing {
        /// The sender.
        peer: PeerId,
        /// The whole message.
        bytes: Bytes,
        /// How long ago it arrived. The sender must not take this time for a queue in its uplink.
        waited: Duration,
    },
    /// The number of bytes on a link that the transport still has to deliver. The shell must report
    /// every decrease and may report the number at any other time. The number must include every
    /// [`Command::SendFrame`](crate::Command::SendFrame) polled so far.
    Buffered {
        /// The remote peer.
        peer: PeerId,
        /// Bytes that the remote peer has not acknowledged. If the transport does not know this
        /// number, bytes that it has not yet sent to the network.
        bytes: u64,
    },
    /// The signer's feed delivered an event.
    Feed(FeedEvent),
    /// A request to the CDN made progress or ended.
    Fetch {
        /// The request.
        id: FetchId,
        /// The progress.
        update: FetchUpdate,
    },
    /// A player has come or gone. With one, the peer receives only what the player or the children
    /// need. Without one, it receives all of its tracks from the newest segment on.
    Player {
        /// Whether there is a player now.
        is_present: bool,
    },
    /// The player requests an object from the engine, which fetches, verifies and publishes it unless
    /// it is held.
    PlayerWants {
        /// The object.
        object: ObjectKey,
        /// How long the player can wait for it without a stall, if it says so.
        within: Option<Duration>,
    },
    /// The player fetches an object from its own CDN.
    PlayerFetches {
        /// The object.
        object: ObjectKey,
    },
    /// The player has downloaded a segment from its own CDN.
    PlayerMeasured {
        /// The segment's length in bytes.
        length: u64,
        /// The time from the request to the head of the response.
        latency: Duration,
        /// The time from the head to the last byte.
        transfer: Duration,
    },
    /// The player requests a segment that is far behind live, or in a recording. The peer leaves the trees
    /// until [`Event::TracksWanted`] names a track.
    PlayerSeeks(Place),
    /// The player has downloaded such a segment from its own CDN. The peer shares it once it is signed.
    PlayerLoaded(Bytes),
    /// The disk has the object of a [`Command::Restore`](crate::Command::Restore).
    Restored {
        /// Its descriptor.
        statement: SignedStatement,
        /// Its bytes, which the engine verifies.
        bytes: Bytes,
    },
    /// The player reads exactly these tracks. Those that it has read before stop at once.
    TracksWanted {
        /// The names of these tracks.
        tracks: Vec<TrackName>,
    },
    /// The time that [`RelayEngine::poll_timeout`](crate::RelayEngine::poll_timeout) returned has
    /// come.
    Timeout,
    /// The same from a shell that can tell how long its thread has waited for a processor.
    TimeoutAfter(Duration),
}

/// The data that an orchestrator sends when a session opens.
#[derive(Debug, Clone)]
pub struct Welcome {
    /// The channel's incarnation.
    pub incarnation: u64,
    /// The keys whose statements are trusted.
    pub keys: TrustedKeys,
}

/// How a link ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkDown {
    /// The remote peer closed it in order.
    Closed,
    /// The transport lost it.
    Lost,
}

/// An event on a signer's feed.
#[derive(Debug, Clone)]
pub enum FeedEvent {
    /// The feed is open. Its current headers and descriptors follow.
    Opened,
    /// The origin lists an object that is not signed yet.
    Announce {
        /// The object.
        object: ObjectKey,
        /// The object's URI at the CDN.
        uri: String,
        /// The object's range in the resource at `uri`; `None` if it is the whole resource.
        byte_range: Option<ByteRange>,
    },
    /// A statement: an encoded `espalier.wire.v1.Signed`. The engine verifies it.
    Statement(Bytes),
    /// This is the segment at one of the places of a [`Command::MoveFeed`](crate::Command::MoveFeed).
    Located(ObjectKey),
    /// The feed has sent all current headers and descriptors.
    CaughtUp,
    /// The feed was lost. The shell tries to reopen it until
    /// [`Command::CloseFeed`](crate::Command::CloseFeed).
    Lost,
}

/// The progress or the end of a request to the CDN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FetchUpdate {
    /// The request was sent to the server. Before, it may have waited for its turn, for any time.
    /// The update comes again if the request is sent again.
    Sent,
    /// The head of the answer arrived. This update comes once, before any bytes.
    Started {
        /// Whether the body is the requested range (status 206) or the whole resource (status 200).
        partial: bool,
        /// The body's length, if the server sent it.
        length: Option<u64>,
    },
    /// The next bytes of the body arrived.
    Body(Bytes),
    /// The body is complete.
    End,
    /// The request failed: the server sent another status, or the connection broke.
    Failed {
        /// The HTTP status, if there was one.
        status: Option<u16>,
        /// A human-readable reason.
        reason: String,
    },
}
