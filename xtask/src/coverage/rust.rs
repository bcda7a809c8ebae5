//! Measures a Rust engine with the compiler's instrumentation and the toolchain's LLVM tools.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use serde_json::Value;

use super::report::Report;
use crate::cargo::{cargo, workspace};
use crate::files;
use crate::process::{execute, output};

/// The crates that the profile `test` optimizes and the tests link. Cargo builds the workspace's
/// crates again for another compiler command, and these would take minutes.
const UNOPTIMIZED: [&str; 6] = [
    "espalier-media",
    "espalier-orchestrator-core",
    "espalier-orchestrator-state",
    "espalier-peer-core",
    "espalier-peer-proxy",
    "espalier-testing-audience-sim",
];

/// An engine's crate.
pub(super) struct Port {
    /// `xtask/instrument.sh` must name it too.
    pub(super) package: &'static str,
    pub(super) sources: &'static str,
    /// Cargo's option for the program that has the tests.
    pub(super) program: &'static str,
    /// Parts of the tests' names.
    pub(super) tests: &'static [&'static str],
}

impl Port {
    pub(super) fn measure(&self, directory: &Path) -> Result<Report> {
        let llvm = llvm_tools()?;
        let program = self.build()?;
        let raw = directory.join("cases.profraw");
        let profile = directory.join("cases.profdata");
        execute(Command::new(&program).args(self.tests).env("LLVM_PROFILE_FILE", &raw))?;
        let mut merge = Command::new(llvm.join("llvm-profdata"));
        execute(merge.arg("merge").arg(raw).arg("--output").arg(&profile))?;
        let mut export = Command::new(llvm.join("llvm-cov"));
        export.args(["export", "--format=lcov", "--instr-profile"]).args([profile, program]);
        let lcov = output(export.arg(workspace().join(self.sources)))?;
        without_tests(Report::parse(&lcov, "")?)
    }

    /// Builds the instrumented tests, and returns their program.
    fn build(&self) -> Result<PathBuf> {
        let mut build = cargo(["test", "--no-run", "--package", self.package, self.program]);
        build.args(
            UNOPTIMIZED.map(|name| format!("--config=profile.test.package.{name}.opt-level=0")),
        );
        build.env("RUSTC_WORKSPACE_WRAPPER", workspace().join("xtask/instrument.sh"));
        build.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit());
        let printed = output(&mut build)?;
        let messages = printed.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let mut programs =
            messages.filter_map(|message| message["executable"].as_str().map(PathBuf::from));
        programs.next_back().context("cargo has built no program")
    }
}

/// Returns the directory of the toolchain's LLVM tools, and installs them if they are missing. The
/// format of profiles changes, so those of another LLVM would not do.
fn llvm_tools() -> Result<PathBuf> {
    let libraries = output(Command::new("rustc").args(["--print", "target-libdir"]))?;
    let directory = Path::new(libraries.trim()).with_file_name("bin");
    if !directory.join("llvm-cov").exists() {
        execute(Command::new("rustup").args(["component", "add", "llvm-tools"]))?;
    }
    Ok(directory)
}

/// Removes the files of unit tests, and the tests at the end of other files.
fn without_tests(mut report: Report) -> Result<Report> {
    report.files.retain(|path, _| !path.with_extension("").iter().any(|part| part == "tests"));
    for (path, lines) in &mut report.files {
        if let Some((code, _)) = files::read(path)?.split_once("#[cfg(test)]\nmod tests {") {
            let last = code.lines().count();
            lines.retain(|number, _| *number <= last);
        }
    }
    Ok(report)
}
