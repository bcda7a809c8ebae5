//! Compares programs that were measured in turn.

use core::fmt::Write as _;
use std::path::{Path, PathBuf};

/// The options that the benchmarks share.
#[derive(Debug, clap::Args)]
pub(crate) struct Comparison {
    /// Also measure the node in this directory, such as that of a release
    #[arg(long, value_name = "DIRECTORY", env = "ESPALIER_RELEASED")]
    beside: Option<PathBuf>,
    /// How often to measure each node
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
}

/// The figures of one run, by name.
pub(crate) type Run = Vec<(String, f64)>;

/// All runs of one program.
pub(crate) struct Measured {
    pub(crate) whose: &'static str,
    pub(crate) runs: Vec<Run>,
}

impl Comparison {
    /// Measures each program `runs` times, and reverses their order after each run. A program gets
    /// slightly lower figures if it is the first, so an even number of runs is fair.
    pub(crate) async fn in_turn(
        &self,
        measure: impl AsyncFn(Option<&Path>) -> anyhow::Result<Run>,
    ) -> anyhow::Result<Vec<Measured>> {
        let runs = self.runs;
        let beside = self.beside.as_deref().map(std::fs::canonicalize).transpose()?;
        let mut programs = vec![(Measured::new("this build"), None)];
        programs.extend(beside.as_deref().map(|it| (Measured::new("beside"), Some(it))));
        for run in 0..runs {
            for (measured, program) in &mut programs {
                eprintln!("run {} of {runs}, {}", run + 1, measured.whose);
                measured.runs.push(measure(*program).await?);
            }
            programs.reverse();
        }
        if !runs.is_multiple_of(2) {
            programs.reverse();
        }
        Ok(programs.into_iter().map(|(measured, _)| measured).collect())
    }
}

impl Measured {
    pub(crate) fn new(whose: &'static str) -> Self {
        let runs = Vec::new();
        Self { whose, runs }
    }

    /// Returns one value for each run. A run that lacks the figure is left out.
    fn values(&self, name: &str) -> Vec<f64> {
        let of = |run: &Run| Some(run.iter().find(|(it, _)| it == name)?.1);
        self.runs.iter().filter_map(of).collect()
    }
}

/// Returns a table with a row for each figure of the first program. It has the median of the runs,
/// the lowest and the highest value, and for each further program the ratio of the first one to it:
/// the median of the runs' ratios.
pub(crate) fn table(programs: &[Measured]) -> String {
    let mut text = format!("{:<40}", "median (lowest to highest)");
    for (column, program) in programs.iter().enumerate() {
        let ratio = if column == 0 { "" } else { "ratio" };
        let _infallible = write!(text, "{:>28}{ratio:>8}", program.whose);
    }
    let names = programs.first().and_then(|first| first.runs.first());
    for (name, _) in names.into_iter().flatten() {
        let first = programs[0].values(name);
        let _infallible = write!(text, "\n{name:<40}");
        for (column, program) in programs.iter().enumerate() {
            let values = program.values(name);
            let ratio = match column {
                0 => String::new(),
                _ => ratio(&first, &values),
            };
            let _infallible = write!(text, "{:>28}{ratio:>8}", cell(&values));
        }
    }
    text
}

fn cell(values: &[f64]) -> String {
    let lowest = values.iter().copied().fold(f64::INFINITY, f64::min);
    let highest = values.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    match values {
        [] => "–".to_owned(),
        [value] => format!("{value:.1}"),
        _ => format!("{:.1} ({lowest:.1} to {highest:.1})", median(values)),
    }
}

/// Returns the median of the runs' ratios. If the other program has fewer runs, they are repeated.
fn ratio(of: &[f64], to: &[f64]) -> String {
    let pairs = of.iter().zip(to.iter().cycle());
    let ratios: Vec<f64> = pairs.map(|(of, to)| of / to).collect();
    match median(&ratios) {
        ratio if ratio.is_finite() => format!("{ratio:.2}"),
        _ => "–".to_owned(),
    }
}

/// Returns the median. With an even number of values, this is the mean of the two in the middle.
fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let (Some(below), Some(above)) =
        (sorted.get(sorted.len().saturating_sub(1) / 2), sorted.get(sorted.len() / 2))
    else {
        return f64::NAN;
    };
    f64::midpoint(*below, *above)
}
