//! The paths between peers and to the CDN.

use std::time::Duration;

use espalier_peer_core::PeerId;

/// Defines which peers can connect to each other, and the latencies of the network.
pub trait Ways {
    /// Returns the latency between two peers in one direction; `None` if they cannot open a link.
    fn between(&self, one: PeerId, other: PeerId) -> Option<Duration>;

    /// Returns how long a link takes to open after both peers have requested it.
    fn setup(&self, one: PeerId, other: PeerId) -> Duration;

    /// Returns the time from a request to the CDN until the first byte of the answer.
    fn to_cdn(&self, peer: PeerId) -> Duration;
}

/// Paths with the same latency between all peers.
#[derive(Debug, Clone, Copy)]
pub struct Near {
    /// The latency between two peers in one direction.
    pub latency: Duration,
}

impl Default for Near {
    fn default() -> Self {
        Self { latency: Duration::from_millis(5) }
    }
}

impl Ways for Near {
    fn between(&self, _: PeerId, _: PeerId) -> Option<Duration> {
        Some(self.latency)
    }

    fn setup(&self, _: PeerId, _: PeerId) -> Duration {
        Duration::from_millis(150)
    }

    fn to_cdn(&self, _: PeerId) -> Duration {
        Duration::from_millis(20)
    }
}
