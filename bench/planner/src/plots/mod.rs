//! Plots of runs as SVG: depth, roots, offload, interruptions and latency, each beside its
//! bound.

mod chart;

use std::path::{Path, PathBuf};

use plotters::prelude::SVGBackend;

use super::report::Report;
use super::samples::Sample;
use chart::{Chart, Line, SIZE};

/// The number of intervals in the plot of interruptions.
const SPANS: usize = 24;

/// Why a directory or a chart could not be written.
#[derive(Debug, thiserror::Error)]
#[error("{} could not be written: {reason}", path.display())]
pub struct PlotError {
    path: PathBuf,
    reason: String,
}

impl PlotError {
    fn new(path: &Path, reason: &dyn std::error::Error) -> Self {
        Self { path: path.to_owned(), reason: reason.to_string() }
    }
}

/// Draws the runs of one scenario into a directory, which is created if necessary. The plots have
/// the first run's bounds.
///
/// # Errors
/// If the directory or a file cannot be written.
pub fn draw(reports: &[Report], to: &Path) -> Result<(), PlotError> {
    std::fs::create_dir_all(to).map_err(|error| PlotError::new(to, &error))?;
    let Some(first) = reports.first() else {
        return Ok(());
    };
    for chart in charts(first, reports) {
        let file = to.join(format!("{}-{}.svg", first.scenario, chart.file));
        let drawn = chart.draw(SVGBackend::new(&file, SIZE));
        drawn.map_err(|error| PlotError::new(&file, &error))?;
    }
    Ok(())
}

fn charts(first: &Report, reports: &[Report]) -> Vec<Chart> {
    let points = |report: &Report, of: &dyn Fn(&Sample) -> f64| -> Vec<_> {
        let samples = report.series.iter();
        samples.map(|sample| (sample.seconds, of(sample))).collect()
    };
    let over_time = |of: &dyn Fn(&Sample) -> f64| -> Vec<_> {
        let lines = reports.iter();
        lines.map(|it| Line::of(it, points(it, of))).collect()
    };
    let bound = |of: &dyn Fn(&Sample) -> f64| Line::bound("bound", points(first, of));
    let chart = |file, y, lines: Vec<Line>, bound: Option<Line>| Chart {
        file,
        title: format!("{}, {} viewers: {y}", first.scenario, first.peers),
        x: "seconds",
        y,
        lines: lines.into_iter().chain(bound).collect(),
        ..Chart::default()
    };
    let depth = over_time(&|sample| sample.mean_depth);
    let roots = over_time(&|sample| f64::from(sample.roots.max(1)));
    let offload = over_time(&|sample| 100.0 * sample.offload);
    let least_depth = bound(&|sample| sample.least_mean_depth);
    let least_roots = bound(&|sample| f64::from(sample.least_roots.max(1)));
    let most_offload = bound(&|sample| {
        let part = f64::from(sample.least_roots) / f64::from(sample.viewers.max(1));
        100.0 * (1.0 - part)
    });
    vec![
        chart("depth", "mean depth", depth, Some(least_depth)),
        Chart {
            logarithmic: apart(&roots) > 20.0,
            ..chart("roots", "roots fed by the CDN", roots, Some(least_roots))
        },
        chart("offload", "offload, %", offload, (first.series.len() > 1).then_some(most_offload)),
        interruptions(first, reports, &chart),
        latency(first, reports),
    ]
}

/// Returns the largest value divided by the smallest.
fn apart(lines: &[Line]) -> f64 {
    let values = || lines.iter().flat_map(|line| &line.points).map(|point| point.1);
    values().fold(0.0, f64::max) / values().fold(f64::MAX, f64::min)
}

fn interruptions(
    first: &Report,
    reports: &[Report],
    chart: &dyn Fn(&'static str, &'static str, Vec<Line>, Option<Line>) -> Chart,
) -> Chart {
    let lines = reports.iter().map(|report| Line::of(report, rates(&report.series)));
    let end = first.series.last().map_or(0.0, |sample| sample.seconds);
    let least = first.averages.least_interruptions;
    let bound = Line::bound("bound", vec![(0.0, least), (end, least)]);
    let y = "interruptions per viewer-hour";
    chart("interruptions", y, lines.collect(), Some(bound))
}

/// Returns the interruptions per viewer-hour in each interval.
fn rates(series: &[Sample]) -> Vec<(f64, f64)> {
    let span = (series.len() / SPANS).max(1);
    let pairs = series.iter().zip(series.iter().skip(span)).step_by(span);
    let rate = |(from, to): (&Sample, &Sample)| {
        let hours = f64::from(to.viewers) * (to.seconds - from.seconds) / 3600.0;
        let count = to.interruptions - from.interruptions;
        (to.seconds, count / f64::max(hours, 1e-9))
    };
    pairs.map(rate).collect()
}

fn latency(first: &Report, reports: &[Report]) -> Chart {
    let percent = |points: &[(f64, f64)]| -> Vec<_> {
        points.iter().map(|(latency, part)| (*latency, 100.0 * part)).collect()
    };
    let lines = reports.iter().map(|report| Line::of(report, percent(&report.latency.cdf)));
    let bound = Line::bound("formula", percent(&first.latency.least_cdf));
    Chart {
        file: "latency",
        title: format!("{}, {} viewers: latency behind the CDN", first.scenario, first.peers),
        x: "milliseconds",
        y: "% of the viewers",
        lines: lines.chain([bound]).collect(),
        rises: true,
        ..Chart::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PlannerRun, Scenario};

    #[test]
    fn every_chart_is_written_and_is_not_empty() {
        let mut scenario = Scenario::load("steady").unwrap().with_peers(200);
        (scenario.seconds, scenario.warm_seconds, scenario.past_seconds) = (60, 10, 2_000);
        let run = PlannerRun::new(scenario, 1);
        let report = run.play(|_| {}).unwrap();
        let to = tempfile::tempdir().unwrap();
        draw(&[report], to.path()).unwrap();
        for chart in ["depth", "roots", "offload", "interruptions", "latency"] {
            let svg = to.path().join(format!("steady-{chart}.svg"));
            let svg = std::fs::read_to_string(svg).unwrap();
            assert!(svg.contains("polyline") && svg.contains("planner"), "{chart}");
        }
    }
}
