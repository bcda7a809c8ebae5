//! Puts the peers, the node and the CDN behind lines, and keeps their connections.
//!
//! The node and the CDN share one line, as on a single server.

use std::collections::BTreeMap;
use std::time::Duration;

use espalier_peer_core::{FetchId, PeerId};
use espalier_peer_proxy::CallId;

use crate::action::Action;
use crate::internet::{FlowId, Internet, LineId, LineSpec, Transport};
use crate::rng::SimRng;

/// The bytes of a request, a report or another short message.
pub(crate) const SHORT: u64 = 200;

/// Names a request to the CDN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ticket {
    Engine(FetchId),
    Call(CallId),
    Player(u64),
    Page(u64),
}

/// A connection to the CDN, with HTTP/1.1.
#[derive(Debug)]
struct Connection {
    /// The player and the engine have separate connections, as in the native peer.
    is_for_player: bool,
    flows: [FlowId; 2],
    request: Option<Ticket>,
}

/// A viewer's device.
#[derive(Debug)]
struct Device {
    line: LineId,
    /// The flows to and from the node.
    session: [FlowId; 2],
    connections: Vec<Connection>,
    /// The bytes that the CDN has sent on connections that are closed.
    sent_earlier: u64,
    /// Until when the CDN holds back its answers to new requests for media.
    paused_until: Duration,
}

/// The lines of a network that is not ideal.
#[derive(Debug)]
pub(crate) struct Lines {
    pub(crate) internet: Internet<Action>,
    pub(crate) server: LineId,
    tcp: Transport,
    devices: BTreeMap<PeerId, Device>,
}

impl Lines {
    pub(crate) fn new(server: LineSpec, tcp: Transport, rng: SimRng) -> Self {
        let mut internet = Internet::new(rng);
        let server = internet.add_line(server);
        Self { internet, server, tcp, devices: BTreeMap::new() }
    }

    pub(crate) fn attach(&mut self, peer: PeerId, line: LineId) {
        let session = self.internet.open(line, self.server, self.tcp);
        let (connections, paused_until) = Default::default();
        let device = Device { line, session, connections, sent_earlier: 0, paused_until };
        self.devices.insert(peer, device);
    }

    pub(crate) fn pause_cdn(&mut self, peer: PeerId, until: Duration) {
        self.devices.entry(peer).and_modify(|device| device.paused_until = until);
    }

    /// Sends short messages back and forth on a connection, the first on `flows[0]`. `then` happens
    /// when the last one has arrived.
    pub(crate) fn exchange(
        &mut self,
        flows: [FlowId; 2],
        messages: u8,
        then: Action,
        now: Duration,
    ) {
        let next = match messages - 1 {
            0 => then,
            left => Action::new(move |network| {
                let now = network.now;
                network.lines().exchange([flows[1], flows[0]], left, then, now);
            }),
        };
        self.internet.write(flows[0], SHORT, next, now);
    }

    /// Opens the connection of a link.
    pub(crate) fn connect(&mut self, one: PeerId, other: PeerId) -> [FlowId; 2] {
        self.internet.open(self.devices[&one].line, self.devices[&other].line, Transport::Sctp)
    }

    /// Sends a message to the node, after a handshake if it needs a new connection.
    pub(crate) fn send_to_node(
        &mut self,
        peer: PeerId,
        connects: bool,
        then: Action,
        now: Duration,
    ) {
        self.exchange(self.devices[&peer].session, if connects { 3 } else { 1 }, then, now);
    }

    pub(crate) fn send_to_peer(&mut self, peer: PeerId, length: u64, then: Action, now: Duration) {
        self.internet.write(self.devices[&peer].session[1], length, then, now);
    }

    /// Sends a request on an idle connection, or on a new one. The answer consists of these pieces
    /// with their lengths.
    pub(crate) fn request(
        &mut self,
        peer: PeerId,
        id: Ticket,
        is_media: bool,
        answer: Vec<(u64, Action)>,
        now: Duration,
    ) {
        let Some(device) = self.devices.get_mut(&peer) else { return };
        let is_for_player = !matches!(id, Ticket::Engine(_));
        let idle = device.connections.iter().rposition(|connection| {
            connection.request.is_none() && connection.is_for_player == is_for_player
        });
        let (flows, messages) = match idle {
            Some(at) => (device.connections.remove(at).flows, 1),
            None => (self.internet.open(device.line, self.server, self.tcp), 3),
        };
        device.connections.push(Connection { flows, request: Some(id), is_for_player });
        let answer = Action::new(move |network| {
            let now = network.now;
            for (length, piece) in answer {
                network.lines().internet.write(flows[1], length, piece, now);
            }
        });
        let at = if is_media { device.paused_until } else { now };
        let answer = Action::new(move |network| network.at(at.max(network.now), answer));
        self.exchange(flows, messages, answer, now);
    }

    /// Frees the connection of a request whose answer is complete.
    pub(crate) fn finish(&mut self, peer: PeerId, id: Ticket) {
        let all =
            self.devices.get_mut(&peer).into_iter().flat_map(|device| &mut device.connections);
        all.filter(|connection| connection.request == Some(id))
            .for_each(|connection| connection.request = None);
    }

    /// Closes the connections of some requests.
    pub(crate) fn cancel(&mut self, peer: PeerId, which: impl Fn(Ticket) -> bool) {
        let Some(device) = self.devices.get_mut(&peer) else { return };
        for closed in
            device.connections.extract_if(.., |connection| connection.request.is_some_and(&which))
        {
            device.sent_earlier += self.internet.progress(closed.flows[1]).0;
            closed.flows.into_iter().for_each(|flow| self.internet.close(flow));
        }
    }

    /// Returns the bytes that the CDN has sent to some peers, without retransmissions.
    pub(crate) fn cdn_bytes(&self, counts: impl Fn(PeerId) -> bool) -> u64 {
        let sent = |device: &Device| {
            let open = device
                .connections
                .iter()
                .map(|connection| self.internet.progress(connection.flows[1]).0);
            device.sent_earlier + open.sum::<u64>()
        };
        self.devices.iter().filter(|(peer, _)| counts(**peer)).map(|(_, device)| sent(device)).sum()
    }
}
