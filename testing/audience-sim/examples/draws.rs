//! Runs drawn combinations of CDNs, streams and viewers, and prints those that violate a property.

use std::io::Write as _;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use clap::Parser;
use espalier_testing_audience_sim::draws::{Draw, Property};

/// Runs drawn CDNs, streams and viewers with and without Espalier, and prints what is worse with it
#[derive(Parser)]
#[command(after_help = "Examples:\n  draws --seeds 5000\n  draws --first 17 --seeds 1")]
struct Arguments {
    /// The number of draws
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    first: u32,
    /// Succeeds if at most so many draws in a thousand are later, dearer or less shared. A wrong answer always fails
    #[arg(long, default_value_t = 0, value_name = "PER_MILLE")]
    tolerate: u64,
    /// The chance in percent that a viewer has a page instead of a native peer
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=100))]
    pages: u64,
}

fn main() -> std::io::Result<ExitCode> {
    let Arguments { seeds, first, tolerate, pages } = Arguments::parse();
    let next = AtomicU64::new(0);
    let failed = AtomicU64::new(0);
    let was_wrong = AtomicBool::new(false);
    let work = || -> std::io::Result<()> {
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for number in numbers.take_while(|number| *number < seeds) {
            let draw = Draw::new(u64::from(first) + number).with_pages(pages);
            let violations = draw.check();
            let mut out = std::io::stdout().lock();
            if !violations.is_empty() {
                failed.fetch_add(1, Ordering::Relaxed);
                writeln!(out, "seed {}: {draw}", draw.seed)?;
            }
            let is_wrong =
                violations.iter().any(|violation| violation.property == Property::SameAnswers);
            was_wrong.fetch_or(is_wrong, Ordering::Relaxed);
            violations.iter().try_for_each(|violation| writeln!(out, "    {violation}"))?;
            if (number + 1) % 500 == 0 {
                writeln!(std::io::stderr(), "{} of {seeds} draws", number + 1)?;
            }
        }
        Ok(())
    };
    let count = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|_| scope.spawn(work)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("invariant: no run panics"))
    })?;
    let failed = failed.into_inner();
    writeln!(std::io::stdout(), "{failed} of {seeds} draws violate a property")?;
    let passes = !was_wrong.into_inner() && failed * 1_000 <= tolerate.saturating_mul(seeds);
    Ok(if passes { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
