//! A viewer of a draw: its players, what it does, and its session with the node.

use std::time::Duration;

use espalier_orchestrator_core::{
    CellEvent, DeviceClass, Locality, NatClass, PeerProfile, PeerRole, SessionOpened, TrackName,
};
use espalier_peer_core::{self as relay, PeerId};
use espalier_peer_proxy::{Access, Event};
use http::HeaderMap;
use http::header::AUTHORIZATION;

use super::cdn::HOSTS;
use super::draw::{Act, Draw, Token, Visit};
use super::player::Player;
use super::stream::{BEGIN, SIGNER};
use crate::device::LOCAL;
use crate::internet::LineSpec;
use crate::network::{MS, Network};
use crate::page::{FrontEnd, Nat, Settings};
use crate::planned::{Planned, STEP};
use crate::processor::Hardware;
use crate::rng::mix;
use crate::session::SESSION_TIMEOUT;

const LINE: LineSpec = LineSpec {
    up_bps: 20_000_000,
    down_bps: 50_000_000,
    delay: Duration::from_millis(8),
    loss_ppm: 0,
};
/// The device of each page. The draws are not about slow ones.
const HARDWARE: Hardware = Hardware { cores: 4, speed: 1.5 };

#[derive(Debug)]
pub(super) struct Viewer {
    pub(super) id: PeerId,
    visit: Visit,
    /// Whether it has a native peer, and whether it has a page. Without Espalier, it has neither.
    has_peer: bool,
    has_page: bool,
    /// The main player, and that of a preview.
    pub(super) players: Vec<Player>,
    /// The number of its sessions so far.
    attachment: u64,
    /// While its device sleeps: since when, and until when.
    sleep: Option<std::ops::Range<Duration>>,
    /// The track with which its sessions begin.
    track: TrackName,
}

/// Returns the URL and the headers with which a user's player requests something.
pub(super) fn credentials(draw: &Draw, user: u64, url: &str) -> (String, HeaderMap) {
    let mut headers = HeaderMap::new();
    let mut url = url.to_owned();
    if draw.token == Token::Header {
        headers.extend(
            format!("user{user}")
                .parse::<http::HeaderValue>()
                .ok()
                .map(|value| (AUTHORIZATION, value)),
        );
    } else if draw.token == Token::ByPlayer {
        url = format!("{url}{}user=user{user}", if url.contains('?') { '&' } else { '?' });
    }
    (url, headers)
}

fn open_page(id: PeerId, visit: &Visit, front_end: FrontEnd, network: &mut Network) {
    let cdn = &network.broadcast.as_ref().expect("invariant: a draw has a broadcast").cdn;
    let draw = &cdn.draw;
    let (url, headers) = credentials(draw, id.0, &cdn.entry(id.0));
    let text = |value: &http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let settings = Settings {
        seed: mix(draw.seed + id.0) >> 33,
        front_end,
        url,
        players: 1 + usize::from(visit.has_preview),
        has_cookie: draw.has_idle_cookie,
        sends_credentials: matches!(draw.token, Token::Cookie | Token::Header),
        headers: headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect(),
        nat: Nat::Open,
        is_phone: false,
        can_spare: false,
        has_agreed: true,
        agrees_after_ms: None,
    };
    let processor = network.add_processor(HARDWARE);
    network.open_page(id, processor, Locality { lan: id.0, ..Locality::default() }, settings);
    // Its player starts at the same time as the one without Espalier.
    network.thaw(id);
}

impl Viewer {
    /// With a `track`, the viewer has Espalier.
    pub(super) fn arrive(
        id: PeerId,
        visit: Visit,
        track: Option<TrackName>,
        world: &mut Planned,
    ) -> Self {
        let network = &mut world.network;
        let cdn = &network.broadcast.as_ref().expect("invariant: a draw has a broadcast").cdn;
        let mut entry = cdn.entry(id.0);
        // Half of those who could play the channel's own URL name none.
        let names_source = entry != cdn.entry(SIGNER) || id.0.is_multiple_of(2);
        let line = network.lines().internet.add_line(LINE);
        network.lines().attach(id, line);
        let page = visit.page.filter(|_| track.is_some());
        if let Some(front_end) = page {
            open_page(id, &visit, front_end, network);
        } else if track.is_some() {
            let trusted = HOSTS.iter().filter_map(|host| format!("http://{host}").parse().ok());
            let access = Access { trusted: trusted.collect(), ..Access::default() };
            let source = std::mem::replace(&mut entry, format!("{LOCAL}master.m3u8"));
            network.start_proxy(id, names_source.then_some(source), access);
            network.add_detached(id.0, LINE.up_bps, |config| config.upload_is_limited = false);
            network.tell_proxy(id, Event::AgentStarted(PeerRole::Contributor));
        }
        let levels = 0..=usize::from(visit.has_preview);
        let mut viewer = Self {
            id,
            has_peer: track.is_some() && page.is_none(),
            has_page: page.is_some(),
            players: levels.map(|level| Player::new(id.0, entry.clone(), level)).collect(),
            visit,
            attachment: 0,
            sleep: None,
            track: track.unwrap_or_else(TrackName::none),
        };
        viewer.open_session(world);
        viewer
    }

