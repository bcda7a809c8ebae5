//! A timer for an engine's next deadline, which changes after every event and is seldom reached.
//!
//! After each event the engine names its next deadline, which is nearly always later than the
//! previous one. A new tokio timer for each deadline would wake the thread that waits for the
//! earliest timer, only for it to sleep again. An [`Alarm`] therefore leaves its tokio timer as it
//! is while the deadline moves to a later time. When that timer fires, the alarm sets it to the
//! current deadline if that is still to come.
//!
//! Invariant: [`Alarm::due`] never returns before the deadline that was set last, and is late by no
//! more than the clock's resolution.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::time::{Instant, Sleep, sleep_until};

/// A timer whose deadline can be changed often at little cost.
#[derive(Debug)]
pub struct Alarm {
    sleep: Pin<Box<Sleep>>,
    deadline: Option<Instant>,
}

impl Default for Alarm {
    fn default() -> Self {
        Self { sleep: Box::pin(sleep_until(Instant::now())), deadline: None }
    }
}

impl Alarm {
    /// Sets the deadline. `None` means that there is none.
    pub fn set(&mut self, deadline: Option<Instant>) {
        self.deadline = deadline;
    }

    /// Waits for the deadline that was set last. Cancel-safe.
    pub async fn due(&mut self) {
        poll_fn(|context| self.poll_due(context)).await;
    }

    fn poll_due(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(deadline) = self.deadline else {
            return Poll::Pending;
        };
        if deadline < self.sleep.deadline() {
            self.sleep.as_mut().reset(deadline);
        }
        while self.sleep.as_mut().poll(context).is_ready() {
            if self.sleep.deadline() >= deadline {
                return Poll::Ready(());
            }
            self.sleep.as_mut().reset(deadline);
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;
    use tokio::time::timeout;

    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const LIMIT: Duration = Duration::from_secs(20);

    #[tokio::test]
    async fn the_alarm_completes_at_the_last_deadline() {
        let mut alarm = Alarm::default();
        for sets in [vec![20], vec![20, 60], vec![10_000, 20], vec![10_000, 5, 30], vec![0]] {
            let start = Instant::now();
            for at in &sets {
                // In a task's loop, too, a wait is abandoned when another event comes first.
                assert_eq!(alarm.due().now_or_never(), None, "{sets:?}");
                alarm.set(Some(start + MS * *at));
            }
            let last = MS * sets.last().copied().unwrap_or_default();
            timeout(LIMIT, alarm.due()).await.expect("it goes off");
            let took = start.elapsed();
            assert!(took >= last && took < MS * 5_000, "{sets:?}: {took:?}");
            alarm.set(None);
        }
    }

    #[tokio::test]
    async fn without_a_deadline_the_alarm_never_completes() {
        let mut alarm = Alarm::default();
        assert_eq!(alarm.due().now_or_never(), None);
        alarm.set(Some(Instant::now()));
        alarm.set(None);
        assert_eq!(alarm.due().now_or_never(), None);
    }
}
