//! Fills the disk of a store. While there is no free space, the store must acknowledge nothing and
//! report the reason. It must continue automatically when there is free space, and must not lose
//! acknowledged data.
//!
//! The tests use a small tmpfs in its own mount namespace. They need the program `unshare`, and
//! either root or user namespaces.

use std::assert_matches;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use espalier_raft_store::snapshot::Description;
use espalier_raft_store::{Health, OpenError, Store, StoreOptions};
use libtest_mimic::{Failed, Trial};
use openraft::storage::RaftLogStorage;

use crate::common::reporting_writer::{Expected, payload};
use crate::common::{GroupStore, append, append_later, entry, options, vote};

pub(crate) const CHILD: &str = "--on-a-small-disk";
const MIB: u64 = 1 << 20;
const DISK: u64 = 64 * MIB;
const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        Trial::test("free_space_is_checked_before_a_write", || on_a_small_disk(4 * MIB)),
        Trial::test("no_data_are_lost_if_sled_runs_out_of_space", || on_a_small_disk(0)),
    ]
}

/// Runs this program again on a new tmpfs.
fn on_a_small_disk(reserve: u64) -> Result<(), Failed> {
    let dir = tempfile::tempdir()?;
    let script = format!(
        "mount -t tmpfs -o size={DISK} tmpfs \"$1\" && exec \"$0\" {CHILD} \"$1\" {reserve}"
    );
    let mut unshare = Command::new("unshare");
    if !nix::unistd::geteuid().is_root() {
        unshare.arg("--map-root-user");
    }
    let status = unshare
        .args(["--mount", "sh", "-c", &script])
        .arg(std::env::current_exe()?)
        .arg(dir.path())
        .status()
        .map_err(|error| format!("this test needs the program unshare: {error}"))?;
    if status.success() {
        return Ok(());
    }
    Err(format!(
        "the test on a small disk failed ({status}); if it could not mount a tmpfs, it needs root or user namespaces"
    )
    .into())
}

/// Fills the disk until only `leave` bytes are free. Returns the path of the file that uses the
/// space.
fn fill_disk(dir: &Path, leave: u64) -> PathBuf {
    let path = dir.join("filler");
    let free = || {
        let figures = nix::sys::statvfs::statvfs(dir).expect("a disk");
        figures.blocks_available() * figures.fragment_size()
    };
    let mut file = fs::File::create(&path).expect("made");
    while free() > leave {
        let piece = (free() - leave).min(MIB);
        file.write_all(&vec![1; usize::try_from(piece).expect("small")]).expect("written");
    }
    path
}

async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(DEADLINE, future).await {
        Ok(value) => value,
        Err(_) => panic!("{what} did not happen in {DEADLINE:?}"),
    }
}

/// Appends entries to a group without end, and records what was acknowledged.
async fn write_on(mut log: GroupStore, group: u64, expected: Arc<Mutex<Expected>>) {
    let mut next = 0;
    loop {
        let entries = (next..next + 20).map(|index| entry(1, index, payload(group, 1, index)));
        append(&mut log, entries.collect()).await.expect("acknowledged later");
        expected.lock().expect("unharmed").record(&format!("have {group} 1 {next} 20"));
        next += 20;
    }
}

pub(crate) async fn fill_and_free_disk(dir: &Path, reserve: u64) {
    let home = dir.join("store");
    let options = StoreOptions { reserve_bytes: reserve, ..options() };
    let store = Store::open(&home, &options).expect("opened");
    let filler = fill_disk(dir, 10 * MIB);
    let expected = Arc::new(Mutex::new(Expected::default()));
    let mut writers = Vec::new();
    for group in 1..=3 {
        let mut log = store.group(group).await.expect("a group");
        log.save_vote(&vote(1)).await.expect("saved");
        expected.lock().expect("unharmed").record(&format!("vote {group} 1"));
        writers.push(tokio::spawn(write_on(log, group, Arc::clone(&expected))));
    }

    let health = in_time("a full disk", store.health_changed(Health::Normal)).await;
    assert_matches!(&health, Health::Full(what) if !what.is_empty());
    let commits = store.figures().commits;
    // Opening a group waits until all earlier operations are on the disk. The timeout is long
    // enough for several attempts of the writer.
    let mut late = Box::pin(store.group(4));
    let waited = tokio::time::timeout(Duration::from_millis(500), &mut late).await;
    assert!(waited.is_err(), "nothing is acknowledged on a full disk");
    assert_eq!(store.figures().commits, commits, "nothing is committed on a full disk");
    assert_matches!(store.health(), Health::Full(_));
    if reserve > 0 {
        refuses_a_snapshot(&store);
    }

    fs::remove_file(&filler).expect("removed");
    in_time("room", well(&store)).await;
    let mut log = in_time("the late group", late).await.expect("a group");
    let acknowledged = append_later(&mut log, vec![entry(1, 0, payload(4, 1, 0))]).await;
    in_time("an append", acknowledged.expect("entered")).await.expect("acknowledged");
    expected.lock().expect("unharmed").record("have 4 1 0 1");

    for writer in writers {
        writer.abort();
        let ended = writer.await.expect_err("the writer never ends by itself");
        assert!(ended.is_cancelled(), "a writer panicked: {ended}");
    }
    store.close();
    drop(store);
    let expected = std::mem::take(&mut *expected.lock().expect("unharmed"));
    assert!(expected.acknowledged > 1000, "only {} entries fitted", expected.acknowledged);
    expected.check(&home).await.expect("nothing is lost");
    opening_says_that_it_is_full(dir, &home);
}

/// Waits until the store works normally again. While the disk is full, the text in the health may
/// change.
async fn well(store: &Store) {
    let mut health = store.health();
    while health != Health::Normal {
        assert_matches!(health, Health::Full(_));
        health = store.health_changed(health).await;
    }
}

fn refuses_a_snapshot(store: &Store) {
    let files = store.snapshots().expect("files");
    let description = Description { group: 1, covers: 1, meta: Vec::new() };
    let written = files.begin(description).and_then(|mut writer| writer.write_all(&[1]));
    assert_eq!(written.expect_err("no room").kind(), std::io::ErrorKind::StorageFull);
}

fn opening_says_that_it_is_full(dir: &Path, home: &Path) {
    let filler = fill_disk(dir, MIB);
    let options = StoreOptions { reserve_bytes: 4 * MIB, ..options() };
    let error = Store::open(home, &options).expect_err("no room");
    assert_matches!(error, OpenError::Full { .. });
    fs::remove_file(filler).expect("removed");
    Store::open(home, &options).expect("opened when there is room").close();
}
