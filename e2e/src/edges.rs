//! Simulates one live origin behind two caches, as two edges of a CDN would be.
//!
//! A tree of viewers reads from one edge, and nobody but a single player from the other. So a test
//! can tell what the tree changes for those who have nothing to do with it.

use std::collections::{BTreeMap, HashMap};
use std::io::{BufRead as _, BufReader, ErrorKind, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::worker::{Stop, Worker};

/// Duration of a segment.
pub const SEGMENT: Duration = Duration::from_secs(1);
/// How long a disturbance lasts.
const DISTURBED: Duration = Duration::from_secs(4);
/// The number of segments in the playlist.
const WINDOW: u64 = 8;
/// How long a client may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// What happens to the playlist when the origin is disturbed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disturbance {
    /// Nothing.
    None,
    /// It does not change for some seconds.
    Frozen,
    /// The origin answers 404 for some seconds.
    Missing,
    /// The origin answers with another text for some seconds.
    Garbage,
    /// The packager restarts, and numbers its segments from 0.
    Restart,
}

/// How an origin and its CDN behave.
#[derive(Clone, Copy, Debug)]
pub struct Habits {
    /// How long a segment answers 404 after it has been listed.
    pub late: Duration,
    /// How long the CDN remembers errors.
    pub remembers_errors: Duration,
    /// How long the CDN keeps a playlist.
    pub keeps_playlists: Duration,
    /// What happens when the origin is disturbed.
    pub disturbance: Disturbance,
}

impl Default for Habits {
    fn default() -> Self {
        Self {
            late: Duration::ZERO,
            remembers_errors: Duration::ZERO,
            keeps_playlists: Duration::ZERO,
            disturbance: Disturbance::None,
        }
    }
}

type Answer = (u16, Vec<u8>);

struct Shared {
    origins: BTreeMap<String, Habits>,
    started: Instant,
    disturbed: Mutex<Option<Instant>>,
    /// What the edges remember, by path, and until when.
    cache: Mutex<HashMap<String, (Instant, Answer)>>,
}

/// The server of both edges. It ends when this value is dropped.
pub struct Edges {
    address: String,
    shared: Arc<Shared>,
    _worker: Worker,
}

