//! The commands of a proxy engine. The shell executes them in order, and makes no decisions of its own.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::Descriptor;
use espalier_peer_core::{self as relay, Provenance};
use http::{HeaderMap, StatusCode};

use crate::event::{CallId, DownloadId, RequestId};
use crate::failure::Failure;

/// A task for the shell.
#[derive(Debug, Clone)]
pub enum Command {
    /// Answer a player's request.
    Answer(RequestId, Answer),
    /// Send the next bytes of a streamed answer, and report them as [`Sent`](crate::Event::Sent).
    Send(RequestId, Bytes),
    /// End a streamed answer.
    End(RequestId),
    /// Break a streamed answer off, as the CDN has done.
    BreakOff(RequestId),
    /// Send a request to the CDN with the engine's [credentials](crate::ProxyEngine::credentials).
    Call(CallId, Call),
    /// Stop a call.
    CancelCall(CallId),
    /// Make a download, and report its [end](crate::Event::DownloadEnded).
    Download(DownloadId, DownloadSource),
    /// Let a download fail, because the player has left its CDN.
    StopDownload(DownloadId),
    /// Pass an event to the relay engine.
    Tell(relay::Event),
    /// Log something, or add it to the statistics.
    Note(Notice),
}

/// The response to a player's request.
#[derive(Debug, Clone)]
pub enum Answer {
    /// A playlist, which the shell may compress.
    Playlist(String),
    /// A response with its whole body.
    Whole(StatusCode, HeaderMap, Bytes),
    /// A response whose body follows.
    Streamed(StatusCode, HeaderMap),
}

/// A request to the CDN.
#[derive(Debug, Clone)]
pub struct Call {
    /// Its URL.
    pub url: String,
    /// What is there.
    pub kind: CallKind,
}

/// What a call reads.
#[derive(Debug, Clone)]
pub enum CallKind {
    /// A playlist, or an MPD that is read as one. Any status but a success is a failure.
    Playlist {
        /// Whether to fail if an MPD uses DRM, which playlists cannot describe.
        refuses_drm: bool,
        /// How much later than its clock says an MPD's segments are listed.
        delay: Duration,
    },
    /// Any other file. It must not be compressed, so that positions in it are known.
    File {
        /// The value of the `Range` header.
        range: Option<String>,
        /// Whether to try the stream's other CDNs after a failure.
        fails_over: bool,
    },
}

/// Where a download gets its bytes.
#[derive(Debug, Clone)]
pub enum DownloadSource {
    /// From this URL.
    Url(String),
    /// The player has downloaded them already.
    Copy(Bytes),
    /// Nowhere, because the viewer's playlist has something else in that place.
    Unlisted,
}

/// Something that the viewer's operator or app may want to know.
#[derive(Debug, Clone)]
pub enum Notice {
    /// An object is complete in the store.
    Completed(CompletedObject),
    /// The player has got an object from the CDN because its descriptor was overdue. The object has no signed
    /// one, and counts as unread.
    Bypassed(CompletedObject),
    /// The player has got whole media from the CDN.
    Played,
    /// A player's request has failed. The path contains no tokens.
    RequestFailed(String, Failure),
    /// The origin's playlists cannot be loaded, so the tree's stand in.
    FellBack,
    /// The player was sent to this server, which refuses requests without the player's credentials.
    Referred(String),
    /// An app's player was sent to the CDN for good.
    LeftToCdn(Failure),
    /// A peer without a player has checked its CDN in vain.
    CdnFails(Failure),
}

/// An object that the player can have.
#[derive(Debug, Clone)]
pub struct CompletedObject {
    /// Its descriptor.
    pub descriptor: Arc<Descriptor>,
    /// Its bytes.
    pub chunks: Vec<Bytes>,
    /// How long ago the first of them arrived.
    pub transfer: Duration,
    /// How long ago its descriptor arrived, if it is the newest segment or part.
    pub age_of_newest: Option<Duration>,
    /// Where the bytes came from.
    pub from: Provenance,
}
