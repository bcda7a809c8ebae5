//! What is learned about pairs of NATs, and its effect on the trees.

use std::collections::BTreeSet;

use PeerRole::{Consumer, Contributor};

use super::world::*;
use crate::*;

const MBIT: u64 = 1_000_000;

/// Modulo 1000, ids below 100 are open, ids from 100 on are behind port-restricted NATs, and ids
/// from 200 on behind symmetric ones. The id without its last two digits determines the network.
fn by_hundreds(id: u64) -> PeerProfile {
    let nat = match id % 1000 {
        0..100 => NatClass::Open,
        100..200 => NatClass::PortRestricted,
        _ => NatClass::Symmetric,
    };
    let asn = u32::try_from(id / 100).unwrap() + 1;
    PeerProfile { nat, locality: Locality { asn, ..Locality::default() }, ..PeerProfile::default() }
}

fn parent_of(world: &World, id: u64) -> Option<u64> {
    match world.row(id).source {
        Some(Source::Peer(parent)) => Some(parent.0),
        Some(Source::Cdn) | None => None,
    }
}

/// Reports the link of each peer to its parent as failed, until the peer has no parent any more.
fn fail_all(world: &mut World, ids: impl Iterator<Item = u64>) {
    for id in ids {
        while let Some(parent) = parent_of(world, id) {
            world.report_link(id, parent, LinkState::Failed);
        }
    }
}

fn world(roots: u32) -> World {
    let mut world = World::new(PolicyDraft { target_roots: Some(roots), ..PolicyDraft::default() });
    world.profile = by_hundreds;
    world
}

#[test]
fn links_between_two_networks_are_not_planned_after_repeated_failures() {
    let mut world = world(14);
    for id in 1..=14 {
        world.join(id, Contributor, 2 * MBIT);
    }
    for id in 101..=114 {
        world.join(id, Consumer, 0);
        fail_all(&mut world, id..=id);
    }
    world.join(115, Consumer, 0);
    assert_eq!(parent_of(&world, 115), None);
    world.join(1101, Consumer, 0);
    assert!(parent_of(&world, 1101).is_some(), "another network");
    // Another owner has this from the records, to which it is written once a minute.
    world.run(61);
    world.fail_over();
    for id in 1..=14 {
        world.attach(id);
    }
    world.join(116, Consumer, 0);
    assert_eq!(parent_of(&world, 116), None);
    world.join(1102, Consumer, 0);
    assert!(parent_of(&world, 1102).is_some());
}

#[test]
fn one_unreachable_parent_does_not_close_its_network() {
    let mut world = world(1);
    world.join(1, Contributor, 40 * MBIT);
    for id in 101..=140 {
        world.join(id, Consumer, 0);
        fail_all(&mut world, id..=id);
    }
    world.join(141, Consumer, 0);
    assert_eq!(parent_of(&world, 141), Some(1));
}

/// Makes restricted peers with free slots, and symmetric peers that none of them can serve
/// according to their classes.
fn refused(links_work: bool) -> World {
    let mut world = world(1);
    for id in 101..=108 {
        world.join(id, Contributor, 4 * MBIT);
    }
    world.run(20);
    world.follows_assignments = links_work;
    for id in 201..=206 {
        world.join(id, Consumer, 0);
    }
    world.run(8);
    let tried = (201..=206).filter(|id| parent_of(&world, *id).is_some());
    assert_eq!(tried.count(), 1, "one of them tries first");
    world
}

#[test]
fn a_peer_without_a_parent_tries_a_refused_link_and_others_follow_if_it_works() {
    let mut world = refused(true);
    let mut up = BTreeSet::new();
    for _ in 0..90 {
        world.run(1);
        for id in 201..=206 {
            if let Some(parent) = parent_of(&world, id).filter(|_| up.insert(id)) {
                world.report_link(id, parent, LinkState::Up);
            }
        }
    }
    assert_eq!(up.len(), 6, "all have a parent");
    world.join(207, Consumer, 0);
    assert!(parent_of(&world, 207).is_some(), "at once");
}

#[test]
fn failed_attempts_become_rare_and_the_cdn_keeps_feeding_the_peers() {
    let mut world = refused(false);
    let mut attempts = 0;
    for _ in 0..1200 {
        world.run(1);
        for id in 201..=206 {
            if let Some(parent) = parent_of(&world, id) {
                let assigned = &world.assignment(id).tracks[0];
                assert!(assigned.make_before_break, "the CDN feeds it meanwhile");
                world.report_link(id, parent, LinkState::Failed);
                attempts += 1;
            }
        }
    }
    // The attempts follow after 10 s, 20 s, 40 s and so on.
    assert!((4..=8).contains(&attempts), "{attempts} in 20 minutes");
}

#[test]
fn a_newcomer_leaves_a_parent_as_soon_as_its_nat_is_known_to_block_it() {
    let mut world = world(1);
    world.join(101, Contributor, 20 * MBIT);
    world.join(1, Contributor, 2 * MBIT);
    world.profile = |_| PeerProfile::default();
    world.follows_assignments = false;
    world.join(201, Consumer, 0);
    assert_eq!(parent_of(&world, 201), Some(101));
    world.event(CellEvent::ProfileChanged { peer: peer(201), profile: by_hundreds(201) });
    assert_eq!(parent_of(&world, 201), Some(1));
}

