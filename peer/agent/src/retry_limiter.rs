//! Limits the requests to a server that is failing, over all reads of this peer.
//!
//! Any number of reads may use a healthy server. After a failure, only one read at a time tries the
//! server again, after a wait that doubles with each failure. The other reads wait for its result.
//! So a failing server gets no more requests from a peer than from a single player.
//!
//! Reads of parts are urgent, because players have little in reserve. One of them may try the
//! server [`URGENT_WAIT`] after the last attempt began, whatever became of it.
//!
//! No read tries a server before the time that it has named in `Retry-After`.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::backoff::Backoff;

/// The waits that hls.js uses between its attempts, without the jitter.
const FIRST_WAIT: Duration = Duration::from_secs(2);
const LONGEST_WAIT: Duration = Duration::from_secs(8);
/// The longest wait of an urgent read, from the beginning of the last attempt.
const URGENT_WAIT: Duration = Duration::from_secs(1);

/// The longest wait that a server can ask for.
const LONGEST_ASKED: Duration = Duration::from_secs(60);

/// The servers whose last request failed.
#[derive(Debug)]
pub(crate) struct RetryLimiter {
    /// The first and the longest wait.
    waits: (Duration, Duration),
    urgent_wait: Duration,
    failing: Mutex<HashMap<String, Failing>>,
    changed: Notify,
}

#[derive(Debug)]
struct Failing {
    backoff: Backoff,
    until: Instant,
    /// Until when the server has asked to wait.
    asked: Instant,
    /// Whether a read is trying the server now.
    tried: bool,
    /// When the last attempt began.
    last: Instant,
}

/// Permission to send a request to a server. Dropping it without an outcome says nothing about the
/// server.
#[derive(Debug)]
pub(crate) struct RetryPermit<'a> {
    retry_limiter: &'a RetryLimiter,
    server: String,
}

impl Default for RetryLimiter {
    fn default() -> Self {
        Self::new(FIRST_WAIT, LONGEST_WAIT)
    }
}

