//! What the relay engines measured since the measurement began.

use std::collections::BTreeMap;
use std::time::Duration;

use espalier_peer_core::{PeerId, RelayEngine};
use espalier_peer_network::{Node, Origin};
use serde::Serialize;

use crate::report::{Latency, float};
use espalier_peer_network::mix;

/// The results that the viewers' relay engines measured.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Relayed {
    /// Media bytes that the viewers received from any source, including duplicates.
    pub received_bytes: u64,
    /// The fraction of these bytes that were duplicates.
    pub duplicates: f64,
    /// Chunks that failed their hash.
    pub corrupt_chunks: u64,
    /// The median time from the signing of a segment until a viewer has all of it, in milliseconds.
    pub segment_p50_ms: f64,
    /// The 99th percentile of this time.
    pub segment_p99_ms: f64,
}

/// The counters of one engine, or their sums over several.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Totals {
    pub(crate) from_cdn: u64,
    pub(crate) from_peers: u64,
    duplicates: u64,
    corrupt: u64,
    pub(crate) stalls: u64,
}

impl Totals {
    fn of(engine: &RelayEngine, now: Duration) -> Self {
        let snapshot = engine.snapshot(now);
        let (counters, playout) = (snapshot.counters, snapshot.playout);
        Self {
            from_cdn: counters.bytes_from_cdn,
            from_peers: counters.bytes_from_peers,
            duplicates: counters.duplicate_bytes,
            corrupt: counters.corrupt_chunks,
            stalls: u64::from(playout.stalls),
        }
    }

    fn with(self, other: Self, each: fn(u64, u64) -> u64) -> Self {
        Self {
            from_cdn: each(self.from_cdn, other.from_cdn),
            from_peers: each(self.from_peers, other.from_peers),
            duplicates: each(self.duplicates, other.duplicates),
            corrupt: each(self.corrupt, other.corrupt),
            stalls: each(self.stalls, other.stalls),
        }
    }
}

/// Everything that was measured since the measurement began.
#[derive(Debug, Default)]
pub(crate) struct Figures {
    since: Duration,
    /// The engines' counters when the measurement began.
    before: BTreeMap<PeerId, Totals>,
    /// The sums over the viewers that have left.
    gone: Totals,
    /// The times from a segment's signing until a viewer had its first chunk, in milliseconds.
    /// `last` has the times until the last chunk.
    first: Vec<f64>,
    last: Vec<f64>,
}

impl Figures {
    /// Begins the measurement.
    pub(crate) fn begin(&mut self, nodes: &BTreeMap<PeerId, Node>, now: Duration) {
        let before = nodes.iter().map(|(id, node)| (*id, Totals::of(&node.engine, now)));
        *self = Self { since: now, before: before.collect(), ..Self::default() };
    }

    fn grown(&self, id: PeerId, node: &Node, now: Duration) -> Totals {
        let before = self.before.get(&id).copied().unwrap_or_default();
        Totals::of(&node.engine, now).with(before, u64::saturating_sub)
    }

    /// Adds the measurements of a viewer that has left, or that is still present at the end.
    /// Segments that were signed before it joined are ignored, because it could not have received
    /// them at once.
    pub(crate) fn take(
        &mut self,
        id: PeerId,
        node: &Node,
        origin: &Origin,
        joined: Duration,
        now: Duration,
    ) {
        self.gone = self.gone.with(self.grown(id, node, now), u64::wrapping_add);
        self.before.remove(&id);
        let from = self.since.max(joined);
        let delay = |(sequence, at): (&u64, &Duration)| {
            let signed = origin.signed_at(*sequence).filter(|at| *at >= from)?;
            Some(at.saturating_sub(signed).as_secs_f64() * 1000.0)
        };
        self.first.extend(node.player.begun.iter().filter_map(delay));
        self.last.extend(node.player.completed.iter().filter_map(delay));
    }

    /// Returns the sums over the viewers that have left and those in `nodes`.
    pub(crate) fn totals<'a>(
        &self,
        nodes: impl Iterator<Item = (&'a PeerId, &'a Node)>,
        now: Duration,
    ) -> Totals {
        let grown = nodes.map(|(id, node)| self.grown(*id, node, now));
        grown.fold(self.gone, |sum, one| sum.with(one, u64::wrapping_add))
    }

    /// Returns a hash of the measurements.
    pub(crate) fn hash(&self) -> u64 {
        let sums = [self.gone.from_cdn, self.gone.from_peers, self.gone.stalls];
        let times = self.first.iter().chain(&self.last).map(|ms| ms.to_bits());
        let all = sums.into_iter().chain(times);
        all.fold(0, |hash, value| mix(hash ^ value))
    }

    /// Replaces the modelled latencies with the measured ones, and returns the other results.
    pub(crate) fn report(&mut self, latency: &mut Latency) -> Relayed {
        self.first.sort_by(f64::total_cmp);
        self.last.sort_by(f64::total_cmp);
        latency.set(&self.first);
        let sums = &self.gone;
        let received = sums.from_cdn + sums.from_peers;
        Relayed {
            received_bytes: received,
            duplicates: float(sums.duplicates) / f64::max(float(received), 1.0),
            corrupt_chunks: sums.corrupt,
            segment_p50_ms: Latency::at(&self.last, 0.5),
            segment_p99_ms: Latency::at(&self.last, 0.99),
        }
    }

    /// Returns the fraction of the received bytes that came from peers.
    pub(crate) fn offload(&self) -> f64 {
        let received = self.gone.from_cdn + self.gone.from_peers;
        float(self.gone.from_peers) / f64::max(float(received), 1.0)
    }
}
