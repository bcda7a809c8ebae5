//! The run with real engines: production's channel engine plans, and each viewer has one of
//! production's relay engines. These carry every byte of the stream over a network in memory.
//!
//! ```text
//!  arrivals ──► audience ──► CellEngine ──► assignments ──► RelayEngine per viewer ──► figures
//!                                 ▲                                 │
//!                                 └──────────── reports ────────────┘
//! ```
//!
//! The audience consists of the same viewers as in the fluid run. During the past, nothing is
//! streamed: the simulator sends the planner the reports that the peers would send. At the end of
//! the past, each viewer gets its relay engine.
//!
//! Invariant: the same scenario and seed produce the same run, to the last byte.

mod figures;
mod paths;
mod peer_events;
mod peer_slots;
mod topology;

use std::collections::BTreeMap;

use espalier_orchestrator_core::standalone::{PeerSlot, TreeId};
use espalier_orchestrator_core::{Assignment, PeerId, Policy, TrackInfo, TrackName};
use espalier_peer_network::{Network, Origin, Planned, TARGET};

pub use figures::Relayed;

use super::arrivals::Arriving;
use super::audience::{Audience, tick_at};
use super::counts::Counts;
use super::event_queue::EventQueue;
use super::losses::MassEvents;
use super::network::NetworkModel;
use super::overlay::Trees as _;
use super::report::{Played, Report};
use super::samples::Samples;
use super::scenario::Scenario;
use super::stopwatch::{Moment, Spent, Stopwatch};
use espalier_peer_network::SimRng;
use figures::Figures;
use paths::Paths;
use peer_slots::PeerSlots;
use topology::Topology;

/// The longest time until a peer's message reaches the planner, in milliseconds.
const STEP: u32 = 10;
/// How long before the end of the past the origin starts to publish, in milliseconds.
const LEAD: u32 = 20_000;
/// Wire bytes per 1,000 payload bytes, as the relay engines' pacing assumes: production's default.
pub(crate) const OVERHEAD_PERMILLE: u32 = 1200;

/// A scheduled event.
#[derive(Debug, Clone, Copy)]
enum Event {
    /// The viewer disappears.
    Gone { slot: PeerSlot, serial: u32 },
    /// The node notices that the viewer's connection is lost.
    Noticed { slot: PeerSlot, serial: u32 },
    /// During the past: the viewer has applied its assignment.
    Settled { slot: PeerSlot, serial: u32 },
    /// A viewer switches its track.
    Retune,
    /// Part of the audience disappears.
    MassLoss,
}

/// A run of one scenario with real relay engines.
#[derive(Debug)]
pub(crate) struct RelayRun {
    scenario: Scenario,
    planned: Planned<Paths>,
    audience: Audience,
    arriving: Arriving,
    event_queue: EventQueue<Event>,
    peer_slots: PeerSlots,
    trees: Vec<(TreeId, TrackName)>,
    /// Whether the past is over and the viewers have their relay engines.
    live: bool,
    /// The latest assignment of each peer during the past.
    newest: BTreeMap<PeerId, Assignment>,
    /// The positions whose source has disappeared, and when it did.
    broken: BTreeMap<(PeerSlot, u8), u32>,
    stopwatch: Stopwatch,
    counts: Counts,
    samples: Samples,
    losses: MassEvents,
    figures: Figures,
    events: Vec<Event>,
    below: Vec<PeerSlot>,
    rng: SimRng,
    now: u32,
    measurement_start: u32,
    observing: Spent,
}

impl RelayRun {
    pub(crate) fn new(
        scenario: &Scenario,
        seed: u64,
        policy: Policy,
        tracks: Vec<TrackInfo>,
        check_every: Option<u64>,
    ) -> Self {
        let rng = SimRng::new(seed);
        let network_model = NetworkModel::new(&scenario.network, &scenario.nat);
        let mut audience = Audience::new(scenario, network_model.clone(), &rng);
        let past = scenario.past_seconds * 1000;
        let measurement_start = past + scenario.warm_seconds * 1000;
        let trees = scenario.trees().into_iter().map(|tree| {
            let track = &tracks[tree.track.0 as usize];
            (tree, track.name.clone())
        });
        let media = scenario.channel.tracks.iter().map(|track| {
            let bytes = track.rate_bps / 8 * TARGET.as_secs();
            (track.name.clone(), usize::try_from(bytes).unwrap_or(1))
        });
        let paths = Paths::new(network_model, &scenario.network);
        let mut network = Network::with_ways(Origin::of(media.collect(), false), paths);
        network.publishing = false;
        Self {
            trees: trees.collect(),
            planned: Planned::new(network, policy, tracks, check_every),
            arriving: Arriving::new(scenario, &mut audience, past, measurement_start, &rng),
            audience,
            event_queue: EventQueue::new(),
            peer_slots: PeerSlots::default(),
            live: false,
            newest: BTreeMap::new(),
            broken: BTreeMap::new(),
            stopwatch: Stopwatch::new(),
            counts: Counts::default(),
            samples: Samples::new(scenario, measurement_start),
            losses: MassEvents::new(scenario),
            figures: Figures::default(),
            events: Vec::new(),
            below: Vec::new(),
            rng: rng.stream("driver", 0),
            now: 0,
            measurement_start,
            observing: Spent::default(),
            scenario: scenario.clone(),
        }
    }

