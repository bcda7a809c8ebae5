//! The gRPC service that serves the statements of signers.
//!
//! This module does not check who may read. The host wraps the service in its own access checks.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use espalier_proto::v1::signer_service_server::{SignerService, SignerServiceServer};
use espalier_proto::v1::{FeedMessage, GetSignerRequest, Signer, WatchStatementsRequest};
use futures::{Stream, stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Request, Response, Status};
use url::Url;

use crate::convert;
use crate::feed::{FeedError, Subscription};
use crate::handle::SignerHandle;

/// After this time without a message, a stream gets one that says nothing new. Proxies close
/// streams that are silent for 30 to 60 seconds.
pub const KEEPALIVE: Duration = Duration::from_secs(20);

/// Finds the signer of a channel.
pub trait SignerLookup: Send + Sync + 'static {
    /// Returns the signer of the channel with this id.
    fn signer(&self, channel: &str) -> Option<SignerHandle>;
}

/// A signer with a single channel serves it under any channel id.
impl SignerLookup for SignerHandle {
    fn signer(&self, _channel: &str) -> Option<SignerHandle> {
        Some(self.clone())
    }
}

impl<L: SignerLookup> SignerLookup for Arc<L> {
    fn signer(&self, channel: &str) -> Option<SignerHandle> {
        self.as_ref().signer(channel)
    }
}

/// The limits of a [`StatementService`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServiceLimits {
    /// The maximum number of open feeds over all channels.
    pub max_streams: usize,
}

impl Default for ServiceLimits {
    fn default() -> Self {
        Self { max_streams: 4_096 }
    }
}

/// Serves `espalier.v1.SignerService`.
#[derive(Debug)]
pub struct StatementService<L> {
    lookup: L,
    streams: Arc<Semaphore>,
}

impl<L: SignerLookup> StatementService<L> {
    /// Creates the service.
    pub fn new(lookup: L, limits: ServiceLimits) -> Self {
        Self { lookup, streams: Arc::new(Semaphore::new(limits.max_streams)) }
    }

    /// Wraps the service for a tonic router.
    pub fn into_server(self) -> SignerServiceServer<Self> {
        SignerServiceServer::new(self)
    }

    fn find(&self, channel: &str) -> Result<SignerHandle, Status> {
        self.lookup.signer(channel).ok_or_else(|| {
            Status::not_found(format!("this node has no signer for channel {channel:?}"))
        })
    }
}

#[tonic::async_trait]
impl<L: SignerLookup> SignerService for StatementService<L> {
    async fn get_signer(
        &self,
        request: Request<GetSignerRequest>,
    ) -> Result<Response<Signer>, Status> {
        let signer = self.find(&request.get_ref().channel)?;
        Ok(Response::new(Signer {
            public_keys: signer.public_keys().iter().map(|key| key.to_bytes().to_vec()).collect(),
            origin_uri: without_secrets(&signer.origin_uri()),
        }))
    }

    type WatchStatementsStream = Pin<Box<dyn Stream<Item = Result<FeedMessage, Status>> + Send>>;

    async fn watch_statements(
        &self,
        request: Request<WatchStatementsRequest>,
    ) -> Result<Response<Self::WatchStatementsStream>, Status> {
        let signer = self.find(&request.get_ref().channel)?;
        let permit = Arc::clone(&self.streams)
            .try_acquire_owned()
            .map_err(|_| Status::resource_exhausted("too many open feeds: try again later"))?;
        let WatchStatementsRequest { parts, unread, .. } = request.into_inner();
        let open =
            OpenFeed { subscription: signer.subscribe(parts).with_unread(unread), _permit: permit };
        // The stream does not hold the handle, so the signer stops when its host drops it.
        Ok(Response::new(Box::pin(stream::try_unfold(Some(open), next_message))))
    }
}

/// Returns a URI without the components that may be secret: user name, password, query and
/// fragment.
#[must_use]
pub fn without_secrets(uri: &str) -> String {
    let Ok(mut url) = Url::parse(uri) else {
        return String::new();
    };
    // Both calls succeed for a URL with a host.
    if url.set_username("").is_err() || url.set_password(None).is_err() {
        return String::new();
    }
    url.set_query(None);
    url.set_fragment(None);
    url.to_string()
}

struct OpenFeed {
    subscription: Subscription,
    /// Released when the client closes the stream.
    _permit: OwnedSemaphorePermit,
}

async fn next_message(
    open: Option<OpenFeed>,
) -> Result<Option<(FeedMessage, Option<OpenFeed>)>, Status> {
    let Some(mut open) = open else {
        return Ok(None);
    };
    let Ok(next) = tokio::time::timeout(KEEPALIVE, open.subscription.next()).await else {
        return Ok(Some((FeedMessage::default(), Some(open))));
    };
    match next {
        Ok(event) => Ok(Some((convert::to_message(&event), Some(open)))),
        Err(lagged @ FeedError::Lagged(_)) => {
            Err(Status::resource_exhausted(format!("{lagged}: subscribe again")))
        }
        Err(FeedError::Closed) => Err(Status::unavailable("the signer stopped")),
    }
}
