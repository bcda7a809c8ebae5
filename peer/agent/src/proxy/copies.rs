//! Lets the engine use what the player downloads itself, as it does until its URLs are proven. A root
//! would otherwise download the same bytes again for its children.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use espalier_media::TrackKind;
use espalier_peer_core::FetchRequest;
use tokio::sync::watch;

use super::matcher::Requested;

/// How many responses of each kind of track are kept. Players begin with three.
const KEPT: usize = 3;

/// Has an entry for each kind of track whose last request went to the CDN.
#[derive(Debug, Default)]
pub(super) struct Copies(watch::Sender<HashMap<TrackKind, VecDeque<(Requested, Bytes)>>>);

impl Copies {
    /// Records whether the player is going to download the next live object itself.
    pub(super) fn expect(&self, kind: TrackKind, is_expected: bool) {
        self.0.send_modify(|all| {
            let known = all.remove(&kind).unwrap_or_default();
            all.extend(is_expected.then_some((kind, known)));
        });
    }

    pub(super) fn is_expected(&self, kind: TrackKind) -> bool {
        self.0.borrow().contains_key(&kind)
    }

    pub(super) fn add(&self, kind: TrackKind, request: Requested, body: Bytes) {
        self.0.send_modify(|all| {
            if let Some(copies) = all.get_mut(&kind) {
                copies.push_front((request, body));
                copies.truncate(KEPT);
            }
        });
    }

    /// Returns the bytes that the engine requests. Waits for them while they are expected.
    pub(super) async fn take(
        &self,
        kind: TrackKind,
        wanted: &FetchRequest,
        patience: Duration,
    ) -> Option<Bytes> {
        let cut = |(request, body): &(Requested, Bytes)| {
            let Some(range) = wanted.range else {
                return request.range.is_none().then(|| body.clone());
            };
            let start =
                usize::try_from(range.offset.checked_sub(request.range.map_or(0, |it| it.offset))?)
                    .ok()?;
            Some(body.slice_ref(body.get(start..)?.get(..range.length.try_into().ok()?)?))
        };
        let find = |all: &VecDeque<(Requested, Bytes)>| {
            all.iter().filter(|it| it.0.url == wanted.uri).find_map(cut)
        };
        let mut copies = self.0.subscribe();
        let settled = copies.wait_for(|all| all.get(&kind).is_none_or(|it| find(it).is_some()));
        find(tokio::time::timeout(patience, settled).await.ok()?.ok()?.get(&kind)?)
    }
}
