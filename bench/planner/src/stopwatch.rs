//! Measures how long the planner's calls take, by kind of call.
//!
//! Time in which the thread had to wait for a processor does not count. The system reports the
//! thread's processor time, which is read after each long call. It is also read regularly in
//! between, so that little waiting time from earlier calls is subtracted from a long one.

use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use nix::time::{ClockId, clock_gettime};
use quanta::Clock;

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

/// Calls longer than this are corrected by the time in which the thread waited for a processor.
const LONG_NANOS: u64 = 50_000;

/// The maximum number of calls between two readings of the thread's processor time.
const BETWEEN: u32 = 64;

/// Measures calls, in nanoseconds.
#[derive(Debug)]
pub(crate) struct Stopwatch {
    clock: Clock,
    /// The last reading of the thread's processor time: the clock's value, the processor time, and
    /// the number of calls since then.
    asked: (u64, Duration, u32),
    histograms: [Histogram<u64>; KINDS],
    /// How long all calls took together.
    pub(crate) nanos: u64,
}

impl Stopwatch {
    pub(crate) fn new() -> Self {
        let histogram = |_| {
            let an_hour = 3_600_000_000_000;
            Histogram::new_with_bounds(1, an_hour, 2).expect("invariant: these bounds are allowed")
        };
        let clock = Clock::new();
        Self {
            asked: (clock.raw(), processor_time(), 0),
            clock,
            histograms: core::array::from_fn(histogram),
            nanos: 0,
        }
    }

    /// Measures a call and returns its result.
    pub(crate) fn measure<T>(&mut self, kind: Kind, call: impl FnOnce() -> T) -> T {
        let before = self.clock.raw();
        let result = call();
        let after = self.clock.raw();
        let mut nanos = self.clock.delta_as_nanos(before, after);
        self.asked.2 += 1;
        if nanos > LONG_NANOS || self.asked.2 == BETWEEN {
            let waited = self.waited_nanos();
            if nanos > LONG_NANOS {
                nanos = nanos.saturating_sub(waited);
            }
        }
        self.nanos += nanos;
        self.histograms[kind as usize].saturating_record(nanos);
        result
    }

    /// Returns how long the thread has waited for a processor since the last reading.
    fn waited_nanos(&mut self) -> u64 {
        let (clock, ran) = (self.clock.raw(), processor_time());
        let (clock_before, ran_before, _) = core::mem::replace(&mut self.asked, (clock, ran, 0));
        let passed = Duration::from_nanos(self.clock.delta_as_nanos(clock_before, clock));
        let waited = passed.saturating_sub(ran.saturating_sub(ran_before));
        u64::try_from(waited.as_nanos()).unwrap_or(u64::MAX)
    }

    /// Discards all measurements.
    pub(crate) fn reset(&mut self) {
        self.histograms.iter_mut().for_each(Histogram::reset);
        self.nanos = 0;
    }

    /// Returns the number of calls of one kind.
    pub(crate) fn calls(&self, kind: Kind) -> u64 {
        self.histograms[kind as usize].len()
    }

    /// Returns a quantile of the time that calls of one kind took, in microseconds.
    pub(crate) fn quantile_us(&self, kind: Kind, quantile: f64) -> f64 {
        micros(self.histograms[kind as usize].value_at_quantile(quantile))
    }

    /// Returns the longest call except those of mass events, in microseconds.
    pub(crate) fn worst_us(&self) -> f64 {
        let single = &self.histograms[..Kind::Mass as usize];
        let longest = single.iter().map(Histogram::max).max();
        micros(longest.unwrap_or(0))
    }
}

fn micros(nanos: u64) -> f64 {
    Duration::from_nanos(nanos).as_secs_f64() * 1e6
}

/// A point in time: the clock's value and the thread's processor time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    clock: Instant,
    processor: Duration,
}

impl Moment {
    pub(crate) fn now() -> Self {
        Self { clock: Instant::now(), processor: processor_time() }
    }

    /// Returns the time since then.
    pub(crate) fn spent(&self) -> Spent {
        Spent {
            clock: self.clock.elapsed(),
            processor: processor_time().saturating_sub(self.processor),
        }
    }
}

/// Elapsed time, and the processor time that the thread had in it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Spent {
    pub(crate) clock: Duration,
    pub(crate) processor: Duration,
}

impl Spent {
    pub(crate) fn add(&mut self, more: Self) {
        self.clock += more.clock;
        self.processor += more.processor;
    }

    /// Returns the time without `part`, which was spent on something else.
    pub(crate) fn without(self, part: Self) -> Self {
        Self {
            clock: self.clock.saturating_sub(part.clock),
            processor: self.processor.saturating_sub(part.processor),
        }
    }
}

/// Returns the processor time that this thread has had.
fn processor_time() -> Duration {
    let ran = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID);
    ran.expect("invariant: every system has this clock").into()
}
