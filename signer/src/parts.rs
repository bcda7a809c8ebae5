//! The parts of one track's segments, for viewers that play a segment while it is still being
//! written.
//!
//! The parts form a track of their own. It contains the origin's parts, and for each segment a
//! descriptor which states that the segment is complete. Viewers assemble the segment from its
//! parts. The statements are therefore held back until a comparison has shown that a segment
//! consists of the bytes of its parts. If it does not, or if the origin does not support blocking
//! playlist reloads, viewers get whole segments.
//!
//! Two signers sign a channel, and one of them may fail to read parts that the other one can read.
//! The header with which it ends the track applies to all viewers. Therefore a signer that can
//! still read the parts repeats its own header with a higher number every few segments, and the
//! track continues.
//!
//! Invariant: the descriptor which states that a segment is complete comes after all of the
//! segment's parts.
//! Invariant: all signed parts of a segment have the same init section. If the origin restarts while
//! it writes a segment, the later parts of this segment are left out.

mod check;
mod comparison;
mod segments;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use espalier_media::hls::{MediaPlaylist, Part};
use espalier_media::{HashedObject, ObjectKey, ObjectKind, Statement, TrackHeader, TrackIndex};

pub(crate) use self::check::PartsCheck;
pub(crate) use self::comparison::Comparison;
use self::comparison::{DIFFERENT, Trust};
use self::segments::Known;
use crate::hints::Hints;
use crate::inits::InitRuns;
use crate::pipeline::{Pipeline, RequestId};
use crate::selection::Reading;

/// The number of segments whose parts are remembered for comparisons.
const REMEMBERED: usize = 4;
/// The header is repeated with each segment whose number is a multiple of this.
const REPEAT_EVERY: u64 = 4;

/// The properties of the track of whole segments that its parts need.
pub(crate) struct Whole<'a> {
    pub(crate) track: TrackIndex,
    pub(crate) epoch: u32,
    pub(crate) header: Option<&'a TrackHeader>,
    pub(crate) inits: &'a mut InitRuns,
    /// The number of discontinuities before the playlist's first segment that the playlist does not
    /// count.
    pub(crate) discontinuities: u64,
}

/// The parts of one track.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    pub(crate) pipeline: Pipeline,
    pub(crate) hints: Hints,
    trust: Trust,
    /// The number of consecutive segments that differed from their parts.
    different: u32,
    /// Whether these segments were encrypted as a whole. They then always differ.
    are_encrypted: bool,
    /// The comparison in progress and its segment.
    comparing: Option<(RequestId, u64)>,
    /// The first segment that is due for the next comparison.
    next_comparison: u64,
    /// The number of the segment of the newest listed part, and the part's number within it.
    newest: Option<(u64, u32)>,
    /// The newest segment with a part that was not read.
    unread: Option<u64>,
    /// The newest complete segment.
    closed: Option<u64>,
    target: Duration,
    known: BTreeMap<u64, Known>,
    /// The init sections that have been passed to the pipeline, unless they were lost.
    inits: BTreeSet<u64>,
    /// An init section whose first segment also has parts with another one. On this track, it is
    /// identified by the second number, that of the next segment.
    renamed: Option<(u64, u64)>,
    /// The last header that was passed to the pipeline.
    header: Option<TrackHeader>,
    /// Whether the origin lists parts but does not support blocking playlist reloads.
    are_refused: bool,
    /// The problem with the last part that was lost, until a segment with all of its parts is
    /// complete.
    lost: Option<String>,
    /// The epoch, and the lowest `from_sequence` with which the next header replaces the last one.
    least_from: (u32, u64),
}

impl Parts {
    /// Returns the target duration of parts.
    pub(crate) fn target(&self) -> Duration {
        self.target
    }

    /// Returns the part that the origin will list next: the number of its segment, and its number
    /// within the segment.
    pub(crate) fn next(&self) -> Option<(u64, u32)> {
        let (sequence, part) = self.newest?;
        Some(match self.closed {
            Some(closed) if closed >= sequence => (closed.saturating_add(1), 0),
            Some(_) | None => (sequence, part.saturating_add(1)),
        })
    }

    /// Returns the newest listed part.
    pub(crate) fn newest(&self) -> Option<(u64, u32)> {
        self.newest
    }

