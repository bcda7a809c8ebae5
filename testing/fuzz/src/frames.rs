//! The input is the messages of a link, which `||` separates. It is also read as a statement.

use std::sync::LazyLock;

use bytes::Bytes;
use ed25519_dalek::{Signer as _, SigningKey};
use espalier_media::{SIGNING_DOMAIN, SignedStatement, Statement, StatementKey, TrustedKeys};
use espalier_peer_core::Bundle;
use espalier_peer_core::frame::{Frame, Ping};

const SEED: [u8; 32] = [7; 32];
/// An input with this beginning is signed. That takes too long to do it for each.
const SIGNED: &[u8] = b"signed:";

static KEYS: LazyLock<(SigningKey, StatementKey)> =
    LazyLock::new(|| (SigningKey::from_bytes(&SEED), StatementKey::from_seed(&SEED)));

pub(crate) fn run(input: &[u8]) {
    match input.strip_prefix(SIGNED) {
        Some(payload) => statement(payload),
        None => link(Bytes::copy_from_slice(input)),
    }
}

fn link(mut rest: Bytes) {
    let mut bundle = Bundle::default();
    while !rest.is_empty() {
        let end = rest.windows(2).position(|window| window == b"||").unwrap_or(rest.len());
        let message = rest.slice(..end);
        rest = rest.slice(rest.len().min(end + 2)..);
        if let Ok(ping) = Ping::decode(&message) {
            assert_eq!(ping.encode()[..], message);
        }
        let Ok(ready) = bundle.receive(message) else { return };
        for frame in ready.into_iter().flat_map(Frame::decode) {
            assert_eq!(Frame::decode(frame.encode().to_bytes()), Ok(frame));
        }
    }
}

fn statement(payload: &[u8]) {
    let (raw, key) = &*KEYS;
    let trusted = TrustedKeys::new([key.public_key()]);
    let id = key.public_key().id();
    let signature = raw.sign(&[SIGNING_DOMAIN, payload].concat()).to_bytes();
    let payload = Bytes::copy_from_slice(payload);
    assert!(SignedStatement::decode(payload.clone(), &trusted).is_err());
    let Ok(signed) = SignedStatement::from_parts(payload, &signature, &id.0, &trusted) else {
        return;
    };
    if let Statement::Master(master) = signed.statement() {
        drop((master.default_tracks(), master.elsewhere(&master.tracks[0].uri)));
    }
    let again = SignedStatement::sign(signed.statement().clone(), key);
    assert_eq!(again.as_ref().map(SignedStatement::statement), Ok(signed.statement()));
}