#[test]
fn a_child_of_an_open_parent_makes_way_for_a_peer_behind_a_symmetric_nat() {
    let mut world = World::new(PolicyDraft {
        max_children: Some(2),
        stripes: Some(1),
        learn_upload: Some(false),
        ..PolicyDraft::default()
    });
    world.profile = |id| {
        let nat = match id {
            1 => NatClass::Open,
            4 => NatClass::Symmetric,
            _ => NatClass::PortRestricted,
        };
        PeerProfile { nat, ..PeerProfile::default() }
    };
    (1..=3).for_each(|id| world.join(id, PeerRole::Contributor, 20_000_000));
    world.run(90);
    assert_eq!(world.row(1).children, [peer(2), peer(3)]);
    world.join(4, PeerRole::Consumer, 0);
    world.run(30);
    assert_eq!((world.row(4).source, world.roots().len()), (Some(Source::Peer(peer(1))), 1));
}

#[test]
fn a_strong_peer_that_nobody_can_reach_does_not_disturb_the_others() {
    let mut world = world(1);
    world.join(101, Contributor, 4 * MBIT);
    world.join(102, Consumer, 0);
    world.follows_assignments = false;
    world.join(201, Contributor, 100 * MBIT);
    for _ in 0..120 {
        fail_all(&mut world, 201..=201);
        world.run(1);
        assert_eq!([101, 102].map(|id| parent_of(&world, id)), [None, Some(101)]);
    }
}

#[test]
fn a_symmetric_nat_gets_only_newcomers_who_are_known_to_reach_it() {
    let mut world = world(2);
    for id in [101, 201] {
        world.join(id, Contributor, 20 * MBIT);
    }
    world.join(1, Consumer, 0);
    world.profile = |_| PeerProfile::default();
    world.join(2, Consumer, 0);
    assert_eq!([1, 2].map(|id| parent_of(&world, id)), [Some(201), Some(101)]);
}

/// The same as [`by_hundreds`], and even ids have IPv6.
fn half_with_ipv6(id: u64) -> PeerProfile {
    let mut profile = by_hundreds(id);
    profile.locality.lan = if id.is_multiple_of(2) { Locality::ipv6_lan(id << 16) } else { id };
    profile
}

#[test]
fn a_peer_behind_a_symmetric_nat_gets_a_parent_if_both_have_ipv6() {
    let mut world = world(1);
    world.profile = half_with_ipv6;
    (101..=104).for_each(|id| world.join(id, Contributor, 20 * MBIT));
    world.run(90);
    world.follows_assignments = false;
    (201..=204).for_each(|id| world.join(id, Consumer, 0));
    let has_parent = |world: &World, id| parent_of(world, id).is_some_and(|it| it % 2 == 0);
    assert!(has_parent(&world, 202) && has_parent(&world, 204));
    // A peer without IPv6 only tries a parent now and then.
    fail_all(&mut world, [201, 203].into_iter());
    let possible = world.engine.possible_offload(world.now).unwrap();
    assert_eq!(possible.permille, 625, "a root, and two peers that nobody reaches");
    world.fail_over();
    (101..=104).for_each(|id| world.attach(id));
    world.join(206, Consumer, 0);
    assert!(has_parent(&world, 206), "another owner knows it from the records");
}

#[test]
fn ipv6_is_not_counted_on_after_its_links_have_failed() {
    let mut world = world(14);
    world.profile = |id| half_with_ipv6(id / 100 * 100 + id % 100 * 2);
    (101..=114).for_each(|id| world.join(id, Contributor, 2 * MBIT));
    for id in 201..=214 {
        world.join(id, Consumer, 0);
        fail_all(&mut world, id..=id);
    }
    world.join(215, Consumer, 0);
    world.join(115, Consumer, 0);
    assert_eq!([215, 115].map(|id| parent_of(&world, id).is_some()), [false, true]);
}

#[test]
fn a_parent_with_tcp_is_freed_for_a_peer_without_udp() {
    let mut world = world(1);
    world.profile = |id| match id {
        1 => PeerProfile { accepts_tcp: true, ..by_hundreds(id) },
        300.. => PeerProfile { nat: NatClass::NoUdp, ..by_hundreds(id) },
        _ => by_hundreds(id),
    };
    world.join(1, Contributor, 4 * MBIT);
    world.join(2, Contributor, 3 * MBIT);
    world.join(201, Consumer, 0);
    world.run(90);
    world.join(301, Consumer, 0);
    world.run(90);
    assert_eq!([201, 301].map(|id| parent_of(&world, id)), [Some(2), Some(1)]);
    // That link says nothing about other open peers.
    world.leave(1);
    world.run(30);
    assert_eq!(parent_of(&world, 301), None);
}

#[test]
fn a_phone_hands_its_children_over_when_it_can_no_longer_spare_its_upload() {
    let mut world = world(1);
    world.profile = |id| PeerProfile {
        device: DeviceClass::Mobile,
        on_battery: true,
        can_spare: true,
        ..by_hundreds(id)
    };
    world.join(1, Contributor, 20 * MBIT);
    world.join(2, Contributor, 4 * MBIT);
    world.join(3, Consumer, 0);
    world.run(30);
    world.verify_rebuild("phones with children");
    assert_eq!(parent_of(&world, 3), Some(1));
    let profile = PeerProfile { can_spare: false, ..(world.profile)(1) };
    world.event(CellEvent::ProfileChanged { peer: peer(1), profile });
    assert_eq!(world.row(1).children, []);
    world.run(30);
    assert_eq!(parent_of(&world, 3), Some(2));
}
