//! The benchmarks: what each one measures, and the commands that run it.

use anyhow::{Context, Result, bail, ensure};

use crate::cargo::Profile;
use crate::console::say;
use crate::dist::{apps, deployment};
use crate::pages;
use crate::steps::Action::{self, Cargo, CargoBesideReleased, Npm, Own};
use crate::tools::{self, Needed};

struct Bench {
    name: &'static str,
    what: &'static str,
    commands: &'static [Action],
}

#[rustfmt::skip]
const BENCHES: &[Bench] = &[
    Bench { name: "signer", what: "how soon a root has the statements about new segments and parts, and how many requests the signer sends",
            commands: &[Cargo(&["bench", "--profile=release", "--package=espalier-signer", "--bench=detection"])] },
    Bench { name: "mpd", what: "time and memory for an MPD of 12 hours and one of 120, compared with quick-xml alone",
            commands: &[Cargo(&["bench", "--profile=release", "--package=espalier-media", "--bench=mpd"])] },
    Bench { name: "rebuild", what: "a channel of a million peers: applying entries, writing and reading a snapshot, rebuilding an owner",
            commands: &[Cargo(&["bench", "--profile=release", "--package=espalier-orchestrator-core", "--bench=rebuild"])] },
    Bench { name: "planner", what: "the planner with a million peers: a join, a leave, the loss of a region, a rebuild",
            commands: &[Cargo(&["bench", "--profile=release", "--package=espalier-orchestrator-core", "--bench=planner"])] },
    Bench { name: "audience", what: "what simulated viewers on real lines see with Espalier, and with the CDN alone",
            commands: &[Cargo(&["run", "--release", "--package=espalier-peer-network", "--example=audience"])] },
    Bench { name: "joins", what: "joins that three nodes commit, compared with etcd's puts",
            commands: &[Cargo(&["bench", "--profile=release", "--package=espalier-orchestrator", "--bench=joins"])] },
    Bench { name: "cells", what: "joins in one channel with one node and three, and with two gateways and six",
            commands: &[Cargo(&["bench", "--profile=release", "--package=espalier-orchestrator", "--bench=joins", "--", "--cells"])] },
    Bench { name: "sessions", what: "ten thousand sessions on one node, compared with a plain tonic server",
            commands: &[Cargo(&["bench", "--profile=release", "--package=espalier-orchestrator", "--bench=sessions"])] },
    Bench { name: "failover", what: "how soon three nodes serve a channel again after its owner was killed",
            commands: &[Cargo(&["bench", "--profile=release", "--package=espalier-orchestrator", "--bench=failover"])] },
    Bench { name: "forecast", what: "forecasts, compared with what 100 simulated audiences reach",
            commands: &[Cargo(&["bench", "--profile=release", "--package=espalier-records", "--bench=forecast"])] },
    Bench { name: "records", what: "the size of a day's rows, reports of them compared with DuckDB, and what 10,000 viewers cost a node",
            commands: &[
                Own(deployment::install_databases),
                Cargo(&["bench", "--profile=release", "--package=espalier-records", "--bench=reports"]),
                Cargo(&["bench", "--profile=release", "--package=espalier-orchestrator", "--bench=records"]),
            ] },
    Bench { name: "released", what: "joins, failover and memory, compared with the node in the directory ESPALIER_RELEASED",
            commands: &[
                CargoBesideReleased(&["bench", "--profile=release", "--package=espalier-orchestrator", "--bench=joins", "--",
                                      "--runs=2", "--seconds=5", "--in-flight=1,64,1024", "--cold-in-flight=64", "--without-etcd"]),
                CargoBesideReleased(&["bench", "--profile=release", "--package=espalier-orchestrator", "--bench=failover"]),
                CargoBesideReleased(&["bench", "--profile=release", "--package=espalier-orchestrator", "--bench=sessions", "--",
                                      "--runs=4", "--sessions=4000", "--idle=8"]),
            ] },
    Bench { name: "datapath", what: "receiving data once and sending it to 1, 4 and 8 children, compared with the webrtc crate alone",
            commands: &[Cargo(&["bench", "--profile=release", "--package=espalier-peer", "--bench=datapath"])] },
    Bench { name: "apps", what: "libespalier: mpv's first picture, compared with mpv at the CDN; memory; the return to the tree",
            commands: &[Own(apps::measure)] },
    Bench { name: "e2e", what: "real processes: latency, a chain on slow links, joins, a frozen sibling, busy and slow disks, \
                               10,000 peers in the dashboard; figures go to target/e2e/figures",
            commands: &[
                Own(pages::make),
                Cargo(&["build", "--release", "--workspace", "--lib", "--bins", "--tests"]),
                Cargo(&["nextest", "run", "--release", "--workspace", "--test-threads=1", "--status-level=pass",
                        "--filterset", "binary(scenarios) & test(/^figures::/)"]),
                Npm("web/dashboard", &["run", "figures"]),
            ] },
];

/// Prints the names of the benchmarks.
///
/// # Errors
///
/// This function never fails. It has the same return type as the other commands.
pub(crate) fn list() -> Result<()> {
    for bench in BENCHES {
        say(format!("{:<9} {}", bench.name, bench.what));
    }
    Ok(())
}

/// Runs the benchmark with this name, or all benchmarks.
///
/// # Errors
///
/// When there is no benchmark with this name, a tool cannot be installed, or a benchmark fails.
pub(crate) fn run(name: Option<&str>) -> Result<()> {
    let chosen: Vec<&Bench> =
        BENCHES.iter().filter(|bench| name.is_none_or(|name| name == bench.name)).collect();
    if chosen.is_empty() {
        let names: Vec<&str> = BENCHES.iter().map(|bench| bench.name).collect();
        bail!("there is no such benchmark. The benchmarks are: {}", names.join(", "));
    }
    tools::set_up(Needed::All)?;
    for bench in chosen {
        say(format!("\n==> {}: {}", bench.name, bench.what));
        for action in bench.commands {
            let shown = action.shown("web: packages");
            if let Some(why) = action.left_out() {
                ensure!(name.is_none(), "{shown}: {why}");
                say(format!("left out: {why}"));
                break;
            }
            say(&shown);
            if let Own(function) = action {
                function()?;
                continue;
            }
            let mut command = action.command().context("there is no command")?;
            command.env("ESPALIER_BIN_DIR", Profile::Release.directory()?);
            let status = command.status().with_context(|| format!("{shown} did not run"))?;
            ensure!(status.success(), "{} failed: {shown}", bench.name);
        }
    }
    Ok(())
}
