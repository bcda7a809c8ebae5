//! Runs the checks, measures their duration, and prints a summary.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::console::{say, time};
use crate::head_start::HeadStart;
use crate::output::{Counts, Heard, show};
use crate::steps::{Action, STEPS, Step};
use crate::tools::{self, Needed};

/// Number of the slowest tests and browser scenarios that the summary lists.
const SLOWEST: usize = 30;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  cargo xtask test                 # what CI runs
  cargo xtask test --all           # also the checks that take long
  cargo xtask test --list
  cargo xtask test --only lint --only unit
  cargo xtask test --keep-going    # shows all failures, not only the first one")]
pub(crate) struct TestArgs {
    /// Run only this check; can be repeated. Many checks use the output of `web: packages` and `build`
    #[arg(long, value_name = "STEP")]
    only: Vec<String>,
    /// Also run the checks that take long
    #[arg(long)]
    all: bool,
    /// List the checks without running them
    #[arg(long)]
    list: bool,
    /// Continue after a failure
    #[arg(long)]
    keep_going: bool,
}

/// The result of a check.
struct Outcome {
    step: &'static Step,
    /// `None` if the check did not run, because an earlier one failed or because it was left out.
    result: Option<Result<()>>,
    /// The reason why the check cannot run on this machine.
    left_out: Option<String>,
    heard: Heard,
    took: Duration,
}

/// Runs the selected checks.
///
/// # Errors
///
/// When a check fails, or when there is no check with a given name.
pub(crate) fn run(args: &TestArgs) -> Result<()> {
    let mut steps = select(&args.only, args.all)?;
    if args.list {
        for step in select(&args.only, true)? {
            let when = if step.always { "" } else { "--all" };
            let shown = step.action.shown(step.name);
            say(format!("{:<16} {when:<5}  {:<74} {shown}", step.name, step.what));
        }
        return Ok(());
    }
    let started = Instant::now();
    let mut outcomes = Vec::new();
    let mut broken = false;
    let needed =
        if args.all || steps.iter().any(|step| !step.always) { Needed::All } else { Needed::Test };
    let mut early = BTreeMap::new();
    while !steps.is_empty() {
        // A check whose head start has failed comes next, so that the failure is seen soon.
        let has_failed = |step: &&Step| early.get_mut(step.name).is_some_and(HeadStart::has_failed);
        let step = steps.remove(steps.iter().position(has_failed).unwrap_or(0));
        let left_out = step.action.left_out();
        if left_out.is_some() || (broken && !args.keep_going) {
            outcomes.push(Outcome {
                step,
                result: None,
                left_out,
                heard: Heard::default(),
                took: Duration::ZERO,
            });
            continue;
        }
        // The node embeds the pages, which are rewritten before this check.
        if step.name == "build" {
            early = head_starts(&steps)?;
        }
        let outcome = run_step(step, needed);
        broken |= matches!(outcome.result, Some(Err(_)));
        outcomes.push(outcome);
    }
    conclude(&outcomes, started.elapsed())
}

/// Returns the checks with the given names. Without names, returns the default checks, or all
/// checks if `all` is set. A check outside the default run brings `tools` with it.
fn select(only: &[String], all: bool) -> Result<Vec<&'static Step>> {
    let names: Vec<&str> = STEPS.iter().map(|step| step.name).collect();
    for name in only {
        ensure!(
            names.contains(&name.as_str()),
            "there is no check {name}. The checks are: {}",
            names.join(", ")
        );
    }
    let wanted = |step: &&Step| {
        if only.is_empty() { all || step.always } else { only.iter().any(|name| name == step.name) }
    };
    let needs_tools = STEPS.iter().filter(wanted).any(|step| !step.always);
    Ok(STEPS.iter().filter(|step| wanted(step) || (needs_tools && step.name == "tools")).collect())
}

fn head_starts(steps: &[&Step]) -> Result<BTreeMap<&'static str, HeadStart>> {
    let start = |step: &&Step| {
        let command = step.action.command().context("there is no command")?;
        Ok((step.name, HeadStart::of(&command)?))
    };
    steps.iter().filter(|step| step.action.can_start_early()).map(start).collect()
}

