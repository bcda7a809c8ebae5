//! Network namespaces with slow uplinks. They disappear with their processes.
//!
//! A scenario starts itself again inside a new network namespace ([`enter`]). The loopback
//! interface and a bridge in that namespace serve as the "internet". So the scenario does not touch
//! the machine's own interfaces, and its interface names cannot collide with others.
//!
//! Each peer then gets its own namespace ([`Uplink`]). A veth pair connects it to the bridge, and
//! `tc tbf` limits the rate at both ends. The namespaces have no names, so the kernel removes each
//! one when its last process ends.

use std::env;
use std::io::{Read as _, Write as _};
use std::net::IpAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use crate::binaries::tool;
use crate::process::Process;

/// Environment variable that is set in the process inside the namespace.
const INSIDE: &str = "ESPALIER_E2E_INSIDE";
/// Address of the bridge.
pub const HUB: &str = "10.73.0.1";

/// Runs the test `name` again in a new network namespace.
///
/// Returns `true` in the process inside the namespace, which must then run the scenario. Returns
/// `false` in the original process after the inner process has passed.
///
/// # Errors
/// When the inner process fails or runs no test, or when namespaces are not permitted. In that case
/// the error says how to permit them.
pub fn enter(name: &str, directory: &Path) -> Result<bool> {
    if env::var_os(INSIDE).is_some() {
        die_with_the_outside();
        make_hub()?;
        return Ok(true);
    }
    let mut command = Command::new(tool("setpriv")?);
    command.args(["--pdeathsig", "KILL", "--"]).args(unshare()?);
    // `sudo` would remove the variable from the environment.
    command.args(["env", &format!("{INSIDE}=1")]);
    command.arg(env::current_exe()?).args(["--exact", name, "--nocapture"]);
    let mut inside = Process::spawn("inside", command, directory, Stdio::piped())?;
    // The pipe stays open while this process lives. The inner process ends when the pipe closes.
    let lifeline = inside.take_stdin().context("the inside's standard input")?;
    let status = inside.wait_for_end(Duration::from_secs(900));
    drop(lifeline);
    eprintln!("{}{}", inside.output(), inside.log());
    ensure!(status?.success(), "the scenario failed inside its network namespace: see above");
    // A test program also succeeds if the name matches no test.
    ensure!(inside.output().contains("ok. 1 passed;"), "no test is called {name}");
    Ok(false)
}

/// Returns a command that can create a network namespace on this machine.
fn unshare() -> Result<Vec<String>> {
    let unshare = tool("unshare")?.display().to_string();
    let candidates = [
        vec![unshare.clone(), "--net".to_owned()],
        vec![
            unshare.clone(),
            "--user".to_owned(),
            "--map-root-user".to_owned(),
            "--net".to_owned(),
        ],
        vec!["sudo".to_owned(), "-n".to_owned(), unshare, "--net".to_owned()],
    ];
    for candidate in candidates {
        let probe = Command::new(&candidate[0])
            .args(&candidate[1..])
            .args(["ip", "link", "set", "lo", "up"])
            .output();
        if probe.is_ok_and(|output| output.status.success()) {
            return Ok(candidate);
        }
    }
    bail!(
        "this scenario needs network namespaces: run it as root, or with password-less sudo, or allow \
         unprivileged user namespaces (sysctl kernel.unprivileged_userns_clone=1; on Ubuntu also \
         kernel.apparmor_restrict_unprivileged_userns=0)"
    );
}

/// Ends this process and its children when the original process closes the pipe or dies.
fn die_with_the_outside() {
    thread::spawn(|| {
        let mut nothing = [0_u8; 1];
        // Both the end of the pipe and an error mean that the original process is gone.
        let _end: Result<usize, _> = std::io::stdin().read(&mut nothing);
        std::process::exit(1);
    });
}

fn make_hub() -> Result<()> {
    ip("link set lo up")?;
    ip("link add hub type bridge")?;
    ip(&format!("address add {HUB}/16 dev hub"))?;
    ip("link set hub up")?;
    ip("link add hub2 type bridge")?;
    ip("address add 10.74.0.1/16 dev hub2")?;
    ip("link set hub2 up")
}

/// A network namespace for one node, with one network link to peers and one to the other nodes.
///
/// Each link can be cut. It then drops packets silently, without an error at either end.
#[derive(Clone, Debug)]
pub struct TwoLines {
    /// Number of the node, starting at 1.
    pub number: u8,
}

/// One of a node's network links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The link to peers and to API clients.
    Public,
    /// The link to the other nodes.
    Between,
}

impl TwoLines {
    /// Returns the addresses for peers and for other nodes.
    #[must_use]
    pub fn addresses(&self) -> (IpAddr, IpAddr) {
        let address = |net| IpAddr::from([10, net, 2, self.number]);
        (address(73), address(74))
    }

