//! The project's commands, mainly `cargo xtask demo` and `cargo xtask test`.
//!
//! Both install missing tools, after printing what they install and why. Neither skips anything
//! silently. This is the only list of checks: `.ci/run` calls `cargo xtask test`.

mod action;
mod bench;
mod cargo;
mod console;
#[cfg(test)]
mod constants;
mod coverage;
mod demo;
mod dist;
mod docs;
mod features;
mod figures;
mod files;
mod fuzz;
mod github;
mod head_start;
mod layers;
mod output;
mod pages;
mod picture;
mod process;
mod progress;
mod purity;
mod released;
mod runner;
mod samples;
mod scenes;
mod selection;
mod soak;
mod steps;
mod summary;
mod tools;

use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};

/// Runs Espalier's demo, checks and benchmarks, and makes release packages.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", after_help = EXAMPLES)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  cargo xtask demo
  cargo xtask demo --peers 20 --duration 2m
  cargo xtask test
  cargo xtask test --slice 3
  cargo xtask test --all
  cargo xtask test --only lint
  cargo xtask bench datapath
  cargo xtask figures browsers
  cargo xtask coverage relay
  cargo xtask soak --minutes 10
  cargo xtask fuzz hls --seconds 60
  cargo xtask docs
  cargo xtask dist
  cargo xtask samples";

#[derive(Debug, Subcommand)]
enum Command {
    /// Build everything and run the demo; passes the arguments to `espalier demo`
    #[command(disable_help_flag = true)]
    Demo {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Run the checks: formatting, lints, documentation, licences and tests; with `--slice` or
    /// `--all`, those that take long
    Test(selection::TestArgs),
    /// Run all benchmarks, or one of them
    Bench {
        /// The name of the benchmark; without it, all benchmarks run
        name: Option<String>,
        /// Only list the benchmarks
        #[arg(long)]
        list: bool,
    },
    /// Measure the figures of docs/benchmarks.md again, and write them to that page
    Figures {
        /// A word from the heading of one section; without it, all sections are measured
        section: Option<String>,
    },
    /// Measure which lines of the viewer's engines the conformance cases run, in both languages
    Coverage(coverage::CoverageArgs),
    /// Run the cluster simulator with new seeds; fails if a run violates an invariant
    Soak(soak::SoakArgs),
    /// Fuzz the parsers; fails if one panics, or needs too much memory or time
    Fuzz(fuzz::FuzzArgs),
    /// Make release packages in target/dist
    Dist(dist::DistArgs),
    /// Package the native peer for Windows or macOS in target/dist
    DistPeer {
        /// x86_64-pc-windows-gnu on Debian, or a target such as aarch64-apple-darwin on a Mac
        target: String,
    },
    /// Package the library as an AAR in target/dist; needs Android's SDK and NDK, and Gradle
    DistAndroid,
    /// Package the library as a Swift package with an XCFramework in target/dist; needs Xcode
    DistApple,
    /// Write the files of the container image to target/image/root; the Dockerfile calls this
    #[command(hide = true)]
    ImageRoot(dist::ProgramsArgs),
    /// Build the manual as a searchable website in target/book
    Docs,
    /// Look for security advisories about the Rust and npm dependencies; needs the internet
    Advisories,
    /// Store the samples with which later versions are checked against a release
    Samples(samples::SamplesArgs),
    /// Test the installed packages; part of `cargo xtask test --all`
    #[command(hide = true)]
    Installation(dist::installation::InsideArgs),
    /// Create the README's picture of the running demo again; needs tmux
    Picture {
        /// The number of seconds after the demo's start at which the picture is taken
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u64).range(10..=600))]
        after: u64,
    },
}

fn main() -> ExitCode {
    let outcome = match Args::parse().command {
        Command::Demo { arguments } => demo::run(&arguments),
        Command::Test(args) => runner::run(&args),
        Command::Bench { list: true, .. } => bench::list(),
        Command::Bench { name, list: false } => bench::run(name.as_deref()),
        Command::Figures { section } => figures::write(section.as_deref()),
        Command::Coverage(args) => coverage::run(&args),
        Command::Soak(args) => soak::run(&args),
        Command::Fuzz(args) => fuzz::run(&args),
        Command::Dist(args) => dist::run(&args).map(drop),
        Command::DistPeer { target } => dist::peer(&target),
        Command::DistAndroid => dist::android::package(),
        Command::DistApple => dist::apple::package(),
        Command::ImageRoot(args) => dist::image_root(&args),
        Command::Docs => docs::build(),
        Command::Advisories => github::advisories(),
        Command::Samples(args) => samples::run(&args),
        Command::Installation(args) => dist::installation::run(&args),
        Command::Picture { after } => picture::take(Duration::from_secs(after)),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            console::say(format!("xtask: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_sound() {
        Args::command().debug_assert();
    }

    #[test]
    fn the_demo_takes_every_argument_of_its_own() {
        let words = ["xtask", "demo", "--peers", "3", "--headless", "--help"];
        let Command::Demo { arguments } = Args::try_parse_from(words).unwrap().command else {
            panic!("another command");
        };
        assert_eq!(arguments, words[2..]);
    }
}
