//! `planner-bench`: runs the planner with simulated audiences and compares the results with the
//! theoretical bounds.

mod figures_command;
mod run_command;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Runs the planner with simulated audiences of up to millions, and compares the results with
/// theoretical bounds
#[derive(Debug, Parser)]
#[command(version, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  planner-bench run steady > report.toml
  planner-bench run region-loss --peers 100000
  planner-bench run steady --cell-size 4000 --peers 10000000
  planner-bench figures";

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a scenario with the planner and an audience of up to millions
    Run(run_command::RunArguments),
    /// Run every scenario and fail if a result is worse than the stored one
    Figures(figures_command::FiguresArguments),
}

fn main() -> ExitCode {
    espalier_process::run_quietly(|arguments: Arguments| match arguments.command {
        Command::Run(arguments) => run_command::run(&arguments),
        Command::Figures(arguments) => figures_command::figures(&arguments),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn the_command_line_is_sound() {
        Arguments::command().debug_assert();
    }
}
