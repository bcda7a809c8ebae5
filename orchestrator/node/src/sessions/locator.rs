//! Finds a peer's location by its address.
//!
//! The location is derived from the address that the gateway sees. It contains only ids, so that
//! nothing behind the gateway learns the address. The subnets of the channel's policy take
//! precedence over those of the node's configuration, and within each the smallest subnet wins. If
//! neither gives a region, the region is the country from the database. An unknown location is 0.
//! If the peer then answers so fast that it must be near, it gets the node's region
//! (`round_trip.rs`).
//!
//! Limits: no other service is queried, so a peer behind a proxy that does not report the client's
//! address has no location. A peer that moves to another network gets its new location when it
//! attaches again.

use std::net::{IpAddr, SocketAddr};

use espalier_orchestrator_core::{Locality, SiteRule, SiteTable};
use hmac::Mac as _;

use crate::config::LocalityConfig;
use crate::secret;

/// Separates the hashes of addresses from other uses of the key.
const LABEL: &[u8] = b"espalier.lan.v1\0";

/// Looks up the locations of addresses.
pub struct Locator {
    config: LocalityConfig,
    key: [u8; 32],
}

impl Locator {
    /// Creates a locator. All nodes of the cluster must use the same key, because they must give
    /// peers behind one public address the same id.
    pub fn new(config: LocalityConfig, key: [u8; 32]) -> Self {
        if config.countries.as_ref().is_some_and(|database| !database.has_countries()) {
            tracing::warn!(
                "`locality.country_database` has no countries in a known layout: use a file such as GeoLite2-Country"
            );
        }
        if config.systems.as_ref().is_some_and(|database| !database.has_systems()) {
            tracing::warn!(
                "`locality.asn_database` has no providers in a known layout: use a file such as GeoLite2-ASN"
            );
        }
        Self { config, key }
    }

    /// Returns the peer's own address: the address of its connection or, if that is one of the
    /// configured proxies, the client address that the trusted proxies report.
    pub fn client(&self, connection: Option<IpAddr>, forwarded: &[&str]) -> Option<IpAddr> {
        let seen = connection?.to_canonical();
        if !self.is_proxy(seen) {
            return Some(seen);
        }
        // Each proxy appends the address that called it. Only what trusted proxies appended can be
        // used, because a client may have written the entries before that.
        let mut hops = forwarded
            .iter()
            .rev()
            .flat_map(|line| line.rsplit(','))
            .map(address_in)
            .map(|hop| hop.map(|address| address.to_canonical()));
        hops.find(|hop| !hop.is_some_and(|address| self.is_proxy(address)))?
    }

    fn is_proxy(&self, address: IpAddr) -> bool {
        let mut proxies = self.config.proxies.iter();
        proxies.any(|subnet| subnet.contains(&address))
    }

    /// Returns the location of an address, from the channel's subnets and then the node's.
    pub fn locate(&self, client: Option<IpAddr>, sites: &[SiteRule]) -> Locality {
        let Some(client) = client.map(|address| address.to_canonical()) else {
            return Locality::default();
        };
        let rules =
            [SiteTable::new(sites).find(client).copied(), self.own(client)].into_iter().flatten();
        let region = rules.clone().map(|rule| rule.region).find(|region| *region != 0);
        Locality {
            lan: self.lan(client),
            site: rules.clone().next().map_or(0, |rule| rule.site),
            asn: self.config.systems.as_ref().map_or(0, |database| database.system(client)),
            region: region.unwrap_or_else(|| self.country(client)),
            measured: false,
        }
    }

    /// Returns the node's region. Peers that answer fast are assumed to be in it.
    pub fn region(&self) -> u16 {
        self.config.region
    }

    fn own(&self, client: IpAddr) -> Option<SiteRule> {
        self.config.sites.find(client).copied()
    }

    /// Returns the country of an address in the database; 0 if it has none.
    pub fn country(&self, client: IpAddr) -> u16 {
        let countries = self.config.countries.as_ref();
        countries.map_or(0, |database| database.country(client))
    }

    /// Returns a keyed hash of the address. Without the key it cannot be reversed, even though
    /// there are few IPv4 addresses. All peers behind one IPv4 address, or in one IPv6 /64, get the
    /// same hash, and those in one /56 the same [`Locality::network`]. It is never 0.
    fn lan(&self, client: IpAddr) -> u64 {
        let hash = |bytes: &[u8]| {
            let hash = secret::mac(&self.key, &[LABEL, bytes]).finalize().into_bytes();
            u64::from_le_bytes(hash.first_chunk().copied().unwrap_or_default())
        };
        match client {
            IpAddr::V4(address) => hash(&address.octets()).max(1),
            IpAddr::V6(address) => {
                let octets = address.octets();
                Locality::ipv6_lan(hash(&octets[..7]) ^ u64::from(octets[7]) << 16)
            }
        }
    }
}

/// Parses an entry of `x-forwarded-for`. Some proxies add a port or brackets.
fn address_in(hop: &str) -> Option<IpAddr> {
    let hop = hop.trim_matches([' ', '\t', '"']);
    hop.trim_matches(['[', ']'])
        .parse()
        .or_else(|_| hop.parse().map(|address: SocketAddr| address.ip()))
        .ok()
}

#[cfg(test)]
mod tests;
