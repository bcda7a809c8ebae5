//! A track's bitrate that changes while many peers watch.

use PeerRole::Contributor;

use super::world::*;
use crate::*;

const MBIT: u64 = 1_000_000;
const PEERS: u64 = 1000;

#[test]
fn a_new_rate_applies_to_all_peers_and_leaves_legal_trees() {
    let mut world = World::new(PolicyDraft::default());
    for id in 1..=PEERS {
        world.join_quietly(id, Contributor, 6 * MBIT);
    }
    world.verify("everybody has come");
    let rate = |rate_bps| CellEvent::TrackRate { track: TrackIndex(0), rate_bps };
    // The budget of each peer falls from three children to two, and then to one.
    world.lags = true;
    world.event(rate(2 * MBIT));
    assert!(world.engine.topology().iter().all(|row| row.children.len() <= 2));
    world.join(PEERS + 1, Contributor, 6 * MBIT);
    world.event(rate(3 * MBIT));
    let rows = world.engine.topology();
    assert!(rows.iter().all(|row| row.children.len() <= 1));
    world.lags = false;
    world.commit(usize::MAX);
    world.verify_rebuild("two new rates");
    let lease = |id| world.assignment(id).cdn_lease.unwrap().rate_bps;
    assert!((1..=PEERS).all(|id| lease(id) == 4 * 3 * MBIT));
}
