//! Prepares the programs for packages.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::{Machine, PROGRAMS, VERSION};
use crate::cargo::{Profile, build_programs, programs_directory};
use crate::console::say;
use crate::files::create;
use crate::pages;
use crate::process::output;

/// The programs that packages contain.
pub(crate) const NAMES: [&str; 4] =
    ["espalier", "espalier-orchestrator", "espalier-peer", "espalier-signer"];

/// Returns the directory of the programs that the checks test.
pub(crate) fn built() -> Result<PathBuf> {
    std::env::var_os(PROGRAMS).map_or_else(programs_directory, |it| Ok(it.into()))
}

/// Returns the directory of the programs that the benchmarks measure.
pub(crate) fn for_benchmarks() -> Result<PathBuf> {
    std::env::var_os(PROGRAMS).map_or_else(|| Profile::Release.directory(), |it| Ok(it.into()))
}

/// Builds the pages and the programs that benchmarks with browsers measure, unless `ESPALIER_BIN_DIR`
/// names programs. So all sections of `cargo xtask figures` measure the same build.
///
/// # Errors
///
/// When a build fails.
pub(crate) fn build_for_benchmarks() -> Result<()> {
    if std::env::var_os(PROGRAMS).is_none() {
        pages::make()?;
        build_programs(Profile::Release)?;
    }
    Ok(())
}

/// Copies the programs without their symbols, and returns the directory of the copies.
///
/// # Errors
///
/// When a program is missing, or has another version than the workspace.
pub(super) fn strip(machine: Machine, built: &Path, stripped: &Path) -> Result<PathBuf> {
    create(stripped)?;
    for name in NAMES {
        let (from, to) = (built.join(name), stripped.join(name));
        ensure!(from.is_file(), "{} is missing: build it first", from.display());
        let mut strip = machine.strip();
        strip.args(["--remove-section=.comment", "-o"]);
        output(strip.args([&to, &from]))?;
        let size = to.metadata().with_context(|| format!("read {}", to.display()))?.len();
        say(format!("{size:>10} bytes  {name}, without symbols"));
        let version = output(machine.run(&to).arg("--version"))?;
        check_version(name, &version)?;
    }
    Ok(stripped.to_owned())
}

/// Has each program write its man pages and shell completions.
pub(super) fn write_documentation(machine: Machine, programs: &Path, share: &Path) -> Result<()> {
    for name in NAMES {
        let mut program = machine.run(&programs.join(name));
        output(program.arg("--write-documentation").arg(share))?;
    }
    Ok(())
}

/// Checks the output of `--version`, such as `espalier-orchestrator 0.2.0 (data format 2)`.
fn check_version(name: &str, printed: &str) -> Result<()> {
    ensure!(
        printed.split_whitespace().nth(1) == Some(VERSION),
        "{name} does not have version {VERSION}, but `{}`: build it again",
        printed.trim()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_of_another_version_are_refused() {
        for (printed, good) in [
            (format!("tool {VERSION}\n"), true),
            (format!("tool {VERSION} (data format 2)\n"), true),
            ("tool 0.0.1\n".to_owned(), false),
            (format!("tool {VERSION}1\n"), false),
            (String::new(), false),
        ] {
            assert_eq!(check_version("tool", &printed).is_ok(), good, "{printed}");
        }
    }
}
