//! Finds out whether an origin has its segments when it lists them, without a risk for others.
//!
//! A trial reads a segment as soon as it is listed, but with one more query parameter. A cache
//! stores the answer under that address, which no player uses. The origin has passed if
//! [`TRIALS`] such reads give the bytes that are signed later.
//!
//! The first trial is of a segment that was signed before. It shows whether the parameter has the
//! intended effect: it fails if the origin refuses the address, or if a cache ignores the query and
//! answers itself. After a failure there are no more trials.
//!
//! A trial only shows that the segment was there when the origin answered. That may be long after the
//! listing, if the poll was late or the machine is busy. So the signer then still waits for that time,
//! and makes some more trials when it notices a segment sooner.

use std::ops::Range;
use std::time::Duration;

use espalier_media::{Descriptor, ObjectKind};

use crate::numbering::digest_of;
use crate::pipeline::{Download, RequestId};

/// The number of new segments that must have been complete when they were listed.
const TRIALS: u32 = 2;
/// The most trials that pass.
const MOST: u32 = 8;
/// A segment that was there within this time was there when it was listed.
const AT_ONCE: Duration = Duration::from_millis(150);
/// A track that viewers only pass through is read for fewer segments in a row.
const SETTLED: u64 = 10;
/// A trial without a result is abandoned after so many segments.
const LONGEST: u64 = 8;

/// The trials of one track.
#[derive(Debug, Default)]
pub(crate) struct Trials {
    /// The number of passed trials, including the first one.
    passed: u32,
    has_failed: bool,
    pub(crate) is_paused: bool,
    /// The number of segments in a row that were read.
    pub(crate) streak: u64,
    /// Whether the last object was read through a redirect.
    pub(crate) is_redirected: bool,
    /// The discontinuity sequence number of the last signed segment, unless that was redirected. Only
    /// segments with this number are tried: the others may be ads, whose URLs count each request.
    pub(crate) programme: Option<u64>,
    /// The shortest time after its listing at which a new segment is known to have been there.
    soonest: Option<Duration>,
    /// The trial that has the newest signed segment for its subject.
    first: Option<Trial>,
    running: Option<Trial>,
}

#[derive(Debug)]
struct Trial {
    sequence: u64,
    /// The segment, until it is requested.
    download: Option<Download>,
    request: Option<RequestId>,
    /// Digests of the bytes that the trial has read, and of the signed ones.
    read: Option<u64>,
    signed: Option<u64>,
    /// For a new segment: when the playlist last lacked it.
    absent: Option<Duration>,
    /// When the origin's answer began.
    answered: Duration,
}

impl Trial {
    fn new(sequence: u64, download: Download) -> Self {
        let download = Some(download);
        Self {
            sequence,
            download,
            request: None,
            read: None,
            signed: None,
            absent: None,
            answered: Duration::ZERO,
        }
    }
}

impl Trials {
    /// Returns how long after their listing the origin is known to have its segments.
    pub(crate) fn proven_wait(&self) -> Option<Duration> {
        let soonest = self.soonest.filter(|_| self.passed > TRIALS && !self.has_failed)?;
        Some(if soonest <= AT_ONCE { Duration::ZERO } else { soonest })
    }

    /// Returns whether trials have begun, or the track has been read for so long that they are likely to pay off.
    pub(crate) fn is_settled(&self) -> bool {
        self.passed > 0 || self.streak >= SETTLED
    }

    /// Handles a segment that was listed at some time in this span, which ends now.
    pub(crate) fn listed(&mut self, sequence: u64, download: Download, when: Range<Duration>) {
        // Its segment may have been given up.
        let is_stale = |trial: &mut Trial| sequence.wrapping_sub(trial.sequence) > LONGEST;
        self.running.take_if(is_stale);
        let can_tell_more = |wait: Duration| self.passed < MOST && when.end - when.start < wait / 2;
        if self.running.is_some()
            || self.has_failed
            || self.is_paused
            || !self.proven_wait().is_none_or(can_tell_more)
        {
            return;
        }
        self.running = match self.passed {
            0 => self.first.take(),
            _ => Some(Trial { absent: Some(when.start), ..Trial::new(sequence, download) }),
        };
    }

    /// Returns the segment to read in a trial, if one is due.
    pub(crate) fn start(&mut self, request: RequestId) -> Option<Download> {
        let trial = self.running.as_mut()?;
        let download = trial.download.take()?;
        trial.request = Some(request);
        Some(download)
    }

    /// Handles the digest of what a trial has read, and when the answer began; `None` if it has failed.
    pub(crate) fn answered(&mut self, request: RequestId, read: Option<(u64, Duration)>) {
        if let Some(trial) = &mut self.running
            && trial.request == Some(request)
        {
            trial.read = read.map(|(digest, _)| digest);
            trial.answered = read.map_or(Duration::ZERO, |(_, at)| at);
            self.has_failed |= read.is_none();
            self.judge();
        }
    }

    /// Handles the descriptor of a segment.
    pub(crate) fn signed(&mut self, descriptor: &Descriptor) {
        let (sequence, digest) = (descriptor.key.sequence, digest_of(&descriptor.chunk_hashes));
        self.streak += 1;
        self.programme = (!self.is_redirected).then_some(descriptor.discontinuity_sequence);
        if self.passed == 0 && !self.has_failed && !self.is_redirected && descriptor.length > 0 {
            let download = Download {
                uri: descriptor.uri.clone(),
                byte_range: descriptor.byte_range,
                kind: ObjectKind::Segment,
            };
            self.first = Some(Trial { signed: Some(digest), ..Trial::new(sequence, download) });
        }
        if let Some(trial) = self.running.as_mut().filter(|it| it.sequence == sequence) {
            trial.signed = Some(digest);
            self.judge();
        }
    }

    fn judge(&mut self) {
        let is_over = |trial: &mut Trial| trial.read.is_some() && trial.signed.is_some();
        if let Some(trial) = self.running.take_if(is_over) {
            self.passed += u32::from(trial.read == trial.signed);
            self.has_failed |= trial.read != trial.signed;
            let age = trial.absent.map(|absent| trial.answered.saturating_sub(absent));
            self.soonest = self.soonest.into_iter().chain(age).min();
        }
    }
}
