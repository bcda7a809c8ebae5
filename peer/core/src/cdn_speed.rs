//! Learns how fast the CDN delivers: how soon it answers, and at which rate media arrive then.
//!
//! What peers deliver at the same time counts too. It shares the downlink, and the CDN would get its
//! share if the peers stopped. A long silence of both is an outage, and says nothing about the rate.

use core::time::Duration;

use espalier_media::Descriptor;

use crate::liveness::SILENT_AFTER;
use crate::timing::REPLANNING;

/// The rate is that of about this much time of downloading.
const MEMORY: Duration = Duration::from_secs(2);

/// What the CDN has delivered lately.
#[derive(Debug, Default)]
pub(crate) struct CdnSpeed {
    /// The time from a request to the head of its answer.
    pub(crate) latency: Duration,
    bytes: u64,
    time: Duration,
    measured_at: Duration,
}

impl CdnSpeed {
    /// Records the head of an answer that took so long. `is_alone` if no other answer is arriving.
    pub(crate) fn on_head(&mut self, waited: Duration, is_alone: bool, now: Duration) {
        self.latency = waited.min(SILENT_AFTER).max(self.latency / 2);
        if now >= self.measured_at + REPLANNING {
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
            self.on_transfer(length, pause);
        }
    }

    /// Records bytes that took so long.
    pub(crate) fn on_transfer(&mut self, length: u64, time: Duration) {
        let total = self.time + time;
        self.bytes = (self.bytes + length) * micros(MEMORY) / micros(total.max(MEMORY));
        self.time = total.min(MEMORY);
    }

    /// Returns the measured rate in bit/s.
    pub(crate) fn bps(&self) -> Option<u64> {
        (self.bytes * 8_000_000).checked_div(micros(self.time))
    }

    /// The same for the orchestrator; 0 unless it was just measured, and for long enough.
    pub(crate) fn current_bps(&self, now: Duration) -> u64 {
        let counts = self.time >= MEMORY / 5 || self.bytes >= 1 << 18;
        self.bps().filter(|_| counts && now < self.measured_at + SILENT_AFTER).unwrap_or(0)
    }

    /// Returns how long a whole object takes after the head, with a quarter to spare. Before the first
    /// measurement, the CDN counts as twice as fast as the stream. Only a current measurement shows that it
    /// is slower than the stream.
    pub(crate) fn transfer_time(&self, object: &Descriptor, now: Duration) -> Duration {
        let measured = (object.length * micros(self.time) * 5).checked_div(self.bytes * 4);
        let time = measured.map_or(object.duration / 2, Duration::from_micros);
        if self.current_bps(now) > 0 { time } else { time.min(object.duration) }
    }
}

pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
