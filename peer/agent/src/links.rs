//! The links to neighbours: one for each neighbour, opened and closed as the engine asks.
//!
//! The engine names a neighbour by its peer id, the control plane numbers attempts to connect, and
//! the transport numbers links. This module translates between the three. A signal may arrive
//! before the assignment that it belongs to. So signals from a peer that the engine has not asked
//! for yet are kept for up to [`SIGNAL_LIFETIME`]. If both ends offer, the offer of the peer with the
//! lower id wins.
//!
//! Invariants:
//! - After each `Connect` there is at most one `LinkUp`, and then one `LinkDown` or `LinkFailed`,
//!   unless the engine disconnects first.
//! - Events of a link that was replaced or closed here are dropped.
//! - All queues in this module are bounded.
//!
//! This module does not decide whether a silent link is dead, and does not interpret frames.

mod further;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use espalier_peer_core::{
    Backlog, Bundle, Event, LinkBacklog, LinkDown, LinkSide, OutgoingFrame, PeerId,
    frame::PING_LENGTH,
};
use espalier_proto::v1::{self, signal::Kind};
use tokio::time::Instant;

use crate::transport::{
    CloseReason, EventSender, Link, LinkId, SendError, Signal, Transport, TransportEvent,
};
use further::{FURTHER, Further};

/// How long signals are kept from a peer that the engine has not asked for.
const SIGNAL_LIFETIME: Duration = Duration::from_secs(5);
/// How many signals may wait, over all peers.
const MAX_WAITING: usize = 256;
/// How many frames may wait for room on one link. The engine's own limits keep the number far
/// lower.
const MAX_QUEUED_FRAMES: usize = 512;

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
    transport: Arc<dyn Transport>,
    events: EventSender,
    slots: BTreeMap<PeerId, Slot>,
    owners: HashMap<LinkId, PeerId>,
    next_link: u64,
    waiting: VecDeque<Waiting>,
    outcomes: VecDeque<Outcome>,
    backlog: Backlog,
    started: Instant,
}

/// A link that the engine asked for.
struct Slot {
    side: LinkSide,
    attempt: u64,
    link: Option<Arc<dyn Link>>,
    open: bool,
    queue: VecDeque<OutgoingFrame>,
    queued_bytes: u64,
    reading: LinkBacklog,
    further: [Option<Further>; FURTHER],
    bundle: Bundle,
}

struct Waiting {
    until: Instant,
    signal: v1::Signal,
}

impl Links {
    pub(crate) fn new(me: PeerId, transport: Arc<dyn Transport>, events: EventSender) -> Self {
        Self {
            me,
            transport,
            events,
            slots: BTreeMap::new(),
            owners: HashMap::new(),
            next_link: 0,
            waiting: VecDeque::new(),
            outcomes: VecDeque::new(),
            backlog: Backlog::default(),
            started: Instant::now(),
        }
    }

    /// Returns the next event or signal, in order.
    pub(crate) fn poll(&mut self) -> Option<Outcome> {
        self.outcomes.pop_front()
    }

    /// Starts to open a link, or waits for the other side to do so.
    pub(crate) fn connect(&mut self, peer: PeerId, side: LinkSide) {
        self.disconnect(peer);
        let attempt = if side == LinkSide::Offer { rand::random() } else { 0 };
        let slot = Slot {
            side,
            attempt,
            link: None,
            open: false,
            queue: VecDeque::new(),
            queued_bytes: 0,
            reading: LinkBacklog::default(),
            further: Default::default(),
            bundle: Bundle::default(),
        };
        self.slots.insert(peer, slot);
        if side == LinkSide::Offer {
            let id = self.new_link_id(peer);
            match self.transport.offer(id, self.events.clone()) {
                Ok(link) => self.adopt(peer, link),
                Err(error) => self.fail(peer, error.to_string()),
            }
        }
        self.deliver_waiting(peer);
    }

