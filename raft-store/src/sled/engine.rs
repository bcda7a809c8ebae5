//! The storage engine that uses sled.
//!
//! Invariants:
//!
//! - A commit only returns after `fdatasync` of sled's file (see `crate::sync`).
//! - A panic in sled becomes an error.
//! - A full disk does not lose acknowledged data. The engine checks the free space before each
//!   commit. If sled runs out of space nevertheless, the engine opens the database again and checks
//!   it before the batch is repeated.

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, Instant};

use crate::batch::{Batch, Seal};
use crate::engine::{CommitError, Engine, ReadError, Reader};
use crate::key::Key;
use crate::load::load;
use crate::sled::ack_file::AckFile;
use crate::sled::rewrite;
use crate::sync;

/// Pause before the writer checks the free space again.
const PAUSE: Duration = Duration::from_millis(100);
/// Number of attempts to open the database while sled's own threads still hold its lock, and the
/// pause between them.
const LOCK_TRIES: u32 = 1000;
const LOCK_PAUSE: Duration = Duration::from_millis(10);
/// The most live data that are copied to shrink the database. Commits wait meanwhile.
const MAX_COPIED_BYTES: u64 = 2 << 20;

/// The sled engine. See the module documentation.
pub(crate) struct SledEngine {
    /// The store's directory.
    pub(crate) dir: PathBuf,
    /// The database's directory.
    pub(crate) path: PathBuf,
    pub(crate) cache_bytes: u64,
    pub(crate) reserve_bytes: u64,
    pub(crate) shrink_above_bytes: u64,
    pub(crate) database: Database,
    pub(crate) ack_file: AckFile,
    /// Seal of the last commit that is known to be in the database.
    pub(crate) committed: Seal,
}

/// The reason why sled could not open a database.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SledOpenError {
    /// The disk is full.
    #[error("{0}")]
    Full(String),
    /// The operating system returned an error that is not caused by the data.
    #[error(transparent)]
    Io(std::io::Error),
    /// The data cannot be read.
    #[error("{0}")]
    Unreadable(String),
}

impl SledEngine {
    fn commit_now(&mut self, batch: &Batch) -> Result<(), CommitError> {
        self.check_free_space(batch.bytes as u64)?;
        self.ensure_open(batch)?;
        if self.committed == batch.seal {
            return Ok(());
        }
        let before = sync::count();
        match self.write(batch) {
            Ok(()) if !sync::OVERRIDDEN || sync::count().calls > before.calls => {
                self.record_commit(batch.seal)
            }
            Ok(()) => Err(CommitError::Failed("sled's flush did not sync its file".into())),
            Err(error) if is_full(&error) && sync::count().failed == before.failed => {
                self.drop_database();
                // Open the database again immediately if possible, so that readers are only
                // interrupted briefly.
                self.ensure_open(batch)?;
                if self.committed == batch.seal {
                    return Ok(());
                }
                Err(CommitError::Full(error.to_string()))
            }
            // After a failed sync, the page cache no longer shows what is on the disk.
            Err(error) => Err(CommitError::Failed(error.to_string())),
        }
    }

    fn check_free_space(&self, bytes: u64) -> Result<(), CommitError> {
        if self.reserve_bytes == 0 {
            return Ok(());
        }
        // sled sometimes rewrites a page with all its values, hence the factor.
        let needed = self.reserve_bytes + 4 * bytes;
        match free_bytes(&self.dir) {
            Ok(free) if free < needed => Err(CommitError::Full(format!(
                "{free} bytes are free, but {needed} are needed before a write"
            ))),
            Ok(_) => Ok(()),
            Err(error) => {
                Err(CommitError::Failed(format!("cannot determine the free space: {error}")))
            }
        }
    }

    /// Opens the database again if it was closed, and determines whether the batch was written.
    fn ensure_open(&mut self, batch: &Batch) -> Result<(), CommitError> {
        let mut slot = self.database.write();
        if slot.is_some() {
            return Ok(());
        }
        let (db, found) = self.reopen(batch.seal)?;
        *slot = Some(db);
        drop(slot);
        self.record_commit(found)
    }

    /// Opens and checks the database, which must be at the last commit or at the `attempted` one.
    fn reopen(&self, attempted: Seal) -> Result<(sled::Db, Seal), CommitError> {
        let db = open_sled(&self.path, self.cache_bytes).map_err(|error| match error {
            SledOpenError::Full(what) => CommitError::Full(what),
            SledOpenError::Io(error) => CommitError::Failed(error.to_string()),
            SledOpenError::Unreadable(what) => CommitError::Failed(what),
        })?;
        let loaded =
            load(&Database::new(&db)).map_err(|damage| CommitError::Failed(damage.to_string()))?;
        let found = loaded.records.seal();
        if found != self.committed && found != attempted {
            return Err(CommitError::Failed(format!(
                "the reopened database is at commit {} instead of {}",
                found.sequence, self.committed.sequence
            )));
        }
        // The data may have been read from the page cache, so sync the file before relying on them.
        std::fs::File::open(self.path.join("db"))
            .and_then(|file| file.sync_all())
            .map_err(|error| CommitError::Failed(format!("cannot sync the database: {error}")))?;
        Ok((db, found))
    }

