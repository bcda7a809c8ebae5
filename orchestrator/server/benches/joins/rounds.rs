//! Rounds with a fixed number of concurrent operations, and their latencies.

use core::fmt;
use std::time::{Duration, Instant};

use crate::support::compared::Run;

/// The rounds of a measurement: one for each number of concurrent operations, all of the same
/// length.
#[derive(Clone)]
pub(crate) struct Rounds {
    pub(crate) length: Duration,
    pub(crate) in_flight: Vec<usize>,
}

/// The result of one round.
pub(crate) struct Round {
    in_flight: usize,
    per_second: f64,
    p50: Duration,
    p99: Duration,
    max: Duration,
}

impl Rounds {
    /// Runs all rounds. `operation` gets the number of its worker, and returns the duration of the
    /// part that is to be measured.
    pub(crate) async fn run<F>(&self, operation: impl Fn(usize) -> F) -> anyhow::Result<Vec<Round>>
    where
        F: Future<Output = anyhow::Result<Duration>>,
    {
        let mut measured = Vec::new();
        for &in_flight in &self.in_flight {
            let begun = Instant::now();
            let workers = (0..in_flight).map(|worker| {
                let operation = &operation;
                async move {
                    let mut took = Vec::new();
                    while begun.elapsed() < self.length {
                        took.push(operation(worker).await?);
                    }
                    anyhow::Ok(took)
                }
            });
            let took = futures::future::try_join_all(workers).await?;
            let round = Round::of(in_flight, begun.elapsed(), took.concat());
            eprintln!("{round}");
            measured.push(round);
        }
        Ok(measured)
    }
}

impl Round {
    fn of(in_flight: usize, length: Duration, mut took: Vec<Duration>) -> Self {
        took.sort_unstable();
        let at = |share: f64| {
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                clippy::cast_precision_loss,
                reason = "a place in a list"
            )]
            let place = ((took.len() as f64 * share) as usize).min(took.len().saturating_sub(1));
            took.get(place).copied().unwrap_or_default()
        };
        #[expect(clippy::cast_precision_loss, reason = "for people")]
        let per_second = took.len() as f64 / length.as_secs_f64();
        Self { in_flight, per_second, p50: at(0.5), p99: at(0.99), max: at(1.0) }
    }

    /// Returns the round's figures by name. `what` is the name of the operation.
    pub(crate) fn figures(&self, what: &str) -> Run {
        let figures = [
            ("per second", self.per_second),
            ("p50 ms", millis(self.p50)),
            ("p99 ms", millis(self.p99)),
            ("max ms", millis(self.max)),
        ];
        let named =
            |(name, value)| (format!("{what}, {} in flight, {name}", self.in_flight), value);
        figures.map(named).into()
    }
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>5} in flight: {:.0} per second, p50 {:.1}, p99 {:.1}, max {:.1} ms",
            self.in_flight,
            self.per_second,
            millis(self.p50),
            millis(self.p99),
            millis(self.max)
        )
    }
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}
