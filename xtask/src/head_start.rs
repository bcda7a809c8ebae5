//! Lets clippy and rustdoc use the CPU time that the tests leave idle.
//!
//! Their commands start early, with the lowest priority and without output. This only fills cargo's
//! cache: the result of a check always comes from running its command again in the foreground.

use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};

/// A command that runs in the background until it ends or is dropped.
pub(crate) struct HeadStart(Child);

impl HeadStart {
    /// Starts a copy of the command.
    ///
    /// # Errors
    ///
    /// When `nice` cannot be started.
    pub(crate) fn of(command: &Command) -> Result<Self> {
        let mut nice = Command::new("nice");
        nice.arg("-n19").arg(command.get_program()).args(command.get_args());
        nice.current_dir(command.get_current_dir().unwrap_or(".".as_ref()));
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => nice.env(name, value),
                None => nice.env_remove(name),
            };
        }
        nice.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        nice.spawn().map(Self).context("nice did not run")
    }

    pub(crate) fn has_failed(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(Some(status)) if !status.success())
    }
}

impl Drop for HeadStart {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_has_the_same_environment_and_the_lowest_priority() {
        for (expected, fails) in [("19 set  /", false), ("something else", true)] {
            let mut shell = Command::new("sh");
            shell.args(["-c", r#"test "$(nice) $ADDED $HOME $PWD" = "$0""#, expected]);
            shell.env("ADDED", "set").env_remove("HOME").current_dir("/");
            let mut copy = HeadStart::of(&shell).unwrap();
            copy.0.wait().unwrap();
            assert_eq!(copy.has_failed(), fails);
        }
    }
}
