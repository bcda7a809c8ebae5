//! Strong viewers with several children do not stay below weak ones.

use super::world::*;
use crate::*;

const MBIT: u64 = 1_000_000;

/// Makes a root and its child, which has eight children and measures 40 Mbit/s. Returns why that child has
/// its source after the root has measured its uplink too.
fn reason_below(root_bps: u64, max_planned_roots: Option<u32>) -> Reason {
    let learn_upload = Some(true);
    let mut world =
        World::new(PolicyDraft { learn_upload, max_planned_roots, ..PolicyDraft::default() });
    let report = |world: &mut World, id, upload_bps, bytes_to_peers| {
        let report = PeerReport { upload_bps, bytes_to_peers, ..PeerReport::default() };
        world.event(CellEvent::Report { peer: peer(id), report });
    };
    // The root never shows that it sends anything, so its budget remains one child.
    world.join(1, PeerRole::Contributor, 40 * MBIT);
    report(&mut world, 1, 40 * MBIT, 0);
    world.join(2, PeerRole::Contributor, 40 * MBIT);
    for second in 0..3 {
        world.run(1);
        report(&mut world, 2, 40 * MBIT, second * 4_000_000);
    }
    (3..=10).for_each(|id| world.join(id, PeerRole::Consumer, 0));
    assert_eq!((world.row(2).source, world.row(2).children.len()), (under(1), 8));
    report(&mut world, 1, root_bps, 0);
    world.run(2);
    world.row(2).reason
}

#[test]
fn a_hub_leaves_a_weak_parent_unless_the_cdns_budget_forbids_it() {
    assert_eq!(reason_below(4 * MBIT, None), Reason::ParentWeak);
    assert_eq!(reason_below(12 * MBIT, None), Reason::Joined);
    assert_eq!(reason_below(4 * MBIT, Some(1)), Reason::Joined);
}
