//! Converts a node's Welcome to the engine's own type. `espalier_proto::convert` converts the types
//! that nodes and peers share.

use espalier_media::{KeyError, TrustedKeys};
use espalier_peer_core as core;
use espalier_proto::v1;

/// Returns the trusted keys and the incarnation from a Welcome.
///
/// # Errors
///
/// A public key is malformed.
pub(crate) fn welcome(welcome: &v1::Welcome) -> Result<core::Welcome, KeyError> {
    let keys = welcome.public_keys.iter().map(AsRef::as_ref);
    Ok(core::Welcome { incarnation: welcome.incarnation, keys: TrustedKeys::from_encoded(keys)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_keys_are_refused() {
        let message = v1::Welcome { public_keys: vec![vec![1, 2]], ..Default::default() };
        assert!(welcome(&message).is_err());
    }
}
