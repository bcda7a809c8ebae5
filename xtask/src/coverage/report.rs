//! Which lines of some files have run. Both languages' tools write this in the format of LCOV.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::cargo::workspace;
use crate::files;

const WORST_FILES: usize = 8;

/// For each line with code, by its number: whether it has run.
pub(super) type Lines = BTreeMap<usize, bool>;

/// The coverage of one port.
pub(super) struct Report {
    /// The paths begin at the repository's root.
    pub(super) files: BTreeMap<PathBuf, Lines>,
}

/// How many lines have run, and how many there are.
pub(super) struct Share {
    covered: usize,
    all: usize,
}

impl Report {
    /// Parses a trace file whose relative paths begin at the folder `base` of the repository.
    pub(super) fn parse(lcov: &str, base: &str) -> Result<Self> {
        let mut files = BTreeMap::new();
        for record in lcov.split_inclusive("end_of_record") {
            let fields = |name| record.lines().filter_map(move |line| line.strip_prefix(name));
            let Some(path) = fields("SF:").next() else { continue };
            let path = Path::new(base).join(path);
            let path = path.strip_prefix(workspace()).unwrap_or(&path).to_owned();
            files.insert(path, fields("DA:").map(parse_line).collect::<Result<_>>()?);
        }
        let report = Self { files };
        ensure!(
            report.total().covered > 0,
            "no line has run: do the tests still have these names?"
        );
        Ok(report)
    }

    pub(super) fn total(&self) -> Share {
        self.files.values().flat_map(Lines::values).collect()
    }

    /// Lists the files with the most lines that have not run.
    pub(super) fn worst_files(&self) -> String {
        let shares = self.files.iter().map(|(path, lines)| (path, lines.values().collect()));
        let mut shares: Vec<(&PathBuf, Share)> = shares.collect();
        shares.retain(|(_, share)| share.missed() > 0);
        shares.sort_by_key(|(_, share)| Reverse(share.missed()));
        let worst = shares.iter().take(WORST_FILES);
        worst.map(|(path, share)| format!("  {:50} {share}\n", path.display())).collect()
    }

    /// Lists each line that has not run, with its text.
    pub(super) fn missed_lines(&self) -> Result<String> {
        let mut list = String::new();
        for (path, lines) in &self.files {
            let source = files::read(path)?;
            let numbered = (1..).zip(source.lines());
            let missed = numbered.filter(|(number, _)| lines.get(number) == Some(&false));
            list.extend(
                missed.map(|(number, text)| format!("{}:{number}:{text}\n", path.display())),
            );
        }
        Ok(list)
    }
}

fn parse_line(field: &str) -> Result<(usize, bool)> {
    let (number, count) = field.split_once(',').context("a line has no count")?;
    Ok((number.parse()?, count != "0"))
}

impl Share {
    fn missed(&self) -> usize {
        self.all - self.covered
    }
}

impl<'a> FromIterator<&'a bool> for Share {
    fn from_iter<T: IntoIterator<Item = &'a bool>>(lines: T) -> Self {
        let mut share = Self { covered: 0, all: 0 };
        for has_run in lines {
            share.covered += usize::from(*has_run);
            share.all += 1;
        }
        share
    }
}

impl fmt::Display for Share {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = 100.0 * self.covered as f64 / self.all as f64;
        write!(formatter, "{percent:.1} % of {} lines, {} missed", self.all, self.missed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_with_the_most_missed_lines_comes_first() {
        let lcov = "SF:a.ts\nDA:1,0\nend_of_record\n\
                    SF:b.ts\nFNDA:0,f\nDA:1,10\nDA:2,0\nDA:4,0\nend_of_record\n\
                    SF:c.ts\nDA:1,1\nend_of_record\n";
        let report = Report::parse(lcov, "web").unwrap();
        assert_eq!(report.total().to_string(), "40.0 % of 5 lines, 3 missed");
        let worst = report.worst_files();
        let paths: Vec<_> = worst.lines().filter_map(|row| row.split_whitespace().next()).collect();
        assert_eq!(paths, ["web/b.ts", "web/a.ts"]);
    }

    #[test]
    fn a_run_without_any_line_is_an_error() {
        assert!(Report::parse("SF:a.ts\nDA:1,0\nend_of_record\n", "web").is_err());
    }
}
