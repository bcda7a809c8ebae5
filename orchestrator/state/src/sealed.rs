//! Bytes that the state stores without interpreting them: sealed secrets, and a signer's state.

use core::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The most bytes that one [`Sealed`] may hold.
pub const MAX_SEALED_BYTES: usize = 4 << 20;

/// Opaque bytes. The debug output shows only their number.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Sealed(Arc<Vec<u8>>);

impl Sealed {
    /// Wraps the bytes without a change.
    pub fn new(bytes: Vec<u8>) -> Self {
        Self(Arc::new(bytes))
    }

    /// Returns the bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn is_too_long(&self) -> bool {
        self.0.len() > MAX_SEALED_BYTES
    }
}

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sealed({} bytes)", self.0.len())
    }
}

impl Serialize for Sealed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Sealed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // In the stored formats, bytes and a list of bytes look the same.
        Vec::deserialize(deserializer).map(Self::new)
    }
}