    fn copy(&self) -> Result<(), String> {
        let slot = self.database.read();
        let db = slot.as_ref().ok_or("the database is not open")?;
        guarded(|| rewrite::copy(&self.dir, db, self.committed, self.cache_bytes))?
            .map_err(|error| error.to_string())
    }

    /// Continues with the copy. Readers wait meanwhile.
    fn switch_to_copy(&self) -> Result<(), CommitError> {
        let mut slot = self.database.write();
        guarded(|| drop(slot.take())).map_err(CommitError::Failed)?;
        rewrite::switch(&self.dir).map_err(|error| {
            CommitError::Failed(format!("cannot replace the database: {error}"))
        })?;
        *slot = Some(self.reopen(self.committed)?.0);
        Ok(())
    }

    fn write(&self, batch: &Batch) -> Result<(), sled::Error> {
        let slot = self.database.read();
        let Some(db) = slot.as_ref() else {
            return Err(sled::Error::ReportableBug("the database is not open".into()));
        };
        apply(db, batch).unwrap_or_else(|panic| Err(sled::Error::ReportableBug(panic)))
    }

    fn record_commit(&mut self, seal: Seal) -> Result<(), CommitError> {
        self.committed = seal;
        self.ack_file.write(seal).map_err(|error| {
            CommitError::Failed(format!("cannot write {}: {error}", self.ack_file.path().display()))
        })
    }

    fn drop_database(&self) {
        let db = self.database.write().take();
        if let Err(panic) = guarded(|| drop(db)) {
            tracing::warn!(%panic, "sled panicked while it was closed");
        }
    }
}

impl Engine for SledEngine {
    fn commit(&mut self, batch: &Batch) -> impl Future<Output = Result<(), CommitError>> + Send {
        std::future::ready(self.commit_now(batch))
    }

    fn shrink(&mut self, live_bytes: u64) -> Result<(), CommitError> {
        let file_bytes = self.path.join("db").metadata().map_or(0, |file| file.len());
        if file_bytes <= self.shrink_above_bytes || live_bytes > MAX_COPIED_BYTES {
            return Ok(());
        }
        self.check_free_space(live_bytes)?;
        let begun = Instant::now();
        let copied = self.copy();
        if copied.is_ok() {
            self.switch_to_copy()?;
        }
        match copied.and(rewrite::tidy(&self.dir).map_err(|error| error.to_string())) {
            Ok(()) => {
                tracing::info!(file_bytes, live_bytes, took = ?begun.elapsed(), "shrank the store")
            }
            Err(error) => tracing::warn!(%error, "the store could not be shrunk"),
        }
        Ok(())
    }

    fn pause(&mut self) -> impl Future<Output = ()> + Send {
        std::thread::sleep(PAUSE);
        std::future::ready(())
    }

    fn reader(&self) -> Arc<dyn Reader> {
        Arc::new(self.database.clone())
    }

    fn close(&mut self) -> impl Future<Output = ()> + Send {
        self.drop_database();
        // Write the file again, because the format may have been raised since the last commit.
        let marked = self.ack_file.write(self.committed);
        if let Err(error) = marked.and_then(|()| self.ack_file.sync()) {
            tracing::warn!(%error, "the acknowledgement file was not synced when the store was closed");
        }
        std::future::ready(())
    }
}

/// The open database. It is temporarily absent while it is opened again. Clones share it, and can
/// read while the writer writes.
#[derive(Clone)]
pub(crate) struct Database(Arc<RwLock<Option<sled::Db>>>);

impl Database {
    pub(crate) fn new(db: &sled::Db) -> Self {
        Self(Arc::new(RwLock::new(Some(db.clone()))))
    }

    fn read(&self) -> RwLockReadGuard<'_, Option<sled::Db>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Option<sled::Db>> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn with<T>(
        &self,
        read: impl FnOnce(&sled::Db) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let slot = self.read();
        let db = slot.as_ref().ok_or_else(|| ReadError::Engine("it is not open".into()))?;
        guarded(|| read(db)).unwrap_or_else(|panic| Err(ReadError::Engine(panic)))
    }
}

