//! The network between peers: regions, providers, access lines and NATs.
//!
//! Regions form a ring, and the latency between two regions grows with their distance on it. The
//! NAT classes of two peers decide whether they can connect. A few pairs with compatible classes
//! fail as well; these are always the same pairs.

use espalier_orchestrator_core::NatClass;

use super::audience::nat_index;
use super::distribution::{truncate, unit};
use super::scenario::{Nat, Network};
use espalier_peer_network::{SimRng, mix};

/// Added to the hashed value, so that the draws for pairs of sides are independent of those for
/// pairs of peers.
const SIDES: u64 = 0x5eed_0000_0000_0000;

/// A peer's location in the network, and its NAT class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Location {
    pub(crate) region: u16,
    /// Its provider. Providers are numbered across all regions.
    pub(crate) provider: u16,
    /// The one-way latency of its access line, in tenths of a millisecond.
    pub(crate) access: u16,
    pub(crate) nat: NatClass,
}

/// Draws the peers' locations, and computes their latencies and which of them can connect.
#[derive(Debug, Clone)]
pub(crate) struct NetworkModel {
    network: Network,
    nat: Nat,
    /// The cumulative shares of the NAT classes except the open one.
    nat_classes: Vec<f64>,
    /// The cumulative share of each region in the audience.
    regions: Vec<f64>,
    /// The cumulative share of each provider in its region.
    providers: Vec<f64>,
}

impl NetworkModel {
    pub(crate) fn new(network: &Network, nat: &Nat) -> Self {
        Self {
            network: network.clone(),
            nat: nat.clone(),
            nat_classes: sums([nat.symmetric, nat.port_restricted, nat.no_udp].into_iter()),
            regions: zipf(network.regions),
            providers: zipf(network.providers),
        }
    }

    /// Draws a peer's location and NAT class.
    pub(crate) fn draw(&self, rng: &mut SimRng) -> Location {
        let region = index_of(&self.regions, unit(rng));
        let provider = index_of(&self.providers, unit(rng));
        let access = self.network.access_ms.shape.draw(rng) * 10.0;
        Location {
            region,
            provider: region * self.network.providers + provider,
            access: u16::try_from(truncate(access.min(2_000.0).round())).unwrap_or(2_000),
            nat: self.draw_nat(rng),
        }
    }

    fn draw_nat(&self, rng: &mut SimRng) -> NatClass {
        if self.nat_classes[2] <= 0.0 {
            return NatClass::Open;
        }
        let at = unit(rng);
        match self.nat_classes.partition_point(|sum| *sum <= at) {
            0 => NatClass::Symmetric,
            1 => NatClass::PortRestricted,
            2 => NatClass::NoUdp,
            _ => NatClass::Open,
        }
    }

    /// Returns the one-way latency between two peers, in milliseconds.
    pub(crate) fn latency_ms(&self, from: Location, to: Location) -> f64 {
        let access = f64::from(from.access) + f64::from(to.access);
        self.between_ms(from.region, to.region) + access / 10.0
    }

    /// Returns the one-way latency between two regions, in milliseconds.
    fn between_ms(&self, one: u16, other: u16) -> f64 {
        let Network { near_ms, far_ms, .. } = self.network;
        let apart = one.abs_diff(other);
        let apart = apart.min(self.network.regions - apart);
        let half = f64::from((self.network.regions / 2).max(1));
        near_ms + (far_ms - near_ms) * f64::from(apart) / half
    }

    /// Returns whether two peers can connect. Each is given by its `turn` and its location.
    pub(crate) fn connects(&self, one: (u32, Location), other: (u32, Location)) -> bool {
        let pair = (one.0.min(other.0), one.0.max(other.0));
        let drawn = mix(u64::from(pair.0) << 32 | u64::from(pair.1)) % 1000;
        let fails = drawn < u64::from(self.nat.failing_permille);
        !fails && self.lets_through(one.1, other.1)
    }

    /// Returns whether only peers with compatible NAT classes can connect.
    pub(crate) fn classes_hold(&self) -> bool {
        self.nat.opened_permille == 0
    }

    /// Returns whether the two NATs allow a connection. A scenario can define exceptions to what
    /// their classes promise.
    fn lets_through(&self, one: Location, other: Location) -> bool {
        let side =
            |location: Location| 4 * u64::from(location.provider) + nat_index(location.nat) as u64;
        let sides = (side(one).min(side(other)), side(one).max(side(other)));
        let drawn = || mix((sides.0 << 32 | sides.1).wrapping_add(SIDES)) % 1000;
        match could_connect(one.nat, other.nat) {
            true => self.nat.closed_permille == 0 || drawn() >= self.nat.closed_permille.into(),
            false if [one.nat, other.nat].contains(&NatClass::NoUdp) => false,
            false => self.nat.opened_permille > 0 && drawn() < self.nat.opened_permille.into(),
        }
    }

