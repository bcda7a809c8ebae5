//! Learns how fast the CDN delivers: how soon it answers, and at which rate media arrive then.
//!
//! What peers deliver at the same time counts too. It shares the downlink, and the CDN would get its
//! share if the peers stopped. A long silence of both is an outage, and says nothing about the rate.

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
    /// The highest rate ever, in bit/s.
    best_bps: u64,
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
            self.on_transfer(length, pause);
        }
    }

    /// Records bytes that took so long.
    pub(crate) fn on_transfer(&mut self, length: u64, time: Duration) {
        let total = self.time + time;
        self.bytes = (self.bytes + length) * micros(MEMORY) / micros(total.max(MEMORY));
        self.time = total.min(MEMORY);
        self.has_recovered = false;
        let bps = self.bps().filter(|_| self.time > MEMORY / 20);
        self.best_bps = self.best_bps.max(bps.unwrap_or(0));
    }

    /// Records that the peer's own line works during an answer. A pause is then the CDN's, and counts.
    pub(crate) fn on_sign_of_life(&mut self, now: Duration) {
        if now >= self.measured_at + SILENT_AFTER / 2 {
            self.on_bytes(0, now);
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

    /// Returns whether the CDN is slower than the stream, or has little to spare and was once twice as
    /// fast. That is believed so many times as long as usual.
    pub(crate) fn is_crowded(&self, object: &Descriptor, times: u32, now: Duration) -> bool {
        let has_slowed = self.bps().is_some_and(|bps| bps * 2 < self.best_bps);
        let most = if has_slowed { object.duration / 2 } else { object.duration * 5 / 4 };
        self.is_believed(object, times, now) && self.remembered_time(object, times, now) > most
    }

    /// Returns whether the rate has fallen far, but for no longer than that of Wi-Fi often does.
    pub(crate) fn has_only_dipped(&self) -> bool {
        self.time < MEMORY * 3 / 4 && self.bps().is_some_and(|bps| bps * 3 < self.best_bps)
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
        if self.is_believed(object, times, now) { time } else { time.min(object.duration) }
    }

    /// Returns whether the measurement is long and recent enough to call the CDN slow.
    pub(crate) fn is_believed(&self, object: &Descriptor, times: u32, now: Duration) -> bool {
        object.key.is_played()
            && self.time >= MEMORY / 5
            && !self.has_recovered
            && now < self.measured_at + SLOW_FOR * times
    }
}

pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
