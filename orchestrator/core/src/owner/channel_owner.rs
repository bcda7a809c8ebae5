//! One channel at the node that owns it.
//!
//! A broken invariant makes the channel's engine panic. That engine is not used again, and its event
//! is tried once more on a new one. If the new one panics too, the event is the cause: it is
//! dropped, and the channel is degraded.

use core::time::Duration;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};

use espalier_protocol::{ChannelId, NodeId, PeerId, PeerReport};

use super::proposals::ProposalQueue;
use super::sessions::{ChannelSessions, SessionsCommand};
use super::streams::StreamKey;
use crate::channel::ChannelEngine;
use crate::channel::commands::{Alarm, ChannelCommand};
use crate::channel::events::{ChannelEvent, TrackInfo};
use crate::link::{Change, ToGateway};
use crate::policy::Policy;
use crate::state::{ChannelState, ShardChannel, ShardOp};

/// Reads the channel's replicated state as this node has applied it; `None` if there is no such
/// channel.
pub type ReadState = Box<dyn Fn() -> Option<ShardChannel> + Send>;

/// The configuration with which an owner starts.
#[derive(Debug, Clone)]
pub struct OwnerConfig {
    /// The channel that it owns.
    pub channel: ChannelId,
    /// The incarnation of the channel's state.
    pub incarnation: u64,
    /// The term in which the node leads.
    pub term: u64,
}

/// A message from a gateway's stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FromGateway {
    /// A change at the gateway.
    Change(StreamKey, Change),
    /// The newest counters of some peers.
    Reports(StreamKey, Vec<(PeerId, PeerReport)>),
    /// The gateway has sent every session that it has.
    Synced(StreamKey),
    /// The stream has ended.
    Lost(StreamKey),
}

/// An event for an owner.
#[derive(Debug)]
pub enum OwnerEvent {
    /// Messages from gateways, in the order in which they arrived.
    Gateways(Vec<FromGateway>),
    /// An event for the channel's engine: tracks, rates.
    Channel(ChannelEvent),
    /// Replace the channel's settings, in one proposal with the plan for their policy. It is the
    /// last proposal that this event causes; without one, the owner has failed.
    Change {
        /// The [`ShardOp::Update`] with the new settings.
        update: Box<ShardOp>,
        /// The validated policy of the new settings.
        policy: Policy,
    },
    /// The log has accepted a proposal at this index; `None`: the log refused it, or the outcome is
    /// unknown.
    Proposed {
        /// The number of the proposal in [`OwnerCommand::Propose`].
        proposal: u64,
        /// Its log index.
        index: Option<u64>,
    },
    /// The channel was deleted. The owner informs the gateways.
    Deleted,
    /// [`ChannelOwner::poll_timeout`] is due.
    Tick,
}

/// A command for the shell. The shell executes commands in the order in which it polls them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OwnerCommand {
    /// Send to a gateway, if its stream is open.
    Send(NodeId, ToGateway),
    /// Propose these entries to the log, and report the outcome with [`OwnerEvent::Proposed`].
    Propose {
        /// The number of the proposal.
        proposal: u64,
        /// The decisions, and new settings.
        ops: Vec<ShardOp>,
    },
    /// Inform the operators.
    Raise(Alarm),
    /// The log does not have a decision, or its outcome is unknown: rebuild all owners of the
    /// shard.
    Fail,
    /// Record that the channel's engine panicked and was replaced.
    EngineReplaced,
    /// Record that two engines panicked at this event, and that it was dropped.
    EventDropped(ChannelEvent),
}

/// One channel's sessions, its engine, and the decisions that are not in the log yet.
pub struct ChannelOwner {
    config: OwnerConfig,
    read_state: ReadState,
    engine: ChannelEngine,
    sessions: ChannelSessions,
    proposals: ProposalQueue,
    /// The tracks that the signer last reported.
    tracks: Vec<TrackInfo>,
    degraded: bool,
    failed: bool,
    now: Duration,
    commands: VecDeque<OwnerCommand>,
}

impl core::fmt::Debug for ChannelOwner {
    fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(formatter, "ChannelOwner({})", self.config.channel)
    }
}

impl ChannelOwner {
    /// Makes the owner from the replicated state, which must include everything that earlier terms
    /// decided.
    pub fn new(config: OwnerConfig, read_state: ReadState, now: Duration) -> Self {
        let state = read_state();
        let known = state.iter().flat_map(|channel| channel.state.peers().map(|(peer, _)| peer));
        let sessions = ChannelSessions::new(config.channel.clone(), known, now);
        let mut owner = Self {
            engine: engine(&config, state, now),
            sessions,
            proposals: ProposalQueue::default(),
            tracks: Vec::new(),
            degraded: false,
            failed: false,
            now,
            commands: VecDeque::new(),
            config,
            read_state,
        };
        if let Some(policy) = owner.configured_policy() {
            owner.handle(OwnerEvent::Channel(policy), now);
        }
        owner
    }