impl Edges {
    /// Starts to serve these origins.
    ///
    /// # Errors
    /// When no port is free.
    pub fn start(origins: impl IntoIterator<Item = (&'static str, Habits)>) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?.to_string();
        let origins = origins.into_iter();
        let shared = Arc::new(Shared {
            origins: origins.map(|(name, it)| (name.to_owned(), it)).collect(),
            started: Instant::now(),
            disturbed: Mutex::default(),
            cache: Mutex::default(),
        });
        let serving = Arc::clone(&shared);
        let work = move |stop: Stop| serve(&listener, &serving, &stop);
        Ok(Self { address, shared, _worker: Worker::start("edges".to_owned(), work)? })
    }

    /// Returns the address of an origin's playlist at an edge. Any name is an edge.
    #[must_use]
    pub fn url(&self, edge: &str, origin: &str) -> String {
        format!("http://{}/{edge}/{origin}/live.m3u8", self.address)
    }

    /// Disturbs all origins.
    pub fn disturb(&self) {
        *lock(&self.shared.disturbed) = Some(Instant::now());
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn serve(listener: &TcpListener, shared: &Arc<Shared>, stop: &Stop) {
    while !stop.is_set() {
        match listener.accept() {
            Ok((stream, _)) => {
                let shared = Arc::clone(shared);
                // A client that goes away is not an error.
                thread::spawn(move || shared.answer(&stream).ok());
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                thread::sleep(Duration::from_millis(5));
            }
            Err(error) => return eprintln!("edges: {error}"),
        }
    }
}

impl Shared {
    fn answer(&self, mut stream: &TcpStream) -> std::io::Result<()> {
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        let mut lines = BufReader::new(stream).lines();
        let request = lines.next().transpose()?.unwrap_or_default();
        let mut range = None;
        while let Some(line) = lines.next().transpose()?.filter(|line| !line.is_empty()) {
            let line = line.to_ascii_lowercase();
            range = range.or_else(|| parse_range(line.strip_prefix("range: bytes=")?));
        }
        let path = request.split(' ').nth(1).unwrap_or_default();
        let (mut status, mut body) = self.cached(path);
        let mut more = String::new();
        if let (200, Some((from, to))) = (status, range) {
            let to = to.unwrap_or(usize::MAX).min(body.len().saturating_sub(1));
            more = format!("Content-Range: bytes {from}-{to}/{}\r\n", body.len());
            (status, body) = (206, body.get(from..=to).unwrap_or_default().to_vec());
        }
        let length = body.len();
        let head = format!(
            "HTTP/1.1 {status} -\r\nContent-Length: {length}\r\n{more}Connection: close\r\n\r\n"
        );
        stream.write_all(head.as_bytes())?;
        stream.write_all(&body)
    }

    /// Answers like an edge: from its cache, or with what the origin says now.
    fn cached(&self, path: &str) -> Answer {
        let mut parts = path.split(['/', '?']).skip(2);
        let (origin, file) = (parts.next().unwrap_or_default(), parts.next());
        let (Some(habits), Some(file)) = (self.origins.get(origin), file) else {
            return (404, Vec::new());
        };
        let now = Instant::now();
        let mut cache = lock(&self.cache);
        if let Some((_, answer)) = cache.get(path).filter(|(until, _)| now < *until) {
            return answer.clone();
        }
        let answer = self.origin(habits, file, now);
        let kept = match answer.0 {
            200 if file == "live.m3u8" => habits.keeps_playlists,
            200 => Duration::ZERO,
            _ => habits.remembers_errors,
        };
        cache.insert(path.to_owned(), (now + kept, answer.clone()));
        answer
    }

    fn origin(&self, habits: &Habits, file: &str, now: Instant) -> Answer {
        let disturbed = *lock(&self.disturbed);
        let since = disturbed.map(|at| now.saturating_duration_since(at));
        let is_disturbed = since.is_some_and(|since| since < DISTURBED);
        let age = now.saturating_duration_since(self.started);
        // The present run of the packager, and when it began to list segments.
        let before = age + SEGMENT * 8;
        let (run, age) = match (habits.disturbance, since) {
            (Disturbance::Restart, Some(since)) => (1, since),
            (Disturbance::Frozen, Some(since)) if is_disturbed => (0, before - since),
            _ => (0, before),
        };
        let complete = |age: Duration| age.as_secs() / SEGMENT.as_secs();
        if file == "live.m3u8" {
            let now = |kind| is_disturbed && habits.disturbance == kind;
            return if now(Disturbance::Missing) {
                (404, Vec::new())
            } else if now(Disturbance::Garbage) {
                (200, b"<html>502</html>".to_vec())
            } else {
                (200, playlist(run, complete(age)).into_bytes())
            };
        }
        let name = file
            .trim_end_matches(".ts")
            .split_once('-')
            .and_then(|(run, n)| Some((run.parse::<u64>().ok()?, n.parse::<u64>().ok()?)));
        match name {
            Some((its_run, n))
                if its_run < run || n < complete(age.saturating_sub(habits.late)) =>
            {
                (200, format!("segment {its_run}-{n};").repeat(4_000).into_bytes())
            }
            _ => (404, Vec::new()),
        }
    }
}

/// Returns the playlist of a run that has completed this number of segments.
fn playlist(run: u64, complete: u64) -> String {
    let first = complete.saturating_sub(WINDOW);
    let head = format!("#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXT-X-MEDIA-SEQUENCE:{first}\n");
    let segments = (first..complete).map(|n| format!("#EXTINF:1.0,\n{run}-{n}.ts\n"));
    head + &segments.collect::<String>()
}

/// Parses `<first>-[<last>]`.
fn parse_range(text: &str) -> Option<(usize, Option<usize>)> {
    let (first, last) = text.trim().split_once('-')?;
    Some((first.parse().ok()?, last.parse().ok()))
}
