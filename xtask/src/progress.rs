//! Remembers which checks of `cargo xtask test --all` have passed, so that `--resume` can leave them out.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Result;

use crate::files::{read, write};

/// The checks that have passed, each with the commit at which it ran.
pub(crate) struct Progress {
    file: PathBuf,
    passed: BTreeMap<String, String>,
}

impl Progress {
    /// Forgets the last run.
    pub(crate) fn begin(file: PathBuf) -> Result<Self> {
        write(&file, "")?;
        Ok(Self { file, passed: BTreeMap::new() })
    }

    /// Continues the last run, or begins the first.
    pub(crate) fn resume(file: PathBuf) -> Self {
        let text = read(&file).unwrap_or_default();
        let entries = text.lines().filter_map(|line| line.split_once('\t'));
        let passed = entries.map(|(name, commit)| (name.to_owned(), commit.to_owned())).collect();
        Self { file, passed }
    }

    /// Returns the commit at which a check has passed.
    pub(crate) fn passed_at(&self, name: &str) -> Option<&str> {
        self.passed.get(name).map(String::as_str)
    }

    /// Stores that a check has passed.
    pub(crate) fn add(&mut self, name: &str, commit: &str) -> Result<()> {
        self.passed.insert(name.to_owned(), commit.to_owned());
        let lines = self.passed.iter().map(|(name, commit)| format!("{name}\t{commit}\n"));
        write(&self.file, lines.collect::<String>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resumed_run_knows_what_has_passed_and_a_new_one_does_not() {
        let file = std::env::temp_dir().join(format!("progress-{}", std::process::id()));
        Progress::resume(file.clone()).add("web: lint", "abc").unwrap();
        Progress::resume(file.clone()).add("unit", "def").unwrap();
        let resumed = Progress::resume(file.clone());
        let known = ["web: lint", "unit", "lint"].map(|name| resumed.passed_at(name));
        assert_eq!(known, [Some("abc"), Some("def"), None]);
        Progress::begin(file.clone()).unwrap();
        assert_eq!(Progress::resume(file.clone()).passed_at("unit"), None);
        std::fs::remove_file(file).unwrap();
    }
}
