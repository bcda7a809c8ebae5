//! Computes how far viewers are behind the CDN: the network's latency, the time in which each
//! parent sends a chunk, and the time to verify it.
//!
//! A parent sends a chunk to one child after the other, so the k-th child has it after k times the
//! time that the uplink needs for one. A peer passes a chunk on when it is complete, long before
//! its segment is.

use espalier_orchestrator_core::standalone::{PeerSlot, SourceSlot, TreeId};

use super::overlay::Trees;
use super::report::Played;
use espalier_peer_network::SimRng;

/// The maximum number of viewers in a sample.
const SAMPLED: u64 = 20_000;
const FARTHEST: usize = 128;

/// Returns the latencies of a sample of viewers, sorted, in milliseconds. A viewer's latency is the
/// time until it has the first chunk of an object.
pub(crate) fn sample<O: Trees>(run: &Played<'_, O>, rng: &mut SimRng) -> Vec<f64> {
    let slots = u64::from(run.audience.slots());
    let stripes = usize::from(run.scenario.channel.stripes);
    let mut latencies = Vec::new();
    let mut siblings = Vec::new();
    for _ in 0..SAMPLED.min(2 * slots) {
        let slot = PeerSlot(u32::try_from(rng.below(slots.max(1))).unwrap_or(0));
        let viewer = run.audience.viewer(slot);
        if viewer.is_present(run.now) {
            let tree = run.trees[usize::from(viewer.track) * stripes];
            latencies.extend(one(run, slot, tree, &mut siblings));
        }
    }
    latencies.sort_by(f64::total_cmp);
    latencies
}

/// Returns a viewer's latency in milliseconds; `None` if it has no path to the CDN.
fn one<O: Trees>(
    run: &Played<'_, O>,
    slot: PeerSlot,
    tree: TreeId,
    siblings: &mut Vec<PeerSlot>,
) -> Option<f64> {
    let (network, audience) = (&run.scenario.network, run.audience);
    let chunk_kbit = f64::from(network.chunk_bytes) * 8.0 / 1000.0;
    let mut at = slot;
    let mut sum = 0.0;
    for _ in 0..FARTHEST {
        sum += network.processing_ms;
        match run.overlay.source(at, tree)? {
            SourceSlot::Cdn => {
                let access = f64::from(audience.viewer(at).location.access) / 10.0;
                return Some(sum + network.near_ms + access);
            }
            SourceSlot::Peer(parent) => {
                siblings.clear();
                run.overlay.children(parent, tree, siblings);
                let turn = siblings.iter().take_while(|child| **child != at).count() + 1;
                let uplink = audience.real_uplink_kbps(parent);
                let count = |children: usize| u32::try_from(children).map_or(1.0, f64::from);
                let each = chunk_kbit / uplink * 1000.0;
                sum += count(turn) * each;
                let (one, other) = (audience.viewer(at).location, audience.viewer(parent).location);
                sum += audience.network_model().latency_ms(one, other);
                at = parent;
            }
        }
    }
    None
}