    /// Returns a description of the problem with the parts for users, if there is one.
    pub(crate) fn problem(&self) -> Option<String> {
        let problem = if self.different >= DIFFERENT {
            match self.are_encrypted {
                true => "the parts are encrypted one by one (METHOD=AES-128)",
                false => "the segments differ from their parts",
            }
        } else if self.are_refused {
            "the origin lists parts but does not hold requests for the next one"
        } else {
            return self.lost.clone();
        };
        Some(format!("{problem}: viewers get whole segments"))
    }

    /// Sets whether the origin lists parts although it does not support blocking playlist reloads.
    pub(crate) fn refused(&mut self, are_refused: bool) {
        self.are_refused = are_refused;
    }

    /// Returns whether the track of parts has been published and has not ended.
    pub(crate) fn are_told(&self) -> bool {
        let header = self.header.as_ref();
        header.is_some_and(|header| header.end_sequence.is_none())
    }

    /// Starts a new epoch, because the origin has restarted its numbering.
    pub(crate) fn start_epoch(&mut self) {
        self.pipeline.clear();
        let before = std::mem::take(self);
        *self = Self {
            pipeline: before.pipeline,
            hints: before.hints,
            header: before.header,
            trust: match before.trust {
                Trust::Same => Trust::Same,
                Trust::Unknown | Trust::Untested | Trust::Differ { .. } => Trust::Unknown,
            },
            ..Self::default()
        };
    }

    /// Passes the new parts of a playlist to the pipeline.
    pub(crate) fn read(&mut self, playlist: &MediaPlaylist, whole: &mut Whole<'_>, now: Duration) {
        if whole.header.is_none() {
            // There is no whole segment yet with which viewers could begin.
            return;
        }
        let last_part = playlist.parts.last().map(|part| part.sequence);
        let last_whole = playlist.segments.last().map(|it| it.sequence);
        // An ended playlist need not list parts any more.
        let target = match playlist.ended {
            true => playlist.part_target.unwrap_or(self.target),
            // The newest segment has no parts. It may be an advertisement, for example.
            false if last_part < last_whole => Duration::ZERO,
            false => playlist.part_target.unwrap_or_default(),
        };
        if matches!(self.trust, Trust::Differ { until } if now >= until) {
            self.trust = Trust::Unknown;
        }
        let is_given_up = matches!(self.trust, Trust::Differ { .. });
        if target.is_zero() || is_given_up || self.is_cut_off(playlist) {
            return self.end();
        }
        self.target = target;
        self.pipeline.relocate_parts(&playlist.parts);
        // New viewers need the beginning of a segment, so the first part is that of the newest
        // complete segment.
        let in_parts = playlist.parts.iter().map(|part| part.sequence);
        let begin = in_parts.filter(|sequence| Some(*sequence) <= last_whole).max();
        let is_new = |part: &&Part| match self.newest {
            Some(newest) => (part.sequence, part.number) > newest,
            None => Some(part.sequence) >= begin,
        };
        let new: Vec<&Part> = playlist.parts.iter().filter(is_new).collect();
        self.update_header(whole, new.first().map(|part| part.sequence));
        let closed = self.closed;
        let mut segments = playlist
            .segments
            .iter()
            .filter(|it| {
                Some(it.sequence) > closed && Some(it.sequence) >= begin.min(closed.or(begin))
            })
            .peekable();
        for part in new {
            while let Some(segment) = segments.next_if(|it| it.sequence < part.sequence) {
                self.close(segment, whole);
            }
            self.list(part, whole);
        }
        segments.for_each(|segment| self.close(segment, whole));
        if self.known.len() > REMEMBERED && self.trust == Trust::Unknown {
            // No segment could be compared yet, and the oldest statements are no longer useful.
            return self.restart();
        }
        while self.known.len() > REMEMBERED {
            self.known.pop_first();
        }
    }

    /// Returns whether the stream has ended without listing the last parts.
    fn is_cut_off(&self, playlist: &MediaPlaylist) -> bool {
        let is_silent = playlist.ended && playlist.part_target.is_none();
        let last = playlist.segments.last().filter(|_| is_silent);
        last.is_some_and(|last| {
            let known = self.known.get(&last.sequence);
            let known = known.map_or(Duration::ZERO, |known| known.duration);
            Some(last.sequence) > self.closed && known + self.target / 2 < last.duration
        })
    }

