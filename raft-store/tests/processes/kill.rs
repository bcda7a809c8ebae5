//! Kills a writing process with SIGKILL a hundred times, and checks that no acknowledged data are
//! lost.
//!
//! The child process reports on its standard output what was acknowledged. It also reports
//! truncations and purges before they take effect. The parent process kills it after a random number
//! of reports, so that a slow disk tests as much as a fast one. Then it opens the store and compares.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use espalier_raft_store::Store;
use libtest_mimic::{Failed, Trial};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::common::options;
use crate::common::reporting_writer::{Expected, GROUPS, write_group};

const ROUNDS: u64 = 100;
pub(crate) const CHILD: &str = "--write-until-killed";

pub(crate) fn trials() -> Vec<Trial> {
    let name = "killed_writers_lose_no_acknowledged_data";
    vec![Trial::test(name, || a_hundred_kills().map_err(Failed::from))]
}

fn report(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush()).expect("the parent reads the output");
}

pub(crate) fn write_until_killed(dir: &Path, term: u64) {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).build().expect("a runtime");
    runtime.block_on(async {
        let store = Store::open(dir, &options()).expect("opened after a kill");
        report("open");
        let mut tasks = Vec::new();
        for group in 1..=GROUPS {
            let handle = store.group(group).await.expect("a group");
            tasks.push(tokio::spawn(write_group(handle, group, term, u64::MAX, report)));
        }
        for task in tasks {
            task.await.expect("writes until killed");
        }
    });
}

fn a_hundred_kills() -> Result<(), String> {
    let dir = tempfile::tempdir().map_err(|error| error.to_string())?;
    let runtime = tokio::runtime::Runtime::new().map_err(|error| error.to_string())?;
    let mut expected = Expected::default();
    let mut random = SmallRng::seed_from_u64(0x6b69_6c6c);
    for round in 1..=ROUNDS {
        let delay = Duration::from_micros(random.random_range(0..2_000));
        let lines = run_and_kill(dir.path(), round, random.random_range(1..60), delay)?;
        lines.iter().for_each(|line| expected.record(line));
        runtime
            .block_on(expected.check(dir.path()))
            .map_err(|error| format!("after kill {round}: {error}"))?;
    }
    // With fewer entries, the children were killed before they wrote anything useful.
    if expected.acknowledged < 10_000 {
        return Err(format!("only {} entries were acknowledged", expected.acknowledged));
    }
    eprintln!("{} entries acknowledged, {ROUNDS} kills, none missing", expected.acknowledged);
    Ok(())
}

/// Runs a child process and kills it `delay` after so many `reports`, the first of which says that it
/// has opened the store. Returns the complete lines of its output.
fn run_and_kill(
    dir: &Path,
    round: u64,
    reports: usize,
    delay: Duration,
) -> Result<Vec<String>, String> {
    let mut child = Command::new(std::env::current_exe().map_err(|error| error.to_string())?)
        .arg(CHILD)
        .arg(dir)
        .arg(round.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| error.to_string())?;
    let mut out = BufReader::new(child.stdout.take().expect("piped"));
    let mut lines = Vec::new();
    let mut line = String::new();
    while out.read_line(&mut line).map_err(|error| error.to_string())? > 0 {
        let whole = line.ends_with('\n');
        lines.extend(whole.then(|| line.trim_end().to_owned()));
        line.clear();
        if whole && lines.len() == reports {
            std::thread::sleep(delay);
            child.kill().map_err(|error| error.to_string())?;
        }
    }
    let status = child.wait().map_err(|error| error.to_string())?;
    match std::os::unix::process::ExitStatusExt::signal(&status) {
        Some(9) => Ok(lines),
        _ => Err(format!("the child of round {round} ended by itself: {status}")),
    }
}
