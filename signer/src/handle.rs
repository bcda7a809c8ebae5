//! The handle to a running signer, whether it signs in this process or mirrors a remote signer.

use std::sync::Arc;

use espalier_media::{MasterHeader, PublicKey};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::credentials::Origin;
use crate::feed::{StatementFeed, Subscription};
use crate::state::SignerState;
use crate::status::SignerStatus;

/// A handle to a running signer. Clones refer to the same signer. It stops on
/// [`shutdown`](Self::shutdown) or when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct SignerHandle {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    feed: Arc<StatementFeed>,
    status: watch::Receiver<SignerStatus>,
    state: watch::Receiver<SignerState>,
    keys: Vec<PublicKey>,
    origin: watch::Receiver<Origin>,
    cancel: CancellationToken,
    tasks: TaskTracker,
}

impl SignerHandle {
    pub(crate) fn new(
        feed: Arc<StatementFeed>,
        status: watch::Receiver<SignerStatus>,
        state: watch::Receiver<SignerState>,
        keys: Vec<PublicKey>,
        origin: watch::Receiver<Origin>,
        cancel: CancellationToken,
        tasks: TaskTracker,
    ) -> Self {
        let shared = Shared { feed, status, state, keys, origin, cancel, tasks };
        Self { shared: Arc::new(shared) }
    }

    /// Subscribes to the signer's statements: first the current ones, then each new one. With
    /// `parts`, the subscription includes the tracks of parts.
    #[must_use]
    pub fn subscribe(&self, parts: bool) -> Subscription {
        self.shared.feed.subscribe(parts)
    }

    /// Returns the feed of statements.
    #[must_use]
    pub fn feed(&self) -> &Arc<StatementFeed> {
        &self.shared.feed
    }

    /// Returns the current master header, or `None` if there is none yet.
    #[must_use]
    pub fn master(&self) -> Option<MasterHeader> {
        self.shared.feed.master()
    }

    /// Returns the current status of the origin and its tracks.
    #[must_use]
    pub fn status(&self) -> SignerStatus {
        self.shared.status.borrow().clone()
    }

    /// Returns a receiver for changes of the status.
    #[must_use]
    pub fn watch_status(&self) -> watch::Receiver<SignerStatus> {
        self.shared.status.clone()
    }

    /// Returns a receiver for the state that the host must store for a restart. The state of a
    /// mirror never changes, because a mirror has nothing to store.
    #[must_use]
    pub fn watch_state(&self) -> watch::Receiver<SignerState> {
        self.shared.state.clone()
    }

    /// Returns the public keys of the signer.
    #[must_use]
    pub fn public_keys(&self) -> &[PublicKey] {
        &self.shared.keys
    }

    /// Returns the origin's playlist URI.
    #[must_use]
    pub fn origin_uri(&self) -> String {
        self.shared.origin.borrow().uri.clone()
    }

    /// Stops the signer, ends all subscriptions, and waits until all tasks have ended.
    pub async fn shutdown(&self) {
        self.shared.cancel.cancel();
        self.shared.feed.close();
        self.shared.tasks.close();
        self.shared.tasks.wait().await;
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.cancel.cancel();
        self.feed.close();
    }
}
