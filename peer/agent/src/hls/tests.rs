//! Tests the local server with a store that the test fills. The events for the engine are only
//! collected.

mod objects;
mod parts;
mod past;
mod playlists;
mod restarts;
mod statistics;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{
    CHUNK_SIZE, ChunkIndex, Descriptor, MasterHeader, ObjectHasher, ObjectKey, Statement, Track,
    TrackHeader, TrackIndex, TrackKind,
};
use espalier_peer_core::{
    EngineConfig, Event, PeerId, PeerRole, Provenance, Publication, RelayEngine,
};
use reqwest::{Client, Method, StatusCode};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::{Served, router};
use crate::engine_task::EngineHandle;
use crate::milestones::Milestones;
use crate::stats::Identity;
use crate::store::{CompletedObjects, Store};

const TRACK: TrackIndex = TrackIndex(0);
const DEADLINE: Duration = Duration::from_secs(20);

/// A server, its store, and the events that it sends to the engine.
struct Scene {
    store: Arc<Store>,
    events: mpsc::Receiver<Event>,
    base: String,
    http: Client,
}

impl Scene {
    async fn new() -> Self {
        Self::with(true, Duration::from_secs(10)).await
    }

    async fn with(player: bool, first_wait: Duration) -> Self {
        let store = Arc::new(Store::new(CompletedObjects::start()));
        let (tell, events) = mpsc::channel(64);
        let (queries, mut queried) = mpsc::channel::<oneshot::Sender<_>>(8);
        tokio::spawn(async move {
            let engine = RelayEngine::new(EngineConfig::new(PeerId(7), "demo"));
            while let Some(answer) = queried.recv().await {
                drop(answer.send(engine.snapshot(Duration::ZERO)));
            }
        });
        let identity = Identity {
            peer: PeerId(7).to_string(),
            role: PeerRole::Contributor,
            started: Instant::now(),
            milestones: Arc::new(Milestones::default()),
        };
        let handle = EngineHandle { events: tell, queries };
        let mut served = Served::new(
            "demo".to_owned(),
            Arc::clone(&store),
            handle,
            identity,
            Arc::default(),
            (crate::cdn::CdnClient::default(), None),
        );
        (served.first_wait, served.part_wait) = (first_wait, first_wait);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, router(Arc::new(served), player)).await });
        Self { store, events, base, http: Client::new() }
    }

    fn headers(&self) {
        self.headers_of("http://origin/v0.m3u8".to_owned(), track_header());
    }

    fn headers_of(&self, uri: String, header: TrackHeader) {
        self.headers_with("", uri, header);
    }

    /// Publishes the headers with this master playlist.
    fn headers_with(&self, playlist: &str, uri: String, header: TrackHeader) {
        let track = Track {
            index: TRACK,
            name: "v0".to_owned(),
            uri,
            bandwidth_bps: 1,
            kind: TrackKind::Variant,
            group: String::new(),
            plays_with: Vec::new(),
            default_rendition: false,
            backup_uris: Vec::new(),
        };
        let other = Track { index: TrackIndex(1), name: "v1".to_owned(), ..track.clone() };
        let playlist = playlist.to_owned();
        let master = MasterHeader { revision: 1, tracks: vec![track, other], playlist };
        self.store.apply(Publication::Header(Arc::new(Statement::Master(master))));
        let header = Arc::new(Statement::Track(header));
        self.store.apply(Publication::Header(header));
    }

    /// Lists a segment without any bytes. Returns the chunks that it will have.
    fn list(&self, sequence: u64, length: usize) -> Vec<Bytes> {
        let body = bytes_of(sequence, length);
        let statement = Statement::Object(descriptor(sequence, &body));
        self.store.apply(Publication::Listed(Arc::new(statement)));
        body.chunks(CHUNK_SIZE).map(Bytes::copy_from_slice).collect()
    }

    fn chunk(&self, sequence: u64, index: u32, bytes: &Bytes) {
        let object = ObjectKey::segment(TRACK, 0, sequence);
        let (index, bytes) = (ChunkIndex(index), bytes.clone());
        self.store.apply(Publication::Chunk { object, index, bytes });
    }

    /// Lists a segment and adds all of its chunks.
    fn complete(&self, sequence: u64, length: usize) {
        for (index, chunk) in (0..).zip(self.list(sequence, length)) {
            self.chunk(sequence, index, &chunk);
        }
        let object = ObjectKey::segment(TRACK, 0, sequence);
        let from = Provenance { parent_bytes: length as u64, ..Provenance::default() };
        self.store.apply(Publication::Complete { object, at: Duration::ZERO, from });
    }

    fn url(&self, path: &str) -> String {
        format!("{}{path}", self.base)
    }

    async fn get(&self, path: &str) -> reqwest::Response {
        self.http.get(self.url(path)).timeout(DEADLINE).send().await.unwrap()
    }

    async fn next_event(&mut self) -> Event {
        tokio::time::timeout(DEADLINE, self.events.recv()).await.unwrap().unwrap()
    }
}

fn track_header() -> TrackHeader {
    TrackHeader {
        track: TRACK,
        epoch: 0,
        from_sequence: 0,
        target_duration: Duration::from_millis(400),
        lines: vec!["#EXT-X-VERSION:3".to_owned(), "#EXT-X-TARGETDURATION:1".to_owned()],
        window_segments: 3,
        end_sequence: None,
    }
}

fn bytes_of(sequence: u64, length: usize) -> Bytes {
    (0..length).map(|i| (i as u64 * 31 + sequence).to_le_bytes()[0]).collect()
}

fn descriptor(sequence: u64, body: &[u8]) -> Descriptor {
    let mut hasher = ObjectHasher::new();
    hasher.push(body).unwrap();
    Descriptor {
        key: ObjectKey::segment(TRACK, 0, sequence),
        length: body.len() as u64,
        chunk_hashes: hasher.finish().chunk_hashes,
        is_unread: false,
        duration: Duration::from_millis(400),
        program_date_time_ms: None,
        lines: vec!["#EXTINF:0.4,".to_owned()],
        key_lines: Vec::new(),
        init_sequence: None,
        discontinuity_sequence: 0,
        uri: format!("http://origin/s{sequence}.ts"),
        byte_range: None,
    }
}
