//! The links to neighbours: one for each neighbour, opened and closed as the engine asks.
//!
//! The engine names a neighbour by its peer id, the control plane numbers attempts to connect, and
//! the transport numbers links. This module translates between the three. A signal may arrive
//! before the assignment that it belongs to. So signals from a peer that the engine has not asked
//! for yet are kept for up to [`SIGNAL_LIFETIME`]. If both ends offer, the offer of the peer with the
//! lower id wins.
//!
//! A link can have further connections, which carry only frames (`proto/WIRE.md`, section 1). One that does
//! not open is left out. If an open one ends, frames are missing, so the link ends too.
//!
//! Invariants:
//! - After each `Connect` there is at most one `LinkUp`, and then one `LinkDown` or `LinkFailed`,
//!   unless the engine disconnects first.
//! - Events of a link that was replaced or closed here are dropped.
//! - All queues in this module are bounded.
//!
//! This module does not decide whether a silent link is dead, and does not interpret frames.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use espalier_peer_core::{
    Backlog, Bundle, Event, LinkBacklog, LinkDown, LinkSide, MAX_CONNECTIONS, OutgoingFrame,
    PeerId, frame::PING_LENGTH,
};
use espalier_proto::v1::{self, signal::Kind};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::transport::{CloseReason, Link, LinkEvent, LinkId, Transport, TransportEvent};

/// How long signals are kept from a peer that the engine has not asked for.
const SIGNAL_LIFETIME: Duration = Duration::from_secs(5);
/// How many signals may wait, over all peers.
const MAX_WAITING: usize = 256;

/// Something that the links pass on.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// An event for the engine.
    Engine(Event),
    /// A signal for the session.
    Signal(Box<v1::Signal>),
}

/// All links of this peer.
pub(crate) struct Links {
    me: PeerId,
    pub(crate) transport: Transport,
    events: mpsc::Sender<TransportEvent>,
    slots: BTreeMap<PeerId, Slot>,
    /// Each signal, and until when it waits.
    waiting: VecDeque<(v1::Signal, Instant)>,
    outcomes: VecDeque<Outcome>,
    pub(crate) backlog: Backlog,
    started: Instant,
}

/// A link that the engine asked for.
#[derive(Default)]
struct Slot {
    offers: bool,
    connections: [Option<Connection>; MAX_CONNECTIONS],
    reading: LinkBacklog,
    bundle: Bundle,
}

struct Connection {
    attempt: u64,
    link: Link,
    is_open: bool,
}

impl Links {
    pub(crate) fn new(
        me: PeerId,
        transport: Transport,
        events: mpsc::Sender<TransportEvent>,
    ) -> Self {
        let (slots, waiting, outcomes, backlog) = Default::default();
        Self { me, transport, events, slots, waiting, outcomes, backlog, started: Instant::now() }
    }

    /// Returns the next event or signal, in order.
    pub(crate) fn poll(&mut self) -> Option<Outcome> {
        self.outcomes.pop_front()
    }

    /// Starts to open a link, or waits for the other side to do so.
    pub(crate) fn connect(&mut self, peer: PeerId, side: LinkSide) {
        self.disconnect(peer);
        self.slots.insert(peer, Slot { offers: side == LinkSide::Offer, ..Slot::default() });
        if side == LinkSide::Offer {
            self.open(peer, 0, rand::random(), None);
        }
        let name = peer.to_string();
        let (mine, others) = self.waiting.drain(..).partition(|it| it.0.peer == name);
        self.waiting = others;
        mine.into_iter().for_each(|it| self.signal(it.0));
    }

    /// Offers the further connections that an open link lacks.
    pub(crate) fn add_connections(&mut self, peer: PeerId) {
        for place in 1..MAX_CONNECTIONS {
            let slot = self.slots.get(&peer).filter(|it| it.connections[place].is_none());
            if let Some(attempt) = slot.and_then(|it| it.further_attempt(place, self.me < peer)) {
                self.open(peer, place, attempt, None);
            }
        }
    }

    /// Closes a link, or stops waiting for one. The engine gets no more events of it.
    pub(crate) fn disconnect(&mut self, peer: PeerId) {
        if let Some(mut slot) = self.slots.remove(&peer) {
            self.backlog.remove(&mut slot.reading, self.started.elapsed());
        }
    }