    /// Starts a program in a new namespace, after its network links are ready.
    ///
    /// # Errors
    /// When the namespace or the links cannot be created.
    pub fn start(
        &self,
        name: &str,
        program: &Path,
        arguments: Vec<String>,
        directory: &Path,
    ) -> Result<Process> {
        let (public, between) = self.addresses();
        gated(name, program, arguments, directory, |process| {
            for (side, hub, address) in
                [(Side::Public, "hub", public), (Side::Between, "hub2", between)]
            {
                let outer = self.outer(side);
                // A link of the node's previous process may still exist.
                let _gone: Result<()> = ip(&format!("link delete {outer}"));
                let inner = format!("{outer}i");
                plug((&outer, hub), (&inner, &address.to_string()), process)?;
            }
            Ok(())
        })
    }

    /// Cuts a network link, or restores it if `whole` is true.
    ///
    /// # Errors
    /// When the node does not have the link at the moment.
    pub fn set(&self, side: Side, whole: bool) -> Result<()> {
        // Removing the link from the bridge makes it silent at both ends. Setting it down would
        // notify the node.
        let outer = self.outer(side);
        match (whole, side) {
            (false, _) => ip(&format!("link set {outer} nomaster")),
            (true, Side::Public) => ip(&format!("link set {outer} master hub")),
            (true, Side::Between) => ip(&format!("link set {outer} master hub2")),
        }
    }

    fn outer(&self, side: Side) -> String {
        match side {
            Side::Public => format!("node{}", self.number),
            Side::Between => format!("raft{}", self.number),
        }
    }
}

/// Runs a command in the network namespace of a process.
///
/// # Errors
/// When the command fails.
pub fn inside(process: u32, arguments: &str) -> Result<()> {
    run("nsenter", &format!("--target {process} --net {arguments}"))
}

/// Starts a program in a new network namespace, after `connect` has made its links. `connect` gets
/// the id of the process.
fn gated(
    name: &str,
    program: &Path,
    arguments: Vec<String>,
    directory: &Path,
    connect: impl FnOnce(u32) -> Result<()>,
) -> Result<Process> {
    let mut command = Command::new(tool("unshare")?);
    command.args(["--net", "setpriv", "--pdeathsig", "KILL", "--", "sh", "-c"]);
    command.arg("read -r line && exec \"$0\" \"$@\"").arg(program).args(arguments);
    command.env("TMPDIR", directory);
    let mut process = Process::spawn(name, command, directory, Stdio::piped())?;
    let mut gate = process.take_stdin().context("the gate")?;
    wait_for_own_namespace(process.id())?;
    inside(process.id(), "ip link set lo up")?;
    connect(process.id()).with_context(|| format!("the lines of {name}"))?;
    gate.write_all(b"up\n")?;
    Ok(process)
}

/// Connects a process to a bridge. Each end of the link has a name, and the inner one an address.
fn plug((outer, hub): (&str, &str), (inner, address): (&str, &str), process: u32) -> Result<()> {
    ip(&format!("link add {outer} type veth peer name {inner} netns {process}"))?;
    ip(&format!("link set {outer} master {hub} up"))?;
    inside(process, &format!("ip address add {address}/16 dev {inner}"))?;
    inside(process, &format!("ip link set {inner} up"))
}

/// A network namespace for one process, with a slow link to the others.
#[derive(Clone, Debug)]
pub struct Uplink {
    /// Number of the link, starting at 1.
    pub number: u8,
    /// Upload rate, in the notation of `tc`.
    pub up: String,
    /// Download rate, in the notation of `tc`.
    pub down: String,
}

impl Uplink {
    /// Returns the address of the process.
    #[must_use]
    pub fn address(&self) -> String {
        format!("10.73.1.{}", self.number)
    }

    /// Starts a program in a new namespace, after its network link is ready.
    ///
    /// # Errors
    /// When the namespace or the link cannot be created.
    pub fn start(
        &self,
        name: &str,
        program: &Path,
        arguments: Vec<String>,
        directory: &Path,
    ) -> Result<Process> {
        gated(name, program, arguments, directory, |process| {
            let outer = format!("line{}", self.number);
            let inner = "eth0";
            plug((&outer, "hub"), (inner, &self.address()), process)?;
            let queue = shaper(&self.down);
            run("tc", &format!("qdisc add dev {outer} root {queue}"))?;
            let queue = shaper(&self.up);
            inside(process, &format!("tc qdisc add dev {inner} root {queue}"))
        })
    }
}

/// Waits until `unshare` has moved the process to its own network namespace.
fn wait_for_own_namespace(process: u32) -> Result<()> {
    let ours = std::fs::read_link("/proc/self/ns/net")?;
    let path = format!("/proc/{process}/ns/net");
    crate::wait::wait_until("a network namespace", Duration::from_secs(10), || {
        Ok((std::fs::read_link(&path)? != ours).then_some(()))
    })
}

/// Returns a token bucket filter with a queue of at most 400 ms, as in a home router.
fn shaper(rate: &str) -> String {
    format!("tbf rate {rate} burst 16kb latency 400ms")
}

fn ip(arguments: &str) -> Result<()> {
    run("ip", arguments)
}

fn run(name: &str, arguments: &str) -> Result<()> {
    let output = Command::new(tool(name)?).args(arguments.split_whitespace()).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{name} {arguments}: {stderr}");
    Ok(())
}