fn run_step(step: &'static Step, needed: Needed) -> Outcome {
    say(format!("\n==> {}: {}", step.name, step.what));
    let started = Instant::now();
    let mut heard = Heard::default();
    let result = match &step.action {
        Action::SetUp => tools::set_up(needed),
        Action::Own(check) | Action::AsRoot(check) | Action::OnX86(check) => check(),
        Action::Cargo(_)
        | Action::CargoWith(_, _)
        | Action::CargoBesideReleased(_)
        | Action::Npm(_, _) => run_command(step, &mut heard),
    };
    let took = started.elapsed();
    if let Err(error) = &result {
        say(format!(
            "\n!!! {} FAILED after {}\n{error:#}\n!!! to repeat it: {}\n",
            step.name,
            time(took),
            step.action.shown(step.name)
        ));
    } else {
        say(format!("==> {} took {}", step.name, time(took)));
    }
    Outcome { step, result: Some(result), left_out: None, heard, took }
}

fn run_command(step: &Step, heard: &mut Heard) -> Result<()> {
    let mut command = step.action.command().context("there is no command")?;
    say(step.action.shown(step.name));
    let succeeded;
    (succeeded, *heard) = show(&mut command)?;
    match heard.counts.failed {
        _ if succeeded && step.action.runs_tests() => heard.require_tests(),
        _ if succeeded => Ok(()),
        0 => bail!("the command failed"),
        failed => bail!("{failed} tests failed"),
    }
}

/// Prints the slowest tests and the result of each check. The last line has the totals.
fn conclude(outcomes: &[Outcome], took: Duration) -> Result<()> {
    say_slowest(outcomes);
    say("\n────────────");
    let mut counts = Counts::default();
    let mut failed = 0;
    for outcome in outcomes {
        let spent = time(outcome.took);
        let verdict = match &outcome.result {
            None => match &outcome.left_out {
                Some(why) => format!("left out: {why}"),
                None => "not run".to_owned(),
            },
            Some(Err(_)) => {
                failed += 1;
                let again = outcome.step.action.shown(outcome.step.name);
                format!("FAILED   {spent:>7}   to repeat it: {again}")
            }
            Some(Ok(())) => {
                let own = outcome.heard.counts;
                counts = counts.plus(own);
                let tests =
                    if own.passed > 0 { format!("   {} tests", own.passed) } else { String::new() };
                format!("ok       {spent:>7}{tests}")
            }
        };
        say(format!("{:<16} {verdict}", outcome.step.name));
    }
    let unrun = outcomes.iter().filter(|outcome| outcome.result.is_none()).count();
    let passed = outcomes.len() - failed - unrun;
    say(format!(
        "test result: {}. {} tests passed; {} ignored; {passed} of {} checks passed, {failed} failed, \
         {unrun} not run; finished in {}",
        if failed == 0 { "ok" } else { "FAILED" },
        counts.passed,
        counts.skipped,
        outcomes.len(),
        time(took)
    ));
    ensure!(failed == 0, "a check failed");
    Ok(())
}

/// Prints the slowest tests and browser scenarios.
fn say_slowest(outcomes: &[Outcome]) {
    let mut all: Vec<_> = outcomes.iter().flat_map(|outcome| &outcome.heard.tests).collect();
    all.sort_by_key(|(_, took)| std::cmp::Reverse(**took));
    if !all.is_empty() {
        say("\n──────────── the slowest tests and scenes");
    }
    for (name, took) in all.into_iter().take(SLOWEST) {
        say(format!("{:>8}  {name}", time(*took)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_checks_are_refused_and_known_ones_keep_their_order() {
        assert!(select(&["lnit".to_owned()], true).is_err());
        let names: Vec<&str> = select(&["e2e".to_owned(), "format".to_owned()], false)
            .unwrap()
            .iter()
            .map(|step| step.name)
            .collect();
        assert_eq!(names, ["format", "e2e"]);
        assert_eq!(select(&["setup".to_owned()], false).unwrap()[0].name, "tools");
        assert_eq!(select(&[], true).unwrap().len(), STEPS.len());
        let usual = select(&[], false).unwrap();
        assert!(usual.len() < STEPS.len());
        assert!(usual.iter().all(|step| step.always));
    }

    #[test]
    fn one_failure_fails_all() {
        let outcome = |result| Outcome {
            step: &STEPS[0],
            result,
            left_out: None,
            heard: Heard::default(),
            took: Duration::ZERO,
        };
        assert!(conclude(&[outcome(Some(Ok(())))], Duration::ZERO).is_ok());
        let bad = [outcome(Some(Err(anyhow::anyhow!("x")))), outcome(None)];
        assert!(conclude(&bad, Duration::ZERO).is_err());
    }
}
