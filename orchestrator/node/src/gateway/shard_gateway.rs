//! The sessions of one shard at this node, and their stream to the shard's owner.
//!
//! This is the shell of [`GatewaySessions`]: it gives the engine the messages of peers and of the
//! owner with the current time, and executes its commands at once. If the owner is at another node,
//! the stream is a gRPC call. When the ownership moves, a stream to the new owner opens, and the
//! sessions stay here.

use core::pin::Pin;
use core::task::{Context, Poll};
use core::time::Duration;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use espalier_orchestrator_core::gateway::{
    AddError, EndReason, ForwardedSignal, GatewayCommand, GatewaySessions, NewSession,
    ReplaceStream, StreamFull,
};
use espalier_orchestrator_core::stream::{PeerUpdate, Refusal, ToGateway, ToOwner};
use espalier_orchestrator_core::{CellId, NodeId, PeerId, PeerReport, SessionOpened, ShardId};
use espalier_proto::convert;
use espalier_proto::v1::node_message::Kind;
use espalier_proto::v1::{self, signal};
use futures::future::OptionFuture;
use futures::task::AtomicWaker;
use futures::{FutureExt as _, Stream, StreamExt as _};
use tokio::sync::{Notify, oneshot};
use tokio::time::Sleep;

use super::move_pace::WITHIN;
use super::remote_stream;
use super::session_sender::{Closing, SessionSender};
use super::signal_forwarder::SignalForwarder;
use crate::clock::now_ms;
use crate::gateway::SessionError;
use crate::owner::ShardOwner;
use crate::owner::cell::HandleError;
use crate::owner::ownership::Ownership;
use crate::{lock, metrics};

type Sessions = GatewaySessions<SessionHandle, v1::Signal>;

type PendingWelcome = (v1::Welcome, oneshot::Sender<()>);

/// A session as the engine refers to it in its commands.
#[derive(Debug, Clone)]
pub(crate) struct SessionHandle {
    peer: PeerId,
    sender: SessionSender,
    /// The peer's first message, and the sender that reports when it has been queued.
    welcome: Arc<Mutex<Option<PendingWelcome>>>,
}

/// The sessions of one shard at this node.
pub struct ShardGateway {
    shard: ShardId,
    this: NodeId,
    started: Instant,
    sessions: Mutex<Sessions>,
    forwarder: Arc<SignalForwarder>,
    /// Woken when the engine may have messages for the owner.
    transmit: AtomicWaker,
    /// Notified when signals may be waiting.
    signals: Notify,
}

/// A session in the gateway's engine. Dropping it removes the session.
pub(crate) struct SessionGuard {
    gateway: Arc<ShardGateway>,
    cell: CellId,
    pub peer: PeerId,
    /// Of several attachments of one peer, the newest has the highest number.
    pub number: u64,
}

impl ShardGateway {
    pub(crate) fn new(
        shard: ShardId,
        this: NodeId,
        boot: u64,
        forwarder: Arc<SignalForwarder>,
    ) -> Self {
        Self {
            shard,
            this,
            started: Instant::now(),
            sessions: Mutex::new(GatewaySessions::new(this, boot, refused_signal)),
            forwarder,
            transmit: AtomicWaker::new(),
            signals: Notify::new(),
        }
    }

    /// Returns the id of this node.
    pub(crate) fn this(&self) -> NodeId {
        self.this
    }

    /// Lets peers attach to a cell of the shard.
    pub(crate) fn add(&self, cell: &CellId) {
        self.update(|sessions, _| sessions.add_cell(cell));
    }

    /// Ends the sessions of a cell.
    pub(crate) fn end(&self, cell: &CellId, reason: EndReason) {
        self.update(|sessions, _| sessions.end_cell(cell, reason));
    }

