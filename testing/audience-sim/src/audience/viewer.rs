//! A viewer during a visit: its line, its player, and what the native peer's shell does.

use std::collections::BTreeSet;
use std::time::Duration;

use espalier_orchestrator_core::{
    CellEvent, DeviceClass, Locality, NatClass, PeerProfile, PeerReport, PeerRole, SessionOpened,
};
use espalier_peer_core::{Event, FetchId, LinkState, PeerId, TrackName};

use super::figures::Figures;
use super::people::Visit;
use super::run::{BEGIN, Delivery};
use super::scenes::{Ingredient, Scene, bps};
use super::screen::Screen;
use super::whole;
use crate::action::Action;
use crate::internet::LineId;
use crate::lines::{Lines, MASTER, PLAYLIST, SHORT};
use crate::network::{MS, Network};
use crate::origin::Origin;
use crate::planned::Planned;
use crate::rng::SimRng;

const SECOND: Duration = Duration::from_secs(1);
/// What a native peer offers by default, in bit/s.
const OFFER: u64 = 20_000_000;

/// Where the player's request for a segment is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Request {
    /// It waits for the descriptor until this time.
    Unmatched(Duration),
    Engine,
    /// It went to the CDN at this time.
    Cdn(Duration),
}

#[derive(Debug)]
pub(super) struct Viewer {
    id: PeerId,
    pub(super) visit: Visit,
    pub(super) line: LineId,
    delivery: Delivery,
    screen: Screen,
    rng: SimRng,
    arrived: Duration,
    joined: Option<Duration>,
    /// When the player requested the segment that it waits for.
    requested: Duration,
    /// When the last outage of its connection ended or will end.
    outage_end: Option<Duration>,
    /// When the radio changes next.
    radio_until: Duration,
    /// When the player requested the playlist that it waits for.
    reloading: Option<Duration>,
    /// How long the last playlist took.
    latency: Duration,
    request: Request,
    /// The peers from which it got the stream at the last count; `None` before any has sent something.
    parents: Option<BTreeSet<PeerId>>,
}

impl Viewer {
    pub(super) fn arrive(
        id: PeerId,
        line: LineId,
        delivery: Delivery,
        rng: SimRng,
        scene: &Scene,
        world: &mut Planned,
    ) -> Self {
        let network = &mut world.network;
        let visit = network.ways.visits[&id];
        let now = network.now;
        let behind = scene.behind.iter().cycle().nth(usize::try_from(id.0).unwrap_or(0));
        let screen = Screen::new(network.origin.interval(), *behind.unwrap_or(&3));
        let viewer = Self {
            id,
            visit,
            line,
            delivery,
            screen,
            rng,
            arrived: now,
            joined: None,
            requested: now,
            outage_end: None,
            radio_until: now,
            reloading: None,
            latency: Duration::ZERO,
            request: Request::Engine,
            parents: None,
        };
        network.lines().attach(id, line);
        viewer.load(MASTER, SHORT, network);
        viewer
    }

    fn join(&mut self, scene: &Scene, world: &mut Planned) {
        let id = self.id;
        let visit = self.visit;
        let network = &mut world.network;
        self.joined = Some(network.now);
        network.add_detached(id.0, OFFER, |config| {
            (config.upload_is_limited, config.verify) = (false, crate::payload::verify);
        });
        network.tell(id, Event::Player { is_present: true });
        if let Some((_, fault)) = visit.faulty {
            fault.begin(id, world);
        }
        let opened = SessionOpened {
            peer: id,
            attachment: 1,
            role: PeerRole::Contributor,
            is_guest: scene.are_guests,
            upload_bps: OFFER,
            profile: self.profile(NatClass::Unknown),
            tracks: self.tracks(&world.network),
            held: Vec::new(),
            generation: None,
        };
        world.report(id, CellEvent::SessionOpened(opened));
    }

    fn tracks(&self, network: &Network) -> Vec<TrackName> {
        if self.screen.is_shifted() {
            return vec![TrackName::none()];
        }
        network.origin.track_names()[self.screen.level as usize].parse().into_iter().collect()
    }

