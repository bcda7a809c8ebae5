//! Simulates links: how they open, carry messages and end.

use std::time::Duration;

use bytes::Bytes;
use espalier_peer_core::{
    Bundle, Event, LinkBacklog, LinkDown, LinkSide, MAX_CONNECTIONS, OutgoingFrame, PeerId,
};

use crate::action::Action;
use crate::internet::FlowId;
use crate::lossy::Lossy;
use crate::network::Network;

const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of unacknowledged bytes that an engine may have on one link.
const LINK_LIMIT: u64 = 192 << 10;
/// The messages of ICE, DTLS and SCTP that open a link.
pub(crate) const HANDSHAKE: u8 = 12;
const STATEMENT: u8 = 2;
const DATA: u8 = 3;

/// A link that is up.
#[derive(Debug)]
pub(crate) struct LinkInUse {
    id: u64,
    /// The latency in one direction.
    latency: Duration,
    connections: Vec<Connection>,
    /// On real lines: the peer that has made the offer, until its first ping has been lost.
    early: Option<PeerId>,
    /// Of the peer with the lower id, and of the other one.
    backlogs: [LinkBacklog; 2],
    bundles: [Bundle; 2],
}

#[derive(Debug)]
struct Connection {
    /// The unacknowledged bytes of the two peers.
    buffered: [u64; 2],
    /// The flows from them, if the network has lines.
    flows: Option<[FlowId; 2]>,
}

impl LinkInUse {
    fn new(id: u64, latency: Duration, flows: Option<[FlowId; 2]>) -> Self {
        Self {
            id,
            latency,
            connections: vec![Connection { buffered: [0; 2], flows }],
            early: None,
            backlogs: Default::default(),
            bundles: Default::default(),
        }
    }

    /// Returns the flow from a peer on one of the connections.
    fn flow(&self, connection: usize, from: PeerId, to: PeerId) -> Option<FlowId> {
        Some(self.connections[connection].flows?[usize::from(from > to)])
    }

    fn buffered(&self, side: usize) -> u64 {
        self.connections.iter().map(|connection| connection.buffered[side]).sum()
    }
}

fn pair(a: PeerId, b: PeerId) -> (PeerId, PeerId) {
    (a.min(b), a.max(b))
}

impl Network {
    pub(crate) fn connect(&mut self, from: PeerId, to: PeerId, side: LinkSide) {
        let now = self.now;
        let attempt = self.queue.next_serial();
        self.pending.insert((from, to), (side, attempt));
        if side == LinkSide::Offer {
            self.at(
                now + OPEN_TIMEOUT,
                Action::new(move |network| network.give_up(from, to, attempt)),
            );
        }
        if self.is_page(to) {
            return self.connect_to_page(from, to, side);
        }
        self.at(
            now + self.ways.setup(from, to),
            Action::new(move |network| network.open(from, to)),
        );
    }

    fn open(&mut self, a: PeerId, b: PeerId) {
        let (from, to) = pair(a, b);
        let Some(lines) = &mut self.lines else { return self.establish(a, b, None) };
        if self.pending.contains_key(&(b, a)) && self.ways.between(a, b).is_some() {
            let flows = lines.connect(from, to);
            let establish = Action::new(move |network| network.establish(from, to, Some(flows)));
            lines.exchange(flows, HANDSHAKE, establish, self.now);
        }
    }

    fn establish(&mut self, a: PeerId, b: PeerId, flows: Option<[FlowId; 2]>) {
        let both = self.pending.contains_key(&(a, b)) && self.pending.contains_key(&(b, a));
        let alive = |id: PeerId| {
            self.nodes.get(&id).is_some_and(|n| n.alive && (!n.frozen || flows.is_some()))
        };
        if !both || !alive(a) || !alive(b) || self.links.contains_key(&pair(a, b)) {
            return;
        }
        let Some(latency) = self.ways.between(a, b) else {
            return;
        };
        let offers = self.pending.remove(&(a, b)).is_some_and(|(side, _)| side == LinkSide::Offer);
        self.pending.remove(&(b, a));
        let early = flows.map(|_| if offers { a } else { b });
        let link = LinkInUse { early, ..LinkInUse::new(self.queue.next_serial(), latency, flows) };
        self.links.insert(pair(a, b), link);
        self.tell(a, Event::LinkUp { peer: b });
        self.tell(b, Event::LinkUp { peer: a });
    }

    /// Begins a link with a connection whose first flow leads to the page.
    pub(crate) fn link_to_page(&mut self, native: PeerId, page: PeerId, mut flows: [FlowId; 2]) {
        flows.rotate_left(usize::from(native > page));
        let latency = self.ways.between(native, page).unwrap_or_default();
        let link = LinkInUse::new(self.queue.next_serial(), latency, Some(flows));
        self.links.insert(pair(native, page), link);
    }

    pub(crate) fn extend_link_to_page(
        &mut self,
        native: PeerId,
        page: PeerId,
        mut flows: [FlowId; 2],
    ) {
        flows.rotate_left(usize::from(native > page));
        let (from, to) = pair(native, page);
        self.add_connection(self.links[&(from, to)].id, from, to, Some(flows));
    }

