//! Decides when a new segment is requested, and whether it is read again before it is signed.
//!
//! Some origins list a segment before it exists or while it is being written. A CDN may remember
//! the error or the beginning of the file, and then gives it to all other players too. So the
//! signer does not ask earlier than a player would, until it knows that the origin is on time:
//!
//! | what is known | time from the listing to the request |
//! |---|---|
//! | nothing | half a target duration, a player's average; it shrinks with each success, to [`LEAST_WAIT`] |
//! | the origin has passed the [trials](crate::trials) | none, unless the trials themselves were late |
//! | a new segment was missing | twice as long as before, and at least half a target duration |
//! | a new segment has grown between two reads | as long as it took to be complete |
//!
//! The first segments are read twice, unless the origin limits requests. So are all segments of an
//! origin where one has grown, and each one whose container is cut off. What was learned from a
//! fault counts for [`REMEMBERED`].
//!
//! Parts of segments are read at once, as players do.

use std::time::Duration;

use espalier_media::{Completeness, ObjectKind};

use crate::fetch::Fetched;
use crate::trials::Trials;

/// Without trials, the wait does not shrink below this time.
const LEAST_WAIT: Duration = Duration::from_secs(1);
/// The number of segments that are read twice at the start.
const READ_TWICE: u32 = 2;
/// How often an object may have grown before it is given up.
const MOST_READS: u32 = 16;
/// How long the first init section must stay the same if its format does not show its end.
const INIT_SETTLED: Duration = Duration::from_secs(2);
/// How long the signer stays careful after a fault.
const REMEMBERED: Duration = Duration::from_secs(3_600);

/// What is known about when the segments of a track are complete.
#[derive(Debug, Default)]
pub(crate) struct Timing {
    target: Duration,
    /// The wait, once it differs from half a target duration.
    wait: Option<Duration>,
    /// The number of new segments that were read.
    read: u32,
    has_init: bool,
    grows: bool,
    /// When a new segment was last missing or incomplete.
    fault: Option<Duration>,
    pub(crate) trials: Trials,
}

/// The reads of one object.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    /// When the object was listed, if that was so recently that it may be incomplete.
    listed_at: Option<Duration>,
    /// The length at the last read.
    length: Option<u64>,
    count: u32,
}

/// What to do with an object that was read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Sign,
    ReadAgain {
        at: Duration,
    },
    /// It does not stop growing.
    GiveUp,
}

impl Timing {
    /// Plans the reads of an object that has been listed for `age` at least. Also returns when to
    /// request it.
    pub(crate) fn listed(
        &mut self,
        age: Duration,
        target: Duration,
        now: Duration,
    ) -> (Reads, Duration) {
        if self.fault.is_some_and(|at| now >= at + REMEMBERED) {
            *self = Self::default();
        }
        self.target = target;
        let left = self.wait().checked_sub(age);
        let reads = Reads { listed_at: left.map(|_| now.saturating_sub(age)), ..Reads::default() };
        (reads, now + left.unwrap_or_default())
    }

    fn wait(&self) -> Duration {
        let usual = self.wait.unwrap_or(self.target / 2);
        let proven = self.trials.proven_wait().filter(|_| self.fault.is_none());
        proven.map_or(usual, |proven| proven.min(usual))
    }

    /// Records that the origin did not have an object.
    pub(crate) fn missing(&mut self, reads: &mut Reads, now: Duration) {
        if reads.listed_at.take().is_some() {
            self.slow_down((self.wait() * 2).max(self.target / 2), now);
        }
    }

    fn slow_down(&mut self, wait: Duration, now: Duration) {
        // Players are three target durations behind, and the tree needs the rest.
        self.wait = Some(wait.min(self.target * 3 / 2).max(self.wait()));
        self.fault = Some(now);
    }

    /// Judges an object that was read.
    pub(crate) fn judge(
        &mut self,
        reads: &mut Reads,
        kind: ObjectKind,
        fetched: &Fetched,
        now: Duration,
    ) -> Verdict {
        let length = fetched.hashed.length;
        let before = reads.length.replace(length);
        reads.count += 1;
        let has_grown = before.is_some_and(|before| length > before);
        let pause = match before {
            None => self.pause(reads, kind, fetched),
            Some(_) if has_grown => Some(self.target / 4),
            Some(_) => None,
        };
        if has_grown && kind == ObjectKind::Segment {
            self.grows = true;
            let age = reads.listed_at.map(|listed| now - listed);
            self.slow_down(age.unwrap_or(self.target / 2), now);
        }
        match pause {
            Some(_) if reads.count >= MOST_READS => Verdict::GiveUp,
            Some(pause) => Verdict::ReadAgain { at: now + pause },
            None => {
                self.accept(reads, kind);
                Verdict::Sign
            }
        }
    }

    /// Returns after how long an object that was read once is read again, if it is.
    fn pause(&self, reads: &Reads, kind: ObjectKind, seen: &Fetched) -> Option<Duration> {
        let is_early = self.read < READ_TWICE && !seen.is_limited;
        let is_doubted = reads.listed_at.is_some() && (self.grows || is_early);
        match (kind, seen.completeness) {
            (ObjectKind::Init, Completeness::Unknown) if !self.has_init => Some(INIT_SETTLED),
            (ObjectKind::Segment, Completeness::CutOff) => Some(self.target / 2),
            (ObjectKind::Segment, _) if is_doubted => Some(self.target / 4),
            (ObjectKind::Init | ObjectKind::Segment | ObjectKind::Part, _) => None,
        }
    }

    fn accept(&mut self, reads: &Reads, kind: ObjectKind) {
        self.has_init |= kind == ObjectKind::Init;
        if kind != ObjectKind::Segment || reads.listed_at.is_none() {
            return;
        }
        self.read = self.read.saturating_add(1);
        let wait = self.wait();
        if self.fault.is_none() && wait > LEAST_WAIT {
            self.wait = Some((wait - wait / 16).max(LEAST_WAIT));
        }
    }
}
