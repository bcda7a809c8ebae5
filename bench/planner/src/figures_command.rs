//! `planner-bench figures`: runs every scenario with the viewers of one cell, and prints the results
//! beside their targets, as Markdown. It fails if a target is missed.
//! It can also write them to the page that shows them, with new pictures.

use std::path::{Path, PathBuf};

use clap::Args;
use espalier_orchestrator_core::channel::CellSize;
use espalier_planner_bench::{
    Engine, PlannerRun, Report, Rule, Scenario, Subject, draw, missed, overview, rules, targets,
};
use espalier_process::{Failure, OrFail as _, say};

use crate::run_command::{all_sound, most_viewers, with_progress};

/// Scenarios whose results vary a lot between seeds, each with the number of seeds to run.
const SEVERAL: [(&str, u64); 2] = [("flash", 3), ("region-loss", 3)];
/// The number of viewers in the runs that compare real relay engines with the fluid model. These
/// warm up for one minute and are measured for two.
const RELAYS: u32 = 300;
/// The lines of a page between which the figures are.
const BEGIN: &str = "<!-- The figures: `planner-bench figures --page` writes everything from here to the end mark. -->";
const END: &str = "<!-- The end of the figures. -->";

/// The scenarios to run, and how to run them.
#[derive(Debug, Args)]
pub(crate) struct FiguresArguments {
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Run only this scenario; can be repeated
    #[arg(long = "only", value_name = "SCENARIO")]
    only: Vec<String>,
    /// Also write the reports to this directory, as JSON
    #[arg(long)]
    reports: Option<PathBuf>,
    /// Write the results to this page instead of printing them, and new pictures to `planner/`
    /// beside it
    #[arg(long, conflicts_with = "only")]
    page: Option<PathBuf>,
}

/// Runs the scenarios and prints their results.
pub(crate) fn figures(arguments: &FiguresArguments) -> Result<(), Failure> {
    let asked = |name: &str| arguments.only.is_empty() || arguments.only.iter().any(|n| n == name);
    // An unsuitable page must be noticed before the scenarios run.
    let page = arguments.page.as_deref().map(Page::read).transpose()?;
    let mut planner = Vec::new();
    for name in Scenario::built_in().filter(|name| asked(name)) {
        let scenario = one_cell(load(name)?);
        let several = SEVERAL.iter().find(|(several, _)| *several == name);
        for seed in 0..several.map_or(1, |(_, seeds)| *seeds) {
            planner.push(with_progress(&PlannerRun {
                replay_from_snapshot: name == "steady",
                ..PlannerRun::new(scenario.clone(), arguments.seed + seed)
            })?);
        }
    }
    let mut relays = Vec::new();
    for (name, engine) in
        [("region-loss", Engine::Relay), ("steady", Engine::Relay), ("steady", Engine::Fluid)]
    {
        let mut scenario = load(name)?.with_peers(RELAYS);
        (scenario.warm_seconds, scenario.seconds) = (60, 120);
        relays.push(with_progress(&PlannerRun {
            engine,
            ..PlannerRun::new(scenario, arguments.seed)
        })?);
    }
    let all = || planner.iter().chain(&relays);
    if let Some(directory) = &arguments.reports {
        all()
            .try_for_each(|report| keep(report, directory))
            .or_fail("the reports cannot be written")?;
    }
    let judged = [&planner[..], &relays[..2]].concat();
    match page {
        None => {
            say(format!("{}\n", targets(&judged)));
            say(format!("{}\n", overview(&planner)));
            say(overview(&relays));
        }
        Some(page) => {
            let compared = compare(arguments, &page.pictures())?;
            page.write(&sections([&judged, &planner, &compared, &relays]))?;
        }
    }
    all_sound(all())?;
    match missed(&judged).join("\n") {
        rows if rows.is_empty() => Ok(()),
        rows => Err(Failure::failed(format!("these targets are missed:\n{rows}"))),
    }
}

/// Scales a scenario to the audience of one full cell.
fn one_cell(scenario: Scenario) -> Scenario {
    let peers = u64::from(scenario.peers) * u64::from(CellSize::DEFAULT.0);
    let peers = u32::try_from(peers / u64::from(most_viewers(&scenario)));
    scenario.with_peers(peers.unwrap_or(CellSize::DEFAULT.0))
}

