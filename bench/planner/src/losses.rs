//! Mass events: which peers disappear at once, and how the planner handles it.

use espalier_orchestrator_core::standalone::PeerSlot;
use serde::Serialize;

use super::audience::{Audience, Viewer};
use super::network::{Location, NetworkModel};
use super::scenario::{MassEventConfig, MassEventScope, Scenario};
use espalier_peer_network::mix;

/// The figures of a mass event.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct MassEvent {
    /// The number of peers that disappeared.
    pub peers: u64,
    /// How many other peers lost their parent, counted in each tree. Each needs at least one new
    /// edge.
    pub orphan_heads: u64,
    /// The number of edges that the planner changed.
    pub edges: u64,
}

/// The scenario's mass event, if it has one.
#[derive(Debug)]
pub(crate) struct MassEvents {
    loss: Option<MassEventConfig>,
    region: Option<u16>,
    providers: Vec<u16>,
    /// The fraction of viewers that leave, whatever their region.
    viewers: Option<f64>,
    lost_at: Option<u32>,
    /// The peers that have disappeared, each with its slot and its `serial`.
    pub(crate) lost: Vec<(PeerSlot, u32)>,
    pub(crate) mass: Option<MassEvent>,
}

impl MassEvents {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let network_model = NetworkModel::new(&scenario.network, &scenario.nat);
        let loss = scenario.loss;
        let of = |kind| loss.filter(|loss| loss.of == kind).map(|loss| loss.share);
        Self {
            loss,
            region: of(MassEventScope::Region).map(|share| network_model.region_of_share(share)),
            providers: of(MassEventScope::Providers)
                .map_or(Vec::new(), |share| network_model.providers_of_share(share)),
            viewers: of(MassEventScope::Viewers),
            lost_at: None,
            lost: Vec::new(),
            mass: None,
        }
    }

    pub(crate) fn at(&self, measurement_start: u32) -> u32 {
        measurement_start + self.loss.map_or(0, |loss| loss.at_seconds * 1000)
    }

    /// Returns whether the location is in the failed region or in a failed provider's network.
    fn contains(&self, location: Location) -> bool {
        self.region == Some(location.region) || self.providers.contains(&location.provider)
    }

    /// Returns whether the viewer disappears in the mass event.
    fn takes(&self, viewer: &Viewer) -> bool {
        let drawn = f64::from(u32::try_from(mix(u64::from(viewer.serial)) >> 32).unwrap_or(0));
        let among = |share| drawn < share * f64::from(u32::MAX);
        self.contains(viewer.location) || self.viewers.is_some_and(among)
    }

    /// Returns whether the location has already failed, so that no peer can join from there.
    pub(crate) fn includes(&self, location: Location, now: u32) -> bool {
        self.lost_at.is_some_and(|at| at <= now) && self.contains(location)
    }

    /// Makes the viewers disappear, and returns them, each with its slot and its `serial`.
    pub(crate) fn trigger(&mut self, audience: &mut Audience, now: u32) -> &[(PeerSlot, u32)] {
        let lost = audience.living(now).filter(|(_, viewer)| self.takes(viewer));
        self.lost = lost.map(|(slot, viewer)| (slot, viewer.serial)).collect();
        self.lost_at = Some(now);
        for (slot, _) in &self.lost {
            audience.viewer_mut(*slot).leaves_at = now;
        }
        &self.lost
    }
}
