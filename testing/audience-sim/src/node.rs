//! A simulated peer: its engine, its uplink, its player, and its messages to the orchestrator.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use espalier_peer_core::{
    Backlog, EngineConfig, FetchRequest, Generation, LinkState, PeerId, RelayEngine, SourceReport,
    TrackName,
};

use crate::action::Action;
use crate::player::Player;

/// A simulated peer.
#[derive(Debug)]
pub struct Node {
    /// The relay engine, as in production.
    pub engine: RelayEngine,
    /// The player, which checks everything that the engine publishes.
    pub player: Player,
    /// Whether the peer is running; false after it was killed.
    pub alive: bool,
    /// Whether the peer's process is suspended.
    pub frozen: bool,
    /// The peer changes a byte in every nth DATA frame that it sends, where n is this number. It
    /// changes none if the number is 0.
    pub corrupts_every: u64,
    /// The peer sends only every nth DATA frame, and none if this is 0.
    pub(crate) sends_every: u64,
    /// How often the peer has opened the signer's feed.
    pub feed_opened: u32,
    /// The URIs that the peer has requested from the CDN.
    pub fetched: BTreeSet<String>,
    /// The peer's requests to the CDN.
    pub requests: Vec<(Duration, FetchRequest)>,
    /// The peer's reports about its sources.
    pub reports: Vec<(Duration, SourceReport)>,
    /// The peer's reports about its links.
    pub link_reports: Vec<(Duration, PeerId, LinkState)>,
    /// The generation of the newest assignment that the peer has acknowledged.
    pub acknowledged: Generation,
    /// The tracks that the peer has last asked for.
    pub(crate) wanted: Option<Vec<TrackName>>,
    pub(crate) upload_bps: u64,
    /// When the uplink will have sent all of the peer's messages.
    pub(crate) uplink_free: Duration,
    pub(crate) held_back: VecDeque<Action>,
    pub(crate) wake: Option<Duration>,
    pub(crate) data_frames: u64,
    pub(crate) backlog: Backlog,
}

impl Node {
    pub(crate) fn new(config: EngineConfig, upload_bps: u64) -> Self {
        Self {
            engine: RelayEngine::new(config),
            player: Player::default(),
            alive: true,
            frozen: false,
            corrupts_every: 0,
            sends_every: 1,
            feed_opened: 0,
            fetched: BTreeSet::new(),
            requests: Vec::new(),
            reports: Vec::new(),
            link_reports: Vec::new(),
            acknowledged: Generation::default(),
            wanted: None,
            upload_bps,
            uplink_free: Duration::ZERO,
            held_back: VecDeque::new(),
            wake: None,
            data_frames: 0,
            backlog: Backlog::default(),
        }
    }
}