    fn profile(&self, nat: NatClass) -> PeerProfile {
        let lan = self.visit.office.map_or(self.id.0, |office| u64::MAX - office);
        let lan = self.visit.faulty.map_or(lan, |(network, _)| u64::MAX / 2 - network);
        let lan = if self.visit.has_ipv6 { Locality::ipv6_lan(lan << 24) } else { lan };
        let device =
            if self.visit.is_telephone { DeviceClass::Mobile } else { DeviceClass::Desktop };
        PeerProfile {
            device,
            nat,
            can_spare: self.visit.can_spare,
            accepts_tcp: self.visit.maps_port && nat == NatClass::Open,
            locality: Locality { lan, ..Locality::default() },
            ..PeerProfile::default()
        }
    }

    /// Does what is due. It is called every 10 ms.
    pub(super) fn step(&mut self, scene: &Scene, world: &mut Planned, figures: &mut Figures) {
        let now = world.network.now;
        let age_ms = (now - self.arrived).as_millis();
        let line = world.network.lines().internet.line(self.line);
        if self.visit.has_radio && now >= self.radio_until {
            let is_out = self.rng.below(120) == 0;
            let rate = whole(bps(40) as f64 * (0.6 * self.rng.normal()).exp());
            line.limit(if is_out { 0 } else { rate });
            self.radio_until = now + if is_out { self.rng.millis(1_000, 3_000) } else { SECOND };
            self.outage_end = is_out.then_some(self.radio_until).or(self.outage_end);
            figures.outages += u64::from(is_out);
        }
        if scene.has(Ingredient::Jitter) && age_ms.is_multiple_of(100) {
            line.set_extra_delay(
                (3 * MS).mul_f64((1.48 * self.rng.normal()).exp()).min(250 * MS) / 2,
            );
        }
        if scene.has(Ingredient::Hiccups) && self.rng.below(6_000) == 0 {
            world.network.lines().pause_cdn(self.id, now + self.rng.millis(3_000, 8_000));
        }
        let has_waited = now >= self.screen.dry_at.unwrap_or(self.arrived) + 10 * SECOND;
        if scene.has(Ingredient::Impatience) && has_waited {
            self.give_up(&mut world.network, figures);
        }
        let is_ready = !scene.has(Ingredient::Pages)
            || self.screen.first_picture.is_some()
            || age_ms == 0 && world.engine.is_origin_full();
        if self.delivery == Delivery::Espalier && self.joined.is_none() && is_ready {
            self.join(scene, world);
        }
        if let Some(joined) = self.joined {
            let is_overloaded = scene.has(Ingredient::BusyProcessor)
                && self.id == PeerId(1)
                && (now - BEGIN).as_secs() >= scene.steady;
            match age_ms % 750 {
                140 if is_overloaded => world.network.freeze(self.id),
                590 if scene.has(Ingredient::BusyPage) => world.network.freeze(self.id),
                740 if is_overloaded || scene.has(Ingredient::BusyPage) => {
                    world.network.thaw(self.id)
                }
                _ => {}
            }
            self.report((now - joined).as_millis(), world);
            if age_ms.is_multiple_of(500) {
                self.count_parents(&world.network, figures);
            }
        }
        self.play(scene, &mut world.network, figures);
    }

    /// Ends the visit now. A viewer who reloads the page comes back under a new id.
    fn give_up(&mut self, network: &mut Network, figures: &mut Figures) {
        let time = network.now - BEGIN;
        let visits = &mut network.ways.visits;
        if self.rng.chance(500) {
            visits.insert(PeerId(visits.len() as u64 + 1), Visit { start: time, ..self.visit });
        }
        (self.visit.end, self.visit.vanishes) = (time, false);
        visits.insert(self.id, self.visit);
        figures.gave_up += 1;
    }

