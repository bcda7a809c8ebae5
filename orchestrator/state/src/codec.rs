//! The encoding of entries: the version comes first, so that a program can recognise an entry that
//! it does not know.
//!
//! postcard encodes the rest. Changing a serialized type changes the format, which requires a new
//! version.

use core::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The most bytes of an entry that is written or read.
pub const MAX_ENTRY_BYTES: usize = 128 << 20;

/// The reason why bytes of the log or of a snapshot cannot be used. A node that finds such bytes in
/// its log must stop the group, because other nodes may have understood them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A newer release wrote it, in a version that this program does not know.
    #[error("{what} has version {version}, which this program does not know")]
    UnknownVersion {
        /// The kind of data.
        what: &'static str,
        /// The version that it has.
        version: u16,
    },
    /// A newer release wrote it, and it is of a kind that this program does not know.
    #[error("{what} is of kind {kind}, which this program does not know")]
    UnknownKind {
        /// The kind of data.
        what: &'static str,
        /// The number of the unknown kind.
        kind: u16,
    },
    /// No version of the program writes such bytes.
    #[error("{what} is damaged")]
    Damaged {
        /// The expected kind of data.
        what: &'static str,
    },
    /// There are more bytes than [`MAX_ENTRY_BYTES`].
    #[error("{what} has {bytes} bytes, which exceeds the limit")]
    TooLong {
        /// The expected kind of data.
        what: &'static str,
        /// The number of bytes.
        bytes: usize,
    },
}

/// The error for an entry that is longer than [`MAX_ENTRY_BYTES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an entry would have {bytes} bytes, which exceeds the limit")]
pub struct EntryTooLong {
    /// The number of bytes.
    pub bytes: usize,
}

/// Encodes a sequence of values.
#[derive(Debug, Default)]
pub(super) struct Writer {
    pub(super) bytes: Vec<u8>,
}

impl Writer {
    pub(super) fn put<T: Serialize + ?Sized>(&mut self, value: &T) {
        postcard::to_extend(value, &mut self.bytes)
            .expect("invariant: a growing buffer takes every value of the state");
    }

    /// Writes the length of the bytes, then the bytes.
    pub(super) fn put_nested(&mut self, bytes: &[u8]) {
        self.put(&bytes.len());
        self.bytes.extend_from_slice(bytes);
    }

    pub(super) fn finish(mut self) -> Result<Vec<u8>, EntryTooLong> {
        let bytes = self.bytes.len();
        if bytes > MAX_ENTRY_BYTES {
            return Err(EntryTooLong { bytes });
        }
        // The log keeps these bytes in memory for long.
        self.bytes.shrink_to_fit();
        Ok(self.bytes)
    }
}

/// Decodes a sequence of values.
#[derive(Debug)]
pub(super) struct Reader<'a> {
    what: &'static str,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Makes a reader; `what` names the data in errors.
    pub(super) fn new(what: &'static str, bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let rest = bytes;
        if bytes.len() > MAX_ENTRY_BYTES {
            let bytes = bytes.len();
            return Err(DecodeError::TooLong { what, bytes });
        }
        Ok(Self { what, rest })
    }

    pub(super) fn damaged(&self) -> DecodeError {
        DecodeError::Damaged { what: self.what }
    }

    /// Reads a version and refuses every version except `known`.
    pub(super) fn version(&mut self, known: u16) -> Result<u16, DecodeError> {
        let what = self.what;
        let version = self.take()?;
        if version == known {
            Ok(version)
        } else {
            Err(DecodeError::UnknownVersion { what, version })
        }
    }

    /// Returns the number of the next operation without reading it. Refuses those that are newer
    /// than `newest`.
    pub(super) fn kind(&self, newest: u16) -> Result<u16, DecodeError> {
        let (what, (kind, _)) = (self.what, self.next()?);
        if (1..=newest).contains(&kind) {
            Ok(kind)
        } else {
            Err(DecodeError::UnknownKind { what, kind })
        }
    }

    pub(super) fn take<T: DeserializeOwned>(&mut self) -> Result<T, DecodeError> {
        let (value, rest) = self.next()?;
        self.rest = rest;
        Ok(value)
    }

    fn next<T: DeserializeOwned>(&self) -> Result<(T, &'a [u8]), DecodeError> {
        postcard::take_from_bytes(self.rest).map_err(|_| self.damaged())
    }

    pub(super) fn take_nested(&mut self) -> Result<&'a [u8], DecodeError> {
        let length = self.take()?;
        let split = self.rest.split_at_checked(length);
        let (nested, rest) = split.ok_or(self.damaged())?;
        self.rest = rest;
        Ok(nested)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Checks that no bytes are left.
    pub(super) fn finish(self) -> Result<(), DecodeError> {
        if self.is_empty() { Ok(()) } else { Err(self.damaged()) }
    }
}

/// Encodes times as whole milliseconds, like the channel's time. The highest value stands for
/// [`Duration::MAX`].
pub mod millis {
    use super::Duration;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(time: &Duration, to: S) -> Result<S::Ok, S::Error> {
        of(*time).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        u64::deserialize(from).map(from_millis)
    }

    /// Returns the number of whole milliseconds.
    pub fn of(time: Duration) -> u64 {
        u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
    }

    fn from_millis(millis: u64) -> Duration {
        match millis {
            u64::MAX => Duration::MAX,
            millis => Duration::from_millis(millis),
        }
    }

    /// The same for optional times.
    pub(crate) mod option {
        use super::{Duration, from_millis, of};
        use serde::{Deserialize, Deserializer, Serialize, Serializer};

        pub(crate) fn serialize<S: Serializer>(
            time: &Option<Duration>,
            to: S,
        ) -> Result<S::Ok, S::Error> {
            time.map(of).serialize(to)
        }

        pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
            from: D,
        ) -> Result<Option<Duration>, D::Error> {
            Ok(Option::<u64>::deserialize(from)?.map(from_millis))
        }
    }
}
