//! Runs a scene.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use espalier_media::SegmentRates;
use espalier_orchestrator_core::origin::{OriginEngine, Terms};
use espalier_orchestrator_core::{CellEvent, Policy, PolicyDraft, TrackIndex, TrackInfo};

use super::figures::Figures;
use super::hardware::{COMPUTER, FRAME, PHONE};
use super::people::{Visit, draw_visits, most_fed};
use super::scenes::{Ingredient, Scene, bps};
use super::viewer::{Arrival, Viewer};
use super::whole;
use crate::action::Action;
use crate::cdn::CdnFault;
use crate::internet::{FlowId, LineId, LineSpec, Transport};
use crate::lines::Lines;
use crate::network::{MS, Network};
use crate::origin::Origin;
use crate::planned::{Planned, STEP};
use crate::processor::{Hardware, ProcessorId};
use crate::rng::SimRng;

/// When a scene begins. The playlist has enough segments by then.
pub(super) const BEGIN: Duration = Duration::from_secs(12);

/// A playlist lists so many more segments than its furthest viewer is behind.
const LISTED: u64 = 8;

/// How the viewers get the stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Delivery {
    /// Each player reads from the CDN. This is the control.
    Cdn,
    /// The same with a CDN whose capacity has no limit.
    UnlimitedCdn,
    /// Each player reads through its page or its native peer.
    Espalier,
}

struct Run {
    scene: Scene,
    seed: u64,
    delivery: Delivery,
    world: Planned,
    viewers: Vec<Viewer>,
    offices: BTreeMap<u64, LineId>,
    /// The CPU that all pages share, if the scene has one.
    shared: Option<ProcessorId>,
    rates: SegmentRates,
    /// The first home's own upload, and the bytes of its first three seconds.
    upload: Option<(FlowId, u64)>,
    /// What the origin had sent at each tick of its engine.
    sent: Vec<u64>,
    figures: Figures,
}

impl Scene {
    /// Runs the scene once.
    ///
    /// # Panics
    /// Panics if a player gets wrong bytes, or the planner violates an invariant.
    #[must_use]
    pub fn run(&self, seed: u64, delivery: Delivery) -> Figures {
        if delivery == Delivery::UnlimitedCdn {
            return self.with_origin(100_000).run(seed, Delivery::Cdn);
        }
        let mut world = self.world(seed);
        let mut run = Run {
            scene: *self,
            seed,
            delivery,
            shared: self.machine.map(|machine| machine.start(self, &mut world.network)),
            world,
            viewers: Vec::new(),
            offices: BTreeMap::new(),
            rates: SegmentRates::default(),
            upload: None,
            sent: Vec::new(),
            figures: Figures::default(),
        };
        let before = run.until(self.steady);
        let received = run.office_bytes();
        let waited = run.figures.waited;
        let after = run.until(self.seconds);
        let one_copy = self.stream_bps() * (self.seconds - self.steady) / 8;
        let offices = received.into_iter().zip(run.office_bytes());
        let suspects =
            run.world.engine.suspects().into_iter().filter(|suspect| suspect.quarantined);
        let people = &run.world.network.ways.visits;
        let present = people
            .values()
            .filter(|visit| visit.end.as_secs() == self.seconds && visit.faulty.is_none());
        let present: Vec<_> = present.collect();
        let possible = most_fed(&present, self.stream_bps()) / present.len() as f64;
        Figures {
            steady_possible_bytes: whole(possible * (after.0 - before.0) as f64),
            quarantined: suspects.filter(|suspect| people[&suspect.peer].faulty.is_none()).count()
                as u64,
            office_percents: offices
                .map(|(before, after)| (after - before) * 100 / one_copy)
                .collect(),
            stalled_by_run: vec![run.figures.stalled],
            steady: Duration::from_secs(self.seconds - self.steady),
            steady_waited: run.figures.waited - waited,
            cpu_time: run.world.network.processors.iter().map(|processor| processor.busy).sum(),
            length: Duration::from_secs(self.seconds),
            cdn_bytes: after.1,
            steady_played_bytes: after.0 - before.0,
            steady_cdn_bytes: after.1 - before.1,
            ..run.figures
        }
    }