    /// Runs the scenario to the end and returns the report. Calls `progress` with the completed
    /// fraction.
    pub(crate) fn play(mut self, seed: u64, mut progress: impl FnMut(f64)) -> Report {
        let past = self.scenario.past_seconds * 1000;
        let end = self.measurement_start + self.scenario.seconds * 1000;
        self.schedule(past);
        self.run_until(past.saturating_sub(LEAD));
        self.planned.network.publishing = true;
        self.run_until(past);
        self.start_engines();
        let passed = |now| f64::from(now - past) / f64::from(end - past);
        while self.now < self.measurement_start {
            self.run_until((self.now + 1000).min(self.measurement_start));
            progress(passed(self.now));
        }
        self.stopwatch.reset();
        self.counts.restart();
        let network = &self.planned.network;
        self.figures.begin(&network.nodes, network.now);
        let started = Moment::now();
        while self.now < end {
            self.run_until(self.samples.next_at().min(end));
            self.observe();
            progress(passed(self.now));
        }
        let spent = started.spent().without(self.observing);
        self.report(seed, spent)
    }

    fn schedule(&mut self, past: u32) {
        if self.scenario.loss.is_some() {
            let at = self.losses.at(self.measurement_start);
            self.event_queue.add(at, Event::MassLoss);
        }
        if self.scenario.channel.switch_percent_per_minute > 0.0 {
            self.event_queue.add(past, Event::Retune);
        }
    }

    fn run_until(&mut self, end: u32) {
        let mut events = core::mem::take(&mut self.events);
        while self.now < end {
            let tick = tick_at(self.planned.next_tick(), self.now);
            let step = if self.live { self.now + STEP } else { end };
            let next = end.min(self.arriving.next_at()).min(tick).min(step);
            events.clear();
            let at = self.event_queue.take_next(next.max(self.now), &mut events);
            self.advance(at.unwrap_or(next));
            for event in &events {
                self.handle_event(*event);
            }
            while let Some(drawn) = self.arriving.pop(self.now, &mut self.audience) {
                self.join(drawn);
            }
            if tick <= self.now {
                self.tick();
            }
        }
        self.events = events;
    }

    /// Takes a sample of the trees, the audience and the engines' counters. The measured time
    /// excludes this.
    fn observe(&mut self) {
        let started = Moment::now();
        let topology = self.topology();
        let network = &self.planned.network;
        let viewers = network.nodes.iter().filter(|(id, _)| self.watches(**id));
        let totals = self.figures.totals(viewers, network.now);
        self.counts.stalls = Some(totals.stalls);
        let trees = self.tree_ids();
        let (audience, counts) = (&self.audience, &self.counts);
        self.samples.take(&topology, audience, &trees, self.now, counts);
        self.observing.add(started.spent());
    }

    fn topology(&self) -> Topology {
        let rows = self.planned.engine.topology();
        Topology::new(&rows, &self.peer_slots, &self.trees)
    }

    fn tree_ids(&self) -> Vec<TreeId> {
        self.trees.iter().map(|(tree, _)| *tree).collect()
    }

    fn report(mut self, seed: u64, spent: Spent) -> Report {
        let left: Vec<_> = self.peer_slots.all().collect();
        for (id, slot) in left {
            self.stop_engine(id, slot);
        }
        let topology = self.topology();
        let trees = self.tree_ids();
        let findings: Vec<_> =
            self.planned.findings.iter().map(|found| format!("{found:?}")).collect();
        let played = Played {
            scenario: &self.scenario,
            overlay: &topology,
            audience: &self.audience,
            trees: &trees,
            stopwatch: &self.stopwatch,
            counts: &self.counts,
            samples: &self.samples,
            mass: None,
            rebuilds: &[],
            findings: &findings,
            now: self.now,
            spent,
        };
        let mut report = Report::of(&played, "planner", seed);
        report.engine = "relay";
        let state = espalier_peer_network::mix(topology.state_hash()) ^ self.figures.hash();
        report.state_hash = format!("{state:016x}");
        report.averages.offload = self.figures.offload();
        report.relay = Some(self.figures.report(&mut report.latency));
        report
    }
}
