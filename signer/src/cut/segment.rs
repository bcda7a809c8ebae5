//! Finds the parts of a segment while it is being written.

use std::ops::RangeInclusive;

use espalier_media::fragment::{NoBoxes, Piece, Pieces, Timescale};

/// The maximum duration of a part in seconds. A longer fragment is a part of its own.
pub(super) const PART: f64 = 0.5;
/// The maximum number of parts of a segment, enough for a minute. The last one takes the rest. Each
/// part repeats the segment's URL in the playlist, and a fragment can be as short as 80 bytes.
const MAX_PARTS: usize = 256;

/// A part of a segment: a byte range of the segment's file.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct CutPart {
    pub(super) offset: u64,
    pub(super) length: u64,
    pub(super) seconds: f64,
    pub(super) independent: bool,
}

/// A segment that is being written, and the parts that have been found in it.
#[derive(Debug)]
pub(super) struct GrowingSegment {
    pub(super) uri: String,
    timescale: Timescale,
    pieces: Pieces,
    /// The times at which the segment may begin if it continues the one before, in ticks.
    expected: Option<RangeInclusive<u64>>,
    /// The time at which the segment begins, in ticks.
    begin: Option<u64>,
    /// The total duration of the fragments in ticks.
    duration: u64,
    /// The number of bytes that have been read.
    length: u64,
    /// The next part, whose fragments have not all been read yet.
    open: CutPart,
    pub(super) parts: Vec<CutPart>,
}

impl GrowingSegment {
    /// Begins a segment. `expected` is what [`next_begin`](Self::next_begin) returned for the
    /// segment before it.
    pub(super) fn new(
        uri: String,
        timescale: Timescale,
        expected: Option<RangeInclusive<u64>>,
    ) -> Self {
        Self {
            uri,
            timescale,
            pieces: Pieces::default(),
            expected,
            begin: None,
            duration: 0,
            length: 0,
            open: CutPart::default(),
            parts: Vec::new(),
        }
    }

    /// Returns the number of bytes that have been read.
    pub(super) fn length(&self) -> u64 {
        self.length
    }

    /// Returns whether the segment may continue the one before. If its clock has jumped, the
    /// packager has restarted or inserts another stream. The segment then probably needs another
    /// init section, which is unknown until the playlist lists the segment.
    pub(super) fn may_continue(&self) -> bool {
        let times = self.expected.as_ref().zip(self.begin);
        times.is_none_or(|(expected, begin)| expected.contains(&begin))
    }

    /// Returns the times at which the next segment may begin if it continues this one. The range is
    /// wide, because a fragment may contain only one of several tracks.
    pub(super) fn next_begin(&self) -> Option<RangeInclusive<u64>> {
        let begin = self.begin?;
        let longest = self.duration.saturating_mul(2);
        Some(begin.saturating_add(1)..=begin.saturating_add(longest))
    }

    /// Adds the next bytes of the segment. Returns whether they complete a part.
    ///
    /// # Errors
    ///
    /// [`NoBoxes`] if the segment is not fragmented MP4.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<bool, NoBoxes> {
        self.length += bytes.len() as u64;
        self.pieces.push(bytes);
        let before = self.parts.len();
        while let Some(piece) = self.pieces.next_piece()? {
            match piece {
                Piece::Fragment(fragment) => self.fragment(&fragment)?,
                Piece::Init(init) => self.open.length += init.len() as u64,
            }
        }
        Ok(self.parts.len() > before)
    }

    fn fragment(&mut self, fragment: &[u8]) -> Result<(), NoBoxes> {
        let timing = self.timescale.timing(fragment).ok_or(NoBoxes)?;
        let seconds = timing.duration as f64 / f64::from(self.timescale.ticks);
        self.begin.get_or_insert(timing.begin);
        self.duration = self.duration.saturating_add(timing.duration);
        if self.open.seconds == 0.0 {
            self.open.independent = timing.independent;
        }
        self.open.length += fragment.len() as u64;
        self.open.seconds += seconds;
        // Another fragment as long as this one would make the part too long.
        if self.open.seconds + seconds > PART + 0.001 && self.parts.len() + 1 < MAX_PARTS {
            self.end_part();
        }
        Ok(())
    }

    /// Handles the end of the segment. The remaining bytes belong to its last part.
    pub(super) fn finish(&mut self) {
        // Boxes after the last fragment also belong to the last part.
        let rest = self.length - self.open.offset - self.open.length;
        if self.open.length > 0 {
            self.open.length += rest;
            self.end_part();
        } else if let Some(last) = self.parts.last_mut() {
            last.length += rest;
        }
    }

    fn end_part(&mut self) {
        let next = CutPart { offset: self.open.offset + self.open.length, ..CutPart::default() };
        self.parts.push(std::mem::replace(&mut self.open, next));
    }
}

