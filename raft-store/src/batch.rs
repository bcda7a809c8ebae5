//! A batch: a list of puts and deletes that the engine commits atomically.

use crate::key::Key;
use crate::record::Record;

/// The sequence number of a commit, and the sum of the checksums of all records after it.
///
/// The sum wraps on overflow. If the store loses, resurrects or alters a record, the sum no longer
/// matches. This also detects an outdated page whose own checksum is correct.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seal {
    /// Number of commits since the store was created.
    pub sequence: u64,
    /// Sum of the checksums of all records except the header.
    pub sum: u64,
}

impl Seal {
    /// Length of an encoded seal, in bytes.
    pub const BYTES: usize = 16;

    /// Encodes the seal.
    #[must_use]
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&self.sequence.to_be_bytes());
        bytes[8..].copy_from_slice(&self.sum.to_be_bytes());
        bytes
    }

    /// Decodes a seal. Returns `None` if the length is wrong.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; Self::BYTES] = bytes.try_into().ok()?;
        Some(Self {
            sequence: u64::from_be_bytes(bytes[..8].try_into().ok()?),
            sum: u64::from_be_bytes(bytes[8..].try_into().ok()?),
        })
    }
}

/// The writes of one commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// The store's seal after this commit. `writes` includes the record with the seal.
    pub seal: Seal,
    /// Puts (`Some`) and deletes (`None`), in order. If a key occurs twice, the later write counts.
    pub writes: Vec<(Key, Option<Vec<u8>>)>,
    /// Total size of all puts, in bytes.
    pub bytes: usize,
    /// Number of deletes in `writes`.
    pub deletes: usize,
}

impl Batch {
    pub(crate) fn put(&mut self, key: Key, record: Record) {
        self.bytes += record.bytes();
        for (part, value) in (0_u16..).zip(record.parts) {
            self.writes.push((key.with_part(part), Some(value)));
        }
    }

    pub(crate) fn delete(&mut self, key: Key, parts: u16) {
        self.deletes += usize::from(parts);
        self.writes.extend((0..parts).map(|part| (key.with_part(part), None)));
    }
}
