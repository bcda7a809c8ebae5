//! What a draw can violate, and the kinds of violations that are known.

use std::fmt;
use std::time::Duration;

use super::draw::{Draw, Format, Token, Visit};

/// What holds for every draw.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// A player gets the bytes or the error that its CDN would have given it, and no response breaks off.
    SameAnswers,
    /// It stalls at most a second longer than alone.
    NoLater,
    /// Viewers and signer read at most 5 % more from the CDN than the audience alone, apart from one copy of
    /// what is watched live, and from the segments that the archive hashes in advance. Nobody downloads
    /// another's ad, which would count as a view.
    NoDearer,
    /// A newcomer shares from the third segment after its first buffer, and the others go on sharing.
    SharingStarts,
    /// Five segments after any event, neighbours that play the same bytes read one copy of them. A viewer
    /// that cannot share says why, and says so no longer than it is true.
    SharingComesBack,
}

/// The facts of a violation that tell its kind.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Symptom {
    WrongAnswer,
    Stall { longer: Duration },
    ForeignAd { user: u64 },
    Cost { percent: u64 },
    StaleMark,
    Unshared(Unshared),
}

/// Segments or parts that neighbours have read more than once.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Unshared {
    pub(super) is_at_start: bool,
    pub(super) duration: Duration,
    /// How far behind live the first of them was loaded last, and whether a page's preview has loaded it.
    pub(super) behind: Duration,
    pub(super) is_pages_preview: bool,
    /// Whether one of the viewers still says at the end that the stream is marked.
    pub(super) is_taken_for_marked: bool,
}

impl Symptom {
    pub(super) fn property(&self) -> Property {
        match self {
            Self::WrongAnswer => Property::SameAnswers,
            Self::Stall { .. } => Property::NoLater,
            Self::ForeignAd { .. } | Self::Cost { .. } => Property::NoDearer,
            Self::Unshared(Unshared { is_at_start: true, .. }) => Property::SharingStarts,
            Self::StaleMark | Self::Unshared(_) => Property::SharingComesBack,
        }
    }
}

/// A property that does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Which one.
    pub property: Property,
    /// The name of its kind, if that is a known one. `docs/internals/simulators.md` describes them.
    pub kind: Option<&'static str>,
    /// What was seen.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.unwrap_or("UNKNOWN");
        write!(formatter, "{:?} ({kind}): {}", self.property, self.detail)
    }
}

impl Draw {
    pub(super) fn violation(&self, symptom: &Symptom, detail: String) -> Violation {
        Violation { property: symptom.property(), kind: self.known_kind(symptom), detail }
    }

    /// A kind has the traits that cause it, and a size that it has never exceeded.
    fn known_kind(&self, symptom: &Symptom) -> Option<&'static str> {
        match symptom {
            Symptom::WrongAnswer => None,
            Symptom::ForeignAd { user } => self.visit_of(*user).page.map(|_| "page-foreign-ad"),
            Symptom::Stall { longer } => {
                (self.outage.is_some() && longer.as_secs() < 4).then_some("failing-cdn")
            }
            Symptom::Cost { percent } => self.kind_of_cost(*percent),
            Symptom::StaleMark => self.regional.is_some().then_some("stale-watermark"),
            Symptom::Unshared(unshared) => self.kind_of_unshared(unshared),
        }
    }

    fn kind_of_cost(&self, percent: u64) -> Option<&'static str> {
        let has_preview = self.visits.iter().any(|visit| visit.has_preview);
        first_of([
            ("parted-recording", self.is_recording && percent <= 135),
            ("hashed-in-vain", self.is_recording && self.has_credentials() && percent <= 150),
            ("delayed-signed-urls", self.has_delayed_signed_urls() && percent <= 185),
            ("delayed-parts", self.has_delayed_parts() && percent <= 125),
            ("signed-preview", self.token == Token::Signed && has_preview && percent <= 110),
        ])
    }

    fn kind_of_unshared(&self, unshared: &Unshared) -> Option<&'static str> {
        let Unshared { is_at_start, duration, behind, is_pages_preview, .. } = *unshared;
        let is_rewound = behind.as_secs() > 50 && duration.as_secs() <= 12;
        let has_page = self.visits.iter().any(|Visit { page, .. }| page.is_some());
        first_of([
            ("page-preview", is_pages_preview),
            ("broken-chain", self.is_recording || is_rewound),
            ("stale-watermark", self.regional.is_some() && unshared.is_taken_for_marked),
            ("delayed-signed-urls", self.has_delayed_signed_urls()),
            ("delayed-parts", self.has_delayed_parts() && is_at_start && duration.as_secs() <= 4),
            ("behind-live", (16..=50).contains(&behind.as_secs())),
            ("page-late-start", has_page && is_at_start && duration.as_secs() <= 10),
            ("page-after-break", has_page && (self.ads.is_some() || self.regional.is_some())),
        ])
    }

    fn has_delayed_parts(&self) -> bool {
        self.delay > 0 && self.format == Format::Parts
    }

    fn has_delayed_signed_urls(&self) -> bool {
        self.delay > 0 && self.token == Token::Signed
    }
}

fn first_of<const N: usize>(kinds: [(&'static str, bool); N]) -> Option<&'static str> {
    kinds.into_iter().find_map(|(name, applies)| applies.then_some(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::draws::Outage;

    #[test]
    fn a_kind_needs_its_traits_and_its_size() {
        let plain = Draw::default();
        let recording = Draw { is_recording: true, ..Draw::default() };
        let failing = Draw { outage: Some(Outage { time: 0..9, hangs: true }), ..Draw::default() };
        let stall = |seconds| Symptom::Stall { longer: Duration::from_secs(seconds) };
        for (draw, symptom, kind) in [
            (&recording, Symptom::Cost { percent: 120 }, Some("parted-recording")),
            (&recording, Symptom::Cost { percent: 150 }, None),
            (&plain, Symptom::Cost { percent: 120 }, None),
            (&failing, stall(2), Some("failing-cdn")),
            (&failing, stall(5), None),
            (&plain, stall(2), None),
            (&failing, Symptom::WrongAnswer, None),
        ] {
            assert_eq!(draw.known_kind(&symptom), kind, "{symptom:?} in {draw}");
        }
    }
}
