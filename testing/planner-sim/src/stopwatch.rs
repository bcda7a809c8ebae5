//! Measures the CPU time of the planner's calls, so that other load on the machine does not count.

use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use serde::Serialize;

/// The planner's CPU time. Unlike the rest of a report, it differs between runs.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Speed {
    /// The sum for all events.
    pub total_us: f64,
    /// The longest event. Each slice of a mass event counts as one.
    pub worst_event_us: f64,
}

impl Speed {
    /// Measures a call and returns its result.
    pub(crate) fn measure<T>(&mut self, call: impl FnOnce() -> T) -> T {
        let (result, micros) = cpu_micros(call);
        self.total_us += micros;
        self.worst_event_us = self.worst_event_us.max(micros);
        result
    }
}

/// Returns the result of a call, and its CPU time in microseconds.
pub fn cpu_micros<T>(call: impl FnOnce() -> T) -> (T, f64) {
    let clock =
        || clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).expect("invariant: the clock exists");
    let before = clock();
    let result = call();
    (result, Duration::from(clock() - before).as_secs_f64() * 1e6)
}
