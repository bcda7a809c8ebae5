//! The clock of one connection. The crate's timers cannot be changed, but it is told the time. So the clock
//! skips two of SCTP's waits:
//!
//! - SCTP sends lost data again after one second, and then after two more. An outage of little more than a
//!   second would stop a link for three. So if a message arrives during the second wait, the clock skips the
//!   rest of it. This costs one packet if the path is still broken in the other direction. Later waits remain,
//!   so that ICE does not time out.
//! - SCTP delays the acknowledgement of a single packet, which then wakes both peers once more. The clock skips
//!   that delay while this side has nothing in flight, whose round trip it would distort.

use std::time::{Duration, Instant};

/// The second wait, counted from the last acknowledgement. It begins a little after the first
/// retransmission, which may still be answered.
const SECOND_WAIT: core::ops::Range<Duration> =
    Duration::from_millis(1_200)..Duration::from_secs(3);
/// For how long the crate delays an acknowledgement.
const DELAYED_ACKNOWLEDGEMENT: Duration = Duration::from_millis(200);

/// A clock that runs like the system's, but can be ahead of it.
#[derive(Debug, Default)]
pub(super) struct LinkClock {
    ahead: Duration,
    /// Since when, on this clock, data has waited without any acknowledgement.
    waiting_since: Option<Instant>,
    /// When, on this clock, the last data that arrived will be acknowledged.
    acknowledged_at: Option<Instant>,
    /// When it last skipped that delay, on the system's clock.
    skipped_at: Option<Instant>,
}

impl LinkClock {
    /// Returns this clock's time for one of the system.
    pub(super) fn at(&self, now: Instant) -> Instant {
        now + self.ahead
    }

    /// Records that the number of unacknowledged bytes has changed.
    pub(super) fn on_outstanding(&mut self, before: usize, after: usize, now: Instant) {
        if before == 0 || after < before {
            self.waiting_since = (after > 0).then_some(self.at(now));
        }
    }

    /// Records that a part of a message has arrived.
    pub(super) fn on_data(&mut self, now: Instant) {
        self.acknowledged_at = Some(self.at(now) + DELAYED_ACKNOWLEDGEMENT);
    }

    /// Records that a whole message has arrived. The link `is_idle` if nothing of this side is in flight.
    pub(super) fn on_message(&mut self, is_idle: bool, now: Instant) {
        self.on_data(now);
        let waited = self.waiting_since.map(|since| self.at(now) - since);
        // ICE's timers run on this clock too, so it must not run much faster than the system's.
        let may_skip = self.skipped_at.is_none_or(|at| now >= at + DELAYED_ACKNOWLEDGEMENT * 2);
        if let Some(waited) = waited.filter(|waited| SECOND_WAIT.contains(waited)) {
            self.ahead += SECOND_WAIT.end - waited;
        } else if is_idle && may_skip {
            self.ahead += DELAYED_ACKNOWLEDGEMENT;
            self.skipped_at = Some(now);
        }
    }

    /// Returns whether SCTP may still have to acknowledge something.
    pub(super) fn owes_acknowledgement(&self, now: Instant) -> bool {
        self.acknowledged_at.is_some_and(|at| self.at(now) < at)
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
            let (mut clock, start) = (LinkClock::default(), Instant::now());
            let at = |ms| start + Duration::from_millis(ms);
            clock.on_outstanding(0, 900, start);
            clock.on_outstanding(900, left, at(1_000));
            clock.on_message(false, at(heard_ms));
            clock.on_message(false, at(heard_ms + 50));
            assert_eq!(clock.at(start), at(skipped_ms), "{left} bytes left, heard at {heard_ms}");
        }
    }

    #[test]
    fn an_idle_link_acknowledges_at_once_but_its_clock_stays_near_the_systems() {
        let (mut clock, start) = (LinkClock::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        clock.on_message(false, start);
        assert!(clock.owes_acknowledgement(at(199)) && !clock.owes_acknowledgement(at(200)));
        clock.on_message(true, at(1_000));
        assert!(!clock.owes_acknowledgement(at(1_000)));
        (1_001..5_000).for_each(|ms| clock.on_message(true, at(ms)));
        assert_eq!(clock.at(start), at(2_000));
    }
}