    /// Returns the region whose share of the audience is closest to `share`.
    pub(crate) fn region_of_share(&self, share: f64) -> u16 {
        closest(&self.regions, share)
    }

    /// Returns one provider of each region, all of the same rank, which together have about this
    /// share of the audience.
    pub(crate) fn providers_of_share(&self, share: f64) -> Vec<u16> {
        let rank = closest(&self.providers, share);
        let all = 0..self.network.regions;
        all.map(|region| region * self.network.providers + rank).collect()
    }
}

/// Returns whether peers with these NAT classes can connect without a TURN relay.
pub(crate) fn could_connect(one: NatClass, other: NatClass) -> bool {
    use NatClass::{NoUdp, Open, PortRestricted, Symmetric, Unknown};
    match (one, other) {
        (NoUdp, _) | (_, NoUdp) => false,
        (Open | Unknown, _) | (_, Open | Unknown) => true,
        (PortRestricted, PortRestricted) => true,
        (Symmetric, PortRestricted | Symmetric) | (PortRestricted, Symmetric) => false,
    }
}

/// Returns the cumulative distribution of Zipf's law with exponent 1.
fn zipf(count: u16) -> Vec<f64> {
    let all: f64 = (1..=count).map(|rank| 1.0 / f64::from(rank)).sum();
    sums((1..=count).map(|rank| 1.0 / f64::from(rank) / all))
}

/// Returns the sum of the parts up to each one.
pub(crate) fn sums(parts: impl Iterator<Item = f64>) -> Vec<f64> {
    let add = |sum: &mut f64, part: f64| {
        *sum += part;
        Some(*sum)
    };
    parts.scan(0.0, add).collect()
}

/// Returns the index of the part that is closest to `share`. `sums` are the cumulative shares.
fn closest(sums: &[f64], share: f64) -> u16 {
    let before = core::iter::once(&0.0).chain(sums);
    let apart = sums.iter().zip(before).map(|(sum, before)| (sum - before - share).abs());
    let best = (0..).zip(apart).min_by(|one, other| one.1.total_cmp(&other.1));
    best.map_or(0, |(index, _)| index)
}

fn index_of(sums: &[f64], at: f64) -> u16 {
    let index = sums.partition_point(|sum| *sum < at).min(sums.len() - 1);
    u16::try_from(index).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scenario;

    fn network_model() -> NetworkModel {
        let scenario = Scenario::load("nat-hostile").unwrap();
        NetworkModel::new(&scenario.network, &scenario.nat)
    }

    #[test]
    fn regions_have_their_parts_and_the_far_ones_are_far() {
        let network_model = network_model();
        let mut rng = SimRng::new(1);
        let draws = 100_000;
        let spots: Vec<_> = (0..draws).map(|_| network_model.draw(&mut rng)).collect();
        let first = spots.iter().filter(|location| location.region == 0).count();
        assert_eq!(network_model.region_of_share(1.0), 0);
        assert!((first as f64 / f64::from(draws) - network_model.regions[0]).abs() < 0.01);
        let at = |region| Location { region, ..Location::default() };
        assert!((network_model.latency_ms(at(0), at(0)) - 12.0).abs() < 1e-9);
        assert!((network_model.latency_ms(at(0), at(8)) - 120.0).abs() < 1e-9);
        assert!(
            (network_model.latency_ms(at(15), at(0)) - network_model.latency_ms(at(0), at(1)))
                .abs()
                < 1e-9
        );
    }

    #[test]
    fn a_pair_can_connect_in_both_directions() {
        use NatClass::{NoUdp, Open, PortRestricted, Symmetric};
        for one in [Open, PortRestricted, Symmetric, NoUdp] {
            for other in [Open, PortRestricted, Symmetric, NoUdp] {
                assert_eq!(could_connect(one, other), could_connect(other, one));
            }
        }
        assert!(!could_connect(Symmetric, Symmetric));
        assert!(!could_connect(PortRestricted, Symmetric));
        assert!(could_connect(Open, Symmetric));
        assert!(!could_connect(Open, NoUdp));
    }

    #[test]
    fn providers_of_a_share_are_one_in_each_region() {
        let network_model = network_model();
        let providers = network_model.providers_of_share(0.15);
        assert_eq!(providers.len(), 16);
        let mut rng = SimRng::new(2);
        let hit =
            (0..50_000).filter(|_| providers.contains(&network_model.draw(&mut rng).provider));
        let part = hit.count() as f64 / 50_000.0;
        assert!((0.1..0.2).contains(&part), "{part}");
    }
}
