//! Identifies the original caller when one node forwards a call to another.
//!
//! A node's certificate gives access to the listener for nodes, but no rights over channels.
//! Therefore a forwarded call carries a header with its original caller and that caller's rights.
//! The header is authenticated with a key that is derived from the cluster's key. A certificate
//! alone is not enough to forge it.

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::Mac as _;
use http::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};

use super::Caller;
use crate::clock::now;
use crate::credentials::{AccessError, Grant};
use crate::secret;

const HEADER: HeaderName = HeaderName::from_static("espalier-caller");
const LABEL: &[u8] = b"espalier.caller.v1\0";
/// How long the header is valid.
const VALIDITY_SECONDS: u64 = 300;

/// Writes and reads the header. All nodes with the same cluster key can read each other's.
pub struct CallerSigner([u8; 32]);

#[derive(Serialize, Deserialize)]
struct SignedCaller {
    token: String,
    from: Option<IpAddr>,
    grant: Grant,
    /// Seconds since the Unix epoch.
    at: u64,
}

impl CallerSigner {
    /// Derives the key from the cluster's key.
    pub fn new(cluster_key: &[u8; 32]) -> Self {
        let key = secret::mac(cluster_key, &[LABEL]).finalize();
        Self(key.into_bytes().into())
    }

    pub(super) fn write(&self, caller: &Caller, headers: &mut HeaderMap) {
        let signed = SignedCaller {
            token: caller.token.clone(),
            from: caller.address,
            grant: caller.grant.clone(),
            at: now(),
        };
        let signed = serde_json::to_vec(&signed).unwrap_or_default();
        let tag = secret::mac(&self.0, &[&signed]).finalize().into_bytes();
        let text = URL_SAFE_NO_PAD.encode([&tag[..], &signed].concat());
        if let Ok(value) = HeaderValue::try_from(text) {
            headers.insert(HEADER, value);
        }
    }

    /// Returns the caller that another node has named; `None` if the header is missing or forged.
    /// It is an error if the header is too old, or the two nodes' clocks differ by as much.
    pub(super) fn read(
        self: &Arc<Self>,
        headers: &HeaderMap,
    ) -> Option<Result<Caller, AccessError>> {
        let bytes = URL_SAFE_NO_PAD.decode(headers.get(HEADER)?).ok()?;
        let (tag, signed) = bytes.split_first_chunk::<32>()?;
        secret::mac(&self.0, &[signed]).verify_slice(tag).ok()?;
        let signed: SignedCaller = serde_json::from_slice(signed).ok()?;
        let seconds = signed.at.abs_diff(now());
        if seconds > VALIDITY_SECONDS {
            return Some(Err(AccessError::Clock { seconds }));
        }
        Some(Ok(Caller {
            token: signed.token,
            address: signed.from,
            grant: signed.grant,
            signer: Arc::clone(self),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_with_the_clusters_key_can_name_a_caller() {
        let signer = Arc::new(CallerSigner::new(&[1; 32]));
        let caller = Caller {
            token: "ci".to_owned(),
            address: Some(IpAddr::from([192, 0, 2, 1])),
            grant: Grant::all(),
            signer: Arc::clone(&signer),
        };
        let mut headers = HeaderMap::new();
        assert!(signer.read(&headers).is_none());
        caller.sign(&mut headers);
        let read = signer.read(&headers).unwrap().unwrap();
        assert_eq!((read.token, read.address), (caller.token, caller.address));
        assert_eq!(read.grant, caller.grant);
        assert!(Arc::new(CallerSigner::new(&[2; 32])).read(&headers).is_none());
        let text = headers[HEADER].to_str().unwrap().to_owned();
        for at in [0, 40, 60, text.len() - 1] {
            let mut bytes = text.clone().into_bytes();
            bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
            headers.insert(HEADER, HeaderValue::from_bytes(&bytes).unwrap());
            assert!(signer.read(&headers).is_none(), "{at}");
        }
    }
}
