//! Rebuilds a planner from its snapshot, as the next owner of its cell would.

use std::time::Duration;

use espalier_orchestrator_core::standalone::Planner;
use serde::Serialize;

use crate::stopwatch::cpu_micros;

/// The results of repeating a run and of rebuilding its planner from snapshots.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Replays {
    /// The state hash at the end of the second run.
    pub second_run: String,
    /// How often a planner was rebuilt.
    pub rebuilds: u32,
    /// The longest CPU time that this took.
    pub rebuild_us: f64,
}

impl Replays {
    /// Creates two planners from a snapshot. Returns violated invariants and differing states.
    pub(crate) fn rebuild(&mut self, live: &Planner, now: Duration) -> Vec<String> {
        let snapshot = live.snapshot();
        let rebuild =
            || Planner::from_snapshot(&snapshot, now).expect("invariant: a snapshot can be read");
        let (one, micros) = cpu_micros(rebuild);
        self.rebuilds += 1;
        self.rebuild_us = self.rebuild_us.max(micros);
        let mut findings: Vec<_> =
            one.check().iter().map(|finding| format!("replay: {finding:?}")).collect();
        let hashes = [live, &one, &rebuild()].map(Planner::state_hash);
        if hashes.iter().any(|hash| *hash != hashes[0]) {
            findings.push(format!("replay: other states after {now:?}: {hashes:x?}"));
        }
        findings
    }
}
