//! One node with `--dev`, and what it uses of the machine.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result};

pub(crate) struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        // The process may have exited already.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

impl Node {
    /// Starts a node, and returns its endpoint and its API token too.
    pub(crate) fn start() -> Result<(Self, String, String)> {
        let mut child = Command::new(env!("CARGO_BIN_EXE_espalier-orchestrator"))
            .args(["--dev", "--listen", "127.0.0.1:0", "--log-level", "error"])
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(child.stdout.take().context("no stdout")?);
        let mut values = output.lines().map_while(Result::ok);
        let mut value = || {
            let line = values.next().context("the node says nothing")?;
            let (_, value) = line.split_once('=').context("no value")?;
            anyhow::Ok(value.to_owned())
        };
        let (endpoint, token) = (value()?, value()?);
        Ok((Self(child), endpoint, token))
    }

    /// Returns the resident memory in kB.
    pub(crate) fn memory(&self) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let size = line.and_then(|line| line.split_whitespace().next());
        Ok(size.context("no VmRSS")?.parse()?)
    }

    /// Returns the CPU time used so far, in ticks of 10 ms.
    pub(crate) fn time(&self) -> Result<u64> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.0.id()))?;
        let (_, rest) = stat.rsplit_once(')').context("no stat")?;
        let fields: Vec<&str> = rest.split_whitespace().collect();
        Ok(fields[11].parse::<u64>()? + fields[12].parse::<u64>()?)
    }
}
