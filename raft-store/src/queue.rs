//! The operations that wait for the writer. Each group has its own lane. A common limit applies to
//! all lanes.
//!
//! Invariants:
//!
//! - The operations of a group are taken in the order in which they were added. This includes
//!   votes: openraft treats everything before a flushed vote as flushed. If a vote overtook an
//!   append of its own group, the append would be acknowledged before it is on the disk.
//! - Lanes with a vote are taken before all other lanes.
//! - Adding an operation never waits for the disk, only for room when the queue is full.
//!
//! A committed index does not wake the writer. The newest one of a group is written with its next
//! batch.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};

use tokio::sync::Notify;

use crate::error::StoreError;
use crate::key::GroupId;
use crate::record_index::Op;

/// Called when an operation is on the disk, or when it has failed.
pub(crate) type Done = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// An operation in the queue, with the callback of its caller.
pub(crate) struct Queued {
    pub(crate) op: Op,
    pub(crate) bytes: usize,
    pub(crate) done: Option<Done>,
}

/// Limits for the queue and for batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    /// New appends wait while operations of this total size wait for the disk, in bytes.
    pub waiting_bytes: usize,
    /// Size in bytes from which a batch takes no more operations.
    pub batch_bytes: usize,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self { waiting_bytes: 64 << 20, batch_bytes: 2 << 20 }
    }
}

#[derive(Default)]
struct Lane {
    epoch: u64,
    ops: VecDeque<Queued>,
    votes: usize,
    committed: Option<Queued>,
}

#[derive(Default)]
struct Inner {
    lanes: BTreeMap<GroupId, Lane>,
    /// The lane that is taken first next time.
    turn: GroupId,
    ops: usize,
    bytes: usize,
    ended: Option<StoreError>,
}

/// The queue between the groups' handles and the writer. See the module documentation.
pub(crate) struct Queue {
    limits: QueueLimits,
    inner: Mutex<Inner>,
    /// Wakes the writer when there are new operations.
    entered: Notify,
    /// Wakes the callers that wait for room.
    released: Notify,
}

/// The operations that the writer takes at once, with their groups. Operations of a group are next
/// to each other and in order.
pub(crate) type Taken = Vec<(GroupId, Queued)>;

