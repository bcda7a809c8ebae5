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
pub(crate) struct Copies(BTreeMap<TrackKind, Expected>);

#[derive(Debug, Default)]
struct Expected {
    /// The playlist of that request. Another player may take its rendition from the tree.
    playlist: String,
    responses: VecDeque<(Requested, Bytes)>,
}

impl Copies {
    /// Records the playlist whose next live object the player is going to download itself, if any.
    pub(crate) fn expect(&mut self, kind: TrackKind, playlist: Option<&str>) {
        let known = self.0.remove(&kind).unwrap_or_default();
        let expected = playlist.map(|name| Expected { playlist: name.to_owned(), ..known });
        self.0.extend(expected.map(|expected| (kind, expected)));
    }

    pub(crate) fn is_expected_from(&self, playlist: &str) -> bool {
        self.0.values().any(|expected| expected.playlist == playlist)
    }

    pub(crate) fn is_expected(&self, kind: TrackKind) -> bool {
        self.0.contains_key(&kind)
    }

    pub(crate) fn add(&mut self, kind: TrackKind, request: Requested, body: Bytes) {
        if let Some(Expected { responses, .. }) = self.0.get_mut(&kind) {
            responses.push_front((request, body));
            responses.truncate(KEPT);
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
        self.0.get(&kind)?.responses.iter().filter(|(request, _)| request.url == url).find_map(cut)
    }
}
