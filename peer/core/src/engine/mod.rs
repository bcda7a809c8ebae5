//! The relay engine's public interface. It passes events to the submodules and collects their
//! commands.
//!
//! ```text
//! links       links to other peers             ─┐
//! statements  signed headers and descriptors    ├─► tracks, ring ─► serving   chunks to children
//! receive     verified chunks from peers        │        │
//! fetching    verified chunks from the CDN      │        └────────► publications, reports
//! parts       whole segments from their parts  ─┘
//! parents     the subscription of each stripe; offers: which chunks the neighbours have
//! schedule    the source of each missing chunk, from the situation; bypass: missing statements
//! player      what the player needs, and when; shift: a player that is not live
//! ```
//!
//! All of them work on the tracks, the ring and the links. Other state belongs to one module, and what only
//! that module needs is private.
//!
//! Frequent events, such as a chunk or an acknowledgement, update only the state that they affect.
//! [`RelayEngine::tick`] makes all decisions that depend on time or on changed conditions, and
//! makes them anew each time.

mod assignment;
mod bypass;
mod fetching;
mod links;
mod offers;
mod parents;
mod parts;
mod player;
mod receive;
mod reports;
mod schedule;
mod serving;
mod shift;
mod situation;
mod statements;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use espalier_media::{ObjectKey, TrackIndex};
use espalier_model::{CdnAccess, Generation, HeldEdge, PeerId, PeerRole, SourceState};

use crate::command::Command;
use crate::config::EngineConfig;
use crate::event::Event;
use crate::link::{Link, Phase};
use crate::liveness::Health;
use crate::overload::Overload;
use crate::ring::{MAX_OBJECTS_PER_TRACK, Ring};
use crate::statistics::{Counters, Held, LinkSnapshot, PlayoutStatistics, Snapshot, TrackSnapshot};
use crate::stripe::Stripe;
use crate::track::Track;
use crate::uplink::Uplink;

/// There are so many ticks in the time that the most urgent object has to spare.
const TICKS_IN_SPARE: u32 = 16;
/// The shortest interval between ticks.
const BUSY_TICK: Duration = Duration::from_millis(50);
/// The longest one.
const IDLE_TICK: Duration = Duration::from_millis(500);
/// An event triggers a tick if the last one was at least this long ago. While a stream flows, its
/// events therefore replace most timers.
const TICK_AGAIN: Duration = Duration::from_millis(40);
/// Makes all decisions of a peer about a channel's media.
#[derive(Debug)]
pub struct RelayEngine {
    config: EngineConfig,
    now: Duration,
    commands: VecDeque<Command>,
    random: u64,
    ticks: Ticks,
    counters: Counters,

    tracks: Vec<Track>,
    ring: Ring,
    links: BTreeMap<PeerId, Link>,

    assignment: assignment::Orders,
    statements: statements::Statements,
    player: player::Player,
    cdn: fetching::Cdn,
    line: links::Line,
    turn: serving::Turn,
    uplink: Uplink,
    overload: Overload,
}

/// When the engine decides anew.
#[derive(Debug, Default)]
struct Ticks {
    /// Whether conditions changed, so that the next event must trigger a tick.
    is_dirty: bool,
    last: Duration,
    next: Duration,
}

impl RelayEngine {
    /// Creates an engine without any state.
    #[must_use]
    pub fn new(config: EngineConfig) -> Self {
        let random = config.seed ^ 0x9e37_79b9_7f4a_7c15;
        Self {
            now: Duration::ZERO,
            commands: VecDeque::new(),
            random: random.max(1),
            ticks: Ticks::default(),
            counters: Counters::default(),
            tracks: Vec::new(),
            ring: Ring::new(config.ring_bytes),
            links: BTreeMap::new(),
            assignment: assignment::Orders::default(),
            statements: statements::Statements::new(),
            player: player::Player::default(),
            cdn: fetching::Cdn::new(config.default_lease),
            line: links::Line::default(),
            turn: serving::Turn::new(),
            uplink: Uplink::new(config.upload_is_limited),
            overload: Overload::default(),
            config,
        }
    }

