//! The actor of a channel, and the handle through which the rest of the node uses it. The actor runs
//! the channel's `ChannelOwner` on an arbiter's thread, stores its decisions in the [`Log`] before any
//! peer learns of them, and publishes snapshots of it.

use core::task::{Context as TaskContext, Poll};
use core::time::Duration;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use actix::dev::SendError;
use actix::fut::WrapFuture as _;
use actix::{
    Actor, ActorContext as _, ActorFutureExt as _, Addr, AsyncContext as _, Context, Handler,
    Message, SpawnHandle,
};
use espalier_orchestrator_core::owner::{ChannelOwner, OwnerCommand, OwnerConfig, OwnerEvent};
use espalier_orchestrator_core::state::ShardOp;
use espalier_orchestrator_core::{Alarm, ChannelId, History, region_name};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use tokio::sync::{oneshot, watch};

use super::arbiters::Arbiters;
use super::log::Log;
use super::view::{AudienceHistory, ChannelView, CheckReport};
use crate::channels::registry::RegistryError;
use crate::node::metrics;
use crate::owner::gateway_streams::GatewaySenders;

/// The shortest time between two published views.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(250);

/// Why an actor did not handle a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HandleError {
    /// Its mailbox is full.
    #[error("the channel is overloaded")]
    Busy,
    /// The actor has ended, because the channel was deleted or the node is stopping.
    #[error("the channel has ended")]
    Ended,
    /// No actor runs here, because another node owns the channel or no node does at the moment.
    #[error("the channel has no owner at the moment")]
    NoOwner,
}

/// A handle to a channel's actor. Clones refer to the same actor.
#[derive(Clone)]
pub(crate) struct ChannelHandle {
    address: Addr<ChannelActor>,
    view: watch::Receiver<ChannelView>,
}

impl ChannelHandle {
    /// Starts an actor.
    #[must_use]
    pub(crate) fn start(
        arbiters: &Arbiters,
        config: OwnerConfig,
        output: Arc<GatewaySenders>,
        log: Arc<dyn Log>,
    ) -> Self {
        let (sender, view) = watch::channel(ChannelView::default());
        let queue = arbiters.queue;
        let address = ChannelActor::start_in_arbiter(arbiters.next(), move |context| {
            context.set_mailbox_capacity(queue);
            ChannelActor::new(config, output, log, sender)
        });
        Self { address, view }
    }

    /// Replaces the channel's settings ([`OwnerEvent::Change`]). Returns when the log has stored
    /// them, together with the plan for their policy.
    ///
    /// # Errors
    /// Returns [`RegistryError::NoLeader`] when the actor ended before it proposed the settings, and
    /// the log's error when they are not in the state, or may not be.
    pub(crate) async fn change(&self, change: OwnerEvent) -> Result<(), RegistryError> {
        let proposed = self.address.send(ActorMessage::Event(change)).await;
        let proposal = proposed.ok().flatten().ok_or(RegistryError::NoLeader)?;
        proposal.await.map(drop)
    }

    /// Sends an event to the actor. Waits while the mailbox is full, and until the actor has
    /// handled the event.
    ///
    /// # Errors
    /// Returns an error when the actor has ended.
    pub(crate) async fn send(&self, event: OwnerEvent) -> Result<(), HandleError> {
        let handled = self.address.send(ActorMessage::Event(event)).await;
        handled.map(drop).map_err(|_| HandleError::Ended)
    }

    /// Returns the channel's trees and audience as they are now.
    ///
    /// # Errors
    /// Returns an error when the mailbox is full or the actor has ended.
    pub(crate) async fn view(&self) -> Result<ChannelView, HandleError> {
        self.ask(ChannelActor::current_view).await
    }

    /// Returns the audience's history since the actor started.
    ///
    /// # Errors
    /// Returns an error when the mailbox is full or the actor has ended.
    pub(crate) async fn history(&self) -> Result<AudienceHistory, HandleError> {
        self.ask(ChannelActor::history).await
    }

