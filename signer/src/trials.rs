//! Finds out whether an origin has its segments when it lists them, without a risk for others.
//!
//! A trial reads a segment as soon as it is listed, but with one more query parameter. A cache
//! stores the answer under that address, which no player uses. The origin has passed if
//! [`TRIALS`] such reads give the bytes that are signed later.
//!
//! The first trial is of a segment that was signed before. It shows whether the parameter has the
//! intended effect: it fails if the origin refuses the address, or if a cache ignores the query and
//! answers itself. After a failure there are no more trials.

use espalier_media::{Descriptor, ObjectKind};

use crate::numbering::digest_of;
use crate::pipeline::{Download, RequestId};

/// The number of new segments that must have been complete when they were listed.
const TRIALS: u32 = 2;
/// A trial without a result is abandoned after so many segments.
const LONGEST: u64 = 8;

/// The trials of one track.
#[derive(Debug, Default)]
pub(crate) struct Trials {
    /// The number of passed trials, including the first one.
    passed: u32,
    has_failed: bool,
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
}

impl Trial {
    fn new(sequence: u64, download: Download, signed: Option<u64>) -> Self {
        Self { sequence, download: Some(download), request: None, read: None, signed }
    }
}

impl Trials {
    /// Returns whether the origin has its segments when it lists them.
    pub(crate) fn are_passed(&self) -> bool {
        self.passed > TRIALS
    }

    /// Handles a segment that has just been listed.
    pub(crate) fn listed(&mut self, sequence: u64, download: Download) {
        // Its segment may have been given up.
        let is_stale = |trial: &mut Trial| sequence.wrapping_sub(trial.sequence) > LONGEST;
        self.running.take_if(is_stale);
        if self.running.is_some() || self.has_failed || self.are_passed() {
            return;
        }
        self.running = match self.passed {
            0 => self.first.take(),
            _ => Some(Trial::new(sequence, download, None)),
        };
    }

    /// Returns the segment to read in a trial, if one is due.
    pub(crate) fn start(&mut self, request: RequestId) -> Option<Download> {
        let trial = self.running.as_mut()?;
        let download = trial.download.take()?;
        trial.request = Some(request);
        Some(download)
    }

    /// Handles the digest of what a trial has read; `None` if it has failed.
    pub(crate) fn answered(&mut self, request: RequestId, read: Option<u64>) {
        if let Some(trial) = &mut self.running
            && trial.request == Some(request)
        {
            trial.read = read;
            self.has_failed |= read.is_none();
            self.judge();
        }
    }

    /// Handles the descriptor of a segment.
    pub(crate) fn signed(&mut self, descriptor: &Descriptor) {
        let (sequence, digest) = (descriptor.key.sequence, digest_of(&descriptor.chunk_hashes));
        if self.passed == 0 && !self.has_failed && descriptor.length > 0 {
            let download = Download {
                uri: descriptor.uri.clone(),
                byte_range: descriptor.byte_range,
                kind: ObjectKind::Segment,
            };
            self.first = Some(Trial::new(sequence, download, Some(digest)));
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
        }
    }
}
