//! The last completed objects for `/stats`, each with the hash of the bytes that this peer serves.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use bytes::Bytes;
use espalier_media::Descriptor;
use espalier_peer_core::Provenance;
use ring::digest::{Context, SHA256};

use super::unix_ms;

/// How many objects are kept.
const REMEMBERED: usize = 64;

#[derive(Debug, Clone)]
pub(crate) struct CompletedObject {
    /// An object that the player got in bypass has no signed one, and counts as unread.
    pub(crate) descriptor: Arc<Descriptor>,
    /// In hexadecimal digits. A separate task sets it, so that the engine does not wait.
    pub(crate) sha256: Arc<OnceLock<String>>,
    pub(crate) first_chunk_unix_ms: u64,
    pub(crate) completed_unix_ms: u64,
    pub(crate) from: Provenance,
}

#[derive(Debug, Default)]
pub(crate) struct CompletedObjects(Mutex<VecDeque<CompletedObject>>);

impl CompletedObjects {
    pub(crate) fn record(
        &self,
        descriptor: Arc<Descriptor>,
        chunks: Vec<Bytes>,
        first_chunk_unix_ms: Option<u64>,
        from: Provenance,
    ) {
        let (sha256, now) = (Arc::default(), unix_ms());
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.truncate(REMEMBERED - 1);
        all.push_front(CompletedObject {
            descriptor,
            sha256: Arc::clone(&sha256),
            first_chunk_unix_ms: first_chunk_unix_ms.unwrap_or(now),
            completed_unix_ms: now,
            from,
        });
        tokio::spawn(async move {
            let mut hasher = Context::new(&SHA256);
            for chunk in chunks {
                hasher.update(&chunk);
                tokio::task::yield_now().await;
            }
            sha256.set(hasher.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect())
        });
    }

    /// Returns the objects that have their hashes, oldest first.
    pub(crate) fn entries(&self) -> Vec<CompletedObject> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().rev().filter(|it| it.sha256.get().is_some()).cloned().collect()
    }
}
