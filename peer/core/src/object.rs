//! An object: its descriptor, the chunks that are held, and the progress of the missing ones.
//!
//! Of k stripes, chunk i belongs to stripe i mod k. Each stripe has its own source, so missing
//! chunks are counted and requested by stripe. A stripe without any chunk in the object is never
//! missing.

use core::time::Duration;
use std::collections::BTreeSet;

use bytes::Bytes;
use espalier_media::{ChunkIndex, Descriptor, SignedStatement, Statement};

use espalier_protocol::PeerId;

use crate::command::Provenance;
use crate::ids::FetchId;
use crate::liveness::SILENT_AFTER;

/// The state of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    /// The object is known but not being received. It was either never requested or evicted.
    Absent,
    /// The object is being received.
    Wanted,
    /// All chunks are held.
    Complete,
    /// The peer gave the object up because its signed bytes are not available.
    Lost,
}

/// The part of an object that belongs to one stripe.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Share {
    missing: u32,
    /// Where the chunks came from.
    pub(crate) from: Provenance,
    /// When the last chunk arrived.
    pub(crate) last_chunk: Duration,
    /// The peer that was last sent a request for these chunks, and when.
    pub(crate) asked: Option<(PeerId, Duration)>,
    /// The first chunk that the parent was told to omit, because the CDN was asked for it.
    pub(crate) withdrawn: Option<u32>,
    /// The last two peers that reported the object as unavailable.
    refused_by: [Option<PeerId>; 2],
}

impl Share {
    pub(crate) fn missing(&self) -> u32 {
        self.missing
    }

    pub(crate) fn is_withdrawn(&self, chunk: u32) -> bool {
        self.withdrawn.is_some_and(|first| chunk >= first)
    }

    pub(crate) fn was_asked_of(&self, peer: PeerId) -> bool {
        self.asked.is_some_and(|(asked, _)| asked == peer)
    }

    /// Returns the peer that was asked for these chunks a moment ago, unless it has refused.
    pub(crate) fn awaits(&self, now: Duration) -> Option<PeerId> {
        let (peer, at) = self.asked?;
        Some(peer).filter(|_| now < at + SILENT_AFTER && !self.is_refused_by(peer))
    }

    /// Records that a peer does not have the object.
    pub(crate) fn refuse(&mut self, peer: PeerId) {
        if !self.is_refused_by(peer) {
            self.refused_by = [Some(peer), self.refused_by[0]];
        }
    }

    pub(crate) fn is_refused_by(&self, peer: PeerId) -> bool {
        self.refused_by.contains(&Some(peer))
    }

    /// Returns the peers that reported the object as unavailable.
    pub(crate) fn refusers(&self) -> impl Iterator<Item = PeerId> {
        self.refused_by.into_iter().flatten()
    }
}

/// An active request to the CDN for a run of chunks.
#[derive(Debug, Clone, Copy)]
struct Reading {
    id: FetchId,
    first: u32,
    count: u32,
}

#[derive(Debug)]
pub(crate) struct Object {
    statement: SignedStatement,
    chunks: Vec<Option<Bytes>>,
    missing: u32,
    /// One share for each stripe of the track.
    shares: Vec<Share>,
    /// Where the chunks came from that arrived under a previous division into stripes.
    earlier: Provenance,
    status: Status,
    /// When the descriptor arrived.
    pub(crate) arrived: Duration,
    /// Where the object begins on its track's timeline.
    pub(crate) position: Duration,
    /// Whether the object was published to the player. Only then may its chunks be published.
    pub(crate) listed: bool,
    /// When the player began to wait for the object; `None` if the ordinary delivery is sufficient.
    pub(crate) player_waits: Option<Duration>,
    /// Whether the player has asked for the object.
    pub(crate) is_asked_for: bool,
    /// When the player needs it, if it has said so.
    pub(crate) needed_at: Option<Duration>,
    /// The active requests to the CDN for this object.
    readings: Vec<Reading>,
    /// The number of failed rounds of requests to the CDN.
    pub(crate) failed_fetches: u32,
    /// When the next request to the CDN may be made after a failure.
    pub(crate) retry_at: Duration,
}

