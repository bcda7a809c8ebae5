//! The CDN's budgets: they limit the planner and the renditions, and never leave a peer without a
//! source.

use std::collections::BTreeMap;

use PeerRole::{Consumer, Contributor};
use proptest::prelude::*;

use super::world::*;
use crate::*;

const MBIT: u64 = 1_000_000;

/// The hundreds digit of a peer's id is its region.
fn by_hundreds(id: u64) -> PeerProfile {
    PeerProfile {
        locality: Locality { region: u16::try_from(id / 100).unwrap(), ..Locality::default() },
        ..PeerProfile::default()
    }
}

/// A channel with two video renditions, of 3 and 1 Mbit/s, and an audio track.
fn world(budgets: &[(u16, u32)], target_roots: u32) -> World {
    let budget = |(region, roots): &(u16, u32)| RegionBudget { region: *region, roots: *roots };
    let mut world = World::new(PolicyDraft {
        target_roots: Some(target_roots),
        cdn_budget_by_region: budgets.iter().map(budget).collect(),
        ..PolicyDraft::default()
    });
    world.profile = by_hundreds;
    let tracks = [(0, 3 * MBIT, true), (1, MBIT, true), (2, MBIT / 10, false)].map(
        |(index, rate_bps, rendition)| TrackInfo {
            rendition,
            default: index != 1,
            ..info(index, rate_bps)
        },
    );
    let tracks = tracks.to_vec();
    world.event(CellEvent::TracksChanged { tracks });
    world
}

/// Returns the number of peers that the CDN feeds in a track, by region.
fn roots(world: &World, name: &str) -> BTreeMap<u16, usize> {
    let mut roots = BTreeMap::new();
    for row in world.engine.topology() {
        if row.track == track(name) && row.source == Some(Source::Cdn) {
            *roots.entry(row.profile.locality.region).or_default() += 1;
        }
    }
    roots
}

fn watches(world: &World, id: u64) -> Vec<String> {
    let tracks = world.assignment(id).tracks.iter();
    tracks.map(|assigned| assigned.track.to_string()).collect()
}

/// Advances the time, and checks every second that each peer has a source.
fn run(world: &mut World, seconds: u64) {
    for _ in 0..seconds {
        world.run(1);
        let rows = world.engine.topology();
        assert!(rows.iter().all(|row| row.source.is_some()));
    }
}

#[test]
fn a_region_has_no_more_planned_roots_than_its_budget() {
    let mut world = world(&[(1, 1)], 3);
    for id in [101, 102, 103, 104, 201, 202] {
        world.join(id, Contributor, 40 * MBIT);
    }
    run(&mut world, 60);
    assert_eq!(roots(&world, "v0"), BTreeMap::from([(1, 1), (2, 2)]));
    assert_eq!(world.engine.exceeded_budgets(), []);
}

#[test]
fn peers_over_the_budget_get_the_lowest_rendition() {
    let mut world = world(&[(1, 3)], 1);
    for id in 101..=110 {
        world.join(id, Consumer, 0);
        assert_eq!(watches(&world, id), ["v0", "v2"], "at first what it wants");
    }
    run(&mut world, 40);
    assert_eq!(roots(&world, "v0"), BTreeMap::new());
    // The lowest rendition cannot be lowered further: the CDN feeds these peers anyway, and the
    // engine reports it. Ten times 1.1 Mbit/s is more than three times 3.1.
    assert_eq!(roots(&world, "v1"), BTreeMap::from([(1, 10)]));
    let exceeded = ExceededBudget { region: Some(1), roots: 4, limit: 3 };
    assert_eq!(world.engine.exceeded_budgets(), [exceeded]);
    assert_eq!(world.engine.audience(world.now).lowered, 10);
    // Another owner continues with the same renditions.
    world.fail_over();
    for id in 101..=110 {
        world.attach(id);
    }
    run(&mut world, 5);
    assert_eq!(roots(&world, "v1"), BTreeMap::from([(1, 10)]));
}