    /// Handles one event, and proposes the decisions that it causes.
    pub fn handle(&mut self, event: OwnerEvent, now: Duration) {
        self.now = now;
        match event {
            OwnerEvent::Gateways(messages) => messages.into_iter().for_each(|it| self.receive(it)),
            OwnerEvent::Channel(event) => self.plan(event),
            OwnerEvent::Change { update, policy } => {
                self.plan(ChannelEvent::PolicyChanged { policy });
                if !self.failed {
                    self.proposals.push(*update);
                }
            }
            OwnerEvent::Proposed { proposal, index } => self.proposals.finish(proposal, index),
            OwnerEvent::Deleted => self.sessions.end(),
            OwnerEvent::Tick => {
                self.sessions.tick(now);
                self.plan(ChannelEvent::Tick);
            }
        }
        loop {
            self.drain_sessions();
            if !self.report_outcomes() {
                break;
            }
        }
        while let Some((proposal, ops)) = self.proposals.propose() {
            let propose = OwnerCommand::Propose { proposal, ops };
            self.commands.push_back(propose);
        }
    }

    /// Returns the next command for the shell.
    pub fn poll_command(&mut self) -> Option<OwnerCommand> {
        self.commands.pop_front()
    }

    /// Returns when [`OwnerEvent::Tick`] is due.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let due = [self.engine.poll_timeout(), self.sessions.poll_timeout()];
        due.into_iter().flatten().min().filter(|_due| !self.failed)
    }

    /// Returns the channel's engine, for inspection.
    pub fn engine(&self) -> &ChannelEngine {
        &self.engine
    }

    /// Runs a query on the engine; `None` if the engine panicked and was replaced.
    pub fn ask<T>(&mut self, question: impl FnOnce(&ChannelEngine) -> T) -> Option<T> {
        let mut answer = None;
        if panics(|| answer = Some(question(&self.engine))) {
            self.replace_engine();
        }
        answer
    }

    /// Whether an event was dropped because two engines panicked at it.
    pub fn is_degraded(&self) -> bool {
        self.degraded
    }

    /// Whether there are no decisions that still wait for the log.
    pub fn is_idle(&self) -> bool {
        self.proposals.is_empty()
    }

    fn receive(&mut self, message: FromGateway) {
        match message {
            FromGateway::Change(stream, change) => self.sessions.change(stream, change),
            FromGateway::Reports(stream, reports) => self.sessions.report(stream, reports),
            FromGateway::Synced(stream) => self.sessions.synced(stream),
            FromGateway::Lost(stream) => self.sessions.stream_lost(stream, self.now),
        }
    }

    fn drain_sessions(&mut self) {
        while let Some(command) = self.sessions.poll_command() {
            match command {
                SessionsCommand::Handle(event) => self.plan(event),
                SessionsCommand::Send(gateway, message) => {
                    self.commands.push_back(OwnerCommand::Send(gateway, message));
                }
            }
        }
    }

    /// Passes an event to the engine and handles its panics.
    fn plan(&mut self, event: ChannelEvent) {
        if self.failed {
            return;
        }
        // Keep these for an engine that replaces this one, because they are not sent again.
        if let ChannelEvent::TracksChanged { tracks } = &event {
            self.tracks.clone_from(tracks);
        }
        if twice(self, &event, Self::handle_now, Self::replace_engine) {
            self.degraded = true;
            self.commands.push_back(OwnerCommand::EventDropped(event));
        }
    }

    fn handle_now(&mut self, event: ChannelEvent) {
        self.engine.handle(event, self.now);
        while let Some(command) = self.engine.poll_command() {
            match command {
                ChannelCommand::Commit { entry } => {
                    let channel = self.config.channel.clone();
                    self.proposals.push(ShardOp::Decide { channel, entry });
                }
                ChannelCommand::Assign { peer, assignment } => {
                    self.sessions.assign(peer, assignment)
                }
                ChannelCommand::Raise(alarm) => {
                    if let Alarm::PeerPresumedGone { peer, .. } = alarm {
                        self.sessions.gone(peer);
                    }
                    self.commands.push_back(OwnerCommand::Raise(alarm));
                }
                ChannelCommand::Rebuild => self.fail(),
            }
        }
    }

    /// Tells the engine the outcomes of its proposals, oldest first; returns whether there were
    /// any.
    fn report_outcomes(&mut self) -> bool {
        let mut any = false;
        while !self.failed
            && let Some((index, entries)) = self.proposals.pop()
        {
            any = true;
            let event = match index {
                Some(index) => ChannelEvent::Committed { index, entries },
                None => ChannelEvent::CommitFailed,
            };
            if panics(|| self.handle_now(event)) {
                self.replace_engine();
            }
        }
        any
    }

    /// Stops the owner, because the engine has made decisions that are not in the log.
    fn fail(&mut self) {
        if !self.failed {
            self.failed = true;
            self.proposals.clear();
            self.commands.push_back(OwnerCommand::Fail);
        }
    }

    /// Makes a new engine from the replicated state and sends it everything else that this node
    /// knows.
    fn replace_engine(&mut self) {
        self.commands.push_back(OwnerCommand::EngineReplaced);
        // While proposals are open, the state may lack decisions that the log has already accepted.
        if self.proposals.are_open() {
            return self.fail();
        }
        self.renew_engine();
        let policy = self.configured_policy().into_iter();
        // An empty list means that the signer has not reported any tracks yet.
        let tracks = Some(self.tracks.clone()).filter(|tracks| !tracks.is_empty());
        let tracks = tracks.map(|tracks| ChannelEvent::TracksChanged { tracks });
        let sessions = self.sessions.sessions().into_iter().map(ChannelEvent::SessionOpened);
        let absence = self.sessions.absence_counts();
        let absence = absence.then_some(ChannelEvent::AbsenceCounts);
        for event in policy.chain(tracks).chain(sessions).chain(absence) {
            if panics(|| self.handle_now(event)) {
                // The new engine panics as well. Another one starts without these events, since
                // peers report again by themselves.
                self.degraded = true;
                self.renew_engine();
            }
        }
    }

    fn renew_engine(&mut self) {
        self.proposals.clear();
        self.engine = engine(&self.config, (self.read_state)(), self.now);
    }

    /// Returns the configured policy for a new engine, which starts with the one that the edges
    /// were planned with. They can differ: the first release writes the settings before the plan,
    /// and releases can have different defaults.
    fn configured_policy(&self) -> Option<ChannelEvent> {
        let settings = (self.read_state)()?.settings;
        let policy = Policy::validate(&settings.policy).ok()?;
        Some(ChannelEvent::PolicyChanged { policy })
    }
}

