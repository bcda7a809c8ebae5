//! The part of a ping's wait that no queue of this peer explains: Wi-Fi, or a busy computer.

use core::time::Duration;

use super::TARGET;

/// A difference of less than this means nothing.
const PRECISION: Duration = Duration::from_millis(2);

/// How much of each wait is taken for noise.
#[derive(Debug, Default)]
pub(super) struct Noise {
    pub(super) level: Duration,
    /// How long the last probe has waited, with the noise.
    last_wait: Duration,
}

impl Noise {
    /// Learns from a probe's wait, and returns it without the noise. A queue can have `drained` only so
    /// much since the probe before. A wait that has shrunk more was noise.
    pub(super) fn filter(&mut self, waits: Duration, drained: Duration) -> Duration {
        let shrunk = core::mem::replace(&mut self.last_wait, waits).saturating_sub(waits);
        if shrunk > drained.saturating_add(PRECISION) {
            self.rise();
        } else {
            self.level = self.level.saturating_sub(TARGET / 30);
        }
        waits.saturating_sub(self.level)
    }

    /// Learns from a ping that was sent while the uplink was idle. All of its wait is noise.
    pub(super) fn note_idle(&mut self, waits: Duration) {
        if waits > self.level + PRECISION {
            self.rise();
        }
    }

    fn rise(&mut self) {
        self.level = (self.level + TARGET / 2).min(TARGET * 2);
    }
}
