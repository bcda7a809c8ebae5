//! The index of all records in the database. The writer uses it to build batches without reading
//! the database.
//!
//! The index converts operations to the writes of a batch. It keeps the sum of all checksums, the
//! range of entries in each group's log, and the purged entries that must still be deleted.
//!
//! Invariants:
//!
//! - The live entries of a group are contiguous.
//! - The deletions after a purge are spread over several batches, because a large delete blocks the
//!   store for longer than an election takes. A batch has at most [`DELETES_PER_BATCH`] deletions,
//!   or 1.25 times the number of its puts if that is more. So deletions keep up with any load.
//! - The sum in a batch's seal covers exactly the records that exist after the batch.
//!
//! The index does no IO and does not decode bodies.

mod run;

use std::collections::{BTreeMap, VecDeque};

use crate::batch::{Batch, Seal};
use crate::key::{GroupId, KEY_BYTES, Key, Kind};
use crate::record::{Decoded, Record, TooLong};
use run::{Known, Run};

/// Maximum number of deletions in a batch with few puts.
pub const DELETES_PER_BATCH: usize = 256;

/// A change to the records of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Writes the vote.
    Vote(Vec<u8>),
    /// Writes the committed log id.
    Committed(Vec<u8>),
    /// Appends entries.
    Append {
        /// Index of the first entry.
        first: u64,
        /// Encoded bodies of the entries.
        bodies: Vec<Vec<u8>>,
    },
    /// Deletes all entries from an index to the end of the log.
    Truncate {
        /// Index of the first deleted entry.
        from: u64,
    },
    /// Writes the purge mark. The purged entries are deleted in the background.
    Purge {
        /// Index of the last purged entry.
        upto: u64,
        /// Encoded purge mark.
        mark: Vec<u8>,
    },
    /// Changes nothing. It is done when all earlier operations of the group are done.
    Barrier,
}

impl Op {
    /// Returns the approximate number of bytes that the operation writes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        const OVERHEAD: usize = 64;
        match self {
            Self::Vote(body) | Self::Committed(body) | Self::Purge { mark: body, .. } => {
                OVERHEAD + body.len()
            }
            Self::Append { bodies, .. } => bodies.iter().map(|body| OVERHEAD + body.len()).sum(),
            Self::Truncate { .. } | Self::Barrier => OVERHEAD,
        }
    }
}

/// The reason why an operation is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordIndexError {
    /// An append would leave a gap or overwrite entries.
    #[error("the log of group {group} continues at {expected}, not at {found}")]
    NotContiguous {
        /// The group.
        group: GroupId,
        /// Index at which the log continues.
        expected: u64,
        /// Index of the first appended entry.
        found: u64,
    },
    /// A body is too long for a record.
    #[error(transparent)]
    TooLong(#[from] TooLong),
}

/// Whether an operation was completed in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The operation is complete. The group's next operation can follow.
    Done,
    /// A part of the operation remains for the next batch. The group's later operations must wait.
    Partly,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Group {
    singles: BTreeMap<Kind, Known>,
    live: Run,
    purged: VecDeque<Run>,
}