    /// Queues a frame. If the queue is full, the link is closed and reported as lost.
    pub(crate) fn send(&mut self, peer: PeerId, frame: OutgoingFrame) {
        let Some(slot) = self.slots.get_mut(&peer) else { return };
        slot.measure(&mut self.backlog, 0, self.started.elapsed());
        let (place, number) = slot.bundle.route(slot.buffered());
        let Some(Connection { link, .. }) = &slot.connections[place] else { return };
        if !link.send(&[&number, frame.header(), frame.payload()]) {
            tracing::warn!(%peer, "a neighbour's queue is full; its link is closed");
            return self.lose(peer, LinkDown::Lost);
        }
        slot.bundle.on_sent();
        slot.measure(&mut self.backlog, frame.length(), self.started.elapsed());
    }

    /// Sends a ping, or drops it if there is no room.
    pub(crate) fn ping(&self, peer: PeerId, bytes: [u8; PING_LENGTH]) {
        if let Some(first) = self.slots.get(&peer).and_then(|slot| slot.opened(0)) {
            first.link.ping(&bytes);
        }
    }

    /// Returns whether an open link has bytes that the other end has not acknowledged.
    pub(crate) fn has_unsent(&self) -> bool {
        self.slots.values().flat_map(Slot::buffered).any(|it| it > Some(0))
    }

    /// Handles an event of the transport.
    pub(crate) fn handle(&mut self, (id @ LinkId(peer, _), event): TransportEvent) {
        let Some(slot) = self.slots.get_mut(&peer) else { return };
        let Some((place, connection)) = slot.find(|it| it.link.id() == id) else { return };
        let attempt = connection.attempt;
        match event {
            LinkEvent::Open => {
                connection.is_open = true;
                if place == 0 {
                    self.tell(Event::LinkUp { peer });
                }
            }
            LinkEvent::Frame(bytes) => match slot.bundle.receive(bytes) {
                Ok(all) => {
                    all.into_iter().for_each(|bytes| self.tell(Event::Frame { peer, bytes }))
                }
                Err(_) => self.lose(peer, LinkDown::Lost),
            },
            LinkEvent::Ping(bytes, waited) => {
                self.tell(Event::GatheredPing { peer, bytes, waited })
            }
            LinkEvent::Acknowledged => {
                let bytes = slot.measure(&mut self.backlog, 0, self.started.elapsed());
                self.tell(Event::Buffered { peer, bytes });
            }
            LinkEvent::Signal(kind) => self.say(peer.to_string(), attempt, kind),
            LinkEvent::Closed(reason) if connection.is_open => {
                let is_orderly = reason == CloseReason::Remote;
                self.lose(peer, if is_orderly { LinkDown::Closed } else { LinkDown::Lost });
            }
            LinkEvent::Closed(reason) => {
                if matches!(reason, CloseReason::BadSignal(_)) {
                    self.say(peer.to_string(), attempt, Kind::Refused(reason.to_string()));
                }
                self.fail(peer, place, reason.to_string());
            }
        }
    }

    /// Handles a signal from the control plane.
    pub(crate) fn signal(&mut self, signal: v1::Signal) {
        let Ok(peer) = signal.peer.parse::<PeerId>() else { return };
        let Some(slot) = self.slots.get_mut(&peer) else {
            self.waiting.push_back((signal, Instant::now() + SIGNAL_LIFETIME));
            return self.waiting.truncate(MAX_WAITING);
        };
        match (slot.find(|it| it.attempt == signal.attempt), signal.kind) {
            (None, Some(Kind::OfferSdp(sdp))) => self.offered(peer, signal.attempt, sdp),
            (Some((place, own)), Some(Kind::Refused(why))) if !own.is_open => {
                self.fail(peer, place, format!("refused: {why}"));
            }
            (Some((_, own)), Some(kind)) => {
                if let Err(error) = own.link.signal(kind) {
                    tracing::debug!(%peer, %error, "a neighbour's signal is refused");
                }
            }
            (None, _) | (_, None) => {}
        }
    }

