//! Sends the requests to the CDN, and limits them.
//!
//! At most [`MAX_CONCURRENT`] objects are read at once; other reads wait. Redirects, waiting times
//! and lengths are bounded. The only reads that are repeated here are those at a viewer's own
//! addresses, which may have expired.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use espalier_media::hls::{MediaPlaylist, Variables, parse_media_playlist};
use espalier_media::limits::MAX_OBJECT_LEN;
use espalier_peer_core::{Event, FetchId, FetchRequest, FetchUpdate, TrackName};
use reqwest::header::{HeaderMap, RANGE};
use reqwest::{StatusCode, redirect};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use super::client::CdnClient;
use super::playlist::{Extent, read_playlist};
use super::response::{CdnError, is_partial};
use crate::entry::Entry;

/// The header that tells an origin which peer sent a request.
pub(super) const PEER_HEADER: &str = "X-Peer-Id";
/// How many objects are read at once.
const MAX_CONCURRENT: usize = 8;
/// How long connecting to a server may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a response may make no progress.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// How long one read may take in total.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(60);
/// The shortest body that is used to measure the connection's speed, in bytes. The time that a
/// shorter one takes is mostly latency.
const TELLING_BODY: u64 = 64 * 1024;
/// How many times an object is read at this viewer's own addresses, which may have expired, before
/// the signer's address is used.
const OWN_TRIES: usize = 2;
/// The longest body that is read, in bytes: the longest object that is allowed.
const MAX_BODY: u64 = MAX_OBJECT_LEN;

/// What all reads share.
#[derive(Debug, Clone)]
pub(super) struct Reader {
    http: CdnClient,
    turns: Arc<Semaphore>,
    /// The highest rate of any read so far, in bit/s.
    fastest: Arc<AtomicU64>,
    events: mpsc::Sender<Event>,
    entry: Option<Arc<Entry>>,
}

impl Reader {
    pub(super) fn new(peer: &str, events: mpsc::Sender<Event>) -> anyhow::Result<Self> {
        let mut headers = HeaderMap::new();
        headers.insert(PEER_HEADER, peer.parse()?);
        let http = reqwest::Client::builder()
            .user_agent(concat!("espalier-peer/", env!("CARGO_PKG_VERSION")))
            .default_headers(headers)
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(READ_TIMEOUT)
            .timeout(TOTAL_TIMEOUT)
            .redirect(redirect::Policy::limited(5))
            .build()?;
        Ok(Self {
            http: CdnClient::new(http),
            turns: Arc::new(Semaphore::new(MAX_CONCURRENT)),
            fastest: Arc::default(),
            events,
            entry: None,
        })
    }

    pub(super) fn client(&self) -> CdnClient {
        self.http.clone()
    }

    pub(super) fn enter(&mut self, entry: Arc<Entry>) {
        self.entry = Some(entry);
    }

    pub(super) fn fastest_bps(&self) -> u64 {
        self.fastest.load(Ordering::Relaxed)
    }

    /// Reads an object, at this viewer's own address if it has one. Reports its bytes as they
    /// arrive.
    pub(super) async fn object(&self, request: &FetchRequest) -> Result<(), CdnError> {
        let Some(entry) = &self.entry else {
            return self.resource(request).await;
        };
        for _ in 0..OWN_TRIES {
            let own = entry.object(&request.object, request.range).await;
            let Some((uri, range)) = own else { break };
            let own = FetchRequest { uri, range, ..request.clone() };
            match self.resource(&own).await {
                Err(CdnError::Status(status)) if has_expired(status) => entry.expired().await,
                outcome => return outcome,
            }
        }
        self.resource(request).await
    }

    async fn resource(&self, request: &FetchRequest) -> Result<(), CdnError> {
        let Ok(_turn) = self.turns.acquire().await else {
            return Ok(());
        };
        let is_urgent = request.object.track.is_parts();
        let get = self.http.get(&request.uri, is_urgent).await;
        self.update(request.id, FetchUpdate::Sent).await;
        let asked = Instant::now();
        let sent = get.send(|get| match request.range {
            Some(range) => get.header(RANGE, range.http_value()),
            None => get,
        });
        let mut response = sent.await?;
        let partial = is_partial(response.status(), response.headers(), request.range)?;
        let length = response.content_length();
        if length.is_some_and(|length| length > MAX_BODY) {
            return Err(CdnError::TooLong(MAX_BODY));
        }
        self.update(request.id, FetchUpdate::Started { partial, length }).await;
        let mut read: u64 = 0;
        while let Some(bytes) = response.chunk().await? {
            read = read.saturating_add(u64::try_from(bytes.len()).unwrap_or(u64::MAX));
            if read > MAX_BODY {
                return Err(CdnError::TooLong(MAX_BODY));
            }
            self.update(request.id, FetchUpdate::Body(bytes)).await;
        }
        if read >= TELLING_BODY {
            let bps = bits_per_second(read, asked.elapsed());
            self.fastest.fetch_max(bps, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Reads a track's media playlist, at this viewer's own address if it has one.
    pub(super) async fn playlist(
        &self,
        track: &TrackName,
        mut uri: String,
        mut variables: Variables,
    ) -> Result<MediaPlaylist, CdnError> {
        if let Some(entry) = &self.entry
            && let Some(own) = entry.playlist_named(track.as_str()).await
        {
            (uri, variables) = (own, entry.variables().await);
        }
        let (text, base) = read_playlist(&self.http, &uri, Extent::Newest).await?;
        Ok(parse_media_playlist(&text, &base, &variables)?)
    }

    async fn update(&self, id: FetchId, update: FetchUpdate) {
        self.tell(Event::Fetch { id, update }).await;
    }

    /// Sends an event to the engine.
    pub(super) async fn tell(&self, event: Event) {
        // The send fails only when the peer is shutting down, which ends this task too.
        drop(self.events.send(event).await);
    }
}

/// Returns whether a status may mean that an address of this viewer's own has expired.
pub(crate) fn has_expired(status: StatusCode) -> bool {
    matches!(status.as_u16(), 401 | 403 | 404 | 410)
}

pub(super) fn bits_per_second(bytes: u64, time: Duration) -> u64 {
    let bps = u128::from(bytes) * 8_000_000 / time.as_micros().max(1);
    u64::try_from(bps).unwrap_or(u64::MAX)
}
