//! The pings that are on their way. They pass the uplink in order with the data, so an answer shows
//! that all data before its ping has left, whichever neighbour sends it.

use core::time::Duration;

use crate::liveness::SILENT_AFTER;

/// An answer is overdue so long after its link's usual round trip. The jitter of Wi-Fi is mostly less.
const TOLERANCE: Duration = Duration::from_millis(30);

/// The pings after the last one that was answered: their numbers, and when they are overdue.
#[derive(Debug, Default)]
pub(super) struct Unanswered(Vec<(u32, Duration)>);

impl Unanswered {
    /// Records a ping whose answer is expected at this time.
    pub(super) fn add(&mut self, number: u32, expected: Duration) {
        self.0.push((number, expected + TOLERANCE));
    }

    pub(super) fn on_answer(&mut self, number: u32) {
        if let Some(at) = self.0.iter().position(|it| it.0 == number) {
            self.0.drain(..=at);
        }
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// Forgets the pings that are lost, and returns whether another one is overdue.
    pub(super) fn has_overdue(&mut self, now: Duration) -> bool {
        self.0.retain(|(_, due)| now < *due + SILENT_AFTER);
        self.0.iter().any(|(_, due)| now > *due)
    }
}
