//! A viewer during a visit: its line, its player, and its page or native peer.

use std::collections::BTreeSet;
use std::time::Duration;

use espalier_peer_core::{LinkState, PeerId};
use espalier_peer_proxy::Access;
use http::HeaderMap;

use super::figures::Figures;
use super::hardware::FRAME;
use super::native::Native;
use super::people::Visit;
use super::run::{BEGIN, Delivery};
use super::scenes::{Ingredient, Scene, bps};
use super::screen::Screen;
use super::tab::{Opening, Tab};
use super::whole;
use crate::action::Action;
use crate::device::{LOCAL, Response};
use crate::internet::LineId;
use crate::network::{MS, Network};
use crate::origin::{MASTER_URL, Origin};
use crate::page::{FrontEnd, Input, Steering};
use crate::planned::Planned;
use crate::processor::{ProcessorId, Thread};
use crate::rng::SimRng;

const SECOND: Duration = Duration::from_secs(1);

/// A viewer who comes.
#[derive(Debug)]
pub(super) struct Arrival {
    pub(super) id: PeerId,
    pub(super) line: LineId,
    /// The CPU of its page, if it has one.
    pub(super) processor: Option<ProcessorId>,
    pub(super) delivery: Delivery,
    pub(super) rng: SimRng,
}

/// What stands between a viewer's player and the CDN.
#[derive(Debug)]
enum Client {
    Nothing,
    Native(Box<Native>),
    Page(Tab),
}

#[derive(Debug)]
pub(super) struct Viewer {
    id: PeerId,
    pub(super) visit: Visit,
    pub(super) line: LineId,
    client: Client,
    screen: Screen,
    rng: SimRng,
    /// When it was let in. While it waits, that is now.
    arrived: Duration,
    is_waiting: bool,
    has_opened: bool,
    /// When the player requested the segment that it waits for.
    requested: Duration,
    /// When the last outage of its connection ended or will end.
    outage_end: Option<Duration>,
    /// When the radio changes next.
    radio_until: Duration,
    /// The player's open requests: for the master playlist, for a media playlist with its time, and for media.
    opening: Option<u64>,
    reloading: Option<(u64, Duration)>,
    loading: Option<u64>,
    /// The URL of each rendition's playlist.
    variants: Vec<String>,
    /// The peers from which it got the stream at the last count; `None` before any has sent something.
    parents: Option<BTreeSet<PeerId>>,
}

impl Viewer {
    pub(super) fn arrive(arrival: Arrival, scene: &Scene, network: &mut Network) -> Self {
        let Arrival { id, line, processor, delivery, rng } = arrival;
        let visit = network.ways.visits[&id];
        let now = network.now;
        let behind = scene.behind.iter().cycle().nth(usize::try_from(id.0).unwrap_or(0));
        let mut screen = Screen::new(network.origin.interval(), *behind.unwrap_or(&3));
        screen.undecoded = scene.machine.map_or(Duration::ZERO, |machine| machine.undecoded());
        network.lines().attach(id, line);
        let consent = visit.consent(scene, rng.stream("answer", 0));
        let has_espalier = delivery == Delivery::Espalier;
        let client = match processor {
            Some(processor) => {
                let front_end = if has_espalier { scene.front_end } else { FrontEnd::Plain };
                let opening = Opening {
                    seed: rng.stream("page", 0).below(1 << 31),
                    front_end,
                    consent,
                    processor,
                };
                Client::Page(Tab::open(id, opening, scene, network))
            }
            None if has_espalier => Client::Native(Box::new(Native::new(id, visit, consent))),
            None => Client::Nothing,
        };
        Self {
            id,
            visit,
            line,
            client,
            screen,
            rng,
            arrived: now,
            is_waiting: true,
            has_opened: false,
            requested: now,
            outage_end: None,
            radio_until: now,
            opening: None,
            reloading: None,
            loading: None,
            variants: Vec::new(),
            parents: None,
        }
    }

    fn is_playing(&self) -> bool {
        self.screen.first_picture.is_some()
    }

    fn has_proxy(&self) -> bool {
        matches!(self.client, Client::Native(_)) && !self.visit.refuses
    }

