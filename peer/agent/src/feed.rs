//! Reads the signer's feed while the engine wants it, and passes its messages to the engine.
//!
//! If there are several signers, two feeds are open at the same time. Both carry the same messages,
//! and the engine uses the one that arrives first. So a signer that goes silent, which takes
//! seconds to detect, delays nothing.
//!
//! Two readers share the signers, which are dealt to them in turn, in the order of the Welcome.
//! Each reader tries its signers from the first one on. It waits, with jitter, when all have failed
//! and after each loss. The engine sees a single feed, which is lost when both readers have lost
//! theirs.
//!
//! A new peer needs the feed for its first picture, so it asks its node before the session is open.
//!
//! This module does not verify statements and does not decide whether a feed is needed. The engine
//! does both.

use std::sync::Arc;
use std::time::Duration;

use espalier_media::{ByteRange, ObjectKey};
use espalier_peer_core::{Event, FeedEvent};
use espalier_proto::v1::{self, feed_message::Kind, signer_service_client::SignerServiceClient};
use prost::Message as _;
use tokio::sync::{Mutex, mpsc, watch};
use tonic::transport::{Endpoint, Uri};
use tonic::{Request, Streaming};

use crate::backoff::Backoff;
use crate::endpoint;
use crate::error_chain;

/// How many feeds are open at once, if there are enough signers.
const FEEDS: usize = 2;
/// How long a signer may take to open its feed.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// A feed that was opened longer before the session would make the peer start with old segments.
const EARLY_FOR: Duration = Duration::from_secs(1);

/// What the feed has to do now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FeedPlan {
    /// Whether the engine wants the feed.
    pub(crate) wanted: bool,
    /// The signers' URIs, in order of preference. An empty string stands for the node.
    pub(crate) signers: Vec<String>,
}

impl FeedPlan {
    fn is_ready(&self) -> bool {
        self.wanted && !self.signers.is_empty()
    }
}

/// Reads the feed of one channel.
#[derive(Debug, Clone)]
pub(crate) struct Feed {
    pub(crate) channel: String,
    /// The node that the session is attached to, or was attached to last, and another one if any is
    /// known.
    pub(crate) nodes: watch::Receiver<Vec<Endpoint>>,
    /// The viewer's token. It is sent to nodes only, not to other signers.
    pub(crate) token: String,
    pub(crate) plan: watch::Receiver<FeedPlan>,
    pub(crate) events: mpsc::Sender<Event>,
}

#[derive(Debug, thiserror::Error)]
enum FeedError {
    #[error("the token contains characters that are not allowed in a header")]
    Token,
    #[error("no answer within {OPEN_TIMEOUT:?}")]
    Silent,
    #[error(transparent)]
    Connection(#[from] tonic::transport::Error),
    #[error("{:?}: {}", .0.code(), .0.message())]
    Status(Box<tonic::Status>),
    #[error("the signer ended the feed")]
    Ended,
    #[error("an announcement does not contain a valid object")]
    Announcement,
    #[error("the plan changed")]
    Replanned,
}

impl From<tonic::Status> for FeedError {
    fn from(status: tonic::Status) -> Self {
        Self::Status(Box::new(status))
    }
}

impl Feed {
    /// Runs until the engine's task has ended.
    pub(crate) async fn run(self) {
        let open = Arc::new(Mutex::new(0));
        let readers = (0..FEEDS).map(|hand| {
            let reader = Reader { feed: self.clone(), hand, open: Arc::clone(&open), early: None };
            reader.run()
        });
        futures::future::join_all(readers).await;
    }
}

/// Keeps one of the feeds open.
#[derive(Debug)]
struct Reader {
    feed: Feed,
    /// The reader's index. It uses every [`FEEDS`]th signer, starting with this one.
    hand: usize,
    /// How many feeds are open. Stays locked while an event is sent to the engine, so that the
    /// events arrive in order.
    open: Arc<Mutex<usize>>,
    /// The feed that was opened before the engine wanted it, and its node.
    early: Option<(Uri, Streaming<v1::FeedMessage>)>,
}

/// A signer and how to connect to it.
#[derive(Debug)]
struct Signer {
    /// Empty if the signer is a node.
    uri: String,
    endpoint: Endpoint,
}

impl Reader {
    async fn run(mut self) {
        self.early = tokio::time::timeout(EARLY_FOR, self.open_early()).await.ok().flatten();
        let mut backoff = Backoff::reconnecting();
        loop {
            let Ok(plan) =
                self.feed.plan.wait_for(FeedPlan::is_ready).await.map(|plan| plan.clone())
            else {
                return;
            };
            self.feed.plan.mark_unchanged();
            let mut opened = false;
            for signer in self.signers(&plan) {
                match self.read(&signer, &plan, &mut opened).await {
                    Ok(gone) => match gone {},
                    Err(FeedError::Replanned) => break,
                    Err(error) => {
                        tracing::debug!(
                            signer = signer.uri,
                            error = error_chain(&error),
                            "the feed failed"
                        );
                    }
                }
                if opened {
                    break;
                }
            }
            if opened {
                backoff.reset();
                let mut open = self.open.lock().await;
                *open -= 1;
                if *open == 0 && self.tell(FeedEvent::Lost).await.is_err() {
                    return;
                }
            }
            if !self.pause(backoff.wait()).await {
                return;
            }
        }
    }

