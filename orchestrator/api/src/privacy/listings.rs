//! Reads which files streams have, and remembers it.
//!
//! Invariant: however many ask, a stream's playlists are read at most four times a second.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use espalier_orchestrator_node::channels::{Stream, StreamUrl};
use espalier_orchestrator_node::lock;
use espalier_signer::OriginClient;
use tokio::time::{Instant, sleep_until, timeout};

use super::files::Files;

const LEAST_PAUSE: Duration = Duration::from_millis(250);
/// A stream that is off the air may begin at any moment.
const RETRY: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
/// With more streams than this, those that were not read for [`IDLE`] or never answered are forgotten.
const MANY: usize = 1_024;
const IDLE: Duration = Duration::from_secs(60);

pub(super) struct Listings {
    client: OriginClient,
    known: Mutex<BTreeMap<StreamUrl, Arc<Listing>>>,
}

struct Listing {
    stream: Arc<Stream>,
    client: OriginClient,
    /// Held during a read. Contains the earliest time for the next one.
    reading: tokio::sync::Mutex<Instant>,
    last: Mutex<Read>,
}

#[derive(Clone)]
struct Read {
    files: Arc<Files>,
    begun: Option<Instant>,
    has_failed: bool,
}

impl Listing {
    fn read_since(&self, asked: Instant, max_age: Duration) -> Option<Arc<Files>> {
        let Read { files, begun, has_failed } = lock(&self.last).clone();
        let max_age = if has_failed { max_age.min(RETRY) } else { max_age };
        (begun? + max_age >= asked).then_some(files)
    }
}

impl Listings {
    pub(super) fn new(client: OriginClient) -> Self {
        Self { client, known: Mutex::default() }
    }

    /// Returns the files of a stream, from a read that is at most this old.
    pub(super) async fn files(&self, stream: &Arc<Stream>, max_age: Duration) -> Arc<Files> {
        let asked = Instant::now();
        let listing = self.entry(stream);
        if let Some(files) = listing.read_since(asked, max_age) {
            return files;
        }
        let mut next = listing.reading.lock().await;
        if let Some(files) = listing.read_since(asked, max_age) {
            return files;
        }
        sleep_until(*next).await;
        let begun = Instant::now();
        let client = listing.client.for_origin(&stream.origin);
        *next = begun + LEAST_PAUSE;
        let read = timeout(TIMEOUT, Box::pin(client.files(&stream.origin.uri))).await;
        let playlists = read.unwrap_or_default();
        let mut files = Arc::clone(&lock(&listing.last).files);
        let has_failed = playlists.is_empty();
        if !has_failed {
            files = Arc::new(files.renewed(&stream.url, &playlists));
        }
        // After a timeout, those who have waited meanwhile must not try again one after the other.
        let begun = Some(if begun.elapsed() >= TIMEOUT { Instant::now() } else { begun });
        *lock(&listing.last) = Read { files: Arc::clone(&files), begun, has_failed };
        files
    }

    fn entry(&self, stream: &Arc<Stream>) -> Arc<Listing> {
        let mut known = lock(&self.known);
        if known.len() >= MANY && known.len().is_power_of_two() && !known.contains_key(&stream.url)
        {
            known.retain(|_, listing| {
                let last = lock(&listing.last);
                last.files.are_known() && last.begun.is_some_and(|begun| begun.elapsed() < IDLE)
            });
        }
        let listing = known.entry(stream.url.clone()).or_insert_with(|| {
            let files = Arc::new(Files::of(&stream.url));
            Arc::new(Listing {
                stream: Arc::clone(stream),
                client: self.client.clone().for_one_stream(),
                reading: Instant::now().into(),
                last: Mutex::new(Read { files, begun: None, has_failed: false }),
            })
        });
        Arc::clone(listing)
    }

    /// Returns the URLs of streams that were read, up to `count` on each side of a URL.
    pub(super) fn near(&self, url: &StreamUrl, count: usize) -> Vec<String> {
        let known = lock(&self.known);
        let exists = |(_, listing): &(_, &Arc<Listing>)| lock(&listing.last).files.are_known();
        let before = known.range(..url).rev().filter(exists).take(count);
        let near = before.chain(known.range(url..).filter(exists).take(count));
        near.map(|(_, listing)| listing.stream.origin.uri.clone()).collect()
    }
}
