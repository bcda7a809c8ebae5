//! Collects the documents that belong into every package: the manual, sample configurations, and
//! the licences.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::bill::Components;
use super::{copy, create, licences, write};
use crate::cargo::workspace;

/// The files and directories, as in the workspace, so that their links to each other work. Debian's
/// scripts and the chart are left out: both are in packages of their own.
const MANUAL: [&str; 15] = [
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "README.md",
    "SECURITY.md",
    "cli/picture/demo.svg",
    "deploy/cluster",
    "deploy/compose.yaml",
    "deploy/espalier-orchestrator.service",
    "deploy/monitoring",
    "deploy/node.toml",
    "deploy/prometheus.yml",
    "deploy/proxies",
    "docs",
    "examples",
    "proto/WIRE.md",
];

/// Espalier's own licences.
const OWN: [&str; 2] = ["LICENSE-MIT", "LICENSE-APACHE"];

/// Writes all documents to a directory.
///
/// # Errors
///
/// When a file cannot be copied, or the licences of a component cannot be found.
pub(super) fn collect(components: &Components, to: &Path) -> Result<()> {
    for path in MANUAL {
        copy_all(&workspace().join(path), &to.join(path))?;
    }
    own_licences(to)?;
    write(&to.join(licences::FILE), &licences::texts(components)?)
}

/// Writes Espalier's own licences to a directory.
fn own_licences(to: &Path) -> Result<()> {
    OWN.iter().try_for_each(|file| copy(&workspace().join(file), &to.join(file)))
}

/// Copies only the licences of collected documents.
pub(super) fn copy_licences(documents: &Path, to: &Path) -> Result<()> {
    create(to)?;
    let files = OWN.into_iter().chain([licences::FILE]);
    files.into_iter().try_for_each(|file| copy(&documents.join(file), &to.join(file)))
}

/// Copies a file, or a directory with everything in it.
pub(crate) fn copy_all(from: &Path, to: &Path) -> Result<()> {
    if !from.is_dir() {
        to.parent().map_or(Ok(()), create)?;
        return copy(from, to);
    }
    for entry in fs::read_dir(from).with_context(|| format!("list {}", from.display()))? {
        let entry = entry?;
        copy_all(&entry.path(), &to.join(entry.file_name()))?;
    }
    Ok(())
}
