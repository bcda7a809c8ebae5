//! Decides when a starting player may share its connection and its CPU with the tree. Joining earlier would
//! delay its first frame, or make it stall.

use std::time::Duration;

/// A player that has downloaded nothing for this time has filled its buffer.
const QUIET: Duration = Duration::from_millis(200);
/// A player of parts is never quiet, and the tree may have what a failing CDN lacks.
const MAX_STARTUP: Duration = Duration::from_secs(4);

/// What is known of a player's start.
#[derive(Debug)]
pub(super) struct Startup {
    pub(super) began_at: Duration,
    /// Whether it is known to have enough: the newest segment, or anything if it is far behind live.
    pub(super) is_buffered: bool,
    /// Since when no download is running.
    pub(super) quiet_since: Option<Duration>,
}

impl Startup {
    pub(super) fn has_ended(&self, now: Duration) -> bool {
        self.is_buffered
            || self.quiet_since.is_some_and(|since| now >= since + QUIET)
            || now >= self.began_at + MAX_STARTUP
    }
}
