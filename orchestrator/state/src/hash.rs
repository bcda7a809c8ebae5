//! The hash of a state: a sum over the hashes of its records, so that an update costs only what it
//! changes.
//!
//! Equal states have equal hashes on every machine and in every run. The hash detects accidental
//! differences. It does not protect against an attacker who constructs records to match it.

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;

use crate::codec::Writer;

/// The hash of a state, or of a part of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StateHash(pub u128);

impl core::fmt::Display for StateHash {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The kind of a record, so that equal bytes of different kinds have different hashes.
#[derive(Debug, Clone, Copy, Serialize)]
pub(super) enum Kind {
    Peer,
    Separation,
    Suspect,
    Channel,
    Meta,
    Nats,
    Program,
    Event,
    Conditions,
    CellTable,
    Cell,
    Places,
}

impl StateHash {
    pub(super) fn of<T: Serialize>(kind: Kind, record: &T) -> Self {
        let mut writer = Writer::default();
        writer.bytes.reserve(256);
        writer.put(&(kind, record));
        Self(XxHash3_128::oneshot(&writer.bytes))
    }

    pub(super) fn add(&mut self, part: Self) {
        self.0 = self.0.wrapping_add(part.0);
    }

    pub(super) fn remove(&mut self, part: Self) {
        self.0 = self.0.wrapping_sub(part.0);
    }
}