    /// Opens the node's feed, and keeps it until the engine wants one.
    async fn open_early(&mut self) -> Option<(Uri, Streaming<v1::FeedMessage>)> {
        let endpoint = self.feed.nodes.borrow().first().filter(|_| self.hand == 0)?.clone();
        let node = Signer { uri: String::new(), endpoint };
        let stream = self.open(&node).await.ok()?;
        self.feed.plan.wait_for(FeedPlan::is_ready).await.ok()?;
        Some((node.endpoint.uri().clone(), stream))
    }

    /// Returns this reader's share of the signers, in order of preference.
    fn signers(&self, plan: &FeedPlan) -> Vec<Signer> {
        let mut signers = Vec::new();
        for uri in &plan.signers {
            let endpoints = if uri.is_empty() {
                self.feed.nodes.borrow().clone()
            } else {
                match endpoint::parse(uri, None) {
                    Ok(endpoint) => vec![endpoint],
                    Err(error) => {
                        tracing::debug!(uri, %error, "a signer's URL is ignored");
                        continue;
                    }
                }
            };
            signers.extend(
                endpoints.into_iter().map(|endpoint| Signer { uri: uri.clone(), endpoint }),
            );
        }
        signers.into_iter().skip(self.hand).step_by(FEEDS).collect()
    }

    /// Waits, but only until the plan changes. Returns false if the engine's task has ended.
    async fn pause(&mut self, wait: Duration) -> bool {
        tokio::select! {
            () = tokio::time::sleep(wait) => true,
            changed = self.feed.plan.changed() => changed.is_ok(),
        }
    }

    async fn read(
        &mut self,
        signer: &Signer,
        plan: &FeedPlan,
        opened: &mut bool,
    ) -> Result<std::convert::Infallible, FeedError> {
        let opening = self.open(signer);
        let mut stream =
            tokio::time::timeout(OPEN_TIMEOUT, opening).await.map_err(|_| FeedError::Silent)??;
        let name = if signer.uri.is_empty() { "node" } else { signer.uri.as_str() };
        tracing::info!(signer = name, at = %signer.endpoint.uri(), "feed open");
        *opened = true;
        let mut open = self.open.lock().await;
        *open += 1;
        if *open == 1 {
            self.tell(FeedEvent::Opened).await?;
        }
        drop(open);
        loop {
            let message = tokio::select! {
                message = stream.message() => message?.ok_or(FeedError::Ended)?,
                _ = self.feed.plan.changed() => {
                    if *self.feed.plan.borrow_and_update() == *plan {
                        continue;
                    }
                    return Err(FeedError::Replanned);
                }
            };
            if let Some(event) = interpret(message)? {
                self.tell(event).await?;
            }
        }
    }

    async fn open(&mut self, signer: &Signer) -> Result<Streaming<v1::FeedMessage>, FeedError> {
        if let Some((_, stream)) = self.early.take().filter(|(at, _)| at == signer.endpoint.uri()) {
            return Ok(stream);
        }

        let mut request = Request::new(v1::WatchStatementsRequest {
            channel: self.feed.channel.clone(),
            parts: true,
            unread: true,
        });
        if signer.uri.is_empty() {
            let bearer =
                format!("Bearer {}", self.feed.token).parse().map_err(|_| FeedError::Token)?;
            request.metadata_mut().insert("authorization", bearer);
        }
        let mut client = SignerServiceClient::new(signer.endpoint.connect().await?);
        Ok(client.watch_statements(request).await?.into_inner())
    }

