//! An open store, with its writer, its groups and its health.
//!
//! A program calls [`Store::open`], which opens a directory and starts a thread for the writer. A
//! simulation passes its own engine to [`Store::with_engine`] and runs the same writer as a task.

use std::fs::{File, TryLockError};
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use tokio::sync::watch;

use crate::engine::{Engine, Reader};
use crate::error::{Damage, OpenError, StoreError};
use crate::health::Health;
use crate::key::{GroupId, Key};
use crate::load::load;
use crate::queue::{Queue, QueueLimits};
use crate::record_index::RecordIndex;
use crate::sled::ack_file::FIRST_FORMAT;
use crate::sled::engine::SledEngine;
use crate::sled::open::{damaged, io_error, open_database};
use crate::snapshot::SnapshotFiles;
use crate::writer::{Shared, Writer};

const LOCK_FILE: &str = "lock";
const SNAPSHOTS: &str = "snapshots";

/// Options for opening a store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// Whether to create the store if the directory has none. A node that already had a store
    /// passes `false`. Then a lost directory is an error and does not become an empty store.
    pub create: bool,
    /// Whether to refuse a store if a log was purged and no snapshot file covers the purged part.
    /// Pass `false` if snapshots are stored elsewhere.
    pub snapshots_required: bool,
    /// Newest format version that the caller supports. Data with a newer format are refused without
    /// touching them.
    pub format: u32,
    /// Size of sled's page cache, in bytes.
    pub cache_bytes: u64,
    /// Minimum free space of the disk, in bytes. The store writes nothing while less is free. With
    /// 0, the free space is not checked. A full disk is then only noticed when sled fails to write,
    /// and the database must be opened again.
    pub reserve_bytes: u64,
    /// A database file of more bytes is replaced with a copy when few records are left in it.
    pub shrink_above_bytes: u64,
    /// Limits for operations that wait for the disk.
    pub limits: QueueLimits,
    /// Approximate size of the newest entries that each group keeps in memory, in bytes.
    pub recent_bytes: usize,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            create: true,
            snapshots_required: true,
            format: FIRST_FORMAT,
            cache_bytes: 16 << 20,
            reserve_bytes: 32 << 20,
            shrink_above_bytes: 32 << 20,
            limits: QueueLimits::default(),
            recent_bytes: 4 << 20,
        }
    }
}

/// Statistics of a store since it was opened, and the size of its content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Number of committed batches.
    pub commits: u64,
    /// The time that the disk took for them.
    pub commit_time: std::time::Duration,
    /// Size of all written records, in bytes.
    pub bytes: u64,
    /// Number of entries that are purged but not yet deleted.
    pub pending_deletes: usize,
    /// Size of all records after the last commit, in bytes. Purged entries count until they are
    /// deleted.
    pub live_bytes: u64,
    /// Size of the operations that wait for the disk, in bytes.
    pub waiting_bytes: usize,
}

/// An open store. See the module documentation.
///
/// Dropping the store closes it. All queued operations are written first, which blocks the thread
/// for about the duration of one sync.
pub struct Store {
    pub(crate) shared: Arc<Shared>,
    pub(crate) reader: Arc<dyn Reader>,
    pub(crate) recent_bytes: usize,
    format: Arc<AtomicU32>,
    snapshots: Option<SnapshotFiles>,
    thread: Mutex<Option<JoinHandle<()>>>,
    _lock: Option<File>,
}

impl Store {
    /// Opens the store in a directory, checks all its data, and starts its writer. Blocks until the
    /// data are read.
    ///
    /// # Errors
    ///
    /// When the store cannot be opened. [`OpenError`] says what to do.
    pub fn open(dir: &Path, options: &StoreOptions) -> Result<Self, OpenError> {
        if options.create {
            std::fs::create_dir_all(dir).map_err(|source| io_error("make", dir, source))?;
        } else if !dir.exists() {
            return Err(OpenError::Absent { path: dir.into() });
        }
        let lock = lock_directory(dir)?;
        let opened = open_database(dir, options)?;
        let snapshot_dir = dir.join(SNAPSHOTS);
        let snapshots = SnapshotFiles::open(&snapshot_dir, options.reserve_bytes)
            .map_err(|source| io_error("open", &snapshot_dir, source))?;
        if options.snapshots_required {
            check_covered(dir, &snapshots, &opened.loaded.purged)?;
        }
        let (mut store, writer) = Self::assemble::<SledEngine>(
            opened.engine,
            opened.loaded.records,
            options.limits,
            options.recent_bytes,
        );
        let thread = std::thread::Builder::new()
            .name("raft-store".into())
            .spawn(move || futures::executor::block_on(writer.run()))
            .map_err(|source| io_error("start the writer of", dir, source))?;
        store.format = opened.format;
        store.snapshots = Some(snapshots);
        store.thread = Mutex::new(Some(thread));
        store._lock = Some(lock);
        Ok(store)
    }

