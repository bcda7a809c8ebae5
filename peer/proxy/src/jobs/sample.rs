//! Reads excerpts of an object from the viewer's own URL.

use std::ops::Range;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{ByteRange, TrackKind};
use http::StatusCode;

use super::wanted::Wanted;
use crate::calls::Pending;
use crate::state::State;
use crate::urls::with_query;

/// How many bytes are sampled at the start of an object, where its headers are, and at the end.
const HEAD: u64 = 2_048;
const TAIL: u64 = 256;

/// Both ends of an object, which also show its length.
#[derive(Debug)]
pub(super) struct Sample {
    head: Excerpt,
    tail: Excerpt,
}

impl Sample {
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
    pub(super) fn agrees<'a, I>([head, tail]: &[Bytes; 2], chunks: I) -> bool
    where
        I: DoubleEndedIterator<Item = &'a Bytes> + Clone,
    {
        let bytes = || chunks.clone().flat_map(|chunk| chunk.iter());
        let count = |most: u64| usize::try_from(most).unwrap_or(usize::MAX);
        bytes().take(count(HEAD)).eq(head) && bytes().rev().take(count(TAIL)).eq(tail.iter().rev())
    }
}

/// Some bytes of an object. Their download also shows the CDN's speed, and whether it supports `Range`.
#[derive(Debug)]
pub(crate) enum Excerpt {
    Loading { call: Pending, kind: TrackKind, length: u64, answered_at: Option<Duration> },
    Done(Option<Bytes>),
}

impl Excerpt {
    pub(super) fn new(state: &mut State, wanted: &Wanted, bytes: Range<u64>) -> Self {
        let start = wanted.request.range.map_or(0, |range| range.offset);
        let Some(offset) = bytes.start.checked_add(start) else { return Self::Done(None) };
        let range = ByteRange { offset, length: bytes.end - bytes.start };
        let call = state
            .fetch(&with_query(&wanted.request.url, &state.player.query), Some(range.http_value()));
        Self::Loading { call, kind: wanted.position.kind, length: range.length, answered_at: None }
    }

    pub(crate) fn poll(&mut self, state: &mut State) -> Poll<Option<Bytes>> {
        let (call, kind, length, answered_at) = match self {
            Self::Loading { call, kind, length, answered_at } => (call, kind, length, answered_at),
            Self::Done(bytes) => return Poll::Ready(bytes.clone()),
        };
        let status = ready!(state.calls.head(call)).ok().map(|head| head.status);
        let answered_at = *answered_at.get_or_insert(state.now);
        state.matcher(*kind).lacks_ranges |= status == Some(StatusCode::OK);
        let body = if status == Some(StatusCode::PARTIAL_CONTENT) {
            ready!(state.calls.whole(call, *length)).ok().map(|(_, body)| body)
        } else {
            None
        };
        if let Some(body) = &body {
            state.plain_bytes += body.len() as u64;
            state.rate.probed(body.len() as u64, state.now - answered_at, state.now);
        }
        *self = Self::Done(body.clone());
        Poll::Ready(body)
    }
}