impl Queue {
    pub(crate) fn new(limits: QueueLimits) -> Self {
        Self { limits, inner: Mutex::default(), entered: Notify::new(), released: Notify::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        crate::lock(&self.inner)
    }

    /// Opens a group's lane and returns its new epoch. Operations with an older epoch are refused
    /// from now on.
    pub(crate) fn open_lane(&self, group: GroupId) -> u64 {
        let mut inner = self.lock();
        let lane = inner.lanes.entry(group).or_default();
        lane.epoch += 1;
        lane.epoch
    }

    /// Waits until the queue has room. Several waiting callers may continue at the same time, so
    /// each of them can exceed the limit by one operation.
    pub(crate) async fn room(&self) -> Result<(), StoreError> {
        loop {
            let released = self.released.notified();
            {
                let inner = self.lock();
                if let Some(error) = &inner.ended {
                    return Err(error.clone());
                }
                if inner.bytes < self.limits.waiting_bytes {
                    return Ok(());
                }
            }
            released.await;
        }
    }

    /// Adds an operation to the end of its lane. A committed index replaces an earlier one that is
    /// still waiting.
    pub(crate) fn enter(
        &self,
        group: GroupId,
        epoch: u64,
        op: Op,
        done: Option<Done>,
    ) -> Result<(), StoreError> {
        let bytes = op.bytes();
        let mut guard = self.lock();
        let inner = &mut *guard;
        if let Some(error) = &inner.ended {
            return Err(error.clone());
        }
        let lane = inner.lanes.entry(group).or_default();
        if lane.epoch != epoch {
            return Err(StoreError::Superseded(group));
        }
        if matches!(op, Op::Committed(_)) {
            let bytes = 0;
            lane.committed = Some(Queued { op, bytes, done });
            return Ok(());
        }
        lane.votes += usize::from(matches!(op, Op::Vote(_)));
        lane.ops.push_back(Queued { op, bytes, done });
        inner.ops += 1;
        inner.bytes += bytes;
        drop(guard);
        self.entered.notify_one();
        Ok(())
    }

    /// Waits for operations and takes them, up to the size limit of a batch.
    ///
    /// If `idle` is set, returns an empty list instead of waiting. Returns `None` when the queue is
    /// closed and empty.
    pub(crate) async fn take(&self, idle: bool) -> Option<Taken> {
        loop {
            {
                let mut inner = self.lock();
                if inner.ops > 0 {
                    return Some(inner.take(self.limits.batch_bytes));
                }
                if inner.ended.is_some() {
                    let rest = inner.take_committed();
                    return (!rest.is_empty()).then_some(rest);
                }
            }
            if idle {
                return Some(Vec::new());
            }
            self.entered.notified().await;
        }
    }

    /// Puts operations back to the front of their lane, after the first of them was only partly
    /// completed.
    pub(crate) fn put_back(&self, group: GroupId, rest: Vec<Queued>) {
        let mut inner = self.lock();
        let inner = &mut *inner;
        let lane = inner.lanes.entry(group).or_default();
        for queued in rest.into_iter().rev() {
            lane.votes += usize::from(matches!(queued.op, Op::Vote(_)));
            inner.ops += 1;
            lane.ops.push_front(queued);
        }
    }

    /// Subtracts operations that no longer wait for the disk from the size of the queue.
    pub(crate) fn release(&self, bytes: usize) {
        let mut inner = self.lock();
        inner.bytes = inner.bytes.saturating_sub(bytes);
        if inner.bytes < self.limits.waiting_bytes {
            drop(inner);
            self.released.notify_waiters();
        }
    }

    /// Closes the queue. New operations are refused, but those in the queue can still be taken.
    pub(crate) fn end(&self, why: StoreError) {
        self.lock().ended.get_or_insert(why);
        self.released.notify_waiters();
        self.entered.notify_one();
    }

    /// Returns whether the queue is closed.
    pub(crate) fn ended(&self) -> bool {
        self.lock().ended.is_some()
    }

    /// Removes all operations, so that the writer can report their failure.
    pub(crate) fn drain(&self) -> Vec<Queued> {
        let mut inner = self.lock();
        inner.ops = 0;
        inner.bytes = 0;
        inner.lanes.values_mut().flat_map(|lane| lane.ops.drain(..).collect::<Vec<_>>()).collect()
    }

    /// Returns the size of the operations that wait for the disk, in bytes.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.lock().bytes
    }
}

impl Inner {
    fn take(&mut self, batch_bytes: usize) -> Taken {
        let turn = self.turn;
        let mut order: Vec<GroupId> = self.lanes.keys().copied().collect();
        // Lanes with a vote come first. The others follow in order, starting with `turn`.
        order.sort_by_key(|id| (self.lanes[id].votes == 0, *id < turn, *id));
        let mut taken = Taken::new();
        let mut bytes = 0;
        for id in order {
            let full = bytes >= batch_bytes;
            let Some(lane) = self.lanes.get_mut(&id).filter(|lane| lane.votes > 0 || !full) else {
                continue;
            };
            // A vote is always taken, even if the operations before it exceed the limit.
            while lane.votes > 0 || bytes < batch_bytes {
                let Some(queued) = lane.ops.pop_front() else {
                    break;
                };
                bytes += queued.bytes;
                self.ops -= 1;
                lane.votes -= usize::from(matches!(queued.op, Op::Vote(_)));
                taken.push((id, queued));
            }
            if lane.ops.is_empty() {
                taken.extend(lane.committed.take().map(|queued| (id, queued)));
            }
            if !full && bytes >= batch_bytes {
                self.turn = id.wrapping_add(1);
            }
        }
        taken
    }

