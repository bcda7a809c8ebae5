//! Lets the relay engine use what the player downloads itself, as it does until its URLs are proven. A root
//! would otherwise download the same bytes again for its children.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use espalier_media::{ByteRange, TrackKind};

use crate::matcher::Requested;

/// How many responses of each kind of track are kept. Players begin with three.
const KEPT: usize = 3;

/// Has an entry for each kind of track whose last request went to the CDN.
#[derive(Debug, Default)]
pub(crate) struct Copies(BTreeMap<TrackKind, VecDeque<(Requested, Bytes)>>);

impl Copies {
    /// Records whether the player is going to download the next live object itself.
    pub(crate) fn expect(&mut self, kind: TrackKind, is_expected: bool) {
        let known = self.0.remove(&kind).unwrap_or_default();
        self.0.extend(is_expected.then_some((kind, known)));
    }

    pub(crate) fn is_expected(&self, kind: TrackKind) -> bool {
        self.0.contains_key(&kind)
    }

    pub(crate) fn add(&mut self, kind: TrackKind, request: Requested, body: Bytes) {
        if let Some(copies) = self.0.get_mut(&kind) {
            copies.push_front((request, body));
            copies.truncate(KEPT);
        }
    }

    /// Returns a file or a range of it, if the player has downloaded that.
    pub(crate) fn get(
        &self,
        kind: TrackKind,
        url: &str,
        range: Option<ByteRange>,
    ) -> Option<Bytes> {
        let cut = |(request, body): &(Requested, Bytes)| {
            let Some(range) = range else { return request.range.is_none().then(|| body.clone()) };
            let start = range.offset.checked_sub(request.range.map_or(0, |own| own.offset))?;
            let rest = body.get(usize::try_from(start).ok()?..)?;
            Some(body.slice_ref(rest.get(..range.length.try_into().ok()?)?))
        };
        self.0.get(&kind)?.iter().filter(|(request, _)| request.url == url).find_map(cut)
    }
}
