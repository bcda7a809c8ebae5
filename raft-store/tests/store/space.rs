//! The space of purged entries is returned, and an interrupted attempt loses nothing.

use std::fs;
use std::path::Path;

use espalier_raft_store::{Store, StoreOptions};
use openraft::storage::RaftLogStorage as _;

use crate::common::{GroupStore, append, entry, log_id, options, read};

const LIMIT: u64 = 2 << 20;

async fn open(dir: &Path) -> (Store, GroupStore) {
    let options = StoreOptions { shrink_above_bytes: LIMIT, ..options() };
    let store = Store::open(dir, &options).expect("opened");
    let log = store.group(1).await.expect("a group");
    (store, log)
}

#[tokio::test]
async fn a_purge_returns_the_space_without_further_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let size = || fs::metadata(dir.path().join("log/db")).expect("a database").len();
    let (store, mut log) = open(dir.path()).await;
    let entries = (0..250).map(|index| entry(1, index, vec![7; 7_000]));
    append(&mut log, entries.collect()).await.expect("written");
    assert!(size() > LIMIT);
    log.purge(log_id(1, 247)).await.expect("entered");
    drop((log, store));
    assert!(size() <= LIMIT / 2, "{} bytes", size());
    assert!(!dir.path().join("log.old").exists());
    let (_store, mut log) = open(dir.path()).await;
    assert_eq!(read(&mut log, 0..250).await.len(), 2);
}

#[tokio::test]
async fn a_store_opens_after_a_crash_at_any_step_of_the_switch() {
    for (complete, other) in [("log", "log.new"), ("log.new", "log.old"), ("log", "log.old")] {
        let dir = tempfile::tempdir().expect("a directory");
        let (store, mut log) = open(dir.path()).await;
        append(&mut log, vec![entry(1, 0, vec![7])]).await.expect("written");
        drop((log, store));
        fs::rename(dir.path().join("log"), dir.path().join(complete)).expect("renamed");
        fs::create_dir(dir.path().join(other)).expect("made");
        let (_store, mut log) = open(dir.path()).await;
        assert_eq!(read(&mut log, 0..1).await.len(), 1, "{complete} beside {other}");
        assert!(!dir.path().join(other).exists());
    }
}