    /// Checks every invariant of the live state.
    ///
    /// # Errors
    /// Returns an error when the mailbox is full or the actor has ended.
    pub(crate) async fn check(&self) -> Result<CheckReport, HandleError> {
        self.ask(ChannelActor::check).await
    }

    /// Returns what `read` finds in the actor. If it finds nothing, the actor counts as ended.
    async fn ask<A: Send + 'static>(
        &self,
        read: fn(&mut ChannelActor) -> Option<A>,
    ) -> Result<A, HandleError> {
        let (sender, answer) = oneshot::channel();
        // Sending the answer fails if the caller has gone away.
        let read =
            move |actor: &mut ChannelActor| drop(read(actor).map(|found| sender.send(found)));
        self.address.try_send(ActorMessage::Read(Box::new(read))).map_err(|error| match error {
            SendError::Full(_) => HandleError::Busy,
            SendError::Closed(_) => HandleError::Ended,
        })?;
        answer.await.map_err(|_| HandleError::Ended)
    }

    /// Watches the channel's view. The receiver sees the latest value, which changes at most every
    /// 250 ms.
    #[must_use]
    pub(crate) fn watch(&self) -> watch::Receiver<ChannelView> {
        self.view.clone()
    }

    /// Stops the actor after it has handled the messages in its mailbox. With `deleted`, the actor
    /// first informs the gateways.
    pub(crate) async fn stop(&self, deleted: bool) {
        // An error means that the actor has already ended.
        let _ended_already = self.address.send(ActorMessage::Stop { deleted }).await;
    }
}

/// A proposal on its way to the log. Its result is the log index.
pub(super) type Proposal = Shared<BoxFuture<'static, Result<u64, RegistryError>>>;

/// A message to the actor.
pub(super) enum ActorMessage {
    /// An event for the channel's owner.
    Event(OwnerEvent),
    /// Reads the actor's state.
    Read(Box<dyn FnOnce(&mut ChannelActor) + Send>),
    /// Stops the actor. With `deleted`, the gateways are first informed that the channel has ended.
    Stop { deleted: bool },
}

// This is written by hand because actix's derive would add a macro crate for a few lines.
impl Message for ActorMessage {
    /// The last proposal that the message has caused.
    type Result = Option<Proposal>;
}

pub(super) struct ChannelActor {
    channel: ChannelId,
    term: u64,
    output: Arc<GatewaySenders>,
    log: Arc<dyn Log>,
    pub(super) owner: ChannelOwner,
    /// The last proposal that the current message has caused.
    proposed: Option<Proposal>,
    /// When the actor started, which is zero in the engine's time.
    started: Instant,
    pub(super) started_at: SystemTime,
    pub(super) view: watch::Sender<ChannelView>,
    view_is_old: bool,
    publishing: bool,
    pub(super) history: History,
    /// The time of the history's last sample.
    pub(super) sampled: Duration,
    timer: Option<(Duration, SpawnHandle)>,
}

impl ChannelActor {
    pub(super) fn new(
        config: OwnerConfig,
        output: Arc<GatewaySenders>,
        log: Arc<dyn Log>,
        view: watch::Sender<ChannelView>,
    ) -> Self {
        let (channel, term) = (config.channel.clone(), config.term);
        let (reader, of) = (Arc::clone(&log), channel.clone());
        let read_state = Box::new(move || reader.state(&of));
        Self {
            channel,
            term,
            output,
            log,
            owner: ChannelOwner::new(config, read_state, Duration::ZERO),
            proposed: None,
            started: Instant::now(),
            started_at: SystemTime::now(),
            view,
            view_is_old: true,
            publishing: false,
            history: History::default(),
            sampled: Duration::ZERO,
            timer: None,
        }
    }

    /// Returns the engine's time.
    pub(super) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn handle_event(&mut self, event: OwnerEvent, context: &mut Context<Self>) {
        self.owner.handle(event, self.now());
        self.carry_out(context);
    }

