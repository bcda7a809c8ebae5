//! Segments that the origin lists and that are older than the peer's own. With them a player can
//! start over, or watch an event from its beginning.
//!
//! They come from the CDN, for this viewer only. They are not signed, so they are never relayed.
//! The CDN's playlist is read again when the peer's own first segment gets close to the end of what
//! was read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use espalier_media::hls::{self, MediaPlaylist, Variables};
use espalier_media::{Descriptor, HashedObject, ObjectHasher, ObjectKey, ObjectKind, TrackIndex};
use futures::StreamExt as _;
use tokio::time::{Instant, timeout};

use crate::cdn::{CdnClient, Extent, read_playlist};
use crate::store::{Store, TrackView};

/// If an origin lists no more segments than this, the peer has all of them after some seconds, and
/// nothing is read here.
const SHORT_WINDOW: u32 = 8;
/// The playlist is read again when the peer's own first segment is this close to its end, in
/// segments.
const AHEAD: u64 = 5;
/// How long a player's request for a playlist waits for the CDN's playlist.
const CDN_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the CDN's playlists are not read again after a failure.
const PAUSE: Duration = Duration::from_secs(10);

/// The older segments of every track that the player reads.
#[derive(Debug)]
pub(super) struct Past {
    http: CdnClient,
    store: Arc<Store>,
    tracks: Mutex<BTreeMap<TrackIndex, Arc<Listed>>>,
    /// Locked while a playlist is read, so that only one is read at a time. Contains the time of
    /// the last failure.
    reading: tokio::sync::Mutex<Option<Instant>>,
}

/// What a playlist of the CDN has listed.
#[derive(Debug)]
pub(super) struct Listed {
    epoch: u32,
    /// The segments and their init sections. Some are from the previous playlist.
    objects: BTreeMap<ObjectKey, Descriptor>,
    /// The sequence number of the first segment listed.
    first: u64,
    /// The sequence number that follows the last segment's.
    end: u64,
}

/// What the peer knows of a track while it reads the CDN's playlist.
struct Known {
    track: TrackIndex,
    epoch: u32,
    /// The sequence number of a segment that the peer has, and its discontinuity sequence number.
    own: (u64, u64),
    /// The number by which the playlists so far name each segment's init section.
    inits: BTreeMap<u64, u64>,
    /// What the CDN's playlist listed when it was last read.
    earlier: Option<Arc<Listed>>,
}

impl Past {
    pub(super) fn new(http: CdnClient, store: Arc<Store>) -> Self {
        Self { http, store, tracks: Mutex::default(), reading: tokio::sync::Mutex::default() }
    }

    /// Reads the CDN's playlist if the origin lists more segments than the peer has, and those
    /// known so far end before or shortly after the peer's own first segment. Returns true if the
    /// caller had to wait for the playlist and it was read.
    pub(super) async fn update(
        self: &Arc<Self>,
        source: impl Future<Output = (String, Variables)> + Send + 'static,
        view: &TrackView,
    ) -> bool {
        let (Some(header), Some((first, gaps))) = (view.header(), first_segment(view)) else {
            return false;
        };
        // The segment that is still being written counts too: it has a place in the peer's window.
        let own =
            view.media().map(|it| (it.key.epoch, it.key.sequence)).collect::<BTreeSet<_>>().len();
        let window = usize::try_from(header.window_segments).unwrap_or(usize::MAX);
        if (1..=SHORT_WINDOW).contains(&header.window_segments) || (window > 0 && own >= window) {
            return false;
        }
        let known = self.track(header.track.whole());
        let earlier = known.filter(|it| it.epoch == header.epoch);
        let end = earlier.as_ref().map(|it| it.end);
        if end.is_some_and(|end| end > first.sequence.saturating_add(AHEAD)) {
            return false;
        }
        let past = Arc::clone(self);
        let known = Known {
            track: header.track.whole(),
            epoch: header.epoch,
            own: (first.sequence, gaps),
            inits: named_inits(earlier.as_deref(), view),
            earlier,
        };
        let reading = tokio::spawn(async move { past.read(source, known).await });
        // The known segments still reach up to the peer's own, so the request need not wait.
        if end.is_some_and(|end| end >= first.sequence) {
            return false;
        }
        matches!(timeout(CDN_TIMEOUT, reading).await, Ok(Ok(true)))
    }

