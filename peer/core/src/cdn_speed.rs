//! Learns how fast the CDN delivers: how soon it answers, and at which rate media arrive then.
//!
//! What peers deliver at the same time counts too. It shares the downlink, and the CDN would get its
//! share if the peers stopped. A long silence is an outage, and says nothing about the rate.

use core::time::Duration;

use espalier_media::Descriptor;

use crate::liveness::SILENT_AFTER;

/// The rate is that of about this much time of reading. A fifth of it is enough to call the CDN slow.
const MEMORY: Duration = Duration::from_secs(2);
/// How long the CDN counts as slow at most without a new measurement.
const SLOW_FOR: Duration = Duration::from_secs(12);

/// What the CDN has delivered lately.
#[derive(Debug, Default)]
pub(crate) struct CdnSpeed {
    /// The time from a request to the head of its answer.
    pub(crate) latency: Duration,
    bytes: u64,
    time: Duration,
    measured_at: Duration,
    /// Whether a segment has arrived early since the last measurement.
    has_recovered: bool,
}

impl CdnSpeed {
    /// Records the head of an answer that took so long. `is_alone` if no other answer is arriving.
    pub(crate) fn on_head(&mut self, waited: Duration, is_alone: bool, now: Duration) {
        self.latency = waited.min(SILENT_AFTER).max(self.latency / 2);
        if now >= self.measured_at + SLOW_FOR {
            // An old rate counts only until the first bytes show a new one.
            (self.bytes, self.time) = (self.bytes / 32, self.time / 32);
        }
        if is_alone {
            self.measured_at = now;
        }
    }

    /// Records media that arrived during an answer.
    pub(crate) fn on_bytes(&mut self, length: u64, now: Duration) {
        let pause = now.saturating_sub(core::mem::replace(&mut self.measured_at, now));
        if pause < SILENT_AFTER {
            let total = self.time + pause;
            self.bytes = (self.bytes + length) * micros(MEMORY) / micros(total.max(MEMORY));
            self.time = total.min(MEMORY);
            self.has_recovered = false;
        }
    }

    /// Records that the newest segment has arrived early, so that no line is overloaded any more.
    pub(crate) fn on_recovery(&mut self) {
        self.has_recovered = true;
    }

    /// Returns the measured rate in bit/s.
    pub(crate) fn bps(&self) -> Option<u64> {
        (self.bytes * 8_000_000).checked_div(micros(self.time))
    }

    /// Returns whether an object takes longer to read than to play, with nothing to spare.
    pub(crate) fn is_slower_than(&self, object: &Descriptor, now: Duration) -> bool {
        self.transfer_time(object, now) > object.duration * 5 / 4
    }

    /// Returns how long a whole object takes after the head, with a quarter to spare. Before the first
    /// measurement, the CDN counts as twice as fast as the stream.
    pub(crate) fn transfer_time(&self, object: &Descriptor, now: Duration) -> Duration {
        self.remembered_time(object, 1, now)
    }

    /// The same if a rate below that of the stream is believed so many times as long.
    pub(crate) fn remembered_time(
        &self,
        object: &Descriptor,
        times: u32,
        now: Duration,
    ) -> Duration {
        let measured = (object.length * micros(self.time) * 5).checked_div(self.bytes * 4);
        let time = measured.map_or(object.duration / 2, Duration::from_micros);
        let is_believed = self.time >= MEMORY / 5
            && !self.has_recovered
            && now < self.measured_at + SLOW_FOR * times;
        if is_believed && object.key.is_played() { time } else { time.min(object.duration) }
    }
}

pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
