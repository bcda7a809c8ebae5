//! Builds the web packages and installs their dependencies. The node embeds the dashboard and the
//! player page, so these are built before the node.
//!
//! Both pages are committed, so that others can build the node without Node.js.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cargo::workspace;
use crate::console::say;
use crate::process::execute;
use crate::tools;

/// Directories in which npm runs. The client, the loaders and the player are one npm workspace. The
/// dashboard is a separate package.
pub(crate) const PACKAGES: [&str; 2] = ["web", "web/dashboard"];

/// The committed pages.
const BUILT: [&str; 2] = ["web/dashboard/dist", "web/player/dist"];

/// Builds all web packages.
///
/// # Errors
///
/// When npm is missing or fails, or when the pages differ from those that were there. Then the new
/// pages remain, so that they can be committed.
pub(crate) fn check() -> Result<()> {
    let before = built()?;
    make()?;
    ensure!(
        before == built()?,
        "{} were out of date. They have been built again: commit them, then repeat the check",
        BUILT.join(" and ")
    );
    Ok(())
}

/// Installs the dependencies of all web packages from their lock files, and builds the packages.
///
/// # Errors
///
/// When npm is missing or fails.
pub(crate) fn make() -> Result<()> {
    for package in PACKAGES {
        execute(&mut npm(package, INSTALL))?;
        execute(&mut npm(package, BUILD))?;
    }
    Ok(())
}

/// Installs the dependencies of a web package, if they are missing or older than its lock file.
///
/// # Errors
///
/// When npm is missing or fails.
pub(crate) fn install(package: &str) -> Result<()> {
    if is_stale(package) {
        execute(&mut npm(package, INSTALL))?;
    }
    Ok(())
}

/// Builds the pages for the demo, if npm and the dependencies are installed. Otherwise the demo
/// shows the committed pages, which are up to date unless the sources have changed.
///
/// # Errors
///
/// When the build fails.
pub(crate) fn refresh() -> Result<()> {
    let installed = |package| workspace().join(package).join("node_modules").is_dir();
    if !PACKAGES.into_iter().all(installed) || !tools::has_npm() {
        return Ok(());
    }
    say("building the dashboard and the player page");
    for package in PACKAGES {
        install(package)?;
        execute(&mut npm(package, BUNDLE))?;
    }
    Ok(())
}

/// Returns the files of the pages with their contents.
fn built() -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for directory in BUILT {
        read(&workspace().join(directory), &mut files)?;
    }
    Ok(files)
}

fn read(directory: &Path, files: &mut BTreeMap<PathBuf, Vec<u8>>) -> Result<()> {
    // A page that was deleted differs from the one that is built.
    for entry in fs::read_dir(directory).into_iter().flatten() {
        let path = entry.context("list the pages")?.path();
        if path.is_dir() {
            read(&path, files)?;
        } else {
            let contents = fs::read(&path).with_context(|| format!("read {}", path.display()))?;
            files.insert(path, contents);
        }
    }
    Ok(())
}

const INSTALL: &[&str] = &["ci", "--prefer-offline", "--no-audit", "--no-fund"];
const BUILD: &[&str] = &["run", "--silent", "build"];
/// Builds only what the node embeds, without type checks.
const BUNDLE: &[&str] = &["run", "--silent", "bundle"];

/// Returns whether the lock file is newer than the installed dependencies.
fn is_stale(package: &str) -> bool {
    let changed = |path: PathBuf| path.metadata().and_then(|it| it.modified()).ok();
    let directory = workspace().join(package);
    let installed = changed(directory.join("node_modules/.package-lock.json"));
    installed.is_none() || installed < changed(directory.join("package-lock.json"))
}

/// Returns an npm command in a package's directory.
pub(crate) fn npm(package: &str, arguments: &[&str]) -> Command {
    let mut npm = Command::new("npm");
    npm.args(arguments).current_dir(workspace().join(package)).env("PATH", tools::path());
    npm
}
