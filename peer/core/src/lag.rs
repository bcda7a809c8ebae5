//! How late the engine's own timers are. That tells a busy device from a slow network, because whatever the
//! engine measures is late by about as much.
//!
//! A message is much later than a timer, because it passes several threads, and waits at each behind other
//! messages. On a full processor, timers are about 10 ms late, and pings 100 ms. So the engine allows for a
//! [slack](Lag::slack) that grows faster than the lag.
//!
//! A single pause, however long, says little. Neither does a page that has a long task now and then.

use core::time::Duration;

/// The lag is that of about this much time.
const MEMORY: Duration = Duration::from_secs(4);
/// One timer counts as so late at most, and for so long.
const LONGEST: Duration = Duration::from_millis(250);
/// The highest slack. A longer wait counts against the network even on a full processor.
const MOST_SLACK: Duration = Duration::from_millis(100);
/// With this usual lag, the processor alone can make a parent or a link seem slow.
const LOADED: Duration = Duration::from_millis(4);
/// With this one, a viewer opens no link that it can do without, and repairs only for its children.
const STRAINED: Duration = Duration::from_millis(40);
/// With this one, it gives up its children.
const BUSY: Duration = Duration::from_millis(100);

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Lag {
    usual: Duration,
    woken_at: Option<Duration>,
}

impl Lag {
    /// Records that a timer is so `late`. The engine's first event has none.
    pub(crate) fn on_timer(&mut self, late: Duration, now: Duration) {
        let Some(before) = self.woken_at.replace(now) else { return };
        let weight = now.saturating_sub(before).min(LONGEST).div_duration_f64(MEMORY);
        self.usual = self.usual.mul_f64(1.0 - weight) + late.min(LONGEST).mul_f64(weight);
    }

    pub(crate) fn usual(&self) -> Duration {
        self.usual
    }

    /// Returns by how much a loaded processor may delay a message: in milliseconds, twice the square of the lag.
    pub(crate) fn slack(&self) -> Duration {
        let ms = self.usual.as_micros().pow(2) * 2 / 1_000_000 * u128::from(self.is_loaded());
        u64::try_from(ms).map_or(MOST_SLACK, Duration::from_millis).min(MOST_SLACK)
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.usual > LOADED
    }

    pub(crate) fn is_strained(&self) -> bool {
        self.usual > STRAINED
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.usual > BUSY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lag after timers in turn, each with its lateness and the time since the one before, in ms.
    fn after(timers: &[(u64, u64)], rounds: usize) -> Lag {
        let (mut lag, mut now) = (Lag::default(), Duration::ZERO);
        for (late, passed) in timers.iter().cycle().take(timers.len() * rounds) {
            now += Duration::from_millis(*passed);
            lag.on_timer(Duration::from_millis(*late), now);
        }
        lag
    }

    #[test]
    fn a_long_task_now_and_then_or_one_suspension_is_no_strain() {
        let punctual = [(0, 250); 16];
        let suspended = [&punctual[..], &[(60_000, 60_100)]].concat();
        let long_tasks = [(0, 200), (0, 200), (0, 200), (100, 150)];
        for lag in [after(&long_tasks, 100), after(&suspended, 1), after(&[(900, 900)], 1)] {
            assert!(!lag.is_strained(), "{lag:?}");
        }
    }

    #[test]
    fn the_slack_is_zero_on_an_idle_device_and_limited_on_a_full_one() {
        let slack = |late| after(&[(late, 200)], 100).slack().as_millis();
        assert_eq!([0, 1, 3, 5, 10, 200].map(slack), [0, 0, 0, 49, 100, 100]);
    }

    #[test]
    fn a_device_that_is_mostly_late_is_strained_first_and_then_busy() {
        let states = [2, 6, 30].map(|rounds| after(&[(200, 250), (0, 50)], rounds));
        assert_eq!(states.each_ref().map(Lag::is_strained), [false, true, true]);
        assert_eq!(states.each_ref().map(Lag::is_busy), [false, false, true]);
        let slightly = after(&[(60, 200)], 100);
        assert!(slightly.is_strained() && !slightly.is_busy());
    }
}
