//! Decides when a segment is compared with its parts, and what follows from the result.

use std::time::Duration;

use espalier_media::{ByteRange, HashedObject};

use super::Parts;
use crate::pipeline::RequestId;

/// The number of segments after which the next comparison is due.
const COMPARE_EVERY: u64 = 64;
/// The number of consecutive segments that must differ from their parts before the parts are given
/// up. A single segment may have been read incompletely.
pub(super) const DIFFERENT: u32 = 2;
/// How long the parts are given up before segments are compared again.
const COMPARE_AGAIN: Duration = Duration::from_secs(300);

/// A segment to compare with its parts.
#[derive(Debug, PartialEq)]
pub(crate) struct Comparison {
    pub(crate) uri: String,
    pub(crate) byte_range: Option<ByteRange>,
    pub(crate) parts: Vec<HashedObject>,
}

/// Whether segments consist of the bytes of their parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Trust {
    #[default]
    Unknown,
    /// It is unknown, but the parts were published while they were not read. Viewers do not assemble
    /// segments from them.
    Untested,
    Same,
    /// They do not. They are compared again at this time.
    Differ {
        until: Duration,
    },
}

impl Parts {
    /// Starts the next comparison if it is due and a segment with all of its parts has been read.
    /// Returns the segment and its parts.
    pub(crate) fn start_comparison(&mut self, request: RequestId) -> Option<Comparison> {
        let due = |sequence: &u64| *sequence >= self.next_comparison;
        if self.comparing.is_some() {
            return None;
        }
        let comparison = self.known.iter().rev().find_map(|(sequence, known)| {
            let segment = known.segment.as_ref().filter(|_| due(sequence))?;
            let parts = known.parts.iter().cloned().collect::<Option<Vec<_>>>()?;
            let comparison =
                Comparison { uri: segment.uri.clone(), byte_range: segment.byte_range, parts };
            Some((*sequence, comparison))
        });
        let (sequence, comparison) = comparison?;
        self.next_comparison = sequence.saturating_add(COMPARE_EVERY);
        self.comparing = Some((request, sequence));
        Some(comparison)
    }

    /// Handles the result of a comparison. `same` is `None` if the segment could not be read. The
    /// next comparison is due with the next segment, unless the result is `true`.
    pub(crate) fn compared(&mut self, request: RequestId, same: Option<bool>, now: Duration) {
        let Some((_, sequence)) = self.comparing.take_if(|(asked, _)| *asked == request) else {
            return;
        };
        if same == Some(true) {
            (self.trust, self.different) = (Trust::Same, 0);
            return;
        }
        self.next_comparison = sequence.saturating_add(1);
        self.different += u32::from(same == Some(false));
        if same == Some(false) && self.different >= DIFFERENT {
            self.give_up(now);
        }
    }

    /// Stops reading parts for a while, because the segments differ from their parts.
    fn give_up(&mut self, now: Duration) {
        let segments = self.known.values().filter_map(|it| it.segment.as_ref());
        let mut keys = segments.flat_map(|segment| segment.key_lines.iter());
        self.are_encrypted = keys.any(|line| line.contains("METHOD=AES-128"));
        let header = self.header.take();
        let were_told = matches!(self.trust, Trust::Same | Trust::Untested);
        self.restart();
        self.header = header.filter(|_| were_told);
        self.end();
        let until = now + COMPARE_AGAIN;
        self.trust = Trust::Differ { until };
    }
}