    /// Creates a store that uses the given engine. The caller must run the returned future, which
    /// ends when the store is closed.
    ///
    /// # Errors
    ///
    /// When the data in the engine are damaged.
    pub fn with_engine<E: Engine>(
        engine: E,
        limits: QueueLimits,
        recent_bytes: usize,
    ) -> Result<(Self, impl Future<Output = ()> + Send), OpenError> {
        let path = PathBuf::from("the given engine");
        let reader = engine.reader();
        let records = match reader.last(Key::HEADER, Key::LAST) {
            Ok(None) => RecordIndex::default(),
            _ => load(&*reader).map_err(|damage| damaged(&path, damage))?.records,
        };
        let (store, writer) = Self::assemble(engine, records, limits, recent_bytes);
        Ok((store, writer.run()))
    }

    fn assemble<E: Engine>(
        engine: E,
        records: RecordIndex,
        limits: QueueLimits,
        recent_bytes: usize,
    ) -> (Self, Writer<E>) {
        let shared = Arc::new(Shared {
            queue: Queue::new(limits),
            health: watch::Sender::new(Health::Normal),
            figures: Mutex::default(),
        });
        let reader = engine.reader();
        let writer = Writer { engine, records, shared: Arc::clone(&shared) };
        let store = Self {
            shared,
            reader,
            recent_bytes,
            format: Arc::new(AtomicU32::new(FIRST_FORMAT)),
            snapshots: None,
            thread: Mutex::new(None),
            _lock: None,
        };
        (store, writer)
    }

    /// Returns the format version of the data. Programs that do not support it refuse to open the
    /// store.
    #[must_use]
    pub fn format(&self) -> u32 {
        self.format.load(Ordering::Relaxed)
    }

    /// Raises the format version of the data, starting with the next commit. A lower version has no
    /// effect.
    pub fn raise_format(&self, format: u32) {
        self.format.fetch_max(format, Ordering::Relaxed);
    }

    /// Returns the store's snapshot files, or `None` if the caller has provided the engine.
    #[must_use]
    pub fn snapshots(&self) -> Option<&SnapshotFiles> {
        self.snapshots.as_ref()
    }

    /// Returns the health of the store.
    #[must_use]
    pub fn health(&self) -> Health {
        self.shared.health.borrow().clone()
    }

    /// Waits until the health differs from `known`, and returns it.
    pub async fn health_changed(&self, known: Health) -> Health {
        let mut health = self.shared.health.subscribe();
        let changed = health.wait_for(|now| *now != known).await;
        changed.map_or(Health::Closed, |now| now.clone())
    }

    /// Returns the statistics of the store.
    #[must_use]
    pub fn figures(&self) -> Figures {
        Figures {
            waiting_bytes: self.shared.queue.waiting_bytes(),
            ..*crate::lock(&self.shared.figures)
        }
    }

    /// Closes the store and waits until all queued operations are written. Handles of groups return
    /// [`StoreError::Closed`] from now on.
    ///
    /// If the caller has provided the engine, the call only asks the writer to end and does not
    /// wait.
    pub fn close(&self) {
        self.shared.queue.end(StoreError::Closed);
        let thread = crate::lock(&self.thread).take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the store's writer panicked");
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.close();
    }
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").field("health", &self.health()).finish_non_exhaustive()
    }
}

fn lock_directory(dir: &Path) -> Result<File, OpenError> {
    let path = dir.join(LOCK_FILE);
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(|source| io_error("open", &path, source))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse { path: dir.into() }),
        Err(TryLockError::Error(source)) => Err(io_error("lock", &path, source)),
    }
}

/// Checks that each purged log has a snapshot that replaces the purged part.
fn check_covered(
    dir: &Path,
    snapshots: &SnapshotFiles,
    purged: &std::collections::BTreeMap<GroupId, u64>,
) -> Result<(), OpenError> {
    for (group, upto) in purged {
        let found = snapshots
            .latest(*group)
            .map_err(|source| io_error("read the snapshots in", dir, source))?
            .map(|snapshot| snapshot.covers);
        if found.is_none_or(|covers| covers < *upto) {
            let damage = Damage::SnapshotMissing { group: *group, purged: *upto, found };
            return Err(damaged(dir, damage));
        }
    }
    Ok(())
}
