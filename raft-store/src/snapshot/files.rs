//! Stores snapshots as files in one directory. Their names have the form
//! `<group>-<number>.snapshot`. The file with the highest number is the latest.
//!
//! A file is written under a temporary name, synced and renamed. Then its directory is synced.
//! Unfinished files are removed when the directory is opened.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::key::GroupId;
use crate::sled::engine::free_bytes;
use crate::snapshot::frame::{BlockReader, BlockWriter, read_head, write_head};
use crate::snapshot::{Description, Snapshot};

const SUFFIX: &str = "snapshot";
const UNFINISHED: &str = "unfinished";
/// Number of written bytes between two checks of the free space.
const LOOK_EVERY: u64 = 1 << 20;

#[derive(Debug, Default)]
struct Directory {
    /// The number of each group's latest file.
    latest: BTreeMap<GroupId, u64>,
    /// The highest number that was used for a file.
    begun: u64,
}

/// A directory of snapshot files. Clones share its state.
#[derive(Clone, Debug)]
pub struct SnapshotFiles {
    path: Arc<Path>,
    reserve_bytes: u64,
    directory: Arc<Mutex<Directory>>,
}

impl SnapshotFiles {
    /// Opens or creates the directory. Writing a snapshot fails if the disk would have less than
    /// `reserve_bytes` of free space.
    ///
    /// # Errors
    ///
    /// When the operating system returns an error.
    pub fn open(path: &Path, reserve_bytes: u64) -> io::Result<Self> {
        std::fs::create_dir_all(path)?;
        let mut directory = Directory::default();
        for entry in std::fs::read_dir(path)? {
            let file = entry?.path();
            if file.extension().is_some_and(|extension| extension == UNFINISHED) {
                std::fs::remove_file(&file)?;
            } else if let Some((group, number)) = parse(&file) {
                directory.begun = directory.begun.max(number);
                let latest = directory.latest.entry(group).or_insert(number);
                if number != *latest {
                    let older = number.min(*latest);
                    *latest = number.max(*latest);
                    std::fs::remove_file(path.join(name(group, older, SUFFIX)))?;
                }
            }
        }
        Ok(Self { path: path.into(), reserve_bytes, directory: Arc::new(Mutex::new(directory)) })
    }

    /// Returns the path of a group's latest snapshot.
    #[must_use]
    pub fn latest_path(&self, group: GroupId) -> Option<PathBuf> {
        let number = *self.lock().latest.get(&group)?;
        Some(self.path.join(name(group, number, SUFFIX)))
    }

    fn lock(&self) -> MutexGuard<'_, Directory> {
        crate::lock(&self.directory)
    }
}

fn name(group: GroupId, number: u64, suffix: &str) -> String {
    format!("{group:016x}-{number:016x}.{suffix}")
}

fn parse(path: &Path) -> Option<(GroupId, u64)> {
    let (stem, suffix) = path.file_name()?.to_str()?.split_once('.')?;
    let (group, number) = stem.split_once('-').filter(|_| suffix == SUFFIX)?;
    Some((u64::from_str_radix(group, 16).ok()?, u64::from_str_radix(number, 16).ok()?))
}

impl SnapshotFiles {
    /// Starts a snapshot. If the writer is dropped before [`SnapshotFiles::finish`], nothing remains
    /// of it.
    ///
    /// # Errors
    ///
    /// When the operating system returns an error, for example `StorageFull`.
    pub fn begin(&self, description: Description) -> io::Result<FileWriter> {
        let number = {
            let mut directory = self.lock();
            directory.begun += 1;
            directory.begun
        };
        let path = self.path.join(name(description.group, number, UNFINISHED));
        let file = File::create_new(&path)?;
        let mut out = BufWriter::with_capacity(1 << 17, file);
        let unfinished = Unfinished(path);
        write_head(&mut out, &description)?;
        Ok(FileWriter {
            group: description.group,
            number,
            reserve_bytes: self.reserve_bytes,
            since_look: LOOK_EVERY,
            out: BlockWriter::new(out),
            unfinished,
        })
    }

    /// Finishes a snapshot. When the call returns, the snapshot is durable and the group's latest.
    /// Older snapshots are removed, but open readers can continue to read them.
    ///
    /// # Errors
    ///
    /// When the operating system returns an error. The snapshot does not exist then.
    pub fn finish(&self, writer: FileWriter) -> io::Result<()> {
        let FileWriter { group, number, out, unfinished, .. } = writer;
        let file = out.end()?.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.sync_all()?;
        let path = self.path.join(name(group, number, SUFFIX));
        let mut directory = self.lock();
        let before = directory.latest.get(&group).copied();
        if before.is_some_and(|before| before > number) {
            // A snapshot that was started later is already finished. It is newer, so this one is
            // discarded.
            return Ok(());
        }
        std::fs::rename(&unfinished.0, &path)?;
        File::open(&*self.path)?.sync_all()?;
        directory.latest.insert(group, number);
        drop(directory);
        if let Some(before) = before {
            std::fs::remove_file(self.path.join(name(group, before, SUFFIX)))?;
        }
        Ok(())
    }

    /// Opens a group's latest snapshot.
    ///
    /// # Errors
    ///
    /// When the operating system returns an error, or with `InvalidData` if the snapshot is
    /// damaged.
    pub fn latest(&self, group: GroupId) -> io::Result<Option<Snapshot>> {
        // Keep the lock, so that the file is not removed before it is opened.
        let directory = self.lock();
        let Some(number) = directory.latest.get(&group) else {
            return Ok(None);
        };
        let file = File::open(self.path.join(name(group, *number, SUFFIX)))?;
        drop(directory);
        let end = file.metadata()?.len();
        let mut from = BufReader::with_capacity(1 << 17, file);
        let description = read_head(&mut from)?;
        if description.group != group {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "the snapshot file of group {group} contains a snapshot of group {}",
                    description.group
                ),
            ));
        }
        let body = BlockReader::new(from, end)?;
        Ok(Some(Snapshot {
            covers: description.covers,
            meta: description.meta,
            length: body.length(),
            body,
        }))
    }
}

/// A temporary file, which is deleted when this value is dropped.
#[derive(Debug)]
struct Unfinished(PathBuf);

impl Drop for Unfinished {
    fn drop(&mut self) {
        // After a rename the file no longer exists under this name. If the removal fails, the next
        // opening of the directory removes the file.
        std::fs::remove_file(&self.0).ok();
    }
}

/// Writes a snapshot to a file. See [`SnapshotFiles::finish`].
pub struct FileWriter {
    group: GroupId,
    number: u64,
    reserve_bytes: u64,
    since_look: u64,
    out: BlockWriter<BufWriter<File>>,
    unfinished: Unfinished,
}

impl Write for FileWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.since_look >= LOOK_EVERY {
            // The log needs the free space more urgently, because the store cannot acknowledge
            // anything without it.
            let free = free_bytes(self.unfinished.0.parent().unwrap_or(Path::new(".")))?;
            if free < self.reserve_bytes + LOOK_EVERY {
                return Err(io::Error::new(
                    io::ErrorKind::StorageFull,
                    format!("{free} bytes are free, which is too little for a snapshot"),
                ));
            }
            self.since_look = 0;
        }
        let written = self.out.write(bytes)?;
        self.since_look += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Reads the body of a snapshot file.
pub type FileReader = BlockReader<BufReader<File>>;