    /// Adds a session. Returns its guard, and a receiver that completes when the peer has been
    /// welcomed.
    ///
    /// # Errors
    /// Returns an error when the peer already has a session here that is newer or that the caller
    /// may not replace, when the cell does not run here, or when too many messages wait for the
    /// owner.
    pub(crate) fn open_session(
        self: &Arc<Self>,
        cell: &CellId,
        (opened, proven): (SessionOpened, bool),
        sender: SessionSender,
        welcome: v1::Welcome,
    ) -> Result<(SessionGuard, oneshot::Receiver<()>), SessionError> {
        let (welcomed, admission) = oneshot::channel();
        let peer = opened.peer;
        let new_session = NewSession {
            handle: SessionHandle {
                peer,
                sender,
                welcome: Arc::new(Mutex::new(Some((welcome, welcomed)))),
            },
            opened,
            proven,
            clock_ms: now_ms(),
        };
        let added = self.update(|sessions, _| sessions.add_session(cell, new_session));
        self.signals.notify_one();
        let number = added.map_err(|error| match error {
            AddError::Full(StreamFull) => SessionError::Channel(HandleError::Busy),
            AddError::Taken => SessionError::PeerIdInUse(peer.to_string()),
            AddError::Superseded => SessionError::Superseded,
            AddError::NoCell => SessionError::NoChannel(cell.channel.to_string()),
        })?;
        let guard = SessionGuard { gateway: Arc::clone(self), cell: cell.clone(), peer, number };
        Ok((guard, admission))
    }

    /// Handles a signal that another gateway has forwarded.
    pub fn signal_forwarded(&self, origin: NodeId, signal: ForwardedSignal<v1::Signal>) {
        self.update(|sessions, now| sessions.signal_forwarded(origin, signal, now));
        self.signals.notify_one();
    }

    /// Returns the number of sessions.
    pub(crate) fn count(&self) -> usize {
        lock(&self.sessions).sessions().count()
    }

    /// Sends a notice to every welcomed peer.
    pub fn broadcast(&self, notice: v1::Notice) {
        for session in lock(&self.sessions).welcomed() {
            session.sender.send(Kind::Notice(notice));
        }
    }

    /// Returns whether messages to a peer are still queued.
    pub fn is_behind(&self) -> bool {
        lock(&self.sessions).welcomed().any(|session| session.sender.is_behind())
    }

    /// Asks up to `most` peers to attach to another node. Returns how many it asked.
    pub fn send_elsewhere(&self, most: usize) -> usize {
        self.update(|sessions, now| sessions.send_elsewhere(most, now))
    }

    /// Handles a message of the owner, if the stream on which it was sent is still open.
    pub(crate) fn receive(&self, opening: u64, message: ToGateway) {
        self.update(|sessions, _| {
            if sessions.is_open(opening) {
                sessions.receive(message);
            }
        });
        self.signals.notify_one();
    }

    /// Delivers waiting signals, or returns them to their senders when they expire, for as long as
    /// the future is polled.
    pub(crate) async fn run_signals(self: Arc<Self>) {
        loop {
            let due = lock(&self.sessions).poll_signals_due();
            let wait = due.map(|due| due.saturating_sub(self.started.elapsed()));
            tokio::select! {
                Some(()) = OptionFuture::from(wait.map(tokio::time::sleep)) => {}
                () = self.signals.notified() => {}
            }
            self.update(Sessions::expire_signals);
        }
    }

    /// Opens and ends the stream to the shard's owner as the engine says, for as long as the future
    /// is polled.
    pub(crate) async fn run(
        self: Arc<Self>,
        ownership: Arc<dyn Ownership>,
        local: Arc<ShardOwner>,
    ) {
        let mut owner = ownership.owner(self.shard);
        let mut stream = OptionFuture::from(None);
        loop {
            let known = *owner.borrow_and_update();
            let now = self.started.elapsed();
            let (replace, due) = {
                let mut sessions = lock(&self.sessions);
                sessions.set_owner(known, now);
                (sessions.poll_stream(now), sessions.poll_stream_due())
            };
            let wait = due.map(|due| due.saturating_sub(now));
            if let Some(ReplaceStream { to }) = replace {
                let serve = |node| Box::pin(self.serve(node, ownership.as_ref(), &local));
                stream = to.map(serve).into();
            }
            self.transmit.wake();
            tokio::select! {
                Some(()) = &mut stream => {
                    stream = None.into();
                    lock(&self.sessions).stream_lost(self.started.elapsed(), rand::random());
                }
                moved = owner.changed() => if moved.is_err() { return },
                Some(()) = OptionFuture::from(wait.map(tokio::time::sleep)) => {}
            }
        }
    }

