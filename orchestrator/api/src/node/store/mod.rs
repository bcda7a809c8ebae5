//! The node's own few small files. The node's part in the cluster has its own storage.
//!
//! Each file is written under a temporary name, synced and renamed, and then its directory is
//! synced. After a power failure, the file therefore has either the old or the new content. A file
//! that cannot be used is reported with instructions, and never replaced.
//!
//! The functions here block on the disk and cache nothing. Async code calls them through
//! [`on_disk`].

mod data_dir;
mod file;

pub(crate) use data_dir::DataDir;
pub use file::StoreError;

/// Runs a blocking store call on a thread for blocking work.
///
/// # Errors
/// Returns the call's own error, or [`StoreError::Interrupted`] when the runtime is shutting down.
pub(crate) async fn on_disk<T: Send + 'static>(
    call: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    tokio::task::spawn_blocking(call).await.unwrap_or(Err(StoreError::Interrupted))
}