    fn open_session(&mut self, world: &mut Planned) {
        let Some(node) = world.network.nodes.get(&self.id) else { return };
        let held = node.engine.held();
        let wanted: Vec<_> = node.wanted.clone().unwrap_or_else(|| vec![self.track.clone()]);
        self.attachment += 1;
        let opened = SessionOpened {
            peer: self.id,
            attachment: self.attachment,
            role: PeerRole::Contributor,
            is_guest: false,
            upload_bps: LINE.up_bps,
            profile: PeerProfile {
                device: DeviceClass::Desktop,
                nat: NatClass::Open,
                locality: Locality { lan: self.id.0, ..Locality::default() },
                ..PeerProfile::default()
            },
            tracks: wanted,
            held: held.edges,
            generation: held.generation,
        };
        world.report(self.id, CellEvent::SessionOpened(opened));
    }

    pub(super) fn is_asleep(&self) -> bool {
        self.sleep.is_some()
    }

    /// Does what is due. It is called after each step of the world.
    pub(super) fn step(&mut self, draw: &Draw, world: &mut Planned) {
        let now = world.network.now;
        if let Some(sleep) = self.sleep.clone() {
            return self.sleep_on(&sleep, world);
        }
        let is_due = |(second, _): &&(u64, Act)| now == BEGIN + Duration::from_secs(*second);
        if let Some((_, act)) = self.visit.acts.iter().find(is_due).copied() {
            self.act(act, draw, world);
        }
        if self.is_asleep() {
            return;
        }
        for (number, player) in self.players.iter_mut().enumerate() {
            player.step(draw, self.visit.reports_buffer && number == 0, &mut world.network);
        }
        if self.has_peer
            && (now + STEP * u32::try_from(self.id.0).unwrap_or(0)).subsec_millis() == 0
        {
            let report = world.network.report_of(self.id);
            world.report(self.id, CellEvent::Report { peer: self.id, report });
        }
    }

    fn act(&mut self, act: Act, draw: &Draw, world: &mut Planned) {
        let network = &mut world.network;
        let now = network.now;
        match act {
            Act::Switch => self.players[0].switch(network),
            Act::Seek(rewind) => self.players[0].seek(rewind, network),
            Act::Pause(seconds) => self.players[0].pause(Duration::from_secs(seconds), now),
            Act::Sleep(seconds) => {
                let time = Duration::from_secs(seconds);
                self.players.iter_mut().for_each(|player| player.pause(time, now));
                self.players.iter().for_each(|player| player.show(draw, network));
                self.sleep = Some(now..now + time);
                if self.has_peer || self.has_page {
                    network.freeze(self.id);
                }
            }
        }
    }

    fn sleep_on(&mut self, sleep: &std::ops::Range<Duration>, world: &mut Planned) {
        let now = world.network.now;
        if self.has_peer && now == sleep.start + SESSION_TIMEOUT {
            world.event(CellEvent::SessionLost { peer: self.id });
        }
        if self.has_page && now == sleep.start + SESSION_TIMEOUT {
            world.network.lose_session(self.id);
        }
        if now < sleep.end {
            return;
        }
        self.sleep = None;
        if self.has_peer || self.has_page {
            world.network.thaw(self.id);
        }
        if self.has_peer && now + MS > sleep.start + SESSION_TIMEOUT {
            world.network.tell(self.id, relay::Event::SessionLost);
            self.open_session(world);
        }
        self.players.iter_mut().for_each(|player| player.wake(&mut world.network));
    }
}
