//! Detects a node whose data were replaced with an older copy. Such a node has forgotten votes and
//! acknowledged entries, so together with a node that is behind it could undo committed changes.
//!
//! Each node counts, in a file beside its data, the seconds in which it has stored something. The
//! nodes tell each other all counts that they know. The log's index would not do: after a crash, a
//! node may lack entries that it has applied but never acknowledged. A node that runs with an older
//! copy would soon reach its old count again, so the counts are also noted for each *run*.
//!
//! Invariant: a node publishes its count only after it is on its disk. So no other node knows a
//! higher count, unless the disk was set back.
//!
//! Invariant: a node that starts with data exchanges votes only with nodes whose counts it has
//! checked.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use espalier_orchestrator_core::NodeId;
use espalier_orchestrator_core::state::{MetaState, RUNS_FORMAT};
use espalier_proto::cluster::v1::NodeRun;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

use crate::clocks::now_ms;
use crate::cluster_network::ClusterNetwork as _;
use crate::error::{Fault, StartError};
use crate::gateways::is_gateway;
use crate::groups::RaftNodeId;
use crate::handle::ClusterHandle;
use crate::json_file::{self, FileError};
use crate::network::connections::Connections;
use crate::node_status::{NodeStatus, replace};

const FILE: &str = "progress.json";
/// The interval between two counts.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause before a starting node asks another one again.
const PAUSE: Duration = Duration::from_millis(100);
/// The number of runs that are kept of each node.
const KEPT_RUNS: usize = 16;

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Progress {
    /// The highest known count of each node.
    counts: BTreeMap<RaftNodeId, u64>,
    /// The same for each of a node's newest runs. Since format 4.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    runs: BTreeMap<RaftNodeId, BTreeMap<u64, u64>>,
    /// The nodes to ask at the next start.
    addresses: BTreeMap<RaftNodeId, String>,
    /// Whether another node has known a higher count of this one.
    is_set_back: bool,
}

impl Progress {
    pub(crate) fn load(dir: &Path) -> Result<Self, FileError> {
        Ok(json_file::read(&dir.join(FILE))?.unwrap_or_default())
    }

    /// Writes the known counts into a node's status. Returns whether it has changed.
    pub(crate) fn publish(&self, status: &mut NodeStatus) -> bool {
        let runs = self.runs.iter().flat_map(|(&node, runs)| {
            runs.iter().map(move |(&number, &count)| NodeRun { node, number, count })
        });
        replace(&mut status.progress, self.counts.clone())
            | replace(&mut status.runs, runs.collect())
    }

    /// Asks the nodes that answer whether they have seen node `me` further ahead. The others have
    /// to confirm it later, before they can exchange votes with it.
    pub(crate) async fn check(
        &mut self,
        dir: &Path,
        me: RaftNodeId,
        connections: &Connections,
        founders: &BTreeMap<RaftNodeId, String>,
    ) -> Result<(), StartError> {
        let mut nodes = if self.addresses.is_empty() { founders } else { &self.addresses }.clone();
        nodes.remove(&me);
        let deadline = Instant::now() + connections.timing().answer();
        let asking = nodes.iter().map(|(node, address)| {
            timeout_at(deadline, async move {
                loop {
                    match connections.known_counts(me, address).await {
                        Some(reply) => return (*node, reply),
                        None => sleep(PAUSE).await,
                    }
                }
            })
        });
        connections.require_confirmations();
        for (node, reply) in join_all(asking).await.into_iter().flatten() {
            self.merge(me, &reply.progress, &reply.runs);
            connections.confirm(node);
        }
        if self.is_set_back {
            json_file::write(&dir.join(FILE), self)?;
            return Err(Fault::SetBack { node: me }.into());
        }
        Ok(())
    }

    fn merge(&mut self, me: RaftNodeId, counts: &BTreeMap<RaftNodeId, u64>, runs: &[NodeRun]) {
        for (node, count) in counts {
            let known = self.counts.entry(*node).or_default();
            match *node == me {
                true => self.is_set_back |= *count > *known,
                false => *known = (*known).max(*count),
            }
        }
        for run in runs {
            match run.node == me {
                true => self.is_set_back |= self.has_lost(run),
                false => self.note(run),
            }
        }
    }