    /// Closes a link, or stops waiting for one. The engine gets no more events of it.
    pub(crate) fn disconnect(&mut self, peer: PeerId) {
        let Some(mut slot) = self.slots.remove(&peer) else {
            return;
        };
        self.backlog.remove(&mut slot.reading, self.started.elapsed());
        for link in slot.link.iter().chain(slot.further.iter().flatten().map(|it| &it.link)) {
            self.owners.remove(&link.id());
            link.close();
        }
    }

    /// Sends a frame, or queues it until the link has room. If the queue is full, the link is
    /// closed and reported as lost.
    pub(crate) fn send(&mut self, peer: PeerId, frame: OutgoingFrame) {
        let Some(slot) = self.slots.get_mut(&peer) else {
            return;
        };
        if slot.queue.len() >= MAX_QUEUED_FRAMES {
            tracing::warn!(%peer, "a neighbour's queue is full; its link is closed");
            self.lose(peer, LinkDown::Lost);
            return;
        }
        let (now, added) = (self.started.elapsed(), frame.length());
        slot.measure(&mut self.backlog, 0, now);
        slot.queued_bytes += added;
        slot.queue.push_back(frame);
        slot.flush();
        slot.measure(&mut self.backlog, added, now);
    }

    /// Returns the milliseconds during which at least one link was behind, and the bytes sent in
    /// that time.
    pub(crate) fn backlog(&self) -> (u64, u64) {
        self.backlog.totals()
    }

    /// Sends a ping, or drops it if there is no room.
    pub(crate) fn ping(&self, peer: PeerId, bytes: [u8; PING_LENGTH]) {
        if let Some(link) = self.slots.get(&peer).and_then(|slot| slot.link.as_ref())
            && let Err(error) = link.try_ping(&bytes)
        {
            tracing::trace!(%peer, %error, "ping not sent");
        }
    }

    /// Returns whether an open link has bytes that the other end has not acknowledged.
    pub(crate) fn has_unsent(&self) -> bool {
        self.slots.values().any(|slot| slot.open && slot.buffered() > 0)
    }

    /// Makes new links use the STUN servers that the node has named.
    pub(crate) fn use_stun(&self, uris: &[String]) {
        self.transport.use_stun(uris);
    }

    /// Handles an event of the transport.
    pub(crate) fn handle(&mut self, event: TransportEvent) {
        let Some(&peer) = self.owners.get(&event.link()) else {
            return;
        };
        let (Some(event), Some(slot)) =
            (self.handle_further(peer, event), self.slots.get_mut(&peer))
        else {
            return;
        };
        match event {
            TransportEvent::Open { .. } => {
                slot.open = true;
                slot.flush();
                self.tell(Event::LinkUp { peer });
            }
            TransportEvent::Frame { bytes, .. } => match slot.bundle.receive(bytes) {
                Ok(frames) => {
                    frames.into_iter().for_each(|bytes| self.tell(Event::Frame { peer, bytes }))
                }
                Err(_) => self.lose(peer, LinkDown::Lost),
            },
            TransportEvent::Ping { bytes, .. } => self.tell(Event::Ping { peer, bytes }),
            TransportEvent::Writable { .. } => {
                slot.flush();
                slot.measure(&mut self.backlog, 0, self.started.elapsed());
                let bytes = slot.buffered();
                self.tell(Event::Buffered { peer, bytes });
            }
            TransportEvent::Signal { signal, .. } => {
                let signal = to_wire(peer, slot.attempt, signal);
                self.outcomes.push_back(Outcome::Signal(Box::new(signal)));
            }
            TransportEvent::Closed { reason, .. } => self.closed(peer, &reason),
        }
    }

    /// Handles a signal from the control plane.
    pub(crate) fn signal(&mut self, signal: v1::Signal) {
        let Ok(peer) = signal.peer.parse::<PeerId>() else {
            tracing::debug!(peer = signal.peer, "a signal without a valid peer id is ignored");
            return;
        };
        if self.slots.contains_key(&peer) {
            self.apply(peer, signal);
        } else if self.waiting.len() < MAX_WAITING {
            self.waiting.push_back(Waiting { until: Instant::now() + SIGNAL_LIFETIME, signal });
        } else {
            tracing::debug!(%peer, "too many signals are waiting; one is dropped");
        }
    }

