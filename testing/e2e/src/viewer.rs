//! A test player. It follows a peer's playlist, downloads every segment, and records its hash.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use crate::http::Http;
use crate::origin::Origin;
use crate::playlist::{self, Listed};
use crate::publisher::sha256_hex;
use crate::wait::unix_ms;
use crate::worker::{Stop, Worker};

/// Interval between two requests for the playlist.
const POLL: Duration = Duration::from_millis(250);
/// Maximum time for the response to a request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A segment that the player has received.
#[derive(Clone, Debug)]
pub struct Received {
    /// Epoch from the segment's URI.
    pub epoch: u32,
    /// Media sequence number.
    pub sequence: u64,
    /// SHA-256 of the segment.
    pub sha256: String,
    /// SHA-256 of the segment's init section.
    pub init_sha256: Option<String>,
    /// Length in bytes.
    pub length: u64,
}

#[derive(Debug, Default)]
struct Book {
    playlist_url: String,
    /// The playlist to continue with.
    next_url: Option<String>,
    /// The epoch and sequence number of the last segment, from any playlist.
    last: Option<(u32, u64)>,
    received: Vec<Received>,
    problems: Vec<String>,
    inits: BTreeMap<String, String>,
}

#[derive(Debug)]
struct Shared {
    http: Http,
    book: Mutex<Book>,
}

/// A thread that follows a playlist. It ends when this value is dropped.
#[derive(Debug)]
pub struct Viewer {
    name: String,
    worker: Worker<Shared>,
}

impl Viewer {
    /// Starts to follow the media playlist at `url`, beginning with its newest segment.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub fn start(name: &str, http: &Http, url: &str) -> Result<Self> {
        let book = Book { playlist_url: url.to_owned(), ..Book::default() };
        let shared = Shared { http: http.clone(), book: Mutex::new(book) };
        let worker = Worker::start(format!("viewer-{name}"), shared, Shared::run)?;
        Ok(Self { name: name.to_owned(), worker })
    }

    /// Continues with the next segment in another rendition, and forgets the received ones.
    pub fn switch_to(&self, url: String) {
        self.worker.shared.book().next_url = Some(url);
    }

    /// Returns the viewer's name, which is the id of its peer.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns all received segments, in the order of arrival.
    #[must_use]
    pub fn received(&self) -> Vec<Received> {
        self.worker.shared.book().received.clone()
    }

    /// Returns all problems that a player should not have: gaps, repetitions and errors.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        self.worker.shared.book().problems.clone()
    }

    /// Checks that the player has received segments and had no problems.
    ///
    /// # Errors
    /// When the player had problems, or has received nothing.
    pub fn expect_flawless(&self) -> Result<()> {
        let problems = self.problems();
        ensure!(problems.is_empty(), "the player at {}: {}", self.name, problems.join("; "));
        ensure!(!self.received().is_empty(), "the player at {} received nothing", self.name);
        Ok(())
    }

    /// Checks that every received byte matches the origin, and returns the number of compared
    /// segments. The scenario must not have restarted the packager.
    ///
    /// # Errors
    /// When a segment or an init section differs. The error describes the first one.
    pub fn expect_identical(&self, origin: &Origin, rendition: &str) -> Result<usize> {
        let received = self.received();
        for segment in &received {
            let name = origin.segment_name(rendition, segment.sequence);
            let truth = origin.published(&name).with_context(|| {
                format!("{} served {name}, which the origin never published", self.name)
            })?;
            if truth.sha256 != segment.sha256 || truth.length != segment.length {
                bail!("{} served other bytes as {name}: {segment:?}, not {truth:?}", self.name);
            }
            if let Some(init) = &segment.init_sha256 {
                let name = origin.name_of(init).with_context(|| {
                    format!("{} served an init section that is not the origin's", self.name)
                })?;
                ensure!(
                    name.starts_with("init-"),
                    "{} served {name} as an init section",
                    self.name
                );
            }
        }
        Ok(received.len())
    }
}

