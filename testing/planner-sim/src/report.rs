//! The report of a run: its results beside their theoretical bounds.

use serde::Serialize;

use super::driver::Driver;
use super::latency;
use super::losses::MassEvent;
use super::replay::Replays;
use super::samples::{Crowd, Sample};
use super::stopwatch::Speed;

/// Results, each divided by its bound; `None` if the scenario has no such bound.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Ratios {
    /// The mean depth divided by the least possible one with the same number of roots.
    pub mean_depth: Option<f64>,
    /// The interruptions per viewer-hour divided by the least possible number.
    pub interruptions: Option<f64>,
    /// The number of roots divided by the least possible one.
    pub roots: Option<f64>,
    /// The maximum number of roots during a flash crowd, divided by its bound.
    pub flash_peak: Option<f64>,
}

/// Averages over the measurement, with their bounds.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Averages {
    /// The number of viewers.
    pub viewers: f64,
    /// The mean depth. A root has depth 1.
    pub mean_depth: f64,
    /// The least possible mean depth.
    pub least_mean_depth: f64,
    /// The number of roots.
    pub roots: f64,
    /// The least possible number of roots if peers serve only the track that they watch.
    pub least_roots: f64,
    /// The fraction of the audience's data that comes from other peers.
    pub offload: f64,
    /// Broken paths to viewers, per viewer-hour.
    pub interruptions_per_viewer_hour: f64,
    /// The least possible interruptions per viewer-hour.
    pub least_interruptions: f64,
}

/// The report of a run.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Report {
    /// The scenario's name.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// The number of viewers at the beginning.
    pub peers: u32,
    /// The number of cells at the end, if the audience was divided.
    pub cells: Option<usize>,
    /// The viewers in the largest of them.
    pub largest_cell: Option<u32>,
    /// The results divided by their bounds.
    pub ratios: Ratios,
    /// Moves away from a working source, per viewer-hour.
    pub planned_moves_per_viewer_hour: f64,
    /// A hash of the trees at the end.
    pub state_hash: String,
    /// The length of the measurement.
    pub seconds: u32,
    /// Averages over the measurement.
    pub averages: Averages,
    /// The planner's CPU time.
    pub speed: Speed,
    /// The number of events that the planner received during the measurement.
    pub events: u64,
    /// The 99th percentile of the latency behind the CDN, at the end.
    pub latency_p99_ms: f64,
    /// The figures of the flash crowd, if there was one.
    pub crowd: Option<Crowd>,
    /// The figures of the mass event, if there was one.
    pub mass_event: Option<MassEvent>,
    /// The results of the replays, if they were requested.
    pub replays: Option<Replays>,
    /// Violated invariants.
    pub findings: Vec<String>,
}

impl Report {
    pub(crate) fn of(run: &Driver, seed: u64) -> Self {
        let samples = &run.samples;
        let counts = &run.counts;
        let average = |of: fn(&Sample) -> f64| mean(samples.iter().map(of));
        let viewers = average(|sample| sample.viewers.into());
        let hours = viewers * f64::from(run.scenario.seconds) / 3600.0;
        let stripes = f64::from(run.scenario.channel.stripes);
        let averages = Averages {
            viewers,
            mean_depth: average(|sample| sample.mean_depth),
            least_mean_depth: average(|sample| sample.least_mean_depth),
            roots: average(|sample| sample.roots.into()),
            least_roots: average(|sample| sample.least_roots.into()),
            offload: average(|sample| sample.offload),
            interruptions_per_viewer_hour: counts.interruptions as f64 / hours / stripes,
            least_interruptions: mean(
                samples.iter().filter_map(|sample| sample.least_interruptions),
            ),
        };
        let crowd = run.crowd();
        let cells = run.cells.cell_sizes();
        Self {
            scenario: run.scenario.name.clone(),
            seed,
            peers: run.scenario.peers,
            cells: Some(cells.len()).filter(|count| *count > 1),
            largest_cell: cells.iter().copied().max(),
            ratios: Ratios {
                mean_depth: divided(averages.mean_depth, averages.least_mean_depth),
                interruptions: divided(
                    averages.interruptions_per_viewer_hour,
                    averages.least_interruptions,
                ),
                // The bound assumes that all viewers get the rendition that they want. With a CDN
                // budget, some do not.
                roots: match run.scenario.cdn_budget() {
                    Some(_) => None,
                    None => divided(averages.roots, averages.least_roots),
                },
                flash_peak: crowd.as_ref().and_then(|crowd| {
                    divided(f64::from(crowd.peak_roots), f64::from(crowd.least_peak_roots))
                }),
            },
            planned_moves_per_viewer_hour: counts.planned as f64 / hours,
            state_hash: format!("{:016x}", run.cells.state_hash()),
            seconds: run.scenario.seconds,
            averages,
            speed: run.speed.clone(),
            events: counts.events,
            latency_p99_ms: latency::p99_ms(run, seed),
            crowd,
            mass_event: run.mass.clone(),
            replays: run.replays.clone(),
            findings: run.findings.to_vec(),
        }
    }

    /// Records the final state of a second run, and adds a finding if it differs from this one.
    pub(crate) fn compare_states(&mut self, again: &Self) {
        if let Some(replays) = &mut self.replays {
            replays.second_run.clone_from(&again.state_hash);
        }
        if again.state_hash != self.state_hash {
            let one = &self.state_hash;
            let other = &again.state_hash;
            self.findings.push(format!("two runs: {one} and {other} in the end"));
        }
    }
}

fn divided(result: f64, bound: f64) -> Option<f64> {
    (bound > 0.0 && result.is_finite()).then(|| result / bound)
}

fn mean(values: impl Iterator<Item = f64> + Clone) -> f64 {
    values.clone().sum::<f64>() / values.count().max(1) as f64
}
