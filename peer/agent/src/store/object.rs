//! An object for the player: its descriptor, and its chunks as they arrive.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use espalier_media::{ChunkIndex, Descriptor, Statement};
use tokio::sync::watch;

/// An object that the playlist lists. The engine's task fills it, and requests read it.
///
/// Chunks arrive in any order and never change. A reader that needs a missing chunk waits on
/// [`PlayerObject::progress`].
#[derive(Debug)]
pub(crate) struct PlayerObject {
    statement: Arc<Statement>,
    verified: bool,
    /// Whether the object had bytes that were evicted.
    evicted: bool,
    listed_unix_ms: u64,
    length: u64,
    chunk_length: usize,
    chunks: Box<[OnceLock<Bytes>]>,
    progress: watch::Sender<Progress>,
}

/// How much of an object has arrived.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// How many chunks have arrived.
    pub(crate) chunks: u32,
    /// When the first chunk arrived, in milliseconds since the Unix epoch.
    pub(crate) first_unix_ms: Option<u64>,
    /// Whether this instance gets no more chunks. The store may have another instance of the
    /// object.
    pub(crate) withdrawn: bool,
    /// Whether the missing chunks will never arrive.
    pub(crate) lost: bool,
    /// Whether the engine does not have the object's descriptor any more. The missing chunks can
    /// then only come directly from the CDN.
    pub(crate) forgotten: bool,
}

impl PlayerObject {
    /// Creates a listed object without any bytes. `statement` is its descriptor.
    pub(crate) fn listed(statement: Arc<Statement>, now_unix_ms: u64) -> Option<Self> {
        let descriptor = statement.as_object()?;
        let (length, count) = (descriptor.length, usize::try_from(descriptor.chunk_count()).ok()?);
        let chunks = (0..count).map(|_| OnceLock::new()).collect();
        Some(Self {
            listed_unix_ms: now_unix_ms,
            length,
            chunk_length: descriptor.key.kind.chunk_size(),
            chunks,
            verified: true,
            evicted: false,
            statement,
            progress: watch::Sender::new(Progress::default()),
        })
    }

    /// Creates a complete object that was not verified against any hash.
    pub(crate) fn unverified(statement: Arc<Statement>, body: Bytes, now_unix_ms: u64) -> Self {
        let progress =
            Progress { chunks: 1, first_unix_ms: Some(now_unix_ms), ..Progress::default() };
        Self {
            listed_unix_ms: now_unix_ms,
            length: u64::try_from(body.len()).unwrap_or(u64::MAX),
            chunk_length: body.len().max(1),
            chunks: Box::new([OnceLock::from(body)]),
            verified: false,
            evicted: false,
            statement,
            progress: watch::Sender::new(progress),
        }
    }

    /// Returns the same bytes with `statement` as their descriptor, which arrived after them.
    pub(crate) fn redescribed(&self, statement: Arc<Statement>) -> Self {
        Self {
            statement,
            verified: self.verified,
            evicted: self.evicted,
            listed_unix_ms: self.listed_unix_ms,
            length: self.length,
            chunk_length: self.chunk_length,
            chunks: self.chunks.clone(),
            progress: watch::Sender::new(*self.progress.borrow()),
        }
    }

    /// Returns the object as it is after its bytes were evicted.
    pub(crate) fn without_bytes(&self, now_unix_ms: u64) -> Option<Self> {
        let empty = Self::listed(Arc::clone(&self.statement), now_unix_ms)?;
        Some(Self { evicted: true, ..empty })
    }

    /// Returns whether the object's bytes were evicted and none have arrived since.
    pub(crate) fn is_gone(&self) -> bool {
        self.evicted && self.progress.borrow().chunks == 0
    }

    /// Adds a chunk, unless it is there already. Returns whether this completed the object.
    pub(crate) fn add(&self, index: ChunkIndex, bytes: Bytes, now_unix_ms: u64) -> bool {
        let slot = usize::try_from(index.0).ok().and_then(|index| self.chunks.get(index));
        let Some(slot) = slot else { return false };
        if slot.set(bytes).is_err() {
            return false;
        }
        self.progress.send_modify(|progress| {
            progress.chunks += 1;
            progress.first_unix_ms.get_or_insert(now_unix_ms);
        });
        self.is_complete()
    }

    /// Informs readers that this instance gets no more chunks.
    pub(crate) fn withdraw(&self) {
        self.progress.send_modify(|progress| progress.withdrawn = true);
    }

    /// Informs readers that the missing chunks will never arrive.
    pub(crate) fn lose(&self) {
        self.progress.send_modify(|progress| progress.lost = true);
    }

    /// Informs readers whether the engine still has the object's descriptor.
    pub(crate) fn set_forgotten(&self, forgotten: bool) {
        self.progress.send_if_modified(|progress| {
            std::mem::replace(&mut progress.forgotten, forgotten) != forgotten
        });
    }

    /// Returns whether the object is incomplete and gets no more chunks from the engine, although
    /// the CDN may have it.
    pub(crate) fn is_forgotten(&self) -> bool {
        self.progress.borrow().forgotten && !self.is_complete()
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.progress.borrow().lost
    }

    pub(crate) fn descriptor(&self) -> Option<&Descriptor> {
        self.statement.as_object()
    }

    pub(crate) fn statement(&self) -> &Arc<Statement> {
        &self.statement
    }

    /// Returns whether the bytes are verified against a signed descriptor.
    pub(crate) fn is_verified(&self) -> bool {
        self.verified
    }

    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    /// Returns how old the segment was at `at_unix_ms`, in milliseconds. Its age counts from its
    /// program date-time, by this machine's clock, or from its listing here if the origin writes no
    /// dates.
    pub(crate) fn age_ms(&self, at_unix_ms: u64) -> u64 {
        let dated = self.descriptor().and_then(|descriptor| descriptor.program_date_time_ms);
        let since = dated.and_then(|ms| u64::try_from(ms).ok()).unwrap_or(self.listed_unix_ms);
        at_unix_ms.saturating_sub(since)
    }

    pub(crate) fn is_complete(&self) -> bool {
        usize::try_from(self.progress.borrow().chunks).is_ok_and(|held| held >= self.chunks.len())
    }

    pub(crate) fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// Returns the bytes from `position` to the end of its chunk, if that chunk has arrived.
    pub(crate) fn read(&self, position: u64) -> Option<Bytes> {
        let position = usize::try_from(position).ok()?;
        let chunk = self.chunks.get(position / self.chunk_length)?.get()?;
        let offset = position % self.chunk_length;
        (offset < chunk.len()).then(|| chunk.slice(offset..))
    }

    /// Returns the chunks in order, up to the first one that is missing.
    pub(crate) fn contiguous(&self) -> impl Iterator<Item = &Bytes> {
        self.chunks.iter().map_while(OnceLock::get)
    }
}
