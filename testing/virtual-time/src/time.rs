//! Instants and timers of the virtual clock.

use std::future::Future;
use std::io::ErrorKind;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt as _;

use crate::executor::Run;

/// A time of the virtual clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimInstant(Duration);

impl SimInstant {
    /// Leaves room for times before the run.
    pub(crate) const START: Self = Self(Duration::from_secs(1_000_000));

    /// Returns the time since the run began.
    #[must_use]
    pub fn elapsed_since_start(self) -> Duration {
        self - Self::START
    }
}

impl openraft::Instant for SimInstant {
    fn now() -> Self {
        Run::with(|run| run.now)
    }

    fn checked_add(&self, span: Duration) -> Option<Self> {
        self.0.checked_add(span).map(Self)
    }

    fn checked_sub(&self, span: Duration) -> Option<Self> {
        self.0.checked_sub(span).map(Self)
    }
}

impl Add<Duration> for SimInstant {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(span))
    }
}

impl AddAssign<Duration> for SimInstant {
    fn add_assign(&mut self, span: Duration) {
        *self = *self + span;
    }
}

impl Sub<Duration> for SimInstant {
    type Output = Self;

    fn sub(self, span: Duration) -> Self {
        Self(self.0 - span)
    }
}

impl SubAssign<Duration> for SimInstant {
    fn sub_assign(&mut self, span: Duration) {
        *self = *self - span;
    }
}

impl Sub for SimInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// Waits until a deadline.
#[derive(Debug)]
pub struct Sleep {
    deadline: SimInstant,
    id: u64,
}

impl Sleep {
    pub(crate) fn until(deadline: SimInstant) -> Self {
        Self { deadline, id: Run::with(Run::new_id) }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if Run::with(|run| run.now) >= self.deadline {
            return Poll::Ready(());
        }
        Run::with(|run| run.timers.insert((self.deadline, self.id), context.waker().clone()));
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        Run::if_any(|run| run.timers.remove(&(self.deadline, self.id)));
    }
}

/// Waits for a future, but not beyond a deadline.
#[derive(Debug)]
pub struct Timeout<F> {
    pub(crate) future: Pin<Box<F>>,
    pub(crate) limit: Sleep,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, ErrorKind>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.future.poll_unpin(context) {
            Poll::Ready(value) => Poll::Ready(Ok(value)),
            Poll::Pending => self.limit.poll_unpin(context).map(|()| Err(ErrorKind::TimedOut)),
        }
    }
}
