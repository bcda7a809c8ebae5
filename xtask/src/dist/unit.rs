//! Tests the systemd unit of the Debian package: boots a system with systemd, and runs `unit.sh` in
//! it. This includes the unit's sandbox.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::system::System;
use crate::console::say;
use crate::files::write;
use crate::process::output;

/// The service that runs the test. The system ends with it, and with its exit code.
const SERVICE: &str = "\
[Unit]
SuccessAction=exit
FailureAction=exit
[Service]
Type=oneshot
ExecStart=/bin/sh /unit.sh
StandardOutput=file:/unit.log
StandardError=inherit
";

/// Boots a system, and installs a package and one with a higher version there.
///
/// # Errors
///
/// When systemd does not start, or does not run the node as it should.
pub(super) fn check(system: &System, package: &Path, newer: &Path) -> Result<()> {
    system.add(package, "package.deb")?;
    system.add(newer, "newer.deb")?;
    write(&system.path("unit.sh"), include_str!("unit.sh"))?;
    write(&system.path("etc/systemd/system/unit-test.service"), SERVICE)?;
    // systemd-nspawn mounts its own.
    output(Command::new("umount").arg(system.path("proc")))?;
    let status = Command::new("systemd-nspawn")
        .args(["--quiet", "--register=no", "--keep-unit", "--console=pipe"])
        .arg("--directory")
        .arg(system.path(""))
        .args(["--boot", "--", "--unit=unit-test.service"])
        .stdin(Stdio::null())
        .status()
        .context("systemd-nspawn did not run")?;
    let log = fs::read_to_string(system.path("unit.log")).unwrap_or_default();
    ensure!(status.success(), "the test of the systemd unit failed:\n{log}");
    say("systemd starts the node after the installation, a failure, an upgrade and a downgrade");
    Ok(())
}
