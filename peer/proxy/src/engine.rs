//! The proxy engine's public interface. It records each event, and then lets all jobs go on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use espalier_media::{Statement, TrackKind};
use espalier_peer_core::{PeerRole, Publication};

use crate::command::{Command, Notice};
use crate::config::{ProxyConfig, Source};
use crate::credentials::Credentials;
use crate::event::{CallId, DownloadEnd, DownloadId, Event, RequestId};
use crate::jobs::{CdnCheck, Download, Exchange};
use crate::matcher::Matcher;
use crate::membership::Presence;
use crate::reception::Reception;
use crate::state::State;
use crate::store::Store;

/// Makes all decisions about a player's requests.
#[derive(Debug)]
pub struct ProxyEngine {
    state: State,
    exchanges: BTreeMap<RequestId, Exchange>,
    downloads: BTreeMap<DownloadId, Download>,
    /// These two belong to the running relay engine.
    reception: Option<Reception>,
    check: Option<CdnCheck>,
}

/// What the proxy adds to a peer's statistics and reports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Media bytes that came from the CDN without the relay engine.
    pub plain_bytes: u64,
    /// Objects that came from the CDN because their descriptors were overdue.
    pub bypassed_objects: u64,
    /// The rate of the fastest download.
    pub fastest_bps: u64,
    /// That of the last two downloads, whichever was faster.
    pub download_bps: u64,
    /// How far the player is behind live, if there is one.
    pub latency: Option<Duration>,
    /// Whether the CDN gives this viewer bytes of its own, as with forensic watermarks.
    pub is_marked: bool,
    /// Whether it stays out of the tree for that reason. It tries again now and then.
    pub stays_out: bool,
    /// Whether it cannot share because its URLs need samples, and the CDN ignores `Range`.
    pub cannot_sample: bool,
    /// How many video segments in a row had the signed bytes, although the CDN knows who the viewer is.
    pub equal_segments: u32,
}

impl ProxyEngine {
    /// Creates an engine that has seen neither a player nor a relay engine.
    #[must_use]
    pub fn new(config: ProxyConfig) -> Self {
        Self {
            state: State::new(config),
            exchanges: BTreeMap::new(),
            downloads: BTreeMap::new(),
            reception: None,
            check: None,
        }
    }

    /// Handles an event. Execute all commands from [`Self::poll_command`] afterwards.
    pub fn handle(&mut self, event: Event, now: Duration) {
        let state = &mut self.state;
        state.now = state.now.max(now);
        match event {
            Event::Request(id, request) => self.exchanges.extend(Exchange::new(state, id, request)),
            Event::Sent(id, length) => {
                self.exchanges.entry(id).and_modify(|exchange| exchange.on_sent(length));
            }
            Event::Abandoned(id) => drop(self.exchanges.remove(&id)),
            Event::Buffer(buffer) => state.player.buffer = buffer.map(|buffer| (buffer, state.now)),
            Event::Call(id, update) => state.calls.update(id, update),
            Event::NetworkChanged => state.calls.reconnect(&mut state.commands),
            Event::Access(access) => Arc::make_mut(&mut state.credentials).configure(access),
            Event::AgentStarted(role) => self.on_agent_started(role),
            Event::AgentEnded => (state.store, self.reception, self.check) = (None, None, None),
            Event::Welcomed { origin, viewer_address_parts } => {
                self.on_welcome(origin, &viewer_address_parts);
            }
            Event::CdnClosed(is_closed) => {
                state.store.iter_mut().for_each(|store| store.is_cdn_closed = is_closed);
                state.update_downlink();
            }
            Event::Unmarked(is_unmarked) => state.matcher(TrackKind::Variant).vouch(is_unmarked),
            Event::Needed(is_needed) => {
                if std::mem::replace(&mut state.is_spare, !is_needed) {
                    state.player.presence.participation.taken(state.now);
                }
            }
            Event::Published(publication) => self.on_publication(publication),
            Event::Download(id, request) => {
                self.downloads.insert(id, Download::new(state, id, request));
            }
            Event::DownloadEnded(id, end) => self.on_download_ended(id, end),
            Event::Timeout => {}
        }
        while self.advance() {}
    }

    /// Returns the next command. The commands must be executed in order.
    pub fn poll_command(&mut self) -> Option<Command> {
        self.state.commands.pop_front()
    }

