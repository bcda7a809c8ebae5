//! The orchestrator node's command line.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Parser;
use espalier_cluster::Fault;
use espalier_orchestrator::{ClusterSettings, Node, NodeConfig, StartError, TargetError};
use espalier_process::{Failure, LogArgs, OrFail as _, announce, run, shutdown};

#[cfg(all(target_arch = "x86_64", target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const EXAMPLES: &str = "\
Examples:
  Try Espalier on 127.0.0.1:7300, with temporary data:
    espalier-orchestrator --dev

  The same on any free port, with JSON logs:
    espalier-orchestrator --dev --listen 127.0.0.1:0 --log-format json

  In production:
    espalier-orchestrator --config /etc/espalier/node.toml

When the node is ready, it prints ESPALIER_ENDPOINT=… and ESPALIER_TOKEN=… to stdout, each on its own line.

Exit codes: 0 stopped by a signal, 1 failed, 64 wrong arguments or configuration, or the node needs a new id.";

/// The version of the program, and the newest data format that it reads and writes.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (data format 5)");

/// Runs a node of the Espalier orchestrator, which arranges the viewers of live streams in trees.
#[derive(Debug, Parser)]
#[command(name = "espalier-orchestrator", version = VERSION, after_help = EXAMPLES)]
#[command(group = clap::ArgGroup::new("mode").required(true).args(["config", "dev"]))]
struct Args {
    /// Run with this configuration file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Run a single node for testing, with temporary data and without TLS
    #[arg(long)]
    dev: bool,

    /// With --dev: the address for peers and the API (default 127.0.0.1:7300)
    #[arg(long, value_name = "ADDR", requires = "dev", conflicts_with = "config")]
    listen: Option<SocketAddr>,

    /// With --dev: the address for /metrics, /ready and /live (default: not served)
    #[arg(long, value_name = "ADDR", requires = "dev", conflicts_with = "config")]
    admin_listen: Option<SocketAddr>,

    #[command(flatten)]
    log: LogArgs,
}

fn main() -> std::process::ExitCode {
    run(|args: &Args| &args.log, program)
}

async fn program(args: Args) -> Result<(), Failure> {
    let config = configuration(&args)?;
    let advice = Advice::of(&config);
    // The signal handlers are installed before the node starts, so that a signal during the start
    // is not lost.
    let mut asked_to_end = std::pin::pin!(shutdown());
    // The start can take long: the node may have to wait for other nodes, or until it is added to a
    // cluster.
    let node = tokio::select! {
        node = Node::start(config) => node.map_err(|error| advice.on_start(&error))?,
        signal = &mut asked_to_end => {
            tracing::info!(?signal, "the node was asked to stop before it had started");
            return Ok(());
        }
    };
    announce("ESPALIER_ENDPOINT", node.endpoint());
    if let Some(token) = node.admin_token() {
        announce("ESPALIER_TOKEN", token);
    }
    tracing::info!(address = %node.address(), admin = ?node.admin_address(), "the node is ready");
    let ended = tokio::select! {
        signal = asked_to_end => {
            tracing::info!(?signal, "the node is stopping");
            Ok(())
        }
        () = node.removed() => Err(advice.on_removal()),
        fault = node.failed() => Err(advice.on_fault(&fault)),
    };
    node.shutdown().await;
    ended
}

fn configuration(args: &Args) -> Result<NodeConfig, Failure> {
    let Some(path) = &args.config else {
        let mut config = NodeConfig::dev();
        config.listen = args.listen.unwrap_or(config.listen);
        config.admin_listen = args.admin_listen;
        return Ok(config);
    };
    NodeConfig::from_toml_file(path)
        .or_usage(format!("{} cannot be used", path.display()))
        .map_err(|failure| failure.next("see deploy/node.toml for all keys"))
}

/// Advice for the operator when a node does not start, fails, or was removed from its cluster.
struct Advice {
    /// The directory with the node's cluster data.
    data: PathBuf,
    /// The address at which other nodes reach this one; `None` for a cluster of one.
    advertise: Option<String>,
    is_gateway: bool,
}

impl Advice {
    fn of(config: &NodeConfig) -> Self {
        let data_dir = config.data_dir.clone().unwrap_or_default();
        let place = config.cluster.as_ref();
        Self {
            data: data_dir.join("cluster"),
            advertise: place.map(|place| place.advertise.clone()),
            is_gateway: place.is_some_and(ClusterSettings::is_gateway),
        }
    }

