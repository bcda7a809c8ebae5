//! Gives a viewer with a URL of its own the bytes that this URL has.
//!
//! A regional window or an inserted advertisement has other bytes at the same place in the stream. So
//! the tree answers only if both ends of the object, and its length, are the same at the viewer's own
//! address. `web/client/src/players/samples.ts` does the same in browsers.

use std::ops::Range;
use std::sync::Arc;

use axum::http::HeaderValue;
use axum::response::Response;
use espalier_media::{ByteRange, Descriptor, ObjectKey, ObjectKind};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::Served;
use super::body::Reading;
use super::objects::readings;
use crate::store::PlayerObject;

/// How many bytes are compared at the beginning, where headers come first, and at the end.
const HEAD: u64 = 2_048;
const TAIL: u64 = 256;

/// Answers from the viewer's own address, unless that has the bytes of these pieces, or the viewer has none.
pub(super) async fn instead_of(
    served: &Arc<Served>,
    pieces: &[Arc<PlayerObject>],
    asked: Option<&HeaderValue>,
) -> Option<Response> {
    let (entry, first) = (served.entry.as_ref()?, pieces.first()?.descriptor()?);
    let segment = ObjectKey { kind: ObjectKind::Segment, part: 0, ..first.key };
    let object = served.store.object(if pieces.len() > 1 { &segment } else { &first.key })?;
    let signed = object.descriptor()?;
    let (uri, byte_range) =
        entry.listed(&signed.key, None).await.filter(|(uri, _)| *uri != signed.uri)?;
    if has_same_bytes(served, pieces, &uri, byte_range).await {
        return None;
    }
    // If the address has expired, the playlist has a new one.
    let (uri, byte_range) = entry.listed(&signed.key, None).await.unwrap_or((uri, byte_range));
    served.past.plain(&Descriptor { uri, byte_range, ..signed.clone() }, asked).await
}

/// Returns whether samples at the viewer's own address equal those of these pieces.
pub(crate) async fn has_same_bytes(
    served: &Arc<Served>,
    pieces: &[Arc<PlayerObject>],
    uri: &str,
    byte_range: Option<ByteRange>,
) -> bool {
    let Some(entry) = &served.entry else { return false };
    let length: u64 = pieces.iter().map(|piece| piece.length()).sum();
    let is_same = async |range: Range<u64>| {
        let offset = range.start + byte_range.map_or(0, |it| it.offset);
        let own = entry.sample(uri, ByteRange { offset, length: range.end - range.start });
        let tree =
            stream::iter(readings(served, pieces, &range).into_iter().map(Reading::into_stream))
                .flatten();
        let (own, tree) = tokio::join!(own, tree.map_ok(Vec::from).try_concat());
        (own.is_some() && own == tree.ok()).then_some(()).ok_or(())
    };
    // A longer file would answer with one byte more.
    let tail = length.saturating_sub(TAIL)..length + u64::from(byte_range.is_none());
    let is_as_long = length > 0 && byte_range.is_none_or(|it| it.length == length);
    is_as_long && tokio::try_join!(is_same(0..HEAD.min(length)), is_same(tail)).is_ok()
}
