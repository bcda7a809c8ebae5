//! Decides whether a player is behind live or in a recording, and how long its requests wait for the relay
//! engine to get there.

use std::time::Duration;

/// A player that requests segments further behind live is not served by the trees.
const REACH: Duration = Duration::from_secs(45);
/// A rewound player is live again within so many segments. A growing buffer alone must not bring it back.
const LIVE_SEGMENTS: u32 = 3;
/// A player with less media than this may not have begun to play, so it waits for nothing. ExoPlayer needs so much.
pub(crate) const STARTING_BUFFER: Duration = Duration::from_millis(2_500);
/// How long requests wait for the session and their descriptors, until one is described again.
const SEEK_WAIT: Duration = Duration::from_secs(3);

/// Where a request is in its playlist.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Distance {
    /// The time from the end of the requested object to the end of the playlist.
    pub(crate) behind: Duration,
    /// The duration of a segment.
    pub(crate) segment: Duration,
    /// How much of the stream the viewer can keep.
    pub(crate) memory: Duration,
}

impl Distance {
    /// Returns whether the live trees cannot serve the request.
    pub(crate) fn is_out_of_reach(self) -> bool {
        self.behind > REACH.min(self.memory) && !self.is_live()
    }

    /// Returns whether the request brings a rewound player back.
    pub(crate) fn is_live(self) -> bool {
        self.behind <= self.segment * LIVE_SEGMENTS
    }
}

#[derive(Debug, Default)]
pub(crate) struct TimeShift {
    undescribed_since: Option<Duration>,
}

impl TimeShift {
    /// Returns whether to wait for a request's descriptor.
    pub(crate) fn awaits_descriptor(&mut self, is_described: bool, now: Duration) -> bool {
        if is_described {
            self.undescribed_since = None;
            return false;
        }
        now < *self.undescribed_since.get_or_insert(now) + SEEK_WAIT
    }
}
