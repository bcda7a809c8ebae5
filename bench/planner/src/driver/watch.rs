//! Observes a run: checks invariants and takes samples.

use super::Driver;
use crate::overlay::Overlay;

impl<O: Overlay> Driver<O> {
    pub(super) fn check_now_and_then(&mut self) {
        let Some(every) = self.check_every else {
            return;
        };
        if self.counts.events.is_multiple_of(every) {
            self.check();
        }
    }

    pub(super) fn check(&mut self) {
        if self.findings.is_empty() {
            self.findings.extend(self.overlay.findings());
        }
    }

    /// Rebuilds the planner from its snapshot after each quarter of the measurement.
    pub(super) fn replay(&mut self, passed: f64) {
        let due = f64::from(u32::try_from(self.rebuilds.len()).unwrap_or(u32::MAX)) + 1.0;
        if !self.replays || passed * 4.0 < due {
            return;
        }
        if let Some(replay) = self.overlay.replay(super::millis(self.now)) {
            self.findings.extend(replay.findings.iter().cloned());
            self.rebuilds.push(replay);
        }
    }

    /// Takes a sample of the trees and the audience.
    pub(super) fn observe(&mut self) {
        self.samples.take(&self.overlay, &self.audience, &self.trees, self.now, &self.counts);
    }
}
