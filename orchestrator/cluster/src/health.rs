//! Monitors whether this node's store or one of its groups has failed permanently.
//!
//! After such a failure the node still has its connections and its last state, but it must not
//! continue. This module only reports the failure; the program that runs the node then ends it.

use std::sync::Arc;
use std::time::Duration;

use crate::groups::Leadership;
use espalier_raft_store::{Figures, Health, Store};
use tokio::sync::watch;

use crate::error::Fault;
use crate::managed_group::ManagedGroup;
use crate::node_status::replace;

/// How often the task checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Whether this node replicates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replication {
    /// Whether the node is in contact with the leader of every group, or leads it with a majority.
    pub(crate) is_current: bool,
    /// Whether it hears the leader of the meta group, or leads it with a majority.
    pub(crate) follows_meta: bool,
    /// Why the node stores nothing at the moment; empty if it does.
    pub(crate) problem: String,
}

/// The inputs and outputs of the task.
pub(crate) struct HealthMonitor {
    pub(crate) groups: Arc<[Arc<dyn ManagedGroup>]>,
    pub(crate) store: Arc<Store>,
    pub(crate) replicating: watch::Sender<Replication>,
    pub(crate) store_figures: watch::Sender<Figures>,
}

impl HealthMonitor {
    /// Checks for as long as the future is polled. Returns after a permanent failure.
    pub(crate) async fn run(self) -> Fault {
        loop {
            if let Some(why) = self.failure() {
                return Fault::Broken(why);
            }
            let problem = problem(&self.store.health());
            self.replicating.send_if_modified(|known| replace(&mut known.problem, problem));
            self.store_figures.send_replace(self.store.figures());
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn failure(&self) -> Option<String> {
        if let Health::Failed(why) = self.store.health() {
            return Some(format!("its data cannot be written: {why}"));
        }
        let mut groups = self.groups.iter();
        let stopped = groups.find(|group| group.leadership() == Leadership::Stopped)?;
        Some(format!(
            "its replica of shards/{} has stopped; see the log for the reason",
            stopped.group()
        ))
    }
}

/// Returns why the store acknowledges nothing, although it will continue by itself.
fn problem(health: &Health) -> String {
    match health {
        Health::Full(what) => format!("its disk is full: {what}"),
        Health::Normal | Health::Failed(_) | Health::Closed => String::new(),
    }
}
