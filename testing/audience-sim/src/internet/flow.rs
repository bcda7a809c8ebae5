//! One direction of a connection: messages become packets, lost packets are sent again, and
//! messages arrive in order.
//!
//! Paths keep the order of packets. So an acknowledgement shows that all earlier packets without one
//! are lost.

use std::collections::{BTreeMap, VecDeque};

use super::window::{Transport, Window};
use super::{LineId, Nanos, SECOND};

/// The bytes of a ping.
const PING: u64 = 12;

/// A packet with data of a flow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Packet {
    /// The number of the transmission. Data that is sent again gets a new one.
    pub(super) number: u64,
    /// The position in the flow's bytes; `None` for a ping.
    offset: Option<u64>,
    pub(super) length: u64,
}

#[derive(Debug)]
struct InFlight {
    packet: Packet,
    sent: Nanos,
    acknowledged_before: u64,
}

/// The state of a flow at its sender and at its receiver.
#[derive(Debug)]
pub(super) struct Flow<T> {
    pub(super) ends: [LineId; 2],
    pub(super) window: Window,
    /// The messages that have not arrived, each with the position of its end.
    messages: VecDeque<(u64, T)>,
    /// The bytes of each message that were never sent.
    unsent: VecDeque<u64>,
    is_amid_message: bool,
    unsent_pings: VecDeque<T>,
    sent_pings: VecDeque<(u64, T)>,
    pub(super) written: u64,
    pub(super) sent: u64,
    acknowledged: u64,
    pub(super) received: u64,
    /// The data that has arrived behind a gap: its positions and lengths.
    early: BTreeMap<u64, u64>,
    in_flight: VecDeque<InFlight>,
    bytes_in_flight: u64,
    lost: VecDeque<Packet>,
    transmissions: u64,
    /// When the retransmission timer was last restarted.
    progress: Nanos,
    pub(super) has_timer: bool,
    /// The packets and the acknowledgements that are under way, with their times of arrival.
    pub(super) paths: [VecDeque<(Nanos, Packet)>; 2],
}

impl<T> Flow<T> {
    pub(super) fn new(ends: [LineId; 2], transport: Transport) -> Self {
        Self {
            ends,
            window: Window::new(transport),
            messages: VecDeque::new(),
            unsent: VecDeque::new(),
            is_amid_message: false,
            unsent_pings: VecDeque::new(),
            sent_pings: VecDeque::new(),
            written: 0,
            sent: 0,
            acknowledged: 0,
            received: 0,
            early: BTreeMap::new(),
            in_flight: VecDeque::new(),
            bytes_in_flight: 0,
            lost: VecDeque::new(),
            transmissions: 0,
            progress: 0,
            has_timer: false,
            paths: Default::default(),
        }
    }

    pub(super) fn write(&mut self, length: u64, message: T) {
        self.written += length;
        self.messages.push_back((self.written, message));
        self.unsent.push_back(length);
    }

    pub(super) fn ping(&mut self, message: T) {
        self.unsent_pings.push_back(message);
    }

    /// Returns the next packet if the window has room for it. A ping passes the messages that have
    /// not begun.
    pub(super) fn next_packet(&mut self, now: Nanos) -> Option<Packet> {
        let number = self.transmissions;
        let packet = if let Some(lost) = self.lost.front() {
            Packet { number, ..*lost }
        } else if !self.is_amid_message && !self.unsent_pings.is_empty() {
            Packet { number, offset: None, length: PING }
        } else {
            let length = self.window.transport.packet().0.min(*self.unsent.front()?);
            Packet { number, offset: Some(self.sent), length }
        };
        if self.in_flight.is_empty() {
            self.window.after_pause(now - self.progress);
            self.progress = now;
        }
        if !self.window.allows(self.bytes_in_flight + packet.length) {
            return None;
        }
        if packet.offset.is_none() {
            self.sent_pings.extend(self.unsent_pings.pop_front().map(|ping| (number, ping)));
        } else if self.lost.pop_front().is_none() {
            self.sent += packet.length;
            self.unsent[0] -= packet.length;
            self.is_amid_message = self.unsent.pop_front_if(|left| *left == 0).is_none();
        }
        self.transmissions += 1;
        self.bytes_in_flight += packet.length;
        let acknowledged_before = self.acknowledged;
        self.in_flight.push_back(InFlight { packet, sent: now, acknowledged_before });
        Some(packet)
    }

    /// Handles a packet at the receiver, and passes on the messages that it completes.
    pub(super) fn receive(&mut self, packet: Packet, mut deliver: impl FnMut(T)) {
        let Some(offset) = packet.offset else {
            self.sent_pings.retain(|(number, _)| *number >= packet.number);
            return self.sent_pings.pop_front().into_iter().for_each(|(_, ping)| deliver(ping));
        };
        if offset > self.received {
            self.early.insert(offset, packet.length);
        } else if offset == self.received {
            self.received += packet.length;
        }
        while let Some(length) = self.early.remove(&self.received) {
            self.received += length;
        }
        while let Some((_, message)) =
            self.messages.pop_front_if(|queued| queued.0 <= self.received)
        {
            deliver(message);
        }
    }

    pub(super) fn on_ack(&mut self, number: u64, now: Nanos) {
        while let Some(oldest) =
            self.in_flight.pop_front_if(|oldest| oldest.packet.number <= number)
        {
            self.bytes_in_flight -= oldest.packet.length;
            self.progress = now;
            if oldest.packet.number == number {
                self.acknowledged += oldest.packet.length;
                let delivered = self.acknowledged - oldest.acknowledged_before;
                let is_full = !self.unsent.is_empty() || !self.lost.is_empty();
                self.window.on_ack(oldest.sent, delivered, is_full, now);
            } else {
                self.window.on_loss(oldest.sent, now);
                self.lost.extend(oldest.packet.offset.map(|_| oldest.packet));
            }
        }
    }

    /// Returns when the packets in flight count as lost; `None` if there are none.
    pub(super) fn deadline(&self) -> Option<Nanos> {
        (!self.in_flight.is_empty()).then(|| self.progress + self.window.timeout())
    }

    /// Returns whether SCTP waits for its second timeout. A native peer ends that when a message arrives.
    pub(super) fn waits_again(&self, now: Nanos) -> bool {
        self.window.transport == Transport::Sctp
            && self.window.timeouts == 1
            && !self.in_flight.is_empty()
            && now >= self.progress + SECOND / 5
    }

    pub(super) fn on_timeout(&mut self, now: Nanos) {
        self.window.on_timeout(now);
        (self.bytes_in_flight, self.progress) = (0, now);
        for InFlight { packet, .. } in self.in_flight.drain(..).rev() {
            if packet.offset.is_some() {
                self.lost.push_front(packet);
            }
        }
    }
}