    /// Runs the scene with each of these seeds, on all cores, and returns the sum.
    ///
    /// # Panics
    /// Panics if a run does.
    #[must_use]
    pub fn run_all(&self, seeds: &Range<u64>, delivery: Delivery) -> Figures {
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        let share =
            |n| seeds.clone().skip(n).step_by(count).map(|seed| self.run(seed, delivery)).sum();
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..count).map(|n| scope.spawn(move || share(n))).collect();
            threads
                .into_iter()
                .map(|thread| -> Figures { thread.join().expect("invariant: no run fails") })
                .sum()
        })
    }

    fn world(&self, number: u64) -> Planned {
        let seed = SimRng::new(number);
        let mut network = Network::new(self.origin(&seed));
        let furthest = self.behind.iter().max().copied().unwrap_or(0);
        network.origin.listed = furthest.checked_add(LISTED);
        // As in the comparison, the signer waits for a second viewer. Other audiences join a show that is shared.
        network.origin.is_read = self.machine.is_none();
        network.ways.visits = draw_visits(self, &seed);
        network.gateway.has_guests = self.are_guests;
        let server = LineSpec {
            up_bps: bps(self.origin_uplink) * if self.is_uplink_wider { 100 } else { 1 },
            down_bps: bps(10_000),
            delay: 2 * MS,
            loss_ppm: 0,
        };
        let tcp = if number.is_multiple_of(2) { Transport::Cubic } else { Transport::Bbr };
        network.lines = Some(Lines::new(server, self.tcp.unwrap_or(tcp), seed.stream("loss", 0)));
        if self.has(Ingredient::NoRanges) {
            network.cdn_fault = CdnFault::IgnoresRanges;
        }
        network.run_until(BEGIN);
        let track = |(level, name): (u32, String)| TrackInfo {
            index: network.origin.segment(level, 0).track,
            name: name.parse().expect("invariant: the name is valid"),
            rate_bps: self.stream_bps() >> level,
            default: level == 0,
            rendition: true,
        };
        let tracks = (0..).zip(network.origin.track_names()).map(track).collect();
        let policy =
            Policy::validate(&PolicyDraft::default()).expect("invariant: the defaults are valid");
        let terms = Terms {
            shares_when_needed: self.shares_when_needed,
            has_waiting_room: true,
            // A playlist declares the peak rate.
            top_bps: self.stream_bps() * if self.has(Ingredient::VariableRate) { 3 } else { 2 } / 2,
            lowest_bps: self.stream_bps() >> (network.origin.tracks() - 1),
            segment: network.origin.target,
        };
        let check_every = if self.is_large() { 10_000 } else { 100 };
        let mut world = Planned::new(network, policy, tracks, check_every);
        world.terms = terms;
        world.budget.configure(self.is_capacity_set.then_some(bps(self.origin_uplink)));
        world.keep_budget();
        world
    }

    fn origin(&self, seed: &SimRng) -> Origin {
        let size = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        let bytes = size(self.stream_bps() * self.segment / 8);
        if self.has(Ingredient::Parts) {
            return Origin::new(bytes / 4, false).in_parts();
        }
        let mut rng = seed.stream("sizes", 0);
        let mut level = 0.0;
        let varying = if self.has(Ingredient::VariableRate) { self.seconds } else { 0 };
        // The logarithm of the size has a deviation of 0.3, and follows that of the segment before.
        let percents = (0..varying).map(|_| {
            level = 0.7 * level + 0.214 * rng.normal();
            size(whole(96.0 * level.exp().min(2.0)))
        });
        let levels = if self.has(Ingredient::Ladder) { 3 } else { 1 };
        let ladder = (0..levels).map(|level| (format!("video{level}"), bytes >> level));
        let mut origin = Origin::of(ladder.collect(), false).varying(percents.collect());
        origin.target = Duration::from_secs(self.segment);
        for sequence in 0..self.recorded / self.segment {
            origin.publish(Duration::ZERO);
            origin.sign(sequence);
        }
        origin
    }
}

impl Run {
    /// Runs until a second of the scene. Returns the bytes that were played and that the CDN has sent.
    fn until(&mut self, second: u64) -> (u64, u64) {
        while self.world.network.now < BEGIN + Duration::from_secs(second) {
            self.world.run_for(STEP);
            assert_eq!(self.world.findings, [], "{}, seed {}", self.scene.name, self.seed);
            let time = self.world.network.now - BEGIN;
            if time.as_millis().is_multiple_of(OriginEngine::TICK.as_millis()) {
                self.world.keep_budget();
                self.measure_origin();
            }
            self.world.network.origin.is_read |= self.world.assigned.len() > 1;
            self.admit(time);
            self.load_machine(time);
            self.measure_rate(time);
            self.measure_home(time);
            self.viewers.retain_mut(|viewer| {
                let mut uncounted = Figures::default();
                let is_honest = viewer.visit.faulty.is_none();
                let figures = if is_honest { &mut self.figures } else { &mut uncounted };
                viewer.step(&self.scene, &mut self.world, figures);
                if time >= viewer.visit.end {
                    viewer.leave(&self.scene, &mut self.world, figures);
                }
                time < viewer.visit.end
            });
        }
        let Network { lines, ways, .. } = &self.world.network;
        let to_honest = |lines: &Lines| lines.cdn_bytes(|peer| ways.visits[&peer].faulty.is_none());
        (self.figures.played_bytes, lines.as_ref().map_or(0, to_honest))
    }

