//! Opens or creates the database of a store, and checks whether acknowledged data are missing.
//!
//! Invariant: an empty database is only created if there is neither a database nor an
//! acknowledgement file. Nothing is repaired.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::batch::{Batch, Seal};
use crate::error::{Damage, OpenError};
use crate::load::{Loaded, load};
use crate::record_index::RecordIndex;
use crate::sled::ack_file::{ACK_FILE, AckFile};
use crate::sled::engine::{
    Database, SledEngine, SledOpenError, commit_first, free_bytes, open_sled,
};
use crate::sled::rewrite;
use crate::store::StoreOptions;
use crate::sync;

pub(super) const DATABASE: &str = "log";
pub(super) const NEW_DATABASE: &str = "log.new";

/// An open and checked database, and its content.
pub(crate) struct Opened {
    pub(crate) engine: SledEngine,
    pub(crate) loaded: Loaded,
    /// Format version of the data, which is written with each commit.
    pub(crate) format: Arc<AtomicU32>,
}

/// Opens or creates the database in `dir`. The caller must hold the store's lock.
pub(crate) fn open_database(dir: &Path, options: &StoreOptions) -> Result<Opened, OpenError> {
    let database = dir.join(DATABASE);
    let acknowledged = open_ack_file(dir, options.format)?;
    rewrite::tidy(dir).map_err(|source| io_error("clean up", dir, source))?;
    check_free_space(dir, options.reserve_bytes)?;
    match (database.exists(), acknowledged.is_some()) {
        (false, true) => return Err(damaged(dir, Damage::DatabaseMissing)),
        (false, false) if !options.create => return Err(OpenError::Absent { path: dir.into() }),
        (false, false) => create(dir, options)?,
        (true, _) => {}
    }
    check_not_empty(dir, &database)?;
    let db = open_sled(&database, options.cache_bytes).map_err(|error| open_error(dir, error))?;
    let mut loaded = load(&Database::new(&db)).map_err(|damage| damaged(dir, damage))?;
    let ack_file = compare(dir, acknowledged, loaded.records.seal())?;
    // An empty batch shows whether syncs reach the disk.
    let seal = commit_synced(dir, &db, &mut loaded.records)?;
    ack_file
        .write(seal)
        .and_then(|()| ack_file.sync())
        .map_err(|source| io_error("write", ack_file.path(), source))?;
    let format = ack_file.format();
    let engine = SledEngine {
        dir: dir.to_owned(),
        path: database,
        cache_bytes: options.cache_bytes,
        reserve_bytes: options.reserve_bytes,
        shrink_above_bytes: options.shrink_above_bytes,
        database: Database::new(&db),
        ack_file,
        committed: seal,
    };
    Ok(Opened { engine, loaded, format })
}

/// The acknowledgement file, with the seal of the last acknowledged commit if it can be read.
type Acknowledged = (AckFile, Option<Seal>);

/// Opens the acknowledgement file, if it exists. Refuses data with a newer format before touching
/// them. To this version, such data could look damaged.
fn open_ack_file(dir: &Path, known: u32) -> Result<Option<Acknowledged>, OpenError> {
    let opened = match AckFile::open(dir) {
        Ok(opened) => opened,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io_error("open", &dir.join(ACK_FILE), error)),
    };
    let found = opened.0.format().load(Ordering::Relaxed);
    if found > known {
        let path = dir.into();
        return Err(OpenError::NewerFormat { path, found, known });
    }
    Ok(Some(opened))
}

fn check_free_space(dir: &Path, reserve: u64) -> Result<(), OpenError> {
    let free =
        free_bytes(dir).map_err(|source| io_error("determine the free space of", dir, source))?;
    // sled writes while it opens a database: the end of its file, and a file with the state of all
    // pages.
    let needed = reserve / 2;
    if free < needed {
        return Err(OpenError::Full { path: dir.into(), free, needed });
    }
    Ok(())
}

