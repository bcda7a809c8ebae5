//! The statements of a track in order of arrival, which is also the order in which children receive
//! them.
//!
//! The position of each child is a serial number in this log. A new child starts at its end, and
//! gets earlier descriptors from the ring. The log is bounded and drops its oldest statements
//! first. A child that missed a dropped statement gets it from the feed or no longer needs it.

use std::collections::VecDeque;

use espalier_media::SignedStatement;

/// The maximum number of statements in the log.
const MAX_ENTRIES: usize = 2_048;

/// The statements of one track.
#[derive(Debug, Default)]
pub(crate) struct StatementLog {
    entries: VecDeque<SignedStatement>,
    /// The serial number of the first entry.
    first: u64,
}

impl StatementLog {
    pub(crate) fn push(&mut self, statement: SignedStatement) {
        if self.entries.len() == MAX_ENTRIES {
            self.entries.pop_front();
            self.first += 1;
        }
        self.entries.push_back(statement);
    }

    /// Returns the entry at a serial number, or the first entry after it, and the next serial
    /// number.
    pub(crate) fn at(&self, serial: u64) -> Option<(&SignedStatement, u64)> {
        let serial = serial.max(self.first);
        let entry = self.entries.get(usize::try_from(serial - self.first).ok()?)?;
        Some((entry, serial + 1))
    }

    /// Returns the serial number of the next entry.
    pub(crate) fn end(&self) -> u64 {
        self.first + self.entries.len() as u64
    }
}
