//! Runs drawn combinations of CDNs, streams and viewers, and prints those that violate a property.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Parser;
use espalier_testing_audience_sim::draws::{Draw, Violation};

/// Runs drawn CDNs, streams and viewers with and without Espalier, and prints what is worse with it. It fails
/// for any violation that is not of a known kind
#[derive(Parser)]
#[command(
    after_help = "Examples:\n  draws --seeds 5000\n  draws --seeds 50 --pages 50\n  ESPALIER_TRACE=1 draws --first 17 --seeds 1 --pages 100"
)]
struct Arguments {
    /// The number of draws
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    first: u32,
    /// The chance in percent that a viewer has a page instead of a native peer
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=100))]
    pages: u64,
    /// Fails also if more than so many draws in a thousand have violations of the known kinds
    #[arg(long, default_value_t = 1_000, value_name = "PER_MILLE")]
    tolerate: u64,
}

/// Checks the next draws until all have been taken. Returns the violations of each draw that has any.
fn work(arguments: &Arguments, next: &AtomicU64) -> io::Result<Vec<Vec<Violation>>> {
    let Arguments { seeds, first, pages, .. } = *arguments;
    let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
    let mut failed = Vec::new();
    for number in numbers.take_while(|number| *number < seeds) {
        let draw = Draw::new(u64::from(first) + number).with_pages(pages);
        let violations = draw.check();
        if !violations.is_empty() {
            let mut out = io::stdout().lock();
            writeln!(out, "seed {}: {draw}", draw.seed)?;
            violations.iter().try_for_each(|violation| writeln!(out, "    {violation}"))?;
            failed.push(violations);
        }
        if (number + 1) % if pages > 0 { 20 } else { 200 } == 0 {
            writeln!(io::stderr(), "{} of {seeds} draws", number + 1)?;
        }
    }
    Ok(failed)
}

fn main() -> io::Result<ExitCode> {
    let arguments = Arguments::parse();
    let next = AtomicU64::new(0);
    let count = std::thread::available_parallelism().map_or(1, usize::from);
    let failed = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|_| scope.spawn(|| work(&arguments, &next))).collect();
        let results =
            threads.into_iter().map(|thread| thread.join().expect("invariant: no run panics"));
        results.collect::<io::Result<Vec<_>>>()
    })?
    .concat();
    let mut kinds = BTreeMap::<_, u64>::new();
    for violation in failed.iter().flatten() {
        *kinds.entry(violation.kind).or_default() += 1;
    }
    let mut out = io::stdout();
    writeln!(out, "{} of {} draws violate a property", failed.len(), arguments.seeds)?;
    for (kind, count) in &kinds {
        writeln!(out, "{count:6} {}", kind.unwrap_or("of no known kind"))?;
    }
    let are_few = failed.len() as u64 * 1_000 <= arguments.tolerate.saturating_mul(arguments.seeds);
    Ok(if are_few && !kinds.contains_key(&None) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
