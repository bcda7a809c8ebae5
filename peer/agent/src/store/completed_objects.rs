//! The last completed objects for `/stats`, each with the hash of the bytes that this peer serves.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use espalier_media::Descriptor;
use espalier_peer_core::Provenance;
use ring::digest::{Context, SHA256};

use super::{Object, unix_ms};

/// How many objects are kept.
const REMEMBERED: usize = 64;

#[derive(Debug)]
pub(crate) struct CompletedObject {
    pub(crate) descriptor: Arc<Descriptor>,
    /// In hexadecimal digits. A separate task sets it, so that the engine does not wait.
    pub(crate) sha256: Arc<OnceLock<String>>,
    pub(crate) first_chunk_unix_ms: u64,
    pub(crate) completed_unix_ms: u64,
    pub(crate) from: Provenance,
}

#[derive(Debug, Default)]
pub(crate) struct CompletedObjects(VecDeque<CompletedObject>);

impl CompletedObjects {
    pub(super) fn record(&mut self, object: &Object, from: Provenance) {
        let (chunks, sha256, now) = (object.chunks.clone(), Arc::default(), unix_ms());
        self.0.truncate(REMEMBERED - 1);
        self.0.push_front(CompletedObject {
            descriptor: Arc::clone(&object.descriptor),
            sha256: Arc::clone(&sha256),
            first_chunk_unix_ms: object.first_chunk_unix_ms.unwrap_or(now),
            completed_unix_ms: now,
            from,
        });
        tokio::spawn(async move {
            let mut hasher = Context::new(&SHA256);
            for chunk in chunks.into_values() {
                hasher.update(&chunk);
                tokio::task::yield_now().await;
            }
            sha256.set(hasher.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect())
        });
    }

    /// Returns the objects that have their hashes, oldest first.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &CompletedObject> {
        self.0.iter().rev().filter(|it| it.sha256.get().is_some())
    }
}
