//! The interface between the store and its storage engine. sled is the default engine.
//!
//! An engine stores keys and values and commits batches. It does not know about groups or Raft. The
//! writer makes one call at a time, while readers read concurrently.

use std::future::Future;
use std::sync::Arc;

use crate::batch::Batch;
use crate::key::Key;
use crate::record::RecordError;

/// The reason why a batch was not committed.
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// The disk is full. No part of the batch was written, and the same batch can be committed
    /// later.
    #[error("the disk is full: {0}")]
    Full(String),
    /// The engine cannot continue. It is unknown whether the batch was written until the store is
    /// opened again.
    #[error("{0}")]
    Failed(String),
}

/// A durable store of keys and values.
pub trait Engine: Send + 'static {
    /// Commits a batch atomically. When the call returns, the data are on the disk.
    ///
    /// # Errors
    ///
    /// When the batch must not be acknowledged. [`CommitError`] says whether it can be committed
    /// later.
    fn commit(&mut self, batch: &Batch) -> impl Future<Output = Result<(), CommitError>> + Send;

    /// Returns the space of deleted records, if that is worthwhile. `live_bytes` is the size of the
    /// remaining ones.
    ///
    /// # Errors
    ///
    /// When the engine cannot continue. Committed data are kept.
    fn shrink(&mut self, _live_bytes: u64) -> Result<(), CommitError> {
        Ok(())
    }

    /// Waits for a short time before a commit is repeated after a full disk.
    fn pause(&mut self) -> impl Future<Output = ()> + Send;

    /// Returns a reader for the committed data.
    fn reader(&self) -> Arc<dyn Reader>;

    /// Shuts the engine down. Committed data are kept.
    fn close(&mut self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// Reads committed data. A reader may see a batch shortly before its commit returns.
pub trait Reader: Send + Sync + 'static {
    /// Calls `visit` for all stored parts between `from` and `to`, inclusive, in key order, until
    /// `visit` returns `false`.
    ///
    /// # Errors
    ///
    /// When the engine cannot read the data, or finds an invalid key.
    fn visit(
        &self,
        from: Key,
        to: Key,
        visit: &mut dyn FnMut(Key, &[u8]) -> bool,
    ) -> Result<(), ReadError>;

    /// Returns the key of the last stored part between `from` and `to`, inclusive.
    ///
    /// # Errors
    ///
    /// When the engine cannot read the data, or finds an invalid key.
    fn last(&self, from: Key, to: Key) -> Result<Option<Key>, ReadError>;
}

/// The reason why the stored data cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The engine returned an error.
    #[error("the database cannot be read: {0}")]
    Engine(String),
    /// The database contains a key that does not belong to this store.
    #[error("the database contains a key that does not belong to this store: {0:02x?}")]
    Key(Vec<u8>),
    /// A record is invalid.
    #[error("{0} {1}")]
    Record(Key, RecordError),
}