/// Runs the same audience with the planner and with three published rules, and draws the results.
fn compare(arguments: &FiguresArguments, pictures: &Path) -> Result<Vec<Report>, Failure> {
    let mut scenario = one_cell(load("steady")?);
    (scenario.warm_seconds, scenario.seconds) = (200, 240);
    let rules = [Rule::Random, Rule::MinimumDepth, Rule::Rost].map(Subject::Baseline);
    let subjects = [Subject::Planner].into_iter().chain(rules);
    let runs = subjects.map(|subject| {
        with_progress(&PlannerRun { subject, ..PlannerRun::new(scenario.clone(), arguments.seed) })
    });
    let reports = runs.collect::<Result<Vec<_>, _>>()?;
    draw(&reports, pictures).or_fail("the pictures cannot be drawn")?;
    Ok(reports)
}

/// Returns the part of the page that has the figures.
fn sections([judged, planner, compared, relays]: [&[Report]; 4]) -> String {
    let viewers = compared.first().map_or(0, |report| report.peers);
    let picture = |what: &str, file: &str| format!("![{what}](planner/steady-{file}.svg)");
    let pictures = [
        [
            picture("How deep the peers are", "depth"),
            picture("How late they are, against the bound", "latency"),
        ],
        [
            picture("How many viewers the CDN feeds", "roots"),
            picture("The share that the CDN does not carry", "offload"),
        ],
        [
            picture("How often viewers lose their source", "interruptions"),
            format!("`steady` with {viewers} viewers for 240 s, after 200 s of warm-up"),
        ],
    ];
    let pictures = pictures.map(|[left, right]| format!("| {left} | {right} |"));
    [
        format!("| | |\n|---|---|\n{}", pictures.join("\n")),
        "### Targets".to_owned(),
        targets(judged),
        "### Every scenario".to_owned(),
        overview(planner),
        "### Published rules".to_owned(),
        rules(compared),
        "### Real engines and the model".to_owned(),
        overview(relays),
    ]
    .join("\n\n")
}

/// A Markdown file with a place for the figures.
struct Page<'a> {
    file: &'a Path,
    before: String,
    after: String,
}

impl<'a> Page<'a> {
    fn read(file: &'a Path) -> Result<Self, Failure> {
        let text =
            std::fs::read_to_string(file).or_fail(format!("{} cannot be read", file.display()))?;
        let parts = split(&text).map(|(before, after)| (before.to_owned(), after.to_owned()));
        let (before, after) = parts.ok_or_else(|| {
            let file = file.display();
            Failure::failed(format!("{file} has no marks between which the figures belong"))
        })?;
        Ok(Self { file, before, after })
    }

    /// The directory of the page's pictures.
    fn pictures(&self) -> PathBuf {
        self.file.with_file_name("planner")
    }

    fn write(&self, figures: &str) -> Result<(), Failure> {
        let (before, after) = (&self.before, &self.after);
        let text = format!("{before}{BEGIN}\n\n{figures}\n\n{END}{after}");
        let written = std::fs::write(self.file, text);
        written.or_fail(format!("{} cannot be written", self.file.display()))
    }
}

/// Returns what is before and after the figures of a page.
fn split(page: &str) -> Option<(&str, &str)> {
    let (before, rest) = page.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some((before, after))
}

fn load(name: &str) -> Result<Scenario, Failure> {
    Scenario::load(name).or_fail("a built-in scenario is malformed")
}

fn keep(report: &Report, directory: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(directory)?;
    let name = format!("{}-{}-{}.json", report.scenario, report.seed, report.engine);
    std::fs::write(directory.join(name), serde_json::to_vec_pretty(report)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_figures_of_a_page_are_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("page.md");
        let page = |figures: &str| format!("# Title\n\n{BEGIN}\n\n{figures}\n\n{END}\n\nMore\n");
        std::fs::write(&file, page("old")).unwrap();
        Page::read(&file).unwrap().write("new").unwrap();
        assert_eq!(std::fs::read_to_string(&file).unwrap(), page("new"));
    }

    #[test]
    fn a_page_without_marks_is_refused() {
        for page in ["", "# Title", BEGIN, END, &format!("{END}{BEGIN}")] {
            assert_eq!(split(page), None, "{page}");
        }
    }

    #[test]
    fn the_page_of_the_figures_has_marks() {
        assert!(split(include_str!("../../../docs/internals/simulators.md")).is_some());
    }
}
