//! The effect of broken paths on playback: a fluid model of player buffers.
//!
//! When a source disappears, its children notice it after the detection time. They ask their
//! standby, and if that is gone too, the CDN. Meanwhile, all viewers below play from their buffers.
//! Afterwards, the buffers refill, because the viewers then receive at twice the stream's rate. A
//! viewer stalls if the breaks on its path are so close together that they add up to more than its
//! buffer.
//!
//! A break is evaluated when the buffer would be full again. By then, all other breaks that could
//! add to it are known. Only the latest break of each edge is kept.

use std::collections::VecDeque;

use espalier_orchestrator_core::standalone::{PeerSlot, SourceSlot, TreeId};

use super::overlay::Overlay;
use super::scenario::Network;

/// A break of an edge: when data flowed again, and how long there was none.
#[derive(Debug, Clone, Copy, Default)]
struct Break {
    over: u32,
    lasted: u32,
}

/// The result of evaluating one break.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Stall {
    /// The top of the subtree that stalled, if any did.
    pub(crate) peer: Option<PeerSlot>,
    pub(crate) tree: u8,
    /// How long playback stalled for each viewer in the subtree.
    pub(crate) ms: u32,
}

/// The recent breaks of all edges.
#[derive(Debug)]
pub(crate) struct Delivery {
    buffer_ms: u32,
    trees: Vec<TreeId>,
    breaks: Vec<Break>,
    /// The breaks to evaluate: when to do so, the slot, the tree, and the break's end, which
    /// identifies it.
    pending: VecDeque<(u32, PeerSlot, u8, u32)>,
}

/// The maximum number of hops towards the CDN that are evaluated.
const FARTHEST: usize = 128;

impl Delivery {
    pub(crate) fn new(network: &Network, trees: Vec<TreeId>) -> Self {
        Self { buffer_ms: network.buffer_ms, trees, breaks: Vec::new(), pending: VecDeque::new() }
    }

    /// Clears the breaks of a slot that a new peer has taken.
    pub(crate) fn forget(&mut self, slot: PeerSlot) {
        let trees = self.trees.len();
        let first = slot.0 as usize * trees;
        if let Some(breaks) = self.breaks.get_mut(first..first + trees) {
            breaks.fill(Break::default());
        }
    }

    /// Records that the peer's source fell silent at `from` and that data flows again after
    /// `lasted`.
    pub(crate) fn broke(&mut self, slot: PeerSlot, tree: u8, from: u32, lasted: u32) {
        let at = slot.0 as usize * self.trees.len() + usize::from(tree);
        if at >= self.breaks.len() {
            self.breaks.resize(at + self.trees.len(), Break::default());
        }
        let over = from + lasted;
        self.breaks[at] = Break { over, lasted };
        // At twice the stream's rate, a viewer catches up in the time for which it received
        // nothing. That is at most the length of the buffer, unless it stalls.
        self.pending.push_back((over + self.buffer_ms, slot, tree, over));
    }

    /// Evaluates the next break that is due. Returns `None` if none is due.
    pub(crate) fn settle_next(&mut self, overlay: &impl Overlay, now: u32) -> Option<Stall> {
        let (due, slot, tree, over) = self.pending.front().copied()?;
        if due > now {
            return None;
        }
        self.pending.pop_front();
        let own = self.break_of(slot, tree);
        // This break is obsolete if the peer has left or its edge has broken again.
        if own.over != over {
            return Some(Stall::default());
        }
        let missing = self.missing(overlay, slot, tree, own);
        let ms = missing.saturating_sub(self.buffer_ms);
        let peer = (ms > 0).then_some(slot);
        Some(Stall { peer, tree, ms })
    }

