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
use crate::network::MS;
use crate::planned::{Planned, STEP};

const LINE: LineSpec = LineSpec {
    up_bps: 20_000_000,
    down_bps: 50_000_000,
    delay: Duration::from_millis(8),
    loss_ppm: 0,
};
/// The node ends a session that has been silent for so long.
const SESSION_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(super) struct Viewer {
    pub(super) id: PeerId,
    visit: Visit,
    has_peer: bool,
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

impl Viewer {
    /// With a `track`, the viewer has a peer.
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
        if track.is_some() {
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
            has_peer: track.is_some(),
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
            self.act(act, world);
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

    fn act(&mut self, act: Act, world: &mut Planned) {
        let network = &mut world.network;
        let now = network.now;
        match act {
            Act::Switch => self.players[0].switch(network),
            Act::Seek(rewind) => self.players[0].seek(rewind, network),
            Act::Pause(seconds) => self.players[0].pause(Duration::from_secs(seconds), now),
            Act::Sleep(seconds) => {
                let time = Duration::from_secs(seconds);
                self.players.iter_mut().for_each(|player| player.pause(time, now));
                self.sleep = Some(now..now + time);
                if self.has_peer {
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
        if now < sleep.end {
            return;
        }
        self.sleep = None;
        if self.has_peer {
            world.network.thaw(self.id);
        }
        if self.has_peer && now + MS > sleep.start + SESSION_TIMEOUT {
            world.network.tell(self.id, relay::Event::SessionLost);
            self.open_session(world);
        }
        self.players.iter_mut().for_each(|player| player.wake(&mut world.network));
    }
}
