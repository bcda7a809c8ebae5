//! Prepares the programs for packages.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{VERSION, create, output};

/// The programs that packages contain.
pub(super) const NAMES: [&str; 4] =
    ["espalier", "espalier-orchestrator", "espalier-peer", "espalier-signer"];

/// The maximum size of a stripped program in bytes. The orchestrator is the largest: it contains
/// the signer, the dashboard and four web players.
const MAX_SIZE: u64 = 30_000_000;

/// Copies the programs without their symbols, and returns the directory of the copies.
///
/// # Errors
///
/// When a program is missing, has another version than the workspace, or is larger than
/// [`MAX_SIZE`].
pub(super) fn strip(built: &Path, stripped: &Path) -> Result<PathBuf> {
    create(stripped)?;
    for name in NAMES {
        let (from, to) = (built.join(name), stripped.join(name));
        ensure!(
            from.is_file(),
            "{} is missing: run `cargo build --release`, or name the directory with --programs",
            from.display()
        );
        let mut strip = Command::new("strip");
        strip.args(["--remove-section=.comment", "-o"]);
        output(strip.args([&to, &from]))?;
        let size = to.metadata().with_context(|| format!("read {}", to.display()))?.len();
        check_size(name, size)?;
        let version = output(Command::new(&to).arg("--version"))?;
        check_version(name, &version)?;
    }
    Ok(stripped.to_owned())
}

/// Has each program write its man pages and shell completions.
pub(super) fn write_documentation(programs: &Path, share: &Path) -> Result<()> {
    for name in NAMES {
        let mut program = Command::new(programs.join(name));
        output(program.arg("--write-documentation").arg(share))?;
    }
    Ok(())
}

fn check_size(name: &str, size: u64) -> Result<()> {
    ensure!(
        size <= MAX_SIZE,
        "{name} has {size} bytes without symbols, which is more than the limit of {MAX_SIZE}"
    );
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
    fn large_programs_are_refused() {
        assert!(check_size("tool", MAX_SIZE).is_ok());
        let error = check_size("tool", MAX_SIZE + 1).unwrap_err().to_string();
        assert!(error.contains("tool has 30000001 bytes"), "{error}");
    }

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
