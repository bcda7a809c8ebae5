//! The objects of one track, from the playlist to the feed.
//!
//! Invariant: objects leave the pipeline in the order in which they were listed, whatever the order
//! in which their downloads end.
//! Invariant: each object is downloaded once, except for a limited number of retries and the second
//! reads that `timing` asks for.
//!
//! An object that the origin lists but never delivers must not block the channel. The pipeline
//! gives it up after a few attempts, and sooner if it holds back later objects that have been read.
//!
//! If an init section is missing, the segments that need it wait, because nobody can play them
//! without it. Their statements leave as soon as the origin delivers it. Segments that the origin no
//! longer lists are dropped. The pipeline gives up an init section, together with the segments that
//! need it, once it has read a later one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use espalier_media::hls::{DeclaredInit, Part, Segment};
use espalier_media::{
    ByteRange, Descriptor, HashedObject, ObjectHasher, ObjectKey, ObjectKind, Statement,
    TrackHeader,
};

use crate::fetch::{FetchError, Fetched};
use crate::selection::Reading;
use crate::status::Announcement;
use crate::timing::{Reads, Timing, Verdict};

/// The maximum number of concurrent downloads.
const PARALLEL: usize = 3;
/// The maximum number of waiting items. Beyond it, the oldest one is dropped.
const MAX_WAITING: usize = 2_048;
/// The minimum number of attempts before an object is given up.
const FEWEST_TRIES: u32 = 3;
/// The maximum number of attempts.
const MOST_TRIES: u32 = 6;
/// The maximum number of attempts for an init section. The next segment that needs it starts again.
const MOST_INIT_TRIES: u32 = 120;
const FIRST_RETRY: Duration = Duration::from_millis(200);
/// The longest pause between two attempts for an init section. All of its segments wait for it.
const LONGEST_INIT_RETRY: Duration = Duration::from_secs(1);
/// How long a part may hold back later ones. Viewers of parts read from the CDN if a statement is
/// late by 1.5 seconds.
const PART_TIMEOUT: Duration = Duration::from_millis(1_200);
/// How long an init section may hold back a later one on a track of whole segments.
const INIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Identifies a request of a watcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RequestId(pub(crate) u64);

/// What the playlist contributes to a descriptor. Only the hashes are missing.
#[derive(Debug)]
pub(crate) enum Listed {
    Segment {
        segment: Segment,
        init_sequence: Option<u64>,
    },
    Init(Arc<DeclaredInit>),
    Part {
        part: Part,
        init_sequence: Option<u64>,
    },
    /// States that a segment whose parts were listed is complete.
    Closing {
        segment: Segment,
        init_sequence: Option<u64>,
    },
}

#[derive(Debug)]
enum Item {
    Header(Box<TrackHeader>),
    Object(Box<Pending>),
}

impl Item {
    fn pending_mut(&mut self) -> Option<&mut Pending> {
        match self {
            Self::Header(_) => None,
            Self::Object(pending) => Some(pending),
        }
    }

    /// Returns the download in flight for this item, if there is one.
    fn download(&self) -> Option<RequestId> {
        match self {
            Self::Header(_) => None,
            Self::Object(pending) => pending.download(),
        }
    }
}

#[derive(Debug)]
struct Pending {
    key: ObjectKey,
    listed: Listed,
    progress: Progress,
    /// The number of failed attempts.
    failures: u32,
    reads: Reads,
    first_try: Option<Duration>,
    /// When the download in flight began, and whether the object has counted as late.
    started: Duration,
    is_late: bool,
    /// Where the next read goes instead of the listed URL.
    location: Option<String>,
    /// The error of the last attempt.
    error: Option<FetchError>,
    /// Whether the origin has answered several times that the object does not exist.
    is_missing: bool,
    /// Whether it is described without having been read.
    is_unread: bool,
}

#[derive(Debug)]
enum Progress {
    Waiting { until: Duration },
    Fetching(RequestId),
    Done(HashedObject),
}

/// The result of a download.
#[derive(Debug, PartialEq)]
pub(crate) enum Outcome {
    /// The download does not belong to this pipeline.
    Unknown,
    /// The object was read.
    Read,
    /// The download will be tried again.
    Retry,
    /// The download will be tried again. Viewers read from the CDN until this init section can be
    /// read.
    Awaited(ObjectKey),
    /// The object was given up.
    GivenUp(ObjectKey),
}

