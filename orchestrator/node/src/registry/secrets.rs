//! The secrets that all nodes share. The first leader of the meta group generates them.

use std::sync::Arc;
use std::time::Duration;

use ed25519_dalek::SigningKey;
use espalier_orchestrator_core::state::{MetaEntry, MetaOp};
use openraft::async_runtime::WatchReceiver as _;

use super::Registry;
use crate::registry::seal::SealError;
use crate::secret;

const TICKET_KEY: &str = "ticket key";
const ISSUER_KEY: &str = "viewer issuer's key";
/// The longest wait for a change of the meta group before its state is read again.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The secrets that the nodes share, apart from the channels' keys.
#[derive(Clone, PartialEq, Eq)]
pub struct NodeSecrets {
    /// The HMAC key of resume tickets.
    pub ticket_key: [u8; 32],
    /// The key that signs viewer tokens issued by the nodes.
    pub(crate) issuer_key: SigningKey,
}

/// Why the nodes' secrets cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SecretsError {
    /// A secret cannot be unsealed.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// A secret has the wrong length.
    #[error("the {0} has the wrong length")]
    Length(&'static str),
}

impl Registry {
    /// Returns the nodes' secrets. Waits until they exist, for which the meta group may first need
    /// a leader.
    ///
    /// # Errors
    /// Returns an error when this node's key cannot unseal them.
    pub async fn secrets(&self) -> Result<NodeSecrets, SecretsError> {
        let mut applied = self.cluster.meta().applied();
        let mut leadership = self.cluster.meta().leadership();
        loop {
            if let Some(secrets) = self.known_secrets()? {
                return Ok(secrets);
            }
            self.make_missing().await?;
            // The wait has a time limit because a leader may have generated only some of the
            // secrets.
            let news = async {
                tokio::select! {
                    _changed = applied.changed() => {}
                    _changed = leadership.changed() => {}
                }
            };
            let _waited = tokio::time::timeout(CHECK_INTERVAL, news).await;
        }
    }

    fn known_secrets(&self) -> Result<Option<NodeSecrets>, SecretsError> {
        let (Some(ticket_key), Some(issuer)) = (self.secret(TICKET_KEY)?, self.secret(ISSUER_KEY)?)
        else {
            return Ok(None);
        };
        let issuer_key = SigningKey::from_bytes(&issuer);
        Ok(Some(NodeSecrets { ticket_key, issuer_key }))
    }

    fn secret(&self, name: &'static str) -> Result<Option<[u8; 32]>, SecretsError> {
        let sealed = self.cluster.meta().read(|_, state| state.secrets().get(name).cloned());
        let Some(sealed) = sealed else {
            return Ok(None);
        };
        let opened = self.sealer.open(name, &sealed)?;
        let key = opened.try_into().map_err(|_| SecretsError::Length(name))?;
        Ok(Some(key))
    }

    /// Returns the operations that replace the current secrets with these.
    pub(super) fn secret_ops(&self, secrets: &NodeSecrets) -> Result<Vec<MetaOp>, SealError> {
        let issuer_key = secrets.issuer_key.to_bytes();
        Ok(vec![
            self.secret_op(TICKET_KEY.to_owned(), &secrets.ticket_key)?,
            self.secret_op(ISSUER_KEY.to_owned(), &issuer_key)?,
        ])
    }

    /// Calls `publish` whenever the secrets have changed, which happens when a backup is restored.
    pub async fn follow_secrets(
        self: Arc<Self>,
        mut known: NodeSecrets,
        publish: impl Fn(&NodeSecrets),
    ) {
        let mut applied = self.cluster.meta().applied();
        while applied.changed().await.is_ok() {
            match self.known_secrets() {
                Ok(Some(secrets)) if secrets != known => {
                    tracing::info!("a restored backup has replaced the shared keys");
                    publish(&secrets);
                    known = secrets;
                }
                Ok(_) => {}
                Err(error) => tracing::error!(%error, "the shared keys cannot be decrypted"),
            }
        }
    }

    /// Generates the missing secrets if this node leads the meta group. It proposes them in its
    /// term, so that two leaders cannot both generate the same secret.
    async fn make_missing(&self) -> Result<(), SecretsError> {
        let meta = self.cluster.meta();
        let Some(term) = meta.current_leadership().leading_term() else {
            return Ok(());
        };
        let mut ops = Vec::new();
        for name in [TICKET_KEY, ISSUER_KEY] {
            if self.secret(name)?.is_none() {
                ops.push(self.secret_op(name.to_owned(), &secret::random::<32>())?);
            }
        }
        let entry = MetaEntry::new(term, ops).encode();
        let entry = entry.expect("invariant: an entry with two keys is short");
        if let Err(error) = meta.propose(term, entry.into()).await {
            tracing::debug!(%error, "this node did not create the nodes' secrets");
        }
        Ok(())
    }
}
