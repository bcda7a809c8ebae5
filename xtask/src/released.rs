//! Finds the programs of the previous release, which some checks run beside the current ones.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::cargo::workspace;
use crate::files::list;
use crate::process::output;

/// The environment variable that names the directory with the programs.
pub(crate) const VARIABLE: &str = "ESPALIER_RELEASED";

/// Where releases are looked for without that variable. Each has its programs in `NAME/bin`.
const RELEASES: &str = "../shared/released";

/// Returns the directory of the programs.
///
/// # Errors
///
/// When there is none. The tests themselves report a variable that names a wrong directory.
pub(crate) fn programs() -> Result<PathBuf> {
    let named = std::env::var_os(VARIABLE).map(PathBuf::from);
    named.or_else(|| newest_in(&workspace().join(RELEASES))).with_context(|| {
        format!(
            "{VARIABLE} does not name the programs of the previous release, and {RELEASES} has none"
        )
    })
}

fn newest_in(releases: &Path) -> Option<PathBuf> {
    let directories = list(releases).ok()?.into_iter().map(|name| releases.join(name).join("bin"));
    let versions = directories.filter_map(|directory| Some((version_in(&directory)?, directory)));
    versions.max().map(|(_, directory)| directory)
}

/// Returns the numbers of the version that the programs in a directory have.
fn version_in(directory: &Path) -> Option<Vec<u32>> {
    let printed = output(Command::new(directory.join("espalier")).arg("--version")).ok()?;
    let version = printed.split_whitespace().nth(1)?;
    version.split('.').map(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::{remove, write};
    use crate::process::execute;

    #[test]
    fn the_release_with_the_highest_version_is_the_previous_one() {
        let releases = std::env::temp_dir().join(format!("releases-{}", std::process::id()));
        assert_eq!(newest_in(&releases), None);
        for (name, version) in [("a", "0.9.0"), ("b", "0.10.0"), ("c", "0.2.1")] {
            let program = releases.join(name).join("bin/espalier");
            write(&program, format!("#!/bin/sh\necho espalier {version}\n")).unwrap();
            execute(Command::new("chmod").arg("+x").arg(program)).unwrap();
        }
        write(&releases.join("README.md"), "").unwrap();
        assert_eq!(newest_in(&releases), Some(releases.join("b/bin")));
        remove(&releases).unwrap();
    }
}
