//! Decides which ranges of an object with a descriptor are read from the CDN, and whether the lease
//! allows it.
//!
//! If all stripes come from the CDN, the peer requests the whole object. If only some stripes do,
//! it requests only their chunks. The lease limits everything beyond the assignment.

use espalier_media::{CHUNK_SIZE, ChunkIndex, ObjectKey};

use espalier_protocol::Source;

use crate::stripe::StripeSet;

use super::RelayEngine;

/// The lease does not block requests while the buffer is shorter than this, in tenths of a target
/// duration.
const LOW_BUFFER_TENTHS: u32 = 15;

impl RelayEngine {
    /// Requests the missing chunks of some stripes of an object from the CDN.
    pub(super) fn take_from_cdn(&mut self, t: usize, key: ObjectKey, stripes: StripeSet) {
        let Some(object) = self.ring.get(&key) else {
            return;
        };
        let mut runs = object.missing_runs(stripes);
        if self.tracks[t].stripes.len() == 1 {
            runs = as_one(&runs).into_iter().collect();
        } else if self.ignores_ranges {
            // Each answer contains the whole object, so one request is enough.
            runs.truncate(usize::from(!object.is_being_read()));
        }
        for (first, count) in runs {
            let bytes = self.beyond_assignment(t, key, first, count);
            if !self.can_fetch(key.track) || !self.may_take(t, bytes) {
                return;
            }
            self.fetch_chunks(key, first, count);
        }
    }

    /// Returns how many bytes of a run belong to stripes whose assigned source is not the CDN.
    fn beyond_assignment(&self, t: usize, key: ObjectKey, first: u32, count: u32) -> u64 {
        let Some(object) = self.ring.get(&key) else {
            return 0;
        };
        let track = &self.tracks[t];
        let beyond = |chunk: &ChunkIndex| {
            let assigned = track.stripes[track.stripe_of(*chunk)].assigned;
            assigned.source != Some(Source::Cdn)
        };
        let chunks = (first..first.saturating_add(count)).map(ChunkIndex);
        let lengths = chunks
            .filter(beyond)
            .map(|chunk| object.descriptor().chunk_len(chunk).unwrap_or(CHUNK_SIZE));
        lengths.map(|length| length as u64).sum()
    }

    /// Returns whether the lease allows a request or the buffer is so low that the lease does not
    /// matter.
    fn may_take(&mut self, t: usize, bytes: u64) -> bool {
        if bytes == 0 {
            return true;
        }
        let track = &self.tracks[t];
        let low = track.playout.buffer(self.now) < track.target() * LOW_BUFFER_TENTHS / 10;
        if self.lease.try_take(bytes, self.now) {
            return true;
        }
        if low {
            self.counters.cdn_overrun_bytes += bytes;
        }
        low
    }
}

/// Combines the runs into one, because an additional request costs more than receiving a few chunks
/// twice. If more than half of the combined run is already held, returns only the first run.
fn as_one(runs: &[(u32, u32)]) -> Option<(u32, u32)> {
    let ((first, count), last) = (*runs.first()?, runs.last()?);
    let missing: u32 = runs.iter().map(|(_, count)| count).sum();
    let span = last.0 + last.1 - first;
    if span <= missing.saturating_mul(2) { Some((first, span)) } else { Some((first, count)) }
}
