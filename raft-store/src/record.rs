//! The encoding of records: version, checksum, length and body. Long bodies are split into parts.
//!
//! Part 0 has the form `version (1) | checksum (8) | length of the body (4) | body…`, with sizes in
//! bytes. The other parts continue the body. The checksum also covers the key, so that a record
//! under a wrong key is detected.
//!
//! Invariant: a decoded record equals the one that was encoded for this key.
//!
//! Records are split because of sled's pages. sled stores up to 17 values in a page, and moves a
//! page above 128 KiB to a separate file, which costs additional syncs. 17 parts stay below that
//! size.

use twox_hash::XxHash3_64;

use crate::engine::ReadError;
use crate::key::{Key, Kind};

/// The version of new records.
const VERSION: u8 = 1;
const HEAD_BYTES: usize = 13;
/// Maximum size of a part, in bytes.
const PART_BYTES: usize = 7 * 1024;
/// Maximum size of a body, in bytes. It follows from the maximum number of parts.
pub const MAX_BODY_BYTES: usize = PART_BYTES * (u16::MAX as usize) - HEAD_BYTES;

/// An encoded record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Checksum of the record, which is also part of the store's sum.
    pub checksum: u64,
    /// Encoded parts, in order. There is at least one.
    pub parts: Vec<Vec<u8>>,
}

/// The reason why stored data are not a valid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The data are shorter than the header, or than the length in the header.
    #[error("is truncated")]
    Short,
    /// The data are longer than the length in the header.
    #[error("has bytes past its end")]
    Long,
    /// The record has an unknown format version.
    #[error("has format version {0}, which this version cannot read")]
    Version(u8),
    /// The data do not match the checksum.
    #[error("does not match its checksum")]
    Checksum,
}

/// A body is longer than [`MAX_BODY_BYTES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a record of {bytes} bytes is longer than {MAX_BODY_BYTES}")]
pub struct TooLong {
    /// Length of the body, in bytes.
    pub bytes: usize,
}

impl Record {
    /// Encodes a body for a key.
    ///
    /// # Errors
    ///
    /// When the body is longer than [`MAX_BODY_BYTES`].
    pub fn encode(key: Key, body: &[u8]) -> Result<Self, TooLong> {
        let length = u32::try_from(body.len())
            .ok()
            .filter(|_| body.len() <= MAX_BODY_BYTES)
            .ok_or(TooLong { bytes: body.len() })?;
        let checksum = checksum(key, body);
        let split = body.len().min(PART_BYTES - HEAD_BYTES);
        let mut first = Vec::with_capacity(HEAD_BYTES + split);
        first.push(VERSION);
        first.extend_from_slice(&checksum.to_be_bytes());
        first.extend_from_slice(&length.to_be_bytes());
        first.extend_from_slice(&body[..split]);
        let mut parts = vec![first];
        parts.extend(body[split..].chunks(PART_BYTES).map(<[u8]>::to_vec));
        Ok(Self { checksum, parts })
    }

    /// Returns the size of all parts without their keys, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.parts.iter().map(Vec::len).sum()
    }
}

/// A record whose parts are being combined.
#[derive(Debug)]
struct Assembly {
    record: Decoded,
    /// Length of the complete body.
    length: usize,
}

impl Assembly {
    /// Starts a record with its first part.
    fn start(key: Key, first: &[u8]) -> Result<Self, RecordError> {
        let (head, body) = first.split_at_checked(HEAD_BYTES).ok_or(RecordError::Short)?;
        if head[0] != VERSION {
            return Err(RecordError::Version(head[0]));
        }
        let checksum = u64::from_be_bytes(head[1..9].try_into().map_err(|_| RecordError::Short)?);
        let length = u32::from_be_bytes(head[9..].try_into().map_err(|_| RecordError::Short)?);
        if body.len() > length as usize {
            return Err(RecordError::Long);
        }
        let record = Decoded { key: key.with_part(0), checksum, body: body.to_vec(), parts: 1 };
        Ok(Self { record, length: length as usize })
    }

    /// Adds the next part. It must belong to this record, be in order, and not be empty or too long.
    fn add(&mut self, key: Key, part: &[u8]) -> Result<(), RecordError> {
        let record = &mut self.record;
        if key != record.key.with_part(record.parts) {
            return Err(RecordError::Short);
        }
        if record.body.len() + part.len() > self.length || part.is_empty() {
            return Err(RecordError::Long);
        }
        record.body.extend_from_slice(part);
        record.parts += 1;
        Ok(())
    }

    /// Checks the record and returns it.
    fn finish(self) -> Result<Decoded, ReadError> {
        let record = self.record;
        if record.body.len() != self.length {
            return Err(ReadError::Record(record.key, RecordError::Short));
        }
        if checksum(record.key, &record.body) != record.checksum {
            return Err(ReadError::Record(record.key, RecordError::Checksum));
        }
        Ok(record)
    }
}

