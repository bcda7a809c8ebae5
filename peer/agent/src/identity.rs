//! Who the peer is, and how far its start has come.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use espalier_peer_core::{PeerId, PeerRole};
use tokio::sync::watch;
use tokio::time::Instant;

/// What the statistics say about the peer itself.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) peer: PeerId,
    pub(crate) channel: String,
    pub(crate) role: PeerRole,
    pub(crate) started: Instant,
    pub(crate) milestones: Arc<Milestones>,
}

/// When the steps of a peer's start were first reached, and whether it is attached now.
#[derive(Debug, Default)]
pub(crate) struct Milestones {
    pub(crate) session_open: OnceLock<Duration>,
    /// A listed segment is complete, so that a player can start.
    pub(crate) playable: OnceLock<Duration>,
    pub(crate) attached: watch::Sender<bool>,
}