impl Reader for Database {
    fn visit(
        &self,
        from: Key,
        to: Key,
        visit: &mut dyn FnMut(Key, &[u8]) -> bool,
    ) -> Result<(), ReadError> {
        self.with(|db| {
            for stored in range(db, from, to) {
                let (key, value) = stored?;
                if !visit(key, &value) {
                    break;
                }
            }
            Ok(())
        })
    }

    fn last(&self, from: Key, to: Key) -> Result<Option<Key>, ReadError> {
        let last = self.with(|db| range(db, from, to).next_back().transpose())?;
        Ok(last.map(|(key, _)| key))
    }
}

/// Returns the parts between `from` and `to`, inclusive.
fn range(
    db: &sled::Db,
    from: Key,
    to: Key,
) -> impl DoubleEndedIterator<Item = Result<(Key, sled::IVec), ReadError>> {
    let stored = db.range(from.to_bytes()..=to.to_bytes());
    stored.map(|part| {
        let (key, value) = part.map_err(|error| ReadError::Engine(error.to_string()))?;
        let key = Key::from_bytes(&key).ok_or_else(|| ReadError::Key(key.to_vec()))?;
        Ok((key, value))
    })
}

fn to_sled(batch: &Batch) -> sled::Batch {
    let mut out = sled::Batch::default();
    for (key, value) in &batch.writes {
        match value {
            Some(value) => out.insert(&key.to_bytes(), value.as_slice()),
            None => out.remove(&key.to_bytes()),
        }
    }
    out
}

/// Writes and syncs a batch. The outer error is a panic in sled.
fn apply(db: &sled::Db, batch: &Batch) -> Result<sled::Result<()>, String> {
    guarded(|| {
        db.apply_batch(to_sled(batch))?;
        db.flush().map(|_| ())
    })
}

/// Commits a batch to a database that no engine uses yet.
pub(crate) fn commit_first(db: &sled::Db, batch: &Batch) -> Result<(), SledOpenError> {
    let committed = apply(db, batch).map_err(SledOpenError::Unreadable)?;
    committed.map_err(classify)
}

/// Opens a sled database.
pub(crate) fn open_sled(database: &Path, cache_bytes: u64) -> Result<sled::Db, SledOpenError> {
    remove_unfinished_snapshots(database).map_err(SledOpenError::Io)?;
    let config =
        sled::Config::new().path(database).cache_capacity(cache_bytes).flush_every_ms(None);
    let mut tries = 0;
    loop {
        let error = match guarded(|| config.open()) {
            Ok(Ok(db)) => return Ok(db),
            Ok(Err(error)) => error,
            Err(panic) => return Err(SledOpenError::Unreadable(panic)),
        };
        // The store has its own lock, so this is sled's lock. sled's threads release it shortly
        // after the database was dropped.
        if !error.to_string().contains("could not acquire lock") {
            return Err(classify(error));
        }
        tries += 1;
        if tries >= LOCK_TRIES {
            let held = std::io::Error::new(std::io::ErrorKind::WouldBlock, error.to_string());
            return Err(SledOpenError::Io(held));
        }
        std::thread::sleep(LOCK_PAUSE);
    }
}

fn classify(error: sled::Error) -> SledOpenError {
    use std::io::ErrorKind;
    if is_full(&error) {
        return SledOpenError::Full(error.to_string());
    }
    match error {
        sled::Error::Io(error) => {
            let refused = matches!(
                error.kind(),
                ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::WouldBlock
            );
            if refused {
                SledOpenError::Io(error)
            } else {
                SledOpenError::Unreadable(error.to_string())
            }
        }
        error @ (sled::Error::CollectionNotFound(_)
        | sled::Error::Unsupported(_)
        | sled::Error::ReportableBug(_)
        | sled::Error::Corruption { .. }) => SledOpenError::Unreadable(error.to_string()),
    }
}

/// Removes unfinished snapshots of sled. After a crash, sled would read such a file and report
/// damage.
fn remove_unfinished_snapshots(database: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(database)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "generating") {
            std::fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn is_full(error: &sled::Error) -> bool {
    let sled::Error::Io(error) = error else {
        return false;
    };
    matches!(error.kind(), std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded)
}

/// Returns the free space of the disk that contains a directory, in bytes.
pub(crate) fn free_bytes(dir: &Path) -> std::io::Result<u64> {
    let figures = nix::sys::statvfs::statvfs(dir)?;
    Ok(figures.blocks_available() * figures.fragment_size())
}

/// Calls code that may panic inside sled. Returns the panic message as an error.
fn guarded<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| {
        let message = panic
            .downcast_ref::<&str>()
            .map(|message| (*message).to_owned())
            .or_else(|| panic.downcast_ref::<String>().cloned());
        format!("sled panicked: {}", message.unwrap_or_else(|| "without a message".into()))
    })
}
