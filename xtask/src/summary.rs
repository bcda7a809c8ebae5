//! Prints the results of a run of checks.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::console::{say, time};
use crate::output::{Counts, Heard};
use crate::steps::Step;

/// Number of the slowest tests and browser scenes that the summary lists.
const SLOWEST: usize = 30;

/// The result of a check.
pub(crate) struct Outcome {
    pub(crate) step: &'static Step,
    pub(crate) verdict: Verdict,
    pub(crate) heard: Heard,
    pub(crate) took: Duration,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Passed,
    /// It passed at this commit, before the run was resumed.
    PassedEarlier(String),
    Failed,
    /// It cannot run on this machine, for this reason.
    LeftOut(String),
    /// An earlier check failed.
    NotRun,
}

impl Outcome {
    pub(crate) fn has_failed(&self) -> bool {
        self.verdict == Verdict::Failed
    }

    fn has_passed(&self) -> bool {
        matches!(self.verdict, Verdict::Passed | Verdict::PassedEarlier(_))
    }

    fn describe(&self) -> String {
        let spent = time(self.took);
        match (&self.verdict, self.heard.counts.passed) {
            (Verdict::Passed, 0) => format!("ok       {spent:>7}"),
            (Verdict::Passed, tests) => format!("ok       {spent:>7}   {tests} tests"),
            (Verdict::PassedEarlier(commit), _) => format!("ok earlier, at {commit}"),
            (Verdict::Failed, _) => {
                let again = self.step.action.shown(self.step.name);
                format!("FAILED   {spent:>7}   to repeat it: {again}")
            }
            (Verdict::LeftOut(why), _) => format!("left out: {why}"),
            (Verdict::NotRun, _) => "not run".to_owned(),
        }
    }
}

/// Prints the slowest tests, and the result of each check and slice. The last line has the totals.
///
/// # Errors
///
/// When a check has failed.
pub(crate) fn conclude(outcomes: &[Outcome], took: Duration) -> Result<()> {
    say_slowest(outcomes);
    say("\n────────────");
    for outcome in outcomes {
        say(format!("{:<22} {}", outcome.step.name, outcome.describe()));
    }
    say_slices(outcomes);
    let passed: Vec<&Outcome> = outcomes.iter().filter(|outcome| outcome.has_passed()).collect();
    let counts = passed.iter().fold(Counts::default(), |sum, next| sum.plus(next.heard.counts));
    let failed = outcomes.iter().filter(|outcome| outcome.has_failed()).count();
    say(format!(
        "test result: {}. {} tests passed; {} ignored; {} of {} checks passed, {failed} failed, \
         {} not run; finished in {}",
        if failed == 0 { "ok" } else { "FAILED" },
        counts.passed,
        counts.skipped,
        passed.len(),
        outcomes.len(),
        outcomes.len() - passed.len() - failed,
        time(took)
    ));
    ensure!(failed == 0, "a check failed");
    Ok(())
}

fn say_slices(outcomes: &[Outcome]) {
    let mut slices: BTreeMap<usize, Vec<&Outcome>> = BTreeMap::new();
    for outcome in outcomes {
        if let Some(number) = outcome.step.slice() {
            slices.entry(number).or_default().push(outcome);
        }
    }
    for (number, checks) in slices {
        let passed = checks.iter().filter(|outcome| outcome.has_passed()).count();
        let spent = time(checks.iter().map(|outcome| outcome.took).sum());
        say(format!("slice {number}: {passed} of {} checks passed in {spent}", checks.len()));
    }
}

/// Prints the slowest tests and browser scenes.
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
    use crate::steps::DEFAULT;

    #[test]
    fn one_failure_fails_all() {
        let outcome = |verdict| Outcome {
            step: &DEFAULT[0],
            verdict,
            heard: Heard::default(),
            took: Duration::ZERO,
        };
        assert!(conclude(&[outcome(Verdict::Passed)], Duration::ZERO).is_ok());
        let bad = [Verdict::Passed, Verdict::Failed, Verdict::NotRun].map(outcome);
        assert!(conclude(&bad, Duration::ZERO).is_err());
    }
}