    /// Handles an event. Execute all commands from [`Self::poll_command`] afterwards.
    pub fn handle(&mut self, event: Event, now: Duration) {
        self.now = self.now.max(now);
        self.note_lag();
        self.close_links_after_sleep();
        let is_due = self.uplink.ready_at().is_some_and(|at| at <= self.now);
        let (is_routine, held) = (!is_due && self.is_routine(&event), self.ring.bytes());
        match event {
            Event::SessionWelcomed(welcome) => self.on_welcome(welcome),
            Event::SessionLost => self.assignment.mesh.cdn = CdnAccess::Open,
            Event::Assignment { assignment, upload_bps } => {
                self.on_assignment(assignment, upload_bps)
            }
            Event::LinkUp { peer } => self.on_link_up(peer),
            Event::LinkFailed { peer, reason } => self.on_link_failed(peer, reason),
            Event::LinkDown { peer, reason } => self.on_link_down(peer, reason),
            Event::Frame { peer, bytes } => self.on_frame(peer, bytes),
            Event::Ping { peer, bytes } => self.on_ping(peer, &bytes, Duration::ZERO),
            Event::GatheredPing { peer, bytes, waited } => self.on_ping(peer, &bytes, waited),
            Event::Buffered { peer, bytes } => self.on_buffered(peer, bytes),
            Event::Feed(event) => self.on_feed(event),
            Event::Fetch { id, update } => self.on_fetch(id, update),
            Event::Player { is_present } => self.on_player(is_present),
            Event::PlayerWants { object, within } => self.on_player_wants(object, within),
            Event::PlayerFetches { object } => self.on_player_fetches(object),
            Event::PlayerMeasured { length, latency, transfer } => {
                self.cdn.speed.on_head(latency, true, self.now);
                self.cdn.speed.on_transfer(length, transfer);
            }
            Event::PlayerSeeks(place) => self.on_player_seeks(place),
            Event::PlayerLoaded(body) => self.on_player_loaded(body),
            Event::Restored { statement, bytes } => self.on_restored(statement, &bytes),
            Event::TracksWanted { tracks } => self.on_tracks_wanted(tracks),
            Event::Timeout => {}
            Event::TimeoutAfter(delay) => self.uplink.note_scheduling(delay, self.now),
        }
        if self.ticks.is_dirty || self.now >= self.ticks.next.min(self.ticks.last + TICK_AGAIN) {
            self.tick();
        } else if is_routine && self.ring.bytes() == held {
            return;
        }
        self.pump();
    }

    /// Returns the next command. The commands must be executed in order.
    pub fn poll_command(&mut self) -> Option<Command> {
        self.commands.pop_front()
    }

