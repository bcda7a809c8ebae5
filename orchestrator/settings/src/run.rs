//! The last or next run of a rehearsal.

use espalier_proto::v1::RehearsalState;
use serde::{Deserialize, Serialize};

/// One run of a rehearsal. Times are milliseconds since the Unix epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// When it begins.
    pub start_ms: i64,
    /// When it ends.
    pub end_ms: i64,
    /// An `espalier.v1.RehearsalResult` in base64.
    pub result: Option<String>,
}

impl Run {
    /// Returns its state at this time.
    pub fn state(&self, now: i64) -> RehearsalState {
        match self.result {
            Some(_) => RehearsalState::Finished,
            None if now < self.start_ms => RehearsalState::Scheduled,
            None => RehearsalState::Running,
        }
    }
}
