//! What each user of a draw's CDN is meant to see. The CDN serves it, and the players compare with it.

use std::time::Duration;

use bytes::Bytes;

use super::draw::{Draw, Format};
use crate::payload::pattern;
use crate::rng::mix;

/// The signer's user and peer id. Those of the viewers count from 1.
pub(super) const SIGNER: u64 = 0;
/// The stream began at time 0 of the network, and a run begins so much later.
pub(super) const BEGIN: Duration = Duration::from_secs(200);
pub(super) const SEGMENT: Duration = Duration::from_secs(2);
/// The number of segments in a recording.
const RECORDED: u64 = 900;
/// The bitrate of each rendition.
pub(super) const RATES_BPS: [u64; 2] = [600_000, 300_000];

/// A segment, or a part of a stream in parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    pub(super) level: usize,
    /// Parts are counted through the whole stream.
    pub(super) number: u64,
}

/// Equal contents have equal bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Content {
    pub(super) item: Item,
    pub(super) variant: Variant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Variant {
    Common,
    /// The B variant of a watermark.
    Marked,
    Regional,
    Ad(u64),
}

/// Returns the time of a second of the run.
pub(super) fn second(number: u64) -> Duration {
    BEGIN.saturating_add(Duration::from_secs(number))
}

impl Draw {
    /// Returns how many items a segment has.
    pub(super) fn parts(&self) -> u64 {
        if self.format == Format::Parts { 4 } else { 1 }
    }

    pub(super) fn interval(&self) -> Duration {
        SEGMENT.div_f64(self.parts() as f64)
    }

    /// Returns how many items exist at a time.
    pub(super) fn published(&self, now: Duration) -> u64 {
        let live = u64::try_from(now.as_millis() / self.interval().as_millis()).unwrap_or(0);
        if self.is_recording { RECORDED } else { live }
    }

    /// Returns the second of the run at which a segment begins.
    pub(super) fn second_of(sequence: u64) -> i64 {
        (sequence * SEGMENT.as_secs()).cast_signed() - BEGIN.as_secs().cast_signed()
    }

    pub(super) fn is_ad(&self, sequence: u64) -> bool {
        self.ads.as_ref().is_some_and(|ads| ads.time.contains(&Self::second_of(sequence)))
    }

    /// Whether a discontinuity comes before a segment.
    pub(super) fn is_break(&self, sequence: u64) -> bool {
        sequence > 0 && self.is_ad(sequence) != self.is_ad(sequence - 1)
    }

    pub(super) fn content(&self, user: u64, item: Item) -> Content {
        let sequence = item.number / self.parts();
        let is_regional =
            |time: &std::ops::Range<i64>| user == 1 && time.contains(&Self::second_of(sequence));
        // Of any three segments, a viewer has at least one that differs from the signer's.
        let is_marked = user != SIGNER
            && (mix(user * 7_919 + sequence).is_multiple_of(2) || sequence.is_multiple_of(3));
        let variant = if self.is_ad(sequence) {
            Variant::Ad(user)
        } else if self.regional.as_ref().is_some_and(is_regional) {
            Variant::Regional
        } else if self.is_watermarked && is_marked {
            Variant::Marked
        } else {
            Variant::Common
        };
        Content { item, variant }
    }

    /// Returns a content's bytes. All variants of an item are equally long.
    pub(super) fn bytes(&self, Content { item, variant }: Content) -> Bytes {
        let variant = match variant {
            Variant::Common => 0,
            Variant::Marked => 1,
            Variant::Regional => 2,
            Variant::Ad(user) => 3 + user,
        };
        let usual = RATES_BPS[item.level] * SEGMENT.as_secs() / 8 / self.parts();
        let length = usize::try_from(usual + item.number % 7 * 100).unwrap_or(0);
        pattern(item.number * 31 + item.level as u64 * 16 + variant, 0, length)
    }
}
