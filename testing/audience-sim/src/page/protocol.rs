//! What the simulator and its browser tell each other. `browser/page.mjs` is the other end.
//!
//! Each input is one task of a page. Bytes travel beside the message that they belong to.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How a page uses Espalier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum FrontEnd {
    /// With the adapter for hls.js.
    Adapter,
    /// With the script for any player.
    Script,
    /// Not at all.
    Plain,
}

/// What a page finds out about its NAT.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Nat {
    Open,
    PortRestricted,
    Symmetric,
    NoUdp,
}

/// A page, its device and its viewer.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Settings {
    pub(crate) seed: u64,
    pub(crate) front_end: FrontEnd,
    /// The URL of the stream. The page has the same origin.
    pub(crate) url: String,
    pub(crate) players: usize,
    /// Whether the page sees a cookie for that origin.
    pub(crate) has_cookie: bool,
    /// Whether the players send cookies to other origins too, and these headers.
    pub(crate) sends_credentials: bool,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) nat: Nat,
    pub(crate) is_phone: bool,
    pub(crate) can_spare: bool,
    pub(crate) has_agreed: bool,
    /// Otherwise, how long after the question the viewer agrees, if at all.
    pub(crate) agrees_after_ms: Option<f64>,
}

/// A media playlist. Times are in seconds of the stream.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Playlist {
    pub(crate) level: usize,
    pub(crate) edge: f64,
    pub(crate) last_sequence: u64,
    pub(crate) target_duration: f64,
    pub(crate) is_live: bool,
    pub(crate) has_parts: bool,
}

/// A segment or part that a player loads. Times are in seconds of the stream.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Fragment {
    pub(crate) level: usize,
    pub(crate) sequence: u64,
    pub(crate) start: f64,
    pub(crate) duration: f64,
    pub(crate) discontinuity: u64,
    pub(crate) is_part: bool,
}

impl Fragment {
    /// Describes the playlist that ends with this.
    pub(crate) fn ends_playlist(self, target: Duration, is_live: bool) -> Playlist {
        let edge = self.start + self.duration;
        let is_whole = edge >= target.as_secs_f64() * (self.sequence + 1) as f64;
        Playlist {
            level: self.level,
            edge,
            last_sequence: self.sequence.saturating_sub(u64::from(!is_whole)),
            target_duration: target.as_secs_f64(),
            is_live,
            has_parts: self.is_part,
        }
    }
}

/// The state of a player. It stays the same while the video plays on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Playback {
    /// Where the buffer ends, in seconds of the stream.
    pub(crate) buffered_until: f64,
    /// When it will be empty; `None` before the first frame.
    pub(crate) dry_at_ms: Option<f64>,
    pub(crate) paused_until_ms: f64,
}

#[derive(Debug, Serialize)]
pub(crate) struct Head {
    pub(super) status: u16,
    pub(super) url: String,
    pub(super) headers: Vec<(String, String)>,
}

#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(crate) enum Input {
    Open(Settings),
    Timer,
    /// Another thread has done some [`Output::Work`].
    Done {
        work: u64,
    },
    /// The head of a response, some of its body, its end, or several of these.
    Response {
        request: u64,
        head: Option<Head>,
        is_last: bool,
    },
    Opened {
        connection: u64,
    },
    Message {
        connection: u64,
        is_ping: bool,
    },
    Drained {
        connection: u64,
    },
    Closed {
        connection: u64,
    },
    Master {
        player: usize,
        text: String,
    },
    Playlist {
        player: usize,
        #[serde(flatten)]
        playlist: Playlist,
    },
    Load {
        player: usize,
        request: u64,
        url: String,
        #[serde(flatten)]
        fragment: Fragment,
    },
    Abandon {
        player: usize,
    },
    Playback {
        player: usize,
        #[serde(flatten)]
        playback: Playback,
    },
    /// A phone can spare its upload now, or no longer.
    Spare {
        can_spare: bool,
    },
    /// Asks for [`Output::Statistics`].
    Inspect,
    /// The viewer closes the page.
    Hide,
    /// The page is gone, and gets no more inputs.
    Discard,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Task<'a> {
    pub(super) page: u64,
    pub(super) now_ms: f64,
    /// The `bufferedAmount` of the connections on which it has changed.
    pub(super) buffered: Vec<(u64, u64)>,
    pub(super) input: &'a Input,
}

/// What a page leaves to another thread, or to a later task.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum WorkKind {
    Hash,
    Signature,
    Negotiation,
    Candidate,
    Post,
}

/// What a page has counted in all of its sessions.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Statistics {
    pub(crate) has_joined: bool,
    pub(crate) links_begun: u64,
    pub(crate) bytes_from_peers: u64,
    pub(crate) duplicate_bytes: u64,
    pub(crate) cdn_bytes_by_reason: [u64; 4],
    pub(crate) parents: Vec<String>,
}

/// What the adapter demands of its player.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Steering {
    /// The viewer is in the waiting room.
    pub(crate) is_held: bool,
    /// The player must stay at the lowest rendition.
    pub(crate) is_lowered: bool,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "type", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum Output {
    Work {
        work: u64,
        kind: WorkKind,
        length: usize,
    },
    /// Unless it `is_streamed`, the page wants the body in one piece.
    Request {
        request: u64,
        url: String,
        headers: Vec<(String, String)>,
        is_streamed: bool,
    },
    Cancel {
        request: u64,
    },
    /// The page has made an `RTCPeerConnection`.
    Construct,
    /// The page has the answer to its offer.
    Connect {
        connection: u64,
        answer: String,
    },
    Send {
        connection: u64,
        is_ping: bool,
    },
    Threshold {
        connection: u64,
        threshold: u64,
    },
    Close {
        connection: u64,
    },
    /// A player's request has ended. It has no status if it was given up.
    Loaded {
        request: u64,
        status: Option<u16>,
        /// How long hls.js is told that it took.
        took_ms: Option<f64>,
        #[serde(default)]
        has_broken_off: bool,
    },
    Steer(Steering),
    Statistics(Statistics),
    /// Something that explains a run.
    Note {
        text: String,
    },
    /// An error that the page has not caught.
    Error {
        text: String,
    },
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Answer {
    /// Each with the number of its bytes.
    pub(super) outputs: Vec<(Output, usize)>,
    /// When the page's next timer is due.
    pub(super) wake_ms: Option<f64>,
}

/// Converts a time to a page's unit.
pub(crate) fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}
