//! Measures the CPU time of the planner's calls, so that other load on the machine does not count.

use std::time::Duration;

use hdrhistogram::Histogram;
use nix::time::{ClockId, clock_gettime};
use serde::Serialize;

/// The kind of a planner call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Join,
    Leave,
    Other,
    /// The calls that handle a mass event.
    Mass,
}

const KINDS: usize = 4;

/// The planner's CPU time. Unlike the rest of a report, it differs between runs.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Speed {
    /// The mean for an event.
    pub mean_event_us: f64,
    /// The 99th percentile for a join.
    pub join_p99_us: f64,
    /// The 99th percentile for a leave.
    pub leave_p99_us: f64,
    /// The longest call, except those of a mass event.
    pub worst_event_us: f64,
    /// The longest call of a mass event.
    pub worst_mass_slice_us: f64,
}

/// Measures calls, in nanoseconds.
#[derive(Debug)]
pub(crate) struct Stopwatch {
    histograms: [Histogram<u64>; KINDS],
    total_nanos: u64,
}

impl Stopwatch {
    pub(crate) fn new() -> Self {
        let histogram = |_| {
            let an_hour = 3_600_000_000_000;
            Histogram::new_with_bounds(1, an_hour, 2).expect("invariant: these bounds are allowed")
        };
        Self { histograms: core::array::from_fn(histogram), total_nanos: 0 }
    }

    /// Measures a call and returns its result.
    pub(crate) fn measure<T>(&mut self, kind: Kind, call: impl FnOnce() -> T) -> T {
        let before = processor_time();
        let result = call();
        let nanos = u64::try_from((processor_time() - before).as_nanos()).unwrap_or(u64::MAX);
        self.total_nanos += nanos;
        self.histograms[kind as usize].saturating_record(nanos);
        result
    }

    pub(crate) fn speed(&self, events: u64) -> Speed {
        let [join, leave, other, mass] = &self.histograms;
        let micros = |nanos| crate::report::float(nanos) / 1000.0;
        Speed {
            mean_event_us: micros(self.total_nanos / events.max(1)),
            join_p99_us: micros(join.value_at_quantile(0.99)),
            leave_p99_us: micros(leave.value_at_quantile(0.99)),
            worst_event_us: micros(join.max().max(leave.max()).max(other.max())),
            worst_mass_slice_us: micros(mass.max()),
        }
    }
}

/// Returns the processor time that this thread has had.
fn processor_time() -> Duration {
    let ran = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID);
    ran.expect("invariant: every system has this clock").into()
}
