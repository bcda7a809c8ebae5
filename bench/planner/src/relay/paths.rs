//! Applies the scenario's network to the links between relay engines.

use std::collections::BTreeMap;
use std::time::Duration;

use espalier_peer_core::PeerId;
use espalier_peer_network::Ways;

use crate::network::{Location, NetworkModel};
use crate::scenario::Network;

/// The peers' locations and the network between them.
#[derive(Debug)]
pub(crate) struct Paths {
    network_model: NetworkModel,
    network: Network,
    /// The location of each peer, with the number that decides which of its links fail.
    locations: BTreeMap<PeerId, (u32, Location)>,
}

impl Paths {
    pub(crate) fn new(network_model: NetworkModel, network: &Network) -> Self {
        Self { network_model, network: network.clone(), locations: BTreeMap::new() }
    }

    pub(crate) fn insert(&mut self, peer: PeerId, serial: u32, location: Location) {
        self.locations.insert(peer, (serial, location));
    }

    pub(crate) fn leave(&mut self, peer: PeerId) {
        self.locations.remove(&peer);
    }

    fn way(&self, one: PeerId, other: PeerId) -> Option<f64> {
        let (one, other) = (self.locations.get(&one)?, self.locations.get(&other)?);
        let connects = self.network_model.connects(*one, *other);
        connects.then(|| self.network_model.latency_ms(one.1, other.1))
    }
}

impl Ways for Paths {
    fn between(&self, one: PeerId, other: PeerId) -> Option<Duration> {
        let way = self.way(one, other)?;
        Some(millis(way + self.network.processing_ms))
    }

    fn setup(&self, one: PeerId, other: PeerId) -> Duration {
        let way = self.way(one, other).unwrap_or(0.0);
        millis(f64::from(self.network.setup_ms) + 2.0 * way)
    }

    fn to_cdn(&self, peer: PeerId) -> Duration {
        let access = self.locations.get(&peer).map_or(0, |(_, location)| location.access);
        millis(2.0 * (self.network.near_ms + f64::from(access) / 10.0))
    }
}

fn millis(time: f64) -> Duration {
    Duration::from_secs_f64(time / 1000.0)
}