    fn on_start(&self, error: &StartError) -> Failure {
        // With the exit code of a usage failure, the systemd unit does not restart the node: another
        // attempt would fail too.
        let lasting = || Failure::usage("the node did not start").caused_by(error);
        match error {
            StartError::Tls(_) => lasting()
                .next("in [tls], `key` must be the private key that belongs to `certificate`"),
            StartError::Cluster(cause) if cause.needs_a_new_id() => lasting().next(self.new_id()),
            StartError::Cluster(espalier_cluster::StartError::Fault(fault)) => self.on_fault(fault),
            StartError::Cluster(cause) if cause.is_of_other_cluster() => {
                lasting().next(self.other_data())
            }
            StartError::Listen { address, source }
            | StartError::Cluster(espalier_cluster::StartError::Listen { address, source }) => {
                Failure::failed("the node did not start")
                    .caused_by(error)
                    .next(listen_advice(*address, source.kind()))
            }
            StartError::Feature(cause) if cause.is::<TargetError>() => lasting()
                .next("correct `[records]` in the configuration, or set `off = true` there"),
            StartError::Feature(_)
            | StartError::Store(_)
            | StartError::Temporary(_)
            | StartError::Cluster(_)
            | StartError::Secrets(_)
            | StartError::Threads(_)
            | StartError::Issuer(_)
            | StartError::Http(_)
            | StartError::Reflection(_) => {
                Failure::failed("the node did not start").caused_by(error)
            }
        }
    }

    fn on_fault(&self, fault: &Fault) -> Failure {
        let (what, data) = ("the node has ended", self.data.display());
        let failure = match fault {
            Fault::Broken(_) => Failure::failed(what).next(format!(
                "check the disk of {data}, and start the node again: it keeps everything that it has acknowledged"
            )),
            Fault::SetBack { .. } | Fault::Outvoted(_) => Failure::usage(what).next(self.new_id()),
            Fault::Disputed(_) => Failure::failed(what).next(format!(
                "copy {data} on every node. Then start all nodes: a majority decides, and a node that differs from it \
                 says so. If a node has run with an older copy of its data, check which changes are missing"
            )),
        };
        failure.because(fault.to_string())
    }

    fn on_removal(&self) -> Failure {
        if self.is_gateway {
            return Failure::failed("the gateway has ended")
                .because("it was removed from its cluster, by an operator, by a restore, or because the nodes could not reach it")
                .next("start it again, and it joins under a new id");
        }
        Failure::usage("the node has ended")
            .because("it was removed from its cluster, which never uses an id again")
            .next(self.new_id())
    }

    /// Describes how the node joins a cluster although its data belong to another one. None of the
    /// steps deletes data.
    fn other_data(&self) -> String {
        let data = self.data.display();
        format!(
            "if the node ran alone before it joined this cluster: `mv {data} {data}.single`, and start it again. Its channels stay in \
             {data}.single: create them again in the cluster. Otherwise check `key_file` and `data_dir` in its configuration"
        )
    }

    /// Describes how the node gets a new id. None of the steps deletes data.
    fn new_id(&self) -> String {
        let data = self.data.display();
        match &self.advertise {
            Some(advertise) => format!(
                "to let it join under a new id: `espalier cluster status` at another node, and `espalier cluster \
                 remove ID` if the old id is still listed; `mv {data} {data}.old`; remove `bootstrap` from this \
                 node's configuration; start it; `espalier cluster add {advertise}`. That needs a majority of the nodes \
                 with their data. Without one, start a new cluster: `mv {data} {data}.old` on every node, start them \
                 with the same `bootstrap` and cluster.key, and run `espalier cluster restore BACKUP`"
            ),
            None => format!(
                "restore a backup: `mv {data} {data}.damaged`, and copy this directory from the backup. Without a \
                 backup, only move the directory: the node then starts empty, and its channels must be created again"
            ),
        }
    }
}

/// Returns what to do if the node cannot listen on an address.
fn listen_advice(address: SocketAddr, problem: ErrorKind) -> String {
    if problem == ErrorKind::AddrNotAvailable {
        let ip = address.ip();
        return format!(
            "{ip} is not an address of this machine: choose one that `ip address` shows, or 0.0.0.0 for all"
        );
    }
    if problem == ErrorKind::PermissionDenied {
        let port = address.port();
        return format!(
            "choose a port from 1024 on, or permit port {port} with the capability CAP_NET_BIND_SERVICE"
        );
    }
    format!("stop what listens on {address}, or choose another address (--listen with --dev)")
}

#[cfg(test)]
mod tests {
    use super::*;
    use espalier_process::ExitCode;

    #[test]
    fn data_of_another_cluster_are_moved_away_and_the_unit_does_not_restart_the_node() {
        let advice = Advice {
            data: PathBuf::from("/var/lib/espalier/cluster"),
            advertise: Some("node-1.example.org:7301".to_owned()),
            is_gateway: false,
        };
        let error = StartError::Cluster(espalier_cluster::StartError::OtherCluster {
            found: "a".to_owned(),
            expected: "b".to_owned(),
        });
        let failure = advice.on_start(&error);
        assert_eq!(failure.code(), ExitCode::Usage);
        let command = "mv /var/lib/espalier/cluster /var/lib/espalier/cluster.single";
        assert!(failure.to_string().contains(command), "{failure}");
    }

    #[test]
    fn the_advice_fits_why_the_node_cannot_listen() {
        let address = "192.0.2.1:443".parse().unwrap();
        for (problem, words) in [
            (ErrorKind::AddrInUse, "stop what listens on 192.0.2.1:443"),
            (ErrorKind::AddrNotAvailable, "192.0.2.1 is not an address"),
            (ErrorKind::PermissionDenied, "permit port 443"),
        ] {
            let advice = listen_advice(address, problem);
            assert!(advice.contains(words), "{advice}");
        }
    }
}
