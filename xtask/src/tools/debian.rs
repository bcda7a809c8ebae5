//! Installs Debian packages, as root or with sudo.

use std::env;
use std::io::IsTerminal;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use nix::unistd::geteuid;

use super::find;
use crate::console::say;
use crate::process::{execute, output};

/// Installs Debian packages.
///
/// # Errors
///
/// When the system has no apt-get, root access is not possible, or apt-get fails. If only root
/// access is missing, the error contains the command to run as root.
pub(super) fn install(packages: &[&str]) -> Result<()> {
    if packages.is_empty() {
        return Ok(());
    }
    let by_hand = format!("apt-get install {}", packages.join(" "));
    if find("apt-get").is_none() {
        bail!(
            "this system has no apt-get: install the packages named above in another way, then repeat the command"
        );
    }
    ensure!(
        geteuid().is_root() || find("sudo").is_some(),
        "sudo is missing. As root, run: {by_hand}"
    );
    // Without a terminal, nobody can answer a password prompt.
    let may_ask = env::var_os("CI").is_none() && std::io::stdin().is_terminal();
    say(format!("installing with apt-get: {}", packages.join(", ")));
    let services = [("nginx-light", "nginx"), ("prometheus", "prometheus")].into_iter();
    let is_new =
        |(package, service): &(&str, &str)| packages.contains(package) && find(service).is_none();
    let services: Vec<&str> = services.filter(is_new).map(|(_, service)| service).collect();
    execute(sudo("apt-get", may_ask).args(["update", "-q"]))?;
    let options = ["DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "-y", "-q"];
    execute(sudo("env", may_ask).args(options).arg("--no-install-recommends").args(packages))?;
    if !services.is_empty() && find("systemctl").is_some() {
        say(format!("disabling services that the checks do not need: {}", services.join(", ")));
        // In a container, systemctl may exist without a running systemd. Then the service was not
        // started either.
        let _nothing_runs =
            sudo("systemctl", may_ask).args(["disable", "--now"]).args(services).status();
    }
    Ok(())
}

/// Returns a command that runs a program as root, without asking for a password.
///
/// # Errors
///
/// When this process is not root, and sudo is missing or wants a password.
pub(crate) fn as_root(program: &str) -> Result<Command> {
    output(&mut sudo("true", false)).context("this needs root, or sudo without a password")?;
    Ok(sudo(program, false))
}

/// Returns a command that uses sudo, unless this process is root.
fn sudo(program: &str, may_ask: bool) -> Command {
    if geteuid().is_root() {
        return Command::new(program);
    }
    let mut sudo = Command::new("sudo");
    sudo.args((!may_ask).then_some("-n")).arg(program);
    sudo
}