    async fn tell(&self, event: FeedEvent) -> Result<(), FeedError> {
        self.feed.events.send(Event::Feed(event)).await.map_err(|_| FeedError::Replanned)
    }
}

fn interpret(message: v1::FeedMessage) -> Result<Option<FeedEvent>, FeedError> {
    Ok(match message.kind {
        Some(Kind::Announce(announce)) => {
            let object = announce
                .object
                .and_then(|key| ObjectKey::try_from(key).ok())
                .ok_or(FeedError::Announcement)?;
            let byte_range = announce
                .byte_range
                .map(|range| ByteRange { offset: range.offset, length: range.length });
            Some(FeedEvent::Announce { object, uri: announce.uri, byte_range })
        }
        Some(Kind::Statement(signed)) => Some(FeedEvent::Statement(signed.encode_to_vec().into())),
        Some(Kind::CaughtUp(v1::CaughtUp {})) => Some(FeedEvent::CaughtUp),
        Some(Kind::OriginStatus(status)) => {
            tracing::debug!(state = status.state, problem = status.problem, "origin");
            None
        }
        None => None,
    })
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;

    use espalier_proto::v1::signer_service_server::{SignerService, SignerServiceServer};
    use tokio::net::TcpListener;
    use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
    use tonic::{Response, Status};

    use super::*;

    type Words = mpsc::Sender<Result<v1::FeedMessage, Status>>;

    /// A signer that gives the test a sender for each feed that is opened.
    struct Puppet(mpsc::Sender<Words>);

    #[tonic::async_trait]
    impl SignerService for Puppet {
        async fn get_signer(
            &self,
            _: Request<v1::GetSignerRequest>,
        ) -> Result<Response<v1::Signer>, Status> {
            Err(Status::unimplemented("not asked here"))
        }

        type WatchStatementsStream =
            Pin<Box<dyn futures::Stream<Item = Result<v1::FeedMessage, Status>> + Send>>;

        async fn watch_statements(
            &self,
            _: Request<v1::WatchStatementsRequest>,
        ) -> Result<Response<Self::WatchStatementsStream>, Status> {
            let (words, stream) = mpsc::channel(4);
            self.0.send(words).await.unwrap();
            Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
        }
    }

    async fn puppet() -> (Endpoint, mpsc::Receiver<Words>) {
        let (opened, feeds) = mpsc::channel(4);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(
            tonic::transport::Server::builder()
                .add_service(SignerServiceServer::new(Puppet(opened)))
                .serve_with_incoming(TcpListenerStream::new(listener)),
        );
        (endpoint::parse(&uri, None).unwrap(), feeds)
    }

    async fn within<T>(what: impl Future<Output = Option<T>>) -> T {
        let patience = Duration::from_secs(60);
        tokio::time::timeout(patience, what).await.unwrap().unwrap()
    }

    fn caught_up() -> Result<v1::FeedMessage, Status> {
        Ok(v1::FeedMessage { kind: Some(Kind::CaughtUp(v1::CaughtUp {})) })
    }

    #[tokio::test]
    async fn one_silent_signer_delays_nothing_and_the_feed_is_lost_with_the_second() {
        let ((one, mut at_one), (other, mut at_other)) = (puppet().await, puppet().await);
        let (nodes, attached) = watch::channel(vec![one, other]);
        let plan = FeedPlan { wanted: true, signers: vec![String::new()] };
        let (plan, planned) = watch::channel(plan);
        let (events, mut heard) = mpsc::channel(16);
        let feed = Feed {
            channel: "news".to_owned(),
            nodes: attached,
            token: "t".to_owned(),
            plan: planned,
            events,
        };
        let running = tokio::spawn(feed.run());
        let silent = within(at_one.recv()).await;
        let speaks = within(at_other.recv()).await;
        let mut next = async || {
            let Event::Feed(event) = within(heard.recv()).await else {
                panic!("only feeds are heard of");
            };
            event
        };
        assert!(matches!(next().await, FeedEvent::Opened));
        speaks.send(caught_up()).await.unwrap();
        assert!(matches!(next().await, FeedEvent::CaughtUp));
        // The other feed is still open. So the engine gets no `Lost` now, and no `Opened` when the
        // first signer is back.
        drop(silent);
        let again = within(at_one.recv()).await;
        again.send(caught_up()).await.unwrap();
        assert!(matches!(next().await, FeedEvent::CaughtUp));
        nodes.send_replace(Vec::new());
        drop(again);
        drop(speaks);
        assert!(matches!(next().await, FeedEvent::Lost));
        drop(plan);
        tokio::time::timeout(Duration::from_secs(60), running).await.unwrap().unwrap();
    }
}
