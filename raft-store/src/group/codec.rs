//! Encodes the bodies of records with postcard.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::StoreError;
use crate::group::stored::StoredTypes;
use crate::key::Key;

/// Encodes a body.
pub(super) fn encode(value: &impl Serialize) -> Result<Vec<u8>, StoreError> {
    postcard::to_vec(value)
        .map_err(|error| StoreError::Unreadable(format!("a record cannot be encoded: {error}")))
}

/// Decodes a body. Trailing bytes are an error.
pub(super) fn decode<T: DeserializeOwned>(key: Key, body: &[u8]) -> Result<T, StoreError> {
    let problem = match postcard::take_from_bytes(body) {
        Ok((value, [])) => return Ok(value),
        Ok((_, rest)) => format!("{key} has {} extra bytes", rest.len()),
        Err(error) => format!("{key} cannot be decoded: {error:?}"),
    };
    Err(StoreError::Unreadable(problem))
}

/// Decodes a log entry.
pub(super) fn decode_entry<C: StoredTypes>(key: Key, body: &[u8]) -> Result<C::Entry, StoreError> {
    C::entry_in(decode(key, body)?)
        .map_err(|reason| StoreError::Unreadable(format!("{key} cannot be used: {reason}")))
}
