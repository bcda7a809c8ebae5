//! Mass events: part of the audience disappears at once, and the planner learns of it after the
//! detection time.

use espalier_orchestrator_core::standalone::{MAX_REMOVED_PER_EVENT, PeerSlot};

use super::{Driver, Event};
use crate::losses::MassEvent;
use crate::overlay::Overlay;
use crate::stopwatch::Kind;

impl<O: Overlay> Driver<O> {
    pub(super) fn lose(&mut self) {
        self.losses.trigger(&mut self.audience, self.now);
        let noticed_at = self.now + self.scenario.network.detection_ms;
        self.event_queue.add(noticed_at, Event::MassEventNoticed);
    }

    pub(super) fn handle_mass_event(&mut self) {
        let lost = core::mem::take(&mut self.losses.lost).into_iter();
        let there = |(slot, serial): &(PeerSlot, u32)| {
            let viewer = self.audience.viewer(*slot);
            viewer.occupied && viewer.serial == *serial
        };
        let mut lost: Vec<_> = lost.filter(there).map(|(slot, _)| slot).collect();
        // As in production, each cell removes its own peers in full slices.
        let cell = |slot: &PeerSlot| self.overlay.cell_of(*slot);
        lost.sort_by_key(cell);
        let by_cell = lost.chunk_by(|one, other| cell(one) == cell(other));
        let slices: Vec<_> = by_cell.flat_map(|it| it.chunks(MAX_REMOVED_PER_EVENT)).collect();
        let before = self.counts.edges;
        self.record_orphans(&lost);
        for slice in &slices {
            let (overlay, now) = (&mut self.overlay, super::millis(self.now));
            self.stopwatch.measure(Kind::Mass, || overlay.lose(slice, now));
        }
        for slice in slices {
            self.ask(Kind::Mass, |overlay, now| overlay.leave(slice, now));
            self.check_now_and_then();
            for slot in slice {
                self.remove_viewer(*slot);
            }
            self.apply(true);
        }
        self.losses.mass = Some(MassEvent {
            peers: lost.len() as u64,
            orphan_heads: self.orphans.len() as u64,
            edges: self.counts.edges - before,
        });
    }
}
