//! Measures the disk space of logs that are purged continuously, and how long it takes to open a
//! long log. A number as argument sets the seconds of writing, and `TMPDIR` selects the disk.

#![expect(clippy::print_stdout, reason = "a benchmark prints its figures")]

#[path = "../tests/common/mod.rs"]
mod common;

use std::path::Path;
use std::time::{Duration, Instant};

use common::{GroupStore, entry, log_id};
use espalier_raft_store::{Store, StoreOptions};
use openraft::storage::RaftLogStorage as _;

/// Each group keeps between this many entries and twice as many.
const KEEP: u64 = 2560;

#[tokio::main(worker_threads = 2)]
async fn main() -> anyhow::Result<()> {
    let seconds = std::env::args().find_map(|it| it.parse().ok()).unwrap_or(15);
    let options = StoreOptions { snapshots_required: false, ..StoreOptions::default() };
    growth(&options, Duration::from_secs(seconds)).await?;
    opening(&options).await
}

/// Appends entries of 1 KiB.
async fn append(log: &mut GroupStore, first: u64, count: u64) -> std::io::Result<()> {
    let entries = (first..first + count).map(|index| entry(1, index, vec![7; 1024]));
    common::append(log, entries.collect()).await
}

fn disk_bytes(dir: &Path) -> anyhow::Result<u64> {
    let mut sum = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        sum += match entry.metadata()? {
            metadata if metadata.is_dir() => disk_bytes(&entry.path())?,
            metadata => std::os::unix::fs::MetadataExt::blocks(&metadata) * 512,
        };
    }
    Ok(sum)
}

/// Writes to four groups, and shows the store's size ten times.
async fn growth(options: &StoreOptions, time: Duration) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let store = Store::open(dir.path(), options)?;
    let (begun, mut writers) = (Instant::now(), tokio::task::JoinSet::new());
    for group in 1..=4 {
        let mut log = store.group(group).await?;
        writers.spawn(async move {
            for next in (0..).step_by(32).take_while(|_| begun.elapsed() < time) {
                append(&mut log, next, 32).await?;
                if next % KEEP == 0 && next > KEEP {
                    log.purge(log_id(1, next - KEEP)).await?;
                }
            }
            Ok(())
        });
    }
    for _ in 0..10 {
        tokio::time::sleep(time / 10).await;
        let status = std::fs::read_to_string("/proc/self/status")?;
        let memory = status.lines().find_map(|it| it.strip_prefix("VmRSS:")).unwrap_or_default();
        let disk = disk_bytes(dir.path())? / 1_000_000;
        println!("disk {disk} MB, memory {}, {:?}", memory.trim(), store.figures());
    }
    writers.join_all().await.into_iter().collect()
}

/// Measures how long it takes to open a store, which reads and checks all its data.
async fn opening(options: &StoreOptions) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let store = Store::open(dir.path(), options)?;
    let mut log = store.group(1).await?;
    for first in (0..100_000).step_by(500) {
        append(&mut log, first, 500).await?;
    }
    drop(store);
    let begun = Instant::now();
    let store = Store::open(dir.path(), options)?;
    let took = begun.elapsed();
    println!("\nopened and checked: 100000 entries of 1 KiB in {:.2} s", took.as_secs_f64());
    drop(store);
    Ok(())
}
