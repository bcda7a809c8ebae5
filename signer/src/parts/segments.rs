//! Lists the parts of each segment, and then the segment itself.

use std::time::Duration;

use espalier_media::hls::{DeclaredInit, Part, Segment};
use espalier_media::{ByteRange, HashedObject, ObjectKey};

use super::{Parts, Whole};
use crate::numbering::file_name;
use crate::pipeline::Listed;

/// What is known about a segment.
#[derive(Debug, Default)]
pub(super) struct Known {
    pub(super) duration: Duration,
    pub(super) parts: Vec<Option<HashedObject>>,
    /// The properties of the first part.
    pub(super) opening: Option<Opening>,
    /// Whether one of the parts, or the init section that they need, could not be read.
    pub(super) is_lost: bool,
    /// The segment itself, once it is complete.
    pub(super) segment: Option<Segment>,
}

/// The properties that all parts of a segment have in common with the segment itself.
#[derive(Debug)]
pub(super) struct Opening {
    /// The number that identifies the init section.
    pub(super) init_sequence: Option<u64>,
    /// The file name and the byte range of the init section. The rest of its URI may change.
    init: Option<(String, Option<ByteRange>)>,
    discontinuity_sequence: u64,
}

impl Opening {
    /// Returns whether a later part, or the segment itself, has the same properties.
    fn is_same(&mut self, later: &Self) -> bool {
        let number = later.discontinuity_sequence;
        let is_cut = number > self.discontinuity_sequence;
        // Some origins count only the discontinuities that they list.
        self.discontinuity_sequence = number.min(self.discontinuity_sequence);
        !is_cut && self.init_sequence == later.init_sequence && self.init == later.init
    }
}

impl Parts {
    /// Passes a new part to the pipeline.
    pub(super) fn list(&mut self, part: &Part, whole: &mut Whole<'_>) {
        let (track, sequence) = (whole.track.parts(), part.sequence);
        self.newest = Some((sequence, part.number));
        let mut part = part.clone();
        part.discontinuity_sequence =
            part.discontinuity_sequence.saturating_add(whole.discontinuities);
        let (init_sequence, goes_on) =
            self.place(sequence, part.discontinuity_sequence, part.init.as_deref(), whole);
        let known = self.known.entry(sequence).or_default();
        known.duration += part.duration;
        known.parts.push(None);
        if !goes_on {
            return;
        }
        if let Some((name, init)) = init_sequence.zip(part.init.as_ref())
            && self.inits.insert(name)
        {
            let key = ObjectKey::init(track, whole.epoch, name);
            let read = whole.inits.find_read(init);
            self.pipeline.object(key, Listed::Init(init.clone()), read);
        }
        let key = ObjectKey::part(track, whole.epoch, sequence, part.number);
        let listed = Listed::Part { part, init_sequence };
        self.pipeline.object(key, listed, None);
    }

    /// Compares a part, or a complete segment, with the parts before it. Returns the number of its
    /// init section on this track, and whether it belongs to these parts.
    fn place(
        &mut self,
        sequence: u64,
        discontinuity_sequence: u64,
        init: Option<&DeclaredInit>,
        whole: &mut Whole<'_>,
    ) -> (Option<u64>, bool) {
        let init_sequence = init.map(|init| {
            let name = whole.inits.name(sequence, discontinuity_sequence, init);
            let renamed = self.renamed.filter(|(from, to)| *from == name && *to <= sequence);
            renamed.map_or(name, |(_, to)| to)
        });
        let opening = Opening {
            init_sequence,
            init: init.map(|init| (file_name(&init.uri).to_owned(), init.byte_range)),
            discontinuity_sequence,
        };
        (init_sequence, self.goes_on(sequence, opening))
    }

    /// Returns whether a part, or a complete segment, belongs to the parts before it. It does not if
    /// the origin has changed the segment while writing it, for example because it has restarted.
    fn goes_on(&mut self, sequence: u64, later: Opening) -> bool {
        let known = self.known.entry(sequence).or_default();
        let goes_on = match &mut known.opening {
            Some(opening) => opening.is_same(&later),
            None => true,
        };
        known.opening.get_or_insert(later);
        if !goes_on {
            known.is_lost = true;
            self.renamed = Some((sequence, sequence.saturating_add(1)));
            self.lost = Some(format!("the origin changed segment {sequence} while writing it"));
        }
        goes_on
    }

    /// Handles a complete segment. Does nothing if some of its parts were missed.
    pub(super) fn close(&mut self, segment: &Segment, whole: &mut Whole<'_>) {
        let sequence = segment.sequence;
        self.closed = Some(sequence);
        if !self.known.contains_key(&sequence) {
            return;
        }
        let mut segment = segment.clone();
        segment.discontinuity_sequence =
            segment.discontinuity_sequence.saturating_add(whole.discontinuities);
        let (init_sequence, goes_on) =
            self.place(sequence, segment.discontinuity_sequence, segment.init.as_deref(), whole);
        let known = self.known.entry(sequence).or_default();
        if !goes_on || known.is_lost || known.duration + self.target / 2 < segment.duration {
            return;
        }
        known.segment = Some(segment.clone());
        self.lost = None;
        let key = ObjectKey::segment(whole.track.parts(), whole.epoch, sequence);
        let listed = Listed::Closing { segment, init_sequence };
        self.pipeline.object(key, listed, None);
    }
}