    /// Returns the older segments, if they reach up to the peer's own.
    pub(super) fn before(&self, view: &TrackView) -> Option<Arc<Listed>> {
        let (header, (first, _)) = (view.header()?, first_segment(view)?);
        let listed = self.track(header.track.whole())?;
        let reaches = listed.epoch == header.epoch && listed.end >= first.sequence;
        reaches.then_some(listed)
    }

    /// Answers a request for an older object with the CDN's response.
    pub(super) async fn object(
        self: &Arc<Self>,
        key: &ObjectKey,
        asked: Option<&header::HeaderValue>,
    ) -> Option<Response> {
        let listed = self.track(key.track)?;
        self.plain(listed.objects.get(key)?, asked).await
    }

    /// Answers a request for any object with the CDN's response, unverified.
    pub(super) async fn plain(
        self: &Arc<Self>,
        descriptor: &Descriptor,
        asked: Option<&header::HeaderValue>,
    ) -> Option<Response> {
        // Some origins list a segment before they have it. For a shared one, the signer waits.
        let mut pauses = [4, 2, 1]
            .map(|share| descriptor.duration / share)
            .into_iter()
            .take(if descriptor.is_unread { 3 } else { 0 });
        let sent = loop {
            let get = self.http.get(&descriptor.uri, false).await;
            let sent = get.send(|get| match (descriptor.byte_range, asked) {
                (Some(range), _) => get.header(header::RANGE, range.http_value()),
                (None, Some(range)) => get.header(header::RANGE, range),
                (None, None) => get,
            });
            match (sent.await, pauses.next()) {
                (Ok(answer), Some(pause)) if answer.status() == StatusCode::NOT_FOUND => {
                    tokio::time::sleep(pause).await
                }
                (sent, _) => break sent,
            }
        };
        let answer = match sent {
            Ok(answer) if answer.status().is_success() => answer,
            Ok(answer) => {
                let why = format!("the CDN answers {}\n", answer.status());
                return Some((StatusCode::BAD_GATEWAY, why).into_response());
            }
            Err(error) => {
                tracing::debug!(%error, "cannot read an object from the CDN for a player");
                let why = "the CDN does not answer\n";
                return Some((StatusCode::BAD_GATEWAY, why).into_response());
            }
        };
        let mut headers = HeaderMap::new();
        let mut status = StatusCode::OK;
        if descriptor.byte_range.is_none() {
            status = answer.status();
            let ranges = answer.headers().get(header::CONTENT_RANGE).cloned();
            headers.extend(ranges.map(|range| (header::CONTENT_RANGE, range)));
        }
        let length = answer.headers().get(header::CONTENT_LENGTH).cloned();
        headers.extend(length.map(|length| (header::CONTENT_LENGTH, length)));
        let media_type = super::content_type(descriptor.ext());
        let media_type = header::HeaderValue::from_static(media_type);
        headers.insert(header::CONTENT_TYPE, media_type);
        let past = Arc::clone(self);
        let count = move |part: &reqwest::Result<Bytes>| {
            let length = part.as_ref().map_or(0, |part| part.len() as u64);
            past.store.count_plain(length);
        };
        let body = Body::from_stream(answer.bytes_stream().inspect(count));
        Some((status, headers, body).into_response())
    }

    async fn read(&self, source: impl Future<Output = (String, Variables)>, known: Known) -> bool {
        let mut failed = self.reading.lock().await;
        let end = self.track(known.track).filter(|it| it.epoch == known.epoch).map(|it| it.end);
        if end != known.earlier.as_ref().map(|it| it.end) {
            // Another request has read it meanwhile.
            return true;
        }
        if failed.is_some_and(|at| at.elapsed() < PAUSE) {
            return false;
        }
        let (uri, variables) = source.await;
        match self.playlist(&uri, &variables).await {
            Ok(playlist) => {
                *failed = None;
                let listed = Listed::new(&playlist, &known);
                self.lock().insert(known.track, Arc::new(listed));
                true
            }
            Err(problem) => {
                tracing::debug!(%problem, "cannot read the CDN's playlist");
                *failed = Some(Instant::now());
                false
            }
        }
    }

    async fn playlist(&self, uri: &str, variables: &Variables) -> Result<MediaPlaylist, String> {
        let read = read_playlist(&self.http, uri, Extent::All).await;
        let (text, base) = read.map_err(|error| error.to_string())?;
        let playlist = hls::parse_media_playlist(&text, &base, variables);
        playlist.map_err(|error| error.to_string())
    }

    fn track(&self, track: TrackIndex) -> Option<Arc<Listed>> {
        self.lock().get(&track).cloned()
    }