impl RetryLimiter {
    fn new(first: Duration, longest: Duration) -> Self {
        Self {
            waits: (first, longest),
            urgent_wait: URGENT_WAIT,
            failing: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Waits until a request may be sent to the server.
    pub(crate) async fn permit(&self, uri: &str, is_urgent: bool) -> RetryPermit<'_> {
        let server = server(uri).to_owned();
        loop {
            let changed = self.changed.notified();
            let until = match self.lock().get_mut(&server) {
                Some(failing) => match failing.wait(is_urgent.then_some(self.urgent_wait)) {
                    Some(until) if until <= Instant::now() => {
                        (failing.tried, failing.last) = (true, Instant::now());
                        break;
                    }
                    until => until,
                },
                None => break,
            };
            match until {
                None => changed.await,
                Some(until) => {
                    tokio::select! {
                        () = changed => {}
                        () = sleep_until(until) => {}
                    }
                }
            }
        }
        RetryPermit { retry_limiter: self, server }
    }

    /// No code panics while it holds the lock, so the data behind a poisoned lock is consistent.
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Failing>> {
        self.failing.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Failing {
    /// Returns until when a read must wait; `None` if it must wait for the result of another one.
    /// `longest` is the longest wait of an urgent read.
    fn wait(&self, longest: Option<Duration>) -> Option<Instant> {
        let usual = (!self.tried).then_some(self.until);
        let urgent = longest.map(|longest| self.last + longest);
        let earliest = usual.into_iter().chain(urgent).min();
        earliest.map(|earliest| earliest.max(self.asked))
    }
}

impl RetryPermit<'_> {
    /// Records that the server answered, even if only that it does not have the resource.
    pub(crate) fn answered(self) {
        let mut failing = self.retry_limiter.lock();
        // This request may have been sent before the one that was refused.
        if failing.get(&self.server).is_some_and(|it| it.asked <= Instant::now()) {
            failing.remove(&self.server);
        }
    }

    /// Records that the server did not answer, or that it answered with an error of its own. It may
    /// have said how long to wait.
    pub(crate) fn failed(self, asked: Option<Duration>) {
        let now = Instant::now();
        let (first, longest) = self.retry_limiter.waits;
        let mut failing = self.retry_limiter.lock();
        let known = failing.entry(self.server.clone()).or_insert_with(|| Failing {
            backoff: Backoff::new(first, longest),
            until: now,
            asked: now,
            tried: false,
            last: now,
        });
        let asked = asked.unwrap_or_default().min(LONGEST_ASKED);
        known.asked = known.asked.max(now + asked);
        // Reads that run at the same time also fail at the same time. That counts as one failure.
        if known.until <= now {
            known.until = now + known.backoff.wait();
        }
    }
}

impl Drop for RetryPermit<'_> {
    fn drop(&mut self) {
        if let Some(failing) = self.retry_limiter.lock().get_mut(&self.server) {
            failing.tried = false;
        }
        self.retry_limiter.changed.notify_waiters();
    }
}

/// Returns the scheme, host and port of a URI.
pub(crate) fn server(uri: &str) -> &str {
    let host = uri.find("://").map_or(0, |at| at + 3);
    let end = uri[host..].find(['/', '?', '#']);
    end.map_or(uri, |end| &uri[..host + end])
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    const URI: &str = "https://cdn.example:8443/a/b.ts?c=/d";

    #[test]
    fn a_server_is_known_by_its_host_and_port() {
        assert_eq!(server(URI), "https://cdn.example:8443");
        assert_eq!(server("http://a"), "http://a");
    }

    #[tokio::test]
    async fn a_failing_server_is_asked_by_one_at_a_time_and_less_and_less() {
        let step = Duration::from_millis(20);
        let retry_limiter = Arc::new(RetryLimiter::new(step, 4 * step));
        let asked = Arc::new(AtomicU32::new(0));
        let started = Instant::now();
        let readers: Vec<_> = (0..6)
            .map(|_| {
                let (retry_limiter, asked) = (Arc::clone(&retry_limiter), Arc::clone(&asked));
                tokio::spawn(async move {
                    while asked.load(Ordering::Relaxed) < 12 {
                        let permit = retry_limiter.permit(URI, false).await;
                        asked.fetch_add(1, Ordering::Relaxed);
                        permit.failed(None);
                    }
                })
            })
            .collect();
        // A failing server does not affect requests to another one.
        retry_limiter.permit("https://other.example/", false).await.answered();
        for reader in readers {
            reader.await.unwrap();
        }
        // The requests are sent one at a time. Three waits double up to the longest, and at least
        // eight more have that length, of which jitter takes away up to half.
        assert!(started.elapsed() >= 8 * 2 * step);
    }

    #[tokio::test]
    async fn an_urgent_read_waits_neither_for_long_nor_for_another_one() {
        let long = Duration::from_secs(60);
        let retry_limiter = RetryLimiter {
            urgent_wait: Duration::from_millis(20),
            ..RetryLimiter::new(long, long)
        };
        let began = Instant::now();
        retry_limiter.permit(URI, false).await.failed(None);
        let urgent = async {
            let trying = retry_limiter.permit(URI, true).await;
            retry_limiter.permit(URI, true).await.answered();
            drop(trying);
        };
        tokio::time::timeout(long / 4, urgent).await.unwrap();
        assert!(began.elapsed() >= 2 * retry_limiter.urgent_wait);
    }

    #[tokio::test]
    async fn no_read_is_sent_before_the_time_that_the_server_has_named() {
        let (short, asked) = (Duration::from_millis(1), Duration::from_millis(200));
        let retry_limiter = RetryLimiter { urgent_wait: short, ..RetryLimiter::new(short, short) };
        let began = Instant::now();
        let earlier = retry_limiter.permit(URI, false).await;
        retry_limiter.permit(URI, false).await.failed(Some(asked));
        earlier.answered();
        retry_limiter.permit(URI, true).await.answered();
        assert!(began.elapsed() >= asked);
    }

    #[tokio::test]
    async fn waiting_requests_continue_when_the_server_answers() {
        let retry_limiter = RetryLimiter::new(Duration::from_millis(1), Duration::from_secs(1));
        retry_limiter.permit(URI, false).await.failed(None);
        let trying = retry_limiter.permit(URI, false).await;
        let waiting = retry_limiter.permit(URI, false);
        tokio::pin!(waiting);
        assert!(futures::poll!(&mut waiting).is_pending());
        trying.answered();
        waiting.await.answered();
        let again = retry_limiter.permit(URI, false);
        tokio::pin!(again);
        assert!(futures::poll!(&mut again).is_ready());
    }
}
