//! Tracks that are divided into stripes. Each stripe has its own tree, and all trees share the
//! peers' upload budgets.

use std::collections::{BTreeMap, BTreeSet};

use PeerRole::Contributor;

use super::world::*;
use crate::*;

const KBIT: u64 = 1000;

fn policy(stripes: u32) -> PolicyDraft {
    PolicyDraft { stripes: Some(stripes), ..PolicyDraft::default() }
}

/// Makes twelve peers, each with less upload than one child costs: 1.5 Mbit/s and a fifth of
/// overhead.
fn twelve(stripes: u32) -> World {
    let mut world = World::new(policy(stripes));
    for id in 1..=12 {
        world.join(id, Contributor, 1_400 * KBIT);
    }
    world.run(30);
    world
}

fn sources(world: &World, id: u64) -> BTreeMap<u8, Source> {
    let assigned = world.assignment(id);
    let tracks = assigned.tracks.iter();
    tracks.map(|assigned| (assigned.stripe, assigned.source.unwrap())).collect()
}

#[test]
fn a_peer_is_assigned_every_stripe_and_their_number() {
    let world = twelve(4);
    for id in 1..=12 {
        let assigned = world.assignment(id);
        assert!(assigned.tracks.iter().all(|assigned| assigned.stripes == 4));
        let stripes: Vec<u8> = sources(&world, id).into_keys().collect();
        assert_eq!(stripes, [0, 1, 2, 3]);
    }
}

#[test]
fn upload_below_the_bitrate_counts_if_tracks_are_striped() {
    let whole = twelve(1);
    assert_eq!(whole.roots().len(), 12, "nobody can carry the whole track");
    let striped = twelve(4);
    let from_cdn = (1..=12)
        .flat_map(|id| sources(&striped, id).into_values())
        .filter(|source| *source == Source::Cdn)
        .count();
    assert!(from_cdn <= 16, "{from_cdn} of 48 stripes come from the CDN");
}

#[test]
fn the_stripes_of_a_peer_come_from_several_parents() {
    let world = twelve(4);
    let several = (1..=12).filter(|id| {
        let sources: BTreeSet<Source> = sources(&world, *id).into_values().collect();
        sources.len() > 1
    });
    assert!(several.count() >= 6, "most depend on nobody alone");
}

#[test]
fn another_number_of_stripes_makes_other_trees() {
    let mut world = twelve(4);
    for stripes in [2, 8, 1] {
        let policy = with_known_uploads(&policy(stripes));
        world.event(CellEvent::PolicyChanged { policy });
        world.run(30);
        for id in 1..=12 {
            assert_eq!(sources(&world, id).len(), stripes as usize);
        }
    }
}

#[test]
fn max_children_is_a_hard_limit_if_it_is_set_and_otherwise_counts_copies() {
    for (stripes, max_children, trees, copies) in [
        (None, Some(1), 1, 1),
        (None, Some(2), 1, 2),
        (None, Some(16), 4, 4),
        (None, None, 4, 16),
        (Some(4), None, 4, 16),
        (Some(4), Some(8), 4, 2),
        (Some(2), Some(3), 2, 1),
        (Some(4), Some(2), 4, 0),
    ] {
        let mut world = World::empty(
            Policy::validate(&PolicyDraft {
                stripes,
                max_children,
                learn_upload: Some(false),
                ..PolicyDraft::default()
            })
            .unwrap(),
        );
        world.event(CellEvent::TracksChanged { tracks: vec![info(0, 8_000_000)] });
        world.join(1, PeerRole::Contributor, 1_000_000_000);
        (2..=copies + 2).for_each(|id| world.join(id, PeerRole::Consumer, 0));
        assert_eq!(world.assignment(1).tracks.len(), trees);
        let edges = world.engine.topology().iter().filter(|row| row.source == under(1)).count();
        assert_eq!(edges, max_children.unwrap_or(64) as usize);
        assert_eq!(world.roots(), [1, copies + 2].map(peer).into(), "{stripes:?}");
    }
}

#[test]
fn a_new_owner_removes_the_children_that_an_older_release_has_allowed() {
    let limited = |most| PolicyDraft { max_children: Some(most), ..policy(2) };
    let mut world = World::new(limited(8));
    world.join(1, Contributor, 1_000_000_000);
    (2..=5).for_each(|id| world.join(id, PeerRole::Consumer, 0));
    // Release 0.4 stores these eight edges with a limit of four copies.
    let policy = with_known_uploads(&limited(4));
    let entry = state::Entry {
        version: world.entries[0].version,
        incarnation: 1,
        policy: Some(Box::new(policy.clone())),
        ..Default::default()
    };
    world.state.apply(&entry, state::LogPosition { term: 1, index: world.index + 1 }).unwrap();
    let mut engine = world.rebuilt();
    assert!(!engine.check().is_empty());
    engine.handle(CellEvent::PolicyChanged { policy }, world.now);
    assert_eq!(engine.check(), []);
}
