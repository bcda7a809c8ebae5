//! Larger trees: how they approach the best tree, and how they take a crowd.

use PeerRole::{Consumer, Contributor};

use super::world::*;
use crate::*;

/// The cost of one child: 1.5 Mbit/s and the overhead.
const CHILD: u64 = 1_800_000;

/// Makes 100 peers that can serve two others, and below them 60 that can serve eight.
fn weak_above_strong(moves_per_hour: u32) -> World {
    let mut world = World::new(PolicyDraft {
        max_planned_moves_per_viewer_hour: Some(moves_per_hour),
        ..PolicyDraft::default()
    });
    for id in 1..=160 {
        world.join_quietly(id, Contributor, if id <= 100 { 2 } else { 8 } * CHILD);
    }
    world
}

/// Advances the time, and returns how many sources have changed meanwhile.
fn moves_within(world: &mut World, minutes: u32) -> usize {
    let mut moves = 0;
    for _ in 0..minutes * 12 {
        let before = world.edges();
        world.run(5);
        moves += world.edges().iter().filter(|(of, to)| before.get(of) != Some(to)).count();
    }
    moves
}

#[test]
fn strong_peers_replace_weak_ones_until_the_tree_is_the_shallowest() {
    let mut world = weak_above_strong(60);
    assert!(world.engine.audience(world.now).max_depth >= 7);
    moves_within(&mut world, 10);
    // One root, and 8, 64 and 87 peers below it.
    let audience = world.engine.audience(world.now);
    assert_eq!((audience.roots, audience.max_depth), (1, 4));
    assert!(world.engine.topology().iter().all(|row| row.depth > 2 || row.peer.0 > 100));
    assert_eq!(moves_within(&mut world, 3), 0, "then it is at rest");
}

#[test]
fn a_tree_of_measured_uplinks_may_stay_two_levels_deeper_until_a_viewer_stalls() {
    let mut world = weak_above_strong(60);
    let depth = |world: &World| world.engine.audience(world.now).max_depth;
    let report = PeerReport { upload_bps: 2 * CHILD, stall_ms: 4_000, ..PeerReport::default() };
    let playing = PeerReport { buffer_ms: 4_000, ..report };
    world.event(CellEvent::Report { peer: peer(1), report: playing });
    assert!(moves_within(&mut world, 10) > 0);
    assert!((5..=6).contains(&depth(&world)));
    let outage = PeerReport { stall_ms: 2_000, ..report };
    world.event(CellEvent::Report { peer: peer(1), report: outage });
    assert_eq!(moves_within(&mut world, 3), 0, "then it is at rest");

    world.event(CellEvent::Report { peer: peer(1), report });
    assert!(moves_within(&mut world, 1) > 0);
    assert_eq!(depth(&world), 4);
}

#[test]
fn a_small_tree_of_measured_uplinks_keeps_a_deep_branch_with_few_viewers() {
    let depth_with = |viewers_below: u64| {
        let mut world = default_world();
        let uploads = [[8].as_slice(), &[0; 7], &[1; 5], &[8]].concat();
        for (id, children) in (1..).zip(uploads) {
            world.join_quietly(id, Contributor, children * CHILD);
        }
        (15..15 + viewers_below).for_each(|id| world.join_quietly(id, Consumer, 0));
        let report = PeerReport { upload_bps: 8 * CHILD, ..PeerReport::default() };
        world.event(CellEvent::Report { peer: peer(1), report });
        moves_within(&mut world, 2);
        world.row(14).depth
    };
    assert_eq!(depth_with(0), 7);
    assert!(depth_with(4) <= 2);
}

#[test]
fn no_more_moves_are_made_than_the_viewers_have_earned() {
    // 160 viewers earn 16 moves in six minutes. Up to three may be left from before, and a root that
    // is replaced moves without one.
    for (per_hour, allowed) in [(0, 0..=0), (1, 8..=20)] {
        let mut world = weak_above_strong(per_hour);
        moves_within(&mut world, 1);
        let moves = moves_within(&mut world, 6);
        assert!(allowed.contains(&moves), "{moves} moves with {per_hour} per viewer-hour");
    }
}

#[test]
fn a_tree_that_has_grown_before_its_uplinks_were_measured_becomes_shallow_at_once() {
    let mean_depth = |per_hour| {
        let mut world = weak_above_strong(per_hour);
        let report = PeerReport { upload_bps: 2 * CHILD, ..PeerReport::default() };
        world.event(CellEvent::Report { peer: peer(1), report });
        moves_within(&mut world, 2);
        let moves = moves_within(&mut world, 6);
        assert!(moves <= 20, "{moves} moves, although viewers have to earn them again");
        f64::from(world.engine.topology().iter().map(|row| row.depth).sum::<u32>()) / 160.0
    };
    // The best tree has one root, and 8, 64 and 87 peers below it: a mean depth of 3.48.
    assert!(mean_depth(1) <= 3.48 * 1.15, "{}", mean_depth(1));
    assert!(mean_depth(0) > 6.0, "the policy forbids all moves");
}

#[test]
fn a_crowd_waits_below_other_newcomers_and_needs_no_second_move() {
    let mut world = default_world();
    world.follows_assignments = false;
    for id in 1..=300 {
        let (role, children) = if id % 2 == 0 { (Consumer, 0) } else { (Contributor, 6) };
        world.join(id, role, children * CHILD);
    }
    let roots = world.roots().len();
    assert!(roots <= 40, "the CDN feeds {roots} of 300");
    world.verify_rebuild("a crowd");
    let before = world.edges();
    world.follows_assignments = true;
    (1..=300).for_each(|id| world.flow(peer(id)));
    world.run(20);
    assert_eq!(world.roots().len(), 1);
    let moved = world.edges().iter().filter(|(of, to)| before.get(of) != Some(to)).count();
    assert!(moved <= 80, "{moved} of 300 have moved");
    assert!(world.engine.topology().iter().all(|row| row.state == NodeState::Active));
}

#[test]
fn newcomers_below_one_that_never_gets_data_get_other_parents() {
    let mut world = default_world();
    world.follows_assignments = false;
    (1..=20).for_each(|id| world.join(id, Contributor, 2 * CHILD));
    world.join(21, Consumer, 0);
    let silent = world.row(21).source.and_then(Source::peer).expect("it has a parent");
    let is_above = |row: &NodeView| row.peer == silent || row.source == Some(Source::Peer(silent));
    for row in world.engine.topology().iter().filter(|row| !is_above(row)) {
        world.flow(row.peer);
    }
    world.run(16);
    let source = world.row(21).source.and_then(Source::peer);
    assert!(source.is_some_and(|parent| parent != silent), "{source:?}");
}

#[test]
fn a_peer_with_room_for_the_branches_follows_the_only_root() {
    let mut world = contributors(1..=60, 4 * CHILD);
    let root = *world.roots().first().unwrap();
    let branches = world.row(root.0).children;
    world.leave(root.0);
    let new = *world.roots().first().unwrap();
    assert!(world.roots().len() == 1 && !branches.contains(&new), "{:?}", world.roots());
    let kept = branches.iter().filter(|branch| world.row(branch.0).depth == 2).count();
    assert!(kept >= 3, "{kept} of {} branches keep their depth", branches.len());
}
