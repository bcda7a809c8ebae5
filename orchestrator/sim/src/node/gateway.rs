//! The part of a node that serves peers. It runs the same engine as a production node,
//! `GatewaySessions`.

use std::collections::BTreeMap;
use std::time::Duration;

use espalier_orchestrator_core::gateway::{
    EndReason, ForwardedSignal, GatewayCommand, GatewaySessions, NewSession, ReplaceStream,
};
use espalier_orchestrator_core::state::ShardState;
use espalier_orchestrator_core::stream::{Refusal, ToGateway};
use espalier_orchestrator_core::{CellId, NodeId, PeerId, SessionOpened};

use super::NodeContext;
use crate::connections::{ConnectionId, Down, Payload, PeerSignal, Side, Up};
use crate::context::Context;
use crate::replica::Audited;

pub(super) struct Gateway {
    me: NodeContext,
    /// The sessions. The handle of each is the connection to its peer.
    sessions: GatewaySessions<ConnectionId, PeerSignal>,
    /// The cell, peer and attachment of each connection.
    peers: BTreeMap<ConnectionId, (CellId, PeerId, u64)>,
    /// The connections to other gateways.
    forwards: BTreeMap<u64, ConnectionId>,
    /// The connection to the owner of the shard.
    stream: Option<ConnectionId>,
}

impl Gateway {
    pub(super) fn new(me: NodeContext) -> Self {
        let (node, boot) = (NodeId(me.life.node), me.life.boot);
        Self {
            sessions: GatewaySessions::new(node, boot, |_, _| PeerSignal::Refused),
            peers: BTreeMap::new(),
            forwards: BTreeMap::new(),
            stream: None,
            me,
        }
    }

    /// Updates the owner of the shard.
    pub(super) fn set_owner(&mut self, owner: Option<u64>, context: &mut Context) {
        let now = self.me.now(context);
        self.sessions.set_owner(owner.map(NodeId), now);
        self.execute_commands(context);
    }

    /// Executes the engine's commands, and sends its messages to the owner.
    fn execute_commands(&mut self, context: &mut Context) {
        let now = self.me.now(context);
        if let Some(ReplaceStream { to }) = self.sessions.poll_stream(now) {
            if let Some(old) = self.stream.take() {
                context.close(old, Side::Caller);
            }
            self.stream = to.map(|owner| context.dial(self.me.end(), owner.0));
        }
        self.sessions.deliver_signals(now, |_session| usize::MAX);
        while let Some(command) = self.sessions.poll_command() {
            self.execute(command, context);
        }
        let Some(stream) = self.stream else { return };
        while let Some(message) = self.sessions.poll_transmit(now) {
            context.send(stream, Side::Caller, Payload::ToOwner(message));
        }
    }

    fn execute(
        &mut self,
        command: GatewayCommand<ConnectionId, PeerSignal>,
        context: &mut Context,
    ) {
        let (to, down) = match command {
            GatewayCommand::Welcome { to } => (to, Down::Welcome),
            GatewayCommand::Assign { to, assignment } => (to, Down::Assign(assignment)),
            GatewayCommand::Signal { to, from, signal, .. } => (to, Down::Signal(from, signal)),
            GatewayCommand::Forward { node, signal } => {
                let connection = self.forwards.entry(node.0);
                let dial = || context.dial(self.me.end(), node.0);
                let connection = *connection.or_insert_with(dial);
                let signal = Payload::Signal(self.me.life.node, signal);
                return context.send(connection, Side::Caller, signal);
            }
            // These nodes are never drained.
            GatewayCommand::SendElsewhere { .. } => return,
            GatewayCommand::End { to, reason } => {
                if reason == EndReason::Refused(Refusal::Taken) {
                    context.send(to, Side::Called, Payload::Down(Down::Taken));
                }
                self.peers.remove(&to);
                return context.close(to, Side::Called);
            }
        };
        context.send(to, Side::Called, Payload::Down(down));
    }