    fn take_committed(&mut self) -> Taken {
        let lanes = self.lanes.iter_mut();
        lanes.filter_map(|(id, lane)| Some((*id, lane.committed.take()?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use futures::FutureExt;

    use super::*;

    fn queue() -> Queue {
        Queue::new(QueueLimits { waiting_bytes: 10_000, batch_bytes: 500 })
    }

    fn append(first: u64) -> Op {
        Op::Append { first, bodies: vec![vec![0; 200]] }
    }

    fn take(queue: &Queue) -> Vec<(GroupId, Op)> {
        let taken = queue.take(true).now_or_never().expect("ready").expect("open");
        taken.into_iter().map(|(group, queued)| (group, queued.op)).collect()
    }

    #[test]
    fn a_vote_comes_first_but_after_its_own_groups_appends() {
        let queue = queue();
        let epochs: Vec<u64> = (0..4).map(|group| queue.open_lane(group)).collect();
        for first in 0..4 {
            for group in [0, 1, 3] {
                queue
                    .enter(
                        group,
                        epochs[usize::try_from(group).expect("small")],
                        append(first),
                        None,
                    )
                    .expect("entered");
            }
        }
        queue.enter(3, epochs[3], Op::Vote(vec![1]), None).expect("entered");
        queue.enter(3, epochs[3], append(4), None).expect("entered");
        let first = take(&queue);
        // Everything in group 3 up to its vote is taken, although it exceeds the limit. Then there
        // is no room for other groups.
        let appends = (0..4).map(|first| (3, append(first)));
        assert_eq!(first, appends.chain([(3, Op::Vote(vec![1]))]).collect::<Vec<_>>());
    }

    #[test]
    fn groups_are_taken_in_turn() {
        let queue = queue();
        let epochs: Vec<u64> = (0..3).map(|group| queue.open_lane(group)).collect();
        for first in 0..8 {
            for group in 0..3 {
                queue
                    .enter(
                        group,
                        epochs[usize::try_from(group).expect("small")],
                        append(first),
                        None,
                    )
                    .expect("entered");
            }
        }
        let turns: Vec<GroupId> = (0..3).map(|_| take(&queue)[0].0).collect();
        assert_eq!(turns, [0, 1, 2]);
    }

    #[test]
    fn a_committed_index_waits_for_the_next_batch() {
        let queue = queue();
        let epoch = queue.open_lane(1);
        for index in [1, 2, 3] {
            let committed = Op::Committed(vec![index]);
            queue.enter(1, epoch, committed, None).expect("entered");
        }
        assert!(take(&queue).is_empty());
        queue.enter(1, epoch, append(0), None).expect("entered");
        assert_eq!(take(&queue), [(1, append(0)), (1, Op::Committed(vec![3]))]);
    }

    #[test]
    fn a_closed_queue_returns_its_operations_and_refuses_new_ones() {
        let queue = queue();
        let epoch = queue.open_lane(1);
        queue.enter(1, epoch, append(0), None).expect("entered");
        let committed = Op::Committed(vec![1]);
        queue.enter(1, epoch, committed, None).expect("entered");
        queue.end(StoreError::Closed);
        assert_matches!(queue.enter(1, epoch, append(1), None), Err(StoreError::Closed));
        assert_eq!(take(&queue), [(1, append(0)), (1, Op::Committed(vec![1]))]);
        assert!(queue.take(false).now_or_never().expect("ready").is_none());
    }

    #[test]
    fn a_reopened_lane_refuses_the_old_handle() {
        let queue = queue();
        let old = queue.open_lane(1);
        let new = queue.open_lane(1);
        assert_matches!(queue.enter(1, old, append(0), None), Err(StoreError::Superseded(1)));
        queue.enter(1, new, append(0), None).expect("entered");
    }
}
