//! The CDN's load in scenarios that limit it.

use espalier_orchestrator_core::standalone::TreeId;
use serde::Serialize;

use super::audience::Audience;
use super::overlay::Trees;
use super::report::{Played, float, mean};

/// The CDN's load under a budget, in whole streams of the most expensive rendition.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct CdnBudget {
    /// The limit that the policy sets for the planner.
    pub budget: u32,
    /// The mean load.
    pub mean: f64,
    /// The maximum load.
    pub most: f64,
    /// The fraction of viewers that have a lower rendition than they want at the end.
    pub lowered: f64,
}

/// Returns the CDN's load in whole streams of the most expensive rendition.
pub(super) fn streams(overlay: &impl Trees, audience: &Audience, trees: &[TreeId]) -> f64 {
    let cost = |tree: &TreeId| f64::from(audience.costs_kbps[tree.track.0 as usize]);
    let stripes = trees.iter().map(|tree| tree.stripe).max().unwrap_or(0) + 1;
    let whole = trees.iter().map(cost).fold(1.0, f64::max) * f64::from(stripes);
    let fed = trees.iter().map(|tree| f64::from(overlay.root_count(*tree)) * cost(tree));
    fed.sum::<f64>() / whole
}

impl CdnBudget {
    pub(super) fn of<O: Trees>(run: &Played<'_, O>) -> Option<Self> {
        let budget = run.scenario.cdn_budget()?;
        let series = &run.samples.series;
        let most = series.iter().map(|sample| sample.cdn_streams);
        let living = run.audience.living(run.now);
        let gets = |slot, track: u8| {
            let mut trees = run.trees.iter();
            let own = trees.find(|tree| tree.track.0 == u32::from(track));
            own.is_some_and(|tree| run.overlay.source(slot, *tree).is_some())
        };
        let (mut all, mut lowered) = (0, 0);
        for (slot, viewer) in living {
            all += 1;
            lowered += u64::from(!gets(slot, viewer.track));
        }
        Some(Self {
            budget,
            mean: mean(series, |sample| sample.cdn_streams),
            most: most.fold(0.0, f64::max),
            lowered: float(lowered) / float(all.max(1)),
        })
    }
}