/// Creates an empty database under a temporary name, syncs it completely and then renames it. So a
/// database with the final name is always complete.
fn create(dir: &Path, options: &StoreOptions) -> Result<(), OpenError> {
    let new = dir.join(NEW_DATABASE);
    match std::fs::remove_dir_all(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(io_error("remove", &new, error));
        }
        _ => {}
    }
    std::fs::create_dir(&new).map_err(|source| io_error("make", &new, source))?;
    let db = open_sled(&new, options.cache_bytes).map_err(|error| open_error(dir, error))?;
    commit_synced(dir, &db, &mut RecordIndex::default())?;
    drop(db);
    sync_tree(&new).map_err(|source| io_error("sync", &new, source))?;
    let database = dir.join(DATABASE);
    std::fs::rename(&new, &database)
        .and_then(|()| File::open(dir)?.sync_all())
        .map_err(|source| io_error("name", &database, source))
}

pub(super) fn sync_tree(dir: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            sync_tree(&entry.path())?;
        } else {
            File::open(entry.path())?.sync_all()?;
        }
    }
    File::open(dir)?.sync_all()
}

/// Checks that the database file exists and is not empty. Otherwise sled would create a new
/// database.
fn check_not_empty(dir: &Path, database: &Path) -> Result<(), OpenError> {
    match std::fs::metadata(database.join("db")) {
        Ok(metadata) if metadata.len() > 0 => Ok(()),
        Ok(_) => Err(damaged(dir, Damage::DatabaseMissing)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(damaged(dir, Damage::DatabaseMissing))
        }
        Err(error) => Err(io_error("examine", database, error)),
    }
}

/// Compares the database with the acknowledgement file. Creates the file if the creation of the
/// store was interrupted before it could acknowledge anything.
fn compare(
    dir: &Path,
    acknowledged: Option<Acknowledged>,
    found: Seal,
) -> Result<AckFile, OpenError> {
    let damage = match acknowledged {
        None if found.sequence == 1 => {
            return AckFile::create(dir, found)
                .map_err(|source| io_error("make", &dir.join(ACK_FILE), source));
        }
        None => Damage::AckFileMissing(ACK_FILE),
        Some((_, None)) => Damage::AckFileUnreadable(ACK_FILE),
        Some((_, Some(last))) if found.sequence < last.sequence => {
            Damage::Lost { acknowledged: last.sequence, found: found.sequence }
        }
        Some((_, Some(last))) if found.sequence == last.sequence && found.sum != last.sum => {
            Damage::Altered { sealed: last.sum, found: found.sum }
        }
        Some((ack_file, Some(_))) => return Ok(ack_file),
    };
    Err(damaged(dir, damage))
}

/// Commits an empty batch and checks that it was synced to the disk with `fdatasync`.
fn commit_synced(dir: &Path, db: &sled::Db, records: &mut RecordIndex) -> Result<Seal, OpenError> {
    let mut batch = Batch::default();
    records.seal_batch(&mut batch);
    let ineffective = |reason| OpenError::SyncIneffective { path: dir.into(), reason };
    let before = sync::count();
    let committed = commit_first(db, &batch);
    let after = sync::count();
    if after.failed != before.failed {
        return Err(ineffective("the operating system refuses fdatasync here"));
    }
    committed.map_err(|error| open_error(dir, error))?;
    if sync::OVERRIDDEN && after.calls == before.calls {
        return Err(ineffective("sled does not use this program's sync_file_range"));
    }
    Ok(batch.seal)
}

fn open_error(dir: &Path, error: SledOpenError) -> OpenError {
    match error {
        SledOpenError::Full(_) => {
            OpenError::Full { path: dir.into(), free: free_bytes(dir).unwrap_or(0), needed: 1 }
        }
        SledOpenError::Io(source) => io_error("open", &dir.join(DATABASE), source),
        SledOpenError::Unreadable(what) => damaged(dir, Damage::Unreadable(what)),
    }
}

pub(crate) fn damaged(dir: &Path, damage: Damage) -> OpenError {
    OpenError::Damaged { path: dir.into(), damage }
}

pub(crate) fn io_error(what: &'static str, path: &Path, source: io::Error) -> OpenError {
    OpenError::Io { what, path: PathBuf::from(path), source }
}
