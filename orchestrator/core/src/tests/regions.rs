//! A peer that was placed before its region was known moves to its region when it becomes known.

use PeerRole::{Consumer, Contributor};

use super::world::*;
use crate::*;

const MBIT: u64 = 1_000_000;

/// The hundreds digit of a peer's id is its region. From 900 on the region is unknown.
fn by_hundreds(id: u64) -> PeerProfile {
    at(u16::try_from(id / 100 % 9).unwrap(), false)
}

fn at(region: u16, measured: bool) -> PeerProfile {
    PeerProfile {
        locality: Locality { region, measured, ..Locality::default() },
        ..PeerProfile::default()
    }
}

/// Makes a root and free slots in each of two regions, and a newcomer whose region is unknown.
fn world(privacy: Privacy) -> World {
    let mut world = World::new(PolicyDraft {
        target_roots: Some(2),
        privacy: Some(privacy),
        ..PolicyDraft::default()
    });
    world.profile = by_hundreds;
    for id in [100, 200] {
        world.join(id, Contributor, 20 * MBIT);
        world.run(5);
    }
    world.join(900, Contributor, 2 * MBIT);
    world.run(5);
    world
}

fn measured(world: &mut World, region: u16) {
    world.event(CellEvent::ProfileChanged { peer: peer(900), profile: at(region, true) });
    world.run(5);
}

#[test]
fn a_peer_moves_to_a_parent_in_its_region_once_the_region_is_measured() {
    let mut world = world(Privacy::Any);
    for region in [1, 2, 1] {
        measured(&mut world, region);
        let parent = Source::Peer(peer(u64::from(region) * 100));
        assert_eq!(world.row(900).source, Some(parent));
    }
    measured(&mut world, 3);
    let parent = Source::Peer(peer(100));
    assert_eq!(world.row(900).source, Some(parent), "nobody is there");
}

fn parents(world: &World) -> Vec<Option<Source>> {
    let rows = world.engine.topology();
    rows.into_iter().map(|row| row.source).collect()
}

#[test]
fn a_changed_privacy_policy_applies_to_existing_neighbours() {
    let mut world = world(Privacy::Any);
    for id in [101, 102, 201, 202] {
        world.join(id, Contributor, 20 * MBIT);
    }
    world.run(5);
    let mut allow = |privacy| {
        let draft = PolicyDraft { privacy: Some(privacy), ..PolicyDraft::default() };
        let policy = with_known_uploads(&draft);
        world.event(CellEvent::PolicyChanged { policy });
        world.run(30);
        parents(&world)
    };
    let one_root = allow(Privacy::Any);
    assert_eq!(one_root.iter().filter(|from| **from == CDN).count(), 1);
    let by_region = allow(Privacy::SameRegion);
    assert_eq!(by_region.iter().filter(|from| **from == CDN).count(), 3);
    let by_relays = allow(Privacy::RelayOnly);
    assert!(by_relays.iter().all(|from| *from == CDN), "there is none");
}

#[test]
fn a_peer_that_switches_to_battery_loses_its_children() {
    let mut world = world(Privacy::Any);
    let serves = |world: &World| !world.row(100).children.is_empty();
    world.join(101, Contributor, 0);
    world.run(5);
    assert!(serves(&world));
    let profile = PeerProfile { on_battery: true, ..by_hundreds(100) };
    let peer = peer(100);
    world.event(CellEvent::ProfileChanged { peer, profile });
    assert!(!serves(&world));
}

#[test]
fn a_parent_at_the_same_provider_is_preferred_to_an_equal_one() {
    let mut world = World::new(PolicyDraft { target_roots: Some(4), ..PolicyDraft::default() });
    world.profile = |id| PeerProfile {
        locality: Locality { asn: u32::try_from(id / 100).unwrap(), ..Locality::default() },
        ..PeerProfile::default()
    };
    for id in [100, 200, 300, 400] {
        world.join(id, Contributor, 4 * 2 * MBIT);
    }
    world.run(5);
    for id in [410, 310, 210, 110] {
        world.join(id, Consumer, 0);
        let own = Source::Peer(peer(id / 100 * 100));
        assert_eq!(world.row(id).source, Some(own));
        world.leave(id);
    }
}

#[test]
fn a_peer_without_a_parent_in_its_site_gets_one_in_the_region_around_it() {
    let mut world = World::new(PolicyDraft { target_roots: Some(3), ..PolicyDraft::default() });
    // The hundreds digit selects a site or homes: 1 is a site and 3 the homes around it, 4 is a
    // distant site and 2 the homes around that. The homes and the distant site join first.
    world.profile = |id| PeerProfile {
        locality: match id / 100 {
            1 => Locality { site: 1, region: 8, ..Locality::default() },
            2 => Locality { region: 9, ..Locality::default() },
            3 => Locality { region: 8, ..Locality::default() },
            _ => Locality { site: 4, region: 9, ..Locality::default() },
        },
        ..PeerProfile::default()
    };
    for id in [200, 400, 300] {
        world.join(id, Contributor, 20 * MBIT);
        world.run(5);
    }
    for (id, parent) in [(101, 300), (401, 400), (201, 200), (102, 300)] {
        world.join(id, Consumer, 0);
        assert_eq!(world.row(id).source, Some(Source::Peer(peer(parent))), "{id}");
    }
}

#[test]
fn a_measured_region_does_not_count_for_privacy() {
    let mut world = world(Privacy::SameRegion);
    measured(&mut world, 1);
    assert_eq!(world.row(900).source, Some(Source::Cdn));
}

#[test]
fn viewers_of_a_site_serve_only_each_other() {
    let mut world =
        World::new(PolicyDraft { privacy: Some(Privacy::SameSite), ..PolicyDraft::default() });
    // The hundreds digit selects one of two sites, or viewers at home.
    world.profile = |id| PeerProfile {
        locality: Locality {
            site: [0, 1, 2, 0][usize::try_from(id / 100).unwrap()],
            region: 8,
            ..Locality::default()
        },
        ..PeerProfile::default()
    };
    for id in [100, 200, 300, 101, 201, 301, 102, 202, 302] {
        world.join(id, Contributor, 20 * MBIT);
        world.run(5);
    }
    for row in world.engine.topology() {
        let (id, site) = (row.peer.0, row.peer.0 / 100);
        match row.source {
            Some(Source::Peer(parent)) => assert_eq!((parent.0 / 100, site < 3), (site, true)),
            from => assert!(from == CDN && (site == 3 || id % 100 == 0), "{id}: {from:?}"),
        }
    }
}

#[test]
fn if_only_relays_may_serve_viewers_are_below_relays_or_the_cdn() {
    let mut world =
        World::new(PolicyDraft { privacy: Some(Privacy::RelayOnly), ..PolicyDraft::default() });
    world.join(1, PeerRole::Relay, 6 * MBIT);
    world.run(5);
    for id in 2..=6 {
        world.join(id, Contributor, 20 * MBIT);
        world.run(5);
    }
    let from: Vec<_> = (2..=6).map(|id| world.row(id).source).collect();
    let relay = Some(Source::Peer(peer(1)));
    assert_eq!(from, [relay, relay, relay, CDN, CDN], "it has room for three");
}
