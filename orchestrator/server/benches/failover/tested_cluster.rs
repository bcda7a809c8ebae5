//! A cluster whose channel's owner is killed again and again.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use espalier_proto::v1;
use espalier_proto::v1::cluster_service_client::ClusterServiceClient;
use espalier_proto::v1::topology_service_client::TopologyServiceClient;
use http::Uri;
use tonic::Request;
use tonic::metadata::{Ascii, MetadataValue};

use crate::nodes::{Cluster, Node};
use crate::support::CHANNEL;
use crate::support::compared::Run;
use crate::viewers::{self, Viewer};

/// Pause before an attempt is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);
/// Maximum duration of an attempt.
const ATTEMPT: Duration = Duration::from_secs(5);
/// Maximum time for anything that the cluster must do.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct TestedCluster {
    program: PathBuf,
    dir: PathBuf,
    cluster: Cluster,
    bearer: MetadataValue<Ascii>,
}

impl TestedCluster {
    pub(crate) async fn start(program: &Path, dir: &Path) -> anyhow::Result<Self> {
        std::fs::create_dir(dir)?;
        let cluster = Cluster::start(program, dir, false).await?;
        Ok(Self {
            program: program.to_path_buf(),
            dir: dir.to_path_buf(),
            bearer: format!("Bearer {}", cluster.token).parse()?,
            cluster,
        })
    }

    /// Kills the channel's owner, measures, and starts the node again.
    pub(crate) async fn kill_owner(&mut self, viewers: usize) -> anyhow::Result<Run> {
        let (owner, viewers) = self.join_viewers(viewers).await?;
        let [one, other] = others(owner);
        let killed = Instant::now();
        self.cluster.nodes[owner].kill();
        let (one_place, other_place, one_trees, other_trees) = tokio::try_join!(
            until_done(killed, || Viewer::join(&self.cluster, one)),
            until_done(killed, || Viewer::join(&self.cluster, other)),
            until_done(killed, || self.peers(one)),
            until_done(killed, || self.peers(other)),
        )
        .context("after a kill")?;
        for peers in [one_trees.1, other_trees.1] {
            let all = viewers.len();
            ensure!(peers >= all, "{peers} of {all} viewers are in the trees");
        }
        self.cluster.nodes[owner].end();
        self.cluster.nodes[owner] = Node::launch(&self.program, &self.dir, owner)?;
        self.cluster.nodes[owner].wait_until_ready()?;
        let lost = u32::try_from(viewers::leave(viewers).await)?;
        viewers::leave(vec![one_place.1, other_place.1]).await;
        let (places, trees) = ((one_place.0, other_place.0), (one_trees.0, other_trees.0));
        let figures = [
            ("place at the first node, ms", f64::min(places.0, places.1)),
            ("place at both nodes, ms", f64::max(places.0, places.1)),
            ("trees from the first node, ms", f64::min(trees.0, trees.1)),
            ("trees from both nodes, ms", f64::max(trees.0, trees.1)),
            ("viewers that lost their session", lost.into()),
        ];
        Ok(figures.map(|(name, value)| (name.to_owned(), value)).into())
    }

    /// Lets viewers join through the two nodes that do not own the channel. Returns the owner and
    /// the viewers.
    async fn join_viewers(&self, count: usize) -> anyhow::Result<(usize, Vec<Viewer>)> {
        loop {
            let owner = self.owner().await?;
            let viewers = viewers::join(&self.cluster, &others(owner), count).await?;
            // The cluster may have moved the group meanwhile, to distribute the leaders evenly.
            if self.owner().await? == owner {
                return Ok((owner, viewers));
            }
            viewers::leave(viewers).await;
        }
    }

    /// Waits until the cluster is whole, and returns the node that owns the channel.
    async fn owner(&self) -> anyhow::Result<usize> {
        let owner = || async {
            let cluster = self.status().await?;
            let active = v1::ClusterNodeState::Active;
            let whole = |node: &v1::ClusterNode| node.reachable && node.state() == active;
            ensure!(cluster.nodes.iter().all(whole), "a node is missing");
            let led = |shard: &v1::Shard| !shard.leader.is_empty();
            ensure!(cluster.shards.iter().all(led), "a group has no leader");
            let mut shards = cluster.shards.iter();
            let home =
                shards.find(|shard| shard.channels > 0).context("no group has the channel")?;
            let mut nodes = cluster.nodes.iter();
            let leader = nodes.find(|node| node.name == home.leader);
            let uri: Uri = leader.context("the leader")?.public_uri.parse()?;
            let mut endpoints = self.cluster.endpoints.iter();
            let place = endpoints.position(|endpoint| *endpoint.uri() == uri);
            place.with_context(|| format!("no node of this cluster has {uri}"))
        };
        let (_, owner) = until_done(Instant::now(), owner).await?;
        Ok(owner)
    }

    async fn status(&self) -> anyhow::Result<v1::Cluster> {
        let line = self.cluster.endpoints[0].connect().await?;
        let request = self.authorized(v1::GetClusterRequest { local: false });
        let answer = ClusterServiceClient::new(line).get_cluster(request).await?;
        Ok(answer.into_inner())
    }

    /// Asks a node for the channel's trees, and returns the number of peers in them.
    async fn peers(&self, node: usize) -> anyhow::Result<usize> {
        let line = self.cluster.endpoints[node].connect().await?;
        let channel = format!("channels/{CHANNEL}");
        let request = self.authorized(v1::GetTopologyRequest { channel });
        let mut client = TopologyServiceClient::new(line);
        let trees = client.get_topology(request).await?.into_inner();
        let places = trees.nodes.iter().filter(|node| node.source.is_some());
        let mut peers: Vec<_> = places.map(|node| &node.peer).collect();
        peers.sort_unstable();
        peers.dedup();
        Ok(peers.len())
    }

    fn authorized<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let bearer = self.bearer.clone();
        request.metadata_mut().insert("authorization", bearer);
        request
    }
}

fn others(owner: usize) -> [usize; 2] {
    [(owner + 1) % 3, (owner + 2) % 3]
}

/// Repeats an attempt until it succeeds. Returns the milliseconds since `since`, and the result.
async fn until_done<T, F>(since: Instant, attempt: impl Fn() -> F) -> anyhow::Result<(f64, T)>
where
    F: Future<Output = anyhow::Result<T>>,
{
    loop {
        let done = tokio::time::timeout(ATTEMPT, attempt()).await;
        match done.context("no answer").flatten() {
            Ok(done) => return Ok((since.elapsed().as_secs_f64() * 1e3, done)),
            Err(error) if since.elapsed() > TIMEOUT => return Err(error),
            Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    }
}