/// The objects of one track that were listed and have not left the pipeline yet.
#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    items: VecDeque<Item>,
    /// Downloads that are no longer needed and must be cancelled.
    abandoned: Vec<RequestId>,
    pub(crate) timing: Timing,
    pub(crate) reading: Reading,
    /// Whether any segment or part has been read.
    has_sample: bool,
    /// The number of objects in a row whose download took too long.
    pub(crate) late: u32,
    /// Whether the next playlist comes from another CDN, because this one is too slow.
    pub(crate) leaves_slow_cdn: bool,
}

/// A download to start.
#[derive(Debug, PartialEq)]
pub(crate) struct Download {
    pub(crate) uri: String,
    pub(crate) byte_range: Option<ByteRange>,
    /// The type of the object, which determines the size of its chunks.
    pub(crate) kind: ObjectKind,
}

impl Listed {
    fn uri(&self) -> &str {
        match self {
            Self::Segment { segment, .. } | Self::Closing { segment, .. } => &segment.uri,
            Self::Init(init) => &init.uri,
            Self::Part { part, .. } => &part.uri,
        }
    }

    fn byte_range(&self) -> Option<ByteRange> {
        match self {
            Self::Segment { segment, .. } | Self::Closing { segment, .. } => segment.byte_range,
            Self::Init(init) => init.byte_range,
            Self::Part { part, .. } => part.byte_range,
        }
    }

    /// Returns whether the object has no bytes to read.
    fn is_empty(&self) -> bool {
        match self {
            Self::Segment { segment, .. } => segment.gap,
            Self::Part { part, .. } => part.gap,
            Self::Init(_) => false,
            Self::Closing { .. } => true,
        }
    }

    fn needs_init(&self, sequence: u64) -> bool {
        match self {
            Self::Segment { init_sequence, .. }
            | Self::Part { init_sequence, .. }
            | Self::Closing { init_sequence, .. } => *init_sequence == Some(sequence),
            Self::Init(_) => false,
        }
    }
}

impl Pipeline {
    /// Appends a header after the items that were listed before it.
    pub(crate) fn header(&mut self, header: TrackHeader) {
        self.items.push_back(Item::Header(Box::new(header)));
    }

    /// Appends an object that was listed. `known` are its hashes if it has already been read.
    pub(crate) fn object(&mut self, key: ObjectKey, listed: Listed, known: Option<HashedObject>) {
        if self.items.len() >= MAX_WAITING {
            let oldest = self.items.pop_front();
            self.abandoned.extend(oldest.as_ref().and_then(Item::download));
        }
        let known = known.or_else(|| listed.is_empty().then(|| ObjectHasher::new().finish()));
        let progress = known.map_or(Progress::Waiting { until: Duration::ZERO }, Progress::Done);
        let pending = Pending {
            key,
            listed,
            progress,
            failures: 0,
            reads: Reads::default(),
            first_try: None,
            started: Duration::ZERO,
            is_late: false,
            location: None,
            error: None,
            is_missing: false,
            is_unread: false,
        };
        self.items.push_back(Item::Object(Box::new(pending)));
    }

    /// Lets the timing decide when to read the object that was appended last. It has been listed for
    /// `age` at least.
    pub(crate) fn time_newest(&mut self, age: Duration, target: Duration, now: Duration) {
        if let Some(Item::Object(pending)) = self.items.back_mut()
            && let Progress::Waiting { until } = &mut pending.progress
        {
            (pending.reads, *until) = self.timing.listed(age, target, now);
        }
    }

    /// Updates the URIs of the pending segments and init sections to those in the newest playlist,
    /// for downloads and retries.
    pub(crate) fn relocate(&mut self, listed: &[Segment]) {
        let mut inits = BTreeMap::new();
        for pending in self.pending_mut() {
            let Listed::Segment { segment, init_sequence } = &mut pending.listed else {
                continue;
            };
            let Ok(at) = listed.binary_search_by_key(&segment.sequence, |it| it.sequence) else {
                continue;
            };
            let now = &listed[at];
            segment.uri.clone_from(&now.uri);
            segment.byte_range = now.byte_range;
            inits.extend(init_sequence.zip(now.init.clone()));
        }
        self.relocate_inits(inits);
        self.restart_if_moved();
        self.drop_unlisted(listed.first().map(|first| first.sequence));
    }

