//! The clock of one connection, which ends SCTP's back-off when a path works again.
//!
//! SCTP sends lost data again after one second, and then after two more. An outage of little more than a
//! second would stop a link for three. The crate cannot be told to try earlier, but it takes the time from
//! its runtime. So if a message arrives during the second wait, the clock skips the rest of it. This costs one
//! packet if the path is still broken in the other direction. Later waits remain, so that ICE does not time out.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The second wait, counted from the last acknowledgement. It begins a little after the first
/// retransmission, which may still be answered.
const SECOND_WAIT: core::ops::Range<Duration> =
    Duration::from_millis(1_200)..Duration::from_secs(3);

/// A clock that runs like the system's, but can be ahead of it.
#[derive(Debug, Default)]
pub(super) struct LinkClock(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    ahead: Duration,
    /// Since when, on this clock, data has waited without any acknowledgement.
    waiting_since: Option<Instant>,
}

impl LinkClock {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns this clock's time for one of the system.
    pub(super) fn at(&self, now: Instant) -> Instant {
        now + self.state().ahead
    }

    /// Records that the number of unacknowledged bytes has changed.
    pub(super) fn on_outstanding(&self, before: usize, after: usize, now: Instant) {
        if before == 0 || after < before {
            let mut state = self.state();
            state.waiting_since = (after > 0).then_some(now + state.ahead);
        }
    }

    /// Records that a message has arrived. The answer to it, or the next packet, wakes the crate's driver.
    pub(super) fn on_message(&self, now: Instant) {
        let mut state = self.state();
        let waited = state.waiting_since.map(|since| now + state.ahead - since);
        if let Some(waited) = waited.filter(|it| SECOND_WAIT.contains(it)) {
            state.ahead += SECOND_WAIT.end - waited;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_second_wait_for_an_acknowledgement_is_skipped() {
        for (left, heard_ms, skipped_ms) in
            [(900, 1_100, 0), (900, 1_500, 1_500), (900, 3_500, 0), (400, 1_500, 0), (0, 2_500, 0)]
        {
            let (clock, start) = (LinkClock::default(), Instant::now());
            let at = |ms| start + Duration::from_millis(ms);
            clock.on_outstanding(0, 900, start);
            clock.on_outstanding(900, left, at(1_000));
            clock.on_message(at(heard_ms));
            clock.on_message(at(heard_ms + 50));
            assert_eq!(clock.at(start), at(skipped_ms), "{left} bytes left, heard at {heard_ms}");
        }
    }
}
