//! One beat for all periodic work of the process. Timers that are due at the same moment wake it only once.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tokio::time::{Interval, MissedTickBehavior, interval_at};

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Returns the last moment up to `now` that is a multiple of a period.
fn before(now: Instant, period: Duration) -> Instant {
    let passed = now.saturating_duration_since(*ORIGIN).as_nanos() % period.as_nanos().max(1);
    let passed = Duration::from_nanos(u64::try_from(passed).unwrap_or(0));
    now.checked_sub(passed).unwrap_or(now)
}

/// Returns the last whole second, as the start of a clock whose multiples are on the beat.
pub(crate) fn last_second() -> tokio::time::Instant {
    before(tokio::time::Instant::now().into_std(), Duration::from_secs(1)).into()
}

/// Returns the first moment after `now` that is a multiple of a period.
pub(crate) fn after(now: Instant, period: Duration) -> Instant {
    before(now, period) + period
}

/// Returns a timer that ticks at these moments, from the next one on.
pub(crate) fn interval(period: Duration) -> Interval {
    let first = after(tokio::time::Instant::now().into_std(), period);
    let mut interval = interval_at(first.into(), period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
    interval
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_of_different_periods_and_starts_meet() {
        let second = Duration::from_secs(1);
        let beat = after(*ORIGIN + second / 3, second);
        for early_ms in [1, 100, 250] {
            let now = beat - Duration::from_millis(early_ms);
            assert_eq!([after(now, second), after(now, second / 4)], [beat, beat]);
        }
        assert_eq!([before(beat, second), after(beat, second)], [beat, beat + second]);
    }
}