    /// Whether this node lacks a run of its own, or its end.
    fn has_lost(&self, run: &NodeRun) -> bool {
        let Some(own) = self.runs.get(&run.node) else {
            return true;
        };
        let is_dropped = own.len() == KEPT_RUNS && own.range(..=run.number).next().is_none();
        !is_dropped && own.get(&run.number).is_none_or(|count| *count < run.count)
    }

    fn note(&mut self, run: &NodeRun) {
        let runs = self.runs.entry(run.node).or_default();
        let known = runs.entry(run.number).or_default();
        *known = (*known).max(run.count);
        if runs.len() > KEPT_RUNS {
            runs.pop_first();
        }
    }

    /// Returns the number of a new run. The clock keeps it from being that of a lost run.
    fn next_run(&self, me: RaftNodeId) -> u64 {
        let last = self.runs.get(&me).and_then(|runs| runs.keys().next_back().copied());
        now_ms().unsigned_abs().max(last.unwrap_or(0) + 1)
    }

    /// Counts, and learns the other nodes' counts. Returns when one of them has seen this node further
    /// ahead.
    pub(crate) async fn run(mut self, dir: PathBuf, cluster: ClusterHandle) -> Fault {
        let me = cluster.identity.node;
        let (number, mut neighbours) = (self.next_run(me), cluster.neighbours());
        let (mut stored, mut counted, mut due) = (self.clone(), None, Instant::now());
        loop {
            for (node, neighbour) in neighbours.borrow_and_update().iter() {
                // The others only know counts that this node has stored.
                self.merge(me, &neighbour.status.progress, &neighbour.status.runs);
                if neighbour.has_reported() && !self.is_set_back {
                    cluster.meta_client.network.confirm(*node);
                }
            }
            if self.is_set_back || Instant::now() >= due {
                let commits = Some(cluster.store_figures().commits);
                let next = self.advanced(&cluster, number, commits != counted);
                // The store reports a full or broken disk.
                if next == stored || next.store(&dir).await {
                    cluster.status.send_if_modified(|own| next.publish(own));
                    (self, stored, counted) = (next.clone(), next, commits);
                }
                due = Instant::now() + INTERVAL;
            }
            if self.is_set_back {
                return Fault::SetBack { node: me };
            }
            if let Ok(Err(_ended)) = timeout_at(due, neighbours.changed()).await {
                tokio::time::sleep_until(due).await;
            }
        }
    }

    /// Returns the content of the file for the second that has passed in the run with this number.
    fn advanced(&self, cluster: &ClusterHandle, number: u64, has_stored: bool) -> Self {
        let (node, state) = (cluster.identity.node, cluster.meta_client.state());
        let mut next = self.clone();
        let count = next.counts.entry(node).or_default();
        *count += u64::from(has_stored);
        let run = NodeRun { node, number, count: *count };
        if state.format() >= RUNS_FORMAT {
            next.note(&run);
        }
        next.addresses = cluster.nodes.borrow().clone();
        next.addresses.retain(|node, _| votes(&state, *node));
        next
    }

    async fn store(&self, dir: &Path) -> bool {
        let (path, content) = (dir.join(FILE), self.clone());
        let written = tokio::task::spawn_blocking(move || json_file::write(&path, &content));
        matches!(written.await, Ok(Ok(())))
    }
}

fn votes(state: &MetaState, node: RaftNodeId) -> bool {
    !state.nodes().get(&NodeId(node)).is_some_and(is_gateway)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: RaftNodeId = 2;

    fn is_set_back(own: impl IntoIterator<Item = (u64, u64)>, (number, count): (u64, u64)) -> bool {
        let mut progress = Progress::default();
        for (number, count) in own {
            progress.note(&NodeRun { node: ME, number, count });
        }
        progress.merge(ME, &BTreeMap::new(), &[NodeRun { node: ME, number, count }]);
        progress.is_set_back
    }

    #[test]
    fn a_lost_run_is_noticed_however_far_the_node_has_counted_since() {
        let own = [(10, 5), (30, 900)];
        for (seen, expect) in [((10, 5), false), ((30, 7), false), ((10, 6), true), ((20, 6), true)]
        {
            assert_eq!(is_set_back(own, seen), expect, "{seen:?}");
        }
        assert!(is_set_back([], (10, 1)), "the copy is older than all runs");
    }

    #[test]
    fn a_run_that_is_too_old_to_be_kept_proves_nothing() {
        let own = || (1..=40).map(|run| (2 * run, run));
        assert!(!is_set_back(own(), (2, 1)));
        assert!(is_set_back(own(), (79, 1)));
    }
}
