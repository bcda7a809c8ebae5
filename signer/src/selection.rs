//! Which tracks a signer reads. It describes the segments of the others as unread.

use std::collections::BTreeSet;

use espalier_media::TrackIndex;

/// The tracks whose segments or parts are read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Selection {
    /// All tracks.
    #[default]
    All,
    /// Some tracks.
    Only {
        /// A track of parts counts on its own.
        tracks: BTreeSet<TrackIndex>,
        /// Whether to read one segment of each other track, to show that it can be read.
        samples: bool,
        /// Whether the viewers save enough for trials, which read some segments once more.
        trials: bool,
    },
}

/// How much of one track is read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Reading {
    #[default]
    All,
    Sample,
    Nothing,
}

impl Selection {
    pub(crate) fn of(&self, track: TrackIndex) -> Reading {
        match self {
            Self::All => Reading::All,
            Self::Only { tracks, .. } if tracks.contains(&track) => Reading::All,
            Self::Only { samples: true, .. } if !track.is_parts() => Reading::Sample,
            Self::Only { .. } => Reading::Nothing,
        }
    }
}