    /// Returns when to call [`Self::handle`] with [`Event::Timeout`]. Call this again after each event.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.state.wake_at
    }

    /// Lets each job go on as far as it can. Returns whether one has acted, which may help another.
    fn advance(&mut self) -> bool {
        let state = &mut self.state;
        let before = state.commands.len();
        state.wake_at = None;
        self.exchanges.retain(|_, exchange| exchange.poll(state).is_pending());
        self.downloads.retain(|_, download| download.poll(state).is_pending());
        if state.downlink.overdue_at.is_some_and(|at| state.is_due(at)) {
            state.update_downlink();
        }
        self.check.take_if(|check| check.poll(state).is_ready());
        self.reception.iter_mut().for_each(|reception| reception.review(state));
        state.calls.sweep(&mut state.commands);
        state.commands.len() > before
    }

    fn on_agent_started(&mut self, role: PeerRole) {
        self.state.store = Some(Store::new(self.state.now));
        self.reception = (role != PeerRole::Relay).then(|| Reception::new(&self.state));
        self.check = Some(CdnCheck::default());
        if let Some(measured) = self.state.player.measured.clone() {
            self.state.tell(measured);
        }
        self.state.player.presence.participation.begin(self.state.now);
    }

    fn on_welcome(&mut self, origin: Source, viewer_address_parts: &[String]) {
        if self.state.config.source.is_none() {
            self.state.set_source(origin);
        }
        for kind in [TrackKind::Variant, TrackKind::Audio, TrackKind::Video, TrackKind::Subtitles] {
            self.state.matcher(kind).ignore(viewer_address_parts);
        }
    }

    fn on_publication(&mut self, publication: Publication) {
        let state = &mut self.state;
        let Some(store) = &mut state.store else { return };
        if let Publication::Header(statement) = &publication
            && let Statement::Master(master) = &**statement
        {
            state.playlists.catalogue.follow(master);
        }
        if let Some(object) = store.apply(publication, state.now) {
            state.note(Notice::Completed(object));
        }
    }

    fn on_download_ended(&mut self, id: DownloadId, end: DownloadEnd) {
        let Some(download) = self.downloads.remove(&id) else { return };
        self.downloads.extend(download.end(&mut self.state, end).map(|rest| (id, rest)));
    }

    /// Returns what decides on the headers of each call and download.
    #[must_use]
    pub fn credentials(&self) -> Arc<Credentials> {
        Arc::clone(&self.state.credentials)
    }

    /// Returns whether so much of a call's body waits for the player that the shell should read no more.
    #[must_use]
    pub fn is_backed_up(&self, call: CallId) -> bool {
        self.state.calls.is_backed_up(call)
    }

    /// Returns what the running relay engine has published.
    #[must_use]
    pub fn store(&self) -> Option<&Store> {
        self.state.store.as_ref()
    }

    /// Returns what decides whether an app's viewer is in the tree.
    pub fn presence(&mut self) -> &mut Presence {
        &mut self.state.player.presence
    }

    /// Returns the figures as of `now`.
    #[must_use]
    pub fn statistics(&self, now: Duration) -> Statistics {
        let state = &self.state;
        Statistics {
            plain_bytes: state.plain_bytes,
            bypassed_objects: state.bypassed_objects,
            fastest_bps: state.speeds.fastest_bps,
            download_bps: state.speeds.recent_bps(),
            latency: state.player.demand.played(now).map(|(_, playhead)| playhead.latency).max(),
            is_marked: state.is_marked(),
            stays_out: state.matchers.values().any(Matcher::stays_out),
            cannot_sample: state.matchers.values().any(Matcher::cannot_sample),
            equal_segments: state
                .matchers
                .get(&TrackKind::Variant)
                .map_or(0, Matcher::equal_segments),
        }
    }

    /// Returns the label of the variant that is played, and its declared bandwidth in bit/s.
    #[must_use]
    pub fn variant(&self) -> Option<(String, u64)> {
        let playheads = self.state.player.demand.playheads.iter();
        let variants = playheads.filter(|(_, playhead)| playhead.last.kind == TrackKind::Variant);
        let (name, playhead) = variants.max_by_key(|(_, playhead)| playhead.requested_at)?;
        Some((self.state.playlists.catalogue.label(name), playhead.last.bandwidth_bps))
    }
}
