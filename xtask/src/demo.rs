//! `cargo xtask demo`: builds the programs and runs the demo.

use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result};

use crate::cargo::{Profile, build_programs};
use crate::console::say;
use crate::{pages, tools};

/// Builds the programs, showing cargo's progress, and then replaces this process by the demo. So
/// signals reach the demo directly.
///
/// # Errors
///
/// When the build fails, or the demo cannot be started.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    if !tools::has_ffmpeg() {
        say("ffmpeg is not installed, so the live stream is a loop of sample media");
    }
    tools::set_up_build()?;
    pages::refresh()?;
    say("building the programs; the first build takes several minutes");
    let program = build_programs(Profile::Dev)?.join("espalier");
    let error = Command::new(&program).arg("demo").args(arguments).exec();
    Err(error).with_context(|| format!("{} did not start", program.display()))
}
