//! The report of a run: its results beside their theoretical bounds.

use espalier_orchestrator_core::standalone::TreeId;
use serde::Serialize;

use super::audience::Audience;
use super::cdn_budget::CdnBudget;
use super::counts::Counts;
use super::latency;
use super::losses::MassEvent;
use super::overlay::{Replay, Trees};
use super::samples::{Crowd, Sample, Samples};
use super::scenario::Scenario;
use super::stopwatch::{Speed, Stopwatch};
use espalier_peer_network::SimRng;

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
    /// The maximum depth in all samples.
    pub max_depth: u32,
    /// The number of roots.
    pub roots: f64,
    /// The least possible number of roots if peers serve only the track that they watch.
    pub least_roots: f64,
    /// The least possible number of roots if every peer can serve every track.
    pub least_roots_with_helpers: f64,
    /// The fraction of the audience's data that comes from other peers.
    pub offload: f64,
    /// Broken paths to viewers, per viewer-hour.
    pub interruptions_per_viewer_hour: f64,
    /// The least possible interruptions per viewer-hour.
    pub least_interruptions: f64,
    /// Moves away from a failed source, per viewer-hour.
    pub repairs_per_viewer_hour: f64,
    /// The mean time from a source's silence until data flows from another one.
    pub break_to_repair_ms: f64,
    /// The longest such time.
    pub longest_break_ms: u32,
}

/// The viewers' latency behind the CDN, in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Latency {
    /// The median.
    pub p50_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
}

/// The results of repeating a run and of rebuilding its planner from snapshots.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Replays {
    /// The state hash at the end of the second run.
    pub second_run: String,
    /// How often the planner was rebuilt.
    pub rebuilds: usize,
    /// The longest time to create a planner from the records, in milliseconds.
    pub rebuild_ms: f64,
    /// The size of that snapshot.
    pub snapshot_bytes: usize,
    /// The time in which that planner computed the possible offload, in milliseconds.
    pub possible_offload_ms: f64,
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
    /// The latency at the end.
    pub latency: Latency,
    /// The figures of the flash crowd, if there was one.
    pub crowd: Option<Crowd>,
    /// The CDN's load, if it had a budget.
    pub cdn_budget: Option<CdnBudget>,
    /// The figures of the mass event, if there was one.
    pub mass_event: Option<MassEvent>,
    /// The results of the replays, if they were requested.
    pub replays: Option<Replays>,
    /// Violated invariants.
    pub findings: Vec<String>,
    /// The samples over time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub series: Vec<Sample>,
}

/// The data of a finished run.
#[derive(Debug)]
pub(crate) struct Played<'a, O> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) overlay: &'a O,
    pub(crate) audience: &'a Audience,
    pub(crate) trees: &'a [TreeId],
    pub(crate) stopwatch: &'a Stopwatch,
    pub(crate) counts: &'a Counts,
    pub(crate) samples: &'a Samples,
    pub(crate) mass: Option<&'a MassEvent>,
    pub(crate) rebuilds: &'a [Replay],
    pub(crate) findings: &'a [String],
    pub(crate) now: u32,
}

impl Report {
    pub(crate) fn of<O: Trees>(run: &Played<'_, O>, seed: u64) -> Self {
        let averages = averages(run);
        let hours = run.samples.viewer_hours();
        let (counts, stopwatch) = (run.counts, run.stopwatch);
        let crowd = run.samples.crowd.clone();
        let cells = run.overlay.cell_sizes();
        Self {
            scenario: run.scenario.name.clone(),
            seed,
            peers: run.scenario.peers,
            cells: Some(cells.len()).filter(|count| *count > 0),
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
            planned_moves_per_viewer_hour: float(counts.planned) / hours,
            state_hash: format!("{:016x}", run.overlay.state_hash()),
            seconds: run.scenario.seconds,
            averages,
            speed: stopwatch.speed(counts.events),
            events: counts.events,
            latency: latency_of(run, seed),
            crowd,
            cdn_budget: CdnBudget::of(run),
            mass_event: run.mass.cloned(),
            replays: replays(run),
            findings: run.findings.to_vec(),
            series: run.samples.series.clone(),
        }
    }

    /// Records the final state of a second run, and adds a finding if it differs from this one.
    pub(crate) fn compare_states(&mut self, again: &Self) {
        if let Some(replays) = &mut self.replays {
            replays.second_run.clone_from(&again.state_hash);
        }
        if again.state_hash != self.state_hash {
            let (one, other) = (&self.state_hash, &again.state_hash);
            self.findings.push(format!("two runs: {one} and {other} in the end"));
        }
    }
}

fn replays<O: Trees>(run: &Played<'_, O>) -> Option<Replays> {
    let longest = run.rebuilds.iter().max_by_key(|replay| replay.rebuilt)?;
    Some(Replays {
        second_run: String::new(),
        rebuilds: run.rebuilds.len(),
        rebuild_ms: longest.rebuilt.as_secs_f64() * 1000.0,
        snapshot_bytes: longest.snapshot_bytes,
        possible_offload_ms: longest.estimated.as_secs_f64() * 1000.0,
    })
}

fn divided(result: f64, bound: f64) -> Option<f64> {
    (bound > 0.0 && result.is_finite()).then(|| result / bound)
}

fn averages<O: Trees>(run: &Played<'_, O>) -> Averages {
    let (samples, counts) = (run.samples, run.counts);
    let series = &samples.series;
    let mean = |of: fn(&Sample) -> f64| mean(series, of);
    let viewer_hours = samples.viewer_hours();
    let hourly = |count: u64| float(count) / f64::max(viewer_hours, 1e-9);
    let deepest = series.iter().map(|sample| sample.max_depth).max();
    Averages {
        viewers: viewer_hours * 3600.0 / f64::from(run.scenario.seconds),
        mean_depth: mean(|sample| sample.mean_depth),
        least_mean_depth: mean(|sample| sample.least_mean_depth),
        max_depth: deepest.unwrap_or(0),
        roots: mean(|sample| f64::from(sample.roots)),
        least_roots: mean(|sample| f64::from(sample.least_roots)),
        least_roots_with_helpers: self::mean(&samples.rare_bounds, |rare| rare.roots_with_helpers),
        offload: mean(|sample| sample.offload),
        interruptions_per_viewer_hour: hourly(counts.interruptions)
            / f64::from(run.scenario.channel.stripes),
        least_interruptions: self::mean(&samples.rare_bounds, |rare| rare.interruptions),
        repairs_per_viewer_hour: hourly(counts.repairs),
        break_to_repair_ms: float(counts.break_ms) / f64::max(float(counts.breaks), 1.0),
        longest_break_ms: counts.longest_break_ms,
    }
}

pub(crate) fn mean<T>(values: &[T], of: fn(&T) -> f64) -> f64 {
    values.iter().map(of).sum::<f64>() / float(values.len().max(1) as u64)
}

fn latency_of<O: Trees>(run: &Played<'_, O>, seed: u64) -> Latency {
    let mut rng = SimRng::new(seed).stream("latency", 0);
    let sorted = latency::sample(run, &mut rng);
    let at = |percent: usize| sorted.get(sorted.len() * percent / 100).copied().unwrap_or(0.0);
    Latency { p50_ms: at(50), p99_ms: at(99) }
}

#[expect(clippy::cast_precision_loss, reason = "counts of one run")]
pub(crate) fn float(count: u64) -> f64 {
    count as f64
}
