//! The environment of a node: the plain machine, or an own disk or network that a scenario can
//! disturb.

use std::net::IpAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Result;

use crate::binaries::tool;
use crate::namespaces::TwoLines;
use crate::process::Process;

/// File in the node's directory in which strace records each sync of a slow disk.
const SYNCS: &str = "syncs.strace";

/// The environment in which a node runs.
#[derive(Clone, Debug)]
pub enum Ground {
    /// The machine without changes.
    Plain,
    /// The data directory is a tmpfs of limited size in its own mount namespace. It disappears with
    /// the process.
    SmallDisk {
        /// Size of the disk, in bytes.
        bytes: u64,
    },
    /// Each sync of the disk takes longer. strace only delays the thread that calls sync.
    SlowDisk {
        /// Additional duration of each sync.
        delay: Duration,
    },
    /// The node has its own network namespace, with one link to peers and one to the other nodes.
    Lines(TwoLines),
}

impl Ground {
    /// Returns the addresses for peers and for other nodes, if they differ from those of the
    /// [`Scene`](crate::Scene).
    #[must_use]
    pub fn addresses(&self) -> Option<(IpAddr, IpAddr)> {
        match self {
            Self::Lines(lines) => Some(lines.addresses()),
            Self::Plain | Self::SmallDisk { .. } | Self::SlowDisk { .. } => None,
        }
    }

    /// Returns how many syncs were delayed for the node with this directory.
    ///
    /// # Errors
    /// When the record of the syncs cannot be read.
    pub fn slow_syncs(directory: &Path) -> Result<usize> {
        let text = std::fs::read_to_string(directory.join(SYNCS))?;
        Ok(text.lines().filter(|line| line.contains("(DELAYED)")).count())
    }

    /// Starts a node in this environment.
    ///
    /// # Errors
    /// When the environment cannot be created, or the node cannot be started.
    pub fn start(
        &self,
        name: &str,
        program: &Path,
        arguments: &[String],
        directory: &Path,
    ) -> Result<Process> {
        match self {
            Self::Plain => Process::start(name, program, arguments, directory),
            Self::SmallDisk { bytes } => {
                let mut command = Command::new(tool("unshare")?);
                if !nix::unistd::geteuid().is_root() {
                    command.arg("--map-root-user");
                }
                let script = format!(
                    "mkdir -p data && mount -t tmpfs -o size={bytes} tmpfs data && exec \"$0\" \"$@\""
                );
                command.args(["--mount", "setpriv", "--pdeathsig", "KILL", "--"]);
                command.args(["sh", "-c", &script]);
                command.arg(program).args(arguments);
                command.env("TMPDIR", directory);
                Process::spawn(name, command, directory, Stdio::null())
            }
            Self::SlowDisk { delay } => {
                let slow = format!("inject=fdatasync,fsync:delay_exit={}", delay.as_micros());
                let words = ["-f", "--seccomp-bpf", "-qq", "-o", SYNCS];
                let mut all: Vec<String> = words.map(str::to_owned).to_vec();
                all.extend(["-e".to_owned(), "trace=fdatasync,fsync".to_owned()]);
                all.extend(["-e".to_owned(), slow, "--".to_owned()]);
                all.push(program.display().to_string());
                all.extend(arguments.iter().cloned());
                Process::start(name, &tool("strace")?, all, directory)
            }
            Self::Lines(lines) => lines.start(name, program, arguments.to_vec(), directory),
        }
    }
}
