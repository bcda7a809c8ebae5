//! Measures how the joins of one channel spread over the nodes and gateways of a cluster.
//!
//! All processes share this machine, so more of them cannot admit more viewers here. The measure is
//! the CPU time of the busiest process: with a core for each, that process limits the joins.

use std::path::Path;

use anyhow::Context as _;
use espalier_proto::v1;
use espalier_proto::v1::node_message::Kind;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::task::JoinSet;

use crate::nodes::{Cluster, Layout, Node};
use crate::support::session::{Session, acknowledge, opening};

/// The viewers that join and stay, each with its own TLS connection.
const VIEWERS: u16 = 12_000;
/// With this size, the audience has as many cells as one of 200,000 viewers has by default.
const LIMITS: &str = "cell_size = 240";
const IN_FLIGHT: usize = 128;
/// Enough for four children.
const UPLOAD_BPS: u64 = 520_000;

pub(crate) async fn compare(program: &Path) -> anyhow::Result<()> {
    println!("Joins in one channel per second of CPU time\n");
    println!("| nodes | gateways | busiest node | busiest gateway |\n|---|---|---|---|");
    for (voters, gateways) in [(1, 0), (3, 0), (3, 2), (3, 6)] {
        let seconds = cpu_seconds(program, voters, gateways).await?;
        let rate = |processes: &[f64]| {
            let busiest = processes.iter().copied().reduce(f64::max);
            busiest.map_or_else(String::new, |it| format!("{:.0}", f64::from(VIEWERS) / it))
        };
        let (node, gateway) = (rate(&seconds[..voters]), rate(&seconds[voters..]));
        println!("| {voters} | {gateways} | {node} | {gateway} |");
    }
    Ok(())
}

/// Returns the CPU time that each process needs for all joins. If there are gateways, they hold all
/// sessions.
async fn cpu_seconds(program: &Path, voters: usize, gateways: usize) -> anyhow::Result<Vec<f64>> {
    let dir = tempfile::tempdir()?;
    let layout = Layout { voters, gateways, tls: true, limits: LIMITS };
    let cluster = Cluster::start_as(program, dir.path(), &layout).await?;
    // The cluster spreads the leaders of its shards over the nodes meanwhile.
    tokio::time::sleep(std::time::Duration::from_secs(20)).await;
    let entrances = if gateways > 0 { voters..voters + gateways } else { 0..voters };
    let used = || cluster.nodes.iter().map(cpu_time).collect::<anyhow::Result<Vec<_>>>();
    let before = used()?;
    let joins = (1..=usize::from(VIEWERS)).zip(entrances.cycle()).map(|(number, node)| {
        cluster.join(node, opening(number, v1::PeerRole::Contributor, UPLOAD_BPS))
    });
    let (mut joined, mut viewers) =
        (stream::iter(joins).buffer_unordered(IN_FLIGHT), JoinSet::new());
    while let Some(session) = joined.try_next().await? {
        viewers.spawn(stay(session));
    }
    Ok(used()?.iter().zip(before).map(|(after, before)| after - before).collect())
}

async fn stay(Session { outgoing, mut incoming }: Session) {
    while let Ok(Some(message)) = incoming.message().await {
        if let Some(Kind::Assignment(assignment)) = message.kind {
            acknowledge(&outgoing, &assignment).await;
        }
    }
}

/// Returns the CPU time that a process has used so far, in seconds.
fn cpu_time(node: &Node) -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", node.0.id()))?;
    let fields = stat.rsplit_once(')').context("no name")?.1.split_whitespace();
    let ticks = fields.skip(11).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()?;
    Ok(ticks / 100.0)
}
