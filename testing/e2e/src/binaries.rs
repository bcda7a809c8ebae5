//! Locates the programs under test and the system's tools.

use std::env;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

/// The command that builds the programs under test.
const BUILD: &str = "cargo build -p espalier-orchestrator -p espalier-signer \
                     -p espalier-peer -p espalier-cli";

/// Returns the directory of the programs under test. It is that of the test program's profile, which
/// cargo marks with a lock file.
///
/// # Errors
/// When the test program is not in a directory of cargo.
pub fn directory() -> Result<PathBuf> {
    let test = env::current_exe().context("the test's own path")?;
    let profile = test.ancestors().find(|directory| directory.join(".cargo-lock").exists());
    Ok(profile.with_context(|| format!("{} is not in `target`", test.display()))?.to_path_buf())
}

/// Returns the path of a program under test.
///
/// # Errors
/// When the program is not built. The error contains the command that builds it.
pub fn binary(name: &str) -> Result<PathBuf> {
    let path = directory()?.join(name);
    if !path.is_file() {
        bail!("{} is missing: build the programs first, with: {BUILD}", path.display());
    }
    Ok(path)
}

/// Returns the path of a system tool.
///
/// # Errors
/// When the tool is not installed. The error names the Debian package that contains it.
pub fn tool(name: &str) -> Result<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path)
        .chain(["/usr/sbin", "/sbin", "/usr/bin", "/bin"].map(PathBuf::from))
        .map(|directory| directory.join(name))
        .find(|candidate| candidate.is_file());
    found.with_context(|| {
        format!("{name} is missing: apt-get install {} (cargo xtask test does it)", package(name))
    })
}

fn package(tool: &str) -> &str {
    match tool {
        "ffmpeg" | "ffprobe" => "ffmpeg",
        "nginx" => "nginx-light",
        "ip" | "tc" | "ss" => "iproute2",
        "etcd" => "etcd-server",
        "strace" => "strace",
        _ => "util-linux",
    }
}

/// Returns the directory for figures and for the logs of failed scenarios: `target/e2e`.
///
/// # Errors
/// When the target directory cannot be determined.
pub fn report_directory() -> Result<PathBuf> {
    let programs = directory()?;
    Ok(programs.parent().unwrap_or(Path::new(".")).join("e2e"))
}