    /// Updates the URIs of the pending parts and init sections to those in the newest playlist.
    pub(crate) fn relocate_parts(&mut self, listed: &[Part]) {
        let mut inits = BTreeMap::new();
        for pending in self.pending_mut() {
            let Listed::Part { part, init_sequence } = &mut pending.listed else {
                continue;
            };
            let place = (part.sequence, part.number);
            if let Ok(at) = listed.binary_search_by_key(&place, |it| (it.sequence, it.number)) {
                let now = &listed[at];
                part.uri.clone_from(&now.uri);
                part.byte_range = now.byte_range;
                inits.extend(init_sequence.zip(now.init.clone()));
            }
        }
        self.relocate_inits(inits);
        self.restart_if_moved();
        self.drop_unlisted(listed.first().map(|first| first.sequence));
    }

    fn restart_if_moved(&mut self) {
        if !std::mem::take(&mut self.leaves_slow_cdn) {
            return;
        }
        for pending in self.items.iter_mut().filter_map(Item::pending_mut) {
            if let Some(request) = pending.download() {
                self.abandoned.push(request);
                pending.location = None;
                pending.progress = Progress::Waiting { until: Duration::ZERO };
            }
        }
    }

    /// Returns when the next download will have taken longer than this target duration allows.
    pub(crate) fn next_late(&self, target: Duration) -> Option<Duration> {
        self.pending().filter_map(|it| it.late_at(target)).min()
    }

    /// Counts the downloads that have become late.
    pub(crate) fn count_late(&mut self, target: Duration, now: Duration) {
        for pending in self.items.iter_mut().filter_map(Item::pending_mut) {
            if pending.late_at(target).is_some_and(|at| at <= now) {
                pending.is_late = true;
                self.late = self.late.saturating_add(1);
            }
        }
    }

    fn relocate_inits(&mut self, mut inits: BTreeMap<u64, Arc<DeclaredInit>>) {
        for pending in self.pending_mut() {
            if let Listed::Init(init) = &mut pending.listed
                && let Some(now) = inits.remove(&pending.key.sequence)
            {
                *init = now;
            }
        }
    }

    /// Drops the segments and parts that wait for a missing init section and come before the first
    /// segment that is listed now.
    fn drop_unlisted(&mut self, first: Option<u64>) {
        let missing: Vec<u64> =
            self.pending().filter(|it| it.is_missing_init()).map(|it| it.key.sequence).collect();
        let needs_one = |pending: &Pending| {
            let mut missing = missing.iter();
            missing.any(|init| pending.listed.needs_init(*init))
        };
        self.remove(|pending| Some(pending.key.sequence) < first && needs_one(pending));
    }

    /// Lets the segments and parts that are due leave unread, unless they are to be read. They do not
    /// leave sooner than they would be requested, because their players request them at once.
    pub(crate) fn pass_over(&mut self, now: Duration) {
        let sample = match self.reading {
            Reading::All => return,
            Reading::Sample if !self.has_sample => self
                .pending()
                .filter(|it| it.key.is_played() && !matches!(it.progress, Progress::Done(_)))
                .map(|it| it.key)
                .next(),
            Reading::Sample | Reading::Nothing => None,
        };
        for pending in self.pending_mut() {
            let is_due = matches!(pending.progress, Progress::Waiting { until } if until <= now);
            if is_due
                && pending.first_try.is_none()
                && pending.key.is_played()
                && Some(pending.key) != sample
            {
                pending.progress = Progress::Done(ObjectHasher::new().finish());
                pending.is_unread = true;
            }
        }
    }

    /// Starts the next download that is due. Returns it, together with an announcement if it is the
    /// first attempt.
    pub(crate) fn start(
        &mut self,
        request: RequestId,
        now: Duration,
    ) -> Option<(Download, Option<Announcement>)> {
        if self.is_busy() {
            return None;
        }
        let ready = self.pending_mut().find(
            |pending| matches!(pending.progress, Progress::Waiting { until } if until <= now),
        )?;
        ready.progress = Progress::Fetching(request);
        let is_first = ready.first_try.is_none();
        ready.first_try.get_or_insert(now);
        ready.started = now;
        let (uri, byte_range) = (ready.listed.uri().to_owned(), ready.listed.byte_range());
        let announcement =
            is_first.then(|| Announcement { key: ready.key, uri: uri.clone(), byte_range });
        let kind = ready.key.kind;
        let download = Download { uri: ready.location.clone().unwrap_or(uri), byte_range, kind };
        Some((download, announcement))
    }

    /// Returns the time at which the next waiting download may start.
    pub(crate) fn next_start(&self) -> Option<Duration> {
        if self.is_busy() {
            return None;
        }
        let waits = self.pending().filter_map(|pending| match pending.progress {
            Progress::Waiting { until } => Some(until),
            Progress::Fetching(_) | Progress::Done(_) => None,
        });
        waits.min()
    }