impl Object {
    pub(crate) fn new(statement: SignedStatement, stripes: u8, arrived: Duration) -> Self {
        let chunks = statement.statement().as_object().map_or(0, Descriptor::chunk_count);
        let mut object = Self {
            statement,
            chunks: vec![None; chunks as usize],
            missing: chunks,
            shares: Vec::new(),
            earlier: Provenance::default(),
            status: Status::Absent,
            arrived,
            position: Duration::ZERO,
            listed: false,
            player_waits: None,
            is_asked_for: false,
            needed_at: None,
            readings: Vec::new(),
            failed_fetches: 0,
            retry_at: Duration::ZERO,
        };
        object.restripe(stripes);
        object
    }

    /// Divides the object into another number of stripes and resets the state of their sources.
    pub(crate) fn restripe(&mut self, stripes: u8) {
        self.earlier = self.from();
        self.shares = vec![Share::default(); usize::from(stripes.max(1))];
        self.count_missing();
    }

    fn count_missing(&mut self) {
        let stripes = self.shares.len();
        self.missing = 0;
        self.shares.iter_mut().for_each(|share| share.missing = 0);
        for (index, chunk) in self.chunks.iter().enumerate() {
            if chunk.is_none() {
                self.missing += 1;
                self.shares[index % stripes].missing += 1;
            }
        }
    }

    pub(crate) fn descriptor(&self) -> &Descriptor {
        match self.statement.statement() {
            Statement::Object(descriptor) => descriptor,
            Statement::Master(_) | Statement::Track(_) => {
                unreachable!("invariant: the ring keeps descriptors only")
            }
        }
    }

    pub(crate) fn statement(&self) -> &SignedStatement {
        &self.statement
    }

    pub(crate) fn status(&self) -> Status {
        self.status
    }

    pub(crate) fn set_status(&mut self, status: Status) {
        self.status = status;
    }

    pub(crate) fn chunk(&self, index: ChunkIndex) -> Option<&Bytes> {
        self.chunks.get(index.0 as usize)?.as_ref()
    }

    pub(crate) fn chunk_count(&self) -> u32 {
        self.descriptor().chunk_count()
    }

    /// Returns the stripe to which a chunk belongs.
    pub(crate) fn stripe_of(&self, chunk: u32) -> usize {
        chunk as usize % self.shares.len()
    }

    pub(crate) fn share(&self, stripe: usize) -> &Share {
        &self.shares[stripe]
    }

    pub(crate) fn share_mut(&mut self, stripe: usize) -> &mut Share {
        &mut self.shares[stripe]
    }

    /// Returns where all chunks came from.
    pub(crate) fn from(&self) -> Provenance {
        let mut from = self.earlier;
        for share in &self.shares {
            from.parent_bytes += share.from.parent_bytes;
            from.standby_bytes += share.from.standby_bytes;
            from.cdn_bytes += share.from.cdn_bytes;
        }
        from
    }

    pub(crate) fn missing(&self) -> u32 {
        self.missing
    }

    pub(crate) fn holds_any(&self) -> bool {
        (self.missing as usize) < self.chunks.len()
    }

    /// Stores a chunk and returns whether it was missing.
    pub(crate) fn put(&mut self, index: ChunkIndex, bytes: Bytes) -> bool {
        let stripe = self.stripe_of(index.0);
        let slot = self.chunks.get_mut(index.0 as usize);
        let Some(slot) = slot.filter(|slot| slot.is_none()) else {
            return false;
        };
        *slot = Some(bytes);
        self.missing -= 1;
        self.shares[stripe].missing -= 1;
        true
    }

    pub(crate) fn drop_chunks(&mut self) {
        self.chunks.iter_mut().for_each(|chunk| *chunk = None);
        self.earlier = Provenance::default();
        self.shares.iter_mut().for_each(|share| share.from = Provenance::default());
        self.count_missing();
    }