    /// Returns when [`Self::expire`] must be called next.
    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        self.waiting.front().map(|waiting| waiting.until)
    }

    /// Drops the signals that have waited too long, and refuses the offers among them.
    pub(crate) fn expire(&mut self, now: Instant) {
        while self.next_expiry().is_some_and(|until| until <= now) {
            let Some(Waiting { signal, .. }) = self.waiting.pop_front() else {
                return;
            };
            if matches!(signal.kind, Some(Kind::OfferSdp(_))) {
                self.refuse(signal.peer, signal.attempt, "no such link is assigned");
            }
        }
    }

    fn deliver_waiting(&mut self, peer: PeerId) {
        let name = peer.to_string();
        let (mine, others): (VecDeque<_>, VecDeque<_>) =
            self.waiting.drain(..).partition(|waiting| waiting.signal.peer == name);
        self.waiting = others;
        for waiting in mine {
            self.signal(waiting.signal);
        }
    }

    fn apply(&mut self, peer: PeerId, signal: v1::Signal) {
        let v1::Signal { attempt, kind, .. } = signal;
        match kind {
            None => {}
            Some(Kind::OfferSdp(sdp)) => self.offered(peer, attempt, sdp),
            Some(Kind::AnswerSdp(sdp)) => self.pass_on(peer, attempt, Signal::Answer(sdp)),
            Some(Kind::Candidate(text)) => self.pass_on(peer, attempt, Signal::Candidate(text)),
            Some(Kind::Refused(why)) => {
                let mine = |slot: &Slot| slot.side == LinkSide::Offer && slot.attempt == attempt;
                if self.slots.get(&peer).is_some_and(|slot| mine(slot) && !slot.open) {
                    self.fail(peer, format!("refused: {why}"));
                }
            }
        }
    }

    fn offered(&mut self, peer: PeerId, attempt: u64, sdp: String) {
        if self.accept_further(peer, attempt, &sdp) {
            return;
        }
        let Some(slot) = self.slots.get_mut(&peer) else {
            return;
        };
        if slot.link.is_some() && slot.attempt == attempt {
            return;
        }
        if slot.open {
            // The other end has given this link up. The engine gets `LinkDown` and asks for a new
            // link, for which the offer is already waiting. After a lost link, the planner would keep
            // the two apart.
            self.lose(peer, LinkDown::Closed);
            let kind = Some(Kind::OfferSdp(sdp));
            self.signal(v1::Signal { peer: peer.to_string(), attempt, kind });
            return;
        }
        if slot.side == LinkSide::Offer && self.me < peer {
            return; // Both ends offer, and this peer's offer wins.
        }
        if let Some(old) = slot.link.take() {
            self.owners.remove(&old.id());
            old.close();
        }
        slot.attempt = attempt;
        let id = self.new_link_id(peer);
        match self.transport.accept(id, sdp, self.events.clone()) {
            Ok(link) => self.adopt(peer, link),
            Err(error) => {
                self.owners.remove(&id);
                self.refuse(peer.to_string(), attempt, &error.to_string());
                self.attempt_failed(peer, error.to_string());
            }
        }
    }

    fn pass_on(&mut self, peer: PeerId, attempt: u64, signal: Signal) {
        let Some(slot) = self.slots.get(&peer) else { return };
        let further = slot.further.iter().flatten().find(|it| it.attempt == attempt);
        let first = slot.link.as_ref().filter(|_| slot.attempt == attempt);
        if let Some(Err(error)) =
            first.or(further.map(|it| &it.link)).map(|link| link.signal(signal))
        {
            tracing::debug!(%peer, %error, "a neighbour's signal is refused");
        }
    }

    fn adopt(&mut self, peer: PeerId, link: Arc<dyn Link>) {
        if let Some(slot) = self.slots.get_mut(&peer) {
            slot.link = Some(link);
        }
    }

    fn closed(&mut self, peer: PeerId, reason: &CloseReason) {
        if self.slots.get(&peer).is_some_and(|slot| slot.open) {
            let down = match reason {
                CloseReason::Remote => LinkDown::Closed,
                CloseReason::Local
                | CloseReason::BadSignal(_)
                | CloseReason::Violation(_)
                | CloseReason::Failed(_) => LinkDown::Lost,
            };
            self.lose(peer, down);
        } else {
            self.attempt_failed(peer, reason.to_string());
        }
    }

    /// Handles an attempt that failed. A side that offered reports the failure to the engine. A
    /// side that awaits an offer goes on waiting.
    fn attempt_failed(&mut self, peer: PeerId, reason: String) {
        let Some(slot) = self.slots.get_mut(&peer) else {
            return;
        };
        match slot.side {
            LinkSide::Offer => self.fail(peer, reason),
            LinkSide::Await => {
                tracing::debug!(%peer, reason, "a neighbour's attempt failed");
                slot.attempt = 0;
                slot.queue.clear();
                slot.queued_bytes = 0;
                if let Some(link) = slot.link.take() {
                    self.owners.remove(&link.id());
                    link.close();
                }
            }
        }
    }

    fn fail(&mut self, peer: PeerId, reason: String) {
        self.disconnect(peer);
        self.tell(Event::LinkFailed { peer, reason });
    }

    fn lose(&mut self, peer: PeerId, reason: LinkDown) {
        self.disconnect(peer);
        self.tell(Event::LinkDown { peer, reason });
    }

    fn refuse(&mut self, peer: String, attempt: u64, why: &str) {
        let kind = Some(Kind::Refused(why.to_owned()));
        self.outcomes.push_back(Outcome::Signal(Box::new(v1::Signal { peer, attempt, kind })));
    }

    fn tell(&mut self, event: Event) {
        self.outcomes.push_back(Outcome::Engine(event));
    }

    fn new_link_id(&mut self, peer: PeerId) -> LinkId {
        let id = LinkId(self.next_link);
        self.next_link += 1;
        self.owners.insert(id, peer);
        id
    }
}

