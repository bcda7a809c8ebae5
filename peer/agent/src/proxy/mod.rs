//! The local proxy, through which the players of `espalier-peer` and of apps get their stream.
//!
//! ```text
//!  player ─► routes ─┬─► playlists ─────────────► the viewer's CDN
//!                    └─► media ─┬─► transfer ───► the viewer's CDN
//!                               └─► matcher ────► tree: the store and the engine of an agent
//! ```
//!
//! Invariants:
//! - The player reads the viewer's own playlists, and notices nothing when an agent comes or goes. The
//!   tree's playlists stand in only for a viewer that cannot load the channel's (`fallback`).
//! - Only URLs that these playlists name are requested, so the proxy is not an open one.

mod blocking;
mod catalogue;
mod copies;
mod delta;
mod demand;
mod downloads;
mod drift;
mod fallback;
mod listing;
mod matcher;
mod media;
mod playlists;
mod presence;
mod rate;
mod routes;
mod segment_lines;
mod shift;
mod signed_playlist;
mod sources;
mod steering;
#[cfg(test)]
mod tests;
mod transfer;
mod tree;
mod uploads;
mod urls;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use espalier_media::TrackKind;
use espalier_proto::v1;
use reqwest::header::HeaderMap;
use ring::hmac;
use tokio::sync::watch;
use tokio::time::Instant;

use self::matcher::Matcher;
pub(crate) use self::routes::{allow_all_origins, router};
pub(crate) use self::tree::Tree;
use self::urls::Urls;
use crate::cdn::CdnClient;
use crate::config::AgentConfig;

#[derive(Debug)]
pub(crate) struct Proxy {
    /// The first folder of all local URLs: the channel's name, or a secret in an app.
    pub(crate) folder: String,
    /// That folder's URL in an app. Other hosts may use `espalier-peer`, so its URLs are relative.
    pub(crate) root: OnceLock<String>,
    is_app: bool,
    /// The viewer's own URL of the stream, and the channel's.
    source: Option<String>,
    origin: watch::Sender<Option<String>>,
    generated_at: Option<String>,
    /// Changes with the device's network.
    pub(crate) client: watch::Sender<CdnClient>,
    /// Signs the local URLs that contain a remote one.
    key: hmac::Key,
    /// Announces each request of a player.
    requests: watch::Sender<()>,
    copies: copies::Copies,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    catalogue: catalogue::Catalogue,
    fallback: fallback::Fallback,
    steering: steering::Steering,
    demand: demand::Demand,
    /// The delta updates of each media playlist.
    deltas: HashMap<String, delta::Deltas>,
    uploads: uploads::Uploads,
    matchers: HashMap<TrackKind, Matcher>,
    /// When the master playlist was last loaded to get a new session.
    renewed_at: Option<Instant>,
    /// Whether the last request behind live has waited in vain for its descriptor.
    lacks_archive: bool,
    pub(crate) presence: presence::Presence,
    pub(crate) rate: rate::Rate,
    pub(crate) tree: Option<Arc<Tree>>,
    /// The buffer that an app has reported, and when.
    pub(crate) buffer: Option<(Duration, Instant)>,
    /// Why the player was redirected to the CDN.
    pub(crate) redirected: Option<String>,
    /// Whether that has ever happened for want of its credentials.
    has_referred: bool,
    /// Media bytes that came from the CDN without the engine.
    pub(crate) plain_bytes: u64,
    /// The engine's downloads that are answered with such bytes, which must not count twice.
    pub(crate) reused: std::collections::BTreeSet<espalier_peer_core::FetchId>,
    /// Objects that came from the CDN because their descriptors were overdue.
    pub(crate) bypassed_objects: u64,
}

/// What a player has sent beside the path.
#[derive(Debug, Default)]
struct Asked {
    headers: Option<HeaderMap>,
    query: String,
}

impl Asked {
    /// Returns the same request without the parameters that begin with one of these texts.
    fn without(&self, prefixes: &[&str]) -> Self {
        let is_kept = |pair: &&str| !prefixes.iter().any(|prefix| pair.starts_with(prefix));
        let pairs: Vec<_> = self.query.split('&').filter(is_kept).collect();
        Self { headers: self.headers.clone(), query: pairs.join("&") }
    }
}

impl Proxy {
    pub(crate) fn new(config: &AgentConfig, is_app: bool) -> reqwest::Result<Arc<Self>> {
        let client = CdnClient::new((!is_app).then_some(config.peer))?;
        client.set_credentials(config);
        Ok(Arc::new(Self {
            folder: if is_app {
                format!("{:032x}", rand::random::<u128>())
            } else {
                config.channel.clone()
            },
            root: OnceLock::new(),
            is_app,
            generated_at: config.generated_at.clone(),
            source: config.source.as_ref().map(|it| client.log_in(it)),
            origin: watch::Sender::default(),
            client: watch::Sender::new(client),
            key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
            requests: watch::Sender::default(),
            copies: copies::Copies::default(),
            state: Mutex::default(),
        }))
    }

    /// After a panic the player must still get the stream, and no field depends on another.
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn client(&self) -> CdnClient {
        self.client.borrow().clone()
    }

    /// Replaces all connections to the CDN.
    pub(crate) fn reconnect(&self) {
        if let Ok(client) = self.client().reconnected() {
            self.client.send_replace(client);
        }
    }

    pub(crate) fn welcomed(&self, welcome: &v1::Welcome) {
        if self.source.is_none() {
            self.origin.send_replace(Some(self.client().log_in(&welcome.origin_uri)));
        }
        for kind in [TrackKind::Variant, TrackKind::Audio, TrackKind::Video, TrackKind::Subtitles] {
            self.state().matcher(kind).urls = Urls::ignoring(&welcome.viewer_address_parts);
        }
    }

    /// Does some work, and begins it again whenever the network changes.
    async fn persist<F: Future>(&self, work: impl Fn(CdnClient) -> F) -> F::Output {
        let mut clients = self.client.subscribe();
        loop {
            let client = clients.borrow_and_update().clone();
            tokio::select! {
                done = Box::pin(work(client)) => return done,
                Ok(()) = clients.changed() => {}
            }
        }
    }
}

impl State {
    fn matcher(&mut self, kind: TrackKind) -> &mut Matcher {
        self.matchers.entry(kind).or_default()
    }

    /// Returns whether the CDN gives this viewer bytes of its own, as with forensic watermarks.
    pub(crate) fn is_marked(&self) -> bool {
        self.matchers.values().any(|it| it.is_marked)
    }

    /// Returns how far the player is behind live, if there is one.
    pub(crate) fn latency(&self) -> Option<Duration> {
        self.demand.played(Instant::now()).map(|(_, it)| it.latency).max()
    }

    /// Returns the label of the variant that is played, and its declared bandwidth in bit/s.
    pub(crate) fn variant(&self) -> Option<(String, u64)> {
        let variants =
            self.demand.playheads.iter().filter(|it| it.1.last.kind == TrackKind::Variant);
        let (name, playhead) = variants.max_by_key(|it| it.1.requested_at)?;
        Some((self.catalogue.label(name), playhead.last.bandwidth_bps))
    }
}
