//! File operations whose errors name the file. Those that write create missing directories.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::cargo::workspace;

/// Reads a text file. A relative path begins at the repository's root.
pub(crate) fn read(path: impl AsRef<Path>) -> Result<String> {
    let path = workspace().join(path);
    fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
}

pub(crate) fn read_json(path: &Path) -> Result<serde_json::Value> {
    serde_json::from_str(&read(path)?).with_context(|| format!("parse {}", path.display()))
}

pub(crate) fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    path.parent().map_or(Ok(()), create)?;
    fs::write(path, content).with_context(|| format!("write {}", path.display()))
}

/// Copies a file, or a directory with everything in it.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<()> {
    if from.is_dir() {
        return list(from)?.iter().try_for_each(|name| copy(&from.join(name), &to.join(name)));
    }
    to.parent().map_or(Ok(()), create)?;
    fs::copy(from, to).with_context(|| format!("copy {} to {}", from.display(), to.display()))?;
    Ok(())
}

/// Returns the sorted names in a directory.
pub(crate) fn list(directory: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| format!("list {}", directory.display()))? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

pub(crate) fn create(directory: &Path) -> Result<()> {
    fs::create_dir_all(directory).with_context(|| format!("create {}", directory.display()))
}

pub(crate) fn create_empty(directory: &Path) -> Result<()> {
    remove(directory)?;
    create(directory)
}

/// Removes a directory with everything in it, if it exists.
pub(crate) fn remove(directory: &Path) -> Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory).with_context(|| format!("remove {}", directory.display()))?;
    }
    Ok(())
}
