//! Compares ten thousand peer sessions on one node with as many on a minimal tonic server. Each
//! session has its own TCP and HTTP/2 connection. The benchmark measures the memory for each
//! session, the CPU use while the sessions are idle, and how long a drain notice takes to reach all
//! peers.
//!
//! Several client processes open the sessions. They and the minimal server are further processes of
//! this program.
//!
//! `cargo xtask bench sessions` runs it. With options:
//!
//! ```sh
//! cargo bench --profile=release --package espalier-orchestrator --bench sessions -- \
//!     --sessions 10000 --processes 4
//! ```
//!
//! `--beside PROGRAM` also measures another version of the node, in turn with this one. Use
//! an even number of `--runs`, so that each of them is the first of the two equally often.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it reports to a terminal")]

mod bare;
mod clients;
#[path = "../support/in_turn.rs"]
mod in_turn;
mod node;
mod served;
#[path = "../support/mod.rs"]
mod support;

use std::path::Path;

use anyhow::Context as _;
use clap::{Parser, Subcommand};

use crate::in_turn::in_turn;
use crate::support::compared::{Comparison, Measured, Run};

#[derive(Debug, Parser)]
#[command(about = "Sessions on one node, beside a bare tonic server")]
struct Options {
    /// Number of sessions
    #[arg(long, default_value_t = 10_000)]
    sessions: usize,
    /// Number of client processes
    #[arg(long, default_value_t = 4)]
    processes: usize,
    /// Sessions that share a connection (above 1, only the bare server is measured)
    #[arg(long, default_value_t = 1)]
    per_connection: usize,
    /// How long the sessions are idle, in seconds
    #[arg(long, default_value_t = 20)]
    idle: u64,
    /// How often to measure each node
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    #[command(flatten)]
    comparison: Comparison,
    #[command(subcommand)]
    part: Option<Part>,
}

/// The role of a further process of this program.
#[derive(Debug, Subcommand)]
enum Part {
    #[command(hide = true)]
    Bare,
    #[command(hide = true)]
    Clients(clients::Clients),
}

fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        match &options.part {
            Some(Part::Bare) => bare::serve().await,
            Some(Part::Clients(clients)) => clients.run().await,
            None => measure(&options).await,
        }
    })
}

async fn measure(options: &Options) -> anyhow::Result<()> {
    let mut bare = Measured::new("bare tonic server");
    let run = served::measure(bare::start()?, options).await;
    bare.runs.push(run.context("the bare server")?);
    let mut measured = Vec::new();
    if options.per_connection == 1 {
        let measure = async |program: &Path| measure_node(program, options).await;
        measured = in_turn(&options.comparison, options.runs, measure).await?;
    }
    measured.push(bare);
    options.comparison.report(&measured)
}

async fn measure_node(program: &Path, options: &Options) -> anyhow::Result<Run> {
    let dir = tempfile::tempdir()?;
    let node = node::start(program, dir.path(), options.sessions).await?;
    served::measure(node, options).await.with_context(|| program.display().to_string())
}
