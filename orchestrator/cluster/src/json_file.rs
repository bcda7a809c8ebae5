//! Reads and writes the small files beside a node's data.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A file cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[error("cannot use {path}")]
pub struct FileError {
    path: PathBuf,
    #[source]
    source: io::Error,
}

impl FileError {
    pub(crate) fn of(path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        Self { path, source }
    }
}

/// Reads a file; `None` if it does not exist.
pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, FileError> {
    let found = match fs::read(path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => Err(error),
    };
    found.map(Some).map_err(|error| FileError::of(path, error))
}

/// Replaces a file as a whole. When this returns, it survives a power failure.
pub(crate) fn write(path: &Path, content: &impl Serialize) -> Result<(), FileError> {
    let written = || {
        let unfinished = path.with_added_extension("unfinished");
        let mut file = File::create(&unfinished)?;
        file.write_all(&serde_json::to_vec_pretty(content).map_err(io::Error::other)?)?;
        file.sync_all()?;
        fs::rename(&unfinished, path)?;
        File::open(path.parent().unwrap_or(path))?.sync_all()
    };
    written().map_err(|error| FileError::of(path, error))
}
