//! What all jobs know, and how they reach the shell.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use espalier_media::{Descriptor, ObjectKind, TrackKind, dash};
use espalier_peer_core as relay;
use http::HeaderMap;

use crate::calls::{Calls, Pending};
use crate::catalogue::Catalogue;
use crate::command::{Call, CallKind, Command, Notice};
use crate::config::{ProxyConfig, Source};
use crate::copies::Copies;
use crate::credentials::{Credentials, web_url};
use crate::delta::Deltas;
use crate::demand::Demand;
use crate::downlink::{Downlink, Load};
use crate::fallback::Fallback;
use crate::matcher::Matcher;
use crate::membership::Presence;
use crate::speeds::Speeds;
use crate::steering::Steering;
use crate::store::Store;
use crate::time_shift::TimeShift;
use crate::uploads::Uploads;

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) config: ProxyConfig,
    pub(crate) now: Duration,
    /// The earliest time for which a job waits.
    pub(crate) wake_at: Option<Duration>,
    pub(crate) commands: VecDeque<Command>,
    pub(crate) calls: Calls,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) playlists: Playlists,
    pub(crate) player: Player,
    pub(crate) matchers: BTreeMap<TrackKind, Matcher>,
    pub(crate) copies: Copies,
    pub(crate) downlink: Downlink,
    pub(crate) speeds: Speeds,
    /// What the relay engine has published, while there is one.
    pub(crate) store: Option<Store>,
    /// Media bytes that came from the CDN without the relay engine.
    pub(crate) plain_bytes: u64,
    /// Objects that came from the CDN because their descriptors were overdue.
    pub(crate) bypassed_objects: u64,
    /// Whether the origin has no need for this viewer to share.
    pub(crate) is_spare: bool,
}

/// What is known of the viewer's playlists.
#[derive(Debug, Default)]
pub(crate) struct Playlists {
    /// The viewer's own URL of the stream, or else the channel's once a node has named it.
    pub(crate) source: Option<String>,
    pub(crate) catalogue: Catalogue,
    pub(crate) fallback: Fallback,
    pub(crate) steering: Steering,
    /// The delta updates of each media playlist.
    pub(crate) deltas: BTreeMap<String, Deltas>,
    pub(crate) uploads: Uploads,
    /// When the master playlist was last loaded to get a new session.
    pub(crate) renewed_at: Option<Duration>,
}

/// What is known of the viewer's players.
#[derive(Debug, Default)]
pub(crate) struct Player {
    pub(crate) demand: Demand,
    pub(crate) presence: Presence,
    /// The parameters that it adds to its URLs, apart from its own state. They may be a token.
    pub(crate) query: String,
    /// The number of requests so far.
    pub(crate) requests: u64,
    /// The buffer that an app has reported, and when.
    pub(crate) buffer: Option<(Duration, Duration)>,
    /// Its last download. Without that, a new relay engine would take the CDN for slow, and ask it too early.
    pub(crate) measured: Option<relay::Event>,
    pub(crate) shift: TimeShift,
    /// Whether a player was ever sent to a server for want of its credentials.
    pub(crate) was_referred: bool,
}

impl State {
    pub(crate) fn new(config: ProxyConfig) -> Self {
        let mut state = Self {
            now: Duration::ZERO,
            wake_at: None,
            commands: VecDeque::new(),
            calls: Calls::default(),
            credentials: Arc::new(Credentials::new(config.access.clone())),
            playlists: Playlists::default(),
            player: Player::default(),
            matchers: BTreeMap::new(),
            copies: Copies::default(),
            downlink: Downlink::default(),
            speeds: Speeds::default(),
            store: None,
            plain_bytes: 0,
            bypassed_objects: 0,
            is_spare: false,
            config,
        };
        if let Some(source) = state.config.source.clone() {
            state.set_source(source);
        }
        state
    }

    pub(crate) fn set_source(&mut self, Source { url, login }: Source) {
        if let Some(url) = web_url(&url) {
            Arc::make_mut(&mut self.credentials).log_in(&url, login);
        }
        self.playlists.source = Some(url);
    }

    /// Returns whether a time has come. Otherwise the engine is woken then.
    pub(crate) fn is_due(&mut self, at: Duration) -> bool {
        if at > self.now {
            self.wake_at = Some(self.wake_at.map_or(at, |earliest| earliest.min(at)));
        }
        at <= self.now
    }

    /// Has the engine woken at the next whole number of intervals `since` a time.
    pub(crate) fn wake_every(&mut self, interval: Duration, since: Duration) {
        let passed = self.now.saturating_sub(since).as_nanos() / interval.as_nanos();
        self.is_due(since + interval * u32::try_from(passed + 1).unwrap_or(u32::MAX));
    }

