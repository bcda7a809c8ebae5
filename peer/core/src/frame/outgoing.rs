//! An encoded frame: a short header and a shared payload.

use bytes::Bytes;

use super::{DATA_HEADER_LENGTH, FrameKind};

/// A frame to send as one message: [`header`](Self::header), then [`payload`](Self::payload).
///
/// The frame contains its header and shares its payload with the ring. Sending a chunk to many
/// children therefore allocates and copies nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutgoingFrame {
    header: [u8; DATA_HEADER_LENGTH],
    header_length: u8,
    payload: Bytes,
}

impl OutgoingFrame {
    /// Combines a header and a payload. A header longer than [`DATA_HEADER_LENGTH`] bytes is
    /// truncated.
    pub(super) fn new(kind: FrameKind, rest: &[u8], payload: Bytes) -> Self {
        let mut header = [0; DATA_HEADER_LENGTH];
        header[0] = kind as u8;
        let length = rest.len().min(DATA_HEADER_LENGTH - 1);
        header[1..=length].copy_from_slice(&rest[..length]);
        let header_length = u8::try_from(length + 1).unwrap_or(u8::MAX);
        Self { header, header_length, payload }
    }

    /// Returns the first bytes of the message, including the kind byte.
    #[must_use]
    pub fn header(&self) -> &[u8] {
        &self.header[..usize::from(self.header_length)]
    }

    /// Returns the bytes after the header.
    #[must_use]
    pub fn payload(&self) -> &Bytes {
        &self.payload
    }

    /// Returns the length of the whole message in bytes.
    #[must_use]
    pub fn length(&self) -> u64 {
        u64::from(self.header_length) + self.payload.len() as u64
    }

    /// Copies the whole message into one buffer, for tests and for transports that need it.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        [self.header(), &self.payload[..]].concat().into()
    }
}
