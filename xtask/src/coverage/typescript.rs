//! Measures a TypeScript engine with vitest and V8's coverage.

use std::path::Path;

use anyhow::Result;

use super::report::Report;
use crate::process::execute;
use crate::{files, pages, tools};

const PACKAGE: &str = "web";

/// An engine's files. The paths begin in `web`.
pub(super) struct Port {
    /// Its folders. A file that no test loads counts too.
    pub(super) sources: &'static [&'static str],
    /// The modules in these folders that do IO, and so are no part of the engine.
    pub(super) shells: &'static [&'static str],
    /// A part of the test files' paths.
    pub(super) tests: &'static str,
}

impl Port {
    pub(super) fn measure(&self, directory: &Path) -> Result<Report> {
        tools::set_up_only(&["node", "npm"])?;
        pages::install(PACKAGE)?;
        let mut vitest = pages::npm(PACKAGE, &["test", "--silent", "--", self.tests]);
        vitest.args(["--reporter=dot", "--coverage.enabled", "--coverage.reporter=lcovonly"]);
        vitest.args(self.sources.iter().map(|folder| format!("--coverage.include={folder}/**")));
        vitest.args(self.shells.iter().map(|name| format!("--coverage.exclude=**/{name}.ts")));
        execute(vitest.arg("--coverage.reportsDirectory").arg(directory))?;
        Report::parse(&files::read(directory.join("lcov.info"))?, PACKAGE)
    }
}
