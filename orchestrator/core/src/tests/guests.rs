//! Viewers without a token, whose words and deeds count for their network.

use std::collections::BTreeSet;

use PeerRole::{Consumer, Contributor, Relay};

use super::world::*;
use crate::*;

const MBIT: u64 = 1_000_000;
/// Peer 1 has a token. The peers from this id on are all in one network, and the others each in its own.
const CROWD: u64 = 1_000;

fn public() -> World {
    let mut world = default_world();
    world.is_guest = |id| id > 1;
    world.profile = |id| PeerProfile {
        nat: NatClass::Open,
        locality: Locality { lan: id.min(CROWD), ..Locality::default() },
        ..PeerProfile::default()
    };
    world
}

fn parent(world: &World, id: u64) -> Option<u64> {
    match world.row(id).source? {
        Source::Peer(parent) => Some(parent.0),
        Source::Cdn => None,
    }
}

/// Lets time pass, in which everybody reports that the whole stream comes from peers.
fn watch(world: &mut World, seconds: u64) {
    for _ in 0..seconds / 5 {
        world.run(5);
        let report =
            PeerReport { bytes_from_peers: world.now.as_secs() * 200_000, ..PeerReport::default() };
        for peer in world.actors.keys() {
            world.engine.handle(CellEvent::Report { peer: *peer, report }, world.now);
        }
    }
}

#[test]
fn guests_quarantine_nobody_however_many_accuse() {
    let mut world = public();
    world.join(1, Relay, 1_000 * MBIT);
    for id in (2..=20).chain(CROWD..CROWD + 20) {
        world.join(id, Consumer, 0);
    }
    for id in (2..=10).chain(CROWD..CROWD + 20) {
        world.report_link(id, 1, LinkState::Corrupt);
        assert_ne!(parent(&world, id), Some(1));
    }
    world.run(10);
    assert!(world.engine.suspects().iter().all(|it| !it.quarantined));
    assert!((11..=20).all(|id| parent(&world, id) == Some(1)));
}

#[test]
fn a_guest_earns_children_by_deliveries() {
    let mut world = public();
    world.join(2, Contributor, 1_000 * MBIT);
    world.follows_assignments = false;
    (3..=20).for_each(|id| world.join(id, Consumer, 0));
    let first = world.row(2).children;
    assert_eq!(first.len(), 2);
    world.follows_assignments = true;
    (3..=20).for_each(|id| world.flow(peer(id)));
    world.run(10);
    assert_eq!(world.row(2).children, first, "a first chunk proves nothing");
    for bytes in [0, 100_000_000] {
        let report =
            PeerReport { bytes_from_peers: bytes, bytes_pulled: bytes, ..PeerReport::default() };
        first.iter().for_each(|it| world.event(CellEvent::Report { peer: *it, report }));
        world.run(5);
    }
    assert_eq!(world.row(2).children, first, "neither do chunks from other neighbours");
    world.detach(2);
    world.attach(2);
    world.join(21, Consumer, 0);
    assert_eq!(world.row(2).children, first, "neither does a new session");
    watch(&mut world, 120);
    assert!(world.row(2).children.len() >= 8, "{:?}", world.row(2));
}

#[test]
fn a_network_that_delivers_nothing_gets_no_children_under_new_ids() {
    let mut world = public();
    world.follows_assignments = false;
    (2..=40).for_each(|id| world.join(id, Consumer, 0));
    let mut victims = BTreeSet::new();
    for id in CROWD..CROWD + 20 {
        world.join(id, Contributor, 1_000 * MBIT);
        for _ in 0..5 {
            let roots = Vec::from_iter(world.roots());
            roots.into_iter().for_each(|it| world.flow(it));
            world.run(1);
            for child in world.row(id).children {
                victims.insert(child);
                world.report_link(child.0, id, LinkState::Failed);
            }
        }
        world.leave(id);
    }
    assert_eq!(victims.len(), 2);
}

#[test]
fn a_network_learns_at_most_32_addresses_in_ten_minutes() {
    let mut world = public();
    (2..=100).for_each(|id| world.join_quietly(id, Contributor, 20 * MBIT));
    watch(&mut world, 30);
    world.sent.clear();
    // Its links work, so it looks honest. It only reloads the page.
    for id in CROWD..CROWD + 20 {
        world.join(id, Contributor, 1_000 * MBIT);
        watch(&mut world, 25);
        world.leave(id);
        // The audience changes, so there are always new viewers to meet.
        for other in (0..4).map(|it| 2 + (id - CROWD) * 4 + it) {
            world.leave_quietly(other);
            world.join_quietly(other + 200, Contributor, 20 * MBIT);
        }
    }
    let told = world.sent.iter().filter(|(to, _)| to.0 >= CROWD);
    let learned: BTreeSet<_> = told.flat_map(|(_, it)| it.neighbours()).collect();
    assert!((10..=32).contains(&learned.len()), "{}", learned.len());
}

#[test]
fn a_school_shares_one_copy() {
    let mut world = public();
    (CROWD..CROWD + 300).for_each(|id| world.join_quietly(id, Contributor, 20 * MBIT));
    world.run(20);
    assert_eq!(world.roots().len(), 1);
    assert!(world.alarms.contains(&Alarm::GuestLimit(GuestLimit::Linked)));
}

#[test]
fn a_guest_that_reconnects_under_new_ids_counts_once() {
    let mut world = public();
    for id in CROWD..CROWD + 50 {
        world.join(id, Contributor, 20 * MBIT);
        world.kill(id);
    }
    assert_eq!(world.engine.topology().len(), 1);
}

#[test]
fn figures_count_only_as_far_as_they_are_possible() {
    let mut world = public();
    let usual = PeerReport { bytes_from_cdn: 1_000_000, stalls: 1, ..PeerReport::default() };
    let absurd = [
        PeerReport { bytes_from_cdn: u64::MAX, ..usual },
        PeerReport { bytes_from_peers: 1 << 40, ..usual },
        PeerReport { stalls: u32::MAX, ..usual },
        PeerReport { origin_mismatches: u32::MAX, ..usual },
    ];
    world.join(2, Contributor, 20 * MBIT);
    for report in absurd.into_iter().chain([usual]) {
        world.event(CellEvent::Report { peer: peer(2), report });
    }
    let Audience { bytes_from_cdn, bytes_from_peers, stalls, origin_mismatches, .. } =
        world.engine.audience(world.now);
    assert_eq!((bytes_from_cdn, bytes_from_peers, stalls, origin_mismatches), (1_000_000, 0, 1, 0));
}
