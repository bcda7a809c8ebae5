//! The WebRTC connections of pages. At the other end is a page, or a link of a native peer.

use std::time::Duration;

use bytes::Bytes;
use espalier_peer_core::PeerId;

use super::costs;
use super::protocol::Input;
use crate::action::Action;
use crate::internet::FlowId;
use crate::lines::SHORT;
use crate::links::HANDSHAKE;
use crate::network::Network;
use crate::processor::Thread;

/// The threads that a message passes.
const INWARDS: [Thread; 2] = [Thread::Network, Thread::WebRtc];
const OUTWARDS: [Thread; 2] = [Thread::WebRtc, Thread::Network];

/// One end of a connection. A page numbers its connections, and a native peer takes the number of the attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) peer: PeerId,
    pub(super) connection: u64,
}

impl Endpoint {
    /// Returns what stands for its SDP.
    pub(super) fn description(self) -> String {
        format!("{} {}", self.peer.0, self.connection)
    }

    pub(super) fn described_by(description: &str) -> Self {
        let numbers = description.split_once(' ').and_then(|(peer, connection)| {
            Some(Self { peer: PeerId(peer.parse().ok()?), connection: connection.parse().ok()? })
        });
        numbers.expect("invariant: the simulator has made the description")
    }
}

/// A page's end of an open connection.
#[derive(Debug)]
pub(super) struct Connection {
    remote: Endpoint,
    outgoing: FlowId,
    incoming: FlowId,
    /// The bytes of data that the browser's threads have yet to pass to SCTP.
    in_transit: u64,
    /// The `bufferedAmount` that the page knows, and at which it wants an event.
    told: u64,
    threshold: u64,
    is_above: bool,
}

impl Network {
    fn connection(&mut self, at: Endpoint) -> Option<&mut Connection> {
        self.pages.get_mut(&at.peer)?.connections.get_mut(&at.connection)
    }

    /// Opens a connection whose offer has been answered, if the NATs allow it.
    pub(super) fn shake_hands(&mut self, offerer: Endpoint, answerer: Endpoint) {
        if self.ways.between(offerer.peer, answerer.peer).is_some() {
            let flows = self.lines().connect(offerer.peer, answerer.peer);
            self.handshake([offerer, answerer], flows, HANDSHAKE);
        }
    }

    /// Sends the next message of a handshake, from the first end on the first flow.
    fn handshake(&mut self, [from, to]: [Endpoint; 2], [there, back]: [FlowId; 2], left: u8) {
        if left == 0 {
            self.open_end(from, to, [there, back]);
            return self.open_end(to, from, [back, there]);
        }
        let answer =
            Action::new(move |network| network.handshake([to, from], [back, there], left - 1));
        let arrive = Action::new(move |network| {
            network.pass_transport(to.peer, INWARDS, costs::of_connection_step(), answer);
        });
        let now = self.now;
        self.lines().internet.write(there, SHORT, arrive, now);
    }

    fn open_end(&mut self, at: Endpoint, remote: Endpoint, [outgoing, incoming]: [FlowId; 2]) {
        if !self.is_page(at.peer) {
            return self.open_native_end(at, remote.peer, [outgoing, incoming]);
        }
        let Some(page) = self.pages.get_mut(&at.peer) else { return };
        let connection = Connection {
            remote,
            outgoing,
            incoming,
            in_transit: 0,
            told: 0,
            threshold: 0,
            is_above: false,
        };
        page.connections.insert(at.connection, connection);
        self.tell_page(at.peer, Input::Opened { connection: at.connection });
    }

    /// Spends the time of a message on two threads in turn.
    fn pass_transport(&mut self, peer: PeerId, threads: [Thread; 2], cost: Duration, then: Action) {
        let second = Action::new(move |network| network.work(peer, threads[1], cost / 2, then));
        self.work(peer, threads[0], cost / 2, second);
    }

    pub(super) fn send_from_page(&mut self, from: Endpoint, is_ping: bool, message: Bytes) {
        let Some(connection) = self.connection(from) else { return };
        let counted = if is_ping { 0 } else { message.len() as u64 };
        connection.in_transit += counted;
        connection.told += counted;
        connection.is_above |= connection.told > connection.threshold;
        let length = message.len();
        let write = Action::new(move |network| network.write_message(from, is_ping, message));
        let leave = Action::new(move |network| network.pass_line(from.peer, length, write));
        self.pass_transport(from.peer, OUTWARDS, costs::SEND.others.of(length), leave);
    }