    /// Returns when to call [`Self::handle`] with [`Event::Timeout`], on the same clock as `now`.
    /// Call this again after each event.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        let uplink = self.uplink.ready_at();
        Some(uplink.map_or(self.ticks.next, |at| at.min(self.ticks.next)))
    }

    /// Makes all decisions that depend on time or on changed conditions.
    fn tick(&mut self) {
        self.ticks.is_dirty = false;
        (0..self.tracks.len()).for_each(|t| self.play(t));
        self.tend_overload();
        if self.now.as_secs() > self.ticks.last.as_secs() {
            self.update_needed_upload();
        }
        self.ticks.last = self.now;
        self.uplink.tend(self.now);
        self.tend_links();
        self.sync_links();
        for t in 0..self.tracks.len() {
            self.tend_parents(t);
            if self.is_shifted() { self.tend_shift(t) } else { self.tend_bypass(t) }
        }
        self.tend_fetches();
        let spare = self.schedule_chunks();
        self.advertise();
        if !self.is_shifted() {
            (0..self.tracks.len()).for_each(|t| self.report_sources(t));
            self.tend_feed();
        }
        self.make_room();
        self.plan_next_tick(spare);
    }

    fn note_lag(&mut self) {
        let late = self.poll_timeout().and_then(|due| self.now.checked_sub(due));
        // A relay has no viewer to protect.
        if let Some(late) = late.filter(|_| self.config.role != PeerRole::Relay) {
            self.overload.on_timer(late, self.now);
            self.uplink.lag = self.overload.lag;
        }
    }

    fn tend_overload(&mut self) {
        if self.config.role == PeerRole::Relay {
            return;
        }
        let is_low =
            |it: &Track| it.tree_flowed && !it.bypass && it.buffer(self.now) < it.margin() * 2;
        // Alone, a viewer would take a shared line away from its neighbours in the LAN.
        let may_leave = self.overload.lag.is_busy()
            || self.assignment.mesh.cdn == CdnAccess::Open
                && !self.links.values().any(|link| self.is_in_lan(link));
        if may_leave && !self.links.is_empty() && self.tracks.iter().any(is_low) {
            self.overload.on_low_buffer(self.uplink.is_exhausted(), self.now);
        }
    }

    fn plan_next_tick(&mut self, spare: Duration) {
        let whole_ms = u64::try_from((spare / TICKS_IN_SPARE).as_millis()).unwrap_or(u64::MAX);
        let tick = self.now + Duration::from_millis(whole_ms).clamp(BUSY_TICK, IDLE_TICK);
        let up = self.links.values().filter(|link| link.phase == Phase::Up);
        let alive = up.map(|link| link.liveness.timeout(self.now)).min();
        // Wait at least a millisecond, so that a link that stays dead does not cause a busy loop.
        let soonest = self.now + Duration::from_millis(1);
        self.ticks.next = alive.map_or(tick, |at| at.min(tick)).max(soonest);
    }

    /// Evicts old objects.
    fn make_room(&mut self) {
        let kept =
            self.tracks.iter().map(|it| it.target() * 4 + it.playout.lag).max().unwrap_or_default();
        let mut evicted = self.ring.evict(self.now.saturating_sub(kept));
        for track in self.tracks.iter().filter_map(|track| track.index) {
            evicted.extend(self.ring.prune(track, MAX_OBJECTS_PER_TRACK));
        }
        for object in evicted {
            self.publish(crate::Publication::Evicted { object });
        }
    }

    fn publish(&mut self, publication: crate::Publication) {
        self.commands.push_back(Command::Publish(publication));
    }

    /// Returns the position in `tracks` of the track with this index.
    fn track_of(&self, index: TrackIndex) -> Option<usize> {
        self.tracks.iter().position(|track| track.index == Some(index))
    }

    /// Returns a pseudo-random number for nonces, which depends only on the seed. It is
    /// not suitable for secrets.
    fn random(&mut self) -> u64 {
        // xorshift64*, Vigna 2016.
        self.random ^= self.random >> 12;
        self.random ^= self.random << 25;
        self.random ^= self.random >> 27;
        self.random.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    /// Returns whether the engine has the descriptor of an object. Without it, the engine cannot
    /// get the object for the player.
    #[must_use]
    pub fn knows(&self, object: &ObjectKey) -> bool {
        self.ring.get(object).is_some()
    }

    /// Returns the state that the peer sends to the orchestrator when it reopens a session.
    #[must_use]
    pub fn held(&self) -> Held {
        let edges = self.tracks.iter().filter(|it| it.shift.is_none()).flat_map(|track| {
            let stripes = (0_u8..).zip(&track.stripes);
            stripes.map(|(number, stripe)| self.held_edge(track, number, stripe))
        });
        Held {
            generation: Some(self.assignment.generation).filter(|it| *it != Generation::default()),
            edges: edges.collect(),
        }
    }

    fn held_edge(&self, track: &Track, number: u8, stripe: &Stripe) -> HeldEdge {
        let takes = |link: &Link| {
            let index = track.index;
            index.is_some_and(|index| link.takes(index, number, track.stripe_count()))
        };
        let children = self.links.iter().filter(|(_, link)| takes(link));
        HeldEdge {
            track: track.name.clone(),
            stripe: number,
            source: self.source_state(track, stripe).0,
            children: children.map(|(peer, _)| *peer).collect(),
        }
    }

    /// Returns the engine's state for observers, as of `now`.
    #[must_use]
    pub fn snapshot(&self, now: Duration) -> Snapshot {
        let now = self.now.max(now);
        Snapshot {
            generation: self.assignment.generation,
            counters: self.counters,
            playout: self.playout(now),
            tracks: self.tracks.iter().flat_map(|it| self.snapshot_track(it)).collect(),
            links: self.links.iter().map(|(peer, link)| self.snapshot_link(*peer, link)).collect(),
            is_shifted: self.is_shifted(),
            span: self.span(),
            ring_bytes: self.ring.bytes(),
            cdn_bps: self.cdn.speed.current_bps(now),
            cdn_ignores_ranges: self.cdn.ignores_ranges,
            // For the orchestrator, 0 means that nothing was measured.
            upload_bps: self.uplink.spare_bps().min(if self.overload.takes_children(now) {
                u64::MAX
            } else {
                1
            }),
            first_tree_byte: self.line.first_byte,
            first_cdn_byte: self.cdn.first_byte,
        }
    }

    fn playout(&self, now: Duration) -> PlayoutStatistics {
        // If this peer has a track's segments in parts too, only these are played.
        let is_played = |track: &&Track| {
            let index = track.index;
            index.is_none_or(|index| self.parts_of(index).is_none())
        };
        let players = || {
            let played = self.tracks.iter().filter(is_played);
            played.map(|track| &track.playout)
        };
        let worst =
            players().map(|playout| (playout.stalls, playout.stalled)).max().unwrap_or_default();
        let (stalls, stalled) = match self.config.role {
            PeerRole::Relay => (0, Duration::ZERO),
            PeerRole::Contributor | PeerRole::Consumer => worst,
        };
        PlayoutStatistics {
            buffer: self
                .tracks
                .iter()
                .filter(is_played)
                .map(|it| it.buffer(now))
                .min()
                .unwrap_or_default(),
            latency: players().map(|playout| playout.latency(now)).max().unwrap_or_default(),
            stalls,
            stalled,
        }
    }

    fn snapshot_track(&self, track: &Track) -> impl Iterator<Item = TrackSnapshot> {
        (0_u8..).zip(&track.stripes).map(move |(number, stripe)| {
            let (source, state) = self.source_state(track, stripe);
            TrackSnapshot {
                track: track.name.clone(),
                stripe: number,
                source: Some(source),
                depth: stripe.depth(),
                state: state.unwrap_or(SourceState::Repairing),
                newest: track.newest.map(|key| (key.epoch, key.sequence)),
            }
        })
    }

    fn snapshot_link(&self, peer: PeerId, link: &Link) -> LinkSnapshot {
        LinkSnapshot {
            peer,
            up: link.is_ready(),
            alive: link.is_ready() && link.health(self.now) == Health::Alive,
            child: self.assignment.children.contains(&peer),
            rtt: link.liveness.rtt(),
            buffered_bytes: link.in_flight,
        }
    }
}
