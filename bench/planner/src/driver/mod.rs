//! Drives a run: viewers join and leave on virtual time, and the planner receives
//! these events.
//!
//! ```text
//!  past          the initial audience joins, each viewer at its own time, and nobody leaves
//!  warm-up       viewers join and leave
//!  measurement   the same
//! ```
//!
//! At the end of the past, the viewers' ages are therefore those of the steady state. Viewers leave
//! without notice: they fall silent, and the planner learns of it after the detection time.
//!
//! Invariant: the same scenario and seed produce the same planner calls at the same times.

mod edges;
mod mass;
mod peer_events;
mod watch;

use std::time::Duration;

use espalier_orchestrator_core::standalone::{EdgeChange, PeerSlot, SourceSlot, TreeId};

use crate::arrivals::Arriving;
use crate::audience::{Audience, CDN, NEVER, tick_at};
use crate::counts::Counts;
use crate::event_queue::EventQueue;
use crate::losses::MassEvents;
use crate::network::NetworkModel;
use crate::overlay::{Overlay, Replay};
use crate::report::Played;
use crate::run::PlannerRun;
use crate::samples::Samples;
use crate::scenario::Scenario;
use crate::stopwatch::{Kind, Stopwatch};
use espalier_peer_network::SimRng;

/// A scheduled event.
#[derive(Debug, Clone, Copy)]
enum Event {
    /// The planner learns that the peer has left.
    Gone { slot: PeerSlot, serial: u32 },
    /// The first byte from the peer's new source is due.
    Due { slot: PeerSlot, tree: u8, token: u32 },
    /// A viewer switches its track.
    Retune,
    /// Part of the audience disappears.
    MassLoss,
    /// The planner learns of this loss.
    MassEventNoticed,
}

/// A child whose source fell silent, with the standby that takes over.
#[derive(Debug, Clone, Copy)]
struct Orphan {
    slot: PeerSlot,
    tree: u8,
    standby: Option<SourceSlot>,
}

/// A run of one scenario.
#[derive(Debug)]
pub(crate) struct Driver<O> {
    scenario: Scenario,
    overlay: O,
    audience: Audience,
    trees: Vec<TreeId>,
    stopwatch: Stopwatch,
    counts: Counts,
    samples: Samples,
    losses: MassEvents,
    event_queue: EventQueue<Event>,
    arriving: Arriving,
    changes: Vec<EdgeChange>,
    orphans: Vec<Orphan>,
    below: Vec<PeerSlot>,
    events: Vec<Event>,
    now: u32,
    /// When the measurement begins, in milliseconds.
    measurement_start: u32,
    tick_at: u32,
    rng: SimRng,
    /// The number of events between two checks of the planner's invariants.
    check_every: Option<u64>,
    /// Whether the planner is rebuilt from its snapshot during the run and compared.
    replays: bool,
    rebuilds: Vec<Replay>,
    findings: Vec<String>,
}

impl<O: Overlay> Driver<O> {
    pub(crate) fn new(run: &PlannerRun, overlay: O) -> Self {
        let scenario = &run.scenario;
        let rng = SimRng::new(run.seed);
        let network_model = NetworkModel::new(&scenario.network, &scenario.nat);
        let mut audience = Audience::new(scenario, network_model, &rng);
        let trees = scenario.trees();
        let past = scenario.past_seconds * 1000;
        let measurement_start = past + scenario.warm_seconds * 1000;
        let arriving = Arriving::new(scenario, &mut audience, past, measurement_start, &rng);
        Self {
            samples: Samples::new(scenario, measurement_start),
            losses: MassEvents::new(scenario),
            scenario: scenario.clone(),
            overlay,
            audience,
            trees,
            stopwatch: Stopwatch::new(),
            counts: Counts::default(),
            event_queue: EventQueue::new(),
            arriving,
            changes: Vec::new(),
            orphans: Vec::new(),
            below: Vec::new(),
            events: Vec::new(),
            now: 0,
            measurement_start,
            tick_at: NEVER,
            rng: rng.stream("driver", 0),
            check_every: run.check_every,
            replays: run.replay_from_snapshot,
            rebuilds: Vec::new(),
            findings: Vec::new(),
        }
    }

    /// Runs the scenario to the end. Calls `progress` with the completed fraction.
    pub(crate) fn play(&mut self, mut progress: impl FnMut(f64)) {
        let end = self.measurement_start + self.scenario.seconds * 1000;
        self.schedule();
        let step = ((end - self.scenario.past_seconds * 1000) / 400).max(1);
        let mut pause = self.arriving.begins().min(self.scenario.past_seconds * 1000);
        while pause < self.measurement_start {
            pause = (pause + step * 4).min(self.measurement_start);
            self.run_until(pause);
            progress(f64::from(pause) / f64::from(end) * 0.5);
        }
        self.stopwatch = Stopwatch::new();
        self.counts.restart();
        while self.now < end {
            let pause = self.samples.next_at().min(end);
            self.run_until(pause);
            self.observe();
            let passed =
                f64::from(pause - self.measurement_start) / f64::from(end - self.measurement_start);
            self.replay(passed);
            progress(0.5 + passed / 2.0);
        }
        self.check();
    }

    /// Returns the data for the report.
    pub(crate) fn played(&self) -> Played<'_, O> {
        Played {
            scenario: &self.scenario,
            overlay: &self.overlay,
            audience: &self.audience,
            trees: &self.trees,
            stopwatch: &self.stopwatch,
            counts: &self.counts,
            samples: &self.samples,
            mass: self.losses.mass.as_ref(),
            rebuilds: &self.rebuilds,
            findings: &self.findings,
            now: self.now,
        }
    }

    fn schedule(&mut self) {
        if self.scenario.loss.is_some() {
            let at = self.losses.at(self.measurement_start);
            self.event_queue.add(at, Event::MassLoss);
        }
        if self.scenario.channel.switch_percent_per_minute > 0.0 {
            self.event_queue.add(self.scenario.past_seconds * 1000, Event::Retune);
        }
    }

    /// Passes an event to the planner.
    fn ask<T>(&mut self, kind: Kind, event: impl FnOnce(&mut O, Duration) -> T) -> T {
        let (overlay, now) = (&mut self.overlay, millis(self.now));
        let answer = self.stopwatch.measure(kind, || event(overlay, now));
        self.counts.events += 1;
        answer
    }

    fn run_until(&mut self, end: u32) {
        let mut events = core::mem::take(&mut self.events);
        loop {
            let next = end.min(self.arriving.next_at()).min(self.tick_at);
            events.clear();
            if let Some(at) = self.event_queue.take_next(next, &mut events) {
                self.now = self.now.max(at);
                for event in &events {
                    self.handle_event(*event);
                }
            } else {
                self.now = self.now.max(next);
                if self.arriving.next_at() <= self.now {
                    while let Some(drawn) = self.arriving.pop(self.now, &mut self.audience) {
                        self.join(drawn);
                    }
                } else if self.tick_at <= self.now {
                    self.tick();
                } else if self.now >= end {
                    break;
                }
            }
            self.tick_at = tick_at(self.overlay.next_timeout(), self.now);
        }
        self.events = events;
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Gone { slot, serial } => self.handle_departure(slot, serial),
            Event::Due { slot, tree, token } => self.arrive(slot, tree, token),
            Event::Retune => self.retune_one(),
            Event::MassLoss => self.lose(),
            Event::MassEventNoticed => self.handle_mass_event(),
        }
        self.check_now_and_then();
    }
}

pub(crate) fn millis(at: u32) -> Duration {
    Duration::from_millis(u64::from(at))
}
