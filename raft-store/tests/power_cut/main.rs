//! Simulates power cuts while the store is writing, and checks that no acknowledged data are lost.
//!
//! The test records one run of the store at the level of the C library's functions. It then
//! simulates power cuts at many points of this run. Each time, it makes another random choice of
//! the unsynced data that survive.
//!
//! The same test with a disk that ignores syncs must lose data. Otherwise the test would prove
//! nothing.

#[path = "../common/mod.rs"]
mod common;
mod disk;
mod recorder;

use std::path::Path;

use common::options;
use common::reporting_writer::{Expected, GROUPS, write_group};
use disk::Disk;
use espalier_raft_store::{Store, StoreOptions};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use recorder::Event;

const CUTS: u64 = 400;
const UNSYNCED_CUTS: u64 = 40;

/// Runs the store three times in the same directory, and returns the recorded events.
fn record(root: &Path) -> Vec<Event> {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    recorder::start(root);
    for term in 1..=3 {
        runtime.block_on(async {
            // In the last run, every deletion replaces the database with a copy.
            let shrink_above_bytes = if term == 3 { 0 } else { u64::MAX };
            let store = Store::open(root, &StoreOptions { shrink_above_bytes, ..options() })
                .expect("opened");
            recorder::note("open");
            let mut tasks = Vec::new();
            for group in 1..=GROUPS {
                let handle = store.group(group).await.expect("a group");
                tasks.push(tokio::spawn(write_group(handle, group, term, 12, recorder::note)));
            }
            for task in tasks {
                task.await.expect("written");
            }
            store.close();
        });
    }
    recorder::stop()
}

/// Simulates a power cut after a random number of events, and checks the remaining data.
fn cut(
    events: &[Event],
    ignores_sync: Option<fn(&Path) -> bool>,
    seed: u64,
    root: &Path,
) -> Result<usize, String> {
    let mut random = SmallRng::seed_from_u64(seed);
    let moment = random.random_range(0..=events.len());
    let mut disk = Disk::new(ignores_sync);
    let mut expected = Expected::default();
    for event in &events[..moment] {
        if let Some(line) = disk.play(event) {
            expected.record(line);
        }
    }
    let image = tempfile::tempdir().map_err(|error| error.to_string())?;
    disk.cut(&mut random, root, image.path());
    let runtime =
        tokio::runtime::Builder::new_current_thread().build().map_err(|error| error.to_string())?;
    runtime
        .block_on(expected.check(image.path()))
        .map_err(|error| format!("power cut {seed}, after event {moment}: {error}"))?;
    Ok(expected.acknowledged)
}

// This is a single test because the recorder affects the whole process.
#[test]
fn a_power_cut_loses_no_acknowledged_data() {
    let root = tempfile::tempdir().expect("a directory");
    let events = record(root.path());
    let syncs = events.iter().filter(|event| matches!(event, Event::Sync { .. })).count();
    assert!(syncs > 100, "only {syncs} syncs were recorded");
    let is_switch = |it: &Event| matches!(it, Event::Rename { to, .. } if to.ends_with("log.old"));
    assert!(events.iter().any(is_switch), "the database was never replaced");

    let mut acknowledged = 0;
    for seed in 0..CUTS {
        acknowledged += cut(&events, None, seed, root.path()).expect("nothing is lost");
    }
    assert!(acknowledged > 1000, "entries that could have been lost: {acknowledged}");

    let ignores_sync: fn(&Path) -> bool = |path| path.ends_with("log/db");
    let lost = (0..UNSYNCED_CUTS)
        .filter(|seed| cut(&events, Some(ignores_sync), *seed, root.path()).is_err())
        .count();
    assert!(lost > 0, "a disk that ignores syncs was not detected in {UNSYNCED_CUTS} cuts");
    println!("{} events, {syncs} syncs: {CUTS} cuts lost nothing of {acknowledged}", events.len());
    println!("with a disk that ignores syncs {lost} of {UNSYNCED_CUTS} cuts lost something");
}