#[cfg(test)]
mod tests {
    use espalier_media::fragment::samples::{fragment, init, short_fragment};

    use super::*;

    fn growing() -> GrowingSegment {
        let timescale = Timescale::read(&init()).unwrap();
        GrowingSegment::new(String::new(), timescale, None)
    }

    #[test]
    fn a_segment_whose_clock_jumps_does_not_continue_the_one_before() {
        let mut before = growing();
        before.push(&fragment(10_000, true)).unwrap();
        before.push(&fragment(10_500, false)).unwrap();
        for (begin, may_continue) in
            [(0, false), (10_000, false), (11_000, true), (11_020, true), (60_000, false)]
        {
            let timescale = Timescale::read(&init()).unwrap();
            let mut next = GrowingSegment::new(String::new(), timescale, before.next_begin());
            next.push(&fragment(begin, true)).unwrap();
            assert_eq!(next.may_continue(), may_continue, "{begin}");
        }
    }

    #[test]
    fn the_last_of_too_many_parts_takes_the_rest() {
        let mut segment = growing();
        let bytes = fragment(0, true).repeat(1_000);
        segment.push(&bytes).unwrap();
        segment.finish();
        assert_eq!(segment.parts.len(), MAX_PARTS);
        assert_eq!(segment.parts.iter().map(|it| it.length).sum::<u64>(), bytes.len() as u64);
    }

    #[test]
    fn each_fragment_of_half_a_second_is_a_part() {
        let mut segment = growing();
        let bytes = [fragment(0, true), fragment(500, false)].concat();
        let (head, tail) = bytes.split_at(bytes.len() - 1);
        assert_eq!(segment.push(head), Ok(true));
        assert_eq!(segment.push(tail), Ok(true));
        assert_eq!(segment.push(b""), Ok(false));
        segment.finish();
        let length = fragment(0, true).len() as u64;
        let part = |offset, independent| CutPart { offset, length, seconds: 0.5, independent };
        assert_eq!(segment.parts, [part(0, true), part(length, false)]);
    }

    #[test]
    fn short_fragments_are_joined_and_the_rest_is_the_last_part() {
        let mut segment = growing();
        for number in 0..15 {
            segment.push(&short_fragment(number * 80)).unwrap();
        }
        segment.push(b"\0\0\0\x08free").unwrap();
        segment.finish();
        let seconds = segment.parts.iter().map(|part| (part.seconds * 100.0).round());
        assert_eq!(seconds.collect::<Vec<_>>(), [48.0, 48.0, 24.0]);
        let end = segment.parts.last().map(|last| last.offset + last.length);
        assert_eq!(end, Some(segment.length()));
        let mut whole = growing();
        whole.push(&fragment(0, true)).unwrap();
        whole.push(b"\0\0\0\x08free").unwrap();
        whole.finish();
        assert_eq!(whole.parts.len(), 1);
        assert_eq!(whole.parts[0].length, whole.length());
    }

    #[test]
    fn bytes_that_are_not_mp4_are_an_error() {
        assert_eq!(growing().push(&[0x47; 188]), Err(NoBoxes));
    }
}
