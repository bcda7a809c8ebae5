//! Links between two peers over WebRTC data channels, with `rtc`, the sans-IO core of the `webrtc` crate. Each link has a reliable,
//! ordered channel for frames and a lossy one for pings.
//!
//! A [`Transport`] creates links, and a [`Link`] carries frames. Their calls return at once. Whatever
//! happens afterwards arrives as a [`LinkEvent`]. The caller carries the signals among these to the other
//! peer, which passes the offer to [`Transport::open`] and all others to [`Link::signal`]. Signals may
//! arrive early, late or twice.
//!
//! The crate's defaults are not suitable here. They do not limit how much is sent, the socket
//! buffers overflow in bursts, and a peer connection takes a second to open. The comments at each
//! setting explain why it differs. The benchmark in `testing/e2e/benches/datapath` checks the settings.
//!
//! Invariants:
//! - Frames arrive whole, in order and without gaps, after `Open` and before `Closed`.
//! - A receiver that does not drain its events slows its senders down.
//! - Nothing that the other peer sends (SDP, candidates, messages) can cause a panic or unbounded
//!   growth.
//!
//! This module does not gather relay candidates (TURN), use mDNS, or restart ICE. It does not decide
//! whether a silent link is dead: heartbeats belong to the engine.

mod addresses;
mod association;
mod clock;
mod connection;
mod gatherer;
mod heap;
mod link;
mod settings;
mod shared_port;
mod sockets;
#[cfg(test)]
mod tests;
mod tunnels;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use espalier_peer_core::PeerId;
pub use espalier_proto::v1::signal::Kind as Signal;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::connection::Connection;
use self::link::Shared;
pub use self::link::{Link, SignalError};
pub(crate) use self::shared_port::{PublicAddresses, SharedPort};

/// The largest message that a link carries, in bytes: a whole chunk (61,440 bytes), its frame
/// header, and some room. Every WebRTC implementation accepts messages of 64 KiB.
const MAX_MESSAGE_BYTES: usize = 64 * 1024;
/// The largest SDP that a link accepts from another peer, in bytes.
const MAX_SDP_BYTES: usize = 16 * 1024;
/// How many STUN servers the control plane may name. Others are ignored.
const MAX_STUN_SERVERS: usize = 4;

/// The settings of links.
#[derive(Debug, Clone)]
pub struct TransportConfig {
    /// The local addresses to bind. Each link has one UDP socket for each. Empty: every usable
    /// address of this machine except loopback, or loopback if there is no other.
    pub bind: Vec<IpAddr>,
    /// The STUN servers (`stun:host:port`) for server-reflexive candidates.
    pub stun: Vec<String>,
    /// How long a link may take to open, counted from its creation.
    pub open_timeout: Duration,
    /// Can change each frame before it is sent. Tests build hostile peers that way.
    pub alter: fn(&mut [u8]),
}

impl TransportConfig {
    /// Returns the IPv4 address to which links are limited, which may be the unspecified one.
    pub(crate) fn ipv4(&self) -> Option<IpAddr> {
        let any = self.bind.is_empty().then_some(std::net::Ipv4Addr::UNSPECIFIED.into());
        self.bind.iter().copied().find(IpAddr::is_ipv4).or(any)
    }
}

impl Default for TransportConfig {
    fn default() -> Self {
        let open_timeout = Duration::from_secs(10);
        Self { bind: Vec::new(), stun: Vec::new(), open_timeout, alter: |_| {} }
    }
}

/// Identifies a link in its events: the neighbour, and a number that the caller never uses twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkId(pub PeerId, pub u64);

/// What a link reports to its owner.
#[derive(Debug, Clone, PartialEq)]
pub enum LinkEvent {
    /// A signal that the owner must carry to the other peer. An empty candidate is the last one.
    Signal(Signal),
    /// Both channels are open.
    Open,
    /// A complete message from the reliable, ordered channel.
    Frame(Bytes),
    /// A message from the lossy, unordered channel, and how long ago it reached this machine.
    Ping(Bytes, Duration),
    /// The other side has acknowledged bytes. One event may stand for several acknowledgements.
    Acknowledged,
    /// The link and its sockets are closed. No more events follow.
    Closed(CloseReason),
}

/// An event and its link.
pub type TransportEvent = (LinkId, LinkEvent);

/// Why a link closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    /// This side closed it.
    #[error("closed by this peer")]
    Local,
    /// The other side closed it.
    #[error("closed by the other peer")]
    Remote,
    /// The other peer's session description could not be used.
    #[error("unusable signal: {0}")]
    BadSignal(String),
    /// The link did not open in time, its path broke, or the other peer exceeded a limit.
    #[error("failed: {0}")]
    Failed(String),
}

/// Creates links. No socket stays bound before the first one.
#[derive(Debug)]
pub struct Transport {
    config: TransportConfig,
    /// How many of the STUN servers were configured. The control plane has named the others.
    configured: usize,
    pub(crate) port: Arc<SharedPort>,
    tasks: TaskTracker,
    closing: CancellationToken,
}

impl Transport {
    /// Creates a transport.
    #[must_use]
    pub fn new(config: TransportConfig) -> Self {
        heap::keep_freed();
        let (port, tasks, closing) = Default::default();
        Self { configured: config.stun.len(), config, port, tasks, closing }
    }

    /// Creates a link that accepts an offer, or else makes one. While `events` is full, the link stops
    /// receiving. Must be called within a tokio runtime.
    #[must_use]
    pub fn open(
        &self,
        id: LinkId,
        offer: Option<String>,
        events: mpsc::Sender<TransportEvent>,
    ) -> Link {
        let shared = Arc::new(Shared::new(self.closing.child_token()));
        let link = Link::new(id, Arc::clone(&shared), offer.is_none(), self.config.alter);
        let (config, port) = (self.config.clone(), Arc::clone(&self.port));
        self.tasks.spawn(Connection { id, offer, config, port, shared, events }.run());
        link
    }

    /// Makes new links use these STUN servers in addition to the configured ones.
    pub(crate) fn use_stun(&mut self, uris: &[String]) {
        let named = uris.iter().filter(|uri| is_stun_uri(uri)).take(MAX_STUN_SERVERS);
        self.config.stun.splice(self.configured.., named.cloned());
    }

    /// Closes every link. Returns when all tasks have ended and all sockets are closed.
    pub async fn shutdown(&self) {
        self.closing.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// Returns whether a URI has the form `stun:host[:port]`.
#[must_use]
pub fn is_stun_uri(uri: &str) -> bool {
    uri.strip_prefix("stun:").is_some_and(|rest| {
        !rest.is_empty() && rest.chars().all(|c| c.is_ascii_graphic() && c != '/' && c != '@')
    })
}