impl Group {
    /// Checks that the log of this group continues at `found`.
    fn check_next(&self, group: GroupId, found: u64) -> Result<(), RecordIndexError> {
        match self.live.next() {
            Some(expected) if expected != found => {
                Err(RecordIndexError::NotContiguous { group, expected, found })
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// The index of all groups' records. See the module documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordIndex {
    seal: Seal,
    /// Size of all records including their keys, without the header, in bytes.
    live_bytes: u64,
    groups: BTreeMap<GroupId, Group>,
    /// The group whose deletions come first in the next batch. It changes, so that every group gets
    /// its turn.
    turn: GroupId,
}

impl RecordIndex {
    /// Returns the seal of the last batch.
    #[must_use]
    pub fn seal(&self) -> Seal {
        self.seal
    }

    /// Returns the first and the last index of a group's live entries.
    #[must_use]
    pub fn range(&self, group: GroupId) -> Option<(u64, u64)> {
        let live = &self.groups.get(&group)?.live;
        Some((live.first, live.next()? - 1))
    }

    /// Returns the number of entries in all groups that are purged but not yet deleted.
    #[must_use]
    pub fn pending_deletes(&self) -> usize {
        let runs = self.groups.values().flat_map(|group| &group.purged);
        runs.map(|run| run.entries.len()).sum()
    }

    /// Returns the size of all records, in bytes.
    #[must_use]
    pub fn live_bytes(&self) -> u64 {
        self.live_bytes
    }

    fn add(&mut self, known: Known) {
        self.seal.sum = self.seal.sum.wrapping_add(known.checksum);
        self.live_bytes += stored_bytes(known);
    }

    fn subtract(&mut self, known: Known) {
        self.seal.sum = self.seal.sum.wrapping_sub(known.checksum);
        self.live_bytes -= stored_bytes(known);
    }

    /// Sets the sequence number that was found in the database.
    pub(crate) fn found_seal(&mut self, sequence: u64) {
        self.seal.sequence = sequence;
    }

    /// Adds a record that was found in the database. `purged` says whether it is an entry below its
    /// group's purge mark, which will be deleted.
    ///
    /// # Errors
    ///
    /// When another entry does not follow the last entry of its group.
    pub(crate) fn found(&mut self, record: &Decoded, purged: bool) -> Result<(), RecordIndexError> {
        let Key { kind, group: id, index, .. } = record.key;
        let known = Known::new(record.checksum, record.stored_bytes(), record.parts);
        self.add(known);
        let group = self.groups.entry(id).or_default();
        if kind != Kind::Entry {
            group.singles.insert(kind, known);
        } else if purged {
            if group.purged.back().and_then(Run::next) != Some(index) {
                group.purged.push_back(Run::default());
            }
            if let Some(run) = group.purged.back_mut() {
                run.push(index, known);
            }
        } else {
            group.check_next(id, index)?;
            group.live.push(index, known);
        }
        Ok(())
    }

    /// Adds the writes of an operation to a batch.
    ///
    /// A long truncation takes several batches. The caller must pass the same operation again until
    /// it is done.
    ///
    /// # Errors
    ///
    /// When the operation is refused. The batch is unchanged then.
    pub fn apply(
        &mut self,
        id: GroupId,
        op: &Op,
        batch: &mut Batch,
    ) -> Result<Progress, RecordIndexError> {
        match op {
            Op::Vote(body) => self.put_single(Key::single(Kind::Vote, id), body, batch)?,
            Op::Committed(body) => {
                self.put_single(Key::single(Kind::Committed, id), body, batch)?;
            }
            Op::Append { first, bodies } => self.append(id, *first, bodies, batch)?,
            Op::Truncate { from } => return Ok(self.truncate(id, *from, batch)),
            Op::Purge { upto, mark } => {
                self.put_single(Key::single(Kind::Purged, id), mark, batch)?;
                let group = self.groups.entry(id).or_default();
                group.purged.push_back(group.live.split_front(*upto));
            }
            Op::Barrier => {}
        }
        Ok(Progress::Done)
    }

    /// Adds deletions of purged entries up to the limit, and then the seal.
    pub fn seal_batch(&mut self, batch: &mut Batch) {
        self.delete_purged(batch);
        self.seal.sequence += 1;
        batch.seal = self.seal;
        let header = Record::encode(Key::HEADER, &self.seal.to_bytes())
            .expect("invariant: a seal fits into a record");
        batch.put(Key::HEADER, header);
    }

    fn put_single(
        &mut self,
        key: Key,
        body: &[u8],
        batch: &mut Batch,
    ) -> Result<(), RecordIndexError> {
        let record = Record::encode(key, body)?;
        let known = Known::of(&record);
        let group = self.groups.entry(key.group).or_default();
        if let Some(before) = group.singles.insert(key.kind, known) {
            self.subtract(before);
        }
        self.add(known);
        batch.put(key, record);
        Ok(())
    }

    fn append(
        &mut self,
        id: GroupId,
        first: u64,
        bodies: &[Vec<u8>],
        batch: &mut Batch,
    ) -> Result<(), RecordIndexError> {
        self.groups.entry(id).or_default().check_next(id, first)?;
        let records = (first..)
            .map(|index| Key::entry(id, index))
            .zip(bodies)
            .map(|(key, body)| Ok((key, Record::encode(key, body)?)))
            .collect::<Result<Vec<_>, TooLong>>()?;
        for (key, record) in records {
            let known = Known::of(&record);
            self.add(known);
            self.groups.entry(id).or_default().live.push(key.index, known);
            batch.put(key, record);
        }
        Ok(())
    }

    fn truncate(&mut self, id: GroupId, from: u64, batch: &mut Batch) -> Progress {
        // Delete from the end, so that there is no gap between two batches.
        loop {
            let live = &mut self.groups.entry(id).or_default().live;
            if live.next().is_none_or(|next| next <= from) {
                return Progress::Done;
            }
            if batch.deletes >= deletes_allowed(batch) {
                return Progress::Partly;
            }
            let Some((index, known)) = live.pop_back() else {
                return Progress::Done;
            };
            self.subtract(known);
            batch.delete(Key::entry(id, index), known.parts);
        }
    }

    fn delete_purged(&mut self, batch: &mut Batch) {
        let later = self.groups.range(self.turn..).map(|(id, _)| *id);
        let earlier = self.groups.range(..self.turn).map(|(id, _)| *id);
        for id in later.chain(earlier).collect::<Vec<_>>() {
            while let Some(purged) = self.next_purged(id) {
                self.subtract(purged.1);
                batch.delete(Key::entry(id, purged.0), purged.1.parts);
                if batch.deletes >= deletes_allowed(batch) {
                    self.turn = id.wrapping_add(1);
                    return;
                }
            }
        }
        self.turn = 0;
    }

    fn next_purged(&mut self, id: GroupId) -> Option<(u64, Known)> {
        let purged = &mut self.groups.get_mut(&id)?.purged;
        loop {
            let next = purged.front_mut()?.pop_front();
            if next.is_some() {
                return next;
            }
            purged.pop_front();
        }
    }
}

/// Returns the size of a record with all its parts and their keys, in bytes.
fn stored_bytes(known: Known) -> u64 {
    u64::from(known.bytes) + u64::from(known.parts) * KEY_BYTES as u64
}

/// Returns the maximum number of deletions in a batch.
fn deletes_allowed(batch: &Batch) -> usize {
    let puts = batch.writes.len() - batch.deletes;
    DELETES_PER_BATCH.max(puts + puts / 4)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::RunReader;

    /// The content of a database after the committed batches.
    #[derive(Default)]
    struct Database(BTreeMap<Key, Vec<u8>>);

    impl Database {
        fn commit(&mut self, records: &mut RecordIndex, ops: &[(GroupId, Op)]) -> Vec<Progress> {
            let mut batch = Batch::default();
            let done = ops
                .iter()
                .map(|(group, op)| records.apply(*group, op, &mut batch))
                .collect::<Result<_, _>>()
                .expect("applied");
            records.seal_batch(&mut batch);
            for (key, value) in batch.writes {
                match value {
                    Some(value) => self.0.insert(key, value),
                    None => self.0.remove(&key),
                };
            }
            done
        }

        fn entries(&self, group: GroupId) -> Vec<u64> {
            let keys = self.0.keys().filter(|key| key.kind == Kind::Entry && key.group == group);
            keys.filter(|key| key.part == 0).map(|key| key.index).collect()
        }
    }

    fn append(first: u64, count: usize) -> Op {
        Op::Append { first, bodies: vec![vec![7; 10]; count] }
    }

    #[test]
    fn purged_entries_are_deleted_in_several_batches() {
        let (mut records, mut database) = (RecordIndex::default(), Database::default());
        database.commit(&mut records, &[(1, append(0, 1000)), (2, append(0, 300))]);
        let purge = |upto| Op::Purge { upto, mark: vec![] };
        database.commit(&mut records, &[(1, purge(899)), (2, purge(199))]);
        assert_eq!(records.range(1), Some((900, 999)), "purged entries are not live");
        let mut left = vec![database.entries(1).len() + database.entries(2).len()];
        while records.pending_deletes() > 0 {
            database.commit(&mut records, &[]);
            left.push(database.entries(1).len() + database.entries(2).len());
        }
        assert_eq!(left, [1044, 788, 532, 276, 200]);
        assert_eq!(database.entries(1), (900..1000).collect::<Vec<_>>());
        assert_eq!(database.entries(2), (200..300).collect::<Vec<_>>());
    }

    #[test]
    fn deletions_keep_up_with_large_batches() {
        let (mut records, mut database) = (RecordIndex::default(), Database::default());
        let mut next = 0;
        for _ in 0..50 {
            let purge = Op::Purge { upto: next, mark: vec![] };
            database.commit(&mut records, &[(1, append(next, 2000)), (1, purge)]);
            next += 2000;
            assert!(
                records.pending_deletes() < 6000,
                "{} entries wait for deletion",
                records.pending_deletes()
            );
        }
    }

    #[test]
    fn a_long_truncation_takes_several_batches_from_the_end_backwards() {
        let (mut records, mut database) = (RecordIndex::default(), Database::default());
        database.commit(&mut records, &[(1, append(5, 600))]);
        let cut = [(1, Op::Truncate { from: 10 })];
        for left in [344, 88, 5] {
            let progress = database.commit(&mut records, &cut);
            let expected = if left == 5 { Progress::Done } else { Progress::Partly };
            assert_eq!(progress, [expected]);
            assert_eq!(database.entries(1), (5..5 + left).collect::<Vec<_>>(), "no gap");
        }
        assert_eq!(database.commit(&mut records, &[(1, append(10, 1))]), [Progress::Done]);
    }

    #[test]
    fn gaps_and_overwrites_are_refused_without_effect() {
        let mut records = RecordIndex::default();
        Database::default().commit(&mut records, &[(1, append(3, 2))]);
        let before = records.clone();
        for first in [0, 4, 6] {
            let mut batch = Batch::default();
            let error = records.apply(1, &append(first, 1), &mut batch).expect_err("refused");
            assert_eq!(
                error,
                RecordIndexError::NotContiguous { group: 1, expected: 5, found: first }
            );
            assert_eq!((&records, batch), (&before, Batch::default()));
        }
    }

    #[test]
    fn a_log_continues_after_a_purge_past_its_end() {
        let (mut records, mut database) = (RecordIndex::default(), Database::default());
        let purge = Op::Purge { upto: 99, mark: vec![] };
        database.commit(&mut records, &[(1, append(0, 5)), (1, purge), (1, append(100, 2))]);
        database.commit(&mut records, &[]);
        assert_eq!(database.entries(1), [100, 101]);
        assert_eq!(records.range(1), Some((100, 101)));
    }

    #[test]
    fn the_sum_covers_exactly_the_stored_records() {
        let (mut records, mut database) = (RecordIndex::default(), Database::default());
        let ops = [
            (1, append(0, 20)),
            (1, Op::Vote(vec![1])),
            (2, Op::Append { first: 4, bodies: vec![vec![1; 20_000]; 3] }),
            (1, Op::Vote(vec![2])),
            (1, Op::Truncate { from: 15 }),
            (1, Op::Purge { upto: 4, mark: vec![9] }),
            (2, Op::Truncate { from: 6 }),
            (2, Op::Committed(vec![5])),
        ];
        for op in ops {
            database.commit(&mut records, &[op]);
            let mut again = RecordIndex::default();
            let mut run = RunReader::default();
            let parts = database.0.iter().map(|(key, value)| run.push(*key, value).expect("whole"));
            let mut found: Vec<_> = parts.collect();
            found.push(run.end().expect("whole"));
            for record in found.into_iter().flatten() {
                if record.key.kind != Kind::Header {
                    again.found(&record, false).expect("contiguous");
                }
            }
            assert_eq!(again.seal().sum, records.seal().sum);
            assert_eq!(again.live_bytes(), records.live_bytes());
        }
    }
}