    /// Returns the missing chunks of a stripe that are not being read from the CDN.
    pub(crate) fn unread(&self, stripe: usize) -> impl DoubleEndedIterator<Item = u32> {
        let all = (0..self.chunk_count()).skip(stripe).step_by(self.shares.len());
        all.filter(|index| self.chunks[*index as usize].is_none() && !self.is_read(*index))
    }

    /// Returns so many of each stripe's last unread chunks, as runs of (first, count) in order.
    pub(crate) fn unread_runs(&self, count: impl Fn(usize) -> usize) -> Vec<(u32, u32)> {
        let last = |stripe| self.unread(stripe).rev().take(count(stripe));
        let chosen: BTreeSet<u32> = (0..self.shares.len()).flat_map(last).collect();
        self.runs(|index, _| chosen.contains(&index))
    }

    /// Returns the chunks that are held or being read from the CDN as runs of (first, count), in
    /// order. It omits runs without a chunk of the stripe.
    pub(crate) fn had_runs(&self, stripe: usize) -> Vec<(u32, u32)> {
        let stripes = self.shares.len();
        let mut runs = self.runs(|index, held| held || self.is_read(index));
        runs.retain(|(first, count)| {
            let first_of_stripe = (stripe + stripes - self.stripe_of(*first)) % stripes;
            first_of_stripe < *count as usize
        });
        runs
    }

    fn runs(&self, belongs: impl Fn(u32, bool) -> bool) -> Vec<(u32, u32)> {
        let mut runs: Vec<(u32, u32)> = Vec::new();
        for (index, chunk) in (0_u32..).zip(&self.chunks) {
            if !belongs(index, chunk.is_some()) {
                continue;
            }
            match runs.last_mut() {
                Some((first, count)) if *first + *count == index => *count += 1,
                Some(_) | None => runs.push((index, 1)),
            }
        }
        runs
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.chunks.iter().flatten().map(|chunk| chunk.len() as u64).sum()
    }

    /// Records a request to the CDN for a run of chunks.
    pub(crate) fn begin_reading(&mut self, id: FetchId, first: u32, count: u32) {
        self.readings.push(Reading { id, first, count });
    }

    /// Removes a request that ended, and returns whether it was for this object.
    pub(crate) fn end_reading(&mut self, id: FetchId) -> bool {
        let before = self.readings.len();
        self.readings.retain(|reading| reading.id != id);
        self.readings.len() < before
    }

    /// Lets other sources deliver the chunks of a request that makes no progress, without
    /// cancelling the request. Does nothing if the object has several requests, so that at most two
    /// of them read the same chunks.
    pub(crate) fn pass_over(&mut self, id: FetchId) {
        if let [reading] = &mut self.readings[..]
            && reading.id == id
        {
            reading.count = 0;
        }
    }

    /// Records that a request delivers the whole object. Returns the other requests, which are now
    /// redundant.
    pub(crate) fn reads_all(&mut self, id: FetchId) -> Vec<FetchId> {
        let others =
            self.readings.iter().map(|reading| reading.id).filter(|other| *other != id).collect();
        let count = self.chunk_count();
        self.readings = vec![Reading { id, first: 0, count }];
        others
    }

    /// Removes and returns all active requests.
    pub(crate) fn take_readings(&mut self) -> Vec<FetchId> {
        let readings = core::mem::take(&mut self.readings);
        readings.iter().map(|reading| reading.id).collect()
    }

    /// Returns whether any part of the object is being read from the CDN.
    pub(crate) fn is_being_read(&self) -> bool {
        !self.readings.is_empty()
    }

    /// Returns whether any missing chunk of a stripe is being read from the CDN.
    pub(crate) fn share_is_read(&self, stripe: usize) -> bool {
        let reads = |reading: &Reading| {
            (reading.first..reading.first.saturating_add(reading.count))
                .take(self.chunks.len())
                .any(|index| {
                    let chunk = self.chunks.get(index as usize);
                    self.stripe_of(index) == stripe && chunk.is_some_and(Option::is_none)
                })
        };
        self.readings.iter().any(reads)
    }

    fn is_read(&self, index: u32) -> bool {
        self.readings
            .iter()
            .any(|reading| index.checked_sub(reading.first).is_some_and(|i| i < reading.count))
    }
}