    /// Returns the bytes that each office has received over its line.
    fn office_bytes(&mut self) -> Vec<u64> {
        let internet = &mut self.world.network.lines().internet;
        self.offices.values().map(|line| internet.line(*line).received).collect()
    }

    fn admit(&mut self, time: Duration) {
        let visits = self.world.network.ways.visits.iter();
        let since = time - STEP;
        let due = visits.filter(|(_, visit)| visit.start < time && visit.start >= since);
        for (id, visit) in due.map(|(id, visit)| (*id, *visit)).collect::<Vec<_>>() {
            let mut new = || self.world.network.lines().internet.add_line(visit.line);
            let line = match visit.office {
                Some(office) => *self.offices.entry(office).or_insert_with(new),
                None => new(),
            };
            let rng = SimRng::new(self.seed).stream("line", id.0);
            let has_page = self.scene.has_page(id) && visit.faulty.is_none();
            let processor = has_page.then(|| self.processor_of(&visit));
            let arrival = Arrival { id, line, processor, delivery: self.delivery, rng };
            self.viewers.push(Viewer::arrive(arrival, &self.scene, &mut self.world.network));
        }
    }

    fn processor_of(&mut self, visit: &Visit) -> ProcessorId {
        let own = if visit.is_telephone { PHONE } else { COMPUTER };
        let own = Hardware { speed: own.speed * self.scene.speed, ..own };
        self.shared.unwrap_or_else(|| self.world.network.add_processor(own))
    }

    fn load_machine(&mut self, time: Duration) {
        let is_due = time.as_millis().is_multiple_of(FRAME.as_millis());
        if let Some((machine, processor)) = self.scene.machine.zip(self.shared).filter(|_| is_due) {
            machine.load(processor, &mut self.world.network);
        }
    }

    /// Tells the planner the stream's rate, as the signer does.
    fn measure_rate(&mut self, time: Duration) {
        let origin = &self.world.network.origin;
        let is_signed = time.as_millis() % origin.target.as_millis() == 150;
        if self.scene.has(Ingredient::VariableRate) && is_signed {
            let newest = origin.segment(0, origin.next_sequence() - 1);
            self.rates.push(origin.length(&newest) * 8 / self.scene.segment);
            for level in 0..origin.tracks() {
                let rate_bps = self.rates.sustained_bps() >> level;
                self.world.event(CellEvent::TrackRate { track: TrackIndex(level), rate_bps });
            }
        }
    }

    /// Measures the origin's load in the last ten seconds, and how many could watch now.
    fn measure_origin(&mut self) {
        let budget_bps = bps(self.scene.origin_uplink);
        let sent = self.world.network.lines().cdn_bytes(|_| true);
        self.sent.push(sent);
        let before = self.sent.iter().nth_back(20).copied().unwrap_or(0);
        let percent = (sent - before) * 8 / 10 * 100 / budget_bps;
        self.figures.peak_load_percent = self.figures.peak_load_percent.max(percent);
        let present: Vec<_> = self.viewers.iter().map(|viewer| &viewer.visit).collect();
        let stream_bps = self.scene.stream_bps();
        let fed = most_fed(&present, stream_bps).max(0.0) + (budget_bps / stream_bps) as f64;
        self.figures.possible_watched += OriginEngine::TICK.mul_f64(fed.min(present.len() as f64));
    }

    /// Measures what the others in the first viewer's home notice.
    fn measure_home(&mut self, time: Duration) {
        let Some(home) = self.viewers.first() else { return };
        let lines = self.world.network.lines();
        let now = BEGIN + time;
        let left_ms = (Duration::from_secs(self.scene.seconds) - time).as_millis();
        match (&mut self.upload, left_ms) {
            (None, 10_000) if self.scene.has(Ingredient::OwnUpload) => {
                let [flow, _] = lines.internet.open(home.line, lines.server, Transport::Cubic);
                lines.internet.write(flow, 1 << 40, Action::new(|_| ()), now);
                self.upload = Some((flow, 0));
            }
            (None, _) if time.as_secs() >= self.scene.steady && left_ms.is_multiple_of(70) => {
                self.figures.pings.push(lines.internet.line(home.line).ping_wait(now));
            }
            (Some((flow, early)), 7_000) => *early = lines.internet.progress(*flow).1,
            (Some((flow, early)), 0) => {
                let bps = (lines.internet.progress(*flow).1 - *early) * 8 / 7;
                self.figures.own_uploads.push(bps * 100 / home.visit.line.up_bps);
            }
            (_, _) => {}
        }
    }
}