    /// Follows the check-ins, and starts the player once it may.
    fn attend(&mut self, world: &mut Planned, figures: &mut Figures) {
        let now = world.network.now;
        let Steering { is_held, is_lowered } = match &mut self.client {
            Client::Nothing => Steering::default(),
            Client::Native(native) => {
                let verdict = native.attend(world);
                let is_held = verdict.place > 0 && self.is_waiting;
                Steering { is_held, is_lowered: verdict.is_lowered }
            }
            Client::Page(_) if world.network.pages[&self.id].has_begun => {
                world.network.pages[&self.id].steering
            }
            Client::Page(_) => return self.arrived = now,
        };
        self.screen.is_lowered = is_lowered;
        if self.is_waiting && !self.is_playing() {
            figures.waited += now - std::mem::replace(&mut self.arrived, now);
        }
        self.is_waiting = is_held;
        if is_lowered && !self.is_playing() && self.loading.is_none() {
            self.screen.level = world.network.origin.tracks() - 1;
        }
        if is_held || std::mem::replace(&mut self.has_opened, true) {
            return;
        }
        let mut url = MASTER_URL.to_owned();
        if self.has_proxy() {
            world.network.start_proxy(self.id, Some(url), Access::default());
            url = format!("{LOCAL}master.m3u8");
        }
        self.opening = Some(world.network.get(self.id, &url, HeaderMap::new()));
    }

    /// Does what is due. It is called every 10 ms.
    pub(super) fn step(&mut self, scene: &Scene, world: &mut Planned, figures: &mut Figures) {
        self.attend(world, figures);
        if self.is_waiting {
            return;
        }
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
        if self.step_client(scene, world, figures) {
            self.disturb(scene, &mut world.network);
            if age_ms.is_multiple_of(500) {
                self.count_parents(&mut world.network, figures);
            }
        }
        self.play(scene, &mut world.network, figures);
    }

    /// Returns whether the viewer has a peer or a page.
    fn step_client(&mut self, scene: &Scene, world: &mut Planned, figures: &mut Figures) -> bool {
        let now = world.network.now;
        if let Client::Page(tab) = &self.client {
            let age_ms = (now - self.arrived).as_millis();
            if self.is_playing() && age_ms.is_multiple_of(FRAME.as_millis()) {
                tab.play(scene, &mut world.network);
            }
            if let Some(can_spare) = self.visit.changes_sparing(self.id, age_ms) {
                world.network.tell_page(self.id, Input::Spare { can_spare });
            }
            return true;
        }
        let Client::Native(native) = &mut self.client else { return false };
        if native.joined.is_none() && native.attendance.shares() {
            figures.joined += 1;
            native.join(scene, self.screen.tracks(&world.network.origin), world);
        }
        native.joined.inspect(|joined| native.report((now - *joined).as_millis(), world)).is_some()
    }

