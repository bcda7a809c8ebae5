//! Reports whether the node is ready, to the probes and to the standard gRPC health service.

use std::sync::Arc;

use tokio::sync::watch;
use tonic_health::server::HealthReporter;

/// The services that the health service reports on. The empty name stands for the whole node.
const SERVICES: [&str; 7] = [
    "",
    "espalier.v1.ChannelService",
    "espalier.v1.EventService",
    "espalier.v1.TopologyService",
    "espalier.v1.ClusterService",
    "espalier.v1.PeerService",
    "espalier.v1.SignerService",
];

const STARTING: &str =
    "the node is starting; if this lasts, its log says which other nodes it cannot reach, and why";

/// The node's readiness. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Readiness {
    health: HealthReporter,
    /// Why the node is not ready; `None` if it is.
    problem: Arc<watch::Sender<Option<String>>>,
}

impl Readiness {
    /// Starts as not ready.
    pub(crate) fn new() -> Self {
        Self {
            health: HealthReporter::new(),
            problem: Arc::new(watch::Sender::new(Some(STARTING.to_owned()))),
        }
    }

    /// Returns the reporter on which the health service is based.
    pub(crate) fn health(&self) -> HealthReporter {
        self.health.clone()
    }

    /// Returns why the node is not ready, or `None` if it is. The reason may be empty.
    pub(crate) fn problem(&self) -> Option<String> {
        self.problem.borrow().clone()
    }

    /// Reports whether the node is ready, and why not.
    pub(crate) async fn set(&self, problem: Option<String>) {
        let changed = self
            .problem
            .send_if_modified(|known| core::mem::replace(known, problem.clone()) != problem);
        if !changed {
            return;
        }
        let status = match problem {
            None => tonic_health::ServingStatus::Serving,
            Some(_) => tonic_health::ServingStatus::NotServing,
        };
        for service in SERVICES {
            self.health.set_service_status(service, status).await;
        }
    }
}
