//! Tests of whole runs: every scenario with the fluid model, and some with real relay engines.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, and so do its helpers")]

mod relays;
mod scenarios;

use espalier_planner_bench::{MassEvent, Report, Speed};

/// Returns a report without the values that differ between machines and between runs.
fn without_timings(report: &Report) -> Report {
    let mass = |mass: &MassEvent| MassEvent { worst_slice_ms: 0.0, ..mass.clone() };
    Report {
        events_per_second: 0.0,
        join_p99_us: 0.0,
        leave_p99_us: 0.0,
        worst_event_us: 0.0,
        speed: Speed::default(),
        replays: None,
        mass_event: report.mass_event.as_ref().map(mass),
        ..report.clone()
    }
}
