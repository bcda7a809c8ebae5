//! Keeps all requests of a channel below the limit of its origin.
//!
//! After a refusal (status 429), nothing is sent for as long as `Retry-After` says, or else for a
//! pause that doubles while the refusals continue. At two refusals in a row the origin's allowance
//! was used up both times, so the answers between them show its rate. Requests are then spaced a
//! twentieth wider than that, and the spacing shrinks slowly again.
//!
//! Requests take their turns in order. A track waits for its playlist before it requests another
//! one, so with few turns each playlist brings several segments. The playlists of tracks that nobody
//! shares give way, because viewers wait only a moment for a descriptor.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The first and the longest pause after a refusal without `Retry-After`.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(8));
/// The longest pause that an origin can ask for.
const LONGEST_ASKED: Duration = Duration::from_secs(300);
/// A request fails instead of waiting for a longer pause, so that the channel reports the cause.
const LONGEST_WAIT: Duration = Duration::from_secs(4);
/// Refusals that are further apart say nothing about the origin's rate.
const IN_A_ROW: Duration = Duration::from_secs(30);
const WIDEST_SPACING: Duration = Duration::from_secs(1);
/// Each answer shrinks the spacing by one part in so many.
const RECOVERY: u32 = 4_000;

/// The turns of one channel's requests.
#[derive(Debug)]
pub(crate) struct Throttle {
    started: Instant,
    queue: Semaphore,
    /// The requests that give way join the queue one at a time.
    side_queue: Semaphore,
    allowance: Mutex<Allowance>,
}

/// What is known about the origin's limit.
#[derive(Debug, Default)]
struct Allowance {
    /// When the next request may be sent.
    next: Duration,
    spacing: Duration,
    /// When the last pause began and ended, and the number of answers since.
    pause: Option<(Duration, Duration)>,
    answers: u32,
    /// During a pause: the time since the one before, if it was recent. The answers in this time are
    /// counted when the pause ends, because some of them arrive after the refusal.
    interval: Option<Duration>,
    is_paused: bool,
}

impl Default for Throttle {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            queue: Semaphore::new(1),
            side_queue: Semaphore::new(1),
            allowance: Mutex::default(),
        }
    }
}

