//! The paths between peers.

use std::collections::BTreeMap;
use std::time::Duration;

use espalier_peer_core::PeerId;

use crate::audience::Visit;
use crate::network::MS;

/// Defines which peers can connect to each other, and the latencies of the network.
#[derive(Debug)]
pub struct Ways {
    /// The latency between two peers of an ideal network, in one direction.
    pub latency: Duration,
    /// The viewers of an audience, with their connections and NATs. An ideal network has none.
    pub(crate) visits: BTreeMap<PeerId, Visit>,
}

impl Ways {
    /// Returns the latency between two peers in one direction; `None` if they cannot open a link.
    pub(crate) fn between(&self, one: PeerId, other: PeerId) -> Option<Duration> {
        self.visits.get(&one).map_or(Some(self.latency), |one| one.latency_to(&self.visits[&other]))
    }

    /// Returns how long a link takes to open after both peers have requested it.
    pub(crate) fn setup(&self, one: PeerId, other: PeerId) -> Duration {
        let Some(one) = self.visits.get(&one) else { return 150 * MS };
        // The offer and the answer pass the node.
        (one.line.delay + self.visits[&other].line.delay) * 2 + 20 * MS
    }
}
