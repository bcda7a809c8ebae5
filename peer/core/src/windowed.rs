//! Remembers the best of the values that were noted lately.
//!
//! It keeps one value for the current window and one for the window before. So a value counts for
//! one to two windows, and nothing is stored for each of them.

use core::time::Duration;

/// The best value of the current and the previous window.
#[derive(Debug, Clone)]
pub(crate) struct Windowed<T> {
    length: Duration,
    since: Duration,
    current: Option<T>,
    previous: Option<T>,
}

impl<T: Copy> Windowed<T> {
    pub(crate) fn new(length: Duration) -> Self {
        Self { length, since: Duration::ZERO, current: None, previous: None }
    }

    /// Notes a value. `better` returns the better one of two.
    pub(crate) fn note(&mut self, value: T, now: Duration, better: impl Fn(T, T) -> T) {
        if now >= self.since + self.length {
            let is_recent = now < self.since + self.length * 2;
            self.previous = self.current.take().filter(|_| is_recent);
            self.since = now;
        }
        self.current = Some(self.current.map_or(value, |known| better(known, value)));
    }

    /// Returns the best value that still counts.
    pub(crate) fn best(&self, better: impl Fn(T, T) -> T) -> Option<T> {
        match (self.current, self.previous) {
            (Some(one), Some(other)) => Some(better(one, other)),
            (one, other) => one.or(other),
        }
    }
}