#[test]
fn the_old_rendition_continues_until_data_of_the_new_one_flows() {
    let mut world = world(&[(1, 2)], 1);
    world.follows_assignments = false;
    let ids = [101, 102, 103];
    for id in ids {
        world.join(id, Consumer, 0);
        world.flow(peer(id));
    }
    run(&mut world, 20);
    let switching = |world: &World| ids.map(|id| watches(world, id).len());
    assert_eq!(switching(&world).iter().sum::<usize>(), 8, "two have both");
    for id in ids {
        world.flow(peer(id));
    }
    assert_eq!(switching(&world), [2, 2, 2]);
}

#[test]
fn peers_get_their_rendition_back_after_a_minute_if_there_are_parents() {
    let mut world = world(&[(1, 2)], 1);
    for id in 101..=108 {
        world.join(id, Consumer, 0);
    }
    run(&mut world, 30);
    let lowered = |world: &World| world.engine.audience(world.now).lowered;
    assert_eq!(lowered(&world), 8);
    for id in [201, 202] {
        world.join(id, Contributor, 100 * MBIT);
    }
    run(&mut world, 20);
    assert_eq!(lowered(&world), 8, "they stay for a minute");
    run(&mut world, 60);
    assert_eq!(lowered(&world), 0);
    assert!((101..=108).all(|id| watches(&world, id) == ["v0", "v2"]));
    assert_eq!(world.engine.exceeded_budgets(), []);
}

#[test]
fn a_channel_budget_lowers_renditions_and_a_higher_one_restores_them() {
    let mut world = world(&[], 1);
    let draft = |most| PolicyDraft {
        max_planned_roots: Some(most),
        stripes: Some(1),
        ..PolicyDraft::default()
    };
    let set = |world: &mut World, most| {
        let policy = with_known_uploads(&draft(most));
        world.event(CellEvent::PolicyChanged { policy });
    };
    set(&mut world, 3);
    for id in 101..=106 {
        world.join(id, Consumer, 0);
    }
    run(&mut world, 40);
    assert_eq!(roots(&world, "v0"), BTreeMap::from([(1, 1)]));
    assert_eq!(roots(&world, "v1"), BTreeMap::from([(1, 5)]));
    set(&mut world, 100);
    run(&mut world, 100);
    assert_eq!(roots(&world, "v0"), BTreeMap::from([(1, 6)]));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    /// After each event, every invariant holds (including the accounts of the budgets), each peer
    /// is in a tree of each kind of track, and a rebuilt engine has the same trees.
    #[test]
    fn all_invariants_hold_with_budgets_and_renditions(
        events in prop::collection::vec((0_u8..10, 0_u64..300, 0_u64..12, 0_u32..8), 1..300),
    ) {
        let mut world = world(&[(0, 2), (1, 1)], 1);
        world.follows_assignments = false;
        for (kind, id, upload, number) in events {
            let here = world.actors.keys().map(|id| id.0).collect::<Vec<_>>();
            let one = here.get(usize::try_from(id).unwrap() % here.len().max(1)).copied();
            match (kind, one) {
                (0..=3, _) if !here.contains(&id) => {
                    let role = if upload < 6 { Consumer } else { Contributor };
                    world.join(id, role, upload * MBIT);
                }
                (4, Some(one)) => world.leave(one),
                (5..=6, Some(one)) => world.flow(peer(one)),
                (7, Some(one)) => {
                    let names = [&["v0"][..], &["v1"], &["v0", "v2"], &["v2"]][number as usize % 4];
                    let tracks: Vec<_> = names.iter().map(|name| track(name)).collect();
                    world.actors.get_mut(&peer(one)).unwrap().tracks.clone_from(&tracks);
                    world.event(CellEvent::WantTracks { peer: peer(one), tracks });
                }
                (8, Some(one)) if number == 0 => {
                    let mut profile = by_hundreds(one);
                    profile.locality.region = u16::try_from(upload % 3).unwrap();
                    world.event(CellEvent::ProfileChanged { peer: peer(one), profile });
                }
                _ => world.run(u64::from(number) * 3),
            }
            world.verify_rebuild("a random event");
        }
    }
}

/// Makes two renditions. Only peers that cannot serve others watch the more expensive one.
fn world_with_a_short_tree(budgets: &[(u16, u32)]) -> World {
    let mut world = world(budgets, 1);
    for id in 0..40 {
        world.join_for(id, Contributor, 20 * MBIT, &["v1"]);
    }
    for id in 100..120 {
        world.join_for(id, Consumer, 0, &["v0"]);
    }
    world.run(5);
    world
}

