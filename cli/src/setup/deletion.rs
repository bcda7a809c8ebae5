//! The recordings that a run would delete. Nothing else that `setup` removes is irreplaceable.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use espalier_process::format_duration;
use espalier_website::{Archive, RECORDINGS, Recording};

use crate::terminal::tree_table::bytes;

/// A loss to which the user must agree.
pub(super) enum Deletion {
    Known(Vec<Arc<Recording>>),
    /// The recordings cannot be read, so any of them may be lost.
    Unknown(io::Error),
}

impl Deletion {
    /// Returns the recordings that `choose` picks in a node's data directory, or `None` if there are none.
    pub(super) fn of(
        data_dir: &Path,
        choose: impl FnOnce(&Archive) -> Vec<Arc<Recording>>,
    ) -> Option<Self> {
        match Archive::inspect(data_dir.join(RECORDINGS)).map(|archive| choose(&archive)) {
            Ok(chosen) if chosen.is_empty() => None,
            Ok(chosen) => Some(Self::Known(chosen)),
            Err(error) => Some(Self::Unknown(error)),
        }
    }
}

/// Says how much is deleted, such as `2 recordings (1h30m, 3.0 GB)`.
impl fmt::Display for Deletion {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let recordings = match self {
            Self::Known(recordings) => recordings,
            Self::Unknown(error) => {
                return write!(out, "recordings that cannot be counted ({error})");
            }
        };
        let count = recordings.len();
        let noun = if count == 1 { "recording" } else { "recordings" };
        let length_ms: u64 = recordings.iter().map(|recording| recording.duration_ms()).sum();
        let length = format_duration(Duration::from_secs(length_ms.div_ceil(1_000)));
        let size = bytes(recordings.iter().map(|recording| recording.bytes).sum());
        write!(out, "{count} {noun} ({length}, {size})")
    }
}
