//! Limits the requests to a server that is failing, over all reads of this peer.
//!
//! Any number of reads may use a healthy server. After a failure, one read tries the server again
//! after each wait, and the waits double. The other reads continue as soon as one gets an answer.
//! So a failing server gets no more requests from a peer than from a single player.
//!
//! Reads of parts are urgent, because players have little in reserve. One of them may try the
//! server [`URGENT_WAIT`] after the last attempt began, whatever became of it.
//!
//! No read tries a server before the time that it has named in `Retry-After`.

use std::collections::HashMap;
use std::time::Duration;

use espalier_peer_proxy::server;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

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
    failing: watch::Sender<HashMap<String, Failing>>,
}

#[derive(Debug)]
struct Failing {
    backoff: Backoff,
    until: Instant,
    /// Until when the server has asked to wait.
    asked: Instant,
    /// When the last attempt began.
    last: Instant,
}

impl Default for RetryLimiter {
    fn default() -> Self {
        Self::new(FIRST_WAIT, LONGEST_WAIT)
    }
}

impl RetryLimiter {
    fn new(first: Duration, longest: Duration) -> Self {
        Self { waits: (first, longest), urgent_wait: URGENT_WAIT, failing: Default::default() }
    }

    /// Waits until a request may be sent to the server.
    pub(crate) async fn permit(&self, uri: &str, is_urgent: bool) {
        let mut changes = self.failing.subscribe();
        while let Err(until) = self.take_turn(uri, is_urgent) {
            drop(timeout_at(until, changes.changed()).await);
        }
    }

    /// Counts a request as sent now, or returns until when it must wait.
    pub(crate) fn take_turn(&self, uri: &str, is_urgent: bool) -> Result<(), Instant> {
        let (now, mut turn) = (Instant::now(), Ok(()));
        self.failing.send_if_modified(|all| {
            let Some(it) = all.get_mut(server(uri)) else { return false };
            let due = if is_urgent { it.until.min(it.last + self.urgent_wait) } else { it.until };
            match due.max(it.asked) {
                due if due > now => turn = Err(due),
                _ if it.until > now => it.last = now,
                _ => (it.last, it.until) = (now, now + it.backoff.wait()),
            }
            false
        });
        turn
    }

    /// Records that the server answered, even if only that it does not have the resource.
    pub(crate) fn answered(&self, uri: &str) {
        // This request may have been sent before the one that was refused.
        let stays =
            |name: &String, it: &mut Failing| name != server(uri) || it.asked > Instant::now();
        self.failing.send_modify(|all| all.retain(stays));
    }

    /// Records that the server did not answer, or that it answered with an error of its own. It may
    /// have said how long to wait.
    pub(crate) fn failed(&self, uri: &str, asked: Option<Duration>) {
        let (now, mut backoff) = (Instant::now(), Backoff::new(self.waits.0, self.waits.1));
        let first = Failing { until: now + backoff.wait(), backoff, asked: now, last: now };
        self.failing.send_modify(|all| {
            let known = all.entry(server(uri).to_owned()).or_insert(first);
            known.asked = known.asked.max(now + asked.unwrap_or_default().min(LONGEST_ASKED));
        });
    }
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
                        retry_limiter.permit(URI, false).await;
                        asked.fetch_add(1, Ordering::Relaxed);
                        retry_limiter.failed(URI, None);
                    }
                })
            })
            .collect();
        // A failing server does not affect requests to another one.
        retry_limiter.permit("https://other.example/", false).await;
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
        retry_limiter.failed(URI, None);
        let urgent = async {
            retry_limiter.permit(URI, true).await;
            retry_limiter.permit(URI, true).await;
        };
        tokio::time::timeout(long / 4, urgent).await.unwrap();
        assert!(began.elapsed() >= 2 * retry_limiter.urgent_wait);
    }

    #[tokio::test]
    async fn no_read_is_sent_before_the_time_that_the_server_has_named() {
        let (short, asked) = (Duration::from_millis(1), Duration::from_millis(200));
        let retry_limiter = RetryLimiter { urgent_wait: short, ..RetryLimiter::new(short, short) };
        let began = Instant::now();
        retry_limiter.failed(URI, Some(asked));
        retry_limiter.answered(URI);
        retry_limiter.permit(URI, true).await;
        assert!(began.elapsed() >= asked);
    }

    #[tokio::test]
    async fn waiting_requests_continue_when_the_server_answers() {
        let retry_limiter = RetryLimiter::new(LONGEST_ASKED, LONGEST_ASKED);
        retry_limiter.failed(URI, None);
        let waiting = retry_limiter.permit(URI, false);
        tokio::pin!(waiting);
        assert!(futures::poll!(&mut waiting).is_pending());
        retry_limiter.answered(URI);
        assert!(futures::poll!(&mut waiting).is_ready());
        assert_eq!(retry_limiter.take_turn(URI, false), Ok(()));
    }
}
