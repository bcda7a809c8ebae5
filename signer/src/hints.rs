//! Follows the preload hints of one track (RFC 8216bis, section 6.2.6).
//!
//! The origin announces the next part before it exists, and holds a request for it until it does.
//! So the bytes arrive together with the playlist that lists the part.
//!
//! An origin may answer such a request too early, for example with a file that is still being
//! written. The first hinted parts are therefore requested again once they are listed. Hinted bytes
//! are used without a second request only after both requests have given the same bytes for
//! [`PROOFS`] parts in a row.
//!
//! Invariant: at most one hint is followed at a time, and each hint only once.

use std::time::Duration;

use espalier_media::ByteRange;
use espalier_media::hls::PreloadHint;

use crate::failures::FailureLimit;
use crate::pipeline::RequestId;

/// The number of consecutive hinted parts that are read twice.
const PROOFS: u32 = 2;

/// The hints of one track.
#[derive(Debug, Default)]
pub(crate) struct Hints {
    /// The part that the newest playlist hints at.
    part: Option<PreloadHint>,
    /// The init section that the newest playlist hints at, and whether it has been requested.
    init: Option<(PreloadHint, bool)>,
    followed: Option<Followed>,
    /// The number of consecutive hints that gave the right bytes.
    proofs: u32,
    failures: FailureLimit,
}

#[derive(Debug)]
struct Followed {
    request: RequestId,
    hint: PreloadHint,
    is_init: bool,
    /// The end of the listed parts that were taken from this request.
    taken: Option<u64>,
}

/// A hint to follow.
#[derive(Debug, PartialEq)]
pub(crate) enum Follow {
    Part(PreloadHint),
    Init(PreloadHint),
}

/// A listed part whose bytes a hint has already requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Hinted {
    /// The request that follows the hint.
    pub(crate) request: RequestId,
    /// Whether its bytes can be used without reading the part again.
    pub(crate) is_proven: bool,
}

impl Followed {
    /// Returns whether the request is for this hint, or also delivers the bytes of this hint after
    /// those that were taken.
    fn leads_to(&self, hint: &PreloadHint) -> bool {
        match self.taken {
            None => self.hint == *hint,
            Some(end) => {
                let is_open = self.hint.length.is_none() && hint.length.is_none();
                is_open && self.hint.uri == hint.uri && hint.offset == end
            }
        }
    }

    fn has(&self, uri: &str, byte_range: Option<ByteRange>) -> bool {
        let (offset, length) = (self.hint.offset, self.hint.length);
        let fits = match byte_range {
            None => offset == 0 && length.is_none() && self.taken.is_none(),
            Some(range) => {
                let is_next = range.offset == self.taken.unwrap_or(offset);
                is_next && length.is_none_or(|length| length == range.length)
            }
        };
        fits && !self.is_init && self.hint.uri == uri
    }
}

impl Hints {
    /// Handles the hints of a new playlist.
    pub(crate) fn read(&mut self, part: Option<PreloadHint>, init: Option<PreloadHint>) {
        self.part = part;
        if self.init.as_ref().map(|(known, _)| known) != init.as_ref() {
            self.init = init.map(|init| (init, false));
        }
    }

    /// Returns the request that already reads a listed part, if there is one.
    pub(crate) fn take(&mut self, uri: &str, byte_range: Option<ByteRange>) -> Option<Hinted> {
        let followed = self.followed.as_mut();
        let followed = followed.filter(|followed| followed.has(uri, byte_range))?;
        followed.taken = Some(byte_range.and_then(|range| range.end()).unwrap_or(u64::MAX));
        Some(Hinted { request: followed.request, is_proven: self.proofs >= PROOFS })
    }

    /// Records whether a hinted part had the right bytes in time.
    pub(crate) fn judge(&mut self, is_right: bool, now: Duration) {
        if is_right {
            self.proofs = self.proofs.saturating_add(1);
        } else {
            self.proofs = 0;
            self.failures.failed(now);
        }
    }

    /// Returns a request that is no longer needed, because the newest playlist does not hint at its
    /// resource any more.
    pub(crate) fn end(&mut self, now: Duration) -> Option<RequestId> {
        let hint = self.part.as_ref();
        let is_over = |followed: &mut Followed| {
            !followed.is_init && !hint.is_some_and(|hint| followed.leads_to(hint))
        };
        let followed = self.followed.take_if(is_over)?;
        if followed.taken.is_none() {
            // The origin has not listed what it hinted at.
            self.failures.failed(now);
        }
        Some(followed.request)
    }