    /// Opens a stream to the owner, and handles its messages until it ends.
    async fn serve(
        self: &Arc<Self>,
        node: NodeId,
        ownership: &dyn Ownership,
        local: &Arc<ShardOwner>,
    ) {
        let first = lock(&self.sessions).poll_transmit(self.started.elapsed());
        let Some(ToOwner::Open { boot, opening, .. }) = first else {
            return;
        };
        let messages = Changes { gateway: Arc::clone(self), opening, due: None };
        let key = (boot, opening);
        let opened = if node == self.this {
            let accepted = local.accept_local(self, key, messages.boxed()).await;
            accepted.map_err(|refused| refused.to_string())
        } else if let Some(transport) = ownership.transport(node) {
            let way = (transport, ownership.timing().silence());
            remote_stream::open(way, self.this, self.shard, key, messages).await
        } else {
            Err("it cannot be reached".to_owned())
        };
        let shard = self.shard.0;
        match opened {
            Ok(mut stream) => {
                while let Some(message) = stream.next().await {
                    self.receive(opening, message);
                }
                tracing::debug!(shard, owner = %node, "the stream to the owner has ended");
            }
            Err(problem) => {
                tracing::debug!(shard, owner = %node, problem, "no stream to the owner");
            }
        }
    }

    /// Passes an event to the engine and executes the engine's commands.
    fn update<T>(&self, change: impl FnOnce(&mut Sessions, Duration) -> T) -> T {
        let now = self.started.elapsed();
        let sessions = &mut *lock(&self.sessions);
        let result = change(sessions, now);
        sessions.deliver_signals(now, |session| session.sender.room());
        while let Some(command) = sessions.poll_command() {
            self.execute(command, sessions);
        }
        self.transmit.wake();
        result
    }

    fn execute(&self, command: GatewayCommand<SessionHandle, v1::Signal>, sessions: &mut Sessions) {
        match command {
            GatewayCommand::Welcome { to } => to.welcome(),
            GatewayCommand::Assign { to, assignment } => {
                to.sender.assign(convert::assignment_out(&assignment));
            }
            GatewayCommand::Signal { to, from, signal, optional } => {
                if !optional || to.sender.room() > 0 {
                    let peer = from.to_string();
                    to.sender.send(Kind::Signal(v1::Signal { peer, ..signal }));
                }
            }
            GatewayCommand::Forward { node, signal } => {
                if let Err(signal) = self.forwarder.send(node, signal) {
                    sessions.forward_failed(signal);
                }
            }
            GatewayCommand::SendElsewhere { to } => {
                let within_ms = u32::try_from(WITHIN.as_millis()).unwrap_or(u32::MAX);
                to.notify(v1::notice::Kind::Drain(v1::Drain { within_ms }));
            }
            GatewayCommand::End { to, reason } => to.end(reason),
        }
    }
}

impl SessionGuard {
    /// Returns whether the session is its peer's newest one at this gateway.
    pub(crate) fn is_current(&self) -> bool {
        lock(&self.gateway.sessions).is_current(&self.cell, self.peer, self.number)
    }

    /// Forwards an update from the peer to the cell's owner.
    ///
    /// # Errors
    /// Returns an error when too many messages wait for the owner.
    pub(crate) fn update(&self, update: PeerUpdate) -> Result<(), SessionError> {
        let updated = self
            .gateway
            .update(|sessions, _| sessions.update_peer(&self.cell, self.peer, self.number, update));
        updated.map_err(|StreamFull| SessionError::Channel(HandleError::Busy))
    }