    /// Handles the end of a connection that this node opened.
    pub(super) fn stream_closed(&mut self, connection: ConnectionId, context: &mut Context) {
        self.forwards.retain(|_, forward| *forward != connection);
        if self.stream.take_if(|it| *it == connection).is_some() {
            let [jitter, ..] = context.rng.next_u64().to_le_bytes();
            let now = self.me.now(context);
            self.sessions.stream_lost(now, jitter);
        }
    }

    pub(super) fn handle_owner_message(
        &mut self,
        connection: ConnectionId,
        message: ToGateway,
        context: &mut Context,
    ) {
        if self.stream == Some(connection) {
            self.sessions.receive(message);
            self.execute_commands(context);
        }
    }

    /// Handles a signal that another gateway forwards.
    pub(super) fn handle_gateway_message(
        &mut self,
        from: u64,
        signal: ForwardedSignal<PeerSignal>,
        context: &mut Context,
    ) {
        let now = self.me.now(context);
        self.sessions.signal_forwarded(NodeId(from), signal, now);
        self.execute_commands(context);
    }

    /// Handles a message from a peer.
    pub(super) fn handle_peer_message(
        &mut self,
        connection: ConnectionId,
        up: Up,
        context: &mut Context,
    ) {
        if let Up::Open { channel, opened, proven } = up {
            self.add_session(connection, &channel.cell(0), (opened, proven), context);
        } else if let Some((cell, peer, attachment)) = self.peers.get(&connection).cloned() {
            let sessions = &mut self.sessions;
            match up {
                Up::Open { .. } => {}
                Up::Update(update) => {
                    if sessions.update_peer(&cell, peer, attachment, update).is_err() {
                        self.lose(connection);
                        context.close(connection, Side::Called);
                    }
                }
                Up::Report(report) => sessions.report(&cell, peer, attachment, report),
                Up::Signal(to, signal) => {
                    let now = self.me.now(context);
                    sessions.signal(&cell, (peer, to), signal, now);
                }
                Up::Leave => {
                    sessions.leave(&cell, peer, attachment);
                    self.peers.remove(&connection);
                    context.close(connection, Side::Called);
                }
            }
        }
        self.execute_commands(context);
    }

    fn add_session(
        &mut self,
        connection: ConnectionId,
        cell: &CellId,
        (opened, proven): (SessionOpened, bool),
        context: &mut Context,
    ) {
        let exists = |_, replica: &Audited<ShardState>| replica.state.cell(cell).is_some();
        if self.me.group.read(exists) {
            self.sessions.add_cell(cell);
        }
        let peer = opened.peer;
        let new_session = NewSession { handle: connection, opened, proven, clock_ms: 0 };
        match self.sessions.add_session(cell, new_session) {
            Ok(attachment) => {
                self.peers.insert(connection, (cell.clone(), peer, attachment));
            }
            Err(_refused) => context.close(connection, Side::Called),
        }
    }

    fn lose(&mut self, connection: ConnectionId) {
        if let Some((cell, peer, attachment)) = self.peers.remove(&connection) {
            self.sessions.remove_session(&cell, peer, attachment);
        }
    }

    /// Handles the end of a peer's connection.
    pub(super) fn peer_closed(&mut self, connection: ConnectionId, context: &mut Context) {
        self.lose(connection);
        self.execute_commands(context);
    }

    pub(super) fn tick(&mut self, context: &mut Context) {
        self.sessions.expire_signals(self.me.now(context));
        self.execute_commands(context);
    }

    /// Returns when this part must act next, in the world's time.
    pub(super) fn due(&self) -> Option<Duration> {
        let due = [
            self.sessions.poll_reports_due(),
            self.sessions.poll_signals_due(),
            self.sessions.poll_stream_due(),
        ]
        .into_iter()
        .flatten()
        .min()?;
        Some(self.me.clock.when(due))
    }

    pub(super) fn describe(&self) -> String {
        format!("{} sessions, stream {:?}", self.peers.len(), self.stream)
    }
}
