//! What the workflows in `.github` need besides the tests and the packages.

use std::process::Command;

use anyhow::Result;

use crate::cargo::{cargo, workspace};
use crate::process::execute;
use crate::tools::conda_program;
use crate::{pages, tools};

/// Checks the workflow files with actionlint.
pub(crate) fn check_workflows() -> Result<()> {
    execute(Command::new(conda_program("actionlint", "1.7.12")?).current_dir(workspace()))
}

/// Looks for advisories about our dependencies. It is not a check, because it needs the internet.
pub(crate) fn advisories() -> Result<()> {
    tools::set_up_only(&["cargo-deny", "node", "npm"])?;
    let crates = execute(&mut cargo(["deny", "check", "advisories"]));
    // Development dependencies count too: the player page ships three of them.
    let packages = pages::PACKAGES.map(|package| execute(&mut pages::npm(package, &["audit"])));
    packages.into_iter().fold(crates, Result::and)
}
