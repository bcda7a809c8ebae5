//! The feeds of viewers behind live, from the [archive](espalier_media::archive).
//!
//! Only the first signer of a channel answers them, so that it sees all such viewers. Other nodes forward them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use espalier_media::archive::{Archive, Fingerprint, Step, Visit};
use espalier_media::{
    Completeness, Descriptor, ObjectKey, Place, SignedStatement, Statement, StatementKey,
    TrackIndex,
};
use espalier_proto::v1::signer_service_client::SignerServiceClient;
use espalier_proto::v1::{self, FeedMessage, feed_message::Kind};
use futures::future::{OptionFuture, join_all, pending};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::sleep;
use tonic::Status;
use tonic::transport::Channel;

use crate::convert::to_message;
use crate::feed::{FeedEvent, StatementFeed};
use crate::fetch::OriginClient;

/// How often a feed looks at the segments that it has not described with their hashes.
const TICK: Duration = Duration::from_millis(100);
/// How often it looks for changes once it has described all of them.
const QUIET_TICK: Duration = Duration::from_millis(500);

/// Who answers the feeds.
#[derive(Debug, Clone, Default)]
pub(crate) struct Route {
    pub(crate) here: Option<Arc<dyn Answer>>,
    pub(crate) first_signer: Option<Arc<dyn Answer>>,
}

/// Sends the messages of a feed until it fails.
#[tonic::async_trait]
pub(crate) trait Answer: std::fmt::Debug + Send + Sync {
    async fn answer(self: Arc<Self>, call: &Call) -> Option<()>;
}

/// A viewer's call.
pub(crate) struct Call {
    pub(crate) feed: Arc<StatementFeed>,
    pub(crate) channel: String,
    pub(crate) shift: v1::TimeShift,
    pub(crate) out: Messages,
}

/// A signer's archive, with the means to hash and sign its segments.
#[derive(Debug)]
pub(crate) struct Archivist {
    archive: Mutex<Archive>,
    /// The archive's clock begins here.
    started: Instant,
    key: StatementKey,
    pub(crate) client: watch::Sender<OriginClient>,
    /// Wakes the signer after a download, which may have shown that a segment was replaced.
    pub(crate) has_hashed: Notify,
}

type Messages = mpsc::Sender<FeedMessage>;

impl Call {
    /// Sends the feed's messages. Returns why it has ended.
    pub(crate) async fn serve(self) -> Status {
        let mut routes = self.feed.route.subscribe();
        while !self.feed.is_closed() {
            let Route { here, first_signer } = routes.borrow_and_update().clone();
            let signer = first_signer.filter(|_| !self.shift.forwarded).or(here);
            tokio::select! {
                Some(_) = OptionFuture::from(signer.map(|it| it.answer(&self))) => break,
                _ = routes.changed() => {}
            }
        }
        Status::unavailable("the signer stopped")
    }
}

#[tonic::async_trait]
impl Answer for Channel {
    async fn answer(self: Arc<Self>, call: &Call) -> Option<()> {
        let time_shift = Some(v1::TimeShift { forwarded: true, ..call.shift.clone() });
        let request = v1::WatchStatementsRequest {
            channel: call.channel.clone(),
            unread: true,
            time_shift,
            ..Default::default()
        };
        let mut signer = SignerServiceClient::new(Self::clone(&self));
        let mut messages = signer.watch_statements(request).await.ok()?.into_inner();
        loop {
            call.out.send(messages.message().await.ok()??).await.ok()?;
        }
    }
}

/// Counts a viewer at a position until it is dropped.
struct Presence<'a>(&'a Archivist, Visit);

impl Drop for Presence<'_> {
    fn drop(&mut self) {
        self.0.archive().leave(&self.1);
    }
}

#[tonic::async_trait]
impl Answer for Archivist {
    async fn answer(self: Arc<Self>, Call { feed, shift, out, .. }: &Call) -> Option<()> {
        let place = |it: &v1::SegmentPlace| Place {
            track: TrackIndex(it.track),
            file: it.file.clone(),
            offset: it.offset,
            sequence: it.sequence,
        };
        let places: Vec<_> = shift.places.iter().map(place).collect();
        while !places.iter().all(|it| self.archive().has_track(it.track)) {
            sleep(TICK).await;
        }
        for header in feed.headers() {
            drop(out.send(to_message(&FeedEvent::Statement(header))).await);
        }
        drop(out.send(to_message(&FeedEvent::CaughtUp)).await);
        let tracks = places.iter().map(|place| async {
            match shift.keep_seconds {
                0 => self.around(place, shift.viewer, out).await,
                kept => self.all_within(place.track, Duration::from_secs(kept.into()), out).await,
            }
        });
        join_all(tracks).await;
        pending().await
    }
}