    /// Forwards the peer's counters to the cell's owner, at most once per second.
    pub(crate) fn report(&self, report: PeerReport) {
        self.gateway.update(|sessions, _| {
            sessions.report(&self.cell, self.peer, self.number, report);
        });
    }

    /// Forwards a signal to another peer.
    pub(crate) fn signal(&self, to: PeerId, signal: v1::Signal) {
        self.gateway.update(|sessions, now| {
            sessions.signal(&self.cell, (self.peer, to), signal, now);
        });
        self.gateway.signals.notify_one();
    }

    /// Reports that the peer has left permanently.
    pub(crate) fn leave(&self) {
        self.gateway.update(|sessions, _| sessions.leave(&self.cell, self.peer, self.number));
    }
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        self.gateway
            .update(|sessions, _| sessions.remove_session(&self.cell, self.peer, self.number));
    }
}

impl SessionHandle {
    fn welcome(&self) {
        if let Some((welcome, welcomed)) = lock(&self.welcome).take() {
            self.sender.welcome(welcome);
            // Sending fails if the session has ended in the meantime.
            let _ended = welcomed.send(());
        }
    }

    fn notify(&self, kind: v1::notice::Kind) {
        self.sender.send(Kind::Notice(v1::Notice { kind: Some(kind) }));
    }

    fn end(&self, reason: EndReason) {
        let error = match reason {
            EndReason::Superseded => SessionError::Superseded,
            EndReason::SlowReader => {
                metrics::laggard_dropped();
                SessionError::SlowReader
            }
            EndReason::Refused(Refusal::Taken) => SessionError::PeerIdInUse(self.peer.to_string()),
            // This node runs the cell, so the owner is about to start it too.
            EndReason::Refused(Refusal::NoCell) => SessionError::Channel(HandleError::NoOwner),
            EndReason::Deleted | EndReason::Stopped => {
                let is_welcomed = lock(&self.welcome).is_none();
                if reason == EndReason::Deleted && is_welcomed {
                    self.notify(v1::notice::Kind::ChannelDeleted(v1::ChannelDeleted {}));
                }
                return self.sender.end_with_cell();
            }
        };
        self.sender.close(Closing::Now(Box::new(error.into())));
    }
}

/// The messages to the owner on one stream. The engine produces each message only when the stream
/// has room for it.
struct Changes {
    gateway: Arc<ShardGateway>,
    opening: u64,
    /// Completes when the engine has reports to send.
    due: Option<Pin<Box<Sleep>>>,
}

impl Stream for Changes {
    type Item = ToOwner;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<ToOwner>> {
        let gateway = Arc::clone(&self.gateway);
        loop {
            let mut sessions = lock(&gateway.sessions);
            if !sessions.is_open(self.opening) {
                return Poll::Ready(None);
            }
            // Only the open stream registers. A stream that has ended would replace its waker.
            gateway.transmit.register(context.waker());
            if let Some(message) = sessions.poll_transmit(gateway.started.elapsed()) {
                return Poll::Ready(Some(message));
            }
            let due = sessions.poll_reports_due();
            drop(sessions);
            let wait = due.map(|due| due.saturating_sub(gateway.started.elapsed()));
            self.due = wait.map(|wait| Box::pin(tokio::time::sleep(wait)));
            let is_due = self.due.as_mut().is_some_and(|due| due.poll_unpin(context).is_ready());
            if !is_due {
                return Poll::Pending;
            }
        }
    }
}

/// Returns a signal that informs its sender that `signal` was not delivered.
fn refused_signal(signal: &v1::Signal, why: &str) -> v1::Signal {
    v1::Signal {
        peer: String::new(),
        attempt: signal.attempt,
        kind: Some(signal::Kind::Refused(why.to_owned())),
    }
}
