//! The messages to one peer, and the ways to end its session.
//!
//! The welcome and the newest assignment wait in a slot each. The welcome is always the first
//! message. An assignment contains everything that the peer must do, so it replaces an older one. All
//! other messages wait in a bounded queue.

use core::pin::Pin;
use core::task::{Context, Poll};
use std::sync::{Arc, Mutex, OnceLock};

use espalier_proto::v1;
use futures::future::Fuse;
use futures::task::AtomicWaker;
use futures::{FutureExt as _, Stream};
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::Status;

use super::SessionObserver;
use super::round_trip::RoundTrip;
use crate::gateway::SessionError;
use crate::owner::cell::HandleError;
use crate::{lock, metrics};

/// How a session ends.
#[derive(Debug)]
pub enum Closing {
    /// The queued messages are still sent, then the stream ends normally.
    AfterQueue,
    /// The queued messages are dropped, and the stream ends with this status.
    Now(Box<Status>),
}

/// The sending half. Clones belong to the same session.
#[derive(Debug, Clone)]
pub struct SessionSender {
    // The messages are boxed because the queue allocates its slots in advance, and most of them are
    // empty.
    queue: mpsc::Sender<Box<v1::NodeMessage>>,
    shared: Arc<Shared>,
}

/// What both halves of a session share.
#[derive(Debug, Default)]
struct Shared {
    slots: Mutex<Slots>,
    /// Woken when a slot has been filled.
    filled: AtomicWaker,
    /// How the session ends.
    how: OnceLock<Closing>,
    end: CancellationToken,
    round_trip: RoundTrip,
    /// Set when the peer is admitted.
    observers: Mutex<Vec<Box<dyn SessionObserver>>>,
}

impl Shared {
    fn notify(&self, mut call: impl FnMut(&mut dyn SessionObserver)) {
        for observer in lock(&self.observers).iter_mut() {
            call(observer.as_mut());
        }
    }
}

/// The messages that do not wait in the queue.
#[derive(Debug, Default)]
struct Slots {
    /// Whether there has been a welcome.
    is_welcomed: bool,
    welcome: Option<Box<v1::NodeMessage>>,
    assignment: Option<Box<v1::NodeMessage>>,
}

impl SessionSender {
    /// Creates both halves, with room for `capacity` messages in the queue.
    pub fn new(capacity: usize) -> (Self, Outgoing) {
        let (messages, queue) = mpsc::channel(capacity);
        let shared = Arc::new(Shared::default());
        let sender = Self { queue: messages, shared: Arc::clone(&shared) };
        let ended = Box::pin(shared.end.clone().cancelled_owned()).fuse();
        let outgoing = Outgoing { queue, ended, has_failed: false, shared };
        (sender, outgoing)
    }

    /// Sends the peer's first message.
    pub fn welcome(&self, welcome: v1::Welcome) {
        let kind = Some(v1::node_message::Kind::Welcome(welcome));
        let mut slots = lock(&self.shared.slots);
        (slots.is_welcomed, slots.welcome) = (true, Some(Box::new(v1::NodeMessage { kind })));
        drop(slots);
        self.shared.filled.wake();
    }

    /// Sends an assignment after the messages that are already queued. It replaces one that has not
    /// been sent.
    pub(crate) fn assign(&self, assignment: v1::Assignment) {
        let kind = Some(v1::node_message::Kind::Assignment(assignment));
        lock(&self.shared.slots).assignment = Some(Box::new(v1::NodeMessage { kind }));
        self.shared.filled.wake();
    }

    /// Queues a message. If the queue is full, the session ends: the peer attaches again and gets
    /// the current state, which is less data than the backlog.
    pub fn send(&self, kind: v1::node_message::Kind) {
        let message = Box::new(v1::NodeMessage { kind: Some(kind) });
        if let Err(mpsc::error::TrySendError::Full(_)) = self.queue.try_send(message) {
            metrics::laggard_dropped();
            self.close(Closing::Now(Box::new(SessionError::SlowReader.into())));
        }
    }

    /// Returns whether messages are waiting to be sent.
    pub fn is_behind(&self) -> bool {
        let is_queued = self.queue.capacity() < self.queue.max_capacity();
        let slots = lock(&self.shared.slots);
        let is_filled = slots.welcome.is_some() || slots.assignment.is_some();
        !self.queue.is_closed() && (is_queued || is_filled)
    }

    /// Returns how many messages that could also wait may be queued now. Half of the queue is
    /// reserved for messages that cannot wait.
    pub fn room(&self) -> usize {
        let half = self.queue.max_capacity() / 2;
        self.queue.capacity().saturating_sub(half)
    }

    /// Ends the session. The first call decides how.
    pub fn close(&self, how: Closing) {
        // Setting fails if an earlier call has already decided how the session ends.
        drop(self.shared.how.set(how));
        self.shared.end.cancel();
    }

    /// Ends the session because its cell ends. Without a welcome, a call must end with an error.
    pub(crate) fn end_with_cell(&self) {
        let is_welcomed = lock(&self.shared.slots).is_welcomed;
        self.close(match is_welcomed {
            true => Closing::AfterQueue,
            false => Closing::Now(Box::new(HandleError::Ended.into())),
        });
    }

    /// Lets observers see all messages that are sent from now on.
    pub(crate) fn add_observers(&self, observers: Vec<Box<dyn SessionObserver>>) {
        lock(&self.shared.observers).extend(observers);
    }

    /// Calls each observer of the session.
    pub(crate) fn notify(&self, call: impl FnMut(&mut dyn SessionObserver)) {
        self.shared.notify(call);
    }