    /// Ends the track of parts although the stream continues: see [`is_given_up`].
    pub(crate) fn end(&mut self) {
        let header = self.header.as_mut();
        if let Some(header) = header.filter(|header| header.end_sequence.is_none()) {
            header.from_sequence = header.from_sequence.max(1);
            header.end_sequence = Some(0);
            self.least_from = (header.epoch, header.from_sequence.saturating_add(1));
            self.pipeline.header(header.clone());
        }
        self.lost = None;
        self.forget_segments();
    }

    /// Drops all statements that have not been made yet. The next playlist is then read like the
    /// first one.
    fn restart(&mut self) {
        for init in self.pipeline.waiting_inits() {
            self.inits.remove(&init);
        }
        self.pipeline.clear();
        self.header = None;
        self.forget_segments();
    }

    fn forget_segments(&mut self) {
        (self.newest, self.closed) = (None, None);
        self.known.clear();
    }

    /// Passes a header to the pipeline if it has changed or must be repeated. `first_new` is the
    /// segment of the first new part.
    fn update_header(&mut self, whole: &Whole<'_>, first_new: Option<u64>) {
        let Some(header) = whole.header else { return };
        let (epoch, from) = self.least_from;
        let least_from = if epoch == header.epoch { from } else { 0 };
        // All signers repeat it at the same segments, so that their headers are identical.
        let repeated = first_new.map_or(0, |first| first - first % REPEAT_EVERY);
        let least_from = least_from.max(repeated);
        self.least_from = (header.epoch, least_from);
        let header = TrackHeader {
            track: whole.track.parts(),
            target_duration: self.target,
            from_sequence: header.from_sequence.max(least_from),
            ..header.clone()
        };
        if self.header.as_ref() != Some(&header) {
            self.pipeline.header(header.clone());
            self.header = Some(header);
        }
    }

    /// Returns the next statement that is ready to be signed, in order.
    pub(crate) fn leave(&mut self) -> Option<Statement> {
        if self.trust == Trust::Unknown {
            if self.pipeline.reading == Reading::All {
                return None;
            }
            self.trust = Trust::Untested;
        }
        let mut statement = self.pipeline.leave()?;
        if let Statement::Object(object) = &mut statement {
            let sequence = Some(object.key.sequence);
            if object.is_unread {
                self.unread = sequence;
            } else if object.key.kind == ObjectKind::Segment {
                object.is_unread = self.trust == Trust::Untested || self.unread == sequence;
            }
        }
        Some(statement)
    }

    /// Handles the loss of a part or of an init section. The segments that need it are never
    /// reported as complete.
    pub(crate) fn lost(&mut self, key: ObjectKey) {
        self.pipeline.give_up(key);
        let is_init = key.kind == ObjectKind::Init;
        if is_init {
            // The next part that needs the init section lists it again.
            self.inits.remove(&key.sequence);
        }
        for (sequence, known) in self.known.range_mut(key.sequence..) {
            let init = known.opening.as_ref().and_then(|it| it.init_sequence);
            let needed = if is_init { init } else { Some(*sequence) };
            known.is_lost |= needed == Some(key.sequence);
        }
    }

    /// Reports a problem until a segment with all of its parts is complete.
    pub(crate) fn report(&mut self, problem: String) {
        self.lost = Some(problem);
    }

    /// Records the hashes of a part.
    pub(crate) fn hashed(&mut self, key: ObjectKey, hashed: &HashedObject) {
        let known = self.known.get_mut(&key.sequence);
        let part = usize::try_from(key.part).unwrap_or(usize::MAX);
        if let (ObjectKind::Part, Some(known)) = (key.kind, known)
            && let Some(place) = known.parts.get_mut(part)
        {
            *place = Some(hashed.clone());
        }
    }
}

/// Returns whether the header ends a track of parts although the stream continues.
pub(crate) fn is_given_up(header: &TrackHeader) -> bool {
    header.track.is_parts() && header.end_sequence.is_some_and(|end| end < header.from_sequence)
}