    pub(crate) fn receive_from_page(
        &mut self,
        native: PeerId,
        page: PeerId,
        is_ping: bool,
        message: Bytes,
    ) {
        let receive = Action::at_peer(native, move |network| match is_ping {
            true => network.tell(native, Event::Ping { peer: page, bytes: message }),
            false if message.is_empty() => {}
            false => network.take_frames(page, native, message),
        });
        receive.0(self);
    }

    /// Ends a link, if the page has closed one of its connections. The flow is the one from the page.
    pub(crate) fn close_native_end(&mut self, native: PeerId, page: PeerId, flow: FlowId) {
        let Some(link) = self.links.get(&pair(native, page)) else { return };
        if (0..link.connections.len()).any(|number| link.flow(number, page, native) == Some(flow)) {
            self.disconnect(page, native);
        }
    }

    pub(crate) fn add_connections(&mut self, a: PeerId, b: PeerId) {
        if self.is_page(b) {
            return self.offer_further_connections(a, b);
        }
        let (from, to) = pair(a, b);
        let Some(found) = self.links.get(&(from, to)) else { return };
        let link = found.id;
        for _ in found.connections.len()..MAX_CONNECTIONS {
            let flows = self.lines.as_mut().map(|lines| lines.connect(from, to));
            let added = Action::new(move |network| network.add_connection(link, from, to, flows));
            let action = Action::new(move |network| match (&mut network.lines, flows) {
                (Some(lines), Some(flows)) => lines.exchange(flows, HANDSHAKE, added, network.now),
                (_, _) => added.0(network),
            });
            self.at(self.now + self.ways.setup(from, to), action);
        }
    }

    fn add_connection(&mut self, link: u64, a: PeerId, b: PeerId, flows: Option<[FlowId; 2]>) {
        let found = self.links.get_mut(&(a, b)).filter(|found| found.id == link);
        if let Some(found) = found.filter(|found| found.connections.len() < MAX_CONNECTIONS) {
            found.connections.push(Connection { buffered: [0; 2], flows });
        }
    }

    fn give_up(&mut self, from: PeerId, to: PeerId, attempt: u64) {
        let pending = self.pending.get(&(from, to));
        if pending.is_some_and(|(_, known)| *known == attempt) {
            self.pending.remove(&(from, to));
            let reason = "timeout".into();
            self.tell(from, Event::LinkFailed { peer: to, reason });
        }
    }

    pub(crate) fn disconnect(&mut self, from: PeerId, to: PeerId) {
        self.pending.remove(&(from, to));
        if let Some(mut link) = self.links.remove(&pair(from, to)) {
            let flows = link.connections.iter().filter_map(|connection| connection.flows).flatten();
            flows.for_each(|flow| self.lines().internet.close(flow));
            for (peer, backlog) in [from.min(to), from.max(to)].iter().zip(&mut link.backlogs) {
                if let Some(node) = self.nodes.get_mut(peer) {
                    node.backlog.remove(backlog, self.now);
                }
            }
            let at = self.now + link.latency * 2;
            let closed = match self.is_page(to) {
                true => Action::new(move |network| {
                    let numbers = 0..link.connections.len();
                    let flows = numbers.filter_map(|number| link.flow(number, from, to));
                    flows.for_each(|flow| network.close_at_page(to, flow));
                }),
                false => Action::at_peer(to, move |network| network.close(to, from)),
            };
            self.at(at, closed);
        }
    }

    fn close(&mut self, at: PeerId, other: PeerId) {
        let again = self.links.contains_key(&pair(at, other));
        if !again && !self.pending.contains_key(&(at, other)) {
            let peer = other;
            let reason = LinkDown::Closed;
            self.tell(at, Event::LinkDown { peer, reason });
        }
    }

    /// Limits the rate of a connection between two peers in both directions, and makes it lose
    /// `per_mille` of 1,000 packets. Those without a limit of their own share that of the first.
    pub fn limit_connection(
        &mut self,
        a: PeerId,
        b: PeerId,
        number: usize,
        bps: u64,
        per_mille: u64,
    ) {
        for (direction, seed) in [((a, b, number), 1), ((b, a, number), 2)] {
            self.lossy.insert(direction, Lossy::new(bps, per_mille, seed + 2 * number as u64));
        }
    }

    /// Breaks a link. Both peers are notified at once, as if their transports had detected the
    /// loss.
    pub fn cut(&mut self, a: PeerId, b: PeerId) {
        if self.links.remove(&pair(a, b)).is_some() {
            let reason = LinkDown::Lost;
            self.tell(a, Event::LinkDown { peer: b, reason });
            self.tell(b, Event::LinkDown { peer: a, reason });
        }
    }

    /// Returns whether a link between two peers is up.
    #[must_use]
    pub fn is_linked(&self, a: PeerId, b: PeerId) -> bool {
        self.links.contains_key(&pair(a, b))
    }

