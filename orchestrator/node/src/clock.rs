//! The time of day as the majority of the nodes has it. So tokens and forwarded calls also work at a
//! node whose own clock is wrong.

use core::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime};

/// A smaller difference between clocks is not corrected. Viewer tokens permit as much.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(10);

/// How many seconds the system's clock is ahead.
static AHEAD: AtomicI64 = AtomicI64::new(0);

/// Records how many seconds the system's clock is ahead. Returns whether that needs a correction.
pub fn correct_clock(ahead: i64) -> bool {
    let is_wrong = ahead.unsigned_abs() > CLOCK_TOLERANCE.as_secs();
    AHEAD.store(if is_wrong { ahead } else { 0 }, Ordering::Relaxed);
    is_wrong
}

/// Returns the current time.
pub fn time() -> SystemTime {
    corrected(SystemTime::now(), AHEAD.load(Ordering::Relaxed))
}

fn corrected(now: SystemTime, ahead: i64) -> SystemTime {
    let error = Duration::from_secs(ahead.unsigned_abs());
    let corrected = match ahead > 0 {
        true => now.checked_sub(error),
        false => now.checked_add(error),
    };
    corrected.unwrap_or(now)
}

/// Returns the current time in seconds since the Unix epoch.
pub fn now() -> u64 {
    unix_seconds(time())
}

/// Returns the current time in milliseconds since the Unix epoch.
pub fn now_ms() -> u64 {
    let since = time().duration_since(SystemTime::UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

/// Returns the same as a signed number, as settings and records store it.
pub fn unix_ms() -> i64 {
    i64::try_from(now_ms()).unwrap_or(i64::MAX)
}

/// Returns a time in seconds since the Unix epoch.
pub fn unix_seconds(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_ahead_is_put_back() {
        let shown = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000);
        let times = [600, 0, -600].map(|ahead| unix_seconds(corrected(shown, ahead)));
        assert_eq!(times, [400, 1_000, 1_600]);
    }
}
