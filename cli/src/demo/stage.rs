//! Starts all processes of the demo and stops them in order.

use std::path::Path;
use std::time::Duration;

use espalier_process::Failure;
use espalier_proto::v1;
use tokio::sync::watch;

use super::audience::{Uplinks, Viewer, audience};
use super::nodes::NodeProcesses;
use super::observer::Observer;
use super::own_stream;
use super::picture::Picture;
use super::process::{self, CommandLine, Process};
use super::programs::Programs;
use super::progress::Progress;
use super::scratch::Scratch;
use super::stream::{LiveStream, SEGMENT};
use crate::args::DemoArgs;
use crate::connection::{Answer as _, Connection, ConnectionArgs};
use crate::origin::{OriginServer, Traffic};

/// The name of the demo's channel.
pub(crate) const CHANNEL: &str = "demo";

/// The time that each process has to become ready. It is generous, because the machine may be busy.
const READY: Duration = Duration::from_secs(60);

/// The lifetime of the viewers' token: longer than any run of the demo.
const TOKEN_LIFETIME: prost_types::Duration = prost_types::Duration { seconds: 86_400, nanos: 0 };

/// Everything that the demo has started. All temporary data is below `directory`.
pub(crate) struct Stage {
    directory: Scratch,
    origin: Option<OriginServer>,
    encoder: Option<Process>,
    pub(super) node_processes: NodeProcesses,
    peers: Vec<Process>,
    pub(super) addresses: Vec<PeerAddress>,
    pub(super) stream: String,
    /// The duration of the stream's segments.
    pub(super) segment: Duration,
    observer: Option<(Observer, watch::Receiver<Picture>)>,
    /// The URL of the first node's dashboard, including a login.
    pub(super) dashboard: Option<String>,
    /// The URL of the first node's player page, including a login.
    pub(super) player: Option<String>,
}

/// The id and the URL of a peer.
#[derive(Debug, Clone)]
pub(crate) struct PeerAddress {
    pub(crate) peer: String,
    /// The URL of the peer's master playlist.
    pub(crate) url: String,
}

impl Stage {
    /// Creates the temporary directory. Nothing is started yet.
    ///
    /// # Errors
    ///
    /// Returns a failure if the directory cannot be created.
    pub(crate) fn new() -> Result<Self, Failure> {
        let directory = Scratch::new()?;
        Ok(Self {
            directory,
            origin: None,
            encoder: None,
            node_processes: NodeProcesses::default(),
            peers: Vec::new(),
            addresses: Vec::new(),
            stream: String::new(),
            segment: SEGMENT,
            observer: None,
            dashboard: None,
            player: None,
        })
    }

    /// Starts everything in order, and returns connections to the nodes of the orchestrator. Each
    /// process is stored in the stage as soon as it has started, so that it is stopped even if this
    /// method is cancelled.
    ///
    /// # Errors
    ///
    /// Returns a failure with the last log lines of the process that did not start.
    pub(crate) async fn start(
        &mut self,
        args: &DemoArgs,
        progress: &Progress,
    ) -> Result<Vec<Connection>, Failure> {
        let programs = Programs::find()?;
        progress.doing("starting the live stream");
        let (origin_url, uplinks) = self.start_stream(args, &programs).await?;
        progress.step(format!("live stream: {} at {origin_url}", self.stream));

        progress.doing("starting the orchestrator");
        let connections = self.start_nodes(args.nodes, &programs).await?;
        for node in self.node_processes.look() {
            let pid = node.pid.map_or_else(|| "ended".to_owned(), |pid| pid.to_string());
            let (number, endpoint) = (node.number, node.endpoint);
            progress.step(format!("node {number}: pid {pid} at {endpoint}"));
        }

        if let Some(dashboard) = &self.dashboard {
            progress.step(format!("dashboard: {dashboard}"));
        }
        if let Some(player) = &self.player {
            progress.step(format!("watch in a browser: {player}"));
        }

        progress.doing("creating the channel");
        let viewer_token = create_channel(&connections[0], origin_url).await?;
        if args.origin.is_some() {
            progress.doing("reading your stream");
            self.segment = own_stream::wait_until_live(&connections[0]).await?;
        }
        progress.step(format!("channel: {CHANNEL}"));

        let viewers = audience(args.peers, uplinks);
        self.start_peers(&programs, &viewer_token, &viewers, progress).await?;
        progress.step(format!("{} peers are attached", viewers.len()));
        Ok(connections)
    }

    /// Returns the stream's address, and the uplinks that its viewers get.
    async fn start_stream(
        &mut self,
        args: &DemoArgs,
        programs: &Programs,
    ) -> Result<(String, Uplinks), Failure> {
        if let Some(own) = &args.origin {
            "your own stream".clone_into(&mut self.stream);
            return Ok((own.to_string(), own_stream::UPLINKS));
        }
        let directory = self.directory.path();
        let stream = if args.low_latency {
            LiveStream::in_parts(programs, directory).await?
        } else {
            LiveStream::start(args.stream, programs, directory).await?
        };
        self.encoder = stream.encoder;
        self.stream = stream.description;
        let origin = self.origin.insert(OriginServer::start(stream.content).await?);
        Ok((origin.url("master.m3u8"), stream.uplinks))
    }