    /// Returns how far a viewer fell behind at most, in milliseconds, through this break and those
    /// on its path to the CDN that are close enough to add to it.
    fn missing(&self, overlay: &impl Overlay, slot: PeerSlot, tree: u8, own: Break) -> u32 {
        let mut breaks = vec![own];
        let (mut first, mut last) = (own.over - own.lasted, own.over);
        let mut at = slot;
        for _ in 0..FARTHEST {
            let Some(SourceSlot::Peer(parent)) = overlay.source(at, self.trees[usize::from(tree)])
            else {
                break;
            };
            at = parent;
            let other = self.break_of(parent, tree);
            let from = other.over - other.lasted;
            let touches = other.over + self.buffer_ms > first && from < last + self.buffer_ms;
            if other.lasted > 0 && touches {
                breaks.push(other);
                (first, last) = (first.min(from), last.max(other.over));
            }
        }
        behind(&mut breaks)
    }

    fn break_of(&self, slot: PeerSlot, tree: u8) -> Break {
        let at = slot.0 as usize * self.trees.len() + usize::from(tree);
        self.breaks.get(at).copied().unwrap_or_default()
    }
}

/// Returns how far these breaks make a viewer fall behind at most, in milliseconds. It receives
/// nothing while any of them lasts, so the overlap of two breaks counts once. Between breaks, it
/// catches up, because it receives at twice the stream's rate.
fn behind(breaks: &mut [Break]) -> u32 {
    breaks.sort_unstable_by_key(|one| one.over - one.lasted);
    let (mut missing, mut most, mut broken_until) = (0, 0, 0);
    for one in breaks {
        let from = one.over - one.lasted;
        missing = u32::saturating_sub(missing, from.saturating_sub(broken_until));
        missing += one.over.saturating_sub(from.max(broken_until));
        broken_until = broken_until.max(one.over);
        most = most.max(missing);
    }
    most
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scenario;
    use crate::baselines::{Baseline, Rule};
    use espalier_orchestrator_core::standalone::Newcomer;
    use espalier_orchestrator_core::{PeerId, PeerProfile, PeerRole, TrackIndex};
    use std::time::Duration;

    const TREE: TreeId = TreeId { track: TrackIndex(0), stripe: 0 };

    /// Builds a chain of three peers below the CDN.
    fn chain() -> (Baseline, Vec<PeerSlot>) {
        let mut overlay = Baseline::new(Rule::MinimumDepth, 1_000, 1, 1, 7);
        let slots = (0..3_u64).map(|number| {
            let now = Duration::from_secs(number);
            let slot = overlay.join(
                Newcomer {
                    id: PeerId(number),
                    role: PeerRole::Contributor,
                    upload_bps: 1_000_000,
                    profile: PeerProfile::default(),
                    wanted: Vec::new(),
                },
                now,
            );
            overlay.arrived(slot, TREE, now);
            slot
        });
        let slots = slots.collect();
        (overlay, slots)
    }

    fn stalls(breaks: &[(usize, u32, u32)]) -> u32 {
        let (overlay, slots) = chain();
        let network = Scenario::load("steady").unwrap().network;
        let mut delivery = Delivery::new(&network, vec![TREE]);
        for (slot, from, lasted) in breaks {
            delivery.broke(slots[*slot], 0, *from, *lasted);
        }
        let mut ms = 0;
        while let Some(stall) = delivery.settle_next(&overlay, 1_000_000) {
            ms = ms.max(stall.ms);
        }
        ms
    }

    #[test]
    fn a_break_within_the_buffer_is_not_seen_and_a_longer_one_is() {
        assert_eq!(stalls(&[(2, 1_000, 4_000)]), 0);
        assert_eq!(stalls(&[(2, 1_000, 4_500)]), 500);
    }

    #[test]
    fn breaks_at_the_same_time_are_one() {
        assert_eq!(stalls(&[(1, 1_000, 3_000), (2, 1_000, 3_000)]), 0);
        assert_eq!(stalls(&[(1, 1_000, 3_000), (2, 2_500, 3_000)]), 500);
    }

    #[test]
    fn breaks_on_one_path_add_up_unless_there_was_time_to_make_up_for_the_first() {
        assert_eq!(stalls(&[(1, 1_000, 2_500), (2, 3_500, 2_500)]), 1_000);
        assert_eq!(stalls(&[(2, 1_000, 2_500), (1, 4_000, 2_500)]), 500);
        assert_eq!(stalls(&[(1, 1_000, 2_500), (2, 10_000, 2_500)]), 0);
    }
}
