//! Runs the targets of `testing/fuzz/` with libFuzzer, one after the other.

use anyhow::{Result, ensure};

use crate::cargo::{cargo, in_target, workspace};
use crate::console::say;
use crate::files::create;
use crate::process::{execute, output};
use crate::tools;

const FUZZ_DIRECTORY: &str = "--fuzz-dir=testing/fuzz";

/// How long each target runs in `cargo xtask test --all`.
const BRIEF_SECONDS: u32 = 20;
/// The limits for one input: its length before repetitions, seconds, and the process's megabytes.
const LIMITS: [&str; 3] = ["-max_len=4096", "-timeout=10", "-rss_limit_mb=1024"];

#[derive(Debug, clap::Args)]
pub(crate) struct FuzzArgs {
    /// The targets to run [default: all]
    targets: Vec<String>,
    /// How long each target runs
    #[arg(long, default_value_t = 600)]
    seconds: u32,
}

/// Runs each target briefly.
pub(crate) fn check() -> Result<()> {
    run(&FuzzArgs { targets: Vec::new(), seconds: BRIEF_SECONDS })
}

/// Runs the targets. Each continues with the corpus of its earlier runs.
///
/// # Errors
///
/// When a target fails. libFuzzer prints the path of the input.
pub(crate) fn run(args: &FuzzArgs) -> Result<()> {
    tools::set_up_only(&["cargo-fuzz", "g++"])?;
    let listed = output(&mut cargo(["fuzz", "list", FUZZ_DIRECTORY]))?;
    let all = || listed.lines().map(str::to_owned).collect();
    let targets = if args.targets.is_empty() { all() } else { args.targets.clone() };
    ensure!(!targets.is_empty(), "`cargo fuzz list` names no target");
    let (sources, built) = (workspace().join("testing/fuzz"), in_target("fuzz")?);
    for target in &targets {
        say(format!("fuzzing {target} for {} s", args.seconds));
        let corpus = built.join("corpus").join(target);
        create(&corpus)?;
        // The parsers have no unsafe code, and sanitizers need a nightly toolchain.
        execute(
            cargo(["fuzz", "run", FUZZ_DIRECTORY, "--sanitizer=none", "--target-dir"])
                .args([
                    built.as_path(),
                    target.as_ref(),
                    &corpus,
                    &sources.join("seeds").join(target),
                ])
                .args(["--", "-verbosity=0", "-print_funcs=0", "-print_final_stats=1"])
                // Otherwise the few inputs with many repetitions take nearly all the time.
                .arg("-entropic_scale_per_exec_time=1")
                .args(LIMITS)
                .arg(format!("-max_total_time={}", args.seconds))
                .arg(format!("-dict={}", sources.join("dictionaries").join(target).display())),
        )?;
    }
    Ok(())
}
