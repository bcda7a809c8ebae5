//! An audience of contributors that stay, and of viewers that repeatedly join and leave the tree on
//! open sessions.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use espalier_proto::v1;
use espalier_proto::v1::node_message::Kind;
use espalier_proto::v1::peer_message::Kind as FromPeer;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tonic::transport::Channel;

use crate::nodes::{Cluster, settle};
use crate::support::session::{Session, acknowledge, opening};

/// The number of sessions that share a connection.
const PER_CONNECTION: usize = 100;
/// The most children that a contributor can serve. Each viewer needs one place at its source and
/// one at its standby.
const CHILDREN: usize = 8;
/// The upload of each peer. Each place needs the track's 100 kbit/s and overhead.
const UPLOAD_BPS: u64 = 130_000 * CHILDREN as u64;
/// A track that does not exist. A viewer that wants only this track has no place in the tree.
const NOTHING: &str = "nothing";

pub(crate) struct Audience {
    viewers: Vec<Viewer>,
    tasks: Vec<JoinHandle<()>>,
}

struct Viewer {
    outgoing: mpsc::Sender<v1::PeerMessage>,
    seen: Arc<Seen>,
    track: String,
}

/// The progress of a viewer's join.
#[derive(Default)]
struct Seen {
    /// The viewer's newest assignment has a source.
    assigned: AtomicBool,
    /// The newest assignment of the viewer's parent names the viewer.
    announced: AtomicBool,
    news: Notify,
}

impl Seen {
    async fn until(&self, wanted: bool) {
        loop {
            let news = self.news.notified();
            let assigned = self.assigned.load(Ordering::Acquire) == wanted;
            let announced = self.announced.load(Ordering::Acquire) == wanted;
            if assigned && announced {
                return;
            }
            news.await;
        }
    }
}

/// The viewers by peer id, for the tasks of their parents.
type Directory = Arc<HashMap<String, Arc<Seen>>>;

impl Audience {
    /// Opens the sessions: a tree of contributors, and `viewers` that are not in the tree yet.
    pub(crate) async fn open(cluster: &Cluster, viewers: usize) -> anyhow::Result<Self> {
        let seen: Vec<_> = (0..viewers).map(|_| Arc::new(Seen::default())).collect();
        let directory: Directory = Arc::new(
            seen.iter()
                .enumerate()
                .map(|(number, seen)| (id(1_000_000 + number), Arc::clone(seen)))
                .collect(),
        );
        let contributors = (viewers * 3).div_ceil(CHILDREN).max(8);
        let mut lines = Lines::new(cluster);
        let mut tasks = Vec::new();
        let mut track = String::new();
        for number in 0..contributors {
            let open = opening(1 + number, v1::PeerRole::Contributor, UPLOAD_BPS);
            let mut session = lines.session(open).await?;
            track = settle(&mut session).await?;
            let directory = Arc::clone(&directory);
            tasks.push(tokio::spawn(contribute(session, directory)));
        }
        let mut opened = Vec::new();
        for (number, seen) in seen.into_iter().enumerate() {
            let open = v1::Open {
                tracks: vec![NOTHING.to_owned()],
                ..opening(1_000_000 + number, v1::PeerRole::Consumer, UPLOAD_BPS)
            };
            let session = lines.session(open).await?;
            let outgoing = session.outgoing.clone();
            tasks.push(tokio::spawn(watch(session, Arc::clone(&seen))));
            let track = track.clone();
            opened.push(Viewer { outgoing, seen, track });
        }
        eprintln!("{contributors} contributors in the tree, {viewers} viewers beside it");
        Ok(Self { viewers: opened, tasks })
    }

    /// Lets one viewer join the tree and leave it again. Returns the duration of the join.
    pub(crate) async fn join(&self, viewer: usize) -> anyhow::Result<Duration> {
        let Viewer { outgoing, seen, track } = &self.viewers[viewer];
        let want = |track: &str| {
            let tracks = vec![track.to_owned()];
            let kind = Some(FromPeer::WantTracks(v1::WantTracks { tracks, parts: false }));
            v1::PeerMessage { kind }
        };
        let begun = Instant::now();
        outgoing.send(want(track)).await?;
        within(seen.until(true)).await.context("a join")?;
        let took = begun.elapsed();
        outgoing.send(want(NOTHING)).await?;
        within(seen.until(false)).await.context("a leave")?;
        Ok(took)
    }
}

