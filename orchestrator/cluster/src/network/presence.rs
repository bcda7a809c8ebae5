//! Watches one other node through a call that stays open on its own connection. The node sends its
//! status on it, and a broken connection shows that a leader may have been killed.
//!
//! When the call breaks, a new connection is tried immediately. If it is refused, no process
//! listens there any more. Any other failure (no route, no answer) proves nothing, and the election
//! timeouts decide.

use std::time::Duration;

use futures::StreamExt;
use openraft::{AsyncRuntime, Instant};
use tokio::sync::mpsc;

use crate::cluster_network::{Clock, ClusterNetwork, Opened, Report, Unopened};
use crate::groups::RaftNodeId;
use crate::groups::leader_replacement::ConnectionEvent;

/// The pauses between attempts to reach a lost node.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// After a connection that lasted no longer than this, the next attempt waits.
const SHORT_CONNECTION: Duration = Duration::from_millis(100);

/// An event from a watch, and the node that it is about.
pub(crate) type NodeEvent = (RaftNodeId, PresenceEvent);

/// An event from a watch.
#[derive(Clone, Debug)]
pub(crate) enum PresenceEvent {
    /// The connection has changed.
    Connection(ConnectionEvent),
    /// The node has sent a report.
    Report(Box<Report>),
    /// A connection was not opened. The text is the reason, if it is known.
    Unopened(String),
}

/// Watches a node. Ends when the receiver is gone.
pub(crate) async fn watch<N: ClusterNetwork>(
    network: N,
    me: RaftNodeId,
    node: RaftNodeId,
    address: String,
    events: mpsc::Sender<NodeEvent>,
) -> Option<()> {
    let send = |event| events.send((node, event));
    let mut known_boot = None;
    let mut pause = FIRST_PAUSE;
    while !events.is_closed() {
        match network.open(me, node, &address).await {
            Ok(Opened { boot, mut reports }) => {
                let begun = Clock::<N>::now();
                let same = known_boot.replace(boot).is_none_or(|known| known == boot);
                let opened =
                    if same { ConnectionEvent::Opened } else { ConnectionEvent::OpenedToAnother };
                send(PresenceEvent::Connection(opened)).await.ok()?;
                while let Some(report) = reports.next().await {
                    send(PresenceEvent::Report(Box::new(report))).await.ok()?;
                }
                pause = FIRST_PAUSE;
                send(PresenceEvent::Connection(ConnectionEvent::Broken)).await.ok()?;
                if begun.elapsed() > SHORT_CONNECTION {
                    continue;
                }
            }
            Err(Unopened::Refused) => {
                send(PresenceEvent::Connection(ConnectionEvent::Refused)).await.ok()?;
                send(PresenceEvent::Unopened(String::new())).await.ok()?;
            }
            Err(Unopened::Failed(why)) => send(PresenceEvent::Unopened(why)).await.ok()?,
            Err(Unopened::Other) => send(PresenceEvent::Unopened(String::new())).await.ok()?,
        }
        N::Runtime::sleep(pause).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
    Some(())
}
