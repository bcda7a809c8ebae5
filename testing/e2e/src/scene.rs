//! Sets up everything that a scenario needs, and shuts it down.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use crate::binaries::binary;
use crate::cdn::Cdn;
use crate::cli::Cli;
use crate::figures::Figures;
use crate::ground::Ground;
use crate::http::Http;
use crate::joiner::Door;
use crate::logs;
use crate::orchestrator::{Keeping, Orchestrator};
use crate::origin::{Form, Origin};
use crate::peer::{Invitation, Peer, PeerOptions, Role};
use crate::process::Process;
use crate::stats::Stats;
use crate::topology::Tree;
use crate::viewer::Viewer;
use crate::wait::wait_until;

/// Id of the channel in every scene.
pub const CHANNEL: &str = "live";

/// Environment variable that also keeps the logs of successful scenarios.
const KEEP_LOGS: &str = "ESPALIER_E2E_KEEP_LOGS";

/// Maximum time for a clean stop of a process.
const STOP: Duration = Duration::from_secs(30);

/// The configuration of a scene.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Format of the stream.
    pub form: Form,
    /// Lines for the `[limits]` section in the configuration of a cluster's nodes.
    pub limits: String,
    /// Maximum rate of each CDN response to a peer, in bytes per second.
    pub cdn_rate: Option<u64>,
    /// How a single node stores its state.
    pub keeping: Keeping,
    /// Environments of a cluster's nodes. If the list is empty, the scene has a single node.
    pub cluster: Vec<Ground>,
    /// Directory of the programs that the cluster's nodes run at first. `None`: those of this
    /// build.
    pub programs: Option<PathBuf>,
    /// Whether `espalier-signer` runs beside the packager. Otherwise the nodes sign.
    pub own_signer: bool,
    /// Policy of the channel, as TOML.
    pub policy: Option<String>,
    /// Address of nginx, the nodes and the signer.
    pub address: String,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            form: Form::TransportStream,
            limits: String::new(),
            cdn_rate: None,
            keeping: Keeping::Nothing,
            cluster: Vec::new(),
            programs: None,
            own_signer: false,
            policy: None,
            address: "127.0.0.1".to_owned(),
        }
    }
}

/// A running test environment: stream, CDN, nodes, signer, peers and players.
///
/// The order of the fields matters. Viewers are dropped before the peers from which they read.
#[derive(Debug)]
pub struct Scene {
    /// The measured figures.
    pub figures: Figures,
    /// The players that record and check what they receive.
    pub viewers: Vec<Viewer>,
    /// The peers, in the order in which they were started.
    pub peers: Vec<Peer>,
    /// The `espalier-signer` process, if the scene has one.
    pub signer: Option<Process>,
    /// The orchestrator's nodes.
    pub nodes: Vec<Orchestrator>,
    /// nginx.
    pub cdn: Cdn,
    /// The live stream.
    pub origin: Origin,
    /// The `espalier` command, configured for the scene's nodes.
    pub cli: Cli,
    /// An HTTP client for the scenario's own requests.
    pub http: Http,
    /// Where and with which token new peers attach.
    pub invitation: Invitation,
    launched: u32,
    /// Peers that were a root at any time when the scenario read the trees.
    roots_seen: RefCell<BTreeSet<String>>,
    setup: Setup,
    directory: PathBuf,
}