#[test]
fn strong_viewers_of_one_rendition_help_another_with_too_few_slots() {
    let mut world = world_with_a_short_tree(&[]);
    let fed = |world: &World| roots(world, "v0").values().sum::<usize>();
    assert_eq!(fed(&world), 20, "nobody in its tree can serve");
    world.run(120);
    assert!(fed(&world) <= 5, "{} roots", fed(&world));
    let helpers: Vec<_> = (0..40).filter(|id| watches(&world, *id).len() == 2).collect();
    assert!((3..=8).contains(&helpers.len()), "{helpers:?}");
    world.verify_rebuild("helpers have come");
    // When the viewers of the rendition leave, its helpers leave it too.
    for id in 100..120 {
        world.leave(id);
    }
    world.run(120);
    assert!((0..40).all(|id| watches(&world, id) == ["v1"]));
}

#[test]
fn no_helper_brings_a_rendition_into_an_office_that_does_not_watch_it() {
    let mut world = world(&[], 1);
    world.profile = |id| PeerProfile {
        locality: Locality { lan: id / 10 + 1, ..Locality::default() },
        ..PeerProfile::default()
    };
    // One office watches v1. Five others watch v0, and nobody in them can serve.
    (0..10).for_each(|id| world.join_for(id, Contributor, 20 * MBIT, &["v1"]));
    (10..60).for_each(|id| world.join_for(id, Consumer, 0, &["v0"]));
    for _ in 0..20 {
        world.run(3);
        assert!((0..10).all(|id| watches(&world, id) == ["v1"]));
    }
}

#[test]
fn a_helper_keeps_its_own_rendition_when_a_budget_is_exceeded() {
    let mut world = world_with_a_short_tree(&[(0, 2), (1, 4)]);
    for _ in 0..40 {
        world.run(3);
        for id in 0..40 {
            let watches = watches(&world, id);
            assert!(watches.contains(&"v1".to_owned()), "{id}: {watches:?}");
        }
    }
}

#[test]
fn helpers_reduce_the_number_of_roots_with_stripes_too() {
    let mut world = world_with_a_short_tree(&[]);
    let policy = |stripes| {
        let draft = PolicyDraft { stripes: Some(stripes), ..PolicyDraft::default() };
        with_known_uploads(&draft)
    };
    let policy = policy(4);
    world.event(CellEvent::PolicyChanged { policy });
    world.run(120);
    let fed = roots(&world, "v0").values().sum::<usize>();
    assert!(fed <= 4 * 5, "{fed} of 80 places are the CDN's");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

    /// Helpers and the peers that they help join, leave, switch renditions, and find new parents.
    #[test]
    fn all_invariants_hold_with_helpers(
        events in prop::collection::vec((0_u8..8, 0_u64..200, 0_u32..8), 1..80),
    ) {
        let mut world = world_with_a_short_tree(&[]);
        world.run(25);
        prop_assert!((0..40).any(|id| watches(&world, id).len() == 2), "nobody helps");
        for (kind, id, number) in events {
            let here = world.actors.keys().map(|id| id.0).collect::<Vec<_>>();
            let one = here.get(usize::try_from(id).unwrap() % here.len().max(1)).copied();
            match (kind, one) {
                (0, _) if !here.contains(&id) => {
                    world.join_for(id, Contributor, 9 * MBIT, &[["v0", "v1"][number as usize % 2]]);
                }
                (1, Some(one)) => world.leave(one),
                (2, Some(one)) => {
                    let tracks = vec![track(["v0", "v1"][number as usize % 2])];
                    world.actors.get_mut(&peer(one)).unwrap().tracks.clone_from(&tracks);
                    world.event(CellEvent::WantTracks { peer: peer(one), tracks });
                }
                (3, Some(one)) => {
                    let other = here[number as usize % here.len()];
                    world.report_link(one, other, LinkState::Dead);
                }
                _ => world.run(u64::from(number) * 3),
            }
            world.verify_rebuild("a random event");
        }
    }
}
