//! The gRPC service that serves the statements of signers.
//!
//! This module does not check who may read. The host wraps the service in its own access checks.

use std::net::{IpAddr, Ipv4Addr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use espalier_process::{Counted, NetworkCounts};
use espalier_proto::v1::signer_service_server::{SignerService, SignerServiceServer};
use espalier_proto::v1::{FeedMessage, GetSignerRequest, Signer, WatchStatementsRequest};
use futures::{Stream, stream};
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
    /// The maximum number of open feeds over all channels. One network gets at most half of those left.
    pub max_streams: usize,
}

impl Default for ServiceLimits {
    fn default() -> Self {
        Self { max_streams: 8_192 }
    }
}

/// Serves `espalier.v1.SignerService`.
#[derive(Debug)]
pub struct StatementService<L> {
    lookup: L,
    limits: ServiceLimits,
    feeds: NetworkCounts,
}

impl<L: SignerLookup> StatementService<L> {
    /// Creates the service.
    pub fn new(lookup: L, limits: ServiceLimits) -> Self {
        Self { lookup, limits, feeds: NetworkCounts::default() }
    }

    /// Wraps the service for a tonic router.
    pub fn into_server(self) -> SignerServiceServer<Self> {
        SignerServiceServer::new(self)
    }

    /// Opens a feed for a client whose network may have at most `limit` of them.
    ///
    /// # Errors
    /// `NOT_FOUND` for an unknown channel, and `RESOURCE_EXHAUSTED` if there are too many feeds.
    pub fn open_feed(
        &self,
        request: WatchStatementsRequest,
        client: IpAddr,
        limit: usize,
    ) -> Result<<Self as SignerService>::WatchStatementsStream, Status> {
        let signer = self.find(&request.channel)?;
        let counted = self.feeds.share(client, limit, self.limits.max_streams);
        let counted = counted
            .ok_or_else(|| Status::resource_exhausted("too many open feeds: try again later"))?;
        let subscription = signer.subscribe(request.parts).with_unread(request.unread);
        let open = OpenFeed { subscription, _counted: counted };
        // The stream does not hold the handle, so the signer stops when its host drops it.
        Ok(Box::pin(stream::try_unfold(Some(open), next_message)))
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
        let client = request.remote_addr().map_or(Ipv4Addr::UNSPECIFIED.into(), |it| it.ip());
        self.open_feed(request.into_inner(), client, usize::MAX).map(Response::new)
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
    _counted: Counted,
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
