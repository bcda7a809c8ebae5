//! `planner-bench run`: runs a scenario, prints the results, and writes the report and its plots.

use std::path::PathBuf;

use clap::Args;
use espalier_orchestrator_core::channel::CellSize;
use espalier_planner_bench::{Engine, PlannerRun, Report, Rule, Scenario, Subject, draw};
use espalier_process::{Failure, OrFail as _, say};
use indicatif::{ProgressBar, ProgressStyle};

/// The scenario to run, and how to run it.
#[derive(Debug, Args)]
pub(crate) struct RunArguments {
    /// A scenario's file, or the name of a built-in one
    #[arg(required_unless_present = "list")]
    scenario: Option<String>,
    /// List the built-in scenarios
    #[arg(long)]
    list: bool,
    /// The seed of all random numbers
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of viewers at the beginning, instead of the scenario's
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=20_000_000))]
    peers: Option<u32>,
    /// The length of the measurement in seconds, instead of the scenario's
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    seconds: Option<u32>,
    /// The length of the warm-up in seconds, instead of the scenario's. Viewers already join and
    /// leave during this time
    #[arg(long, value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    warm_seconds: Option<u32>,
    /// The number of stripes of each track, instead of the scenario's
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=8))]
    stripes: Option<u8>,
    /// What carries the stream: a fluid model of the peers, or the real relay engines, for up to
    /// some thousands of peers
    #[arg(long, value_enum, default_value_t = Engine::Fluid)]
    engine: Engine,
    /// Also run the same audience with random, minimum-depth and ROST trees, and with the fluid
    /// model if the engines are real
    #[arg(long)]
    compare: bool,
    /// Divide the audience into cells of this size, as a node does with 4000. That is the default
    /// for more than 8000 viewers; one planner has all viewers of a smaller audience
    #[arg(long, value_parser = clap::value_parser!(u32).range(4..=8_000))]
    cell_size: Option<u32>,
    /// Let the CDN feed everyone, to measure the simulator's own cost
    #[arg(long, conflicts_with = "compare")]
    nobody: bool,
    /// Check the planner's invariants after every such number of events
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    check_every: Option<u64>,
    /// Rebuild the planner from its snapshot four times during the run, then repeat the whole run:
    /// all states must be equal
    #[arg(long, conflicts_with = "cell_size")]
    replay_from_snapshot: bool,
    /// Write the report to this file, as JSON
    #[arg(long)]
    report: Option<PathBuf>,
    /// Draw plots into this directory, as SVG
    #[arg(long)]
    plots: Option<PathBuf>,
}

/// Runs the scenario.
pub(crate) fn run(arguments: &RunArguments) -> Result<(), Failure> {
    if arguments.list {
        Scenario::built_in().for_each(say);
        return Ok(());
    }
    let name = arguments.scenario.as_deref().unwrap_or_default();
    let mut scenario = Scenario::load(name).or_fail("the scenario cannot be loaded")?;
    if let Some(peers) = arguments.peers {
        scenario = scenario.with_peers(peers);
    }
    scenario.seconds = arguments.seconds.unwrap_or(scenario.seconds);
    scenario.warm_seconds = arguments.warm_seconds.unwrap_or(scenario.warm_seconds);
    scenario.channel.stripes = arguments.stripes.unwrap_or(scenario.channel.stripes);
    let mut reports = Vec::new();
    for (subject, engine) in subjects(arguments, &scenario) {
        let report = with_progress(&PlannerRun {
            subject,
            engine,
            check_every: arguments.check_every,
            replay_from_snapshot: arguments.replay_from_snapshot,
            ..PlannerRun::new(scenario.clone(), arguments.seed)
        })?;
        say(summary(&report)?);
        reports.push(report);
    }
    if let Some(file) = &arguments.report {
        let text = json(&reports).or_fail("the report cannot be written as JSON")?;
        std::fs::write(file, text).or_fail(format!("{} cannot be written", file.display()))?;
    }
    if let Some(directory) = &arguments.plots {
        draw(&reports, directory).or_fail("the plots cannot be drawn")?;
    }
    all_sound(&reports)
}

/// Fails if a run has findings.
pub(crate) fn all_sound<'a>(reports: impl IntoIterator<Item = &'a Report>) -> Result<(), Failure> {
    let findings = reports.into_iter().flat_map(|report| &report.findings);
    match findings.count() {
        0 => Ok(()),
        count => Err(Failure::failed(format!("{count} invariants were violated"))),
    }
}

/// Returns about how many viewers a scenario has at its peak.
pub(crate) fn most_viewers(scenario: &Scenario) -> u32 {
    let crowd = scenario.arrivals.flash.map_or(0, |flash| flash.peers);
    let growth = if scenario.arrivals.day.is_some() { 20 } else { 1 };
    scenario.peers.saturating_mul(growth).saturating_add(crowd)
}

fn subjects(arguments: &RunArguments, scenario: &Scenario) -> Vec<(Subject, Engine)> {
    if arguments.nobody {
        return vec![(Subject::Baseline(Rule::Nobody), arguments.engine)];
    }
    let is_large = most_viewers(scenario) > 2 * CellSize::DEFAULT.0;
    let usual = (is_large && !arguments.replay_from_snapshot && arguments.engine == Engine::Fluid)
        .then_some(CellSize::DEFAULT.0);
    let planner = arguments.cell_size.or(usual).map_or(Subject::Planner, Subject::Cells);
    let mut subjects = vec![(planner, arguments.engine)];
    if arguments.compare && arguments.engine == Engine::Relay {
        subjects.push((Subject::Planner, Engine::Fluid));
    }
    // The baselines support only a single tree.
    if arguments.compare && scenario.is_one_tree() {
        let rules = [Rule::Random, Rule::MinimumDepth, Rule::Rost];
        subjects.extend(rules.map(|rule| (Subject::Baseline(rule), Engine::Fluid)));
    }
    subjects
}

pub(crate) fn with_progress(run: &PlannerRun) -> Result<Report, Failure> {
    let style = ProgressStyle::with_template("{msg} {wide_bar} {percent}% {eta}");
    let bar = ProgressBar::new(1000)
        .with_style(style.or_fail("the progress cannot be shown")?)
        .with_message(format!("{}, {}", run.scenario.name, run.subject.name()));
    let mut per_mille = 0;
    let report = run.play(|part| {
        while f64::from(per_mille) < part * 1000.0 {
            per_mille += 1;
            bar.inc(1);
        }
    });
    bar.finish_and_clear();
    report.or_fail("the scenario cannot be run")
}

/// Serializes the first report. The others are added to it as `compared_with`.
fn json(reports: &[Report]) -> Result<Vec<u8>, serde_json::Error> {
    let mut value = serde_json::to_value(reports.first())?;
    if let Some(map) = value.as_object_mut().filter(|_| reports.len() > 1) {
        let compared = serde_json::to_value(&reports[1..])?;
        map.insert("compared_with".to_owned(), compared);
    }
    serde_json::to_vec_pretty(&value)
}

/// Returns the report as TOML, without the samples and distributions that plots need.
fn summary(report: &Report) -> Result<String, Failure> {
    let mut short = report.clone();
    short.series.clear();
    short.latency.cdf.clear();
    short.latency.least_cdf.clear();
    toml::to_string(&short).or_fail("the report cannot be written as TOML")
}
