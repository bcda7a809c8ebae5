//! Sends the requests to the CDN, and limits them.
//!
//! At most [`MAX_CONCURRENT`] objects are read at once; other reads wait. Redirects, waiting times
//! and lengths are bounded.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::limits::MAX_OBJECT_LEN;
use espalier_peer_core::{Event, FetchId, FetchRequest, FetchUpdate, PeerId};
use espalier_peer_proxy::{DownloadEnd, DownloadSource};
use reqwest::header::RANGE;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use super::client::CdnClient;
use super::response::{CdnError, is_partial};
use crate::proxy::{Download, Proxy};

/// How many objects are read at once.
const MAX_CONCURRENT: usize = 8;
/// How long connecting to a server may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a response may make no progress.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// How long one read may take in total.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(60);

/// What all reads share.
#[derive(Debug, Clone)]
pub(super) struct Reader {
    http: CdnClient,
    turns: Arc<Semaphore>,
    events: mpsc::Sender<Event>,
    pub(super) proxy: Arc<Proxy>,
}

impl Reader {
    pub(super) fn new(
        peer: PeerId,
        proxy: Arc<Proxy>,
        events: mpsc::Sender<Event>,
    ) -> reqwest::Result<Self> {
        let http = proxy.client().configured(Some(peer), |it| {
            it.connect_timeout(CONNECT_TIMEOUT).read_timeout(READ_TIMEOUT).timeout(TOTAL_TIMEOUT)
        })?;
        Ok(Self { http, turns: Arc::new(Semaphore::new(MAX_CONCURRENT)), events, proxy })
    }

    /// Reads an object at this viewer's own URL. Reports its bytes as they arrive.
    pub(super) async fn object(&self, request: &FetchRequest) -> Result<(), CdnError> {
        let mut download = Download::new(&self.proxy, request.clone());
        let uri = match download.source().await {
            DownloadSource::Url(uri) => uri,
            DownloadSource::Copy(bytes) => {
                self.reuse(request, bytes).await;
                return Ok(());
            }
            DownloadSource::Unlisted => {
                return Err(CdnError::Unusable("the viewer's playlist does not list it"));
            }
        };
        let own = FetchRequest { uri, ..request.clone() };
        let http = self.http.with(download.credentials());
        let outcome = tokio::select! {
            outcome = self.resource(&http, &own) => outcome,
            () = download.stopped() => Err(CdnError::Unusable("the player has left this CDN")),
        };
        download.end =
            outcome.as_ref().cloned().unwrap_or_else(|error| DownloadEnd::Failed(error.failure()));
        outcome.map(drop)
    }

    /// Reports bytes that the player has downloaded.
    async fn reuse(&self, request: &FetchRequest, bytes: Bytes) {
        self.proxy.shell().reused.insert(request.id);
        let length = Some(bytes.len() as u64);
        let started = FetchUpdate::Started { partial: request.range.is_some(), length };
        for update in [FetchUpdate::Sent, started, FetchUpdate::Body(bytes)] {
            self.update(request.id, update).await;
        }
    }

    async fn resource(
        &self,
        http: &CdnClient,
        request: &FetchRequest,
    ) -> Result<DownloadEnd, CdnError> {
        let _turn = self.turns.acquire().await;
        let (is_urgent, mut asked) = (request.object.track.is_parts(), Instant::now());
        let begins = async {
            self.update(request.id, FetchUpdate::Sent).await;
            asked = Instant::now();
        };
        let sent = http.get(&request.uri, is_urgent, begins, |get| match request.range {
            Some(range) => get.header(RANGE, range.http_value()),
            None => get,
        });
        let mut response = sent.await?;
        let partial = is_partial(response.status(), response.headers(), request.range)?;
        let length = response.content_length();
        if length.is_some_and(|length| length > MAX_OBJECT_LEN) {
            return Err(CdnError::TooLong(MAX_OBJECT_LEN));
        }
        self.update(request.id, FetchUpdate::Started { partial, length }).await;
        // Downloads that run together share the connection.
        let running = u32::try_from(MAX_CONCURRENT - self.turns.available_permits()).unwrap_or(1);
        let mut read: u64 = 0;
        while let Some(bytes) = response.chunk().await? {
            read = read.saturating_add(u64::try_from(bytes.len()).unwrap_or(u64::MAX));
            if read > MAX_OBJECT_LEN {
                return Err(CdnError::TooLong(MAX_OBJECT_LEN));
            }
            self.update(request.id, FetchUpdate::Body(bytes)).await;
        }
        Ok(DownloadEnd::Complete { length: read, time: asked.elapsed() / running })
    }

    pub(super) async fn update(&self, id: FetchId, update: FetchUpdate) {
        // The send fails only when the peer is shutting down, which ends this task too.
        drop(self.events.send(Event::Fetch { id, update }).await);
    }
}
