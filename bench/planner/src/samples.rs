//! Takes samples during the measurement, each with the bounds for the audience of that moment.

use std::collections::VecDeque;

use espalier_orchestrator_core::NatClass;
use espalier_orchestrator_core::standalone::{PeerSlot, TreeId};
use serde::Serialize;

use super::audience::{Audience, Viewer, nat_index};
use super::bounds::{self, Hazards};
use super::cdn_budget;
use super::counts::Counts;
use super::overlay::Trees;
use super::report::float;
use super::scenario::Scenario;

/// One sample.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Sample {
    /// The time since the measurement began, in seconds.
    pub seconds: f64,
    /// The number of viewers.
    pub viewers: u32,
    /// The number of roots.
    pub roots: u32,
    /// The least possible number of roots.
    pub least_roots: u32,
    /// The CDN's load in whole streams of the most expensive rendition.
    pub cdn_streams: f64,
    /// The mean depth.
    pub mean_depth: f64,
    /// The least possible mean depth with this number of roots.
    pub least_mean_depth: f64,
    /// The maximum depth.
    pub max_depth: u32,
    /// The fraction of positions in trees that receive their data from other peers.
    pub offload: f64,
    /// The number of interruptions so far. With n stripes, the interruption of one stripe counts as
    /// 1 ÷ n.
    pub interruptions: f64,
}

/// Bounds that are evaluated for a part of the samples.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RareBounds {
    /// The least possible number of interruptions per viewer-hour.
    pub(crate) interruptions: f64,
    /// The least possible number of roots if every peer can serve every track.
    pub(crate) roots_with_helpers: f64,
}

/// The figures of a flash crowd.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Crowd {
    /// The maximum number of roots.
    pub peak_roots: u32,
    /// The maximum of the least possible number of roots. Only upload slots of peers whose set-up
    /// time is over count.
    pub least_peak_roots: u32,
    /// Seconds from the crowd's last arrival until there were at most twice the target number of
    /// roots; `None` if that did not happen.
    pub seconds_to_twice_the_target: Option<f64>,
}

/// Takes the samples and adds them up.
#[derive(Debug)]
pub(crate) struct Samples {
    measurement_start: u32,
    step: u32,
    next: u32,
    target: u32,
    stripes: u32,
    /// The number of samples between two evaluations of the hazards.
    hazards_every: usize,
    crowd_over: Option<u32>,
    setup: u32,
    /// New peers that cannot serve others yet: when their set-up time ends, their slot, their
    /// `turn`, and their upload slots.
    warming: VecDeque<(u32, PeerSlot, u32, u32)>,
    /// The time up to which `warming` has been processed. `warm_slots` are the upload slots of the
    /// peers whose set-up time is over.
    warmed: u32,
    warm_slots: u64,
    pub(crate) crowd: Option<Crowd>,
    pub(crate) rare_bounds: Vec<RareBounds>,
    pub(crate) series: Vec<Sample>,
}

impl Samples {
    pub(crate) fn new(scenario: &Scenario, measurement_start: u32) -> Self {
        let crowd = scenario.arrivals.flash;
        let step = match crowd {
            Some(_) => 100,
            None => (scenario.seconds * 1000 / 600).max(1000),
        };
        let samples = scenario.seconds * 1000 / step;
        Self {
            measurement_start,
            step,
            next: measurement_start + step,
            target: scenario.target_roots(),
            stripes: u32::from(scenario.channel.stripes),
            hazards_every: (samples as usize / 24).max(1),
            crowd_over: crowd
                .map(|flash| measurement_start + (flash.at_seconds + flash.over_seconds) * 1000),
            setup: scenario.network.setup_ms,
            warming: VecDeque::new(),
            warmed: 0,
            warm_slots: 0,
            crowd: crowd.map(|_| Crowd::default()),
            rare_bounds: Vec::new(),
            series: Vec::new(),
        }
    }

    pub(crate) fn next_at(&self) -> u32 {
        self.next
    }

    /// Records that a viewer with this number of upload slots has joined.
    pub(crate) fn viewer_joined(&mut self, slots: u32, slot: PeerSlot, viewer: &Viewer) {
        if self.crowd.is_some() && slots > 0 {
            let warm = viewer.joined_at.saturating_add(self.setup);
            self.warming.push_back((warm, slot, viewer.serial, slots));
        }
    }

    /// Records that a viewer with this number of upload slots has left.
    pub(crate) fn viewer_left(&mut self, slots: u32, viewer: &Viewer) {
        if self.crowd.is_some() && viewer.joined_at.saturating_add(self.setup) <= self.warmed {
            self.warm_slots -= u64::from(slots);
        }
    }

    /// Takes a sample and adds it to the sums.
    pub(crate) fn take(
        &mut self,
        overlay: &impl Trees,
        audience: &Audience,
        trees: &[TreeId],
        now: u32,
        counts: &Counts,
    ) {
        self.next = now + self.step;
        let sample = self.look(overlay, audience, trees, now, counts);
        self.watch_the_crowd(&sample, audience, now);
        if self.series.len().is_multiple_of(self.hazards_every) {
            self.look_at_hazards(&sample, audience, now);
        }
        self.series.push(sample);
    }

    /// Returns how long all viewers together have watched.
    pub(crate) fn viewer_hours(&self) -> f64 {
        let viewers = self.series.iter().map(|sample| f64::from(sample.viewers));
        viewers.sum::<f64>() * f64::from(self.step) / 3_600_000.0
    }