    /// Returns the key of the object that a download is for.
    pub(crate) fn requested(&self, request: RequestId) -> Option<ObjectKey> {
        let mut pending = self.pending();
        let is = |it: &&Pending| matches!(it.progress, Progress::Fetching(id) if id == request);
        pending.find(is).map(|it| it.key)
    }

    /// Handles the end of a download.
    pub(crate) fn fetched(
        &mut self,
        request: RequestId,
        result: Result<&Fetched, &FetchError>,
        target: Duration,
        now: Duration,
    ) -> Outcome {
        let mut pending = self.items.iter_mut().filter_map(Item::pending_mut);
        let Some(pending) = pending.find(|pending| pending.download() == Some(request)) else {
            return Outcome::Unknown;
        };
        let key = pending.key;
        let error = match result {
            Ok(fetched) => {
                self.has_sample |= key.is_played();
                if !pending.is_late {
                    self.late = 0;
                }
                pending.location = fetched.location.clone().or(pending.location.take());
                self.timing.trials.is_redirected = pending.location.is_some();
                match self.timing.judge(&mut pending.reads, key.kind, fetched, now) {
                    Verdict::Sign => pending.progress = Progress::Done(fetched.hashed.clone()),
                    Verdict::ReadAgain { at } => pending.progress = Progress::Waiting { until: at },
                    Verdict::GiveUp => {
                        self.give_up(key);
                        return Outcome::GivenUp(key);
                    }
                }
                return Outcome::Read;
            }
            Err(error) => error,
        };
        if error.is_wrong_address() || *error == FetchError::Range {
            self.timing.missing(&mut pending.reads, now);
        }
        pending.location = None;
        pending.failures += 1;
        pending.error = Some(error.clone());
        let tries = pending.failures;
        pending.is_missing = tries >= FEWEST_TRIES && error.is_gone();
        let is_init = key.kind == ObjectKind::Init;
        let longest = if is_init { LONGEST_INIT_RETRY } else { target };
        let wait = FIRST_RETRY.saturating_mul(1 << tries.min(8)) / 2;
        pending.progress = Progress::Waiting { until: now + wait.min(longest).min(target) };
        let waited = now.saturating_sub(pending.first_try.unwrap_or(now));
        let enough = if is_init {
            tries >= MOST_INIT_TRIES
        } else {
            tries >= MOST_TRIES || tries >= FEWEST_TRIES && waited > target * 2
        };
        if enough || error.is_final() {
            self.give_up(key);
            Outcome::GivenUp(key)
        } else if is_init && tries >= FEWEST_TRIES {
            Outcome::Awaited(key)
        } else {
            Outcome::Retry
        }
    }

    /// Returns the time at which the oldest unread object is given up, if it holds back later ones
    /// that have been read.
    pub(crate) fn next_give_up(&self) -> Option<Duration> {
        let mut unread = self.pending().skip_while(|pending| pending.is_read());
        let oldest = unread.next()?;
        let until = oldest.may_hold_back_until()?;
        let is_held_back = |later: &Pending| {
            later.is_read() && later.key.kind == oldest.key.kind && !later.listed.is_empty()
        };
        unread.any(is_held_back).then_some(until)
    }

    /// Gives up the oldest unread object if it has held back later ones for too long. Returns its
    /// key and the reason.
    pub(crate) fn give_up_late(&mut self, now: Duration) -> Option<(ObjectKey, String)> {
        self.next_give_up().filter(|until| *until <= now)?;
        let late = self.pending().find(|pending| !pending.is_read())?;
        let key = late.key;
        let problem = late.error.clone().unwrap_or(FetchError::Timeout);
        self.give_up(key);
        Some((key, problem.to_string()))
    }

    /// Returns the sequence numbers of the init sections that have not left the pipeline.
    pub(crate) fn waiting_inits(&self) -> impl Iterator<Item = u64> {
        let keys = self.pending().map(|pending| pending.key);
        let inits = keys.filter(|key| key.kind == ObjectKind::Init);
        inits.map(|key| key.sequence)
    }

    /// Returns the next statement that is ready to be signed, in order.
    pub(crate) fn leave(&mut self) -> Option<Statement> {
        let ready = match self.items.front()? {
            Item::Header(_) => true,
            Item::Object(pending) => matches!(pending.progress, Progress::Done(_)),
        };
        if !ready {
            return None;
        }
        match self.items.pop_front()? {
            Item::Header(header) => Some(Statement::Track(*header)),
            Item::Object(pending) => pending.statement(),
        }
    }