/// A decoded record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// Key of the record.
    pub key: Key,
    /// Checksum of the record.
    pub checksum: u64,
    /// Body of the record.
    pub body: Vec<u8>,
    /// Number of parts in which the record is stored.
    pub parts: u16,
}

impl Decoded {
    /// Returns the size of all parts without their keys, in bytes.
    #[must_use]
    pub fn stored_bytes(&self) -> usize {
        HEAD_BYTES + self.body.len()
    }
}

/// Returns the checksum of a body under a key.
fn checksum(key: Key, body: &[u8]) -> u64 {
    // The key is the seed of the hash. That is faster than hashing a copy of key and body. Kind,
    // group and index are usually small numbers, so odd multipliers first spread them over all
    // bits.
    let place = (key.kind as u64)
        .wrapping_mul(0x9E37_79B9_7F4A_7C15)
        .wrapping_add(key.group.wrapping_mul(0xC2B2_AE3D_27D4_EB4F))
        .wrapping_add(key.index.wrapping_mul(0x1656_67B1_9E37_79F9));
    XxHash3_64::oneshot_with_seed(place, body)
}

/// Decodes records from a sequence of parts. A record is returned when the next one begins.
#[derive(Debug, Default)]
pub struct RunReader {
    open: Option<Assembly>,
}

impl RunReader {
    /// Adds the next part. Returns the previous record if this part begins a new one.
    ///
    /// # Errors
    ///
    /// When a record is invalid.
    pub fn push(&mut self, key: Key, value: &[u8]) -> Result<Option<Decoded>, ReadError> {
        let invalid = |error| ReadError::Record(key, error);
        if key.part > 0 && key.kind == Kind::Entry {
            let open = self.open.as_mut().ok_or(invalid(RecordError::Short))?;
            open.add(key, value).map_err(invalid)?;
            return Ok(None);
        }
        let done = self.end()?;
        self.open = Some(Assembly::start(key, value).map_err(invalid)?);
        Ok(done)
    }

    /// Ends the sequence and returns the last record.
    ///
    /// # Errors
    ///
    /// When a record is invalid.
    pub fn end(&mut self) -> Result<Option<Decoded>, ReadError> {
        self.open.take().map(Assembly::finish).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(key: Key, record: &Record) -> Vec<(Key, Vec<u8>)> {
        let numbered = (0_u16..).zip(&record.parts);
        numbered.map(|(part, value)| (key.with_part(part), value.clone())).collect()
    }

    fn read(parts: &[(Key, Vec<u8>)]) -> Result<Vec<Decoded>, RecordError> {
        let mut run = RunReader::default();
        let pushed = parts.iter().map(|(key, value)| run.push(*key, value));
        let mut records = pushed.collect::<Result<Vec<_>, _>>().map_err(reason)?;
        records.push(run.end().map_err(reason)?);
        Ok(records.into_iter().flatten().collect())
    }

    fn reason(error: ReadError) -> RecordError {
        match error {
            ReadError::Record(_, error) => error,
            ReadError::Engine(_) | ReadError::Key(_) => panic!("not about a record: {error}"),
        }
    }

    #[test]
    fn flipped_bits_and_missing_bytes_are_detected() {
        let key = Key::entry(7, 9);
        for body_bytes in [0, 1, 100, PART_BYTES, 2 * PART_BYTES] {
            let body: Vec<u8> = (0_u8..251).cycle().take(body_bytes).collect();
            let parts = stored(key, &Record::encode(key, &body).expect("short enough"));
            assert_eq!(read(&parts).expect("whole")[0].body, body);
            for part in 0..parts.len() {
                for at in [0, 1, 5, 9, 12, parts[part].1.len() - 1] {
                    let mut bad = parts.clone();
                    let at = at.min(bad[part].1.len() - 1);
                    bad[part].1[at] ^= 4;
                    assert!(read(&bad).is_err(), "bit flipped at {at} of part {part}");
                }
                let mut cut = parts.clone();
                cut[part].1.pop();
                assert!(read(&cut).is_err(), "part {part} cut");
                let mut long = parts.clone();
                long[part].1.push(0);
                assert!(read(&long).is_err(), "part {part} lengthened");
                let mut gone = parts.clone();
                gone.remove(part);
                assert!(gone.is_empty() || read(&gone).is_err(), "part {part} gone");
            }
        }
    }

    #[test]
    fn a_record_under_another_key_is_detected() {
        let record = Record::encode(Key::entry(1, 5), b"five").expect("short enough");
        for elsewhere in
            [Key::entry(1, 6), Key::entry(2, 5), Key::single(Kind::Vote, 1), Key::HEADER]
        {
            let parts = [(elsewhere, record.parts[0].clone())];
            assert_eq!(read(&parts), Err(RecordError::Checksum), "at {elsewhere}");
        }
    }

    #[test]
    fn an_unknown_version_is_reported() {
        let key = Key::entry(1, 1);
        let mut parts = stored(key, &Record::encode(key, b"x").expect("short enough"));
        parts[0].1[0] = 2;
        assert_eq!(read(&parts), Err(RecordError::Version(2)));
    }
}