impl Scene {
    /// Sets up a scene, runs the scenario, and cleans up.
    ///
    /// After the scenario it checks the planner's invariants and stops every process cleanly. If
    /// anything fails, it saves the logs in `target/e2e/logs/<name>/` and prints their last lines.
    ///
    /// # Errors
    /// When the setup, the scenario or a final check fails.
    pub fn play<T>(
        name: &str,
        setup: Setup,
        scenario: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let directory = tempfile::Builder::new().prefix("espalier-e2e-").tempdir()?;
        let path = directory.path();
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let mut scene = Self::build(name, setup, path)?;
            let outcome = scenario(&mut scene).and_then(|value| scene.finish().map(|()| value));
            if outcome.is_err() {
                scene.describe();
            }
            outcome
        }));
        if !matches!(outcome, Ok(Ok(_))) || std::env::var_os(KEEP_LOGS).is_some() {
            logs::keep(name, path);
        }
        directory.close().context("remove the scene's directory")?;
        outcome.unwrap_or_else(|panic| resume_unwind(panic))
    }

    fn build(name: &str, setup: Setup, path: &Path) -> Result<Self> {
        let served = path.join("served");
        let mut origin = Origin::start(setup.form, path, &served)?;
        let cdn = Cdn::start(path, &served, &free_address(&setup.address)?, setup.cdn_rate)?;
        let nodes = start_nodes(&setup, path)?;
        let endpoints: Vec<&str> = nodes.iter().map(|node| node.endpoint.as_str()).collect();
        let cli = Cli::of_many(&endpoints, &nodes[0].token)?;
        origin.wait_for_segments(3, Duration::from_secs(60))?;
        let origin_url = cdn.url(setup.form.entry());
        let signer = setup
            .own_signer
            .then(|| start_signer("signer", path, &origin_url, &setup.address))
            .transpose()?;
        create_channel(&cli, &origin_url, signer.as_ref(), setup.policy.as_deref(), path)?;
        let token = cli.issue_token(CHANNEL)?;
        let invitation = Invitation {
            endpoints: endpoints.iter().map(|&endpoint| endpoint.to_owned()).collect(),
            channel: CHANNEL.to_owned(),
            token,
        };
        Ok(Self {
            figures: Figures::new(name),
            viewers: Vec::new(),
            peers: Vec::new(),
            signer,
            nodes,
            cdn,
            origin,
            cli,
            http: Http::new()?,
            invitation,
            launched: 0,
            roots_seen: RefCell::default(),
            setup,
            directory: path.to_path_buf(),
        })
    }

    /// Returns the scene's directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns an `espalier` command that uses all nodes except one.
    ///
    /// # Errors
    /// When the command is not built.
    pub fn cli_without(&self, node: usize) -> Result<Cli> {
        let others: Vec<&str> = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(at, _)| *at != node)
            .map(|(_, node)| node.endpoint.as_str())
            .collect();
        Cli::of_many(&others, &self.nodes[0].token)
    }

    /// Starts another `espalier-signer` for the stream. It serves additional channels.
    ///
    /// # Errors
    /// When the signer does not become ready.
    pub fn start_signer(&self, name: &str) -> Result<Process> {
        let origin = self.cdn.url(self.setup.form.entry());
        start_signer(name, &self.directory, &origin, &self.setup.address)
    }

    /// Creates another channel for the scene's stream. It uses a signer from
    /// [`Self::start_signer`].
    ///
    /// # Errors
    /// When the node refuses the channel or the token.
    pub fn create_channel(&self, channel: &str, signer: &Process) -> Result<Door> {
        let origin = self.cdn.url(self.setup.form.entry());
        let signer = signer.announced("ESPALIER_SIGNER").context("the signer")?;
        let words = ["channel", "create", channel, "--origin", &origin, "--signer", &signer];
        self.cli.change(&words)?;
        Ok(Door { channel: channel.to_owned(), token: self.cli.issue_token(channel)? })
    }

    /// Returns options for a peer that plays and relays, with this value of `--upload`.
    ///
    /// # Errors
    /// When `espalier-peer` is not built.
    pub fn contributor(&self, upload: &str) -> Result<PeerOptions> {
        Ok(PeerOptions {
            program: binary("espalier-peer")?,
            upload: upload.to_owned(),
            role: Role::Contributor,
            address: self.setup.address.clone(),
            more: Vec::new(),
        })
    }

    /// Starts all peers at the same time, and waits until each is ready.
    ///
    /// # Errors
    /// When a peer does not become ready.
    pub fn start_peers(&mut self, options: &[PeerOptions]) -> Result<()> {
        let mut launched = Vec::new();
        for options in options {
            launched.push(self.launch_peer(options)?);
        }
        for process in launched {
            self.peers.push(Peer::attach(process, &self.http)?);
            self.tree()?;
        }
        Ok(())
    }

    /// Starts a peer without waiting until it is ready.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn launch_peer(&mut self, options: &PeerOptions) -> Result<Process> {
        let name = format!("peer-{}", self.launched);
        self.launched += 1;
        let mut invitation = self.invitation.clone();
        if options.role == Role::Relay {
            invitation.token = self.cli.issue_relay_token(CHANNEL)?;
        }
        let arguments = options.arguments(&invitation);
        let process = Process::start(&name, &options.program, arguments, &self.directory);
        // A peer connects to the first endpoint in its list. Rotating the list distributes the
        // peers over the nodes.
        self.invitation.endpoints.rotate_left(1);
        process
    }

    /// Returns the current trees.
    ///
    /// # Errors
    /// When the node does not respond.
    pub fn tree(&self) -> Result<Tree> {
        let tree = self.cli.tree(CHANNEL)?;
        self.roots_seen.borrow_mut().extend(tree.roots().into_iter().map(str::to_owned));
        Ok(tree)
    }

    /// Returns whether the peer was a root at any time when the scenario read the trees.
    /// [`Self::wait_for_tree`] reads them continuously.
    #[must_use]
    pub fn was_root(&self, peer: &str) -> bool {
        self.roots_seen.borrow().contains(peer)
    }

    /// Waits until all peers are active in the trees and `accept` returns `true`. Then waits until
    /// each peer reports that it receives data from all its sources.
    ///
    /// # Errors
    /// When the deadline passes. The error contains the last trees.
    pub fn wait_for_tree(
        &self,
        what: &str,
        within: Duration,
        accept: impl Fn(&Tree) -> bool,
    ) -> Result<Tree> {
        let mut last = String::new();
        let tree = wait_until(what, within, || {
            let tree = self.tree()?;
            last = tree.describe();
            Ok((tree.is_settled(self.peers.len()) && accept(&tree)).then_some(tree))
        });
        let tree = tree.with_context(|| format!("the last tree seen:\n{last}"))?;
        let what = format!("{what}: every source flows");
        wait_until(&what, within, || {
            for peer in &self.peers {
                let stats = peer.stats()?;
                let silent = stats.tracks.iter().find(|track| track.state != "flowing");
                if let Some(track) = silent {
                    bail!("{} is {} in {}", peer.id, track.state, track.track);
                }
            }
            Ok(Some(()))
        })?;
        Ok(tree)
    }

    /// Returns the peer with this id.
    ///
    /// # Errors
    /// When there is no such peer.
    pub fn peer(&self, id: &str) -> Result<&Peer> {
        self.peers.iter().find(|peer| peer.id == id).with_context(|| format!("no peer {id}"))
    }

    /// Returns the track name of a rendition, which is given by its position in the master
    /// playlist.
    ///
    /// # Errors
    /// When the peer's master playlist has no such rendition.
    pub fn track_name(&self, peer: &Peer, rendition: usize) -> Result<String> {
        let text = self.http.get_whole(peer.master_url(), Duration::from_secs(20))?;
        let text = String::from_utf8(text)?;
        let variants = crate::playlist::variants(&text);
        let uri = variants
            .get(rendition)
            .with_context(|| format!("no rendition {rendition} in {text}"))?;
        let name =
            uri.strip_suffix("/index.m3u8").with_context(|| format!("a track's URI: {uri}"))?;
        Ok(name.to_owned())
    }

    /// Starts a player at a running peer.
    ///
    /// # Errors
    /// When the peer does not serve a playlist.
    pub fn watch(&mut self, peer: &str, rendition: usize) -> Result<()> {
        let peer = self.peer(peer)?;
        let url = peer.track_url(&self.track_name(peer, rendition)?);
        let viewer = Viewer::start(&peer.id, &self.http, &url)?;
        self.viewers.push(viewer);
        Ok(())
    }

    /// Returns the `/stats` of every peer.
    ///
    /// # Errors
    /// When a peer does not respond.
    pub fn all_stats(&self) -> Result<Vec<Stats>> {
        self.peers.iter().map(Peer::stats).collect()
    }

    /// Removes a peer that the scenario has stopped, and its viewers.
    pub fn forget(&mut self, id: &str) {
        self.viewers.retain(|viewer| viewer.name() != id);
        self.peers.retain(|peer| peer.id != id);
    }

    /// Checks that no viewer has missed, repeated or altered segments. Returns the number of
    /// compared segments.
    ///
    /// # Errors
    /// When a viewer has such a problem. The error describes the first one.
    pub fn expect_flawless(&self, rendition: &str) -> Result<usize> {
        let mut compared = 0;
        for viewer in &self.viewers {
            viewer.expect_flawless()?;
            compared += viewer.expect_identical(&self.origin, rendition)?;
        }
        ensure!(compared > 0, "no player was running, so nothing was compared");
        Ok(compared)
    }

    /// Prints the state of the scene after a failure.
    fn describe(&self) {
        match self.tree() {
            Ok(tree) => eprintln!("the tree at the end:\n{}", tree.describe()),
            Err(error) => eprintln!("no tree at the end: {error:#}"),
        }
        for peer in &self.peers {
            match peer.stats() {
                Ok(stats) => eprintln!(
                    "{} ({}): {:?} {:?} {:?}",
                    peer.process.name(),
                    peer.id,
                    stats.tracks,
                    stats.counters,
                    stats.playout
                ),
                Err(error) => {
                    eprintln!("{} ({}): no stats: {error:#}", peer.process.name(), peer.id)
                }
            }
        }
    }

    /// Checks the planner's invariants, stops all processes, and searches the logs for panics.
    fn finish(&mut self) -> Result<()> {
        self.cli.check(CHANNEL).context("at the end of the scenario")?;
        self.viewers.clear();
        for peer in &mut self.peers {
            peer.process.terminate(STOP)?;
        }
        stop_nodes(&mut self.nodes)?;
        if let Some(signer) = &mut self.signer {
            signer.terminate(STOP)?;
        }
        for (path, text) in logs::all(&self.directory) {
            let panicked = text.contains("panicked at");
            ensure!(!panicked, "a panic in {}:\n{}", path.display(), logs::end_of(&text));
        }
        Ok(())
    }
}