    async fn start_nodes(
        &mut self,
        count: u8,
        programs: &Programs,
    ) -> Result<Vec<Connection>, Failure> {
        let directory = self.directory.path();
        let founded = self.node_processes.found(usize::from(count), programs, directory)?;
        let mut connections = Vec::new();
        for output in founded.outputs {
            let [endpoint] = output.announced(["ESPALIER_ENDPOINT"], READY).await?;
            // Browsers do not send the fragment of a URL, so the token stays in the browser.
            let login = || format!("{endpoint}/?channel={CHANNEL}#token={}", founded.token);
            self.dashboard.get_or_insert_with(login);
            let watch = || format!("{endpoint}/watch/{CHANNEL}#token={}", founded.token);
            self.player.get_or_insert_with(watch);
            let access = ConnectionArgs { endpoint, token: Some(founded.token.clone()), ca: None };
            connections.push(access.connect().await?);
        }
        Ok(connections)
    }

    /// Starts all peers before waiting for the first one, so that they start in parallel.
    async fn start_peers(
        &mut self,
        programs: &Programs,
        token: &str,
        viewers: &[Viewer],
        progress: &Progress,
    ) -> Result<(), Failure> {
        let nodes = self.node_processes.look();
        let mut endpoints: Vec<String> = nodes.into_iter().map(|node| node.endpoint).collect();
        for (number, viewer) in (1..).zip(viewers) {
            let command_line =
                peer_command_line(&programs.peer, number, &endpoints, token, *viewer);
            // Each peer knows all nodes and connects to the first of its list. The rotation
            // distributes the peers over the nodes.
            endpoints.rotate_left(1);
            let process = Process::spawn(&programs.espalier, &command_line, self.directory.path())?;
            self.peers.push(process);
        }
        for (number, process) in (1..).zip(&mut self.peers) {
            progress.doing(format!("starting peers: {number} of {}", viewers.len()));
            let keys = ["ESPALIER_PEER", "ESPALIER_URL"];
            let [peer, url] = process.output().announced(keys, READY).await?;
            self.addresses.push(PeerAddress { peer, url });
        }
        Ok(())
    }

    /// Stores the observer and its picture until the end.
    pub(crate) fn observe(&mut self, observer: Observer, picture: watch::Receiver<Picture>) {
        self.observer = Some((observer, picture));
    }

    /// Returns the last picture, or `None` if the demo did not get that far.
    pub(crate) fn last_picture(&self) -> Option<Picture> {
        self.observer.as_ref().map(|(_, picture)| picture.borrow().clone())
    }

    /// Returns the origin's counters; `None` if the stream is the user's own.
    pub(crate) fn traffic(&self) -> Option<Traffic> {
        self.origin.as_ref().map(|origin| origin.traffic().clone())
    }

    /// Stops everything. The peers stop first, so that they can still sign off from the
    /// orchestrator.
    pub(crate) async fn stop(mut self) {
        drop(self.observer.take());
        process::stop(std::mem::take(&mut self.peers)).await;
        let nodes = self.node_processes.dismiss().into_iter();
        process::stop(nodes.chain(self.encoder.take()).collect()).await;
        let path = self.directory.path().to_owned();
        if let Err(error) = self.directory.close() {
            tracing::warn!(path = %path.display(), %error, "temporary files were left behind");
        }
    }
}

fn peer_command_line(
    program: &Path,
    number: usize,
    endpoints: &[String],
    token: &str,
    viewer: Viewer,
) -> CommandLine {
    let endpoints = endpoints.join(",");
    let upload = viewer.upload.to_string();
    let mut arguments =
        vec!["play", "--orchestrator", &endpoints, "--channel", CHANNEL, "--listen", "127.0.0.1:0"];
    if viewer.consumer {
        arguments.push("--consumer");
    } else {
        arguments.extend(["--upload", &upload]);
    }
    CommandLine::new(format!("peer-{number}"), program, arguments).env("ESPALIER_TOKEN", token)
}

async fn create_channel(connection: &Connection, origin_uri: String) -> Result<String, Failure> {
    let mut channels = connection.channels();
    let request = v1::CreateChannelRequest {
        channel_id: CHANNEL.to_owned(),
        channel: Some(v1::Channel { origin_uri, ..v1::Channel::default() }),
    };
    let channel = channels.create_channel(request).await;
    let channel = channel.or_refused("the demo's channel was not created")?;
    let request =
        v1::IssueViewerTokenRequest { channel: channel.name, ttl: Some(TOKEN_LIFETIME), role: 0 };
    let issued = channels.issue_viewer_token(request).await;
    Ok(issued.or_refused("no token was issued for the demo's viewers")?.token)
}
