//! In-memory snapshots, for tests and the simulator. They survive a simulated crash if the test keeps
//! the store.

use std::io;
use std::sync::{Arc, Mutex};

use crate::groups::{SnapshotFile, SnapshotStore, Spool, lock};

/// The snapshots of one group on one node.
#[derive(Clone, Debug, Default)]
pub struct MemorySnapshots {
    latest: Arc<Mutex<Option<MemorySnapshot>>>,
}

/// A snapshot in memory.
#[derive(Clone, Debug)]
pub struct MemorySnapshot {
    meta: Arc<[u8]>,
    content: Arc<[u8]>,
}

impl SnapshotStore for MemorySnapshots {
    type Spool = Spool<Vec<u8>>;
    type File = MemorySnapshot;

    fn spool(&self, meta: &[u8]) -> io::Result<Self::Spool> {
        Ok(Spool { meta: meta.to_vec(), content: Vec::new() })
    }

    fn seal(&self, spool: Self::Spool) -> io::Result<MemorySnapshot> {
        Ok(MemorySnapshot { meta: spool.meta.into(), content: spool.content.into() })
    }

    fn publish(
        &self,
        meta: &[u8],
        fill: &mut dyn FnMut(&mut dyn io::Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut content = Vec::new();
        fill(&mut content)?;
        *lock(&self.latest) = Some(MemorySnapshot { meta: meta.into(), content: content.into() });
        Ok(())
    }

    fn latest(&self) -> io::Result<Option<MemorySnapshot>> {
        Ok(lock(&self.latest).clone())
    }

    async fn offload<T, F>(&self, work: F) -> io::Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> io::Result<T> + Send + 'static,
    {
        work()
    }
}

impl SnapshotFile for MemorySnapshot {
    fn meta(&self) -> &[u8] {
        &self.meta
    }

    fn size(&self) -> u64 {
        self.content.len() as u64
    }

    fn open(&self) -> io::Result<Box<dyn io::Read + Send>> {
        Ok(Box::new(io::Cursor::new(Arc::clone(&self.content))))
    }
}
