//! How other tasks reach the engine's task.

use espalier_peer_core::{Event, Snapshot};
use tokio::sync::{mpsc, oneshot};

/// Lets other tasks send events to the engine and read its state.
#[derive(Debug, Clone)]
pub(crate) struct EngineHandle {
    pub(crate) events: mpsc::Sender<Event>,
    pub(crate) queries: mpsc::Sender<oneshot::Sender<Snapshot>>,
}

impl EngineHandle {
    /// Returns the engine's current state, or `None` if its task has ended.
    pub(crate) async fn snapshot(&self) -> Option<Snapshot> {
        let (answer, asked) = oneshot::channel();
        self.queries.send(answer).await.ok()?;
        asked.await.ok()
    }
}
