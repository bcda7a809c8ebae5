//! Computes how far viewers are behind live if segments are published in parts, and how far they
//! would be by the hop formula.
//!
//! A player can use a part when it has the last chunk. The interval between chunks is that of the
//! slowest uplink on the path, which sends each chunk to all its children.

use serde::Serialize;

use super::report::{Latency, float};
use super::scenario::{Parts, Scenario};

/// How far viewers are behind live, in seconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct BehindLive {
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The median by the hop formula with the least possible depths.
    pub formula_p50: f64,
    /// The 99th percentile by the same formula.
    pub formula_p99: f64,
}

impl BehindLive {
    /// Computes the figures from the times that the tree needs until viewers have a part, in
    /// milliseconds. `sorted` has the simulated times in ascending order. `least` has those of the
    /// hop formula, each with the fraction of viewers that need at most this time.
    pub(crate) fn new(parts: &Parts, sorted: &[f64], least: &[(f64, f64)]) -> Self {
        let before = f64::from(parts.signed_after_ms + parts.hold_back_ms);
        let seconds = |tree: f64| (before + tree) / 1000.0;
        let best = |part: f64| {
            let reached = least.iter().find(|(_, reached)| *reached >= part);
            reached.or(least.last()).map_or(0.0, |(tree, _)| *tree)
        };
        Self {
            p50: seconds(Latency::at(sorted, 0.5)),
            p99: seconds(Latency::at(sorted, 0.99)),
            formula_p50: seconds(best(0.5)),
            formula_p99: seconds(best(0.99)),
        }
    }
}

/// Returns how many chunks of a part follow its first one. The result may be a fraction.
pub(crate) fn chunks_behind_the_first(scenario: &Scenario) -> f64 {
    let Some(parts) = &scenario.channel.parts else {
        return 0.0;
    };
    let bits = float(scenario.highest_rate_bps()) * f64::from(parts.duration_ms) / 1000.0;
    (bits / (f64::from(scenario.network.chunk_bytes) * 8.0) - 1.0).max(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_is_the_sum_of_the_tree_and_the_hold_back() {
        let parts = Parts { duration_ms: 500, signed_after_ms: 100, hold_back_ms: 1_500 };
        let least = [(50.0, 0.4), (150.0, 0.9), (250.0, 1.0)];
        let behind = BehindLive::new(&parts, &[100.0, 200.0, 400.0], &least);
        let expected = BehindLive { p50: 1.8, p99: 2.0, formula_p50: 1.75, formula_p99: 1.85 };
        assert_eq!(behind, expected);
    }
}
