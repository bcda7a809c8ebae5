//! Shows the figures of benchmarks as Markdown tables, which `cargo xtask figures` reads.

use crate::statistics::percentile;

/// The figures of one run, by name.
pub type Run = Vec<(String, f64)>;

/// All runs of one program.
#[derive(Debug)]
pub struct Measured {
    /// The title of the program's column.
    pub whose: &'static str,
    /// The runs, oldest first.
    pub runs: Vec<Run>,
}

impl Measured {
    /// Creates a program without runs.
    #[must_use]
    pub fn new(whose: &'static str) -> Self {
        Self { whose, runs: Vec::new() }
    }

    /// Returns one value for each run. A run that lacks the figure is left out.
    fn values(&self, name: &str) -> Vec<f64> {
        let of = |run: &Run| Some(run.iter().find(|(measure, _)| measure == name)?.1);
        self.runs.iter().filter_map(of).collect()
    }
}

/// Returns a run with these figures.
#[must_use]
pub fn named<const N: usize>(figures: [(&str, f64); N]) -> Run {
    figures.map(|(name, value)| (name.to_owned(), value)).into()
}

/// Returns the figures of a sample of durations. Their names begin with `what`.
#[must_use]
pub fn percentiles(what: &str, sample_ms: &[f64]) -> Run {
    let figure = |(name, rank)| Some((format!("{what}, {name}, ms"), percentile(sample_ms, rank)?));
    [("p50", 50), ("p99", 99), ("max", 100)].into_iter().filter_map(figure).collect()
}

/// Returns a table with a row for each figure of the first program. It has the median and the range
/// of each program's runs, and the ratio of the first program to each further one.
#[must_use]
pub fn table(programs: &[Measured]) -> String {
    let [first, others @ ..] = programs else { return String::new() };
    let mut head = vec!["figure".to_owned(), first.whose.to_owned()];
    head.extend(
        others
            .iter()
            .flat_map(|other| [other.whose.to_owned(), format!("ratio to {}", other.whose)]),
    );
    let rule = vec!["---".to_owned(); head.len()];
    let mut rows = vec![head, rule];
    for (name, _) in first.runs.iter().take(1).flatten() {
        let ours = first.values(name);
        let mut row = vec![name.clone(), cell(&ours)];
        for theirs in others.iter().map(|other| other.values(name)) {
            row.extend([cell(&theirs), ratio(&ours, &theirs)]);
        }
        rows.push(row);
    }
    rows.iter().map(|row| format!("| {} |\n", row.join(" | "))).collect()
}

fn cell(values: &[f64]) -> String {
    let lowest = values.iter().copied().fold(f64::INFINITY, f64::min);
    let highest = values.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    let digits = usize::from(highest < 100.0) + usize::from(highest < 10.0);
    match values {
        [] => "–".to_owned(),
        [value] => format!("{value:.digits$}"),
        _ => format!("{:.digits$} ({lowest:.digits$}–{highest:.digits$})", median(values)),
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
