//! The last completed objects, each with the hash of the bytes that this peer serves.
//!
//! A separate task computes the hashes from the bytes in the store, so nothing waits for them. They
//! are evidence for people and tests. If the task falls behind, some objects are not recorded.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use espalier_media::ObjectKey;
use espalier_peer_core::Provenance;
use ring::digest::{Context, SHA256};
use tokio::sync::mpsc;

use super::PlayerObject;

/// How many objects are kept.
const REMEMBERED: usize = 64;
/// How many objects may wait to be hashed.
const WAITING: usize = 64;

/// One completed object.
#[derive(Debug, Clone)]
pub(crate) struct CompletedObject {
    pub(crate) key: ObjectKey,
    pub(crate) length: u64,
    pub(crate) uri: String,
    /// The hash of the whole object, in hexadecimal digits.
    pub(crate) sha256: String,
    pub(crate) first_chunk_unix_ms: u64,
    pub(crate) completed_unix_ms: u64,
    pub(crate) from: Provenance,
    pub(crate) verified: bool,
}

#[derive(Debug)]
struct Completed {
    key: ObjectKey,
    object: Arc<PlayerObject>,
    from: Provenance,
    at_unix_ms: u64,
}

/// Records completed objects. Clones share the same record.
#[derive(Debug, Clone)]
pub(crate) struct CompletedObjects {
    entries: Arc<Mutex<VecDeque<CompletedObject>>>,
    waiting: mpsc::Sender<Completed>,
}

impl CompletedObjects {
    /// Starts the hashing task. It ends when the last clone is dropped.
    pub(crate) fn start() -> Self {
        let entries = Arc::new(Mutex::new(VecDeque::with_capacity(REMEMBERED)));
        let (waiting, completed) = mpsc::channel(WAITING);
        tokio::spawn(hash_all(completed, Arc::clone(&entries)));
        Self { entries, waiting }
    }

    pub(super) fn record(
        &self,
        key: ObjectKey,
        object: Arc<PlayerObject>,
        from: Provenance,
        at_unix_ms: u64,
    ) {
        let completed = Completed { key, object, from, at_unix_ms };
        if self.waiting.try_send(completed).is_err() {
            tracing::debug!(%key, "too many objects are waiting to be hashed; one is not recorded");
        }
    }

    /// Returns the recorded objects, oldest first.
    pub(crate) fn entries(&self) -> Vec<CompletedObject> {
        let entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        entries.iter().cloned().collect()
    }
}

async fn hash_all(
    mut completed: mpsc::Receiver<Completed>,
    entries: Arc<Mutex<VecDeque<CompletedObject>>>,
) {
    while let Some(Completed { key, object, from, at_unix_ms }) = completed.recv().await {
        let mut hasher = Context::new(&SHA256);
        for chunk in object.contiguous() {
            hasher.update(chunk);
            // Lets other tasks of this thread run while a long object is hashed.
            tokio::task::yield_now().await;
        }
        let entry = CompletedObject {
            key,
            length: object.length(),
            uri: object.descriptor().map(|descriptor| descriptor.uri.clone()).unwrap_or_default(),
            sha256: hasher.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect(),
            first_chunk_unix_ms: object.progress().borrow().first_unix_ms.unwrap_or(at_unix_ms),
            completed_unix_ms: at_unix_ms,
            from,
            verified: object.is_verified(),
        };
        let mut entries = entries.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.len() >= REMEMBERED {
            entries.pop_front();
        }
        entries.push_back(entry);
    }
}
