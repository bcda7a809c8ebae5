//! A player without Espalier. It requests what hls.js requests with its default settings, at the
//! same times, and decodes nothing.
//!
//! - It begins with the third segment from the end, and requests one segment at a time.
//! - It reloads the playlist after a target duration, or after half of one if nothing was new.
//! - It retries a segment after errors of the server, but not after an answer like 404.
//!
//! It never gives up. hls.js stops after some errors, and pages then start it again.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::http::Http;
use crate::playlist::{self, Listed};
use crate::publisher::sha256_hex;
use crate::worker::{Stop, Worker};

/// The number of segments between the player and the end of the playlist.
const DISTANCE: usize = 3;
/// How often a segment is requested again, and the pauses before that: the first and the longest.
const RETRIES: u32 = 6;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);
/// The target duration of the playlists of [`edges`](crate::edges).
const TARGET: Duration = crate::edges::SEGMENT;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause in which the player notices that it must stop.
const MOMENT: Duration = Duration::from_millis(20);

/// What the player got for each segment: the SHA-256 of its bytes, or the status of the last
/// answer. The key is the segment's name.
pub type Outcomes = BTreeMap<String, Result<String, u16>>;

struct Shared {
    http: Http,
    url: String,
    patience: Duration,
    outcomes: Mutex<Outcomes>,
}

/// A thread that plays. It ends when this value is dropped.
pub struct PlainPlayer {
    worker: Worker<Shared>,
}

impl PlainPlayer {
    /// Starts to play the media playlist at `url`. It requests a segment only when it has known it
    /// for `patience`.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub fn start(http: &Http, url: String, patience: Duration) -> Result<Self> {
        let shared = Shared { http: http.clone(), url, patience, outcomes: Mutex::default() };
        Ok(Self { worker: Worker::start("plain-player".to_owned(), shared, Shared::play)? })
    }

    /// Returns what the player got so far.
    #[must_use]
    pub fn outcomes(&self) -> Outcomes {
        self.worker.shared.outcomes().clone()
    }
}

impl Shared {
    fn outcomes(&self) -> std::sync::MutexGuard<'_, Outcomes> {
        self.outcomes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn play(&self, stop: &Stop) {
        let (mut listed, mut next): (Vec<Listed>, Option<u64>) = (Vec::new(), None);
        let mut reload = Instant::now();
        while !stop.is_set() {
            if Instant::now() >= reload {
                let sent = Instant::now();
                let new = self.reload().unwrap_or_default();
                let end = |list: &[Listed]| list.last().map(|last| last.sequence);
                let is_new = end(&new).is_some() && end(&new) != end(&listed);
                reload = sent + if is_new { TARGET } else { TARGET / 2 };
                if is_new {
                    // The packager has restarted.
                    next = next.filter(|_| end(&new) >= end(&listed));
                    listed = new;
                    thread::sleep(self.patience);
                }
            }
            let first = listed.len().saturating_sub(DISTANCE);
            let wanted = match next {
                Some(next) => listed.iter().find(|segment| segment.sequence >= next),
                None => listed.get(first),
            };
            match wanted {
                Some(segment) => {
                    next = Some(segment.sequence + 1);
                    let outcome = self.load(&segment.uri, stop);
                    self.outcomes().insert(segment.uri.clone(), outcome);
                }
                None => thread::sleep(MOMENT),
            }
        }
    }

    fn reload(&self) -> Option<Vec<Listed>> {
        let text = self.http.get_whole(&self.url, RESPONSE_TIMEOUT).ok()?;
        Some(playlist::parse(&String::from_utf8(text).ok()?)?.segments)
    }

    fn load(&self, name: &str, stop: &Stop) -> Result<String, u16> {
        let (folder, _) = self.url.rsplit_once('/').unwrap_or_default();
        let mut retries = 0;
        let mut pause = FIRST_PAUSE;
        loop {
            let answer = self.http.get(&format!("{folder}/{name}"), RESPONSE_TIMEOUT);
            let status = match answer {
                Ok(answer) if answer.status == 200 => return Ok(sha256_hex(&answer.body)),
                Ok(answer) => answer.status,
                Err(_) => 0,
            };
            if (400..500).contains(&status) || retries == RETRIES {
                return Err(status);
            }
            let until = Instant::now() + pause;
            while Instant::now() < until && !stop.is_set() {
                thread::sleep(MOMENT);
            }
            (retries, pause) = (retries + 1, (pause * 2).min(LONGEST_PAUSE));
        }
    }
}
