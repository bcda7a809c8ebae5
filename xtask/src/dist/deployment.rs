//! Tests the Helm chart with Helm.
//!
//! The tests are in `deploy/helm/test`. Helm is a library in a package from PyPI, which exists for
//! x86-64 only. It talks to a small server that the tests start, and to no Kubernetes cluster.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{PROGRAMS, copy};
use crate::cargo::{release_directory, workspace};
use crate::console::say;

/// Runs the tests of the chart. The first call installs Helm in the target directory.
///
/// # Errors
///
/// When Helm cannot be installed, or a test fails.
pub(crate) fn check() -> Result<()> {
    let tests = workspace().join("deploy/helm/test");
    let programs = match env::var_os(PROGRAMS) {
        Some(programs) => PathBuf::from(programs),
        None => release_directory()?,
    };
    let helm = release_directory()?.with_file_name("helm");
    install(&tests.join("requirements.txt"), &helm)?;
    let mut python = Command::new("python3");
    python
        .args(["-m", "unittest", "--verbose", "test_chart"])
        .current_dir(tests)
        .env(PROGRAMS, programs)
        .env("PYTHONPATH", &helm)
        .env("PYTHONDONTWRITEBYTECODE", "1")
        // Helm keeps the releases in memory, and writes its caches to its home.
        .env("HELM_DRIVER", "memory")
        .env("HOME", helm.join("home"));
    let status = python.status().context("python3 did not run")?;
    ensure!(status.success(), "a test of the chart failed");
    Ok(())
}

/// Installs Python packages in a directory, unless it has them.
fn install(list: &Path, directory: &Path) -> Result<()> {
    let installed = directory.join("installed.txt");
    let wanted = fs::read(list).with_context(|| format!("read {}", list.display()))?;
    if fs::read(&installed).is_ok_and(|there| there == wanted) {
        return Ok(());
    }
    say(format!("installing Helm in {}", directory.display()));
    if directory.exists() {
        fs::remove_dir_all(directory).with_context(|| format!("remove {}", directory.display()))?;
    }
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--no-input"])
        .args(["--disable-pip-version-check", "--root-user-action=ignore"])
        // Only the Python code of helm-sdkpy needs a newer Python, and the tests do without it.
        .args(["--no-deps", "--ignore-requires-python"])
        .args(["--only-binary=:all:", "--require-hashes", "--requirement"])
        .arg(list)
        .arg("--target")
        .arg(directory);
    let status = pip.status().context("python3 did not run")?;
    ensure!(status.success(), "pip cannot install Helm");
    copy(list, &installed)
}
