//! Makes sure that sled's flush reaches the disk.
//!
//! On Linux, sled 0.34 ends each write with `sync_file_range`. That call only starts to write pages
//! back. According to its man page, it neither flushes the device's cache nor writes the file's
//! metadata. In simulated power cuts, acknowledged entries were lost.
//!
//! This module replaces the symbol `sync_file_range` for the whole program with a function that
//! calls `fdatasync`. It also counts the calls, so that a store can check at its start that sled
//! uses the replacement.
//!
//! Invariant: a flush of sled only succeeds after `fdatasync` has succeeded.
//!
//! The module does not sync on its own, and does not know about stores.

use std::sync::atomic::{AtomicU64, Ordering};

/// Whether this program contains the override. On other systems than Linux, sled itself calls
/// `fsync`.
pub(crate) const OVERRIDDEN: bool = cfg!(target_os = "linux");

/// Number of syncs through the override since the program started.
static SYNCS: AtomicU64 = AtomicU64::new(0);
/// Number of these syncs that failed.
static FAILED: AtomicU64 = AtomicU64::new(0);

/// The number of syncs through the override.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncCount {
    /// Number of calls, including failed ones.
    pub calls: u64,
    /// Number of failed calls.
    pub failed: u64,
}

/// Returns the counts since the program started.
///
/// The function refers to the override, so that the linker includes the override with it.
#[must_use]
pub fn count() -> SyncCount {
    #[cfg(target_os = "linux")]
    std::hint::black_box(
        imp::sync_file_range
            as extern "C" fn(
                libc::c_int,
                libc::off64_t,
                libc::off64_t,
                libc::c_uint,
            ) -> libc::c_int,
    );
    SyncCount { calls: SYNCS.load(Ordering::SeqCst), failed: FAILED.load(Ordering::SeqCst) }
}

#[cfg(target_os = "linux")]
mod imp {
    use super::{FAILED, Ordering, SYNCS};

    /// Replaces the C library's function of the same name in the whole program.
    #[allow(
        unsafe_code,
        reason = "sled calls this symbol and offers no hook; the signature is the C library's, and the \
                  body only passes the caller's descriptor on to fdatasync"
    )]
    #[unsafe(no_mangle)]
    pub(super) extern "C" fn sync_file_range(
        file: libc::c_int,
        _offset: libc::off64_t,
        _length: libc::off64_t,
        _flags: libc::c_uint,
    ) -> libc::c_int {
        // SAFETY: `fdatasync` accepts any integer, and returns EBADF if it is not an open file.
        let answer = unsafe { libc::fdatasync(file) };
        SYNCS.fetch_add(1, Ordering::SeqCst);
        if answer != 0 {
            FAILED.fetch_add(1, Ordering::SeqCst);
        }
        answer
    }
}
