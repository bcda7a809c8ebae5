//! Writes, publishes and reads a group's snapshots.
//!
//! Invariant: an older snapshot never replaces a newer one, because the log before the newer one
//! may already be deleted.
//!
//! Snapshots are written outside the apply path. If a write fails, for example because the disk is
//! full, the error is reported and the write is retried later. The group continues.

use std::io;
use std::sync::{Arc, Mutex};

use openraft::AsyncRuntime;
use openraft::storage::Snapshot;
use openraft::type_config::alias::SnapshotOf;

use crate::groups::stored::MetaRecord;
use crate::groups::types::SnapshotMeta;
use crate::groups::{Replica, SnapshotFile, SnapshotStore, Types, lock};

/// The first byte of the encoded metadata. A new encoding needs a new number.
const META_VERSION: u8 = 1;

/// A published snapshot in openraft's form.
type Latest<Rt, S> = SnapshotOf<Types<Rt>, <S as SnapshotStore>::File>;

#[derive(Clone)]
pub(crate) struct SnapshotPublisher<S> {
    store: S,
    publishing: Arc<Mutex<()>>,
}

impl<S: SnapshotStore> SnapshotPublisher<S> {
    pub(crate) fn new(store: S) -> Self {
        SnapshotPublisher { store, publishing: Arc::new(Mutex::new(())) }
    }

    pub(crate) fn store(&self) -> &S {
        &self.store
    }

    /// Writes and publishes a snapshot of `replica`, whose position and membership are in `meta`.
    pub(crate) async fn write<Rt, R>(&self, meta: SnapshotMeta<Rt>, replica: R) -> io::Result<()>
    where
        Rt: AsyncRuntime,
        R: Replica,
    {
        let publisher = self.clone();
        let work = move || publisher.publish::<Rt>(&meta, &mut |out| replica.write_snapshot(out));
        self.store.offload(work).await
    }

    /// Reads a received snapshot into a new state, and publishes the snapshot.
    pub(crate) async fn install<Rt, R>(
        &self,
        meta: SnapshotMeta<Rt>,
        file: S::File,
        like: R,
    ) -> io::Result<R>
    where
        Rt: AsyncRuntime,
        R: Replica,
    {
        let publisher = self.clone();
        let work = move || {
            let replica = like.read_snapshot(&mut *file.open()?)?;
            let mut copy =
                |out: &mut dyn io::Write| io::copy(&mut *file.open()?, out).map(|_bytes| ());
            publisher.publish::<Rt>(&meta, &mut copy)?;
            Ok(replica)
        };
        self.store.offload(work).await
    }

    /// The latest published snapshot.
    pub(crate) async fn latest<Rt: AsyncRuntime>(&self) -> io::Result<Option<Latest<Rt, S>>> {
        let store = self.store.clone();
        let work = move || latest::<Rt, S>(&store);
        self.store.offload(work).await
    }

    fn publish<Rt: AsyncRuntime>(
        &self,
        meta: &SnapshotMeta<Rt>,
        fill: &mut dyn FnMut(&mut dyn io::Write) -> io::Result<()>,
    ) -> io::Result<()> {
        // Hold the lock during the write, so that a slow write of an older snapshot cannot finish
        // last.
        let _one_at_a_time = lock(&self.publishing);
        let newest = latest::<Rt, S>(&self.store)?;
        if newest.is_some_and(|newest| newest.meta.last_log_id >= meta.last_log_id) {
            return Ok(());
        }
        self.store.publish(&encode_meta::<Rt>(meta)?, fill)
    }
}

fn latest<Rt: AsyncRuntime, S: SnapshotStore>(store: &S) -> io::Result<Option<Latest<Rt, S>>> {
    let Some(snapshot) = store.latest()? else {
        return Ok(None);
    };
    let meta = decode_meta::<Rt>(snapshot.meta())?;
    Ok(Some(Snapshot { meta, snapshot }))
}

/// Encodes a snapshot's metadata, for files and for the network.
///
/// # Errors
///
/// Never, for metadata that openraft created.
pub fn encode_meta<Rt: AsyncRuntime>(meta: &SnapshotMeta<Rt>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![META_VERSION];
    postcard::to_extend(&MetaRecord::new::<Rt>(meta), &mut bytes).map_err(io::Error::other)?;
    Ok(bytes)
}

/// Decodes what [`encode_meta`] wrote.
///
/// # Errors
///
/// `InvalidData` for another version or invalid content.
pub fn decode_meta<Rt: AsyncRuntime>(bytes: &[u8]) -> io::Result<SnapshotMeta<Rt>> {
    let invalid = |reason: String| io::Error::new(io::ErrorKind::InvalidData, reason);
    match bytes.split_first() {
        Some((&META_VERSION, body)) => postcard::from_bytes::<MetaRecord>(body)
            .map_err(|error| format!("{error:?}"))
            .and_then(MetaRecord::into_meta::<Rt>)
            .map_err(|reason| invalid(format!("a snapshot's meta: {reason}"))),
        Some((version, _)) => Err(invalid(format!("a snapshot's meta has version {version}"))),
        None => Err(invalid("a snapshot's meta is empty".into())),
    }
}
