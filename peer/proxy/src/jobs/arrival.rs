//! Collects an object's chunks from the store, in order. The relay engine may evict them afterwards.

use std::collections::VecDeque;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{ChunkIndex, ObjectKey};

use crate::state::State;

#[derive(Debug, Default)]
pub(super) struct Arrival {
    /// The chunks that have arrived without a gap, and have not been taken.
    pub(super) chunks: VecDeque<Bytes>,
    missing: VecDeque<(ObjectKey, ChunkIndex)>,
    /// When the last one arrived, or else when the wait began.
    pub(super) grown_at: Duration,
}

impl Arrival {
    pub(super) fn new(state: &State, key: ObjectKey) -> Self {
        let pieces = state.store.iter().flat_map(|store| store.pieces(key));
        let places = pieces.flat_map(|piece| {
            (0..piece.descriptor.chunk_count())
                .map(|index| (piece.descriptor.key, ChunkIndex(index)))
        });
        Self { chunks: VecDeque::new(), missing: places.collect(), grown_at: state.now }
    }

    /// Returns whether the CDN has failed to send the next chunk to the relay engine.
    pub(super) fn has_failed(&self, state: &State) -> bool {
        let next = self.missing.front().and_then(|(key, _)| state.store.as_ref()?.object(*key));
        next.is_some_and(|object| object.has_failed)
    }

    /// Returns whether the object is complete, once it is or the relay engine has given it up.
    pub(super) fn poll(&mut self, state: &State) -> Poll<bool> {
        while let Some((key, index)) = self.missing.front() {
            let object = state.store.as_ref().and_then(|store| store.object(*key));
            let Some(object) = object.filter(|object| !object.is_lost) else {
                return Poll::Ready(false);
            };
            let Some(chunk) = object.chunks.get(index) else { return Poll::Pending };
            self.chunks.push_back(chunk.clone());
            self.missing.pop_front();
            self.grown_at = state.now;
        }
        Poll::Ready(true)
    }
}
