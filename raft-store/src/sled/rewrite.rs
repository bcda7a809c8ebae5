//! Replaces a database that is mostly empty with a copy, to return its space.
//!
//! sled cleans one old page for each page that it rewrites, so under steady writes its file levels
//! off. But it only frees a segment after two later ones have been filled. The file therefore keeps
//! its size when the writes stop, and sled's background thread would not change that.
//!
//! Invariant: the database is only moved aside when the copy is verified and synced. After a crash
//! between the two renames, [`tidy`] makes the second one.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use crate::batch::Seal;
use crate::load::load;
use crate::sled::engine::{Database, open_sled};
use crate::sled::open::{DATABASE, NEW_DATABASE, sync_tree};

const OLD_DATABASE: &str = "log.old";

/// Copies a database whose last commit has this seal.
pub(super) fn copy(dir: &Path, db: &sled::Db, seal: Seal, cache_bytes: u64) -> io::Result<()> {
    tidy(dir)?;
    let path = dir.join(NEW_DATABASE);
    fs::create_dir(&path)?;
    let copy = open_sled(&path, cache_bytes).map_err(io::Error::other)?;
    for part in db.iter() {
        let (key, value) = part?;
        copy.insert(key, value)?;
    }
    copy.flush()?;
    if load(&Database::new(&copy)).map_err(io::Error::other)?.records.seal() != seal {
        return Err(io::Error::other("the copy differs from the last commit"));
    }
    drop(copy);
    sync_tree(&path)?;
    File::open(dir)?.sync_all()
}

/// Puts the copy in the place of the database, which must be closed.
pub(super) fn switch(dir: &Path) -> io::Result<()> {
    fs::rename(dir.join(DATABASE), dir.join(OLD_DATABASE))?;
    adopt_copy(dir)
}

/// Completes an interrupted switch, and removes a replaced database or an unfinished copy.
pub(super) fn tidy(dir: &Path) -> io::Result<()> {
    let exists = |name| dir.join(name).try_exists();
    if !exists(DATABASE)? && exists(OLD_DATABASE)? && exists(NEW_DATABASE)? {
        adopt_copy(dir)?;
    }
    for name in [OLD_DATABASE, NEW_DATABASE] {
        if exists(DATABASE)? && exists(name)? {
            // The process that renamed the directories may have been killed before it synced them.
            File::open(dir)?.sync_all()?;
            fs::remove_dir_all(dir.join(name))?;
        }
    }
    Ok(())
}

fn adopt_copy(dir: &Path) -> io::Result<()> {
    fs::rename(dir.join(NEW_DATABASE), dir.join(DATABASE))?;
    File::open(dir)?.sync_all()
}
