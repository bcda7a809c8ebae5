//! The latency target limits how deep the trees of parts are.

use PeerRole::{Consumer, Contributor};

use super::bridges::in_parts;
use super::world::*;
use crate::*;

/// The upload for one child, in parts or not.
const ONE: u64 = 2_600_000;
const PARTS: &[&str] = &[TrackName::IN_PARTS];

/// A target that allows a depth of three: 14 ms for a root, and 55 ms for each further level of a
/// track with 1.6 Mbit/s.
fn target() -> PolicyDraft {
    PolicyDraft { latency_target_ms: Some(150), ..one_stripe() }
}

/// Without stripes, peers that can serve one other each form a chain.
fn one_stripe() -> PolicyDraft {
    PolicyDraft { stripes: Some(1), ..PolicyDraft::default() }
}

fn world(draft: &PolicyDraft) -> World {
    let mut world = World::new(draft.clone());
    let whole = info(0, 1_600_000);
    let tracks = vec![in_parts(&whole), whole];
    world.event(CellEvent::TracksChanged { tracks });
    world
}

/// Nine peers that can serve one other each.
fn chain(draft: &PolicyDraft, wants: &[&str]) -> World {
    let mut world = world(draft);
    for id in 1..=9 {
        world.join_for(id, Contributor, ONE, wants);
        world.run(1);
    }
    world.run(60);
    world
}

/// Returns the number of roots, the greatest depth, and the number of peers that are late.
fn extent(world: &World) -> (u32, u32, u32) {
    let audience = world.engine.audience(world.now);
    (audience.roots, audience.max_depth, audience.late)
}

fn set_policy(world: &mut World, draft: &PolicyDraft) {
    let policy = with_known_uploads(draft);
    world.event(CellEvent::PolicyChanged { policy });
}

#[test]
fn peers_that_would_be_too_deep_are_fed_by_the_cdn() {
    assert_eq!(extent(&chain(&target(), PARTS)), (3, 3, 0));
    assert_eq!(extent(&chain(&one_stripe(), PARTS)), (1, 9, 0));
    // Whole segments are not near live, so their trees may be deep.
    assert_eq!(extent(&chain(&target(), &[])), (1, 9, 0));
}

#[test]
fn the_budget_comes_before_the_target() {
    let draft = PolicyDraft { max_planned_roots: Some(2), ..target() };
    let mut world = chain(&draft, PARTS);
    let (roots, depth, late) = extent(&world);
    assert_eq!((roots, late), (2, 3), "depth {depth}");
    assert_eq!(world.engine.exceeded_budgets(), []);
    // The trees are at rest, although some peers are late.
    world.entries.clear();
    world.run(600);
    assert!(world.entries.iter().all(|entry| entry.edges.is_empty()));
    set_policy(&mut world, &target());
    world.run(60);
    assert_eq!(extent(&world), (3, 3, 0));
    set_policy(&mut world, &one_stripe());
    world.run(60);
    assert_eq!(extent(&world), (1, 9, 0));
}

#[test]
fn a_strong_peer_at_the_greatest_depth_becomes_a_root_for_the_others() {
    // With stripes, strong and weak peers do not change places.
    let draft = PolicyDraft { stripes: Some(2), ..target() };
    let mut world = world(&draft);
    for id in 1..=9 {
        let upload = if id == 3 { 20 * ONE } else { ONE };
        let role = if id > 3 { Consumer } else { Contributor };
        world.join_for(id, role, upload, PARTS);
        world.run(1);
    }
    world.run(60);
    let (roots, depth, late) = extent(&world);
    assert!(roots <= 3 && depth <= 3, "{roots} roots, {depth} deep");
    assert_eq!(late, 0);
}

#[test]
fn a_new_owner_keeps_the_target() {
    let mut world = chain(&target(), PARTS);
    let edges = world.edges();
    world.fail_over();
    set_policy(&mut world, &target());
    (1..=9).for_each(|id| world.attach(id));
    world.event(CellEvent::AbsenceCounts);
    world.run(120);
    assert_eq!(world.edges(), edges);
}
