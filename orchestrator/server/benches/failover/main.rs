//! Measures how soon a cluster of three nodes serves a channel again after the node that owns it was
//! killed.
//!
//! Before each kill, viewers join through the two other nodes. Then the owner gets SIGKILL. From
//! that moment on, a new viewer at each of the two tries to get a place, and a client at each asks
//! for the channel's trees. Both repeat failed attempts. The trees must still contain all viewers.
//!
//! `cargo xtask bench failover` runs it. With options:
//!
//! ```sh
//! cargo bench --profile=release --package espalier-orchestrator --bench failover -- \
//!     --kills 20 --viewers 300
//! ```
//!
//! `--beside PROGRAM` also measures another version of the node. It has a cluster of its own, whose
//! owner is killed in turn with this one's.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it reports to a terminal")]

#[path = "../support/nodes.rs"]
mod nodes;
#[path = "../support/mod.rs"]
mod support;
mod tested_cluster;
mod viewers;

use clap::Parser;

use crate::support::compared::Comparison;
use crate::tested_cluster::TestedCluster;

#[derive(Debug, Parser)]
#[command(about = "How soon three nodes serve a channel again after its owner was killed")]
struct Options {
    /// How often to kill the owner of each cluster
    #[arg(long, default_value_t = 20)]
    kills: usize,
    /// Number of viewers that are in the channel at each kill
    #[arg(long, default_value_t = 300)]
    viewers: usize,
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
    let dir = tempfile::tempdir()?;
    let mut tested_clusters = Vec::new();
    for (measured, program) in options.comparison.programs() {
        let dir = dir.path().join(measured.whose);
        tested_clusters.push((measured, TestedCluster::start(program, &dir).await?));
    }
    for kill in 0..options.kills {
        for (measured, tested) in &mut tested_clusters {
            let figures = tested.kill_owner(options.viewers).await?;
            eprintln!("kill {kill}, {}: {figures:.0?}", measured.whose);
            measured.runs.push(figures);
        }
    }
    let measured: Vec<_> = tested_clusters.into_iter().map(|(it, _)| it).collect();
    options.comparison.report(&measured)
}