    /// Delivers a ping, which waits in the uplink's queue like everything else.
    pub(crate) fn ping(&mut self, from: PeerId, to: PeerId, message: Bytes) {
        let free = self.nodes.get(&from).map_or(self.now, |node| node.uplink_free);
        if let Some(found) = self.links.get_mut(&pair(from, to))
            && found.early.take_if(|early| *early == from).is_none()
        {
            let at = self.now.max(free) + found.latency;
            let link = found.id;
            let flow = found.flow(0, from, to);
            let ping = Action::at_end_of_link(to, move |network| {
                if let Some(flow) = flow.filter(|_| network.is_page(to)) {
                    network.receive_at_page(to, flow, true, message);
                } else if network.links.get(&pair(from, to)).is_some_and(|found| found.id == link) {
                    network.tell(to, Event::Ping { peer: from, bytes: message });
                }
            });
            match (&mut self.lines, flow) {
                (Some(lines), Some(flow)) => lines.internet.ping(flow, ping, self.now),
                (_, _) => self.at(at, ping),
            }
        }
    }

    /// Sends a message after all earlier messages of the peer, including those to other peers.
    pub(crate) fn send(&mut self, from: PeerId, to: PeerId, frame: &OutgoingFrame) {
        let now = self.now;
        let mut message = frame.to_bytes();
        let (Some(found), Some(node)) =
            (self.links.get_mut(&pair(from, to)), self.nodes.get_mut(&from))
        else {
            return;
        };
        let is_data = message.first() == Some(&DATA);
        node.data_frames += u64::from(is_data);
        if is_data && !node.data_frames.is_multiple_of(node.sends_every) {
            return;
        }
        let link = found.id;
        let latency = found.latency;
        let side = usize::from(from > to);
        let waiting = std::array::from_fn(|n| {
            found.connections.get(n).map(|connection| connection.buffered[side])
        });
        let (connection, prefix) = found.bundles[side].route(waiting);
        found.bundles[side].on_sent();
        let length = frame.length() + prefix.len() as u64;
        found.connections[connection].buffered[side] += length;
        let buffered = found.buffered(side);
        assert!(buffered <= LINK_LIMIT + 4_096, "the transport would refuse this frame");
        node.backlog.read(&mut found.backlogs[side], buffered, length, now);
        self.statements += u64::from(message.first() == Some(&STATEMENT));
        if is_data && node.data_frames.is_multiple_of(node.corrupts_every) {
            let mut changed = message.to_vec();
            changed.last_mut().into_iter().for_each(|last| *last ^= 1);
            message = changed.into();
        }
        if !prefix.is_empty() {
            message = [&prefix, &message[..]].concat().into();
        }
        let arrive = Action::at_end_of_link(to, move |network| {
            network.arrive((link, connection), from, to, message)
        });
        if let (Some(lines), Some(flows)) = (&mut self.lines, found.connections[connection].flows) {
            return lines.internet.write(flows[side], length, arrive, now);
        }
        let bits = (length + length / 16 + 40) * 8;
        let time = Duration::from_nanos(bits * 1_000_000_000 / node.upload_bps.max(1));
        node.uplink_free = node.uplink_free.max(now) + time;
        let mut at = node.uplink_free + latency;
        if let Some((_, lossy)) =
            self.lossy.range_mut((from, to, 0)..=(from, to, connection)).last()
        {
            at = at.max(lossy.carry(length, now) + latency);
        }

        self.at(at, arrive);
    }

    fn arrive(
        &mut self,
        (link, connection): (u64, usize),
        from: PeerId,
        to: PeerId,
        message: Bytes,
    ) {
        let found = self.links.get_mut(&pair(from, to));
        let Some(found) = found.filter(|found| found.id == link) else {
            return;
        };
        let length = message.len() as u64;
        let acknowledge = Action::at_peer(from, move |network| {
            network.acknowledge((link, connection), from, to, length)
        });
        self.queue.add(self.now + found.latency, acknowledge);
        match found.flow(connection, from, to).filter(|_| self.is_page(to)) {
            Some(flow) => self.receive_at_page(to, flow, false, message),
            None => self.take_frames(from, to, message),
        }
    }

    fn take_frames(&mut self, from: PeerId, to: PeerId, message: Bytes) {
        let Some(found) = self.links.get_mut(&pair(from, to)) else { return };
        let Ok(frames) = found.bundles[usize::from(to > from)].receive(message) else {
            return self.cut(from, to);
        };
        frames.into_iter().for_each(|bytes| self.tell(to, Event::Frame { peer: from, bytes }));
    }

    fn acknowledge(
        &mut self,
        (link, connection): (u64, usize),
        to: PeerId,
        from: PeerId,
        length: u64,
    ) {
        let found = self.links.get_mut(&pair(to, from));
        let Some(found) = found.filter(|found| found.id == link) else {
            return;
        };
        let buffered = &mut found.connections[connection].buffered[usize::from(to > from)];
        *buffered = buffered.saturating_sub(length);
        let peer = from;
        let bytes = found.buffered(usize::from(to > from));
        if let Some(node) = self.nodes.get_mut(&to) {
            node.backlog.read(&mut found.backlogs[usize::from(to > from)], bytes, 0, self.now);
        }
        self.tell(to, Event::Buffered { peer, bytes });
    }
}
