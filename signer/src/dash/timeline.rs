//! Works out which segments of a representation are complete by now.

#![expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "these casts saturate, and the times of real streams fit"
)]

use std::collections::VecDeque;
use std::time::Duration;

use dash_mpd_core::{S, SegmentTemplate};

use super::Span;

/// The most segments in a playlist.
const WINDOW: u64 = 16;

#[derive(Debug, Clone, Copy)]
pub(super) struct Segment {
    /// The values of `$Number$` and `$Time$`.
    pub(super) number: u64,
    pub(super) time: u64,
    /// When it starts in its period, and how long it lasts.
    start: f64,
    pub(super) seconds: f64,
}

/// The newest segments of a representation.
#[derive(Debug)]
pub(super) struct Timeline {
    pub(super) segments: VecDeque<Segment>,
    /// Whether a segment keeps its number when older ones leave the MPD.
    has_numbers: bool,
}

impl Timeline {
    pub(super) fn new(template: &SegmentTemplate, span: &Span) -> Self {
        let scale = template.timescale.unwrap_or(1).max(1) as f64;
        let offset = template.presentationTimeOffset.unwrap_or(0);
        let end = offset.saturating_add((span.passed.as_secs_f64() * scale).round() as u64);
        let listed = template.SegmentTimeline.as_ref().map(|it| &it.segments[..]);
        let endless = [S {
            t: Some(offset),
            d: template.duration.unwrap_or_default().round() as u64,
            r: Some(-1),
            ..S::default()
        }];
        let entries = listed.unwrap_or(&endless);
        let (mut number, mut time) = (template.startNumber.unwrap_or(1), 0);
        let mut segments = VecDeque::new();
        for (index, entry) in entries.iter().enumerate().filter(|(_, it)| it.d > 0) {
            (number, time) = (entry.n.unwrap_or(number), entry.t.unwrap_or(time));
            let count = match (u64::try_from(entry.r.unwrap_or(0)), entries.get(index + 1)) {
                (Ok(repeats), _) => repeats + 1,
                // It repeats until the next entry, or until the end.
                (Err(_), Some(next)) => next.t.unwrap_or(0).saturating_sub(time).div_ceil(entry.d),
                (Err(_), None) if span.is_over => end.saturating_sub(time).div_ceil(entry.d),
                (Err(_), None) => end.saturating_sub(time) / entry.d,
            };
            let time_of = |at: u64| time.saturating_add(at.saturating_mul(entry.d));
            segments.extend((count.saturating_sub(WINDOW)..count).map(|at| Segment {
                number: number.saturating_add(at),
                time: time_of(at),
                start: time_of(at).saturating_sub(offset) as f64 / scale,
                seconds: entry.d as f64 / scale,
            }));
            segments.drain(..segments.len().saturating_sub(WINDOW as usize));
            (number, time) = (number.saturating_add(count), time_of(count));
        }
        let newest = segments.back().map_or(0.0, |it: &Segment| it.start);
        let kept = span.kept.unwrap_or(Duration::MAX).as_secs_f64();
        segments.retain(|it| it.start == newest || newest + it.seconds - it.start <= kept);
        let names_numbers = template.media.as_ref().is_some_and(|it| it.contains("$Number"));
        Self {
            segments,
            has_numbers: names_numbers || listed.is_none() || template.startNumber.is_some(),
        }
    }

    /// Returns the media sequence number of the first segment. Without numbers, it is its start in
    /// durations of the `model`'s segments. Those of audio vary, and those of video seldom do.
    pub(super) fn sequence(&self, model: &Self, period: Duration) -> u64 {
        let (Some(first), Some(like)) = (self.segments.front(), model.segments.front()) else {
            return 0;
        };
        if self.has_numbers {
            return first.number;
        }
        // A thousandth makes up for rounding.
        let own = ((period.as_secs_f64() + like.start) / like.seconds + 0.001).floor();
        (own + ((first.start - like.start) / like.seconds).round()) as u64
    }
}
