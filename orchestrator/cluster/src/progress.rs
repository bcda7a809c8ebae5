//! Detects a node whose data were replaced with an older copy. Such a node has forgotten votes and
//! acknowledged entries, so together with a node that is behind it could undo committed changes.
//!
//! Each node counts, in a file beside its data, the seconds in which it has stored something. The
//! nodes tell each other all counts that they know. The log's index would not do: after a crash, a
//! node may lack entries that it has applied but never acknowledged.
//!
//! Invariant: a node publishes its count only after it is on its disk. So no other node knows a
//! higher count, unless the disk was set back.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};

use crate::error::StartError;
use crate::groups::RaftNodeId;
use crate::handle::ClusterHandle;
use crate::json_file::{self, FileError};
use crate::network::connections::Connections;
use crate::node_status::replace;

const FILE: &str = "progress.json";
/// The interval between two counts.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a starting node waits for the counts that another node knows.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The highest known count of each node.
pub(crate) type Counts = BTreeMap<RaftNodeId, u64>;

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Progress {
    pub(crate) counts: Counts,
    /// The nodes to ask at the next start.
    addresses: BTreeMap<RaftNodeId, String>,
    /// Whether another node has known a higher count of this one.
    is_set_back: bool,
}

impl Progress {
    pub(crate) fn load(dir: &Path) -> Result<Self, FileError> {
        Ok(json_file::read(&dir.join(FILE))?.unwrap_or_default())
    }

    /// Asks the nodes that answer whether they have seen node `me` further ahead.
    pub(crate) async fn check(
        &mut self,
        dir: &Path,
        me: RaftNodeId,
        connections: &Connections,
        founders: &BTreeMap<RaftNodeId, String>,
    ) -> Result<(), StartError> {
        let mut nodes = founders.clone();
        nodes.extend(self.addresses.clone());
        nodes.remove(&me);
        let asking = nodes.values().map(|address| {
            tokio::time::timeout(ANSWER_TIMEOUT, connections.known_counts(me, address))
        });
        let answers = join_all(asking).await.into_iter();
        for counts in answers.filter_map(|answer| answer.ok().flatten()) {
            self.merge(me, &counts);
        }
        if self.is_set_back {
            json_file::write(&dir.join(FILE), self)?;
            return Err(StartError::SetBack { node: me });
        }
        Ok(())
    }

    fn merge(&mut self, me: RaftNodeId, counts: &Counts) {
        for (node, count) in counts {
            let known = self.counts.entry(*node).or_default();
            match *node == me {
                true => self.is_set_back |= *count > *known,
                false => *known = (*known).max(*count),
            }
        }
    }

    /// Counts, and learns the other nodes' counts. Reports a failure of the node and returns when one
    /// of them has seen it further ahead.
    pub(crate) async fn run(mut self, dir: PathBuf, cluster: ClusterHandle) {
        let me = cluster.identity.node;
        let mut counted = None;
        loop {
            let mut next = self.clone();
            for neighbour in cluster.neighbours.borrow().values() {
                next.merge(me, &neighbour.status.progress);
            }
            let commits = Some(cluster.store_figures().commits);
            *next.counts.entry(me).or_default() += u64::from(commits != counted);
            next.addresses = cluster.nodes.borrow().clone();
            if next != self {
                let (path, written) = (dir.join(FILE), next.clone());
                let write = move || json_file::write(&path, &written);
                // The store reports a full or broken disk.
                if let Ok(Ok(())) = tokio::task::spawn_blocking(write).await {
                    (self, counted) = (next.clone(), commits);
                }
            }
            if next.is_set_back {
                let why = StartError::SetBack { node: me }.to_string();
                tracing::error!("{why}");
                cluster.failed.send_replace(Some(why));
                return;
            }
            let counts = self.counts.clone();
            let status = &cluster.status;
            status.send_if_modified(|own| replace(&mut own.progress, counts));
            tokio::time::sleep(INTERVAL).await;
        }
    }
}
