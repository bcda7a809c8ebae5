//! How a peer's location follows from its address.

use std::sync::Arc;

use espalier_orchestrator_core::region_from;

use super::*;
use crate::config::geo::tests::{Value, database};

fn rule(subnet: &str, site: u32, region: &str) -> SiteRule {
    SiteRule { subnet: subnet.parse().unwrap(), site, region: region_from(region).unwrap() }
}

fn ip(text: &str) -> Option<IpAddr> {
    Some(text.parse().unwrap())
}

fn locator() -> Locator {
    let iso = Value::Text("DE");
    let country = Value::Map(vec![("country", Value::Map(vec![("iso_code", iso)]))]);
    let system = Value::Map(vec![("autonomous_system_number", Value::Number(64_496))]);
    let config = LocalityConfig {
        sites: SiteTable::new(&[rule("203.0.113.0/24", 1, "FR"), rule("2001:db8:5::/48", 5, "")]),
        proxies: vec!["10.0.0.0/8".parse().unwrap(), "::1/128".parse().unwrap()],
        countries: Some(Arc::new(database("203.0.112.0/20", &country))),
        systems: Some(Arc::new(database("203.0.112.0/20", &system))),
        region: 0,
    };
    Locator::new(config, [7; 32])
}

#[test]
fn the_location_comes_from_the_policy_then_the_node_then_the_database() {
    let policy = [rule("203.0.113.128/25", 2, ""), rule("198.51.100.0/24", 3, "1000")];
    let locator = locator();
    for (address, site, region, asn) in [
        // The site comes from the policy, the region from the node's configuration.
        ("203.0.113.200", 2, "FR", 64_496),
        ("203.0.113.5", 1, "FR", 64_496),
        ("203.0.112.5", 0, "DE", 64_496),
        ("198.51.100.1", 3, "1000", 0),
        ("::ffff:198.51.100.1", 3, "1000", 0),
        ("192.0.2.1", 0, "", 0),
        ("2001:db8:5::9", 5, "", 0),
    ] {
        let found = locator.locate(ip(address), &policy);
        assert_eq!(found.site, site, "{address}");
        assert_eq!(found.region, region_from(region).unwrap(), "{address}");
        assert_eq!(found.asn, asn, "{address}");
    }
    assert_eq!(locator.locate(None, &policy), Locality::default());
}

#[test]
fn a_peer_that_comes_over_ipv6_is_known_to_have_it() {
    let has_ipv6 = |address| locator().locate(ip(address), &[]).has_ipv6();
    assert_eq!(
        ["2001:db8::1", "192.0.2.1", "::ffff:192.0.2.1"].map(has_ipv6),
        [true, false, false]
    );
}

#[test]
fn a_lan_is_a_keyed_hash_of_an_address_or_an_ipv6_network() {
    let locator = locator();
    let lan = |address| locator.locate(ip(address), &[]).lan;
    assert_eq!(lan("192.0.2.1"), lan("::ffff:192.0.2.1"));
    assert_ne!(lan("192.0.2.1"), lan("192.0.2.2"));
    assert_eq!(lan("2001:db8:1:2::1"), lan("2001:db8:1:2:ffff::2"));
    assert_ne!(lan("2001:db8:1:2::1"), lan("2001:db8:1:3::1"));
    let other = Locator::new(LocalityConfig::default(), [8; 32]);
    assert_ne!(lan("192.0.2.1"), other.locate(ip("192.0.2.1"), &[]).lan);
}

#[test]
fn only_trusted_proxies_can_name_the_client() {
    let locator = locator();
    let client = |connection: &str, forwarded: &[&str]| {
        let found = locator.client(ip(connection), forwarded);
        found.map(|address| address.to_string())
    };
    for (connection, forwarded, expected) in [
        ("192.0.2.1", &["198.51.100.9"][..], Some("192.0.2.1")),
        ("::ffff:192.0.2.1", &[], Some("192.0.2.1")),
        ("10.1.2.3", &[], None),
        ("10.1.2.3", &["198.51.100.9"], Some("198.51.100.9")),
        // The client's own, possibly forged entry comes first. Another trusted proxy may come
        // last.
        ("10.1.2.3", &["6.6.6.6, 198.51.100.9, 10.0.0.7"], Some("198.51.100.9")),
        ("10.1.2.3", &["6.6.6.6", "2001:db8::1"], Some("2001:db8::1")),
        ("10.1.2.3", &["198.51.100.9, unknown"], None),
        ("10.1.2.3", &["198.51.100.9:4711, 10.0.0.7:80"], Some("198.51.100.9")),
        ("10.1.2.3", &["[2001:db8::1]:4711, [::1]"], Some("2001:db8::1")),
        ("::1", &["10.0.0.7"], None),
    ] {
        let found = client(connection, forwarded);
        assert_eq!(found.as_deref(), expected, "{connection} {forwarded:?}");
    }
    assert_eq!(locator.client(None, &["192.0.2.1"]), None);
}
