//! The last or next run of a rehearsal.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use espalier_proto::v1::{RehearsalResult, RehearsalState};
use prost::Message as _;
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
    /// Returns the result, once the run has finished.
    pub fn decoded_result(&self) -> Option<RehearsalResult> {
        let bytes = STANDARD.decode(self.result.as_ref()?).ok()?;
        RehearsalResult::decode(&*bytes).ok()
    }

    /// Stores the result, which finishes the run.
    pub fn set_result(&mut self, result: &RehearsalResult) {
        self.result = Some(STANDARD.encode(result.encode_to_vec()));
    }

    /// Returns its state at this time.
    pub fn state(&self, now: i64) -> RehearsalState {
        match self.result {
            Some(_) => RehearsalState::Finished,
            None if now < self.start_ms => RehearsalState::Scheduled,
            None => RehearsalState::Running,
        }
    }
}