impl Archivist {
    pub(crate) fn new(key: StatementKey, client: OriginClient) -> Arc<Self> {
        Arc::new(Self {
            archive: Mutex::default(),
            started: Instant::now(),
            key,
            client: watch::Sender::new(client),
            has_hashed: Notify::new(),
        })
    }

    /// No code panics while it holds the lock, so the data behind a poisoned lock is consistent.
    pub(crate) fn archive(&self) -> MutexGuard<'_, Archive> {
        self.archive.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Describes the segments around a viewer, the next ones first, and again when they change.
    async fn around(self: &Arc<Self>, place: &Place, viewer: u64, out: &Messages) -> Option<()> {
        let visit = self.archive().enter(place, viewer, self.now())?;
        let mut presence = Presence(self, visit);
        self.send(Step::Locate(presence.1.at), out).await?;
        loop {
            let steps = self.archive().steps(&mut presence.1, self.now());
            let is_quiet = steps.is_empty() && presence.1.is_settled();
            // The requests begin first, because the feed may end while it sends.
            steps.iter().for_each(|step| self.request(step));
            for step in steps {
                self.send(step, out).await?;
            }
            sleep(if is_quiet { QUIET_TICK } else { TICK }).await;
        }
    }

    /// Describes the last segments of a track, and then each new one.
    async fn all_within(
        self: &Arc<Self>,
        track: TrackIndex,
        time: Duration,
        out: &Messages,
    ) -> Option<()> {
        let mut from = self.archive().before_end(track, time)?;
        loop {
            let next = self.archive().next_from(from);
            if next.is_some_and(|next| next.epoch > from.epoch) {
                from = self.archive().before_end(track, time)?;
                continue;
            }
            match next.and_then(|key| self.archive().keep(key, self.now())) {
                Some(Step::Describe(segment)) => {
                    from =
                        ObjectKey { sequence: segment.key.sequence.checked_add(1)?, ..segment.key };
                    self.describe(segment, out).await?;
                }
                Some(step) => {
                    self.request(&step);
                    sleep(TICK / 10).await;
                }
                None => sleep(TICK).await,
            }
        }
    }

    /// Starts the request of a step, if it has one. That goes on when its feed ends, because others wait for it.
    fn request(self: &Arc<Self>, step: &Step) {
        match step {
            Step::Hash(segment) => drop(tokio::spawn(Arc::clone(self).hash(segment.clone()))),
            Step::Check(segment, known) => {
                drop(tokio::spawn(Arc::clone(self).check(segment.clone(), known.clone())));
            }
            Step::Locate(_) | Step::Describe(_) => {}
        }
    }

    async fn hash(self: Arc<Self>, segment: Descriptor) {
        let client = self.client.borrow().clone();
        let read = client.object(&segment.uri, segment.byte_range, segment.key.kind).await.ok();
        let whole = read.filter(|read| read.completeness != Completeness::CutOff);
        let whole = whole.map(|read| (read.hashed, read.fingerprint));
        self.archive().hashed(&segment, whole, self.now());
        self.has_hashed.notify_one();
    }

    async fn check(self: Arc<Self>, segment: Descriptor, known: Fingerprint) {
        let client = self.client.borrow().clone();
        let result = client.check(&segment, known).await;
        self.archive().checked(&segment, result, self.now());
    }

    /// Sends the message of a step, if it has one.
    async fn send(&self, step: Step, out: &Messages) -> Option<()> {
        match step {
            Step::Locate(key) => {
                out.send(FeedMessage { kind: Some(Kind::Located(key.into())) }).await.ok()
            }
            Step::Describe(segment) => self.describe(segment, out).await,
            Step::Hash(_) | Step::Check(..) => Some(()),
        }
    }

    async fn describe(&self, segment: Descriptor, out: &Messages) -> Option<()> {
        let signed = SignedStatement::sign(Statement::Object(segment), &self.key).ok()?;
        out.send(to_message(&FeedEvent::Statement(signed))).await.ok()
    }
}
