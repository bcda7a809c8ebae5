//! Writes keys and certificates. Existing files are never overwritten.

use std::fs::{DirBuilder, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use espalier_process::{Failure, OrFail as _};

/// Creates a directory that only its owner can access, unless it exists.
pub(crate) fn directory(path: &Path) -> Result<(), Failure> {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.or_fail(format!("cannot create {}", path.display()))
}

/// Writes a file that only its owner can read. Returns its path as text.
pub(crate) fn write_secret(directory: &Path, name: &str, text: &str) -> Result<String, Failure> {
    write(directory, name, text, 0o600)
}

/// Writes a file that everyone can read. Returns its path as text.
pub(crate) fn write_public(directory: &Path, name: &str, text: &str) -> Result<String, Failure> {
    write(directory, name, text, 0o644)
}

fn write(directory: &Path, name: &str, text: &str, mode: u32) -> Result<String, Failure> {
    let path = directory.join(name);
    let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&path);
    let mut file = file.map_err(|error| {
        if error.kind() == ErrorKind::AlreadyExists {
            exists(&path)
        } else {
            Failure::failed(format!("cannot write {}", path.display())).caused_by(&error)
        }
    })?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.map_err(|error| {
        // An incomplete file would look like a valid one, and prevent another attempt.
        let removed = std::fs::remove_file(&path);
        let failure = Failure::failed(format!("cannot write {}", path.display())).caused_by(&error);
        match removed {
            Ok(()) => failure,
            Err(_) => failure.next("delete this incomplete file before you try again"),
        }
    })?;
    Ok(path.display().to_string())
}

/// Checks that none of these files exists, so that a command writes all of them or none.
pub(crate) fn check_absent<'a>(
    directory: &Path,
    names: impl IntoIterator<Item = &'a str>,
) -> Result<(), Failure> {
    let mut paths = names.into_iter().map(|name| directory.join(name));
    match paths.find(|path| path.exists()) {
        Some(path) => Err(exists(&path)),
        None => Ok(()),
    }
}

fn exists(path: &Path) -> Failure {
    Failure::failed(format!("cannot write {}", path.display()))
        .because("it already exists, and nodes may depend on it")
        .next("name another directory, or move the existing file away if nothing uses it")
}
