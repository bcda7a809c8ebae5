//! A simulated disk in memory. Its syncs take virtual time, and a crash loses data that were not
//! synced.
//!
//! Invariant: without injected faults, a commit only returns when its batch would survive any
//! crash. Batches become durable in order. A crash keeps a prefix of the batches that were not
//! synced.
//!
//! The disk has no files and works with every async runtime that openraft supports.

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use espalier_raft_store::batch::Batch;
use espalier_raft_store::engine::{CommitError, Engine, ReadError, Reader};
use espalier_raft_store::{Key, Kind};
use openraft::AsyncRuntime;

/// Bugs that a simulation can inject to check that it detects them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Commits return before their batch is synced.
    pub acknowledge_before_sync: bool,
    /// Commits of batches with a vote return before the batch is synced.
    pub votes_without_sync: bool,
}

#[derive(Default)]
struct State {
    durable: BTreeMap<Key, Vec<u8>>,
    current: BTreeMap<Key, Vec<u8>>,
    unsynced: VecDeque<Batch>,
    full: bool,
    faults: Faults,
    /// Number of engines that were created, plus the number of crashes. Only the engine with this
    /// number may write.
    engines: u64,
}

/// A simulated disk. Like a real disk, it outlives the engines that write to it.
#[derive(Clone, Default)]
pub struct MemoryDisk(Arc<Mutex<State>>);

impl MemoryDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("unharmed")
    }

    /// Creates an engine for this disk. `sync_time` returns the duration of each batch's sync.
    /// Commits of earlier engines fail from now on.
    pub fn engine<R: AsyncRuntime>(
        &self,
        sync_time: impl FnMut(&Batch) -> Duration + Send + 'static,
    ) -> MemoryEngine<R> {
        let mut state = self.lock();
        state.engines += 1;
        let number = state.engines;
        drop(state);
        MemoryEngine {
            disk: self.clone(),
            number,
            sync_time: Box::new(sync_time),
            runtime: PhantomData,
        }
    }

    /// Returns the number of batches that a crash could lose at the moment.
    #[must_use]
    pub fn unsynced(&self) -> usize {
        self.lock().unsynced.len()
    }

    /// Simulates a power cut. The first `keep` batches that were not synced are kept, and the
    /// others are lost. Commits of the current engine fail from now on.
    pub fn crash(&self, keep: usize) {
        let mut state = self.lock();
        state.engines += 1;
        state.make_durable(keep);
        state.unsynced.clear();
        state.current = state.durable.clone();
    }

    /// Makes the disk full, or frees space again.
    pub fn set_full(&self, full: bool) {
        self.lock().full = full;
    }

    /// Sets the injected faults.
    pub fn set_faults(&self, faults: Faults) {
        self.lock().faults = faults;
    }
}

impl State {
    /// Makes the first `count` batches durable that were not synced.
    fn make_durable(&mut self, count: usize) {
        for batch in self.unsynced.drain(..count.min(self.unsynced.len())) {
            write(&mut self.durable, &batch);
        }
    }
}

fn write(into: &mut BTreeMap<Key, Vec<u8>>, batch: &Batch) {
    for (key, value) in &batch.writes {
        match value {
            Some(value) => into.insert(*key, value.clone()),
            None => into.remove(key),
        };
    }
}

/// A storage engine that writes to a [`MemoryDisk`].
pub struct MemoryEngine<R> {
    disk: MemoryDisk,
    number: u64,
    sync_time: Box<dyn FnMut(&Batch) -> Duration + Send>,
    runtime: PhantomData<fn() -> R>,
}

impl<R: AsyncRuntime> MemoryEngine<R> {
    /// Writes a batch to the disk's cache. Returns whether the caller must wait for the sync.
    fn start(&self, batch: &Batch) -> Result<bool, CommitError> {
        let mut state = self.disk.lock();
        if state.engines != self.number {
            return Err(CommitError::Failed("the disk belongs to a later engine".into()));
        }
        if state.full {
            return Err(CommitError::Full("the simulated disk is full".into()));
        }
        let state = &mut *state;
        write(&mut state.current, batch);
        // Earlier batches become durable now. So an injected fault delays the sync of a batch until
        // the next one starts.
        let earlier = state.unsynced.len();
        state.make_durable(earlier);
        state.unsynced.push_back(batch.clone());
        let vote = batch.writes.iter().any(|(key, _)| key.kind == Kind::Vote);
        let skip =
            state.faults.acknowledge_before_sync || (vote && state.faults.votes_without_sync);
        Ok(!skip)
    }
}

impl MemoryDisk {
    fn end(&self, engine: u64) -> Result<(), CommitError> {
        let mut state = self.lock();
        if state.engines != engine {
            return Err(CommitError::Failed("the power was lost".into()));
        }
        let all = state.unsynced.len();
        state.make_durable(all);
        Ok(())
    }
}

impl<R: AsyncRuntime> Engine for MemoryEngine<R> {
    fn commit(&mut self, batch: &Batch) -> impl Future<Output = Result<(), CommitError>> + Send {
        let started = self.start(batch);
        let sleep = matches!(started, Ok(true)).then(|| R::sleep((self.sync_time)(batch)));
        let (disk, number) = (self.disk.clone(), self.number);
        async move {
            if !started? {
                return Ok(());
            }
            if let Some(sleep) = sleep {
                sleep.await;
            }
            disk.end(number)
        }
    }

    fn pause(&mut self) -> impl Future<Output = ()> + Send {
        R::sleep(Duration::from_millis(100))
    }

    fn reader(&self) -> Arc<dyn Reader> {
        Arc::new(self.disk.clone())
    }
}

impl Reader for MemoryDisk {
    fn visit(
        &self,
        from: Key,
        to: Key,
        visit: &mut dyn FnMut(Key, &[u8]) -> bool,
    ) -> Result<(), ReadError> {
        for (key, value) in self.lock().current.range(from..=to) {
            if !visit(*key, value) {
                break;
            }
        }
        Ok(())
    }

    fn last(&self, from: Key, to: Key) -> Result<Option<Key>, ReadError> {
        let state = self.lock();
        let last = state.current.range(from..=to).next_back();
        Ok(last.map(|(key, _)| *key))
    }
}
