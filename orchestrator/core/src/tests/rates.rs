//! A track's bitrate that changes while many peers watch.

use core::time::Duration;

use super::world::*;
use crate::*;
use PeerRole::Contributor;

const MBIT: u64 = 1_000_000;
const PEERS: u64 = 1000;

#[test]
fn a_new_rate_is_applied_in_slices_and_each_leaves_legal_trees() {
    let mut world = World::new(PolicyDraft::default());
    for id in 1..=PEERS {
        world.join_quietly(id, Contributor, 6 * MBIT);
    }
    world.verify("everybody has come");
    let rate = |rate_bps| CellEvent::TrackRate { track: TrackIndex(0), rate_bps };
    // Each commit and each report of a peer is an event that would process another slice, so they
    // are delayed.
    world.lags = true;
    let more_at_once = |world: &World| world.engine.poll_timeout() == Some(Duration::ZERO);
    // The budget of each peer falls from three children to two, and then to one before all peers
    // have been processed.
    world.event(rate(2 * MBIT));
    world.join(PEERS + 1, Contributor, 6 * MBIT);
    world.event(rate(3 * MBIT));
    let mut slices = 0;
    while more_at_once(&world) {
        world.event(CellEvent::Tick);
        slices += 1;
        assert_eq!(world.rebuilt().check(), [], "another owner's");
    }
    assert!((4..=10).contains(&slices), "{slices}");
    let rows = world.engine.topology();
    assert!(rows.iter().all(|row| row.children.len() <= 1));
    world.lags = false;
    world.commit(usize::MAX);
    let lease = |id| world.assignment(id).cdn_lease.unwrap().rate_bps;
    assert!((1..=PEERS).all(|id| lease(id) == 4 * 3 * MBIT));
}
