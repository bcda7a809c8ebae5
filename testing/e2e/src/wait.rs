//! Waits for conditions with a deadline, and reads the wall clock.

use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};

/// Pause between two checks of a condition.
const PAUSE: Duration = Duration::from_millis(50);

/// Calls `condition` until it returns a value, for at most `within`.
///
/// `Ok(None)` means that the condition does not hold yet. An error means the same, because a
/// process that is starting refuses connections. If the deadline passes, the caller gets the last
/// error.
///
/// # Errors
/// When the deadline passes.
pub fn wait_until<T>(
    what: &str,
    within: Duration,
    mut condition: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let started = Instant::now();
    loop {
        let outcome = condition();
        if let Ok(Some(value)) = outcome {
            return Ok(value);
        }
        if started.elapsed() >= within {
            let seconds = within.as_secs_f64();
            return match outcome {
                Err(error) => {
                    Err(error).with_context(|| format!("waited {seconds:.0} s in vain: {what}"))
                }
                Ok(_) => bail!("waited {seconds:.0} s in vain: {what}"),
            };
        }
        sleep(PAUSE);
    }
}

/// Lets the scenario run for a fixed time to observe it. To wait for a condition, use
/// [`wait_until`].
pub fn observe_for(span: Duration) {
    sleep(span);
}

/// Returns the current time in milliseconds since the Unix epoch.
#[must_use]
pub fn unix_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
