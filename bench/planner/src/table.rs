//! Reports as Markdown tables: the results beside their targets, and an overview of all runs.

use core::fmt::Write as _;

use serde::Deserialize;
use serde_json::Value;

use super::report::Report;

/// A target for one figure, with the fields of `targets.toml`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Target {
    figure: String,
    /// The scenario that has this target. Without one, the sum over all runs must meet it.
    scenario: Option<String>,
    /// Whether runs with real relay engines are judged, instead of those with the fluid model.
    #[serde(default)]
    real_engines: bool,
    /// The largest allowed value. `least` is the smallest one.
    most: Option<f64>,
    least: Option<f64>,
    /// The number of digits after the decimal point.
    #[serde(default)]
    digits: usize,
    /// Where the report has the value, as a JSON pointer.
    value: String,
}

#[derive(Debug, Deserialize)]
struct Targets {
    target: Vec<Target>,
}

impl Target {
    fn holds(&self, value: f64) -> bool {
        self.most.is_none_or(|most| value <= most) && self.least.is_none_or(|least| value >= least)
    }

    /// Returns the figure of a run. A list counts with its length. `None` if the run has no such
    /// figure.
    fn of(&self, report: &Value) -> Option<f64> {
        let value = report.pointer(&self.value)?;
        let length = value
            .as_array()
            .map(|list| u32::try_from(list.len()))
            .and_then(Result::ok)
            .map(f64::from);
        // The time until something happened that never did.
        let missing = (value.is_null() && self.most.is_some()).then_some(f64::INFINITY);
        length.or(missing).or(value.as_f64())
    }

    fn row(&self, reports: &[Value]) -> Option<String> {
        let scenario = self.scenario.as_deref();
        let of = reports.iter().filter(|report| {
            scenario.is_none_or(|scenario| {
                report["scenario"] == *scenario
                    && (report["engine"] == "relay") == self.real_engines
            })
        });
        let values: Vec<_> = of.filter_map(|report| self.of(report)).collect();
        let digits = self.digits;
        let text = if scenario.is_none() {
            format!("{}", values.iter().sum::<f64>())
        } else {
            let values: Vec<_> = values.iter().map(|x| format!("{x:.digits$}")).collect();
            values.join(", ")
        };
        let sign = if self.least.is_some() { "≥" } else { "≤" };
        let limit = self.least.or(self.most)?;
        let holds = values.iter().all(|value| self.holds(*value));
        let (figure, scenario) = (&self.figure, scenario.unwrap_or("all"));
        let holds = if holds { "yes" } else { "no" };
        let engines = if self.real_engines { ", real engines" } else { "" };
        (!values.is_empty()).then(|| {
            format!("| {figure} | {scenario}{engines} | {sign} {limit} | {text} | {holds} |")
        })
    }
}

/// Returns a table of the targets and of these runs' results. All seeds of a scenario share one
/// row.
pub fn targets(reports: &[Report]) -> String {
    let targets: Targets =
        toml::from_str(include_str!("../targets.toml")).expect("invariant: a test reads this file");
    let reports: Vec<_> =
        reports.iter().filter_map(|report| serde_json::to_value(report).ok()).collect();
    let head =
        "| figure | scenario | target | measured | holds |\n|---|---|---|---|---|".to_owned();
    let rows = targets.target.iter().filter_map(|target| target.row(&reports));
    let lines: Vec<_> = core::iter::once(head).chain(rows).collect();
    lines.join("\n")
}

/// Returns the rows of the targets that these runs miss.
pub fn missed(reports: &[Report]) -> Vec<String> {
    targets(reports).lines().filter(|row| row.ends_with("| no |")).map(str::to_owned).collect()
}

/// Returns a table with one row for each run. The ratios of results to their bounds are in
/// brackets.
pub fn overview(reports: &[Report]) -> String {
    let mut text =
        "| scenario, seed | engine | viewers | mean depth | interruptions/vh | roots | offload | \
        planned moves/vh | stalls/vh | latency p50, p99, ms |\n\
        |---|---|---|---|---|---|---|---|---|---|"
            .to_owned();
    for report in reports {
        let (averages, ratios) = (&report.averages, &report.ratios);
        let by = |ratio: Option<f64>| ratio.map_or(String::new(), |by| format!(" ({by:.3})"));
        let row = write!(
            text,
            "\n| {}, {} | {} | {:.0} | {:.2}{} | {:.2}{} | {:.0}{} | {:.2} % | {:.2} | {} | {:.0}, {:.0} |",
            report.scenario,
            report.seed,
            report.engine,
            averages.viewers,
            averages.mean_depth,
            by(ratios.mean_depth),
            averages.interruptions_per_viewer_hour,
            by(ratios.interruptions),
            averages.roots,
            by(ratios.roots),
            averages.offload * 100.0,
            report.planned_moves_per_viewer_hour,
            report.stalls_per_viewer_hour.map_or("–".to_owned(), |it| format!("{it:.2}")),
            report.latency.p50_ms,
            report.latency.p99_ms,
        );
        row.expect("invariant: a string takes what is written");
    }
    text
}

/// Returns a table that compares what different rules make of the same audience.
pub fn rules(reports: &[Report]) -> String {
    let head = "| rule | mean depth | interruptions/vh | planner's time per event, ns | join p99, µs | leave p99, µs |\n\
        |---|---|---|---|---|---|";
    let rows = reports.iter().map(|report| {
        format!(
            "| {} | {:.2} | {:.2} | {:.0} | {:.1} | {:.1} |",
            report.policy,
            report.averages.mean_depth,
            report.averages.interruptions_per_viewer_hour,
            report.speed.planner_ns_per_event,
            report.join_p99_us,
            report.leave_p99_us,
        )
    });
    let lines: Vec<_> = core::iter::once(head.to_owned()).chain(rows).collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Ratios;

    fn report(seed: u64, depth: f64) -> Report {
        Report {
            scenario: "steady".into(),
            seed,
            ratios: Ratios { mean_depth: Some(depth), ..Ratios::default() },
            ..Report::default()
        }
    }

    #[test]
    fn a_target_holds_if_it_does_for_every_seed() {
        let row = |text: &str| {
            let mut rows = text.lines().filter(|row| row.contains("mean depth ÷"));
            rows.next().map(str::to_owned)
        };
        assert_eq!(
            row(&targets(&[report(1, 1.04), report(2, 1.05)])).as_deref(),
            Some("| mean depth ÷ bound | steady | ≤ 1.05 | 1.040, 1.050 | yes |")
        );
        assert_eq!(
            row(&targets(&[report(1, 1.04), report(2, 1.06)])).as_deref(),
            Some("| mean depth ÷ bound | steady | ≤ 1.05 | 1.040, 1.060 | no |")
        );
        assert_eq!(row(&targets(&[])), None);
        assert!(!targets(&[report(1, 1.0)]).contains("free-riders"));
    }

    #[test]
    fn a_target_that_only_real_engines_miss_is_missed() {
        let real = Report { engine: "relay", ..report(1, 1.15) };
        let mut rows = missed(&[report(1, 1.04), real]);
        rows.retain(|row| row.contains("mean depth"));
        assert_eq!(rows, ["| mean depth ÷ bound | steady, real engines | ≤ 1.05 | 1.150 | no |"]);
    }

    #[test]
    fn each_run_has_a_row() {
        let text = overview(&[report(1, 1.04), report(2, 1.05)]);
        assert_eq!(text.lines().count(), 4);
        let columns = |line: &str| line.matches('|').count();
        assert!(text.lines().all(|line| columns(line) == 11), "{text}");
    }
}
