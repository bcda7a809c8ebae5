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
use futures::future::BoxFuture;
use futures::{FutureExt as _, Stream, stream};
use tokio::sync::mpsc;
use tonic::{Request, Response, Status};
use url::Url;

use crate::feed::{FeedError, Subscription};
use crate::handle::SignerHandle;
use crate::{convert, time_shift};

/// After this time without a message, a stream gets one that says nothing new. Proxies close
/// streams that are silent for 30 to 60 seconds.
pub const KEEPALIVE: Duration = Duration::from_secs(20);

/// The number of segments with which a feed of recent ones begins.
const RECENT: usize = 64;
/// The maximum number of tracks in a time-shifted feed.
const MAX_PLACES: usize = 8;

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
        if request.time_shift.as_ref().is_some_and(|it| it.places.len() > MAX_PLACES) {
            return Err(Status::invalid_argument(format!("name at most {MAX_PLACES} places")));
        }
        // The stream does not hold the handle, so the signer stops when its host drops it.
        let (feed, (out, messages)) = (Arc::clone(signer.feed()), mpsc::channel(1));
        let source = if let Some(shift) = request.time_shift {
            time_shift::Call { feed, channel: request.channel, shift, out }.serve().boxed()
        } else {
            let segments = if request.recent { RECENT } else { usize::MAX };
            let subscription = feed.subscribe_to_newest(request.parts, segments);
            pass_on(subscription.with_unread(request.unread), out).boxed()
        };
        let open = OpenFeed { source, messages, _counted: counted };
        Ok(Box::pin(stream::try_unfold(open, next_message)))
    }

    fn find(&self, channel: &str) -> Result<SignerHandle, Status> {
        self.lookup.signer(channel).ok_or_else(|| {
            Status::not_found(format!("this node has no signer for channel {channel:?}"))
        })
    }
}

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
    /// Sends the messages, and returns why they end.
    source: BoxFuture<'static, Status>,
    messages: mpsc::Receiver<FeedMessage>,
    /// Released when the client closes the stream.
    _counted: Counted,
}

async fn next_message(mut open: OpenFeed) -> Result<Option<(FeedMessage, OpenFeed)>, Status> {
    let message = tokio::select! {
        biased;
        end = &mut open.source => return Err(end),
        Some(message) = open.messages.recv() => message,
        () = tokio::time::sleep(KEEPALIVE) => FeedMessage::default(),
    };
    Ok(Some((message, open)))
}

async fn pass_on(mut subscription: Subscription, out: mpsc::Sender<FeedMessage>) -> Status {
    // Waiting for room first lets the last message out before the error.
    while let Ok(room) = out.reserve().await {
        match subscription.next().await {
            Ok(event) => room.send(convert::to_message(&event)),
            Err(lagged @ FeedError::Lagged(_)) => {
                return Status::resource_exhausted(format!("{lagged}: subscribe again"));
            }
            Err(FeedError::Closed) => break,
        }
    }
    Status::unavailable("the signer stopped")
}
