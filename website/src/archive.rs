//! The recordings on disk, each in a folder with its segments and an index.
//!
//! Invariant: an index lists only segments that are on disk, and is replaced at once. After a crash,
//! nothing needs repair.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::recording::INFIX;
use crate::{Folder, Recording, Website, mp4};

/// The name of the archive's folder in the node's data directory.
pub const RECORDINGS: &str = "recordings";
const INDEX: &str = "index.toml";
/// Each recording has a channel, so their number is limited too.
const MAX_RECORDINGS: usize = 1_000;
/// What stays free on the disk, because the node cannot work without it.
const RESERVE_BYTES: u64 = 1_000_000_000;

/// All recordings of a website. Only one task at a time may change a recording.
#[derive(Debug, Default)]
pub struct Archive {
    path: PathBuf,
    recordings: Mutex<BTreeMap<String, Arc<Recording>>>,
}

impl Archive {
    /// Reads the indexes, and calls `damaged` for each folder that it has to leave out.
    pub fn open(path: PathBuf, mut damaged: impl FnMut(&str, io::Error)) -> Self {
        let archive = Self { path, recordings: Mutex::default() };
        for id in archive.folder_names().unwrap_or_default() {
            match archive.read_index(&id) {
                Ok(recording) => archive.list(recording),
                // A crash has interrupted its first segment, or its deletion.
                Err(error) if error.kind() == io::ErrorKind::NotFound => drop(archive.delete(&id)),
                Err(error) => damaged(&id, error),
            }
        }
        archive
    }

    /// Reads the indexes and changes nothing, so a node may be recording meanwhile.
    ///
    /// # Errors
    /// The folder or an index cannot be read.
    pub fn inspect(path: PathBuf) -> io::Result<Self> {
        let archive = Self { path, recordings: Mutex::default() };
        for id in archive.folder_names()? {
            match archive.read_index(&id) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                read => archive.list(read?),
            }
        }
        Ok(archive)
    }

    /// Finds a recording by its id.
    pub fn get(&self, id: &str) -> Option<Arc<Recording>> {
        self.lock().get(id).cloned()
    }

    /// Returns the recordings in the order of their deletion: oldest first, and running ones last.
    pub fn all(&self) -> Vec<Arc<Recording>> {
        let mut all = Vec::from_iter(self.lock().values().cloned());
        all.sort_by_key(|it| (!it.has_ended, it.started_ms));
        all
    }

    /// Returns a stream's running recording, or else its last one.
    pub fn newest(&self, stream: &str) -> Option<Arc<Recording>> {
        let all = self.lock();
        let own = all.values().filter(|it| it.stream == stream);
        own.max_by_key(|it| (!it.has_ended, it.started_ms)).cloned()
    }

    /// Returns the recordings that have to go so that the others fit into a limit.
    pub fn beyond(&self, limit_bytes: u64) -> Vec<Arc<Recording>> {
        oldest_beyond(self.all(), limit_bytes)
    }

    /// Returns the recordings that a website does not keep: those of removed streams, and the oldest of
    /// the others beyond its limit. A later stream of the same name would show the former without their
    /// password.
    pub fn unwanted(&self, website: &Website) -> Vec<Arc<Recording>> {
        let is_orphan = |recording: &Arc<Recording>| website.stream(&recording.stream).is_none();
        let (mut unwanted, others): (Vec<_>, _) = self.all().into_iter().partition(is_orphan);
        unwanted.extend(oldest_beyond(others, website.recording_limit_bytes()));
        unwanted
    }

    /// Returns how much more the disk can take, if that is known.
    pub fn free_bytes(&self) -> Option<u64> {
        let disk = self.path.ancestors().find_map(|it| nix::sys::statvfs::statvfs(it).ok())?;
        Some((disk.blocks_available() * disk.fragment_size()).saturating_sub(RESERVE_BYTES))
    }

    /// Returns a recording's folder.
    pub fn folder(&self, id: &str) -> Folder {
        Folder(self.path.join(id))
    }

    /// Writes new media files by their names, and then the index that lists them.
    ///
    /// # Errors
    /// The disk is nearly full, or a file cannot be written.
    pub fn store(&self, recording: Recording, files: &[(String, Vec<u8>)]) -> io::Result<()> {
        if !files.is_empty() && self.free_bytes() == Some(0) {
            return Err(io::Error::other("less than 1 GB of the disk is free"));
        }
        let folder = self.folder(&recording.id);
        fs::create_dir_all(&folder.0)?;
        files.iter().try_for_each(|(name, bytes)| folder.write(name, bytes))?;
        File::open(&folder.0)?.sync_all()?;
        folder.write(INDEX, toml::to_string(&recording).map_err(io::Error::other)?.as_bytes())?;
        self.list(recording);
        File::open(&folder.0)?.sync_all()
    }

    /// Deletes a recording.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn delete(&self, id: &str) -> io::Result<()> {
        let Folder(folder) = self.folder(id);
        drop(fs::remove_file(folder.join(INDEX)));
        if folder.exists() {
            fs::remove_dir_all(folder)?;
        }
        self.lock().remove(id);
        Ok(())
    }

    /// Returns a piece of a recording as a single file: its header for `None`, or else a segment.
    ///
    /// # Errors
    /// A file is missing or damaged.
    pub fn download(&self, recording: &Recording, segment: Option<usize>) -> io::Result<Vec<u8>> {
        let Folder(folder) = self.folder(&recording.id);
        let read = |track, piece| fs::read(folder.join(recording.file(track, piece)));
        if !recording.is_mp4 {
            // The first track is the better rendition, and includes the audio.
            return segment.map_or(Ok(Vec::new()), |_| read(0, segment));
        }
        let tracks = |piece| -> io::Result<_> {
            (0..recording.durations_ms.len()).map(|track| read(track, piece)).collect()
        };
        let joined = match (segment, tracks(segment)?) {
            (None, inits) => mp4::header(inits),
            (Some(_), segments) => mp4::start(tracks(None)?, tracks(Some(0))?)
                .and_then(|start| mp4::fragments(segments, &start)),
        };
        joined.ok_or_else(|| io::Error::other("a segment is damaged"))
    }

    fn folder_names(&self) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?.flatten(),
        };
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        Ok(names.filter(|name| name.contains(INFIX)).collect())
    }

    fn read_index(&self, id: &str) -> io::Result<Recording> {
        let index = self.folder(id).read(INDEX)?;
        let recording = toml::from_slice(&index).map_err(io::Error::other)?;
        Ok(Recording { id: id.to_owned(), ..recording })
    }

    fn list(&self, recording: Recording) {
        self.lock().insert(recording.id.clone(), Arc::new(recording));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Recording>>> {
        self.recordings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keeps only the recordings that have to go. They are given in the order of their deletion.
fn oldest_beyond(mut recordings: Vec<Arc<Recording>>, limit_bytes: u64) -> Vec<Arc<Recording>> {
    let mut bytes = 0;
    let fits = |recording: &&Arc<Recording>| {
        bytes += recording.bytes;
        bytes <= limit_bytes
    };
    let kept = recordings.iter().rev().take(MAX_RECORDINGS).take_while(fits).count();
    recordings.truncate(recordings.len() - kept);
    recordings
}

#[cfg(test)]
mod tests;
