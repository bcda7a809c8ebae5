//! Random audiences, and what their pages would tell the records. They test forecasts.

use std::ops::Range;
use std::time::Duration;

use super::people::draw_visits;
use super::scenes::{Scene, scenes};
use crate::rng::SimRng;

/// What a page knows of a visit.
#[derive(Debug, Clone)]
pub struct RecordedVisit {
    /// Its beginning and its end.
    pub time: Range<Duration>,
    /// The stream's rate.
    pub stream_bps: u64,
    /// The line's download rate.
    pub download_bps: u64,
    /// Whether the viewer refuses to take part.
    pub refuses: bool,
    /// Whether the device is a telephone.
    pub is_telephone: bool,
}

impl Scene {
    /// Returns `thousand` or `half-refuse` with few viewers, another stream and other visits.
    #[must_use]
    pub fn random(seed: u64) -> Self {
        let mut rng = SimRng::new(seed).stream("scene", 0);
        let name = if rng.chance(300) { "half-refuse" } else { "thousand" };
        let like = scenes()
            .into_iter()
            .find(|scene| scene.name == name)
            .expect("invariant: the scene exists");
        let homes = usize::try_from(rng.range(12, 40)).unwrap_or(0);
        Self {
            homes,
            stream_kbit: rng.range(2_000, 6_000),
            stay: 45 << rng.below(5),
            seconds: 180,
            arrival: 30,
            ..like
        }
    }

    /// Returns the visits of a run.
    #[must_use]
    pub fn visits(&self, seed: u64) -> Vec<RecordedVisit> {
        let visits = draw_visits(self, &SimRng::new(seed)).into_values();
        let recorded = visits.map(|visit| RecordedVisit {
            time: visit.start..visit.end,
            stream_bps: self.stream_kbit * 1_000,
            download_bps: visit.line.down_bps,
            refuses: visit.refuses,
            is_telephone: visit.is_telephone,
        });
        recorded.collect()
    }
}