    /// Drops the signals that have waited too long, and refuses the offers among them.
    pub(crate) fn expire(&mut self, now: Instant) {
        while self.waiting.front().is_some_and(|it| it.1 <= now) {
            if let Some((v1::Signal { peer, attempt, kind: Some(Kind::OfferSdp(_)) }, _)) =
                self.waiting.pop_front()
            {
                self.say(peer, attempt, Kind::Refused("no such link is assigned".to_owned()));
            }
        }
    }

    fn offered(&mut self, peer: PeerId, attempt: u64, sdp: String) {
        let (slot, wins) = (&self.slots[&peer], peer < self.me);
        let is_meant = |place: &usize| slot.further_attempt(*place, wins) == Some(attempt);
        if let Some(place) = (1..MAX_CONNECTIONS).find(is_meant) {
            if slot.connections[place].as_ref().is_none_or(|own| wins && !own.is_open) {
                self.open(peer, place, attempt, Some(sdp));
            }
        } else if slot.opened(0).is_some() {
            // The other end has given this link up. The engine gets `LinkDown` and asks for a new
            // link, for which the offer is already waiting. After a lost link, the planner would keep
            // the two apart.
            self.lose(peer, LinkDown::Closed);
            let kind = Some(Kind::OfferSdp(sdp));
            self.signal(v1::Signal { peer: peer.to_string(), attempt, kind });
        } else if wins || !slot.offers {
            self.open(peer, 0, attempt, Some(sdp));
        }
    }

    /// Replaces the connection in a place with one that accepts an offer, or else makes one.
    fn open(&mut self, peer: PeerId, place: usize, attempt: u64, offer: Option<String>) {
        let Some(slot) = self.slots.get_mut(&peer) else { return };
        let link = self.transport.open(LinkId(peer, rand::random()), offer, self.events.clone());
        slot.connections[place] = Some(Connection { attempt, link, is_open: false });
    }

    /// Handles a connection that did not open. A side that awaits an offer goes on waiting.
    fn fail(&mut self, peer: PeerId, place: usize, reason: String) {
        let Some(slot) = self.slots.get_mut(&peer) else { return };
        slot.connections[place] = None;
        if place == 0 && slot.offers {
            self.disconnect(peer);
            self.tell(Event::LinkFailed { peer, reason });
        }
    }

    fn lose(&mut self, peer: PeerId, reason: LinkDown) {
        self.disconnect(peer);
        self.tell(Event::LinkDown { peer, reason });
    }

    fn say(&mut self, peer: String, attempt: u64, kind: Kind) {
        let signal = v1::Signal { peer, attempt, kind: Some(kind) };
        self.outcomes.push_back(Outcome::Signal(Box::new(signal)));
    }

    fn tell(&mut self, event: Event) {
        self.outcomes.push_back(Outcome::Engine(event));
    }
}

impl Slot {
    fn opened(&self, place: usize) -> Option<&Connection> {
        self.connections[place].as_ref().filter(|it| it.is_open)
    }

    fn find(&mut self, is_it: impl Fn(&Connection) -> bool) -> Option<(usize, &mut Connection)> {
        let mut all = self.connections.iter_mut().enumerate();
        all.find_map(|(place, it)| Some((place, it.as_mut().filter(|it| is_it(it))?)))
    }

    /// Returns the attempt with which a peer offers a further connection, once the link is open.
    fn further_attempt(&self, place: usize, has_lower_id: bool) -> Option<u64> {
        let step = if has_lower_id { place } else { place + MAX_CONNECTIONS - 1 };
        Some(self.opened(0)?.attempt.wrapping_add(step as u64))
    }

    /// Returns the unacknowledged bytes of each open connection.
    fn buffered(&self) -> [Option<u64>; MAX_CONNECTIONS] {
        std::array::from_fn(|place| Some(self.opened(place)?.link.buffered() as u64))
    }

    /// Records and returns how much waits on the link. `added` bytes were queued since the last call.
    fn measure(&mut self, backlog: &mut Backlog, added: u64, now: Duration) -> u64 {
        let buffered = self.buffered().iter().flatten().sum();
        backlog.read(&mut self.reading, buffered, added, now);
        buffered
    }
}

#[cfg(test)]
mod tests;
