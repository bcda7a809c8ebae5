//! Estimates how fast the CDN would send.
//!
//! A player chooses its rendition by the speed of its downloads, so media from memory must take as long
//! as they would from the CDN.

use std::time::Duration;

/// The shortest download that is measured, in bytes. The time of a shorter one is mostly latency.
pub(crate) const TELLING: u64 = 48 << 10;
/// How old the estimate may get while it limits the player's choice, and otherwise.
const MAX_AGE: (Duration, Duration) = (Duration::from_secs(8), Duration::from_secs(120));
/// With this multiple of the highest bandwidth, every player chooses that rendition.
const PLENTY: u64 = 2;

#[derive(Debug, Default)]
pub(crate) struct Rate {
    /// The last two measurements in bit/s.
    recent: [u64; 2],
    pub(crate) fastest_bps: u64,
    checked_at: Option<Duration>,
}

impl Rate {
    pub(crate) fn measured(&mut self, bytes: u64, time: Duration, now: Duration) {
        if bytes >= TELLING {
            let bps = bytes.saturating_mul(1_000 * 8) / crate::whole_ms(time).max(1);
            (self.recent, self.checked_at) = ([self.recent[1], bps], Some(now));
            self.fastest_bps = self.fastest_bps.max(bps);
        }
    }

    /// Records a probe. It can only raise the estimate, because it may end before TCP is at full speed.
    pub(crate) fn probed(&mut self, bytes: u64, time: Duration, now: Duration) {
        let before = self.recent;
        self.measured(bytes, time, now);
        if self.recent[1] < before[1] {
            self.recent = before;
        }
    }

    /// Returns the estimate in bit/s. One slow download may have shared the connection with others.
    pub(crate) fn bps(&self) -> Option<u64> {
        self.recent.into_iter().max().filter(|it| *it > 0)
    }

    /// Returns whether to measure the CDN now.
    pub(crate) fn takes_probe(&mut self, top_bps: u64, now: Duration) -> bool {
        let age = if self.recent[1] / PLENTY < top_bps { MAX_AGE.0 } else { MAX_AGE.1 };
        let is_due = self.checked_at.is_none_or(|at| now >= at + age);
        if is_due {
            self.checked_at = Some(now);
        }
        is_due
    }
}
