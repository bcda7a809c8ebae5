//! The history of a channel's audience, in bounded memory.

use core::time::Duration;

use crate::cell::audience::Audience;
use crate::cell::census::{PlayerStates, Quartiles};

/// The number of samples at which the history is thinned out.
const MAX: u32 = 720;

/// The audience at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sample {
    /// The time of the sample.
    pub at: Duration,
    /// The totals of the audience.
    pub audience: Audience,
    /// The number of peers in each state.
    pub states: PlayerStates,
    /// The time that peers took to join.
    pub join_ms: Option<Quartiles>,
    /// How far the viewers are behind the end of the newest media that their peers know.
    pub latency_ms: Option<Quartiles>,
}

/// Consecutive samples with equal content, stored once. An audience that does not change takes no
/// more memory.
#[derive(Debug, Clone)]
struct Run {
    first: Sample,
    /// The time of the last sample.
    last_at: Duration,
    length: u32,
}

impl Run {
    fn has(&self, sample: &Sample) -> bool {
        let at = self.first.at;
        self.first == Sample { at, ..*sample }
    }

    /// Returns its samples, spaced evenly from the first to the last.
    fn samples(&self) -> impl Iterator<Item = Sample> + '_ {
        let steps = self.length.saturating_sub(1).max(1);
        let span = self.last_at.saturating_sub(self.first.at);
        (0..self.length)
            .map(move |number| Sample { at: self.first.at + span * number / steps, ..self.first })
    }
}

/// Samples at equal intervals. When there are too many, every second sample is dropped and the
/// interval doubles, so that the samples always reach back to the start.
#[derive(Debug, Clone)]
pub struct History {
    runs: Vec<Run>,
    kept: u32,
    /// One of this many recorded samples is kept.
    stride: u64,
    /// The number of samples that were recorded.
    recorded: u64,
    peak_peers: u32,
}

impl Default for History {
    fn default() -> Self {
        Self { runs: Vec::new(), kept: 0, stride: 1, recorded: 0, peak_peers: 0 }
    }
}

impl History {
    /// The interval at which the caller records samples.
    pub const INTERVAL: Duration = Duration::from_secs(5);

    /// Records the next sample.
    pub fn record(&mut self, sample: Sample) {
        self.peak_peers = self.peak_peers.max(sample.audience.peers);
        self.recorded += 1;
        if !self.recorded.is_multiple_of(self.stride) {
            return;
        }
        self.push(sample);
        if self.kept == MAX {
            self.stride *= 2;
            // Keep the samples that the new stride would have kept.
            let old = std::mem::take(&mut self.runs);
            self.kept = 0;
            let samples = old.iter().flat_map(Run::samples);
            samples.skip(1).step_by(2).for_each(|it| self.push(it));
        }
    }

    fn push(&mut self, sample: Sample) {
        self.kept += 1;
        match self.runs.last_mut() {
            Some(run) if run.has(&sample) => {
                run.last_at = sample.at;
                run.length += 1;
            }
            _ => self.runs.push(Run { last_at: sample.at, length: 1, first: sample }),
        }
    }

    /// Returns the samples that are kept, oldest first.
    pub fn samples(&self) -> impl Iterator<Item = Sample> + '_ {
        self.runs.iter().flat_map(Run::samples)
    }

    /// Returns the highest number of peers in any recorded sample.
    pub fn peak_peers(&self) -> u32 {
        self.peak_peers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(seconds: u64, peers: u32) -> Sample {
        Sample {
            at: Duration::from_secs(seconds),
            audience: Audience { peers, ..Audience::default() },
            ..Sample::default()
        }
    }

    #[test]
    fn a_long_history_is_thinned_evenly_and_remembers_its_peak() {
        let mut history = History::default();
        for number in 1..=10_000_u64 {
            let peers = if number == 501 { 9_000 } else { 3 };
            history.record(sample(5 * number, peers));
            assert!(history.samples().count() < MAX as usize);
        }
        assert_eq!(history.peak_peers(), 9_000);
        let times: Vec<u64> = history.samples().map(|it| it.at.as_secs()).collect();
        let gap = 5 * 16;
        let expected: Vec<u64> = (1..=10_000 / 16).map(|number| gap * number).collect();
        assert_eq!(times, expected);
    }

    #[test]
    fn an_audience_that_does_not_change_is_kept_once() {
        let mut history = History::default();
        let peers = |number: u64| if number > 600 { 7 } else { 0 };
        for number in 1..=700 {
            history.record(sample(5 * number, peers(number)));
        }
        assert_eq!(history.runs.len(), 2);
        let all: Vec<Sample> = history.samples().collect();
        let expected: Vec<Sample> = (1..=700).map(|it| sample(5 * it, peers(it))).collect();
        assert_eq!(all, expected);
    }
}