    fn look(
        &mut self,
        overlay: &impl Trees,
        audience: &Audience,
        trees: &[TreeId],
        now: u32,
        counts: &Counts,
    ) -> Sample {
        let mut sample = Sample {
            seconds: f64::from(now - self.measurement_start) / 1000.0,
            viewers: audience.viewers_here,
            interruptions: float(counts.interruptions) / f64::from(self.stripes),
            cdn_streams: cdn_budget::streams(overlay, audience, trees),
            ..Sample::default()
        };
        let (mut depth, mut least_depth, mut members) = (0.0, 0.0, 0.0);
        for tree in trees {
            let track = tree.track.0 as usize;
            let capacities = &audience.capacities[track];
            let viewers: u32 = capacities.iter().sum();
            let roots = overlay.root_count(*tree);
            sample.roots += roots;
            // In one stripe, a peer has at most as many children as it has upload slots for all
            // stripes. A peer without UDP is always a root without children.
            let cut_off = match audience.capacities.len() {
                1 => audience.by_nat[nat_index(NatClass::NoUdp)].0,
                _ => 0,
            };
            let (others, above) = (viewers - cut_off, roots.saturating_sub(cut_off).max(1));
            let bound = bounds::depths(others, above, capacities);
            least_depth += bound.mean * f64::from(others) + f64::from(cut_off);
            if tree.stripe == 0 {
                let slots = bounds::slots(capacities);
                let target = self.target * self.stripes;
                sample.least_roots += bounds::roots(viewers * self.stripes, slots, target);
            }
            let levels = overlay.levels(*tree);
            for (depth_of, count) in (0_u32..).zip(&levels) {
                depth += f64::from(depth_of) * f64::from(*count);
                members += f64::from(*count);
                if *count > 0 {
                    sample.max_depth = sample.max_depth.max(depth_of);
                }
            }
        }
        if audience.capacities.len() == 1 {
            let nats = audience.by_nat.map(|(viewers, slots)| (viewers * self.stripes, slots));
            let target = self.target * self.stripes;
            let strict = audience.network_model().classes_hold();
            let least = bounds::roots_behind_nats(&nats, strict, target);
            sample.least_roots = sample.least_roots.max(least);
        }
        sample.mean_depth = depth / f64::max(members, 1.0);
        sample.least_mean_depth = least_depth / f64::from((sample.viewers * self.stripes).max(1));
        sample.offload = float(counts.fed) / f64::max(float(counts.places), 1.0);
        sample
    }

    fn watch_the_crowd(&mut self, sample: &Sample, audience: &Audience, now: u32) {
        let Some(crowd) = &mut self.crowd else { return };
        while let Some((warm, slot, serial, slots)) = self.warming.front().copied() {
            if warm > now {
                break;
            }
            self.warming.pop_front();
            let viewer = audience.viewer(slot);
            if viewer.occupied && viewer.serial == serial {
                self.warm_slots += u64::from(slots);
            }
        }
        self.warmed = now;
        let (target, places) = (self.target * self.stripes, sample.viewers * self.stripes);
        let least = bounds::roots(places, self.warm_slots, target);
        crowd.peak_roots = crowd.peak_roots.max(sample.roots);
        crowd.least_peak_roots = crowd.least_peak_roots.max(least);
        let over = self.crowd_over.filter(|over| now >= *over);
        if let Some(over) = over
            && sample.roots <= 2 * target
            && crowd.seconds_to_twice_the_target.is_none()
        {
            crowd.seconds_to_twice_the_target = Some(f64::from(now - over) / 1000.0);
        }
    }

    /// Adds up the bounds on interruptions, and the bound on roots for the case that every peer can
    /// serve every track.
    fn look_at_hazards(&mut self, sample: &Sample, audience: &Audience, now: u32) {
        let mut hazards = Hazards::new();
        let mut uplinks = 0.0;
        for (_, viewer) in audience.living(now) {
            let capacity = audience.capacity(viewer);
            if capacity > 0 {
                let age = f64::from(now - viewer.joined_at) / 1000.0;
                let hazard = audience.session_of(viewer.group).hazard(age);
                // A new peer cannot serve others yet, however low its hazard is.
                let serves = now - viewer.joined_at >= self.setup;
                hazards.add(hazard, if serves { capacity } else { 0 });
                uplinks += f64::from(viewer.uplink_kbps);
            }
        }
        let (mut demand, mut dearest) = (0.0, 1.0);
        for (capacities, cost) in audience.capacities.iter().zip(&audience.costs_kbps) {
            let viewers: u32 = capacities.iter().sum();
            demand += f64::from(viewers * self.stripes) * f64::from(*cost);
            dearest = f64::max(dearest, f64::from(*cost));
        }
        let roots = sample.roots / self.stripes;
        let depths = bounds::depths(sample.viewers, roots, &audience.all_capacities());
        let places = sample.viewers * self.stripes;
        let a_second =
            hazards.parents(places, sample.roots) + hazards.above(sample.viewers, &depths);
        let trees = u32::try_from(audience.costs_kbps.len()).unwrap_or(1);
        let missing = ((demand - uplinks) / dearest).ceil();
        self.rare_bounds.push(RareBounds {
            interruptions: 3600.0 * a_second,
            roots_with_helpers: missing.max(f64::from(self.target * self.stripes * trees)),
        });
    }
}