    /// No code panics while it holds the lock, so the data behind a poisoned lock is consistent.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<TrackIndex, Arc<Listed>>> {
        self.tracks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Listed {
    fn new(playlist: &MediaPlaylist, known: &Known) -> Self {
        let (track, epoch) = (known.track, known.epoch);
        // Without `EXT-X-DISCONTINUITY-SEQUENCE`, each playlist counts discontinuities from its own
        // first segment.
        let (own, gaps) = known.own;
        let counted = playlist.segments.iter().find(|it| it.sequence == own);
        let before = counted
            .filter(|_| !playlist.counts_discontinuities)
            .map_or(0, |it| gaps.saturating_sub(it.discontinuity_sequence));
        let nothing: HashedObject = ObjectHasher::new().finish();
        let mut objects = BTreeMap::new();
        for run in playlist.segments.chunk_by(|a, b| a.init == b.init) {
            let init = run[0].init.as_ref().map(|init| {
                // An init section keeps its name, so that players do not read it again.
                let named = run.iter().find_map(|it| known.inits.get(&it.sequence));
                let sequence = named.copied().unwrap_or(run[0].sequence);
                init.descriptor(track, epoch, sequence, nothing.clone())
            });
            let named = init.as_ref().map(|init| init.key.sequence);
            objects.extend(init.map(|init| (init.key, init)));
            for segment in run {
                let mut descriptor = segment.descriptor(track, epoch, named, nothing.clone());
                descriptor.discontinuity_sequence =
                    segment.discontinuity_sequence.saturating_add(before);
                objects.insert(descriptor.key, descriptor);
            }
        }
        let end = playlist.last_sequence().map_or(0, |last| last.saturating_add(1));
        let first = playlist.segments.first().map_or(end, |it| it.sequence);
        let mut listed = Self { epoch, objects, first, end };
        if let Some(earlier) = &known.earlier {
            listed.keep(earlier);
        }
        listed
    }

    /// Keeps segments that have left the CDN's playlist for as long as they were listed there,
    /// because players may still request them.
    fn keep(&mut self, earlier: &Self) {
        let oldest = self.first.saturating_sub(self.end - self.first);
        let segments = earlier.objects.values().filter(|it| it.key.kind == ObjectKind::Segment);
        for segment in segments.filter(|it| (oldest..self.first).contains(&it.key.sequence)) {
            let init = segment.init_key().and_then(|key| earlier.objects.get(&key));
            for object in init.into_iter().chain([segment]) {
                let known = self.objects.entry(object.key);
                known.or_insert_with(|| object.clone());
            }
        }
    }

    /// Returns the objects that the peer does not have itself, up to its newest segment.
    pub(super) fn beside<'a>(
        &'a self,
        view: &'a TrackView,
    ) -> impl Iterator<Item = &'a Descriptor> {
        let own = view.objects.iter().filter_map(|it| it.descriptor());
        // A segment that the peer has in parts is the same segment.
        let place = |key: &ObjectKey| {
            let is_segment = key.kind == ObjectKind::Segment;
            let track = if is_segment { key.track.whole() } else { key.track };
            ObjectKey { track, ..*key }
        };
        let own: BTreeSet<ObjectKey> = own.map(|descriptor| place(&descriptor.key)).collect();
        let listed = self.first..view.place().map_or(0, |(_, newest)| newest);
        let others = self.objects.values().filter(move |it| match it.key.kind {
            ObjectKind::Init => true,
            ObjectKind::Part | ObjectKind::Segment => listed.contains(&it.key.sequence),
        });
        others.filter(move |it| !own.contains(&it.key))
    }
}

/// Returns the peer's own first segment of the newest epoch and its discontinuity sequence number.
fn first_segment(view: &TrackView) -> Option<(ObjectKey, u64)> {
    let (epoch, _) = view.place()?;
    let first = view.media().find(|it| it.key.epoch == epoch)?;
    Some((first.key, first.discontinuity_sequence))
}

/// Returns the number that names the init section of each segment that was listed so far.
fn named_inits(earlier: Option<&Listed>, view: &TrackView) -> BTreeMap<u64, u64> {
    let earlier = earlier.iter().flat_map(|it| it.objects.values());
    let own = view.objects.iter().filter_map(|it| it.descriptor());
    let named = earlier.chain(own).filter_map(|it| Some((it.key.sequence, it.init_sequence?)));
    named.collect()
}