    fn write_message(&mut self, from: Endpoint, is_ping: bool, message: Bytes) {
        let now = self.now;
        let Some(connection) = self.connection(from) else { return };
        let Connection { remote, outgoing, .. } = *connection;
        let length = message.len() as u64;
        connection.in_transit -= if is_ping { 0 } else { length };
        let latency = self.ways.between(from.peer, remote.peer).unwrap_or_default();
        let arrive = Action::new(move |network| {
            // The acknowledgement lets SCTP send more.
            let acknowledged = Action::new(move |network| network.notice_drain(from));
            network.at(network.now + latency, acknowledged);
            match network.is_page(remote.peer) {
                true => network.receive_at_page(remote.peer, outgoing, is_ping, message),
                false => network.receive_from_page(remote.peer, from.peer, is_ping, message),
            }
        });
        match is_ping {
            true => self.lines().internet.ping(outgoing, arrive, now),
            false => self.lines().internet.write(outgoing, length, arrive, now),
        }
        self.notice_drain(from);
    }

    /// Returns a page's end of the connection that has this flow towards it.
    fn end_of_flow(&self, peer: PeerId, flow: FlowId) -> Option<Endpoint> {
        let mut connections = self.pages.get(&peer)?.connections.iter();
        let (connection, _) = connections.find(|(_, connection)| connection.incoming == flow)?;
        Some(Endpoint { peer, connection: *connection })
    }

    pub(crate) fn receive_at_page(
        &mut self,
        to: PeerId,
        flow: FlowId,
        is_ping: bool,
        message: Bytes,
    ) {
        let Some(Endpoint { connection, .. }) = self.end_of_flow(to, flow) else { return };
        let length = message.len();
        let cost = costs::RECEIVE.others.of(length);
        let input = Input::Message { connection, is_ping };
        let tell = Action::new(move |network| network.send_to_page(to, input, message));
        let arrive = Action::new(move |network| network.pass_transport(to, INWARDS, cost, tell));
        self.pass_line(to, length, arrive);
    }

    /// Returns what waits to be sent. Chromium does not count what SCTP has sent and awaits an acknowledgement for.
    fn buffered(&self, connection: &Connection) -> u64 {
        let unsent = self.lines.as_ref().map(|lines| lines.internet.unsent(connection.outgoing));
        connection.in_transit + unsent.unwrap_or(0)
    }

    /// Returns the amounts that a page has yet to learn.
    pub(super) fn changed_buffers(&mut self, peer: PeerId) -> Vec<(u64, u64)> {
        let connections = self.pages[&peer].connections.iter();
        let changed: Vec<_> = connections
            .filter(|(_, connection)| self.buffered(connection) != connection.told)
            .map(|(number, connection)| (*number, self.buffered(connection)))
            .collect();
        for (connection, amount) in changed.iter().copied() {
            if let Some(connection) = self.connection(Endpoint { peer, connection }) {
                connection.told = amount;
            }
        }
        changed
    }

    pub(super) fn set_threshold(&mut self, at: Endpoint, threshold: u64) {
        if let Some(connection) = self.connection(at) {
            connection.threshold = threshold;
            connection.is_above = connection.told > threshold;
        }
    }

    fn notice_drain(&mut self, at: Endpoint) {
        let found = self.pages.get(&at.peer).and_then(|page| page.connections.get(&at.connection));
        let has_drained =
            found.is_some_and(|found| found.is_above && self.buffered(found) <= found.threshold);
        if has_drained && let Some(connection) = self.connection(at) {
            connection.is_above = false;
            self.tell_page(at.peer, Input::Drained { connection: at.connection });
        }
    }

    /// Closes a page's connection. The other end hears of it unless the page's line is down.
    pub(super) fn close_connection(&mut self, at: Endpoint) {
        let page = self.pages.get_mut(&at.peer);
        let closed = page.and_then(|page| page.connections.remove(&at.connection));
        let Some(Connection { remote, outgoing, incoming, .. }) = closed else { return };
        let notify = Action::new(move |network| {
            network.lines().internet.close(outgoing);
            network.lines().internet.close(incoming);
            match network.is_page(remote.peer) {
                true => network.close_at_page(remote.peer, outgoing),
                false => network.close_native_end(remote.peer, at.peer, outgoing),
            }
        });
        let now = self.now;
        self.lines().internet.ping(outgoing, notify, now);
    }

    /// Tells a page that the other end has closed the connection with this flow towards it.
    pub(crate) fn close_at_page(&mut self, peer: PeerId, flow: FlowId) {
        let Some(Endpoint { connection, .. }) = self.end_of_flow(peer, flow) else { return };
        if let Some(page) = self.pages.get_mut(&peer) {
            page.connections.remove(&connection);
        }
        self.tell_page(peer, Input::Closed { connection });
    }
}
