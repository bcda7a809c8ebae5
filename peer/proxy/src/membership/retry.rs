//! Decides when a viewer that could not join tries again.

use std::time::Duration;

/// The mean pause after a node has turned the viewer away. By then the rollout may include more viewers.
const REFUSED_PAUSE: Duration = Duration::from_secs(300);
/// The same after any other end. A page's session reconnects by itself instead.
const FAILED_PAUSE: Duration = Duration::from_secs(10);

/// Why a viewer is outside against its will.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setback {
    /// A node has turned it away.
    Refused,
    /// Its session has ended for another reason.
    Ended,
    /// Its agent could not start, which no node can change.
    NotStarted,
}

impl Setback {
    /// `random` is from 0 to 1. It spreads the attempts, so that not all viewers return at once.
    pub(super) fn pause(self, random: f64) -> Duration {
        match self {
            Self::Refused => REFUSED_PAUSE.mul_f64(0.5 + random),
            Self::Ended => FAILED_PAUSE.mul_f64(0.5 + random),
            Self::NotStarted => FAILED_PAUSE,
        }
    }
}

/// The last setback, and the end of its pause.
#[derive(Debug, Default, Clone, Copy)]
pub struct Retry(Option<(Setback, Duration)>);

impl Retry {
    /// Begins a pause. `random` is from 0 to 1.
    #[must_use]
    pub fn after(setback: Setback, random: f64, now: Duration) -> Self {
        Self(Some((setback, now + setback.pause(random))))
    }

    /// Records that a node would let the viewer in.
    pub fn admitted(&mut self) {
        self.0.take_if(|(setback, _)| *setback != Setback::NotStarted);
    }

    pub(super) fn is_due(self, now: Duration) -> bool {
        self.0.is_none_or(|(_, until)| now >= until)
    }
}
