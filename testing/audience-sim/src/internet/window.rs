//! Congestion windows and retransmission timeouts.

use super::{Nanos, SECOND};

/// A transport protocol with its congestion control.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// A data channel: SCTP (RFC 9260, section 7), with the timeouts of the native peer.
    Sctp,
    /// TCP with CUBIC (RFC 9438).
    Cubic,
    /// TCP with the window of BBR, which ignores loss. Its pacing is not simulated.
    Bbr,
}

impl Transport {
    /// Returns the bytes of data in a full packet, and the bytes of its headers.
    pub(super) fn packet(self) -> (u64, u64) {
        if self == Self::Sctp { (1_160, 96) } else { (1_448, 66) }
    }

    fn first_window(self) -> f64 {
        if self == Self::Sctp { 4.0 } else { 10.0 }
    }
}

/// How much a sender may have in flight, and how long it waits for acknowledgements.
#[derive(Debug)]
pub(super) struct Window {
    pub(super) transport: Transport,
    packets: f64,
    threshold: f64,
    /// When the window was last reduced, and its size before that.
    reduced: (Nanos, f64),
    round_trip: Nanos,
    shortest_round_trip: Nanos,
    /// The highest delivery rate of the last ten round trips in packets per second, and its time.
    best_rate: (f64, Nanos),
    pub(super) timeouts: u32,
}

fn seconds(time: Nanos) -> f64 {
    time as f64 / SECOND as f64
}

impl Window {
    pub(super) fn new(transport: Transport) -> Self {
        Self {
            transport,
            packets: transport.first_window(),
            threshold: f64::MAX,
            reduced: (0, 0.0),
            round_trip: SECOND / 10,
            shortest_round_trip: Nanos::MAX,
            best_rate: (0.0, 0),
            timeouts: 0,
        }
    }

    /// Returns whether so many bytes may be in flight.
    pub(super) fn allows(&self, bytes: u64) -> bool {
        bytes as f64 <= self.packets * self.transport.packet().0 as f64
    }

    /// Returns the retransmission timeout.
    pub(super) fn timeout(&self) -> Nanos {
        let first = match self.transport {
            _ if self.shortest_round_trip == Nanos::MAX => SECOND,
            Transport::Sctp => (self.round_trip * 2).max(SECOND),
            Transport::Cubic | Transport::Bbr => self.round_trip * 2 + SECOND / 5,
        };
        first << self.timeouts.min(6)
    }

    /// Handles an acknowledgement. `delivered` bytes were acknowledged since its packet was sent.
    /// The window grows only while it limits the sender.
    pub(super) fn on_ack(&mut self, sent: Nanos, delivered: u64, is_full: bool, now: Nanos) {
        let sample = now - sent;
        self.round_trip = (self.round_trip * 7 + sample) / 8;
        self.shortest_round_trip = self.shortest_round_trip.min(sample);
        self.timeouts = 0;
        if !is_full || sent < self.reduced.0 {
            return;
        }
        self.packets = match self.transport {
            Transport::Bbr => {
                let rate = delivered as f64 / self.transport.packet().0 as f64 / seconds(sample);
                if rate > self.best_rate.0 || now > self.best_rate.1 + self.round_trip * 10 {
                    self.best_rate = (rate, now);
                }
                let target = 2.0 * self.best_rate.0 * seconds(self.shortest_round_trip) + 4.0;
                (self.packets + 1.0).min(target.max(self.transport.first_window()))
            }
            Transport::Sctp | Transport::Cubic if self.packets < self.threshold => {
                self.packets + 1.0
            }
            Transport::Sctp => self.packets + 1.0 / self.packets,
            Transport::Cubic => {
                let (since, before) = self.reduced;
                let target = before + 0.4 * (seconds(now - since) - (before * 0.75).cbrt()).powi(3);
                self.packets + ((target - self.packets).max(0.53) / self.packets).min(0.5)
            }
        };
    }

    /// Reduces the window after the loss of a packet, once in a round trip.
    pub(super) fn on_loss(&mut self, sent: Nanos, now: Nanos) {
        let reduced = match self.transport {
            Transport::Sctp => (self.packets / 2.0).max(4.0),
            Transport::Cubic => (self.packets * 0.7).max(2.0),
            Transport::Bbr => return,
        };
        if sent >= self.reduced.0 {
            self.reduced = (now, self.packets);
            (self.packets, self.threshold) = (reduced, reduced);
        }
    }

    pub(super) fn on_timeout(&mut self, now: Nanos) {
        self.on_loss(now, now);
        self.packets = 1.0;
        self.timeouts += 1;
    }

    /// Handles new data after a pause. CUBIC begins with a slow start again, as on Linux.
    pub(super) fn after_pause(&mut self, pause: Nanos) {
        self.best_rate.1 += pause;
        if self.transport == Transport::Cubic && pause > self.timeout() {
            self.threshold = self.threshold.max(self.packets * 0.75);
            self.packets = self.packets.min(self.transport.first_window());
        }
    }
}
