//! A watcher, and a simulated origin that lists a part every half second.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{
    Descriptor, HashedObject, ObjectHasher, ObjectKey, ObjectKind, SignedStatement, Statement,
    StatementKey, TrackIndex,
};

use crate::fetch::{FetchError, PlaylistAnswer};
use crate::parts::is_given_up;
use crate::pipeline::RequestId;
use crate::shared::Work;
use crate::state::SignerState;
use crate::watcher::{Command, OriginWatcher};

const ORIGIN: &str = "http://origin.example/live/index.m3u8";
pub(super) const TRACK: TrackIndex = TrackIndex(0);
pub(super) const PART: Duration = Duration::from_millis(500);
/// The number of parts of a segment.
pub(super) const PARTS: u64 = 4;
pub(super) const SECOND: Duration = Duration::from_secs(1);

/// A wrong answer to a request that the origin should hold.
#[derive(Debug, Clone, Copy)]
pub(super) enum Mistake {
    /// This status.
    Status(u16),
    /// The current playlist.
    Early,
    /// A playlist from a few seconds ago.
    Outdated,
}

pub(super) struct World {
    watcher: OriginWatcher,
    pub(super) now: Duration,
    /// The number of listed parts since segment 0.
    pub(super) listed: u64,
    next_part: Duration,
    /// How the origin answers the next requests that it should hold, and how many of them.
    pub(super) mistake: (Mistake, usize),
    /// The files that do not exist.
    pub(super) absent: BTreeSet<String>,
    /// The files that are requested without an answer.
    pub(super) silent: BTreeSet<String>,
    /// The number of comparisons that will find other bytes.
    pub(super) different: usize,
    pub(super) comparisons: usize,
    /// The keys of all segments.
    pub(super) keys: &'static str,
    /// The segments with which another init section begins.
    pub(super) inits: BTreeSet<u64>,
    /// The first segment after a restart of the packager, which continues its numbering and writes
    /// other init sections to the same files.
    pub(super) restarted: u64,
    polls: Vec<(RequestId, String)>,
    objects: Vec<(RequestId, ObjectKind, String)>,
    /// The times at which requests were sent that the origin should hold.
    pub(super) blocking: Vec<Duration>,
    pub(super) told: Vec<(Duration, SignedStatement)>,
    /// The problem with the origin that is reported.
    pub(super) problem: String,
}

impl World {
    /// Starts to watch an origin that already lists a few segments.
    pub(super) fn new() -> Self {
        let key = StatementKey::from_seed(&[3; 32]);
        let (state, now) = (SignerState::default(), Duration::ZERO);
        Self {
            watcher: OriginWatcher::new(ORIGIN.to_owned(), key, state, Work::Sign, now),
            now,
            listed: 6 * PARTS,
            next_part: PART,
            mistake: (Mistake::Early, 0),
            absent: BTreeSet::new(),
            silent: BTreeSet::new(),
            different: 0,
            comparisons: 0,
            keys: "",
            inits: BTreeSet::new(),
            restarted: u64::MAX,
            polls: Vec::new(),
            objects: Vec::new(),
            blocking: Vec::new(),
            told: Vec::new(),
            problem: String::new(),
        }
    }

    /// Returns the playlist at the time when this many parts were listed.
    fn text(&self, listed: u64) -> String {
        let (newest, count) = (listed / PARTS, listed % PARTS);
        let first = newest.saturating_sub(6);
        let mut text = format!(
            "#EXTM3U\n#EXT-X-TARGETDURATION:2\n\
             #EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1.5\n\
             #EXT-X-PART-INF:PART-TARGET=0.5\n#EXT-X-MEDIA-SEQUENCE:{first}\n\
             #EXT-X-DISCONTINUITY-SEQUENCE:{}\n{}",
            u8::from(first > self.restarted),
            self.keys
        );
        for segment in first..=newest {
            if segment == self.restarted {
                text += "#EXT-X-DISCONTINUITY\n";
            }
            if segment == first || self.inits.contains(&segment) {
                text += &format!("#EXT-X-MAP:URI=\"{}\"\n", self.init(segment));
            }
            let parts = if segment < newest { PARTS } else { count };
            for part in (0..parts).filter(|_| segment + 3 > newest) {
                text += &format!("#EXT-X-PART:DURATION=0.5,URI=\"{segment}.{part}.m4s\"\n");
            }
            if segment < newest {
                text += &format!("#EXTINF:2,\n{segment}.m4s\n");
            }
        }
        text
    }

