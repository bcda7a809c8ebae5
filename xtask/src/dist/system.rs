//! A system in a directory: runs commands and programs in it.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Lines};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

use crate::files::copy;
use crate::process::{output, terminate};

/// A system that is unpacked to memory.
pub(super) struct System {
    root: PathBuf,
}

/// A program that runs in the system.
pub(super) struct Program {
    name: String,
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
    log: PathBuf,
}

impl System {
    /// Unpacks an archive to memory that is mounted at `root`.
    pub(super) fn unpack(archive: &Path, root: &Path) -> Result<Self> {
        output(Command::new("mount").args(["-t", "tmpfs", "-o", "mode=755", "tmpfs"]).arg(root))?;
        let mut tar = Command::new("tar");
        tar.arg("--extract").arg("--file").arg(archive);
        output(tar.arg("--directory").arg(root))?;
        let processes = root.join("proc");
        output(Command::new("mount").args(["-t", "proc", "proc"]).arg(processes))?;
        Ok(Self { root: root.to_owned() })
    }

    /// Returns the path of a file of the system. `path` is relative to the system's root.
    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.root.join(path)
    }

    /// Copies a file into the system.
    pub(super) fn add(&self, file: &Path, path: &str) -> Result<()> {
        copy(file, &self.path(path))
    }

    /// Runs a command as root and returns what it prints on stdout.
    pub(super) fn run(&self, command: &[&str]) -> Result<String> {
        output(self.chroot("root").args(command))
    }

    /// Starts a program as a user. Its log goes to a file, which [`Program::announced`] shows if
    /// the program fails.
    pub(super) fn start(&self, user: &str, command: &[&str], input: Stdio) -> Result<Program> {
        let path = command.first().context("a command has a program")?;
        let name = path.rsplit('/').next().unwrap_or(path);
        let log = self.path(&format!("tmp/{name}.log"));
        let mut chroot = self.chroot(user);
        chroot.stdin(input);
        Program::start(name, chroot.args(command), log)
    }

    /// Checks whether a file exists. A link counts, wherever it leads.
    pub(super) fn expect(&self, path: &str, there: bool) -> Result<()> {
        let found = self.path(path).symlink_metadata().is_ok();
        let verdict = if found { "is still there" } else { "is missing" };
        ensure!(found == there, "/{path} {verdict}");
        Ok(())
    }

    fn chroot(&self, user: &str) -> Command {
        let mut command = Command::new("chroot");
        command
            .arg(format!("--userspec={user}:"))
            .arg(&self.root)
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .env("DEBIAN_FRONTEND", "noninteractive")
            .env("HOME", "/");
        command
    }
}

impl Program {
    /// Starts a program, with its stderr in a file.
    pub(super) fn start(name: &str, command: &mut Command, log: PathBuf) -> Result<Self> {
        let name = name.to_owned();
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(File::create(&log).with_context(|| format!("create {}", log.display()))?)
            .spawn()
            .with_context(|| format!("{name} did not run"))?;
        let stdout = child.stdout.take().context("a program has an output")?;
        let lines = BufReader::new(stdout).lines();
        Ok(Self { name, child, lines, log })
    }

    /// Returns the value of a line `NAME=VALUE` that the program prints when it is ready.
    pub(super) fn announced(&mut self, name: &str) -> Result<String> {
        for line in &mut self.lines {
            let line = line.with_context(|| format!("read what {} prints", self.name))?;
            if let Some((printed, value)) = line.split_once('=')
                && printed == name
            {
                return Ok(value.to_owned());
            }
        }
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        bail!("{} ended and did not print {name}:\n{log}", self.name)
    }

    /// Stops the program with SIGTERM, and checks that its exit code is 0.
    pub(super) fn stop(&mut self) -> Result<()> {
        let status = terminate(&mut self.child)?;
        ensure!(status.success(), "{} ended with {status}", self.name);
        Ok(())
    }
}
