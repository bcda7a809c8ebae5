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

use std::time::Duration;

use espalier_media::{ByteRange, ObjectKey, Place};
use espalier_peer_core::{Event, FeedEvent, PeerId};
use espalier_proto::v1::{self, feed_message::Kind, signer_service_client::SignerServiceClient};
use prost::Message as _;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::{sleep, timeout};
use tonic::transport::Uri;
use tonic::{Request, Status, Streaming};

use crate::backoff::Backoff;
use crate::endpoint::{self, Endpoint};

/// How many feeds are open at once, if there are enough signers.
const FEEDS: usize = 2;
/// How long a signer may take to open its feed.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// A feed that was opened longer before the session would make the peer start with old segments.
const EARLY_FOR: Duration = Duration::from_secs(1);

/// What the feed has to do now.
#[derive(Debug, Clone, Default)]
pub(crate) struct FeedPlan {
    /// Whether the engine wants the feed.
    pub(crate) wanted: bool,
    /// The signers' URIs, in order of preference. An empty string stands for the node.
    pub(crate) signers: Vec<String>,
    /// Set for a feed of older segments.
    pub(crate) shift: Option<v1::TimeShift>,
}

/// Asks for the segments at these places.
pub(crate) fn time_shift(peer: PeerId, places: impl IntoIterator<Item = Place>) -> v1::TimeShift {
    let place = |Place { track, file, offset, sequence }| v1::SegmentPlace {
        track: track.0,
        file,
        offset,
        sequence,
    };
    v1::TimeShift {
        places: places.into_iter().map(place).collect(),
        viewer: peer.0,
        ..Default::default()
    }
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

type Messages = Streaming<v1::FeedMessage>;

impl Feed {
    /// Runs until the engine's task has ended. Each change of the plan begins anew.
    pub(crate) async fn run(self) {
        let mut plans = self.plan.clone();
        let mut early = timeout(EARLY_FOR, self.open_early()).await.ok().flatten();
        while let Ok(plan) = plans.wait_for(FeedPlan::is_ready).await.map(|it| it.clone()) {
            let open = Mutex::new(0);
            // Behind live there is time to change the signer.
            let feeds = if plan.shift.is_some() { 1 } else { FEEDS };
            early.take_if(|_| plan.shift.is_some());
            let readers = (0..feeds)
                .map(|hand| self.keep_open(hand, feeds, &plan.signers, early.take(), &open));
            tokio::select! {
                _ = futures::future::join_all(readers) => {}
                changed = plans.changed() => if changed.is_err() { return },
            }
            if open.into_inner() > 0 {
                self.tell(FeedEvent::Lost).await;
            }
        }
    }

    /// Opens the node's feed, and keeps it until the engine wants one.
    async fn open_early(&self) -> Option<(Uri, Messages)> {
        let node =
            self.nodes.borrow().first().filter(|_| self.plan.borrow().shift.is_none())?.clone();
        let messages = self.open(&node, true).await.ok()?;
        self.plan.clone().wait_for(FeedPlan::is_ready).await.ok()?;
        Some((node.uri().clone(), messages))
    }

    /// Keeps one feed open, at every signer from `hand` on that the other `feeds` leave.
    async fn keep_open(
        &self,
        hand: usize,
        feeds: usize,
        uris: &[String],
        mut early: Option<(Uri, Messages)>,
        open: &Mutex<usize>,
    ) {
        let mut backoff = Backoff::reconnecting();
        loop {
            for (signer, is_node) in self.signers(uris).into_iter().skip(hand).step_by(feeds) {
                let opened = match early.take().filter(|(at, _)| at == signer.uri()) {
                    Some((_, messages)) => Ok(Ok(messages)),
                    None => timeout(OPEN_TIMEOUT, self.open(&signer, is_node)).await,
                };
                if let Ok(Ok(messages)) = opened {
                    tracing::info!(at = %signer.uri(), "feed open");
                    self.read(messages, open).await;
                    backoff.reset();
                    break;
                }
                tracing::debug!(at = %signer.uri(), error = ?opened, "the feed failed");
            }
            sleep(backoff.wait()).await;
        }
    }

    /// Returns the signers in order of preference, and whether each is a node.
    fn signers(&self, uris: &[String]) -> Vec<(Endpoint, bool)> {
        let endpoints = |uri: &str| match uri {
            "" => self.nodes.borrow().clone(),
            uri => endpoint::parse(uri, None).into_iter().collect(),
        };
        uris.iter()
            .flat_map(|uri| endpoints(uri).into_iter().map(|it| (it, uri.is_empty())))
            .collect()
    }

    /// Passes messages on until the feed fails. The number of `open` feeds stays locked while the engine
    /// is told of a change, so that these events arrive in order.
    async fn read(&self, mut messages: Messages, open: &Mutex<usize>) {
        let mut count = open.lock().await;
        if *count == 0 {
            self.tell(FeedEvent::Opened).await;
        }
        *count += 1;
        drop(count);
        while let Ok(Some(message)) = messages.message().await {
            if let Some(event) = interpret(message) {
                self.tell(event).await;
            }
        }
        let mut count = open.lock().await;
        if *count == 1 {
            self.tell(FeedEvent::Lost).await;
        }
        *count -= 1;
    }

    async fn open(&self, signer: &Endpoint, is_node: bool) -> Result<Messages, Status> {
        let (channel, time_shift) = (self.channel.clone(), self.plan.borrow().shift.clone());
        let wanted = v1::WatchStatementsRequest {
            channel,
            parts: true,
            unread: true,
            recent: true,
            time_shift,
        };
        let request =
            if is_node { endpoint::authorized(wanted, &self.token)? } else { Request::new(wanted) };
        let mut client = signer.connect_lazy(SignerServiceClient::with_origin);
        Ok(client.watch_statements(request).await?.into_inner())
    }

    async fn tell(&self, event: FeedEvent) {
        // The send fails only when the engine's task has ended, which ends this one too.
        drop(self.events.send(Event::Feed(event)).await);
    }
}

fn interpret(message: v1::FeedMessage) -> Option<FeedEvent> {
    match message.kind? {
        Kind::Announce(v1::Announce { object, uri, byte_range, .. }) => {
            let byte_range =
                byte_range.map(|it| ByteRange { offset: it.offset, length: it.length });
            Some(FeedEvent::Announce {
                object: ObjectKey::try_from(object?).ok()?,
                uri,
                byte_range,
            })
        }
        Kind::Statement(signed) => Some(FeedEvent::Statement(signed.encode_to_vec().into())),
        Kind::Located(key) => Some(FeedEvent::Located(key.try_into().ok()?)),
        Kind::CaughtUp(v1::CaughtUp {}) => Some(FeedEvent::CaughtUp),
        Kind::OriginStatus(status) => {
            tracing::debug!(state = status.state, problem = status.problem, "origin");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::pin::Pin;

    use espalier_proto::v1::signer_service_server::{SignerService, SignerServiceServer};
    use tokio::net::TcpListener;
    use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
    use tonic::{Response, Status};

    use super::*;

    type Words = mpsc::Sender<Result<v1::FeedMessage, Status>>;

    /// A signer that gives the test a sender for each feed that is opened.
    struct Puppet(mpsc::Sender<Words>);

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
        let plan = FeedPlan { wanted: true, signers: vec![String::new()], shift: None };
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
        assert_matches!(next().await, FeedEvent::Opened);
        speaks.send(caught_up()).await.unwrap();
        assert_matches!(next().await, FeedEvent::CaughtUp);
        // The other feed is still open. So the engine gets no `Lost` now, and no `Opened` when the
        // first signer is back.
        drop(silent);
        let again = within(at_one.recv()).await;
        again.send(caught_up()).await.unwrap();
        assert_matches!(next().await, FeedEvent::CaughtUp);
        nodes.send_replace(Vec::new());
        drop(again);
        drop(speaks);
        assert_matches!(next().await, FeedEvent::Lost);
        drop(plan);
        tokio::time::timeout(Duration::from_secs(60), running).await.unwrap().unwrap();
    }
}