    /// Lets other scripts or programs block the viewer's engine.
    fn disturb(&self, scene: &Scene, network: &mut Network) {
        let id = self.id;
        let now = network.now;
        let is_overloaded = scene.has(Ingredient::BusyProcessor)
            && id == PeerId(1)
            && (now - BEGIN).as_secs() >= scene.steady;
        let is_busy = scene.has(Ingredient::BusyPage);
        let has_page = network.is_page(id);
        match (now - self.arrived).as_millis() % 750 {
            140 if is_overloaded => network.freeze(id),
            590 if is_busy && has_page => {
                network.work(id, Thread::Main, 150 * MS, Action::nothing())
            }
            590 if is_busy => network.freeze(id),
            740 if is_overloaded || is_busy => network.thaw(id),
            _ => {}
        }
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

    fn count_parents(&mut self, network: &mut Network, figures: &mut Figures) {
        let parents = match &self.client {
            Client::Nothing => None,
            Client::Native(native) => native.parents(network),
            Client::Page(tab) => tab.parents(network),
        };
        let Some(parents) = parents else { return };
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

    /// Counts a segment that has arrived, and lets the player choose the rendition of the next one.
    fn on_segment(
        &mut self,
        response: &Response,
        scene: &Scene,
        network: &Network,
        figures: &mut Figures,
    ) {
        let now = network.now;
        let object = network.origin.segment(self.screen.level, self.screen.loading.unwrap_or(0));
        let length = network.origin.length(&object);
        let took = response.took.unwrap_or(now - self.requested).max(MS);
        let sample = whole(8.0 * length as f64 / took.as_secs_f64());
        match &mut self.client {
            Client::Nothing => {}
            Client::Native(native) => native.attendance.downloaded(length, sample),
            // What a native peer's engine publishes is checked as it arrives.
            Client::Page(_) => {
                assert!(response.body() == network.origin.bytes(&object), "{object}")
            }
        }
        let stalls = self.screen.stalls.len();
        self.screen.on_loaded(now);
        let was_out = self.outage_end.is_some_and(|end| now < end + 10 * SECOND);
        figures.stalls_without_outage += u64::from(self.screen.stalls.len() > stalls && !was_out);
        figures.played_bytes += length;
        figures.played += network.origin.interval();
        self.screen.adapt(sample, scene.stream_bps(), network.origin.tracks());
    }

    fn play(&mut self, scene: &Scene, network: &mut Network, figures: &mut Figures) {
        let now = network.now;
        self.take_playlists(network);
        if let Some(response) = self.loading.and_then(|id| network.take_response(self.id, id)) {
            self.loading = None;
            match response.is_success() {
                true => self.on_segment(&response, scene, network, figures),
                false => self.screen.loading = None,
            }
        }
        network.show_playback((self.id, 0), self.screen.playback());
        let Some(playlist) = self.variants.get(self.screen.level as usize) else { return };
        if !self.screen.is_full(now)
            && let Some(number) = self.screen.poll()
        {
            let object = network.origin.segment(self.screen.level, number);
            let local = playlist
                .strip_suffix("index.m3u8")
                .map(|folder| folder.to_owned() + &object.file_name("ts"));
            self.requested = now;
            let url = local.unwrap_or_else(|| Origin::uri(&object));
            let fragment = network.origin.fragment(self.screen.level, number);
            self.loading = Some(network.get_media((self.id, 0), &url, HeaderMap::new(), fragment));
        }
        if self.reloading.is_none() && self.screen.reloads(network.origin.next_sequence() - 1, now)
        {
            self.reloading = Some((network.get(self.id, playlist, HeaderMap::new()), now));
        }
    }

    fn take_playlists(&mut self, network: &mut Network) {
        if let Some(master) = self.opening.and_then(|id| network.take_response(self.id, id)) {
            let text = master.text();
            let uris = text.lines().filter(|line| !line.starts_with('#'));
            let folder = if self.has_proxy() { LOCAL } else { "" };
            self.variants = uris.map(|uri| format!("{folder}{uri}")).collect();
            self.opening = None;
            network.tell_page(self.id, Input::Master { player: 0, text });
        }
        if let Some((id, requested)) = self.reloading
            && let Some(response) = network.take_response(self.id, id)
        {
            self.reloading = None;
            let text = response.text();
            if let Some(newest) = network.origin.last_listed(&text) {
                self.screen.on_playlist(newest, requested);
                self.screen.has_ended = text.ends_with("#EXT-X-ENDLIST\n");
                let last = network.origin.fragment(self.screen.level, newest);
                let playlist = last.ends_playlist(network.origin.target, !self.screen.has_ended);
                network.tell_page(self.id, Input::Playlist { player: 0, playlist });
            }
        }
    }

    /// Ends the visit, and counts what the viewer has seen.
    pub(super) fn leave(&mut self, scene: &Scene, world: &mut Planned, figures: &mut Figures) {
        let peer = self.id;
        let network = &mut world.network;
        if !self.is_waiting {
            self.count_visit(scene, network, figures);
        }
        network.lines().cancel(peer, |_| true);
        network.devices.remove(&peer);
        let vanishes = self.visit.vanishes;
        if vanishes && (network.nodes.contains_key(&peer) || network.is_page(peer)) {
            network.lines().internet.line(self.line).limit(0);
        }
        match &self.client {
            Client::Nothing => {}
            Client::Native(native) => native.leave(vanishes, world, figures),
            Client::Page(tab) => tab.leave(vanishes, network, figures),
        }
    }

    fn count_visit(&mut self, scene: &Scene, network: &Network, figures: &mut Figures) {
        let now = network.now;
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
        let lost = network.link_reports.iter().filter(|(at, report)| {
            report.peer == self.id
                && report.state == LinkState::Dead
                && *at < BEGIN + network.ways.visits[&report.neighbour].end
        });
        figures.lost_links += lost.count() as u64;
    }
}