    /// Returns the measurement of the peer's round trip.
    pub(crate) fn round_trip(&self) -> &RoundTrip {
        &self.shared.round_trip
    }

    /// Waits until the session is closed.
    pub async fn closed(&self) {
        self.shared.end.cancelled().await;
    }
}

/// The receiving half: the stream that tonic sends.
#[derive(Debug)]
pub struct Outgoing {
    queue: mpsc::Receiver<Box<v1::NodeMessage>>,
    /// Completes once, when the session ends.
    ended: Fuse<Pin<Box<WaitForCancellationFutureOwned>>>,
    /// Whether the status of [`Closing::Now`] has been sent.
    has_failed: bool,
    shared: Arc<Shared>,
}

impl Outgoing {
    /// Returns the next message. An assignment follows the messages that were queued before it.
    fn poll_message(&mut self, context: &mut Context<'_>) -> Poll<Option<Box<v1::NodeMessage>>> {
        self.shared.filled.register(context.waker());
        let is_assigned = {
            let mut slots = lock(&self.shared.slots);
            if let Some(welcome) = slots.welcome.take() {
                return Poll::Ready(Some(welcome));
            }
            slots.assignment.is_some()
        };
        match self.queue.poll_recv(context) {
            Poll::Pending if is_assigned => Poll::Ready(lock(&self.shared.slots).assignment.take()),
            queued @ (Poll::Pending | Poll::Ready(_)) => queued,
        }
    }
}

impl Stream for Outgoing {
    type Item = Result<v1::NodeMessage, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.ended.poll_unpin(context).is_ready() {
            self.queue.close();
        }
        let message = self.poll_message(context);
        // Another thread may have closed the session and dropped its sender just now.
        if let Some(Closing::Now(status)) = self.shared.how.get() {
            let status = status.as_ref().clone();
            let is_new = !core::mem::replace(&mut self.has_failed, true);
            return Poll::Ready(is_new.then_some(Err(status)));
        }
        message.map(|message| {
            let message = message?;
            self.shared.round_trip.sent(&message);
            self.shared.notify(|observer| observer.sent(&message));
            Some(Ok(*message))
        })
    }
}

impl Drop for Outgoing {
    /// The peer or its connection is gone, so this ends the session's task.
    fn drop(&mut self) {
        self.shared.end.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt as _;
    use tonic::Code;

    fn notice() -> v1::node_message::Kind {
        v1::node_message::Kind::Notice(v1::Notice { kind: None })
    }

    #[tokio::test]
    async fn a_refusal_is_sent_even_if_the_queue_ends_before_the_signal_is_seen() {
        let (sender, outgoing) = SessionSender::new(2);
        sender.shared.how.set(Closing::Now(Box::new(Status::permission_denied("")))).unwrap();
        drop(sender);
        let codes: Vec<_> = outgoing.map(|message| message.unwrap_err().code()).collect().await;
        assert_eq!(codes, [Code::PermissionDenied]);
    }

    #[tokio::test]
    async fn the_welcome_is_sent_first_and_the_newest_assignment_after_what_was_queued_before() {
        let assignment = |index| v1::Assignment {
            generation: Some(v1::Generation { index, ..v1::Generation::default() }),
            ..v1::Assignment::default()
        };
        let (sender, mut outgoing) = SessionSender::new(2);
        sender.send(notice());
        sender.assign(assignment(1));
        sender.assign(assignment(2));
        sender.welcome(v1::Welcome::default());
        assert!(sender.is_behind());
        let mut next = async || outgoing.next().await.unwrap().unwrap().kind.unwrap();
        let welcome = v1::node_message::Kind::Welcome(v1::Welcome::default());
        assert_eq!(next().await, welcome);
        assert_eq!(next().await, notice());
        let newest = v1::node_message::Kind::Assignment(assignment(2));
        assert_eq!(next().await, newest);
        assert!(!sender.is_behind());
        sender.close(Closing::AfterQueue);
        assert!(outgoing.next().await.is_none());
    }

    #[tokio::test]
    async fn a_full_queue_drops_the_peer_with_a_reason() {
        let (sender, mut outgoing) = SessionSender::new(2);
        for _ in 0..3 {
            sender.send(notice());
        }
        let status = outgoing.next().await.unwrap().unwrap_err();
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert!(outgoing.next().await.is_none());
        sender.closed().await;
    }

    #[tokio::test]
    async fn closing_a_session_sends_the_queued_messages() {
        let (sender, mut outgoing) = SessionSender::new(4);
        sender.send(notice());
        sender.send(notice());
        sender.close(Closing::AfterQueue);
        sender.close(Closing::Now(Box::new(Status::aborted("too late to say this"))));
        sender.send(notice());
        assert!(outgoing.next().await.unwrap().is_ok());
        assert!(outgoing.next().await.unwrap().is_ok());
        assert!(outgoing.next().await.is_none_or(|message| message.is_ok()));
    }

    #[tokio::test]
    async fn a_peer_that_arrives_while_its_cell_ends_is_told_to_try_again() {
        let (sender, mut outgoing) = SessionSender::new(1);
        sender.end_with_cell();
        assert_eq!(outgoing.next().await.unwrap().unwrap_err().code(), Code::Unavailable);

        let (sender, mut outgoing) = SessionSender::new(1);
        sender.welcome(v1::Welcome::default());
        assert!(outgoing.next().await.unwrap().is_ok());
        sender.end_with_cell();
        assert!(outgoing.next().await.is_none());
    }

    #[tokio::test]
    async fn a_dropped_stream_ends_the_session() {
        let (sender, outgoing) = SessionSender::new(1);
        drop(outgoing);
        sender.closed().await;
    }
}
