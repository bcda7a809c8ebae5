//! Installs Debian packages, as root or with sudo.

use std::env;
use std::io::IsTerminal;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use super::{find, run};
use crate::console::say;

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
    let root = root().with_context(|| format!("as root, run: {by_hand}"))?;
    say(format!("installing with apt-get: {}", packages.join(", ")));
    let services = [("nginx-light", "nginx"), ("prometheus", "prometheus")].into_iter();
    let is_new =
        |(package, service): &(&str, &str)| packages.contains(package) && find(service).is_none();
    let services: Vec<&str> = services.filter(is_new).map(|(_, service)| service).collect();
    run(root.command("apt-get").args(["update", "-q"]))?;
    let options = ["DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "-y", "-q"];
    run(root.command("env").args(options).arg("--no-install-recommends").args(packages))?;
    if !services.is_empty() && find("systemctl").is_some() {
        say(format!("disabling services that the checks do not need: {}", services.join(", ")));
        // In a container, systemctl may exist without a running systemd. Then the service was not
        // started either.
        let _nothing_runs =
            root.command("systemctl").args(["disable", "--now"]).args(services).status();
    }
    Ok(())
}

/// Returns a command that runs a program as root, without asking for a password.
///
/// # Errors
///
/// When this process is not root, and sudo is missing or wants a password.
pub(super) fn as_root(program: &str) -> Result<Command> {
    if nix::unistd::geteuid().is_root() {
        return Ok(Root::Already.command(program));
    }
    let sudo = Root::Sudo(&["-n"]);
    let permitted = sudo.command("true").output();
    ensure!(
        permitted.is_ok_and(|output| output.status.success()),
        "this needs root, or sudo without a password"
    );
    Ok(sudo.command(program))
}

/// The way to get root access.
enum Root {
    Already,
    Sudo(&'static [&'static str]),
}

impl Root {
    fn command(&self, program: &str) -> Command {
        match self {
            Self::Already => Command::new(program),
            Self::Sudo(options) => {
                let mut command = Command::new("sudo");
                command.args(*options).arg(program);
                command
            }
        }
    }
}

fn root() -> Result<Root> {
    if nix::unistd::geteuid().is_root() {
        return Ok(Root::Already);
    }
    ensure!(find("sudo").is_some(), "installing packages needs root, and sudo is not installed");
    // Without a terminal, nobody can answer a password prompt.
    let silent = env::var_os("CI").is_some() || !std::io::stdin().is_terminal();
    let options: &[&str] = if silent { &["-n"] } else { &[] };
    Ok(Root::Sudo(options))
}
