//! The speeds of the viewer's downloads, for its reports and check-ins. The proxy decides nothing by them.

use std::time::Duration;

/// The shortest download that is measured, in bytes. The time of a shorter one is mostly latency.
const TELLING: u64 = 48 << 10;

#[derive(Debug, Default)]
pub(crate) struct Speeds {
    /// The last two measurements in bit/s.
    recent: [u64; 2],
    pub(crate) fastest_bps: u64,
}

impl Speeds {
    pub(crate) fn measured(&mut self, bytes: u64, time: Duration) {
        if bytes >= TELLING {
            let bps = bytes.saturating_mul(1_000 * 8) / crate::whole_ms(time).max(1);
            self.recent = [self.recent[1], bps];
            self.fastest_bps = self.fastest_bps.max(bps);
        }
    }

    /// Returns the faster of the last two. One slow download may have shared the connection with others.
    pub(crate) fn recent_bps(&self) -> u64 {
        self.recent[0].max(self.recent[1])
    }
}

#[test]
fn one_slow_download_does_not_lower_the_recent_speed() {
    let mut speeds = Speeds::default();
    for (seconds, bps) in [(1, 8_000_000), (8, 8_000_000), (8, 1_000_000), (2, 4_000_000)] {
        speeds.measured(1_000_000, Duration::from_secs(seconds));
        assert_eq!(speeds.recent_bps(), bps);
    }
}
