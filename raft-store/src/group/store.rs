//! Stores a group's log, vote and other log ids, as openraft requires.
//!
//! Invariants:
//!
//! - Callbacks of appends are called, and `save_vote` returns, only after the data are synced to
//!   the disk.
//! - Append, truncate, purge and the committed index only add operations to the queue.
//! - Queued operations are visible to readers immediately.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use futures::channel::oneshot;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use openraft::{OptionalSend, RaftTypeConfig};
use serde::de::DeserializeOwned;

use crate::engine::Reader;
use crate::error::StoreError;
use crate::group::codec::{decode, decode_entry, encode};
use crate::group::memory::Memory;
use crate::group::reader::{missing, read_records};
use crate::group::stored::{PurgeMark, StoredTypes};
use crate::key::{GroupId, Key, Kind};
use crate::queue::Done;
use crate::record_index::Op;
use crate::store::Store;
use crate::writer::Shared;

pub(super) struct Inner<C: RaftTypeConfig> {
    pub(super) group: GroupId,
    pub(super) reader: Arc<dyn Reader>,
    pub(super) memory: Mutex<Memory<C>>,
    shared: Arc<Shared>,
    epoch: u64,
}

/// The storage of one group. Only the handle that was opened last for a group is valid. openraft
/// creates another reference to the same handle for each task that reads.
pub struct GroupStore<C: RaftTypeConfig> {
    pub(super) inner: Arc<Inner<C>>,
}

impl Store {
    /// Opens a group, which may be new.
    ///
    /// An earlier handle of the same group becomes invalid and returns [`StoreError::Superseded`].
    /// The call waits until the operations of that handle are written.
    ///
    /// # Errors
    ///
    /// When the store has failed or is closed, or when a record cannot be decoded.
    pub async fn group<C>(&self, group: GroupId) -> Result<GroupStore<C>, StoreError>
    where
        C: StoredTypes,
        C::Entry: Clone,
    {
        let (shared, reader) = (Arc::clone(&self.shared), Arc::clone(&self.reader));
        let epoch = shared.queue.open_lane(group);
        entered(&shared, group, epoch, Op::Barrier).await?;
        let vote = single(&*reader, Kind::Vote, group)?.map(C::vote_in);
        let committed = single(&*reader, Kind::Committed, group)?.map(C::log_id_in);
        let purged =
            single(&*reader, Kind::Purged, group)?.map(|mark: PurgeMark| C::log_id_in(mark.id));
        let first = purged.as_ref().map_or(0, |purged| purged.index + 1);
        let entries = ends::<C>(&*reader, group, first)?;
        let memory = Memory::found(vote, committed, purged, entries, self.recent_bytes);
        let memory = Mutex::new(memory);
        Ok(GroupStore { inner: Arc::new(Inner { group, reader, memory, shared, epoch }) })
    }
}

/// Adds an operation to the queue and waits until it is on the disk.
async fn entered(shared: &Shared, group: GroupId, epoch: u64, op: Op) -> Result<(), StoreError> {
    let (sender, receiver) = oneshot::channel();
    let done: Done = Box::new(move |result| {
        // The caller may have stopped waiting. The operation is still written.
        sender.send(result).ok();
    });
    shared.queue.enter(group, epoch, op, Some(done))?;
    receiver.await.unwrap_or(Err(StoreError::Closed))
}

/// Returns a group's only record of a kind, if it exists.
fn single<T: DeserializeOwned>(
    reader: &dyn Reader,
    kind: Kind,
    group: GroupId,
) -> Result<Option<T>, StoreError> {
    let key = Key::single(kind, group);
    let record = read_records(reader, key, key, usize::MAX)?.pop();
    record.map(|record| decode(key, &record.body)).transpose()
}