    /// Removes all items, because the origin has restarted its numbering.
    pub(crate) fn clear(&mut self) {
        self.abandoned.extend(self.items.iter().filter_map(Item::download));
        self.items.clear();
        self.timing = Timing::default();
    }

    /// Adds a download that does not belong to an item to those that must be cancelled.
    pub(crate) fn abandon(&mut self, download: Option<RequestId>) {
        self.abandoned.extend(download);
    }

    /// Returns the downloads that must be cancelled, and forgets them.
    pub(crate) fn take_abandoned(&mut self) -> Vec<RequestId> {
        std::mem::take(&mut self.abandoned)
    }

    /// Removes an object, and those that are useless without it.
    pub(crate) fn give_up(&mut self, key: ObjectKey) {
        let lost_init = (key.kind == ObjectKind::Init).then_some(key.sequence);
        // If a part is lost, its segment must not be reported as complete.
        let closes = |other: &ObjectKey| {
            let is_segment = other.kind == ObjectKind::Segment;
            key.kind == ObjectKind::Part && is_segment && other.sequence == key.sequence
        };
        self.remove(|pending| {
            let is_orphaned = lost_init.is_some_and(|init| pending.listed.needs_init(init));
            pending.key == key || closes(&pending.key) || is_orphaned
        });
    }

    /// Removes objects and cancels their downloads.
    fn remove(&mut self, is_gone: impl Fn(&Pending) -> bool) {
        let abandoned = &mut self.abandoned;
        self.items.retain(|item| match item {
            Item::Object(pending) if is_gone(pending) => {
                abandoned.extend(pending.download());
                false
            }
            Item::Object(_) | Item::Header(_) => true,
        });
    }

    /// Returns whether the maximum number of downloads is in flight.
    pub(crate) fn is_busy(&self) -> bool {
        let fetching = |pending: &&Pending| matches!(pending.progress, Progress::Fetching(_));
        self.pending().filter(fetching).count() >= PARALLEL
    }

    fn pending(&self) -> impl Iterator<Item = &Pending> {
        self.items.iter().filter_map(|item| match item {
            Item::Header(_) => None,
            Item::Object(pending) => Some(pending.as_ref()),
        })
    }

    fn pending_mut(&mut self) -> impl Iterator<Item = &mut Pending> {
        self.items.iter_mut().filter_map(Item::pending_mut)
    }
}

impl Pending {
    fn late_at(&self, target: Duration) -> Option<Duration> {
        self.download().filter(|_| !self.is_late).map(|_| self.started + target.max(PART_TIMEOUT))
    }

    fn is_read(&self) -> bool {
        matches!(self.progress, Progress::Done(_))
    }

    /// Returns whether this is an init section that could not be read so far.
    fn is_missing_init(&self) -> bool {
        self.key.kind == ObjectKind::Init && self.error.is_some() && !self.is_read()
    }

    /// Returns the download in flight, if there is one.
    fn download(&self) -> Option<RequestId> {
        match self.progress {
            Progress::Fetching(request) => Some(request),
            Progress::Waiting { .. } | Progress::Done(_) => None,
        }
    }

    /// Returns until when this object may hold back later ones, or `None` if there is no limit
    /// except the number of attempts.
    fn may_hold_back_until(&self) -> Option<Duration> {
        let patience = match self.key.kind {
            _ if self.is_missing => return Some(Duration::ZERO),
            _ if self.key.track.is_parts() => PART_TIMEOUT,
            ObjectKind::Init => INIT_TIMEOUT,
            ObjectKind::Part | ObjectKind::Segment => return None,
        };
        Some(self.first_try? + patience)
    }

    fn statement(self) -> Option<Statement> {
        let Progress::Done(hashed) = self.progress else {
            return None;
        };
        let ObjectKey { track, epoch, sequence, .. } = self.key;
        let descriptor = match self.listed {
            Listed::Segment { segment, init_sequence } => {
                segment.descriptor(track, epoch, init_sequence, hashed)
            }
            Listed::Init(init) => init.descriptor(track, epoch, sequence, hashed),
            Listed::Part { part, init_sequence } => {
                part.descriptor(track, epoch, init_sequence, hashed)
            }
            Listed::Closing { segment, init_sequence } => {
                segment.closing(track, epoch, init_sequence)
            }
        };
        Some(Statement::Object(Descriptor { is_unread: self.is_unread, ..descriptor }))
    }
}