    fn report(&self, age_ms: u128, world: &mut Planned) {
        let peer = self.id;
        let nat = self.visit.nat;
        // A peer without UDP waits for the answers of STUN until it gives up.
        if age_ms == if nat == NatClass::NoUdp { 3_700 } else { 200 } {
            world.report(peer, CellEvent::ProfileChanged { peer, profile: self.profile(nat) });
        }
        let phase_ms = (age_ms + u128::from(peer.0) * 37_000) % 180_000;
        if self.visit.can_spare && age_ms > 4_000 && matches!(phase_ms, 0 | 15_000) {
            let profile = PeerProfile { can_spare: phase_ms > 0, ..self.profile(nat) };
            world.report(peer, CellEvent::ProfileChanged { peer, profile });
        }
        if age_ms % 1_000 == 990 {
            let node = world.network.node(peer);
            let snapshot = node.engine.snapshot(world.network.now);
            let (backlogged_ms, backlogged_bytes) = node.backlog.totals();
            let millis = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
            let report = PeerReport {
                bytes_from_cdn: snapshot.counters.bytes_from_cdn,
                bytes_from_peers: snapshot.counters.bytes_from_peers,
                bytes_pulled: snapshot.counters.bytes_from_standby,
                bytes_to_peers: snapshot.counters.bytes_to_peers,
                buffer_ms: millis(snapshot.playout.buffer),
                stall_ms: millis(snapshot.playout.stalled),
                upload_bps: snapshot.upload_bps,
                cdn_ignores_ranges: snapshot.cdn_ignores_ranges,
                pulls: true,
                is_shifted: snapshot.is_shifted,
                span: snapshot.span,
                cdn_bps: snapshot.cdn_bps,
                backlogged_ms,
                backlogged_bytes,
                ..PeerReport::default()
            };
            match self.visit.faulty {
                Some((_, fault)) => fault.report(peer, report, world),
                None => world.report(peer, CellEvent::Report { peer, report }),
            }
        }
    }

    fn count_parents(&mut self, network: &Network, figures: &mut Figures) {
        let snapshot = network.node(self.id).engine.snapshot(network.now);
        if snapshot.counters.bytes_from_peers == 0 {
            return;
        }
        let parents = snapshot.tracks.iter().filter_map(|track| track.source?.peer()).collect();
        let stays = |parent: &&PeerId| network.now < BEGIN + network.ways.visits[parent].end;
        match &self.parents {
            Some(before) => {
                figures.changes_of_parent +=
                    before.difference(&parents).filter(stays).count() as u64
            }
            None => figures.fed_after.push(network.now - self.arrived),
        }
        self.parents = Some(parents);
    }

    /// Passes the player's request to the engine or to the CDN, as a front end does. Returns whether it has
    /// been answered.
    fn pass(&mut self, number: u64, network: &mut Network) -> bool {
        let now = network.now;
        let id = FetchId(MASTER.0 + number);
        let object = network.origin.segment(self.screen.level, number);
        let length = network.origin.length(&object);
        let is_known = || network.node(self.id).engine.knows(&object);
        let store = network.nodes.get(&self.id).map(|node| &node.player);
        let serves = store.filter(|player| !player.lost.contains(&number));
        let event = match (self.request, serves) {
            (Request::Cdn(since), _) => {
                let is_loaded = network.loaded.remove(&(self.id, id));
                if is_loaded && store.is_some() {
                    let latency = self.latency;
                    let transfer = (now - since).saturating_sub(self.latency);
                    network.at(
                        now,
                        Action::tell(self.id, Event::PlayerMeasured { length, latency, transfer }),
                    );
                    if self.screen.is_shifted() {
                        network.tell(self.id, Event::PlayerLoaded(network.origin.bytes(&object)));
                    }
                }
                return is_loaded;
            }
            (Request::Engine, Some(store)) => return store.whole.contains(&object),
            (Request::Unmatched(_), Some(store))
                if store.listed.contains(&object) && is_known() =>
            {
                self.request = Request::Engine;
                Event::PlayerWants { object, within: Some(self.screen.buffer(now)) }
            }
            (Request::Unmatched(until), Some(store)) if now < until && !store.is_bypassing => {
                return false;
            }
            (Request::Unmatched(_) | Request::Engine, _) => {
                self.request = Request::Cdn(now);
                self.load(id, length, network);
                Event::PlayerFetches { object }
            }
        };
        network.at(now, Action::tell(self.id, event));
        false
    }

