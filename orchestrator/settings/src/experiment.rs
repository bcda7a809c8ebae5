//! An experiment's settings, and the draw that every node derives from them.

use espalier_proto::v1;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use crate::times::{DAY, MINUTE, timestamp};

/// An experiment. A channel's settings store it in this form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Experiment {
    /// When it started. This also identifies it, and is the seed of its draw.
    pub start_ms: i64,
    /// When it ended.
    pub end_ms: Option<i64>,
    /// The percentage that is drawn for the trees.
    pub share_percent: u32,
    /// The length of the periods, if they are drawn instead of viewers.
    pub period_ms: Option<i64>,
    /// Whether to turn the trees off if they are worse.
    pub stop_if_worse: bool,
    /// Whether that has happened.
    pub trees_off: bool,
}

/// The group of a viewer at some time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Draw {
    /// Whether the viewer is in the trees.
    pub tree: bool,
    /// The beginning of the period, if periods are drawn.
    pub period: Option<i64>,
}

impl Experiment {
    /// Creates an experiment that starts now.
    ///
    /// # Errors
    /// The name of a wrong field, and what is wrong with it.
    pub fn start(wanted: &v1::Experiment, now: i64) -> Result<Self, (&'static str, &'static str)> {
        if !(1..=99).contains(&wanted.share_percent) {
            return Err(("experiment.share_percent", "must be from 1 to 99"));
        }
        let period_ms = wanted.period.map(|period| period.seconds.saturating_mul(1000));
        if period_ms.is_some_and(|period| !(5 * MINUTE..=7 * DAY).contains(&period)) {
            return Err(("experiment.period", "must be from 5 minutes to 7 days"));
        }
        Ok(Self {
            start_ms: now,
            end_ms: None,
            share_percent: wanted.share_percent,
            period_ms,
            stop_if_worse: wanted.stop_if_worse,
            trees_off: false,
        })
    }

    /// Returns whether a viewer is drawn to play from the CDN alone at this time.
    pub fn excludes(&self, viewer: u64, now: i64) -> bool {
        self.draw(viewer, now).is_some_and(|draw| !draw.tree)
    }

    /// Returns when the next period begins.
    pub fn next_period(&self, now: i64) -> Option<i64> {
        let length = self.period_ms.filter(|_| self.end_ms.is_none())?;
        Some(now + length - (now - self.start_ms).rem_euclid(length))
    }

    /// Returns the viewer's group, unless it is not the same one for the whole time.
    pub fn draw_between(&self, viewer: u64, start: i64, end: i64) -> Option<Draw> {
        self.draw(viewer, start).filter(|draw| Some(*draw) == self.draw(viewer, end))
    }

    /// Returns the viewer's group, or `None` outside the experiment.
    pub fn draw(&self, viewer: u64, time: i64) -> Option<Draw> {
        if time < self.start_ms || self.end_ms.is_some_and(|end| time > end) {
            return None;
        }
        let period = self.period_ms.map(|length| time - (time - self.start_ms) % length);
        let unit = period.map_or(viewer, |period| period as u64);
        let hash = XxHash3_64::oneshot_with_seed(self.start_ms as u64, &unit.to_be_bytes());
        let tree = hash % 100 < u64::from(self.share_percent);
        Some(Draw { tree, period })
    }
}

impl From<&Experiment> for v1::Experiment {
    fn from(experiment: &Experiment) -> Self {
        let duration = |ms: i64| prost_types::Duration { seconds: ms / 1000, nanos: 0 };
        Self {
            share_percent: experiment.share_percent,
            period: experiment.period_ms.map(duration),
            stop_if_worse: experiment.stop_if_worse,
            start_time: Some(timestamp(experiment.start_ms)),
            end_time: experiment.end_ms.map(timestamp),
            trees_off: experiment.trees_off,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn started(share_percent: u32, period_seconds: Option<i64>, now: i64) -> Option<Experiment> {
        let period = period_seconds.map(|seconds| prost_types::Duration { seconds, nanos: 0 });
        let wanted = v1::Experiment { share_percent, period, ..Default::default() };
        Experiment::start(&wanted, now).ok()
    }

    #[test]
    fn shares_and_periods_have_limits() {
        for (share, period, is_valid) in [
            (0, None, false),
            (100, None, false),
            (50, Some(299), false),
            (50, Some(i64::MAX), false),
            (1, Some(300), true),
        ] {
            assert_eq!(started(share, period, 0).is_some(), is_valid, "{share} {period:?}");
        }
    }

    #[test]
    fn a_viewer_keeps_its_group_and_the_next_experiment_draws_again() {
        let [first, second] = [1000, 2000].map(|now| started(30, None, now).unwrap());
        let count = |has: &dyn Fn(u64) -> bool| (0..10_000).filter(|viewer| has(*viewer)).count();
        assert!((6850..7150).contains(&count(&|viewer| first.excludes(viewer, 5000))));
        assert_eq!(count(&|viewer| first.excludes(viewer, 5000) != first.excludes(viewer, DAY)), 0);
        assert!((4700..5100).contains(&count(
            &|viewer| first.excludes(viewer, DAY) && second.excludes(viewer, DAY)
        )));
        let ended = Experiment { end_ms: Some(4000), ..first };
        assert_eq!(count(&|viewer| ended.excludes(viewer, 5000) || ended.excludes(viewer, 999)), 0);
    }

    #[test]
    fn a_period_applies_to_all_and_a_row_across_its_end_has_no_group() {
        let experiment = started(50, Some(600), 1000).unwrap();
        let periods = (0..1000).map(|index| 1000 + index * 10 * MINUTE);
        assert!(
            periods.clone().all(|at| experiment.draw(1, at) == experiment.draw(2, at + MINUTE))
        );
        assert!((450..550).contains(&periods.filter(|at| experiment.excludes(1, *at)).count()));
        assert_eq!(experiment.next_period(2000), Some(601_000));
        assert!(experiment.draw_between(1, 540_000, 600_000).is_some());
        assert!(experiment.draw_between(1, 560_000, 620_000).is_none());
    }
}
