//! A contiguous part of a group's log, with what the index stores about each entry.
//!
//! Invariant: the entries are contiguous.

use std::collections::VecDeque;

use crate::record::Record;

/// What the index stores about a record: its checksum, its size in bytes and its number of parts.
/// This takes only 16 bytes, because a log may have millions of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Known {
    pub(super) checksum: u64,
    pub(super) bytes: u32,
    pub(super) parts: u16,
}

impl Known {
    pub(super) fn new(checksum: u64, bytes: usize, parts: u16) -> Self {
        Self { checksum, bytes: u32::try_from(bytes).unwrap_or(u32::MAX), parts }
    }

    pub(super) fn of(record: &Record) -> Self {
        let parts = u16::try_from(record.parts.len()).unwrap_or(u16::MAX);
        Self::new(record.checksum, record.bytes(), parts)
    }
}

/// Contiguous entries of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) first: u64,
    pub(super) entries: VecDeque<Known>,
}

impl Run {
    pub(super) fn next(&self) -> Option<u64> {
        (!self.entries.is_empty()).then(|| self.first + self.entries.len() as u64)
    }

    pub(super) fn push(&mut self, index: u64, known: Known) {
        if self.entries.is_empty() {
            self.first = index;
        }
        self.entries.push_back(known);
    }

    pub(super) fn pop_front(&mut self) -> Option<(u64, Known)> {
        let known = self.entries.pop_front()?;
        self.first += 1;
        Some((self.first - 1, known))
    }

    pub(super) fn pop_back(&mut self) -> Option<(u64, Known)> {
        let known = self.entries.pop_back()?;
        Some((self.first + self.entries.len() as u64, known))
    }

    /// Removes the entries up to `upto`, inclusive, and returns them.
    pub(super) fn split_front(&mut self, upto: u64) -> Self {
        let end = upto.saturating_add(1).max(self.first);
        let count = usize::try_from(end - self.first).unwrap_or(usize::MAX).min(self.entries.len());
        let rest =
            Self { first: self.first + count as u64, entries: self.entries.split_off(count) };
        std::mem::replace(self, rest)
    }
}