    /// Returns the file name of a segment's init section.
    pub(super) fn init(&self, segment: u64) -> String {
        format!("init{}.mp4", self.inits.range(..=segment).count())
    }

    /// Returns the content of a file while this segment is being written.
    fn content(&self, file: &str, segment: u64) -> String {
        let is_rewritten = file.starts_with("init") && segment >= self.restarted;
        format!("{file}{}", if is_rewritten { " after the restart" } else { "" })
    }

    /// Returns the answer to a request for the playlist, or `None` while the origin holds it.
    fn playlist(&mut self, uri: &str) -> Option<Result<PlaylistAnswer, FetchError>> {
        let directive = |name: &str| {
            let mut pairs = uri.split(['?', '&']);
            pairs.find_map(|pair| pair.strip_prefix(name)?.parse::<u64>().ok())
        };
        let mut listed = self.listed;
        if let Some(segment) = directive("_HLS_msn=") {
            let part = directive("_HLS_part=").unwrap_or(PARTS - 1);
            let (mistake, count) = &mut self.mistake;
            if *count > 0 {
                *count -= 1;
                match mistake {
                    Mistake::Status(status) => return Some(Err(FetchError::Status(*status))),
                    Mistake::Early => {}
                    Mistake::Outdated => listed -= 2 * PARTS,
                }
            } else if segment > listed / PARTS + 1 {
                return Some(Err(FetchError::Status(400)));
            } else if listed <= segment * PARTS + part {
                return None;
            }
        }
        Some(Ok(PlaylistAnswer::Body {
            text: Bytes::from(self.text(listed)),
            uri: uri.to_owned(),
            etag: None,
        }))
    }

    fn drain(&mut self) {
        while let Some(command) = self.watcher.poll_command() {
            match command {
                Command::FetchPlaylist { request, uri, .. } => {
                    if uri.contains("_HLS_msn=") {
                        self.blocking.push(self.now);
                    }
                    self.polls.push((request, uri));
                }
                Command::FetchObject { request, uri, kind, .. } => {
                    let file = uri.rsplit('/').next().expect("a file").to_owned();
                    self.objects.push((request, kind, file));
                }
                Command::CancelObject(request) => {
                    self.objects.retain(|(pending, ..)| *pending != request);
                }
                Command::Compare { request, .. } => {
                    self.comparisons += 1;
                    let is_same = self.different == 0;
                    self.different = self.different.saturating_sub(1);
                    let now = self.now;
                    self.watcher.handle_comparison(request, Some(is_same), now);
                }
                Command::Tell(signed) => self.told.push((self.now, signed)),
                Command::Origin(status) => self.problem = status.problem,
                Command::Trial { request, download } => {
                    let file = download.uri.rsplit('/').next().expect("a file");
                    let read = hashed(download.kind, file);
                    self.watcher.handle_trial(request, Some((read, self.now)));
                }
                Command::Announce(_)
                | Command::Position(..)
                | Command::State(_)
                | Command::Preload { .. } => {}
            }
        }
    }

    /// Answers all requests that the origin does not hold.
    fn answer(&mut self) {
        loop {
            self.drain();
            let polls = std::mem::take(&mut self.polls);
            let before = polls.len() + self.objects.len();
            for (request, uri) in polls {
                match self.playlist(&uri) {
                    Some(answer) => self.watcher.handle_playlist(request, answer, self.now),
                    None => self.polls.push((request, uri)),
                }
            }
            let silent = &self.silent;
            let answered = self.objects.extract_if(.., |it| !silent.contains(&it.2));
            for (request, kind, file) in answered.collect::<Vec<_>>() {
                let content = self.content(&file, self.listed / PARTS);
                let result = match self.absent.contains(&file) {
                    true => Err(FetchError::Status(404)),
                    false => Ok(hashed(kind, &content).into()),
                };
                self.watcher.handle_object(request, result, self.now);
            }
            if self.polls.len() + self.objects.len() == before {
                return self.drain();
            }
        }
    }

    pub(super) fn pass(&mut self, duration: Duration) {
        let end = self.now + duration;
        loop {
            self.answer();
            let timeout = self.watcher.poll_timeout().unwrap_or(Duration::MAX);
            let next = timeout.min(self.next_part);
            if next > end {
                break;
            }
            self.now = self.now.max(next);
            if self.now >= self.next_part {
                self.next_part += PART;
                self.listed += 1;
            }
            self.watcher.handle_timeout(self.now);
        }
        self.now = end;
    }

