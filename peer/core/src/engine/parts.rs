//! Takes whole segments from the parts that this peer holds.
//!
//! A peer can have a track and the track of its parts. It then plays the parts, and serves both. A
//! segment consists of the bytes of its parts, so the CDN need not deliver them twice. The player
//! does not learn of the whole segments.
//!
//! Each assembled chunk is verified against the segment's own descriptor, like one from the CDN.
//! Bytes that are missing in the parts for too long are read from the CDN.

use core::time::Duration;

use bytes::{Bytes, BytesMut};
use espalier_media::{ChunkIndex, Descriptor, ObjectKey, ObjectKind, TrackIndex};

use crate::ring::{Object, Status};

use super::RelayEngine;

/// How long a segment whose descriptor has arrived waits for missing parts. The CDN can then still
/// answer before the children ask other peers, which they do after one second.
const PARTS_TIMEOUT: Duration = Duration::from_millis(700);

impl RelayEngine {
    /// Returns the position in `tracks` of the track that has this one's segments in parts, if this
    /// peer has it.
    pub(super) fn parts_of(&self, track: TrackIndex) -> Option<usize> {
        let parts = track.parts();
        self.track_of(parts).filter(|_| parts != track)
    }

    /// Returns the objects on the track of parts that contain an object's bytes, as far as they are
    /// known.
    fn pieces(&self, key: &ObjectKey) -> impl Iterator<Item = &Object> {
        let parts = self.parts_of(key.track);
        let agrees = parts.is_some_and(|parts| !self.tracks[parts].differs);
        let first = ObjectKey {
            track: key.track.parts(),
            kind: match key.kind {
                ObjectKind::Init => ObjectKind::Init,
                ObjectKind::Segment | ObjectKind::Part => ObjectKind::Part,
            },
            ..*key
        };
        let numbers = (0..).take_while(move |_| agrees);
        numbers.map_while(move |part| self.ring.get(&ObjectKey { part, ..first }))
    }

    /// Returns whether this peer receives an object in parts, as far as these are known.
    pub(super) fn comes_in_parts(&self, key: &ObjectKey) -> bool {
        let comes = |piece: &Object| matches!(piece.status(), Status::Wanted | Status::Complete);
        let mut pieces = self.pieces(key).peekable();
        pieces.peek().is_some() && pieces.all(comes)
    }

    /// Takes the missing chunks of an object from its parts, unless a peer is to send them.
    pub(super) fn take_from_parts(&mut self, t: usize, key: ObjectKey) {
        let Some(object) = self.ring.get(&key).filter(|_| self.parts_of(key.track).is_some())
        else {
            return;
        };
        let open =
            object.missing_chunks().filter(|it| self.tracks[t].sender(object, *it).is_none());
        let (descriptor, open) = (object.descriptor().clone(), open.collect::<Vec<_>>());
        for index in open.into_iter().map(ChunkIndex) {
            let Some(bytes) = self.assemble(&descriptor, index) else { continue };
            if descriptor.verify_chunk(index, &bytes).is_err() {
                return self.distrust_parts(key.track);
            }
            self.accept(t, key, index, bytes, None);
        }
    }

    /// Returns whether a root waits for parts before it takes the rest of an object from elsewhere.
    pub(super) fn awaits_parts(&self, t: usize, object: &Object) -> bool {
        self.now < object.arrived + PARTS_TIMEOUT
            && self.tracks[t].stripes.iter().any(|it| it.is_root)
            && self.comes_in_parts(&object.descriptor().key)
    }

    /// Assembles a chunk from the parts. Returns `None` if some of its bytes are missing.
    fn assemble(&self, descriptor: &Descriptor, index: ChunkIndex) -> Option<Bytes> {
        let length = descriptor.chunk_len(index)?;
        let start = index.0 as usize * descriptor.key.kind.chunk_size();
        let end = start + length;
        let mut bytes = BytesMut::with_capacity(length);
        let mut at = 0;
        for piece in self.pieces(&descriptor.key) {
            for number in (0..piece.chunk_count()).map(ChunkIndex) {
                let next = at + piece.descriptor().chunk_len(number)?;
                if next > start && at < end {
                    let held = piece.chunk(number)?;
                    bytes.extend_from_slice(&held[start.max(at) - at..end.min(next) - at]);
                }
                at = next;
            }
        }
        (at >= end).then(|| bytes.freeze())
    }

    /// Stops taking a track's segments from their parts, because the origin's segments have other
    /// bytes. No peer is to blame: the parts match their own descriptors.
    fn distrust_parts(&mut self, track: TrackIndex) {
        if let Some(parts) = self.parts_of(track) {
            self.tracks[parts].differs = true;
        }
    }

    /// Lets the player have a track's whole segments, because the track of parts is gone.
    pub(super) fn show(&mut self, t: usize) {
        self.tracks[t].playout.stop();
        if let Some(newest) = self.tracks[t].newest {
            self.start_at(t, newest);
        }
    }
}
