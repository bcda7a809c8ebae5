//! Simulates links: how they open, carry messages and end.

use std::time::Duration;

use bytes::Bytes;
use espalier_peer_core::{Event, LinkBacklog, LinkDown, LinkSide, OutgoingFrame, PeerId};

use crate::internet::FlowId;
use crate::lossy::Lossy;
use crate::network::Network;
use crate::queue::Action;
use crate::ways::Ways;

const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of unacknowledged bytes that an engine may have on one link.
const LINK_LIMIT: u64 = 192 << 10;
/// The messages of ICE, DTLS and SCTP that open a link.
const HANDSHAKE: u8 = 12;
const STATEMENT: u8 = 2;
const DATA: u8 = 3;

/// A link that is up.
#[derive(Debug)]
pub(crate) struct LinkInUse {
    id: u64,
    /// The latency in one direction.
    latency: Duration,
    /// The unacknowledged bytes of the peer with the lower id, and those of the other one.
    buffered: [u64; 2],
    backlogs: [LinkBacklog; 2],
    /// The flows from these two peers, if the network has lines.
    flows: Option<[FlowId; 2]>,
}

fn pair(a: PeerId, b: PeerId) -> (PeerId, PeerId) {
    (a.min(b), a.max(b))
}

impl<W: Ways> Network<W> {
    pub(crate) fn connect(&mut self, from: PeerId, to: PeerId, side: LinkSide) {
        let now = self.now;
        let attempt = self.queue.next_serial();
        self.pending.insert((from, to), (side, attempt));
        if side == LinkSide::Offer {
            self.at(now + OPEN_TIMEOUT, Action::GiveUp { from, to, attempt });
        }
        self.at(now + self.ways.setup(from, to), Action::Open { from, to });
    }

    pub(crate) fn open(&mut self, a: PeerId, b: PeerId) {
        let (from, to) = pair(a, b);
        let Some(lines) = &mut self.lines else { return self.establish(a, b, None) };
        if self.pending.contains_key(&(b, a)) && self.ways.between(a, b).is_some() {
            let flows = lines.connect(from, to);
            lines.exchange(flows, HANDSHAKE, Action::Establish { from, to, flows }, self.now);
        }
    }

    pub(crate) fn establish(&mut self, a: PeerId, b: PeerId, flows: Option<[FlowId; 2]>) {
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
        self.pending.remove(&(a, b));
        self.pending.remove(&(b, a));
        let link = LinkInUse {
            id: self.queue.next_serial(),
            latency,
            buffered: [0; 2],
            backlogs: Default::default(),
            flows,
        };
        self.links.insert(pair(a, b), link);
        self.tell(a, Event::LinkUp { peer: b });
        self.tell(b, Event::LinkUp { peer: a });
    }