impl Drop for Audience {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

async fn within(what: impl Future<Output = ()>) -> anyhow::Result<()> {
    let patience = Duration::from_secs(20);
    tokio::time::timeout(patience, what).await.context("took longer than 20 s")
}

/// Connections to all nodes, which the sessions use in turn.
struct Lines<'a> {
    cluster: &'a Cluster,
    lines: Vec<(Option<Channel>, usize)>,
    next: usize,
}

impl<'a> Lines<'a> {
    fn new(cluster: &'a Cluster) -> Self {
        let lines = cluster.endpoints.iter().map(|_| (None, 0)).collect();
        Self { cluster, lines, next: 0 }
    }

    async fn session(&mut self, open: v1::Open) -> anyhow::Result<Session> {
        let node = self.next % self.lines.len();
        self.next += 1;
        let (line, sessions) = &mut self.lines[node];
        if *sessions % PER_CONNECTION == 0 {
            *line = Some(self.cluster.endpoints[node].connect().await?);
        }
        *sessions += 1;
        let line = line.clone().context("invariant: it was just opened")?;
        Session::open(line, self.cluster.viewer.clone(), open).await
    }
}

/// Measures a new viewer: it connects, opens a session, receives its assignment, and leaves for
/// good. Returns the time until the assignment arrived.
pub(crate) async fn join_cold(cluster: &Cluster, number: usize) -> anyhow::Result<Duration> {
    let begun = Instant::now();
    let open = opening(2_000_000 + number, v1::PeerRole::Consumer, UPLOAD_BPS);
    let node = number % cluster.endpoints.len();
    let Session { outgoing, mut incoming } = cluster.join(node, open).await?;
    let took = begun.elapsed();
    let kind = Some(FromPeer::Leave(v1::Leave {}));
    outgoing.send(v1::PeerMessage { kind }).await?;
    drop(outgoing);
    // The node closes the stream when the peer has left.
    while let Ok(Some(_)) = incoming.message().await {}
    Ok(took)
}

/// Returns the id of the peer with this number.
fn id(number: usize) -> String {
    opening(number, v1::PeerRole::Consumer, 0).peer
}

/// Runs a contributor, and records which viewers it is to serve.
async fn contribute(session: Session, directory: Directory) {
    let Session { outgoing, mut incoming } = session;
    let mut serves: Vec<String> = Vec::new();
    while let Ok(Some(message)) = incoming.message().await {
        let Some(Kind::Assignment(assignment)) = message.kind else {
            continue;
        };
        let children = assignment.children.iter().filter(|child| !child.standby);
        let now: Vec<String> = children.map(|child| child.peer.clone()).collect();
        note(&directory, serves.iter().filter(|it| !now.contains(it)), false);
        note(&directory, now.iter().filter(|it| !serves.contains(it)), true);
        serves = now;
        acknowledge(&outgoing, &assignment).await;
    }
}

fn note<'a>(directory: &Directory, children: impl Iterator<Item = &'a String>, announced: bool) {
    for seen in children.filter_map(|child| directory.get(child)) {
        seen.announced.store(announced, Ordering::Release);
        seen.news.notify_one();
    }
}

/// Runs a viewer, and records whether it has a source.
async fn watch(session: Session, seen: Arc<Seen>) {
    let Session { outgoing, mut incoming } = session;
    while let Ok(Some(message)) = incoming.message().await {
        if let Some(Kind::Assignment(assignment)) = message.kind {
            let generation = assignment.generation;
            let kind = Some(FromPeer::Acknowledge(v1::Acknowledge { generation }));
            let assigned = !assignment.tracks.is_empty();
            seen.assigned.store(assigned, Ordering::Release);
            seen.news.notify_one();
            // If the session has ended, the next read returns the error.
            let _ended = outgoing.send(v1::PeerMessage { kind }).await;
        }
    }
}
