//! The viewers that are in the channel when its owner is killed.

use std::sync::atomic::{AtomicUsize, Ordering};

use espalier_proto::v1;
use espalier_proto::v1::node_message::Kind;
use espalier_proto::v1::peer_message::Kind as FromPeer;
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::nodes::Cluster;
use crate::support::session::{Session, acknowledge, opening};

/// The number of viewers that join at the same time.
const AT_ONCE: usize = 32;
/// One of this many viewers is a contributor. Its upload is high enough to serve the others.
const ONE_IN: usize = 4;

/// The number of the next viewer. Each attempt to join uses a new one, because a session that broke
/// may still hold its peer's id.
static NEXT: AtomicUsize = AtomicUsize::new(1);

/// A viewer that stays in the channel until it is told to leave.
pub(crate) struct Viewer {
    outgoing: mpsc::Sender<v1::PeerMessage>,
    task: JoinHandle<()>,
}

impl Viewer {
    /// Connects a new viewer to a node, and waits until it has its place.
    pub(crate) async fn join(cluster: &Cluster, node: usize) -> anyhow::Result<Self> {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let open = match number % ONE_IN {
            0 => opening(number, v1::PeerRole::Contributor, 2_000_000),
            _ => opening(number, v1::PeerRole::Consumer, 0),
        };
        let session = cluster.join(node, open).await?;
        let outgoing = session.outgoing.clone();
        let task = tokio::spawn(stay(session));
        Ok(Self { outgoing, task })
    }

    /// Leaves the channel for good, and waits until the node has ended the session. Returns whether
    /// the viewer had lost its session before.
    async fn leave(self) -> bool {
        let kind = Some(FromPeer::Leave(v1::Leave {}));
        let lost = self.task.is_finished();
        // A lost session cannot send, and its task has ended.
        let _ended = self.outgoing.send(v1::PeerMessage { kind }).await;
        let _ended = self.task.await;
        lost
    }
}

/// Lets viewers join through these nodes, in turn.
pub(crate) async fn join(
    cluster: &Cluster,
    nodes: &[usize],
    count: usize,
) -> anyhow::Result<Vec<Viewer>> {
    let nodes = nodes.iter().cycle().take(count);
    let joining = nodes.map(|&node| Viewer::join(cluster, node));
    let joining = futures::stream::iter(joining).buffer_unordered(AT_ONCE);
    joining.try_collect().await
}

/// Lets the viewers leave. Returns how many had lost their session before.
pub(crate) async fn leave(viewers: Vec<Viewer>) -> usize {
    let leaving = viewers.into_iter().map(Viewer::leave);
    let lost = futures::future::join_all(leaving).await;
    lost.into_iter().filter(|lost| *lost).count()
}

/// Acknowledges assignments until the session ends.
async fn stay(session: Session) {
    let Session { outgoing, mut incoming } = session;
    while let Ok(Some(message)) = incoming.message().await {
        if let Some(Kind::Assignment(assignment)) = message.kind {
            acknowledge(&outgoing, &assignment).await;
        }
    }
}
