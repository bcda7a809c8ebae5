//! A representation of an MPD, with what it inherits from the levels above it.

use dash_mpd_core::{AdaptationSet, MPD, Period, Representation, SegmentTemplate};
use url::Url;

use super::Span;
use super::timeline::Timeline;

/// The widest number in an address that a template can ask for.
const MAX_WIDTH: usize = 32;

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) id: String,
    pub(super) is_video: bool,
    pub(super) bandwidth: u64,
    pub(super) codecs: String,
    pub(super) timeline: Timeline,
    base: Url,
    media: String,
    initialization: Option<String>,
}

/// Returns whether a set is for fast forward. Players do not read it while they play.
pub(super) fn is_trick_mode(set: &AdaptationSet) -> bool {
    let mut properties = set.essential_property.iter();
    properties.any(|it| it.schemeIdUri == "http://dashif.org/guidelines/trickmode")
}

impl Stream {
    /// Returns `None` if the representation has no template for its segments.
    pub(super) fn new(
        base: &Url,
        (mpd, period, set, one): (&MPD, &Period, &AdaptationSet, &Representation),
        is_video: bool,
        span: &Span,
    ) -> Option<Self> {
        let mut bases = [&mpd.base_url, &period.BaseURL, &set.BaseURL, &one.BaseURL]
            .into_iter()
            .filter_map(|level| level.first());
        let base = bases.try_fold(base.clone(), |base, it| base.join(it.base.trim()));
        let levels = [&one.SegmentTemplate, &set.SegmentTemplate, &period.SegmentTemplate];
        let template = levels.into_iter().flatten().cloned().reduce(inherit)?;
        Some(Self {
            id: one.id.clone().unwrap_or_default(),
            is_video,
            bandwidth: one.bandwidth.unwrap_or_default(),
            codecs: one.codecs.clone().or(set.codecs.clone()).unwrap_or_default(),
            timeline: Timeline::new(&template, span),
            base: base.ok()?,
            media: template.media?,
            initialization: template.initialization,
        })
    }

    pub(super) fn init(&self) -> Option<Url> {
        self.address(self.initialization.as_ref()?, 0, 0)
    }

    pub(super) fn segment(&self, number: u64, time: u64) -> Option<Url> {
        self.address(&self.media, number, time)
    }

    /// Returns two addresses that differ where those of the segments do. They have no query, which
    /// may change with each request.
    pub(super) fn examples(&self) -> impl Iterator<Item = String> {
        [1, 2].into_iter().filter_map(|number| {
            let mut example = self.segment(number, number)?;
            example.set_query(None);
            Some(example.into())
        })
    }

    /// Fills in a template (ISO/IEC 23009-1, 5.3.9.4.4).
    fn address(&self, template: &str, number: u64, time: u64) -> Option<Url> {
        let mut address = String::new();
        for (index, piece) in template.split('$').enumerate() {
            let (name, format) = piece.split_once('%').unwrap_or((piece, ""));
            let width = format.trim_end_matches('d').parse().unwrap_or(0);
            let width = MAX_WIDTH.min(width);
            address += &match name {
                _ if index % 2 == 0 => piece.to_owned(),
                "" => "$".to_owned(),
                "RepresentationID" => self.id.clone(),
                "Number" => format!("{number:0width$}"),
                "Time" => format!("{time:0width$}"),
                "Bandwidth" => format!("{:0width$}", self.bandwidth),
                _ => return None,
            };
        }
        self.base.join(&address).ok()
    }
}

/// Completes a template with the one of the level above.
fn inherit(own: SegmentTemplate, above: SegmentTemplate) -> SegmentTemplate {
    SegmentTemplate {
        media: own.media.or(above.media),
        initialization: own.initialization.or(above.initialization),
        startNumber: own.startNumber.or(above.startNumber),
        duration: own.duration.or(above.duration),
        timescale: own.timescale.or(above.timescale),
        presentationTimeOffset: own.presentationTimeOffset.or(above.presentationTimeOffset),
        SegmentTimeline: own.SegmentTimeline.or(above.SegmentTimeline),
        ..own
    }
}
