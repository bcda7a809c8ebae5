//! Runs cargo with the same environment as a cargo command that the user types.

use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::process::{execute, output};
use crate::tools;

/// The packages whose programs users run.
pub(crate) const PROGRAMS: [&str; 4] =
    ["espalier-orchestrator", "espalier-signer", "espalier-peer", "espalier-cli"];

/// Leaves out the node's allocator, which takes a minute to build. No other crate has default features.
pub(crate) const WITHOUT_JEMALLOC: &str = "--no-default-features";

/// Returns a cargo command that runs in the workspace's directory.
pub(crate) fn cargo<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Command {
    let mut arguments = arguments.into_iter().peekable();
    let own = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    // cargo searches `PATH` for subcommands. `PATH` must not change, because build scripts watch
    // it: each switch between this command and a plain cargo would rebuild many crates. So
    // subcommands in `target/tools` are started directly.
    let subcommand = arguments.peek().and_then(|name| tools::subcommand(name));
    let mut command = Command::new(subcommand.as_deref().unwrap_or(Path::new(&own)));
    as_typed(command.args(arguments));
    if env::var_os("NEXTEST_TEST_THREADS").is_none() {
        // Most tests spend most of their time waiting. `.config/nextest.toml` lists the others.
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        command.env("NEXTEST_TEST_THREADS", (3 * processors).to_string());
    }
    if env::var_os("CI").is_some() && env::var_os("CARGO_INCREMENTAL").is_none() {
        // The code does not change between two builds of a CI run, so incremental compilation would
        // only cost time and disk space.
        command.env("CARGO_INCREMENTAL", "0");
    }
    command
}

/// Makes a command run as if the user had typed it in the workspace's directory.
pub(crate) fn as_typed(command: &mut Command) -> &mut Command {
    for (name, _) in env::vars_os().filter(|(name, _)| is_of_this_run(name)) {
        command.env_remove(name);
    }
    command.current_dir(workspace())
}

/// Returns whether cargo has set this variable for xtask itself.
///
/// Such variables must not reach a build. Build scripts that watch one of them would run again at
/// each switch between this command and a plain cargo, and everything that depends on them would be
/// rebuilt.
fn is_of_this_run(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    let prefixes =
        ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_BIN_", "CARGO_CRATE_", "CARGO_PRIMARY_"];
    name == "OUT_DIR" || prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns the workspace's directory.
pub(crate) fn workspace() -> &'static Path {
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    own.parent().unwrap_or(own)
}

/// Builds the programs with a profile, showing cargo's progress. Returns their directory.
pub(crate) fn build_programs(profile: Profile) -> Result<PathBuf> {
    let packages = PROGRAMS.iter().flat_map(|package| ["--package", *package]);
    let option = match profile {
        Profile::Dev => WITHOUT_JEMALLOC,
        Profile::Release => "--release",
    };
    execute(cargo(["build", option]).args(packages))?;
    profile.directory()
}

/// A profile of the workspace's `Cargo.toml`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// For the demo. The profile `test` of the checks has the same directory.
    Dev,
    /// For packages and benchmarks.
    Release,
}

impl Profile {
    /// Returns the directory of the programs.
    pub(crate) fn directory(self) -> Result<PathBuf> {
        in_target(if self == Self::Dev { "debug" } else { "release" })
    }
}

/// Returns the directory of the programs that the demo and the checks use. It depends on the
/// environment and on cargo's configuration.
pub(crate) fn programs_directory() -> Result<PathBuf> {
    Profile::Dev.directory()
}

/// Returns a path in cargo's target directory.
pub(crate) fn in_target(name: &str) -> Result<PathBuf> {
    let metadata = metadata("--no-deps")?;
    let target = metadata["target_directory"].as_str().context("there is no target directory")?;
    Ok(Path::new(target).join(name))
}

/// Returns what `cargo metadata` prints with this option.
pub(crate) fn metadata(option: &str) -> Result<serde_json::Value> {
    let printed = output(&mut cargo(["metadata", option, "--format-version=1"]))?;
    serde_json::from_str(&printed).context("the output of cargo metadata is not JSON")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cargos_variables_are_not_passed_to_builds() {
        for name in ["OUT_DIR", "CARGO_PKG_NAME", "CARGO_MANIFEST_DIR"] {
            assert!(is_of_this_run(OsStr::new(name)), "{name}");
        }
        for name in ["PATH", "CARGO_HOME", "CARGO_TARGET_DIR", "RUSTFLAGS"] {
            assert!(!is_of_this_run(OsStr::new(name)), "{name}");
        }
    }
}
