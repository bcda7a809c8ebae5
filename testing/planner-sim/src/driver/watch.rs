//! Observes a run: checks invariants and snapshots.

use super::Driver;

impl Driver {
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
            let findings = self.cells.planners().flat_map(|planner| planner.check());
            self.findings.extend(findings.map(|finding| format!("{finding:?}")));
        }
    }

    /// Rebuilds the planner from its snapshot after each quarter of the measurement.
    pub(super) fn replay(&mut self, passed: f64) {
        let due =
            self.replays.as_mut().filter(|replays| passed * 4.0 >= f64::from(replays.rebuilds + 1));
        if let Some((replays, planner)) = due.zip(self.cells.planners().next()) {
            self.findings.extend(replays.rebuild(planner, super::millis(self.now)));
        }
    }
}