impl Throttle {
    /// Waits until a request may be sent. Returns `false` at once if that would take too long.
    pub(crate) async fn turn(&self) -> bool {
        let _first = self.queue.acquire().await;
        loop {
            let wait = self.lock().take(self.started.elapsed());
            if wait.is_zero() || wait > LONGEST_WAIT {
                return wait.is_zero();
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Waits until the requests in the queue have had their turns, and the next one has come.
    pub(crate) async fn give_way(&self) {
        let _only = self.side_queue.acquire().await;
        let _first = self.queue.acquire().await;
        let wait = self.lock().next.saturating_sub(self.started.elapsed());
        if !wait.is_zero() && wait <= LONGEST_WAIT {
            tokio::time::sleep(wait).await;
        }
    }

    /// Returns whether the origin has ever refused a request.
    pub(crate) fn has_refused(&self) -> bool {
        self.lock().pause.is_some()
    }

    /// Records that the origin has accepted a request.
    pub(crate) fn answered(&self) {
        self.lock().answered();
    }

    /// Records that the origin has refused a request, and how long it asks to wait.
    pub(crate) fn refused(&self, asked: Option<Duration>) {
        self.lock().refused(asked, self.started.elapsed());
    }

    /// No code panics while it holds the lock, so the data behind a poisoned lock is consistent.
    fn lock(&self) -> MutexGuard<'_, Allowance> {
        self.allowance.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Allowance {
    /// Takes the turn for a request if it has come. Otherwise returns how long to wait for it.
    fn take(&mut self, now: Duration) -> Duration {
        let wait = self.next.saturating_sub(now);
        if wait.is_zero() {
            if std::mem::take(&mut self.is_paused) {
                self.resume();
            }
            self.next = now + self.spacing;
        }
        wait
    }

    fn resume(&mut self) {
        let answers = std::mem::take(&mut self.answers);
        if let Some(spacing) = self.interval.and_then(|it| it.checked_div(answers)) {
            let spacing = spacing.max(self.spacing);
            self.spacing = (spacing + spacing / 20).min(WIDEST_SPACING);
        }
    }

    fn answered(&mut self) {
        self.answers = self.answers.saturating_add(1);
        self.spacing -= self.spacing / RECOVERY;
    }

    fn refused(&mut self, asked: Option<Duration>, now: Duration) {
        let asked = asked.unwrap_or_default().min(LONGEST_ASKED);
        let pause = match self.pause {
            // This request was sent before the pause began.
            Some((_, ends)) if now < ends => return self.next = self.next.max(now + asked),
            Some((began, ended)) if self.answers == 0 => ((ended - began) * 2).min(PAUSE.1),
            Some(_) | None => PAUSE.0,
        };
        let recent = self.pause.filter(|(_, ended)| now < *ended + IN_A_ROW);
        self.interval = recent.map(|(began, _)| now - began);
        self.next = now + pause.max(asked);
        (self.pause, self.is_paused) = (Some((now, self.next)), true);
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Sends as fast as allowed for five minutes, to an origin that accepts so many requests a second
    /// and 20 at once. Returns the numbers of accepted and of refused requests.
    fn send(per_second: u32) -> (u32, u32) {
        let (mut allowance, mut now) = (Allowance::default(), Duration::ZERO);
        let (mut left, mut accepted, mut refused) = (20_000, 0, 0);
        while now < 300 * SECOND {
            now += Duration::from_millis(1);
            left = (left + per_second).min(20_000);
            if !allowance.take(now).is_zero() {
                continue;
            }
            if left >= 1_000 {
                (left, accepted) = (left - 1_000, accepted + 1);
                allowance.answered();
            } else {
                refused += 1;
                allowance.refused(None, now);
            }
        }
        (accepted, refused)
    }

    #[test]
    fn requests_stay_a_little_below_the_limit() {
        for limit in [2, 5, 10] {
            let (accepted, refused) = send(limit);
            assert!(accepted >= limit * 300 * 85 / 100, "{accepted} at {limit}/s");
            assert!(refused <= 2 + limit, "{refused} refused at {limit}/s");
        }
    }

    #[test]
    fn answers_that_arrive_after_a_refusal_count_for_the_rate() {
        let mut allowance = Allowance::default();
        allowance.refused(None, Duration::ZERO);
        allowance.take(SECOND);
        allowance.answered();
        allowance.refused(None, SECOND);
        (0..4).for_each(|_| allowance.answered());
        assert_eq!(allowance.take(2 * SECOND), Duration::ZERO);
        assert_eq!(allowance.take(2 * SECOND), Duration::from_millis(210));
    }

    #[test]
    fn the_pause_is_as_long_as_the_origin_asks_or_doubles() {
        let (mut allowance, mut now) = (Allowance::default(), Duration::ZERO);
        for (asked, pause) in [(0, 1), (0, 2), (0, 4), (0, 8), (0, 8), (40, 40), (9_999, 300)] {
            allowance.refused((asked > 0).then(|| asked * SECOND), now);
            assert_eq!(allowance.take(now), pause * SECOND);
            now += pause * SECOND;
        }
    }

    #[tokio::test]
    async fn an_urgent_request_overtakes_those_that_give_way() {
        let throttle = Throttle::default();
        let spacing = Duration::from_millis(50);
        *throttle.lock() = Allowance { next: spacing, spacing, ..Allowance::default() };
        let order = Mutex::new(Vec::new());
        let request = async |is_urgent: bool| {
            if !is_urgent {
                throttle.give_way().await;
            }
            assert!(throttle.turn().await);
            order.lock().expect("the order").push(is_urgent);
        };
        futures::future::join_all([false, false, false, false, true].map(&request)).await;
        let place = order.lock().expect("the order").iter().position(|is_urgent| *is_urgent);
        assert_matches!(place, Some(0 | 1));
    }
}