    pub(crate) fn give_up(&mut self, from: PeerId, to: PeerId, attempt: u64) {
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
            link.flows.into_iter().flatten().for_each(|flow| self.lines().internet.close(flow));
            for (peer, backlog) in [from.min(to), from.max(to)].iter().zip(&mut link.backlogs) {
                if let Some(node) = self.nodes.get_mut(peer) {
                    node.backlog.remove(backlog, self.now);
                }
            }
            let at = self.now + link.latency * 2;
            let closed = Action::Closed { at: to, other: from };
            self.at(at, closed);
        }
    }

    pub(crate) fn close(&mut self, at: PeerId, other: PeerId) {
        let again = self.links.contains_key(&pair(at, other));
        if !again && !self.pending.contains_key(&(at, other)) {
            let (peer, reason) = (other, LinkDown::Closed);
            self.tell(at, Event::LinkDown { peer, reason });
        }
    }

    /// Limits the rate of the path between two peers in both directions, and makes it lose
    /// `per_mille` of 1,000 packets.
    pub fn make_lossy(&mut self, a: PeerId, b: PeerId, bps: u64, per_mille: u64) {
        for (direction, seed) in [((a, b), 1), ((b, a), 2)] {
            self.lossy.insert(direction, Lossy::new(bps, per_mille, seed));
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

    pub(crate) fn link_is(&self, link: u64, a: PeerId, b: PeerId) -> bool {
        let found = self.links.get(&pair(a, b));
        found.is_some_and(|found| found.id == link)
    }

    /// Delivers a ping, which waits in the uplink's queue like everything else.
    pub(crate) fn ping(&mut self, from: PeerId, to: PeerId, message: Bytes) {
        let free = self.nodes.get(&from).map_or(self.now, |node| node.uplink_free);
        if let Some(found) = self.links.get(&pair(from, to)) {
            let (at, link) = (self.now.max(free) + found.latency, found.id);
            let ping = Action::Ping { link, from, to, message };
            match (&mut self.lines, found.flows) {
                (Some(lines), Some(flows)) => {
                    lines.internet.ping(flows[usize::from(from > to)], ping, self.now)
                }
                (_, _) => self.at(at, ping),
            }
        }
    }

    /// Sends a message after all earlier messages of the peer, including those to other peers.
    pub(crate) fn send(&mut self, from: PeerId, to: PeerId, frame: &OutgoingFrame) {
        let now = self.now;
        let Some(found) = self.links.get_mut(&pair(from, to)) else {
            return;
        };
        let (link, latency) = (found.id, found.latency);
        let length = frame.length();
        let buffered = &mut found.buffered[usize::from(from > to)];
        *buffered += length;
        assert!(*buffered <= LINK_LIMIT + 4_096, "the transport would refuse this frame");
        let Some(node) = self.nodes.get_mut(&from) else {
            return;
        };
        node.backlog.read(&mut found.backlogs[usize::from(from > to)], *buffered, length, now);
        let mut message = self.messages.of(frame);
        self.statements += u64::from(message.first() == Some(&STATEMENT));
        if message.first() == Some(&DATA) {
            node.data_frames += 1;
            if node.corrupts_every > 0 && node.data_frames.is_multiple_of(node.corrupts_every) {
                let mut changed = message.to_vec();
                changed.last_mut().into_iter().for_each(|last| *last ^= 1);
                message = changed.into();
            }
        }
        if let (Some(lines), Some(flows)) = (&mut self.lines, found.flows) {
            let arrive = Action::Arrive { link, from, to, message };
            return lines.internet.write(flows[usize::from(from > to)], length, arrive, now);
        }
        let bits = (length + length / 16 + 40) * 8;
        let time = Duration::from_nanos(bits * 1_000_000_000 / node.upload_bps.max(1));
        node.uplink_free = node.uplink_free.max(now) + time;
        let mut at = node.uplink_free + latency;
        if let Some(lossy) = self.lossy.get_mut(&(from, to)) {
            at = at.max(lossy.carry(length, now) + latency);
        }
        let arrive = Action::Arrive { link, from, to, message };
        self.at(at, arrive);
    }

    pub(crate) fn arrive(&mut self, link: u64, from: PeerId, to: PeerId, message: Bytes) {
        let found = self.links.get(&pair(from, to));
        let Some(found) = found.filter(|found| found.id == link) else {
            return;
        };
        let acknowledge =
            Action::Acknowledge { link, to: from, from: to, length: message.len() as u64 };
        self.at(self.now + found.latency, acknowledge);
        let (peer, bytes) = (from, message);
        self.tell(to, Event::Frame { peer, bytes });
    }

    pub(crate) fn acknowledge(&mut self, link: u64, to: PeerId, from: PeerId, length: u64) {
        let found = self.links.get_mut(&pair(to, from));
        let Some(found) = found.filter(|found| found.id == link) else {
            return;
        };
        let buffered = &mut found.buffered[usize::from(to > from)];
        *buffered = buffered.saturating_sub(length);
        let (peer, bytes) = (from, *buffered);
        if let Some(node) = self.nodes.get_mut(&to) {
            node.backlog.read(&mut found.backlogs[usize::from(to > from)], bytes, 0, self.now);
        }
        self.tell(to, Event::Buffered { peer, bytes });
    }
}