    /// Waits for a time.
    pub(crate) fn at(&mut self, time: Duration) -> Poll<()> {
        if self.is_due(time) { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Returns the result of some work, or `None` if there is none by this time.
    pub(crate) fn by<T>(&mut self, until: Duration, work: Poll<T>) -> Poll<Option<T>> {
        match work {
            Poll::Ready(result) => Poll::Ready(Some(result)),
            Poll::Pending => self.at(until).map(|()| None),
        }
    }

    /// Waits until the store is ready for something, at most `until` a time. Without a store, there is
    /// nothing to wait for.
    pub(crate) fn await_store(
        &mut self,
        until: Duration,
        is_ready: impl Fn(&Store) -> bool,
    ) -> Poll<()> {
        if self.store.as_ref().is_none_or(is_ready) { Poll::Ready(()) } else { self.at(until) }
    }

    pub(crate) fn tell(&mut self, event: relay::Event) {
        self.commands.push_back(Command::Tell(event));
    }

    pub(crate) fn note(&mut self, notice: Notice) {
        self.commands.push_back(Command::Note(notice));
    }

    pub(crate) fn call(&mut self, url: String, kind: CallKind) -> Pending {
        self.calls.start(Call { url, kind }, &mut self.commands)
    }

    /// Requests a file, or a range of it.
    pub(crate) fn fetch(&mut self, url: &str, range: Option<String>) -> Pending {
        // The player of an MPD sees only one of its CDNs, so the proxy changes between them.
        let mut renditions = self.playlists.catalogue.renditions.values();
        let fails_over = renditions.any(|rendition| dash::is_track(&rendition.uri));
        self.call(url.to_owned(), CallKind::File { range, fails_over })
    }

    /// Keeps a player's headers for all further requests to a server, also those of the relay engine.
    pub(crate) fn remember(&mut self, uri: &str, headers: Option<&HeaderMap>) {
        if let Some((url, headers)) = web_url(uri).zip(headers) {
            Arc::make_mut(&mut self.credentials).remember(&url, headers);
        }
    }

    /// Returns whether a request gets credentials here that the player does not have.
    pub(crate) fn holds_credentials(&self, uri: &str) -> bool {
        web_url(uri)
            .is_some_and(|url| self.config.cookies.has_any(&url) || self.credentials.adds_any(&url))
    }

    /// Returns whether the CDN's answer may depend on who the viewer is.
    pub(crate) fn identifies_viewer(&self, uri: &str) -> bool {
        web_url(uri).is_some_and(|url| {
            self.config.cookies.has_any(&url) || self.credentials.are_personal(&url)
        })
    }

    pub(crate) fn matcher(&mut self, kind: TrackKind) -> &mut Matcher {
        self.matchers.entry(kind).or_default()
    }

    /// Returns whether the CDN gives this viewer bytes of its own, as with forensic watermarks.
    pub(crate) fn is_marked(&self) -> bool {
        self.matchers.values().any(Matcher::is_marked)
    }

    /// Returns whether the viewer's bytes cannot come from the tree, as far as the evidence shows.
    pub(crate) fn cannot_share(&self) -> bool {
        self.matchers.values().any(|matcher| matcher.stays_out() || matcher.cannot_sample())
    }

    /// Returns whether the CDN is no alternative to the tree: it is closed to the viewer, or has not sent this
    /// playlist.
    pub(crate) fn spares_cdn(&self, playlist: &str) -> bool {
        self.store.as_ref().is_some_and(|store| store.is_cdn_closed)
            || self.playlists.fallback.is_active(playlist)
    }

    /// Returns the newest signed segment of a playlist's track, also if the viewer does not receive that.
    pub(crate) fn newest(&self, playlist: &str) -> Option<Arc<Descriptor>> {
        let track = self.playlists.catalogue.track(playlist)?.index;
        let store = self.store.as_ref()?;
        let overheard = store.overheard(track, ObjectKind::Segment).pop();
        overheard.or_else(|| store.descriptors(track, ObjectKind::Segment, None).pop())
    }

    pub(crate) fn load(&self) -> Load {
        let variant = self.player.demand.variant(self.now);
        let playlist = variant.map_or("", |(name, _)| name);
        let plays_parts = variant.is_some_and(|(_, last)| last.key.kind == ObjectKind::Part);
        Load {
            rung: self.playlists.catalogue.rung(playlist),
            has_parts: plays_parts || self.store.as_ref().is_some_and(Store::has_parts),
            spares_cdn: self.spares_cdn(playlist),
        }
    }

    pub(crate) fn update_downlink(&mut self) {
        self.downlink.update(self.load(), self.now);
    }

    /// Records that the player has downloaded so many bytes of video in this time.
    pub(crate) fn downloaded(&mut self, bytes: u64, time: Duration) {
        let load = self.load();
        let is_proving = self.matchers.values().any(Matcher::is_proving);
        let played = self.player.demand.played(self.now).filter(|_| is_proving);
        let doubled: Vec<_> = played.filter_map(|(name, _)| self.newest(name)).collect();
        self.downlink.rate.downloaded(bytes, time, self.now, load.has_parts);
        self.downlink.measured(load, &doubled, self.now);
    }

    /// Returns how far the player is behind live, if there is one.
    pub(crate) fn latency(&self) -> Option<Duration> {
        self.player.demand.played(self.now).map(|(_, playhead)| playhead.latency).max()
    }
}