/// Stops all nodes at the same time, as when a site shuts down. No node can then hand over its
/// peers for long.
fn stop_nodes(nodes: &mut [Orchestrator]) -> Result<()> {
    for node in &mut *nodes {
        node.process().ask_to_stop()?;
    }
    nodes.iter_mut().try_for_each(|node| node.process().expect_clean_end(STOP))
}

/// Starts only the nodes of a setup, with their files in `path`.
///
/// # Errors
/// When a node does not become ready.
pub fn start_nodes(setup: &Setup, path: &Path) -> Result<Vec<Orchestrator>> {
    let host = &setup.address;
    if setup.cluster.is_empty() {
        let address = free_address(host)?;
        let admin = free_address(host)?;
        let node = Orchestrator::start(path, &address, &admin, setup.keeping)?;
        return Ok(vec![node]);
    }
    let key = path.join("key");
    fs::create_dir_all(&key)?;
    Cli::found_cluster(&key)?;
    let grounds = setup.cluster.clone();
    let programs = setup.programs.as_deref();
    Orchestrator::found(path, &key, host, &setup.limits, grounds, programs)
}

fn start_signer(name: &str, directory: &Path, origin: &str, address: &str) -> Result<Process> {
    let key = directory.join(format!("{name}.pem"));
    let key = key.display().to_string();
    let listen = free_address(address)?;
    let arguments = ["--origin", origin, "--key", &key, "--listen", &listen];
    let mut signer = Process::start(name, &binary("espalier-signer")?, arguments, directory)?;
    signer.wait_for_announced("ESPALIER_SIGNER", Duration::from_secs(30))?;
    Ok(signer)
}

fn create_channel(
    cli: &Cli,
    origin: &str,
    signer: Option<&Process>,
    policy: Option<&str>,
    directory: &Path,
) -> Result<()> {
    let mut arguments =
        ["channel", "create", CHANNEL, "--origin", origin].map(str::to_owned).to_vec();
    if let Some(signer) = signer.and_then(|signer| signer.announced("ESPALIER_SIGNER")) {
        arguments.extend(["--signer".to_owned(), signer]);
    }
    if let Some(policy) = policy {
        let file = directory.join("policy.toml");
        fs::write(&file, policy)?;
        arguments.extend(["--policy".to_owned(), file.display().to_string()]);
    }
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    cli.text(&arguments).map(drop)
}

/// Returns an address on which no process listens.
///
/// # Errors
/// When `host` is not an address of this machine.
pub fn free_address(host: &str) -> Result<String> {
    let address = espalier_process::free_address(host.parse()?);
    Ok(address.with_context(|| format!("bind {host}"))?.to_string())
}
