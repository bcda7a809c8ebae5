//! Measures how many joins per second three nodes commit with synced disks, and compares that with
//! etcd on the same disks in the same run.
//!
//! A join lasts from the viewer's request on an open session until the viewer has its assignment
//! *and* its parent's assignment names it, both as received by this process. Before its next join,
//! each viewer leaves the tree. This is a commit too, but it is not counted. For comparison, etcd
//! executes one put of 100 bytes for each join, as in a simple design on top of etcd. The peers,
//! the nodes, etcd's members and both clients share this machine.
//!
//! A cold join is that of a new peer. It includes a TLS connection, a session, the check of the
//! token, and a place in the tree. Afterwards, the peer leaves for good.
//!
//! `cargo xtask bench joins` runs it. With options:
//!
//! ```sh
//! cargo bench --profile=release --package espalier-orchestrator --bench joins -- \
//!     --seconds 20 --in-flight 1,64,1024 --without-etcd
//! ```
//!
//! `--beside PROGRAM` also measures another version of the node, in turn with this one. Use an even
//! number of `--runs`, so that each of them is the first of the two equally often.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it reports to a terminal")]

mod audience;
mod cells;
mod etcd;
#[path = "../support/in_turn.rs"]
mod in_turn;
#[path = "../support/nodes.rs"]
mod nodes;
mod rounds;
#[path = "../support/mod.rs"]
mod support;

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use clap::Parser;

use crate::audience::{Audience, join_cold};
use crate::in_turn::in_turn;
use crate::rounds::{Round, Rounds};
use crate::support::compared::{Comparison, Measured, Run};

#[derive(Debug, Parser)]
#[command(about = "Joins committed per second by three nodes, beside etcd's puts")]
struct Options {
    /// Duration of each round, in seconds
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Numbers of concurrent joins, with one round for each
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 256, 1_024])]
    in_flight: Vec<usize>,
    /// Numbers of concurrent cold joins, with one round for each
    #[arg(long, value_delimiter = ',', default_values_t = [64, 256])]
    cold_in_flight: Vec<usize>,
    /// How often to measure each program
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Do not measure etcd
    #[arg(long)]
    without_etcd: bool,
    /// Instead, measure how the joins of one channel spread over nodes and gateways
    #[arg(long)]
    cells: bool,
    #[command(flatten)]
    comparison: Comparison,
}

fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(run(&options))
}

async fn run(options: &Options) -> anyhow::Result<()> {
    if options.cells {
        return cells::compare(Path::new(env!("CARGO_BIN_EXE_espalier-orchestrator"))).await;
    }
    let rounds = Rounds {
        length: Duration::from_secs(options.seconds),
        in_flight: options.in_flight.clone(),
    };
    let cold = Rounds { in_flight: options.cold_in_flight.clone(), ..rounds.clone() };
    let measure = async |program: &Path| {
        let mut run = figures("joins", &joins(program, &rounds).await?);
        run.extend(figures("cold joins", &cold_joins(program, &cold).await?));
        Ok(run)
    };
    let mut measured = in_turn(&options.comparison, options.runs, measure).await?;
    if !options.without_etcd {
        let dir = tempfile::tempdir()?;
        let mut etcd = Measured::new("etcd's puts");
        let puts = etcd::puts(dir.path(), &rounds).await?;
        etcd.runs.push(figures("joins", &puts));
        measured.push(etcd);
    }
    options.comparison.report(&measured)
}

fn figures(what: &str, rounds: &[Round]) -> Run {
    let of = |round: &Round| round.figures(what);
    rounds.iter().flat_map(of).collect()
}

async fn joins(program: &Path, rounds: &Rounds) -> anyhow::Result<Vec<Round>> {
    let dir = tempfile::tempdir()?;
    let most = rounds.in_flight.iter().copied().max().unwrap_or(1);
    let cluster = nodes::Cluster::start(program, dir.path(), false).await?;
    let audience = Audience::open(&cluster, most).await?;
    rounds.run(|worker| audience.join(worker)).await
}

async fn cold_joins(program: &Path, rounds: &Rounds) -> anyhow::Result<Vec<Round>> {
    let dir = tempfile::tempdir()?;
    let most = rounds.in_flight.iter().copied().max().unwrap_or(1);
    let cluster = nodes::Cluster::start(program, dir.path(), true).await?;
    let _contributors = Audience::open(&cluster, most).await?;
    let next = AtomicUsize::new(0);
    let join = |_worker| join_cold(&cluster, next.fetch_add(1, Ordering::Relaxed));
    rounds.run(join).await
}