/// Returns the index of the first entry that is not purged, and the id of the last entry.
fn ends<C: StoredTypes>(
    reader: &dyn Reader,
    group: GroupId,
    first: u64,
) -> Result<Option<(u64, LogIdOf<C>)>, StoreError> {
    let from = Key::entry(group, first);
    let end = Key::entry(group, u64::MAX).with_part(u16::MAX);
    let Some(last) = reader.last(from, end)? else {
        return Ok(None);
    };
    let mut first = last.index;
    reader.visit(from, end, &mut |key, _| {
        first = key.index;
        false
    })?;
    let record = read_records(reader, last.with_part(0), last, usize::MAX)?
        .pop()
        .ok_or_else(|| missing(group, last.index))?;
    let entry = decode_entry::<C>(record.key, &record.body)?;
    Ok(Some((first, entry.log_id())))
}

impl<C: RaftTypeConfig> Inner<C> {
    pub(super) fn lock(&self) -> MutexGuard<'_, Memory<C>> {
        crate::lock(&self.memory)
    }

    fn enter(&self, op: Op, done: Option<Done>) -> Result<(), StoreError> {
        self.shared.queue.enter(self.group, self.epoch, op, done)
    }
}

impl<C> GroupStore<C>
where
    C: RaftTypeConfig,
    C::Entry: Clone,
{
    fn on_disk(&self, append: u64, callback: IOFlushed<C>) -> Done {
        let inner = Arc::downgrade(&self.inner);
        Box::new(move |result| {
            if let (Ok(()), Some(inner)) = (&result, inner.upgrade()) {
                inner.lock().durable(append);
            }
            callback.io_completed(result.map_err(io::Error::from));
        })
    }
}

/// Entries with their sizes, and their encoded bodies.
type Encoded<E> = (Vec<(E, usize)>, Vec<Vec<u8>>);

fn encode_entries<C: StoredTypes>(
    entries: impl IntoIterator<Item = C::Entry>,
) -> Result<Encoded<C::Entry>, StoreError> {
    let mut sized = Vec::new();
    let mut bodies = Vec::new();
    for entry in entries {
        let body = encode(&C::entry_out(&entry))?;
        sized.push((entry, body.len()));
        bodies.push(body);
    }
    Ok((sized, bodies))
}

impl<C> RaftLogStorage<C> for GroupStore<C>
where
    C: StoredTypes,
    C::Entry: Clone,
{
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<C>, io::Error> {
        let memory = self.inner.lock();
        Ok(LogState { last_purged_log_id: memory.purged.clone(), last_log_id: memory.last.clone() })
    }

    async fn get_log_reader(&mut self) -> Self {
        Self { inner: Arc::clone(&self.inner) }
    }

    async fn save_vote(&mut self, vote: &VoteOf<C>) -> Result<(), io::Error> {
        let inner = &self.inner;
        entered(&inner.shared, inner.group, inner.epoch, Op::Vote(encode(&C::vote_out(vote))?))
            .await?;
        inner.lock().vote = Some(vote.clone());
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> Result<(), io::Error> {
        let Some(committed) = committed else {
            return Ok(());
        };
        let body = encode(&C::log_id_out(&committed))?;
        self.inner.enter(Op::Committed(body), None)?;
        self.inner.lock().committed = Some(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogIdOf<C>>, io::Error> {
        Ok(self.inner.lock().committed.clone())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let (entries, bodies) = encode_entries::<C>(entries)?;
        let Some((first, _)) = entries.first() else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        let first = first.index();
        self.inner.shared.queue.room().await?;
        let append = self.inner.lock().append(entries);
        let done = self.on_disk(append, callback);
        Ok(self.inner.enter(Op::Append { first, bodies }, Some(done))?)
    }

    async fn truncate_after(&mut self, after: Option<LogIdOf<C>>) -> Result<(), io::Error> {
        let cut = self.inner.lock().cut(after);
        match cut {
            Some(from) => Ok(self.inner.enter(Op::Truncate { from }, None)?),
            None => Ok(()),
        }
    }

    async fn purge(&mut self, upto: LogIdOf<C>) -> Result<(), io::Error> {
        let mark = encode(&PurgeMark::new(C::log_id_out(&upto)))?;
        let index = upto.index;
        if self.inner.lock().purge(upto) {
            self.inner.enter(Op::Purge { upto: index, mark }, None)?;
        }
        Ok(())
    }
}
