//! The part of a group's state that its handle keeps in memory: vote, log ids and the newest
//! entries.
//!
//! Invariants:
//!
//! - The recent entries are contiguous and end with the last entry of the log.
//! - An entry is only removed from memory after it is on the disk. So every appended entry can be
//!   read.
//! - The state already includes operations that are still waiting in the queue.

use std::collections::VecDeque;
use std::ops::Range;

use openraft::entry::RaftEntry;
use openraft::type_config::alias::{LogIdOf, VoteOf};
use openraft::{LogIdOptionExt, RaftTypeConfig};

struct Recent<E> {
    entry: E,
    bytes: usize,
    /// Number of the append that added the entry.
    append: u64,
}

pub(super) struct Memory<C: RaftTypeConfig> {
    pub(super) vote: Option<VoteOf<C>>,
    pub(super) committed: Option<LogIdOf<C>>,
    pub(super) purged: Option<LogIdOf<C>>,
    pub(super) last: Option<LogIdOf<C>>,
    /// Index of the first entry that is not purged, or of the next entry if the log is empty.
    pub(super) first: u64,
    recent: VecDeque<Recent<C::Entry>>,
    /// Index of the first recent entry, or of the next entry if there are no recent ones.
    recent_first: u64,
    recent_bytes: usize,
    max_recent_bytes: usize,
    appends: u64,
    durable_appends: u64,
    /// Number of truncations. If it changes during a read, the result may mix entries from before
    /// and after a truncation.
    pub(super) cuts: u64,
}

/// Where to read the entries of a range.
pub(super) struct Plan<E> {
    /// Indices of the entries that must be read from the database. They come before the recent
    /// ones.
    pub(super) stored: Range<u64>,
    /// Copies of the recent entries.
    pub(super) recent: Vec<E>,
    /// Value of [`Memory::cuts`] when the plan was made.
    pub(super) cuts: u64,
}

impl<C> Memory<C>
where
    C: RaftTypeConfig,
    C::Entry: Clone,
{
    /// Creates the state from the data in the database. There are no recent entries yet.
    pub(super) fn found(
        vote: Option<VoteOf<C>>,
        committed: Option<LogIdOf<C>>,
        purged: Option<LogIdOf<C>>,
        entries: Option<(u64, LogIdOf<C>)>,
        max_recent_bytes: usize,
    ) -> Self {
        let (first, last) = match entries {
            Some((first, last)) => (first, Some(last)),
            None => (purged.next_index(), purged.clone()),
        };
        Self {
            recent_first: last.next_index(),
            vote,
            committed,
            purged,
            last,
            first,
            recent: VecDeque::new(),
            recent_bytes: 0,
            max_recent_bytes,
            appends: 0,
            durable_appends: 0,
            cuts: 0,
        }
    }

    /// Adds entries with their sizes. Returns the number of the append.
    pub(super) fn append(&mut self, entries: Vec<(C::Entry, usize)>) -> u64 {
        self.appends += 1;
        let append = self.appends;
        for (entry, bytes) in entries {
            let id = entry.log_id();
            if self.last.is_none() {
                // The first entry of a log may have any index.
                self.first = id.index;
                self.recent_first = id.index;
            }
            self.last = Some(id);
            self.recent_bytes += bytes;
            self.recent.push_back(Recent { entry, bytes, append });
        }
        append
    }

    /// Records that an append is on the disk. Removes the oldest entries from memory if they exceed
    /// the limit.
    pub(super) fn durable(&mut self, append: u64) {
        self.durable_appends = self.durable_appends.max(append);
        while self.recent_bytes > self.max_recent_bytes
            && self.recent.front().is_some_and(|recent| recent.append <= self.durable_appends)
        {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) {
        if let Some(recent) = self.recent.pop_front() {
            self.recent_bytes -= recent.bytes;
            self.recent_first += 1;
        }
    }

    /// Truncates the log after an id. Returns the index of the first removed entry, or `None` if
    /// there is nothing to remove.
    pub(super) fn cut(&mut self, after: Option<LogIdOf<C>>) -> Option<u64> {
        let from = after.next_index().max(self.first);
        if from >= self.last.next_index() {
            return None;
        }
        self.cuts += 1;
        while self.recent_first + self.recent.len() as u64 > from {
            let Some(recent) = self.recent.pop_back() else {
                break;
            };
            self.recent_bytes -= recent.bytes;
        }
        self.recent_first = self.recent_first.min(from);
        self.last = if from == self.first { self.purged.clone() } else { after };
        Some(from)
    }

    /// Purges the log up to an id. Returns `false` if this part was already purged.
    pub(super) fn purge(&mut self, upto: LogIdOf<C>) -> bool {
        if upto.index < self.purged.next_index() {
            return false;
        }
        self.first = upto.index + 1;
        while self.recent_first < self.first && !self.recent.is_empty() {
            self.pop_front();
        }
        self.recent_first = self.recent_first.max(self.first);
        if self.last.next_index() < self.first {
            self.last = Some(upto.clone());
        }
        self.purged = Some(upto);
        true
    }

    /// Returns where to read the existing entries from `start` to `end`, exclusive. Copies at most
    /// `max_bytes` of the recent entries, but at least one.
    pub(super) fn plan(&self, start: u64, end: u64, max_bytes: usize) -> Plan<C::Entry> {
        let start = start.max(self.first);
        let end = end.min(self.last.next_index()).max(start);
        let split = end.min(self.recent_first).max(start);
        let skip = usize::try_from(split.saturating_sub(self.recent_first)).unwrap_or(usize::MAX);
        let take = usize::try_from(end - split).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let recent = self.recent.iter().skip(skip).take(take);
        let recent = recent.take_while(|recent| {
            let first = bytes == 0;
            bytes += recent.bytes;
            first || bytes <= max_bytes
        });
        Plan {
            stored: start..split,
            recent: recent.map(|recent| recent.entry.clone()).collect(),
            cuts: self.cuts,
        }
    }
}