    fn carry_out(&mut self, context: &mut Context<Self>) {
        while let Some(command) = self.owner.poll_command() {
            self.execute(command, context);
        }
        self.arm_timer(context);
        self.view_is_old = true;
        self.publish_soon(context);
    }

    fn execute(&mut self, command: OwnerCommand, context: &mut Context<Self>) {
        let channel = &self.channel;
        match command {
            OwnerCommand::Send(gateway, message) => self.output.send(gateway, message),
            OwnerCommand::Propose { proposal, ops } => self.propose(proposal, ops, context),
            OwnerCommand::Raise(alarm) => log_alarm(channel.as_str(), &alarm),
            OwnerCommand::Fail => self.output.failed.notify_one(),
            OwnerCommand::EngineReplaced => {
                tracing::error!(%channel, "the channel's planner panicked and is replaced");
                metrics::engine_replaced();
            }
            OwnerCommand::EventDropped(event) => {
                tracing::error!(%channel, ?event, "an event was dropped because it caused a panic in two planners");
                metrics::event_dropped();
            }
        }
    }

    fn propose(&mut self, proposal: u64, ops: Vec<ShardOp>, context: &mut Context<Self>) {
        let mut outcome = self.log.propose(self.term, ops).shared();
        self.proposed = Some(outcome.clone());
        let event = move |outcome: Result<u64, RegistryError>| OwnerEvent::Proposed {
            proposal,
            index: outcome.ok(),
        };
        // If the log has stored the entries already, the result is handled at once, without a task.
        let mut at_once = TaskContext::from_waker(futures::task::noop_waker_ref());
        if let Poll::Ready(outcome) = outcome.poll_unpin(&mut at_once) {
            return self.owner.handle(event(outcome), self.now());
        }
        let finished = outcome
            .into_actor(self)
            .map(move |outcome, actor, context| actor.handle_event(event(outcome), context));
        context.spawn(finished);
    }

    fn arm_timer(&mut self, context: &mut Context<Self>) {
        let due = self.owner.poll_timeout();
        if self.timer.map(|(at, _)| at) == due {
            return;
        }
        if let Some((_, handle)) = self.timer.take() {
            context.cancel_future(handle);
        }
        let Some(due) = due else { return };
        let wait = due.saturating_sub(self.now());
        let handle = context.run_later(wait, |actor, context| {
            actor.timer = None;
            actor.handle_event(OwnerEvent::Tick, context);
        });
        self.timer = Some((due, handle));
    }

    fn publish_soon(&mut self, context: &mut Context<Self>) {
        if self.publishing {
            return;
        }
        self.publishing = true;
        self.view_is_old = false;
        self.sample();
        if let Some(view) = self.current_view() {
            self.view.send_replace(view);
        }
        context.run_later(PUBLISH_INTERVAL, |actor, context| {
            actor.publishing = false;
            if actor.view_is_old {
                actor.publish_soon(context);
            }
        });
    }
}

fn log_alarm(channel: &str, alarm: &Alarm) {
    match alarm {
        Alarm::RootsOverPolicy(budget) => {
            let region = budget.region.map(region_name);
            tracing::warn!(
                channel,
                region,
                roots = budget.roots,
                limit = budget.limit,
                "the CDN feeds more streams than planned"
            );
        }
        Alarm::RootsWithinPolicy { region } => {
            let region = region.map(region_name);
            tracing::info!(channel, region, "the CDN no longer feeds more streams than planned");
        }
        Alarm::PairSeparated { accuser, suspect } => {
            tracing::warn!(channel, %accuser, %suspect, "a peer is accused of corrupt bytes");
        }
        Alarm::PeerQuarantined { peer, accusers } => {
            tracing::warn!(channel, %peer, accusers, "a peer is in quarantine: it gets no children");
        }
        Alarm::SerialAccuser { peer } => {
            tracing::warn!(channel, %peer, "a peer accuses many others: its accusations are ignored");
        }
        Alarm::PeerPresumedGone { peer, reported } => {
            tracing::info!(channel, %peer, reported, "a peer without a session is removed from the trees");
        }
    }
}

