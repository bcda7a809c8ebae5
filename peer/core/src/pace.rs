//! Learns how fast a neighbour delivers the chunks that it owes.

use core::time::Duration;

use crate::liveness::SILENT_AFTER;

/// The time per chunk that is assumed for an untried neighbour. It corresponds to 5 Mbit/s.
const UNTRIED: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Pace {
    /// The smoothed time between two chunks.
    pub(crate) interval: Duration,
    /// Since when this peer has waited for the next chunk; `None` if the neighbour owes none.
    since: Option<Duration>,
    /// How long this peer has waited in vain since the last chunk.
    pub(crate) wasted: Duration,
    /// When the last fragment arrived.
    pub(crate) data_at: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self { interval: UNTRIED, since: None, wasted: Duration::ZERO, data_at: Duration::ZERO }
    }
}

impl Pace {
    /// Records a fragment. The wait for a parent's first one shows the depth of the tree, not its pace.
    pub(crate) fn on_data(&mut self, is_parent: bool, now: Duration) {
        let is_first = is_parent && self.since > Some(self.data_at);
        self.since = self.since.max(is_first.then(|| now.saturating_sub(self.interval / 2)));
        self.data_at = now;
    }

    pub(crate) fn on_chunk(&mut self, now: Duration) {
        self.wasted = Duration::ZERO;
        if let Some(since) = self.since.replace(now) {
            self.add(now - since);
        }
    }

    /// Records whether the neighbour owes chunks.
    pub(crate) fn set_owing(&mut self, owes: bool, now: Duration) {
        if owes {
            self.since.get_or_insert(now);
        } else if let Some(since) = self.since.take() {
            self.wasted += (now - since).saturating_sub(self.interval);
        }
    }

    pub(crate) fn is_owing(&self) -> bool {
        self.since.is_some()
    }

    /// Lets a bad estimate of an idle neighbour fade, so that it is tried again.
    pub(crate) fn forgive(&mut self) {
        self.wasted /= 2;
        if self.since.is_none() && self.interval > UNTRIED {
            self.add(UNTRIED);
        }
    }

    /// Returns how long this peer has waited without any data.
    pub(crate) fn silence(&self, now: Duration) -> Duration {
        self.since.map_or(Duration::ZERO, |since| now - since.max(self.data_at))
    }

    fn add(&mut self, sample: Duration) {
        self.interval = (self.interval * 3 + sample.min(SILENT_AFTER)) / 4;
    }
}
