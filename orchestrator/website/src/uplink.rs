//! Measures what the server sends. The planner knows only the downloads of one channel's peers, but all
//! streams and all viewers who do not share use the same uplink.

use core::time::Duration;
use std::collections::VecDeque;

use tokio::time::Instant;

/// Segments leave in bursts, so the rate is the mean of this much time.
const WINDOW: Duration = Duration::from_secs(8);
const FULL_PERCENT: u64 = 80;

/// The recent totals of sent bytes.
#[derive(Default)]
pub(super) struct Uplink(VecDeque<(Instant, u64)>);

impl Uplink {
    /// Takes a sample of the busiest network interface from the table in `/proc/net/dev`.
    pub(super) fn sample(&mut self, table: &str, now: Instant) {
        let rows = table
            .lines()
            .filter_map(|line| line.split_once(':'))
            .filter(|row| row.0.trim() != "lo");
        let sent =
            rows.filter_map(|row| row.1.split_whitespace().nth(8)?.parse::<u64>().ok()).max();
        self.0.retain(|(at, _)| now - *at <= WINDOW);
        self.0.extend(sent.map(|bytes| (now, bytes)));
    }

    pub(super) fn bps(&self) -> Option<u64> {
        let first = self.0.front()?;
        let last = self.0.back()?;
        let millis = u64::try_from((last.0 - first.0).as_millis()).ok()?;
        last.1.checked_sub(first.1)?.checked_mul(8_000)?.checked_div(millis)
    }

    pub(super) fn is_full(&self, capacity_bps: u64) -> bool {
        self.bps() > Some(capacity_bps / 100 * FULL_PERCENT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_recent_and_ignores_loopback() {
        let mut uplink = Uplink::default();
        let start = Instant::now();
        for (seconds, sent) in [(0, 0), (20, 500), (22, 750)] {
            let table = format!(
                "face |bytes\n  lo: 9 0 0 0 0 0 0 0 9000 0\neth0:8 0 0 0 0 0 0 0 {sent} 0\n"
            );
            uplink.sample(&table, start + Duration::from_secs(seconds));
        }
        assert_eq!(uplink.bps(), Some(1_000));
        assert!(uplink.is_full(1_200) && !uplink.is_full(1_300));
    }
}
