//! The keys with which this node issues and checks viewer tokens and resume tickets. They can
//! change while the node runs, because a restored backup replaces the keys that the nodes share.

use std::sync::Arc;

use ed25519_dalek::pkcs8::EncodePrivateKey as _;
use ed25519_dalek::pkcs8::spki::der::pem::LineEnding;
use espalier_token::{IssuerKey, VerifierKey};
use tokio::sync::watch;

use super::ticket::TicketKey;
use crate::registry::NodeSecrets;

/// The keys derived from the secrets that the nodes share and from this node's configuration.
pub struct Keys {
    /// Makes and checks resume tickets.
    pub(crate) tickets: TicketKey,
    /// Signs viewer tokens.
    pub issuer: IssuerKey,
    /// Verifies viewer tokens: the key of the cluster's nodes, and those of the configured issuers.
    pub viewers: Vec<VerifierKey>,
}

/// The current keys.
pub type SharedKeys = watch::Receiver<Arc<Keys>>;

impl Keys {
    /// Derives the keys.
    ///
    /// # Errors
    /// If the nodes' issuer key cannot be used. The error is a description for people.
    pub fn new(secrets: &NodeSecrets, issuers: &[VerifierKey]) -> Result<Self, String> {
        let pem =
            secrets.issuer_key.to_pkcs8_pem(LineEnding::LF).map_err(|error| error.to_string())?;
        let issuer = IssuerKey::from_pem(pem.as_bytes()).map_err(|error| error.to_string())?;
        let own = VerifierKey::from_ed25519(&secrets.issuer_key.verifying_key().to_bytes());
        Ok(Self {
            tickets: TicketKey::new(secrets.ticket_key),
            issuer,
            viewers: std::iter::once(own).chain(issuers.iter().cloned()).collect(),
        })
    }
}