fn engine(config: &OwnerConfig, state: Option<ShardChannel>, now: Duration) -> ChannelEngine {
    let current = state.filter(|channel| channel.settings.incarnation == config.incarnation);
    // Without a state, the channel has just been deleted, and the log will refuse every decision.
    let state = current.map_or_else(
        || ChannelState::new(config.incarnation, Policy::default()),
        |channel| channel.state,
    );
    ChannelEngine::from_state(&state, config.term, now)
}

/// Runs `call`, which uses an engine, and returns whether it panicked. If it did, the caller must
/// replace the engine before anything else happens.
pub(super) fn panics(call: impl FnOnce()) -> bool {
    // This is unwind-safe, because nothing that `call` touched is used again after a panic.
    catch_unwind(AssertUnwindSafe(call)).is_err()
}

/// Handles one event, at most twice, with a new engine for the second attempt. Returns whether the
/// event was dropped.
pub(super) fn twice<E>(
    engine: &mut E,
    event: &ChannelEvent,
    mut handle: impl FnMut(&mut E, ChannelEvent),
    mut replace: impl FnMut(&mut E),
) -> bool {
    for _ in 0..2 {
        if !panics(|| handle(engine, event.clone())) {
            return false;
        }
        replace(engine);
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An engine that panics `panics` times before it handles an event.
    struct Fragile {
        panics: u32,
        handled: u32,
        made: u32,
    }

    fn run(panics: u32) -> (bool, Fragile) {
        let mut engine = Fragile { panics, handled: 0, made: 1 };
        let dropped = twice(
            &mut engine,
            &ChannelEvent::Tick,
            |engine, _event| {
                if engine.panics > 0 {
                    engine.panics -= 1;
                    panic!("an invariant does not hold");
                }
                engine.handled += 1;
            },
            |engine| engine.made += 1,
        );
        (dropped, engine)
    }

    #[test]
    fn an_event_is_retried_once_on_a_new_engine_and_then_dropped() {
        for (panics, dropped, handled, made) in
            [(0, false, 1, 1), (1, false, 1, 2), (2, true, 0, 3)]
        {
            let (was_dropped, engine) = run(panics);
            assert_eq!(
                (was_dropped, engine.handled, engine.made),
                (dropped, handled, made),
                "{panics}"
            );
        }
    }
}
