//! The last completed objects for `/stats`, each with the hash of the bytes that this peer serves.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use espalier_media::Descriptor;
use espalier_peer_core::Provenance;
use espalier_peer_proxy as proxy;
use ring::digest::{Context, SHA256};

use crate::{lock, whole_ms};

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
pub(crate) struct CompletedObjects {
    objects: Mutex<VecDeque<CompletedObject>>,
    latency_ms: AtomicU64,
}

impl CompletedObjects {
    /// Returns the age of the newest segment or part when its last chunk arrived.
    pub(crate) fn latency_ms(&self) -> u64 {
        self.latency_ms.load(Ordering::Relaxed)
    }

    /// Records an object of the relay engine. An unread one has no bytes.
    pub(crate) fn record_signed(&self, object: proxy::CompletedObject) {
        if let Some(age) = object.age_of_newest {
            let date = object.descriptor.program_date_time_ms;
            let age_ms = date.map_or(whole_ms(age), |date| unix_ms().saturating_sub_signed(date));
            self.latency_ms.store(age_ms, Ordering::Relaxed);
        }
        if !object.descriptor.is_unread {
            self.record(object);
        }
    }

    pub(crate) fn record(&self, object: proxy::CompletedObject) {
        let proxy::CompletedObject { descriptor, chunks, transfer, from, .. } = object;
        let sha256 = Arc::default();
        let now = unix_ms();
        let mut all = lock(&self.objects);
        all.truncate(REMEMBERED - 1);
        all.push_front(CompletedObject {
            descriptor,
            sha256: Arc::clone(&sha256),
            first_chunk_unix_ms: now.saturating_sub(whole_ms(transfer)),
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
        let all = lock(&self.objects);
        all.iter().rev().filter(|it| it.sha256.get().is_some()).cloned().collect()
    }
}

/// Returns the system clock's time, in milliseconds since the Unix epoch.
pub(crate) fn unix_ms() -> u64 {
    whole_ms(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}