    /// Returns the next hint, which `request` will follow.
    pub(crate) fn start(&mut self, request: RequestId, now: Duration) -> Option<Follow> {
        if self.followed.is_some() || !self.failures.permits(now) {
            return None;
        }
        let is_proven = self.proofs >= PROOFS;
        let init = self.init.as_mut().filter(|(_, requested)| is_proven && !requested);
        let follow = match init {
            Some((init, requested)) => {
                *requested = true;
                Follow::Init(init.clone())
            }
            None => Follow::Part(self.part.clone()?),
        };
        let (Follow::Part(hint) | Follow::Init(hint)) = &follow;
        self.followed = Some(Followed {
            request,
            hint: hint.clone(),
            is_init: matches!(follow, Follow::Init(_)),
            taken: None,
        });
        Some(follow)
    }

    /// Handles the end of the request for an init section. Returns the hint that it followed.
    pub(crate) fn init_read(&mut self, request: RequestId) -> Option<PreloadHint> {
        let followed = self.followed.take_if(|it| it.request == request);
        followed.map(|followed| followed.hint)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const NOW: Duration = Duration::ZERO;

    fn file(name: &str) -> PreloadHint {
        PreloadHint { uri: name.to_owned(), offset: 0, length: None }
    }

    fn from(offset: u64) -> PreloadHint {
        PreloadHint { offset, ..file("segment") }
    }

    /// Follows a hint that turns out to be right.
    fn prove(hints: &mut Hints, number: u64) {
        let name = number.to_string();
        hints.read(Some(file(&name)), None);
        hints.end(NOW);
        let follow = hints.start(RequestId(number), NOW);
        assert_eq!(follow, Some(Follow::Part(file(&name))));
        assert!(hints.take(&name, None).is_some());
        hints.judge(true, NOW);
    }

    #[test]
    fn a_hint_is_followed_once_and_used_for_that_part_only() {
        let mut hints = Hints::default();
        prove(&mut hints, 0);
        hints.read(Some(file("1")), None);
        assert_eq!(hints.end(NOW), Some(RequestId(0)));
        assert!(hints.start(RequestId(1), NOW).is_some());
        assert_eq!(hints.end(NOW), None);
        assert_eq!(hints.start(RequestId(2), NOW), None, "one at a time");
        assert_eq!(hints.take("other", None), None);
        let range = ByteRange { offset: 5, length: 5 };
        assert_eq!(hints.take("1", Some(range)), None);
        let hinted = |is_proven| {
            let request = RequestId(1);
            Some(Hinted { request, is_proven })
        };
        assert_eq!(hints.take("1", None), hinted(false));
        hints.judge(true, NOW);
        prove(&mut hints, 1);
        assert!(hints.take("1", None).is_none(), "it was taken");
    }

    #[test]
    fn one_request_reads_all_ranges_of_a_segment() {
        let mut hints = Hints::default();
        hints.read(Some(from(100)), None);
        assert!(hints.start(RequestId(7), NOW).is_some());
        for offset in [100, 150, 200] {
            let length = 50;
            let hinted = hints.take("segment", Some(ByteRange { offset, length }));
            assert_eq!(hinted.map(|hinted| hinted.request), Some(RequestId(7)));
            hints.read(Some(from(offset + length)), None);
            assert_eq!(hints.end(NOW), None);
            assert_eq!(hints.start(RequestId(8), NOW), None);
        }
        hints.read(Some(file("next")), None);
        assert_eq!(hints.end(NOW), Some(RequestId(7)));
        assert!(hints.start(RequestId(8), NOW).is_some());
    }

    #[test]
    fn hints_that_are_wrong_are_not_followed_for_a_while() {
        let mut hints = Hints::default();
        for number in 0..3 {
            hints.read(Some(file(&number.to_string())), None);
            hints.end(NOW);
            assert!(hints.start(RequestId(number), NOW).is_some(), "{number}");
        }
        hints.read(Some(file("3")), None);
        assert_eq!(hints.end(NOW), Some(RequestId(2)));
        assert_eq!(hints.start(RequestId(3), NOW), None);
        assert!(hints.start(RequestId(3), Duration::from_secs(300)).is_some());
    }

    #[test]
    fn an_init_section_comes_first_once_hints_have_proven_right() {
        let mut hints = Hints::default();
        hints.read(Some(file("0")), Some(file("init")));
        assert_matches!(hints.start(RequestId(0), NOW), Some(Follow::Part(_)));
        assert!(hints.take("0", None).is_some());
        hints.judge(true, NOW);
        prove(&mut hints, 1);
        hints.read(Some(file("2")), Some(file("init")));
        hints.end(NOW);
        let follow = hints.start(RequestId(2), NOW);
        assert_eq!(follow, Some(Follow::Init(file("init"))));
        assert_eq!(hints.end(NOW), None);
        assert_eq!(hints.start(RequestId(3), NOW), None, "one at a time");
        assert_eq!(hints.init_read(RequestId(2)), Some(file("init")));
        let follow = hints.start(RequestId(3), NOW);
        assert_eq!(follow, Some(Follow::Part(file("2"))));
    }
}
