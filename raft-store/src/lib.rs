//! Stores openraft's logs, votes, committed indices and snapshot files of many groups in one sled
//! database.
//!
//! ```text
//!  GroupStore ─┐  enter            take            commit
//!  GroupStore ─┼────────► queue ────────► writer ─────────► engine: sled, or a simulated disk
//!  GroupStore ─┘           ▲               │ record index (pure): operations → batch
//!      ▲                   └── done ◄──────┘
//!      └──────── recent entries from memory, older ones from the engine
//! ```
//!
//! Invariants:
//!
//! - Nothing is acknowledged before its data are on the disk.
//! - One sync serves all waiting groups.
//! - A store that has lost acknowledged data is not opened.
//!
//! The crate does not know about channels, the network, or the meaning of entries.

pub mod batch;
pub mod engine;
mod error;
mod group;
mod health;
mod key;
mod load;
mod queue;
pub mod record;
pub mod record_index;
mod sled;
pub mod snapshot;
mod store;
pub mod sync;
mod writer;

pub use error::{Damage, OpenError, StoreError};
pub use group::{
    EntryRecord, GroupStore, LogIdRecord, MembersRecord, PayloadRecord, StoredTypes, VoteRecord,
};
pub use health::Health;
pub use key::{GroupId, KEY_BYTES, Key, Kind};
pub use queue::QueueLimits;
pub use store::{Figures, Store, StoreOptions};

/// Locks a mutex and ignores poisoning. Only for data that is never left inconsistent by a panic.
fn lock<T: ?Sized>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