impl Actor for ChannelActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        self.carry_out(context);
    }
}

impl Handler<ActorMessage> for ChannelActor {
    type Result = Option<Proposal>;

    fn handle(&mut self, message: ActorMessage, context: &mut Context<Self>) -> Self::Result {
        self.proposed = None;
        match message {
            ActorMessage::Event(event) => self.handle_event(event, context),
            ActorMessage::Read(read) => read(self),
            ActorMessage::Stop { deleted } => {
                if deleted {
                    self.handle_event(OwnerEvent::Deleted, context);
                }
                context.stop();
            }
        }
        self.proposed.take()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::task::Poll;
    use std::time::Duration;

    use espalier_orchestrator_core::owner::{FromGateway, StreamKey};
    use espalier_orchestrator_core::state::{ShardChannel, ShardOp};
    use espalier_orchestrator_core::{ChannelId, NodeId};
    use futures::FutureExt as _;
    use futures::future::BoxFuture;

    use super::*;

    /// A log that stores nothing and accepts every proposal at once.
    struct NoLog;

    impl Log for NoLog {
        fn state(&self, _channel: &ChannelId) -> Option<ShardChannel> {
            None
        }
        fn propose(
            &self,
            _term: u64,
            _ops: Vec<ShardOp>,
        ) -> BoxFuture<'static, Result<u64, RegistryError>> {
            futures::future::ready(Ok(1)).boxed()
        }
    }

    fn start(arbiters: &Arbiters) -> ChannelHandle {
        let config = OwnerConfig { channel: "news".parse().unwrap(), incarnation: 1, term: 1 };
        ChannelHandle::start(arbiters, config, Arc::default(), Arc::new(NoLog))
    }

    #[tokio::test]
    async fn a_full_mailbox_refuses_messages_and_recovers() {
        let arbiters = Arbiters::start(16).unwrap();
        let handle = start(&arbiters);
        handle.view().await.unwrap();
        let (release, held) = mpsc::channel::<()>();
        let held = Arc::new(std::sync::Mutex::new(held));
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            let held = Arc::clone(&held);
            arbiters.next().spawn_fn(move || {
                let _released = held.lock().map(|held| held.recv_timeout(Duration::from_secs(20)));
            });
        }
        // Calls that wait for an answer fill the mailbox. The first call that finds it full fails
        // at once.
        let mut waiting = Vec::new();
        let refused = loop {
            let mut view = Box::pin(handle.view());
            match futures::poll!(&mut view) {
                Poll::Ready(outcome) => break outcome.err(),
                Poll::Pending => waiting.push(view),
            }
            assert!(waiting.len() < 10_000);
        };
        assert_eq!(refused, Some(HandleError::Busy));
        drop(release);
        handle.send(OwnerEvent::Tick).await.unwrap();
        handle.view().await.unwrap();
        arbiters.stop();
    }

    #[tokio::test]
    async fn calls_to_an_ended_actor_fail() {
        let arbiters = Arbiters::start(16).unwrap();
        let handle = start(&arbiters);
        handle.stop(false).await;
        assert_eq!(handle.send(OwnerEvent::Tick).await, Err(HandleError::Ended));
        let key = StreamKey { gateway: NodeId(1), stream: 1 };
        let synced = OwnerEvent::Gateways(vec![FromGateway::Synced(key)]);
        let outcome = handle.send(synced).await;
        assert_eq!(outcome, Err(HandleError::Ended));
        assert_eq!(handle.view().await.err(), Some(HandleError::Ended));
        assert_eq!(handle.check().await.err(), Some(HandleError::Ended));
        arbiters.stop();
    }
}
