//! Finds out whether a viewer's own URL has the bytes of an object in the tree.
//!
//! Equal bytes of earlier segments prove nothing about this one: a regional window or an ad can begin under the
//! same names. So both ends of the segment are read from the viewer's URL.

use std::ops::Range;
use std::task::{Poll, ready};

use bytes::Bytes;
use espalier_media::{ByteRange, TrackKind};
use http::StatusCode;

use super::wanted::Wanted;
use crate::calls::Pending;
use crate::state::State;
use crate::urls::with_query;

/// How many bytes are compared at the start of an object, where its headers are.
const HEAD: u64 = 2_048;
/// How many are compared at its end.
const TAIL: u64 = 256;

/// Both ends of an object, which also show its length.
#[derive(Debug)]
pub(super) struct Samples {
    head: Excerpt,
    tail: Excerpt,
}

impl Samples {
    pub(super) fn new(state: &mut State, wanted: &Wanted, length: u64) -> Self {
        // A longer file would answer with one more byte.
        let end = length + u64::from(wanted.request.range.is_none());
        Self {
            head: Excerpt::new(state, wanted, 0..HEAD.min(length)),
            tail: Excerpt::new(state, wanted, length.saturating_sub(TAIL)..end),
        }
    }

    /// Returns the bytes of both ends, if the CDN has sent them.
    pub(super) fn poll(&mut self, state: &mut State) -> Poll<Option<[Bytes; 2]>> {
        let head = self.head.poll(state);
        let tail = ready!(self.tail.poll(state));
        Poll::Ready(ready!(head).zip(tail).map(Into::into))
    }

    /// Returns whether these are the ends of an object with these chunks.
    pub(super) fn confirm<'a, I>([head, tail]: &[Bytes; 2], chunks: I) -> bool
    where
        I: DoubleEndedIterator<Item = &'a Bytes> + Clone,
    {
        let bytes = || chunks.clone().flat_map(|chunk| chunk.iter());
        let count = |most: u64| usize::try_from(most).unwrap_or(usize::MAX);
        bytes().take(count(HEAD)).eq(head) && bytes().rev().take(count(TAIL)).eq(tail.iter().rev())
    }
}

/// Some bytes of an object. Their download also shows whether the CDN supports `Range`.
#[derive(Debug)]
enum Excerpt {
    Loading { call: Pending, kind: TrackKind, length: u64 },
    Done(Option<Bytes>),
}

impl Excerpt {
    fn new(state: &mut State, wanted: &Wanted, bytes: Range<u64>) -> Self {
        let start = wanted.request.range.map_or(0, |range| range.offset);
        let Some(offset) = bytes.start.checked_add(start) else { return Self::Done(None) };
        let range = ByteRange { offset, length: bytes.end - bytes.start };
        let call = state
            .fetch(&with_query(&wanted.request.url, &state.player.query), Some(range.http_value()));
        Self::Loading { call, kind: wanted.position.kind, length: range.length }
    }

    fn poll(&mut self, state: &mut State) -> Poll<Option<Bytes>> {
        let (call, kind, length) = match self {
            Self::Loading { call, kind, length } => (call, kind, length),
            Self::Done(bytes) => return Poll::Ready(bytes.clone()),
        };
        let status = ready!(state.calls.head(call)).ok().map(|head| head.status);
        state.matcher(*kind).lacks_ranges |= status == Some(StatusCode::OK);
        let body = if status == Some(StatusCode::PARTIAL_CONTENT) {
            ready!(state.calls.whole(call, *length)).ok().map(|(_, body)| body)
        } else {
            None
        };
        state.plain_bytes += body.as_ref().map_or(0, |body| body.len() as u64);
        *self = Self::Done(body.clone());
        Poll::Ready(body)
    }
}
