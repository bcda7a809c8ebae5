//! The planner and real engines with a stream of 6 Mbit/s, where loss limits what each link carries.

use std::time::Duration;

use espalier_orchestrator_core::PolicyDraft;
use espalier_peer_network::peer;

use super::planned::{MBIT, World};

/// Returns the offload of so many viewers in their third minute, in percent. Each link has this
/// rate, and loses 1 % of its packets. Nobody may stall.
fn offload(viewers: u64, link_bps: u64) -> u64 {
    let mut world = World::under(&PolicyDraft::default(), 1_500_000);
    for id in 1..=viewers {
        (1..id).for_each(|to| world.planned.network.make_lossy(peer(id), peer(to), link_bps, 10));
        world.join(id, 10 * MBIT);
        world.run(Duration::from_secs(1));
    }
    let mut from_cdn_after = |seconds| -> u64 {
        world.run(Duration::from_secs(seconds));
        let network = &world.planned.network;
        let all = network.nodes.values().map(|node| node.engine.snapshot(network.now));
        all.inspect(|it| assert_eq!(it.playout.stalls, 0))
            .map(|it| it.counters.bytes_from_cdn)
            .sum()
    };
    let (before, after) = (from_cdn_after(120), from_cdn_after(60));
    100_u64.saturating_sub((after - before) * 100 / (viewers * 60 * 6 * MBIT / 8))
}

#[test]
fn slow_links_get_as_many_stripes_as_they_carry() {
    // The links carry one stripe of eight, or two. So the offload can be 37.5, 75, 91.7 and 75 %.
    for (viewers, link_bps, least) in
        [(4, 1_400_000, 30), (7, 1_400_000, 55), (12, 1_400_000, 80), (4, 2_400_000, 65)]
    {
        let offload = offload(viewers, link_bps);
        assert!(offload >= least, "{offload} % of {viewers} viewers with {link_bps} bit/s");
    }
}
