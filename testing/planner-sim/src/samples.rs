//! Takes samples during the measurement, each with the bounds for the audience of that moment.

use espalier_orchestrator_core::NatClass;
use serde::Serialize;

use super::audience::{Viewer, nat_index};
use super::bounds;
use super::driver::Driver;

/// One sample. [`Averages`](crate::Averages) describes its figures.
#[derive(Debug, Default)]
pub(crate) struct Sample {
    /// The time since the measurement began.
    at_ms: u32,
    pub(crate) viewers: u32,
    pub(crate) roots: u32,
    pub(crate) least_roots: u32,
    /// The least possible number of roots if only peers whose set-up time is over can serve.
    least_roots_now: u32,
    pub(crate) mean_depth: f64,
    pub(crate) least_mean_depth: f64,
    pub(crate) offload: f64,
    /// Only some samples have this bound, because it is expensive.
    pub(crate) least_interruptions: Option<f64>,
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

impl Driver {
    /// Returns the time between two samples, in milliseconds.
    pub(crate) fn sample_interval(&self) -> u32 {
        match self.scenario.arrivals.flash {
            Some(_) => 100,
            None => (self.scenario.seconds * 1000 / 600).max(1000),
        }
    }

    /// Takes a sample of the trees and the audience.
    pub(crate) fn sample(&self) -> Sample {
        let audience = &self.audience;
        let viewers = self.audience.viewers_here;
        let ready = audience.known().filter(|viewer| self.is_ready(viewer));
        let ready_slots = ready.map(|viewer| u64::from(audience.capacity(viewer))).sum();
        let places = || audience.places.iter().filter(|place| place.source.is_some());
        let mut sample = Sample {
            at_ms: self.now - self.measurement_start,
            viewers,
            least_roots: (0..self.scenario.channel.tracks.len())
                .map(|track| self.least_roots(track))
                .sum(),
            least_roots_now: bounds::roots(viewers * self.stripes(), ready_slots, self.target()),
            offload: places().filter(|place| place.fed).count() as f64
                / places().count().max(1) as f64,
            ..Sample::default()
        };
        let mut depths = 0.0;
        let mut least_depths = 0.0;
        let mut members = 0;
        for tree in &self.trees {
            let roots = self.cells.planners().map(|planner| planner.root_count(*tree)).sum();
            sample.roots += roots;
            least_depths += self.least_depths(tree.track.0 as usize, roots);
            for (depth, count) in
                self.cells.planners().flat_map(|planner| (0..).zip(planner.levels(*tree)))
            {
                depths += f64::from(depth * count);
                members += count;
            }
        }
        sample.mean_depth = depths / f64::from(members.max(1));
        sample.least_mean_depth = least_depths / f64::from((viewers * self.stripes()).max(1));
        let all_samples = self.scenario.seconds * 1000 / self.sample_interval();
        if self.samples.len().is_multiple_of((all_samples as usize / 24).max(1)) {
            sample.least_interruptions = Some(self.least_interruptions(sample.roots));
        }
        sample
    }

    /// Returns the figures of the flash crowd, if there was one.
    pub(crate) fn crowd(&self) -> Option<Crowd> {
        let flash = self.scenario.arrivals.flash?;
        let over = (flash.at_seconds + flash.over_seconds) * 1000;
        let settled = self
            .samples
            .iter()
            .find(|sample| sample.at_ms >= over && sample.roots <= 2 * self.target());
        Some(Crowd {
            peak_roots: self.samples.iter().map(|sample| sample.roots).max()?,
            least_peak_roots: self.samples.iter().map(|sample| sample.least_roots_now).max()?,
            seconds_to_twice_the_target: settled
                .map(|sample| f64::from(sample.at_ms - over) / 1000.0),
        })
    }

    fn least_roots(&self, track: usize) -> u32 {
        let mut classes = [(0, 0); 4];
        for viewer in self.audience.known().filter(|viewer| viewer.track == track) {
            let (places, slots) = &mut classes[nat_index(viewer.location.nat)];
            *places += self.stripes();
            *slots += u64::from(self.audience.capacity(viewer));
        }
        bounds::roots_behind_nats(&classes, self.scenario.nat.opened_permille == 0, self.target())
    }

    /// Returns the least possible sum of the depths in one tree of a track.
    fn least_depths(&self, track: usize, roots: u32) -> f64 {
        // In one stripe, a peer has at most as many children as it has upload slots for all
        // stripes. A peer without UDP is always a root without children.
        let viewers = self.audience.known().filter(|viewer| viewer.track == track);
        let (cut_off, others): (Vec<&Viewer>, _) =
            viewers.partition(|viewer| viewer.location.nat == NatClass::NoUdp);
        let roots = roots.saturating_sub(cut_off.len().try_into().unwrap_or(u32::MAX)).max(1);
        let bound =
            bounds::depths(roots, others.iter().map(|viewer| self.audience.capacity(viewer)));
        bound.mean * others.len() as f64 + cut_off.len() as f64
    }

    /// Returns the least possible number of interruptions per viewer-hour.
    fn least_interruptions(&self, roots: u32) -> f64 {
        let audience = &self.audience;
        let viewers = self.audience.viewers_here;
        let mut hazards = Vec::new();
        // A new peer cannot serve others yet, however low its hazard is.
        for (_, viewer) in audience.living(self.now).filter(|(_, viewer)| self.is_ready(viewer)) {
            let age = f64::from(self.now - viewer.joined_at) / 1000.0;
            let session = self.scenario.groups[viewer.group].session.as_ref();
            let hazard = session.map_or(0.0, |session| session.hazard(age));
            hazards.extend((0..audience.capacity(viewer)).map(|_| hazard));
        }
        let capacities = audience.known().map(|viewer| audience.capacity(viewer));
        let depths = bounds::depths(roots / self.stripes(), capacities);
        3600.0 * bounds::interruptions(hazards, viewers, viewers * self.stripes(), roots, &depths)
    }

    fn is_ready(&self, viewer: &Viewer) -> bool {
        self.now - viewer.joined_at >= self.scenario.setup_ms
    }

    fn stripes(&self) -> u32 {
        self.scenario.channel.stripes.into()
    }

    /// Returns the target number of roots for all stripes of a track.
    fn target(&self) -> u32 {
        self.scenario.target_roots() * self.stripes()
    }
}
