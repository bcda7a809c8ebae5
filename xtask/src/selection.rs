//! The options of `cargo xtask test`, and which checks they select.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cargo::workspace;
use crate::process::output;
use crate::steps::{self, DEFAULT, PREPARATIONS, SLICES, Step, TURNS};

#[derive(Debug, Default, clap::Args)]
#[command(after_help = "\
Examples:
  cargo xtask test                   # the default checks
  cargo xtask test --ci              # what CI runs: those, and this commit's slice
  cargo xtask test --slice commit    # only that slice
  cargo xtask test --slice 3
  cargo xtask test --all             # the default checks and every slice
  cargo xtask test --all --resume    # goes on after a failure or Ctrl-C
  cargo xtask test --list
  cargo xtask test --only lint --only unit
  cargo xtask test --keep-going      # shows all failures, not only the first one")]
pub(crate) struct TestArgs {
    /// Run only this check; can be repeated. Many checks use the output of `web: packages` and `build`
    #[arg(long, value_name = "STEP", group = "selection")]
    only: Vec<String>,
    /// Build, and run one slice of the long checks: its number, or `commit` for the one that CI runs
    #[arg(long, value_name = "K", group = "selection")]
    slice: Option<String>,
    /// Run the default checks, and the slice that follows from the last commit
    #[arg(long, group = "selection")]
    ci: bool,
    /// Run the default checks and all slices
    #[arg(long, group = "selection")]
    pub(crate) all: bool,
    /// Leave out the checks that have passed since the last `--all` without this option
    #[arg(long, requires = "all")]
    pub(crate) resume: bool,
    /// List the checks and their slices without running them
    #[arg(long)]
    pub(crate) list: bool,
    /// Continue after a failure
    #[arg(long)]
    pub(crate) keep_going: bool,
}

impl TestArgs {
    /// Returns the selected checks in the order in which they run.
    ///
    /// # Errors
    ///
    /// When there is no such check or slice, or a commit is needed and there is none.
    pub(crate) fn steps(&self) -> Result<Vec<&'static Step>> {
        if self.all {
            return Ok(steps::all().collect());
        }
        if self.ci {
            return Ok(DEFAULT.iter().chain(slice("commit")?).collect());
        }
        if let Some(wanted) = &self.slice {
            let preparations = DEFAULT.iter().filter(|step| PREPARATIONS.contains(&step.name));
            return Ok(preparations.chain(slice(wanted)?).collect());
        }
        if self.only.is_empty() { Ok(DEFAULT.iter().collect()) } else { named(&self.only) }
    }
}

/// Returns the checks with these names. A check of a slice brings `tools` with it.
fn named(wanted: &[String]) -> Result<Vec<&'static Step>> {
    let names: Vec<&str> = steps::all().map(|step| step.name).collect();
    for name in wanted {
        ensure!(
            names.contains(&name.as_str()),
            "there is no check {name}. The checks are: {}",
            names.join(", ")
        );
    }
    let is_wanted = |step: &&Step| wanted.iter().any(|name| name == step.name);
    let needs_tools = steps::all().filter(is_wanted).any(|step| step.slice().is_some());
    Ok(steps::all().filter(|step| is_wanted(step) || needs_tools && step.name == "tools").collect())
}

fn slice(wanted: &str) -> Result<&'static [Step]> {
    let number = if wanted == "commit" { Some(turn_of(&commit()?)?) } else { wanted.parse().ok() };
    let found = number.and_then(|number: usize| SLICES.get(number.checked_sub(1)?));
    found.copied().with_context(|| {
        format!("there is no slice {wanted}: give a number from 1 to {}, or `commit`", SLICES.len())
    })
}

/// Returns the abbreviated hash of the last commit.
pub(crate) fn commit() -> Result<String> {
    let mut git = Command::new("git");
    let hash = output(git.args(["rev-parse", "HEAD"]).current_dir(workspace()));
    Ok(hash
        .context("there is no commit here: name a slice by its number")?
        .chars()
        .take(8)
        .collect())
}

/// Returns the number of the slice that CI runs for a commit. It follows from the hash, because a
/// shallow clone cannot count its commits.
pub(crate) fn turn_of(commit: &str) -> Result<usize> {
    let hash = usize::from_str_radix(commit, 16).with_context(|| format!("{commit} is no hash"))?;
    Ok(hash % TURNS + 1)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn names(args: &TestArgs) -> Result<Vec<&'static str>> {
        Ok(args.steps()?.iter().map(|step| step.name).collect())
    }

    fn only(names: &[&str]) -> TestArgs {
        TestArgs {
            only: names.iter().map(|name| (*name).to_owned()).collect(),
            ..TestArgs::default()
        }
    }

    fn sliced(number: impl ToString) -> TestArgs {
        TestArgs { slice: Some(number.to_string()), ..TestArgs::default() }
    }

    #[test]
    fn unknown_checks_are_refused_and_known_ones_keep_their_order() {
        assert!(names(&only(&["lnit"])).is_err());
        assert_eq!(names(&only(&["unit", "format"])).unwrap(), ["format", "unit"]);
        assert_eq!(names(&only(&["fuzz"])).unwrap(), ["tools", "fuzz"]);
    }

    #[test]
    fn the_default_checks_and_the_slices_are_all_checks() {
        let mut expected = names(&TestArgs::default()).unwrap();
        for number in 1..=SLICES.len() {
            let slice = names(&sliced(number)).unwrap();
            let (preparations, own) = slice.split_at(PREPARATIONS.len());
            assert_eq!(preparations, PREPARATIONS);
            expected.extend(own);
        }
        assert_eq!(names(&TestArgs { all: true, ..TestArgs::default() }).unwrap(), expected);
        for wrong in [sliced(0), sliced(SLICES.len() + 1), sliced("first")] {
            assert!(names(&wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn commits_reach_exactly_the_slices_that_have_turns() {
        let turn = |hash: u32| turn_of(&format!("{hash:08x}")).unwrap();
        let reached: BTreeSet<usize> = (0xfedc_ba00..0xfedc_baff).map(turn).collect();
        assert_eq!(reached, (1..=TURNS).collect());
    }
}