impl Shared {
    fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, stop: &Stop) {
        while !stop.is_set() {
            if let Err(error) = self.follow(stop) {
                if stop.is_set() {
                    break;
                }
                self.book().problems.push(format!("at {}: {error:#}", unix_ms()));
            }
            thread::sleep(POLL);
        }
    }

    fn next_playlist(&self) -> String {
        let mut book = self.book();
        if let Some(url) = book.next_url.take() {
            book.playlist_url = url;
            book.received.clear();
            book.inits.clear();
        }
        book.playlist_url.clone()
    }

    /// Reads the playlist once and downloads all new segments.
    fn follow(&self, stop: &Stop) -> Result<()> {
        let text = self.http.get_whole(&self.next_playlist(), RESPONSE_TIMEOUT)?;
        let text = String::from_utf8(text).context("the playlist")?;
        let playlist = playlist::parse(&text).with_context(|| format!("no playlist: {text}"))?;
        for segment in self.new_segments(playlist.segments)? {
            if stop.is_set() {
                break;
            }
            self.fetch(&segment)?;
        }
        Ok(())
    }

    /// Returns the segments after the last received one. The first call returns only the newest
    /// segment.
    fn new_segments(&self, listed: Vec<Listed>) -> Result<Vec<Listed>> {
        let Some((epoch, sequence)) = self.book().last else {
            return Ok(listed.into_iter().next_back().into_iter().collect());
        };
        let mut new = Vec::new();
        let mut expected = (epoch, sequence + 1);
        for segment in listed {
            let (its_epoch, its_sequence) = identify(&segment.uri)?;
            if (its_epoch, its_sequence) <= (epoch, sequence) {
                continue;
            }
            if its_epoch == expected.0 && its_sequence > expected.1 {
                let missed =
                    format!("missed {}-{} to {its_epoch}-{its_sequence}", expected.0, expected.1);
                self.book().problems.push(missed);
            }
            expected = (its_epoch, its_sequence + 1);
            new.push(segment);
        }
        Ok(new)
    }

    fn fetch(&self, segment: &Listed) -> Result<()> {
        let (epoch, sequence) = identify(&segment.uri)?;
        let init_sha256 = segment.init.as_deref().map(|uri| self.init(uri)).transpose()?;
        let body = self.http.get_whole(&self.resolve(&segment.uri), RESPONSE_TIMEOUT)?;
        let received = Received {
            epoch,
            sequence,
            sha256: sha256_hex(&body),
            init_sha256,
            length: u64::try_from(body.len())?,
        };
        let mut book = self.book();
        if let Some(before) = book
            .received
            .iter()
            .find(|before| before.epoch == epoch && before.sha256 == received.sha256)
        {
            let repeated = format!(
                "{epoch}-{sequence} repeats the bytes of {}-{}",
                before.epoch, before.sequence
            );
            book.problems.push(repeated);
        }
        book.received.push(received);
        book.last = Some((epoch, sequence));
        Ok(())
    }

    /// Returns the hash of an init section. Each init section is downloaded only once.
    fn init(&self, uri: &str) -> Result<String> {
        if let Some(known) = self.book().inits.get(uri) {
            return Ok(known.clone());
        }
        let sha256 = sha256_hex(&self.http.get_whole(&self.resolve(uri), RESPONSE_TIMEOUT)?);
        self.book().inits.insert(uri.to_owned(), sha256.clone());
        Ok(sha256)
    }

    fn resolve(&self, uri: &str) -> String {
        let book = self.book();
        let base = book.playlist_url.rsplit_once('/').map_or("", |(base, _)| base);
        format!("{base}/{uri}")
    }
}

/// Parses the epoch and the sequence number in a URI of the form `<epoch>-<sequence>.<ext>`.
fn identify(uri: &str) -> Result<(u32, u64)> {
    let stem = uri.split('.').next().unwrap_or_default();
    let parts = stem.split_once('-').with_context(|| format!("a segment's URI: {uri}"))?;
    Ok((parts.0.parse()?, parts.1.parse()?))
}