impl Slot {
    fn open_connections(&self) -> [Option<&dyn Link>; 1 + FURTHER] {
        std::array::from_fn(|place| match place.checked_sub(1) {
            None => self.link.as_deref().filter(|_| self.open),
            Some(n) => self.further[n].as_ref().filter(|it| it.open).map(|it| &*it.link),
        })
    }

    /// Passes queued frames to the transport, in order, until it is full.
    fn flush(&mut self) {
        while let Some(frame) = self.queue.front() {
            let open = self.open_connections();
            let (place, mut header) = self.bundle.route(open.map(|it| Some(it?.buffered() as u64)));
            let Some(link) = open[place] else { return };
            header.extend_from_slice(frame.header());
            match link.try_send(&header, frame.payload()) {
                Ok(()) => self.bundle.on_sent(),
                Err(SendError::Full { .. }) => return,
                Err(error @ (SendError::NotOpen | SendError::TooLarge { .. })) => {
                    tracing::debug!(%error, "a frame is not sent");
                }
            }
            self.queued_bytes -= frame.length();
            self.queue.pop_front();
        }
    }

    /// Records how much waits on an open link. `added` bytes were queued since the last call.
    fn measure(&mut self, backlog: &mut Backlog, added: u64, now: Duration) {
        if self.open {
            let buffered = self.buffered();
            backlog.read(&mut self.reading, buffered, added, now);
        }
    }

    /// Returns the bytes for this link that the other end has not acknowledged, including those
    /// still queued here.
    fn buffered(&self) -> u64 {
        let link: usize = self.open_connections().into_iter().flatten().map(Link::buffered).sum();
        self.queued_bytes + u64::try_from(link).unwrap_or(u64::MAX)
    }
}

fn to_wire(peer: PeerId, attempt: u64, signal: Signal) -> v1::Signal {
    let kind = match signal {
        Signal::Offer(sdp) => Kind::OfferSdp(sdp),
        Signal::Answer(sdp) => Kind::AnswerSdp(sdp),
        Signal::Candidate(text) => Kind::Candidate(text),
    };
    v1::Signal { peer: peer.to_string(), attempt, kind: Some(kind) }
}

#[cfg(test)]
mod tests;
