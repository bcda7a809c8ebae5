//! A cluster of processes, and how peers join its channel.

use std::io::{BufRead as _, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, ensure};
use espalier_proto::v1;
use espalier_proto::v1::node_message::Kind;
use espalier_token::ClusterKey;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};

use crate::support::session::{Session, acknowledge};
use crate::support::viewer_token;

// These keys are only for tests. The certificates are valid until 2126.
const CA: &str = include_str!("../../tests/keys/ca.pem");
const CERTIFICATE: &str = include_str!("../../tests/keys/server.pem");
const KEY: &str = include_str!("../../tests/keys/server.key");

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) endpoints: Vec<Endpoint>,
    /// An API token.
    pub(crate) token: String,
    /// A viewer token for the channel.
    pub(crate) viewer: MetadataValue<Ascii>,
}

/// The process of a node. It is killed when this is dropped.
pub(crate) struct Node(pub(crate) Child);

/// The processes of a cluster. The gateways come after the voters.
pub(crate) struct Layout {
    pub(crate) voters: usize,
    pub(crate) gateways: usize,
    /// Whether peers connect with TLS.
    pub(crate) tls: bool,
    /// More lines for the section `[limits]`.
    pub(crate) limits: &'static str,
}

impl Cluster {
    /// Starts three nodes. With `tls`, peers connect with TLS.
    pub(crate) async fn start(program: &Path, dir: &Path, tls: bool) -> anyhow::Result<Self> {
        Self::start_as(program, dir, &Layout { voters: 3, gateways: 0, tls, limits: "" }).await
    }

    pub(crate) async fn start_as(
        program: &Path,
        dir: &Path,
        layout: &Layout,
    ) -> anyhow::Result<Self> {
        let Layout { voters, gateways, tls, limits } = *layout;
        let (key, token) = ClusterKey::generate();
        std::fs::write(dir.join("cluster.key"), key.to_text())?;
        let count = voters + gateways;
        let ports = addresses(3 * count)?;
        let (between, public, admin) =
            (&ports[..count], &ports[count..2 * count], &ports[2 * count..]);
        let list: Vec<_> = between[..voters].iter().map(|it| format!("\"{it}\"")).collect();
        std::fs::write(dir.join("server.pem"), CERTIFICATE)?;
        std::fs::write(dir.join("server.key"), KEY)?;
        let section =
            if tls { "[tls]\ncertificate = \"server.pem\"\nkey = \"server.key\"\n" } else { "" };
        let endpoints: anyhow::Result<_> = public.iter().map(|it| endpoint(*it, tls)).collect();
        let mut cluster = Self {
            nodes: Vec::new(),
            endpoints: endpoints?,
            token,
            viewer: MetadataValue::from_static(""),
        };
        for (number, own) in between.iter().enumerate() {
            let (public, admin) = (public[number], admin[number]);
            let role = if number < voters { "" } else { "role = \"gateway\"\n" };
            let text = format!(
                "{role}data_dir = \"node-{number}\"\nlisten = \"{public}\"\nadmin_listen = \"{admin}\"\n\
                 [limits]\ncalls_per_second_per_address = 100000\nmax_concurrent_calls = 60000\n\
                 messages_per_second_per_session = 10000\n{limits}\n{section}\
                 [cluster]\nkey_file = \"cluster.key\"\nlisten = \"{own}\"\nadvertise = \"{own}\"\n\
                 public_uri = \"http://{public}\"\nbetween_nodes = \"plain\"\nbootstrap = [{}]\n",
                list.join(", ")
            );
            std::fs::write(configuration(dir, number), text)?;
            cluster.nodes.push(Node::launch(program, dir, number)?);
        }
        for node in &mut cluster.nodes {
            node.wait_until_ready()?;
        }
        let viewer = viewer_token(&cluster.endpoints, &cluster.token).await?;
        cluster.viewer = format!("Bearer {viewer}").parse()?;
        Ok(cluster)
    }

    /// Connects a new peer to a node, and waits until it has its place.
    pub(crate) async fn join(&self, node: usize, open: v1::Open) -> anyhow::Result<Session> {
        let line = self.endpoints[node].connect().await?;
        let mut session = Session::open(line, self.viewer.clone(), open).await?;
        settle(&mut session).await?;
        Ok(session)
    }
}

/// Waits until the peer has a place, reports that its tracks arrive, and returns the first track.
pub(crate) async fn settle(session: &mut Session) -> anyhow::Result<String> {
    loop {
        let message = session.incoming.message().await?.context("the session ended")?;
        let Some(Kind::Assignment(assignment)) = message.kind else {
            continue;
        };
        acknowledge(&session.outgoing, &assignment).await;
        if let Some(track) = assignment.tracks.into_iter().next() {
            return Ok(track.track);
        }
    }
}

impl Node {
    /// Starts the process of a node whose configuration is in `dir`.
    pub(crate) fn launch(program: &Path, dir: &Path, number: usize) -> anyhow::Result<Self> {
        let child = Command::new(program)
            .args(["--log-level", "error", "--config"])
            .arg(configuration(dir, number))
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .with_context(|| program.display().to_string())?;
        Ok(Self(child))
    }

    pub(crate) fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        let mut line = String::new();
        let out = self.0.stdout.take().context("the node has an output")?;
        BufReader::new(out).read_line(&mut line)?;
        ensure!(line.starts_with("ESPALIER_ENDPOINT="), "a node did not start");
        Ok(())
    }

    /// Sends SIGKILL to the process.
    pub(crate) fn kill(&mut self) {
        // It may have ended already.
        let _killed = self.0.kill();
    }

    /// Kills the process and waits for its end.
    pub(crate) fn end(&mut self) {
        self.kill();
        let _ended = self.0.wait();
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.end();
    }
}

fn configuration(dir: &Path, number: usize) -> PathBuf {
    dir.join(format!("node-{number}.toml"))
}

fn endpoint(at: SocketAddr, tls: bool) -> anyhow::Result<Endpoint> {
    if !tls {
        return Ok(Endpoint::from_shared(format!("http://{at}"))?);
    }
    let authority =
        ClientTlsConfig::new().ca_certificate(Certificate::from_pem(CA)).domain_name("localhost");
    Ok(Endpoint::from_shared(format!("https://{at}"))?.tls_config(authority)?)
}

/// Returns local addresses with free ports.
pub(crate) fn addresses(count: usize) -> anyhow::Result<Vec<SocketAddr>> {
    let listeners: Result<Vec<_>, _> =
        (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    let addresses: Result<Vec<_>, _> = listeners?.iter().map(TcpListener::local_addr).collect();
    Ok(addresses?)
}
