//! Limits how fast peers are sent to other nodes. This is a pure engine that gets the time as an
//! argument.
//!
//! Invariant: no more peers than the limit arrive at other nodes within any second, although each
//! peer chooses its own moment within [`WITHIN`]. The pace stays below the limit to allow for that.

use core::time::Duration;

/// The longest time that a peer may take to leave after it was asked to.
pub(super) const WITHIN: Duration = Duration::from_millis(200);
/// The share of the limit that is used, in percent. The rest is a reserve, because peers that were
/// asked at different moments can arrive together.
const USED: u32 = 80;
/// Unused capacity accumulates for at most this long.
const BURST: Duration = Duration::from_millis(50);

/// Decides how many peers may be asked to leave, and when.
#[derive(Debug)]
pub struct MovePace {
    per_second: f64,
    credit: f64,
    last: Option<Duration>,
}

impl MovePace {
    /// Limits the arrivals at other nodes to this number per second.
    pub fn new(arrivals_per_second: u32) -> Self {
        Self {
            per_second: f64::from(arrivals_per_second) * f64::from(USED) / 100.0,
            credit: 0.0,
            last: None,
        }
    }

    /// Returns how many peers may be asked to leave now.
    pub fn available(&mut self, now: Duration) -> usize {
        let since = self.last.replace(now).map_or(BURST, |last| now.saturating_sub(last));
        let earned = self.per_second * since.min(BURST * 2).as_secs_f64();
        let most = (self.per_second * BURST.as_secs_f64()).max(1.0);
        self.credit = (self.credit + earned).min(most);
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "it is between 0 and a twentieth of a u32"
        )]
        let whole = self.credit as usize;
        whole
    }

    /// Records that `count` peers were asked to leave.
    pub fn record(&mut self, count: usize) {
        self.credit -= f64::from(u32::try_from(count).unwrap_or(u32::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns the largest number of arrivals within any second, when `choose` selects the delay of
    /// each peer.
    fn worst(bound: u32, ticks_ms: &[u64], waiting: usize, choose: impl Fn(usize) -> u64) -> usize {
        let mut pace = MovePace::new(bound);
        let mut now = 0;
        let mut left = waiting;
        let mut arrivals = Vec::new();
        for tick in ticks_ms.iter().cycle().take(4_000) {
            now += tick;
            let count = pace.available(Duration::from_millis(now)).min(left);
            pace.record(count);
            for _ in 0..count {
                arrivals.push(now + choose(arrivals.len()));
            }
            left -= count;
        }
        arrivals.sort_unstable();
        let within = |from: &u64| {
            let to = arrivals.partition_point(|at| *at < from + 1_000);
            to - arrivals.partition_point(|at| at < from)
        };
        arrivals.iter().map(within).max().unwrap_or(0)
    }

    proptest! {
        #[test]
        fn peers_never_move_faster_than_allowed(
            bound in 5_u32..5_000,
            ticks in proptest::collection::vec(1_u64..400, 1..20),
            seed in any::<usize>(),
        ) {
            let latest = u64::try_from(WITHIN.as_millis()).unwrap() * 3 / 4;
            let moment = |peer: usize| (peer.wrapping_mul(seed | 1) % 1_000) as u64 * latest / 1_000;
            let most = worst(bound, &ticks, 20_000, moment);
            prop_assert!(most <= bound as usize, "{most} in a second, {bound} allowed");
        }
    }

    #[test]
    fn regular_ticks_use_most_of_the_allowed_rate() {
        let mut pace = MovePace::new(1_000);
        let mut moved = 0;
        for tick in 0..200_u64 {
            let count = pace.available(Duration::from_millis(tick * 50));
            pace.record(count);
            moved += count;
        }
        assert!((7_900..=8_100).contains(&moved), "{moved} in ten seconds");
    }

    #[test]
    fn all_peers_move_even_with_a_low_limit() {
        let mut pace = MovePace::new(1);
        let mut moved = 0;
        for tick in 0..600_u64 {
            let count = pace.available(Duration::from_millis(tick * 50));
            pace.record(count);
            moved += count;
        }
        assert!((20..=30).contains(&moved), "{moved} in half a minute");
    }
}
