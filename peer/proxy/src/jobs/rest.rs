//! Asks the CDN for the rest of a late object, because the connection has no room for bytes twice.
//!
//! The response to the player begins only once the CDN has continued the same file. Until then, its own
//! request can take that place.

use std::collections::VecDeque;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use espalier_media::ByteRange;
use http::StatusCode;

use super::delivery::Offered;
use crate::calls::{Pending, joined};
use crate::state::State;

/// How many bytes must overlap where the CDN continues a response.
const OVERLAP: usize = 256;

#[derive(Debug)]
pub(super) struct Rest {
    /// The length of the whole object, and of what the tree has not delivered.
    pub(super) total: u64,
    pub(super) length: u64,
    pub(super) call: Pending,
    pub(super) sent_at: Duration,
    /// The object's bytes so far.
    pub(super) pieces: VecDeque<Bytes>,
    /// The position of the requested range in the file.
    offset: u64,
    /// What the CDN has yet to repeat.
    overlap: Bytes,
}

impl Rest {
    /// `start` is the object's position in the file at `uri`.
    pub(super) fn new(state: &mut State, uri: &str, start: u64, offered: Offered) -> Self {
        let total = offered.object.length;
        let mut pieces = offered.arrival.chunks;
        let arrived = joined(pieces.make_contiguous());
        let overlap = arrived.slice(arrived.len().saturating_sub(OVERLAP)..);
        let from = (arrived.len() - overlap.len()) as u64;
        let offset = start.saturating_add(from);
        let range = ByteRange { offset, length: total - from };
        Self {
            total,
            length: total - arrived.len() as u64,
            call: state.fetch(uri, Some(range.http_value())),
            sent_at: state.now,
            pieces,
            offset,
            overlap,
        }
    }

    /// Returns whether the CDN continues the object.
    pub(super) fn poll(&mut self, state: &mut State) -> Poll<bool> {
        let is_range = ready!(state.calls.head(&self.call)).is_ok_and(|head| {
            head.status == StatusCode::PARTIAL_CONTENT && head.offset() == self.offset
        });
        while is_range && !self.overlap.is_empty() {
            let Ok(Some(mut bytes)) = ready!(state.calls.next(&self.call)) else {
                return Poll::Ready(false);
            };
            state.plain_bytes += bytes.len() as u64;
            let repeated = bytes.split_to(bytes.len().min(self.overlap.len()));
            if !self.overlap.starts_with(&repeated) {
                return Poll::Ready(false);
            }
            self.overlap.advance(repeated.len());
            self.pieces.push_back(bytes);
        }
        Poll::Ready(is_range)
    }
}