    /// Restarts the origin, which begins with segment 0 again and uses the same file names.
    pub(super) fn restart(&mut self) {
        self.listed = 0;
        for (request, _) in std::mem::take(&mut self.polls) {
            let error = FetchError::Connection("the connection broke".to_owned());
            let now = self.now;
            self.watcher.handle_playlist(request, Err(error), now);
        }
    }

    /// Lets the time pass until this part is about to be listed.
    pub(super) fn pass_until(&mut self, segment: u64, part: u64) {
        let left = segment * PARTS + part - self.listed;
        let until = self.next_part + PART * u32::try_from(left).expect("soon");
        self.pass(until - self.now - Duration::from_millis(1));
    }

    /// Returns all descriptors, and the times at which they were signed.
    pub(super) fn objects(
        &self,
    ) -> impl DoubleEndedIterator<Item = (Duration, &Descriptor)> + Clone {
        let told = self.told.iter();
        told.filter_map(|(at, it)| Some((*at, it.statement().as_object()?)))
    }

    /// Returns the same for the track of parts.
    pub(super) fn signed(&self) -> impl Iterator<Item = (Duration, &Descriptor)> {
        self.objects().filter(|(_, it)| it.key.track.is_parts())
    }

    pub(super) fn was_signed(&self, key: ObjectKey) -> bool {
        self.signed().any(|(_, descriptor)| descriptor.key == key)
    }

    /// Returns the segments and parts that were signed with another init section than their own, or
    /// before their init section.
    pub(super) fn with_wrong_inits(&self) -> Vec<ObjectKey> {
        let mut inits = BTreeMap::new();
        let mut wrong = Vec::new();
        for (_, object) in self.objects() {
            let (key, segment) = (object.key, object.key.sequence);
            if key.kind == ObjectKind::Init {
                inits.insert(key, &object.chunk_hashes);
                continue;
            }
            let init = object.init_key().and_then(|init| inits.get(&init));
            let own = hashed(ObjectKind::Init, &self.content(&self.init(segment), segment));
            if init.is_none_or(|init| **init != own.chunk_hashes) {
                wrong.push(key);
            }
        }
        wrong
    }

    /// Returns the newest signed segment, and the newest signed part.
    pub(super) fn newest(&self) -> (Option<ObjectKey>, Option<ObjectKey>) {
        let keys = self.objects().rev().map(|(_, it)| it.key);
        let played = keys.filter(ObjectKey::is_played);
        let find = |in_parts| played.clone().find(|key| key.track.is_parts() == in_parts);
        (find(false), find(true))
    }

    /// Returns the newest listed segment, and the newest listed part.
    pub(super) fn newest_listed(&self) -> (Option<ObjectKey>, Option<ObjectKey>) {
        let last = self.listed - 1;
        let number = u32::try_from(last % PARTS).expect("small");
        let whole = ObjectKey::segment(TRACK, 0, self.listed / PARTS - 1);
        (Some(whole), Some(part(last / PARTS, number)))
    }

    /// Returns the longest time without a new part.
    pub(super) fn longest_gap(&self) -> Duration {
        let parts = self.signed().filter(|(_, it)| it.key.is_played());
        let mut times: Vec<Duration> = parts.map(|(at, _)| at).collect();
        times.push(self.now);
        let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
        gaps.max().expect("a gap")
    }

    /// Returns whether the track of parts has been ended although the stream continues.
    pub(super) fn has_given_up(&self) -> bool {
        let mut told = self.told.iter().rev();
        let newest = told.find_map(|(_, signed)| match signed.statement() {
            Statement::Track(header) if header.track.is_parts() => Some(is_given_up(header)),
            Statement::Track(_) | Statement::Master(_) | Statement::Object(_) => None,
        });
        newest.expect("a header")
    }
}

fn hashed(kind: ObjectKind, content: &str) -> HashedObject {
    let mut hasher = ObjectHasher::of(kind);
    hasher.push(content.as_bytes()).expect("short");
    hasher.finish()
}

pub(super) fn part(segment: u64, part: u32) -> ObjectKey {
    ObjectKey::part(TRACK.parts(), 0, segment, part)
}
