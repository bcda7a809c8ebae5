//! The benchmark of the data path. It measures the cost of relaying and how long a link takes to
//! open, both compared with the bare `webrtc` crate.
//!
//! It is not a test, because its results depend on the machine. Each relay run has three processes
//! (source, relay, all children), so that the relay's CPU time is measured separately. `--help`
//! describes the options.

#![expect(clippy::print_stdout, reason = "a benchmark's result goes to standard output")]
#![expect(clippy::wildcard_enum_match_arm, reason = "what is not expected fails the run")]

mod bare;
mod conductor;
mod connect;
mod meter;
mod node;
mod shell;
mod stream;
mod wire;

use std::net::IpAddr;

use clap::{Parser, Subcommand};

use self::conductor::{Cell, Run};
use self::node::{NodeArgs, Stack};

/// Measures the data path.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  cargo bench --profile release -p espalier-peer --bench datapath
  cargo bench --profile release -p espalier-peer --bench datapath -- relay --repeat 5
  cargo bench --profile release -p espalier-peer --bench datapath -- connect --links 100")]
struct Args {
    /// Given by cargo.
    #[arg(long, hide = true, global = true)]
    bench: bool,
    #[command(subcommand)]
    what: Option<What>,
}

#[derive(Debug, Subcommand)]
enum What {
    /// Receive once, send to each child: CPU, memory, gaps, next to the bare crate.
    Relay(RelayArgs),
    /// From the offer to open channels.
    Connect(ConnectArgs),
    /// One process of a run.
    #[command(hide = true)]
    Node(NodeArgs),
}

#[derive(Debug, Clone, Parser)]
struct RelayArgs {
    /// How long each run streams.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// The streams' rates, Mbit/s.
    #[arg(long, value_delimiter = ',', default_values_t = [6, 50])]
    mbit: Vec<u64>,
    /// How many children.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 4, 8])]
    children: Vec<u64>,
    /// How often each run is done, the stacks in turn; the one of median CPU time counts.
    #[arg(long, default_value_t = 1)]
    repeat: usize,
    /// Only this stack.
    #[arg(long)]
    stack: Option<Stack>,
}

#[derive(Debug, Clone, Parser)]
struct ConnectArgs {
    /// How many links, one after the other.
    #[arg(long, default_value_t = 20)]
    links: usize,
    /// The address that our links bind.
    #[arg(long, default_value = "127.0.0.1")]
    bind: IpAddr,
}

#[tokio::main(worker_threads = 2)]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    tracing_subscriber::fmt()
        .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
        .with_writer(std::io::stderr)
        .init();
    match args.what {
        Some(What::Node(node)) => return node::run(node).await,
        Some(What::Relay(relay)) => measure_relay(&relay).await?,
        Some(What::Connect(connect)) => measure_connect(&connect).await?,
        None => {
            measure_connect(&ConnectArgs::parse_from([""])).await?;
            measure_relay(&RelayArgs::parse_from([""])).await?;
        }
    }
    Ok(())
}

async fn measure_relay(args: &RelayArgs) -> anyhow::Result<()> {
    println!(
        "\nrelay, {} s a run, {} runs: the median one, and the range of its first column\n\
         Mbit/s children stack            CPU-s/Gbit (least-most)  CPU %  peak MiB  gaps>100ms  \
         longest ms  delivered  faults",
        args.seconds,
        args.repeat.max(1)
    );
    for &mbit in &args.mbit {
        for &children in &args.children {
            let run = Run {
                stack: Stack::Bare,
                children,
                bits_per_second: mbit * 1_000_000,
                seconds: args.seconds,
            };
            for cell in measure_stacks(args, run).await? {
                print_cell(&cell);
            }
        }
    }
    Ok(())
}

/// Measures the implementations in turn, so that other load on the machine affects all of them
/// equally.
async fn measure_stacks(args: &RelayArgs, run: Run) -> anyhow::Result<Vec<Cell>> {
    let mut stacks = vec![Stack::Bare, Stack::BareVerifying, Stack::Ours];
    stacks.retain(|stack| args.stack.is_none_or(|only| only == *stack));
    let mut runs = vec![Vec::new(); stacks.len()];
    for _ in 0..args.repeat.max(1) {
        for (stack, cells) in stacks.iter().zip(&mut runs) {
            cells.push(Run { stack: *stack, ..run }.measure().await?);
        }
    }
    Ok(runs.into_iter().filter_map(Cell::median).collect())
}

fn print_cell(cell: &Cell) {
    println!(
        "{:>6} {:>8} {:<15} {:>10.3} ({:>5.3}-{:>5.3}) {:>6.1} {:>9.1} {:>11} {:>11.0} {:>9.1}% {:>7}",
        cell.mbit_per_second,
        cell.children,
        cell.stack,
        cell.relay_cpu_seconds_per_gbit,
        cell.least_per_gbit,
        cell.most_per_gbit,
        cell.relay_cpu_percent,
        cell.relay_peak_rss_mib,
        cell.gaps_over_100_ms,
        cell.longest_gap_ms,
        cell.delivered * 100.0,
        cell.faults,
    );
}

async fn measure_connect(args: &ConnectArgs) -> anyhow::Result<()> {
    println!("\noffer to open, both ends, {} links\nstack   p50 ms   p95 ms   max ms", args.links);
    for times in [connect::bare(args.links).await?, connect::ours(args.bind, args.links).await?] {
        println!(
            "{:<5} {:>8.1} {:>8.1} {:>8.1}",
            times.stack, times.p50_ms, times.p95_ms, times.max_ms
        );
    }
    Ok(())
}
