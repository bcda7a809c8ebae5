//! The mean rate at which an uplink sends while data waits for it.

use core::time::Duration;

use crate::cdn_speed::micros;
use crate::liveness::SILENT_AFTER;

/// The mean is that of about this much time of sending. A twentieth of it is enough for a first one.
const MEMORY: Duration = Duration::from_secs(20);

/// The bytes that have waited lately, and how long.
#[derive(Debug, Default)]
pub(super) struct Throughput {
    bytes: u64,
    time: Duration,
}

impl Throughput {
    /// Records a message after a pause. One that `has_waited` counts, with those that leave at the same
    /// time. An outage does not.
    pub(super) fn note(&mut self, bytes: u64, has_waited: bool, pause: Duration) {
        if has_waited && pause < SILENT_AFTER || pause.is_zero() {
            let total = self.time + pause;
            self.bytes =
                (self.bytes + bytes).saturating_mul(micros(MEMORY)) / micros(total.max(MEMORY));
            self.time = total.min(MEMORY);
        }
    }

    /// Doubles the mean until it is forgotten, so that the uplink gets children with which to measure it again.
    pub(super) fn double(&mut self) {
        self.time /= 2;
    }

    /// Returns the mean in bit/s, once it is known.
    pub(super) fn bps(&self) -> Option<u64> {
        (self.time >= MEMORY / 20).then(|| self.bytes * 8_000_000 / micros(self.time))
    }
}
