//! Tests a disk that cannot sync. The store must acknowledge nothing and report that it has failed.
//!
//! The test program replaces `fdatasync` with a function that can be made to fail.

use std::assert_matches;
use std::io;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use espalier_raft_store::{Health, OpenError, Store, StoreError};
use libtest_mimic::Trial;
use openraft::storage::RaftLogStorage;

use crate::common::{append, append_later, entry, options, read, vote};

pub(crate) const CHILD: &str = "--fail-to-sync";

static REFUSE: AtomicBool = AtomicBool::new(false);

#[allow(unsafe_code, reason = "stands in for the C library's function of this name")]
#[unsafe(no_mangle)]
extern "C" fn fdatasync(file: libc::c_int) -> libc::c_int {
    // SAFETY: `errno` belongs to the current thread, and the system call accepts any integer.
    unsafe {
        if REFUSE.load(Ordering::SeqCst) {
            *libc::__errno_location() = libc::EIO;
            return -1;
        }
        if libc::syscall(libc::SYS_fdatasync, file) < 0 { -1 } else { 0 }
    }
}

/// The test runs in a child process, because the switch affects a whole process.
pub(crate) fn trials() -> Vec<Trial> {
    vec![Trial::test("a_failed_sync_ends_the_store_and_acknowledges_nothing", || {
        let status = Command::new(std::env::current_exe()?).arg(CHILD).status()?;
        if status.success() { Ok(()) } else { Err(format!("the child failed: {status}").into()) }
    })]
}

pub(crate) async fn fail_to_sync() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = Store::open(dir.path(), &options()).expect("opened");
    let mut log = store.group(1).await.expect("a group");
    append(&mut log, vec![entry(1, 0, vec![1])]).await.expect("acknowledged");

    REFUSE.store(true, Ordering::SeqCst);
    let refused = append(&mut log, vec![entry(1, 1, vec![2])]).await;
    assert!(refused.is_err(), "an append was acknowledged without a sync");
    assert_matches!(store.health(), Health::Failed(_), "{:?}", store.health());

    // The store must stay failed. A later successful sync does not show whether the data of the
    // failed one were written.
    REFUSE.store(false, Ordering::SeqCst);
    let later = log.save_vote(&vote(2)).await.expect_err("the store has failed");
    let source = io::Error::into_inner(later).expect("has a source");
    assert_matches!(source.downcast_ref(), Some(StoreError::Failed(_)), "{source}");
    assert!(append_later(&mut log, vec![entry(1, 2, vec![3])]).await.is_err());
    drop(store);

    REFUSE.store(true, Ordering::SeqCst);
    let elsewhere = tempfile::tempdir().expect("a directory");
    for path in [dir.path(), elsewhere.path()] {
        let error = Store::open(path, &options()).expect_err("syncs are refused");
        assert_matches!(error, OpenError::SyncIneffective { .. });
    }
    REFUSE.store(false, Ordering::SeqCst);

    let store = Store::open(dir.path(), &options()).expect("opened");
    let mut log = store.group(1).await.expect("a group");
    let found = read(&mut log, 0..10).await;
    assert_eq!(found.first(), Some(&entry(1, 0, vec![1])), "acknowledged data are kept");
}