    /// Counts a segment that has arrived, and lets the player choose the rendition of the next one.
    fn on_segment(
        &mut self,
        number: u64,
        scene: &Scene,
        network: &mut Network,
        figures: &mut Figures,
    ) {
        let now = network.now;
        let level = self.screen.level;
        let length = network.origin.length(&network.origin.segment(level, number));
        // While the tree is in time, a front end answers at the rate of the connection.
        let is_paced = self.request == Request::Engine && self.screen.buffer(now) > SECOND / 2;
        let measured = whole(8.0 * length as f64 / (now - self.requested).as_secs_f64());
        let sample = if is_paced { self.visit.line.down_bps } else { measured };
        let stalls = self.screen.stalls.len();
        self.screen.on_loaded(now);
        let was_out = self.outage_end.is_some_and(|end| now < end + 10 * SECOND);
        figures.stalls_without_outage += u64::from(self.screen.stalls.len() > stalls && !was_out);
        figures.played_bytes += length;
        figures.played += network.origin.interval();
        self.screen.adapt(sample, scene.stream_bps(), network.origin.tracks());
        if self.screen.level != level {
            network.tell(self.id, Event::TracksWanted { tracks: self.tracks(network) });
        }
    }

    fn play(&mut self, scene: &Scene, network: &mut Network, figures: &mut Figures) {
        let now = network.now;
        if let Some(requested) =
            self.reloading.take_if(|_| network.loaded.remove(&(self.id, PLAYLIST)))
        {
            self.latency = now - requested;
            self.screen.on_playlist(network.origin.next_sequence() - 1, requested);
        }
        if let Some(number) = self.screen.loading.filter(|number| self.pass(*number, network)) {
            self.on_segment(number, scene, network, figures);
        }
        if !self.screen.is_full(now)
            && let Some(number) = self.screen.poll()
        {
            // The first request waits for the session, or newcomers would fill the connection of an office.
            self.request =
                Request::Unmatched((now + self.screen.buffer(now) / 2).max(self.arrived + SECOND));
            if self.screen.is_shifted() {
                self.request = Request::Unmatched(
                    now + self.screen.buffer(now).saturating_sub(SECOND * 5 / 2),
                );
                let place = Origin::place(&network.origin.segment(self.screen.level, number));
                network.at(now, Action::tell(self.id, Event::PlayerSeeks(place)));
            }
            self.requested = now;
            self.pass(number, network);
        }
        let may_reload = self.reloading.is_none() && network.loaded.contains(&(self.id, MASTER));
        if may_reload && self.screen.reloads(network.origin.next_sequence() - 1, now) {
            self.reloading = Some(network.now);
            self.load(PLAYLIST, SHORT, network);
        }
    }

    fn load(&self, id: FetchId, length: u64, network: &mut Network) {
        let now = network.now;
        network.lines().request(self.id, id, vec![(length, Lines::loaded(self.id, id))], now);
    }

    /// Ends the visit, and counts what the viewer has seen.
    pub(super) fn leave(&mut self, scene: &Scene, world: &mut Planned, figures: &mut Figures) {
        let peer = self.id;
        let now = world.network.now;
        self.screen.count_stall(now);
        let start = self.screen.first_picture.unwrap_or(now) - self.arrived;
        figures.starts.push(start);
        figures.watched += now - self.arrived;
        if self.screen.first_picture.is_none() && start >= 10 * SECOND {
            figures.never_started += 1;
            figures.stalled += start;
        }
        for (at, length) in &self.screen.stalls {
            figures.stalls += 1;
            figures.later_stalls += u64::from(*at > self.arrived + 20 * SECOND);
            figures.stalled += *length;
            figures.steady_stalled +=
                *length * (*at >= BEGIN + Duration::from_secs(scene.steady)).into();
        }
        world.network.lines().cancel(peer, |_| true);
        let Some(node) = world.network.nodes.get(&peer) else { return };
        let snapshot = node.engine.snapshot(now);
        figures.add_reasons(snapshot.counters.cdn_bytes_by_reason);
        figures.duplicate_bytes += snapshot.counters.duplicate_bytes;
        let lost = node.link_reports.iter().filter(|(at, neighbour, state)| {
            *state == LinkState::Dead && *at < BEGIN + world.network.ways.visits[neighbour].end
        });
        figures.lost_links += lost.count() as u64;
        world.network.kill(peer);
        if self.visit.vanishes {
            world.network.lines().internet.line(self.line).limit(0);
        } else {
            snapshot.links.iter().for_each(|link| world.network.disconnect(peer, link.peer));
            world.report(peer, CellEvent::Left { peer });
        }
        // The node pings after ten seconds of silence, and waits ten more for the answer. A farewell
        // can be lost, too.
        let lost =
            Action::new(move |network| network.at_node.push(CellEvent::SessionLost { peer }));
        world.network.at(now + 20 * SECOND, lost);
    }
}
