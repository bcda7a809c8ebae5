//! The times that several rules of the engine share. `liveness` has those of a link's silence.

use core::time::Duration;

/// How long the orchestrator may need to change a tree and to tell all peers.
pub(crate) const REPLANNING: Duration = Duration::from_secs(10);
/// How long a measurement of a line or path counts at least. Lines get busy and free, paths change, and
/// clocks differ in speed.
pub(crate) const LINE_MEMORY: Duration = Duration::from_secs(30);
/// How long a peer does without links that have harmed it.
pub(crate) const SEPARATION: Duration = Duration::from_secs(60);
