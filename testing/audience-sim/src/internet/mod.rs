//! Carries messages between lines, packet by packet.
//!
//! ```text
//! flow ─► window ─► the sender's uplink ─► both delays, loss ─► the receiver's downlink ─► message
//!            ▲                                                            │
//!            └───────────────────── acknowledgement ──────────────────────┘
//! ```
//!
//! Acknowledgements wait in the queues and take room there, but only an outage loses them. A flow
//! between two devices behind one line does not use the line. This module knows nothing of peers.

mod flow;
mod line;
mod window;

use std::cmp::Reverse;
use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::time::Duration;

use crate::rng::SimRng;
use flow::{Flow, Packet};
use line::Line;
pub use line::LineSpec;
pub use window::Transport;

/// A time in nanoseconds. Arithmetic with `Duration` is too slow for each packet.
type Nanos = u64;
const SECOND: Nanos = 1_000_000_000;
/// The time that a packet takes within a LAN.
const LAN_DELAY: Nanos = 500_000;
/// The bytes of acknowledgements for each packet.
const ACK: u64 = 48;

fn nanos(time: Duration) -> Nanos {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LineId(usize);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FlowId(usize);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    AtDownlink,
    Ack,
    Timer,
}

/// The next step of each kind for each flow. The later ones wait in the flow, which keeps this heap small.
type Steps = BinaryHeap<Reverse<(Nanos, FlowId, Step)>>;

/// Puts a packet or its acknowledgement on a path, behind those that are under way.
fn travel<T>(
    steps: &mut Steps,
    (id, flow): (FlowId, &mut Flow<T>),
    step: Step,
    packet: Packet,
    at: Nanos,
) {
    let path = &mut flow.paths[step as usize];
    if path.is_empty() {
        steps.push(Reverse((at, id, step)));
    }
    path.push_back((path.back().map_or(at, |last| last.0.max(at)), packet));
}

/// The lines, and the flows that carry messages of the type `T` between them.
#[derive(Debug)]
pub(crate) struct Internet<T> {
    lines: Vec<Line>,
    flows: Vec<Option<Box<Flow<T>>>>,
    steps: Steps,
    rng: SimRng,
}

impl<T> Internet<T> {
    pub(crate) fn new(rng: SimRng) -> Self {
        Self { lines: Vec::new(), flows: Vec::new(), steps: BinaryHeap::new(), rng }
    }

    pub(crate) fn add_line(&mut self, spec: LineSpec) -> LineId {
        self.lines.push(Line::new(spec));
        LineId(self.lines.len() - 1)
    }

    pub(crate) fn line(&mut self, id: LineId) -> &mut Line {
        &mut self.lines[id.0]
    }

    /// Opens a connection. Returns its flows from `one` and from `other`.
    pub(crate) fn open(&mut self, one: LineId, other: LineId, transport: Transport) -> [FlowId; 2] {
        [[one, other], [other, one]].map(|ends| {
            self.flows.push(Some(Box::new(Flow::new(ends, transport))));
            FlowId(self.flows.len() - 1)
        })
    }

    /// Ends a flow. Its messages that have not arrived are lost.
    pub(crate) fn close(&mut self, id: FlowId) {
        self.flows[id.0] = None;
    }

    /// Returns how many bytes an open flow has sent, without retransmissions, and how many have
    /// arrived in order.
    pub(crate) fn progress(&self, id: FlowId) -> (u64, u64) {
        self.flows[id.0].as_ref().map_or((0, 0), |flow| (flow.sent, flow.received))
    }

    /// Returns how many bytes of an open flow have never been sent.
    pub(crate) fn unsent(&self, id: FlowId) -> u64 {
        self.flows[id.0].as_ref().map_or(0, |flow| flow.written - flow.sent)
    }

    /// Sends a message that has this length.
    pub(crate) fn write(&mut self, id: FlowId, length: u64, message: T, now: Duration) {
        if let Some(flow) = &mut self.flows[id.0] {
            flow.write(length.max(1), message);
            self.transmit(id, nanos(now));
        }
    }

    /// Sends a short message that is not sent again if it is lost.
    pub(crate) fn ping(&mut self, id: FlowId, message: T, now: Duration) {
        if let Some(flow) = &mut self.flows[id.0] {
            flow.ping(message);
            self.transmit(id, nanos(now));
        }
    }

    /// Moves packets until `end`, or until the first message has arrived. Passes each message that
    /// is certain to arrive to `deliver`, with its time.
    pub(crate) fn run(&mut self, end: Duration, mut deliver: impl FnMut(Duration, T)) {
        let mut end = nanos(end);
        while let Some(&Reverse((now, id, step))) = self.steps.peek().filter(|next| next.0.0 <= end)
        {
            let mut path =
                self.flows[id.0].as_mut().and_then(|flow| flow.paths.get_mut(step as usize));
            let packet = path.as_mut().and_then(|path| path.pop_front());
            match (self.steps.peek_mut(), path.and_then(|path| path.front())) {
                (Some(mut first), Some((next, _))) => first.0.0 = *next,
                (first, _) => drop(first.map(PeekMut::pop)),
            }
            let Some(flow) = &mut self.flows[id.0] else { continue };
            match packet {
                Some((_, packet)) if step == Step::AtDownlink => {
                    self.receive(id, packet, now, |at, message| {
                        end = end.min(at);
                        deliver(Duration::from_nanos(at), message);
                    });
                    continue;
                }
                Some((_, packet)) => flow.on_ack(packet.number, now),
                None => {
                    flow.has_timer = false;
                    if flow.deadline().is_some_and(|at| at <= now) {
                        flow.on_timeout(now);
                    }
                }
            }
            self.transmit(id, now);
        }
    }

    fn transmit(&mut self, id: FlowId, now: Nanos) {
        let Some(flow) = &mut self.flows[id.0] else { return };
        while let Some(packet) = flow.next_packet(now) {
            let at = match self.lines.get_disjoint_mut(flow.ends.map(|line| line.0)) {
                Ok([from, to]) => {
                    let left = from.up.pass(packet.length + flow.window.transport.packet().1, now);
                    let is_lost = self.rng.below(1_000_000) < from.spec.loss_ppm + to.spec.loss_ppm;
                    let Some(left) = left.filter(|_| !is_lost) else { continue };
                    left + from.delay + to.delay
                }
                Err(_) => now + LAN_DELAY + self.lines[flow.ends[0].0].extra_delay() * 2,
            };
            travel(&mut self.steps, (id, flow), Step::AtDownlink, packet, at);
        }
        if let Some(at) = flow.deadline().filter(|_| !flow.has_timer) {
            flow.has_timer = true;
            // An acknowledgement can shorten a long timeout, so it is checked in between.
            self.steps.push(Reverse((at.clamp(now, now + SECOND / 4), id, Step::Timer)));
        }
    }

    fn receive(
        &mut self,
        id: FlowId,
        packet: Packet,
        now: Nanos,
        mut deliver: impl FnMut(Nanos, T),
    ) {
        let Some(flow) = &mut self.flows[id.0] else { return };
        let (at, back) = match self.lines.get_disjoint_mut(flow.ends.map(|line| line.0)) {
            Ok([from, to]) => {
                let bytes = packet.length + flow.window.transport.packet().1;
                let Some(at) = to.down.pass(bytes, now) else { return };
                to.received += packet.length;
                to.up.pass(ACK, now);
                from.down.pass(ACK, now);
                let back = to.up.wait(now) + to.delay + from.delay + from.down.wait(now);
                (at, (!from.is_out()).then_some(back))
            }
            Err(_) => (now, Some(LAN_DELAY)),
        };
        flow.receive(packet, |message| deliver(at, message));
        if let Some(back) = back {
            travel(&mut self.steps, (id, flow), Step::Ack, packet, at + back);
        }
        // The two flows of a connection are neighbours.
        let reverse = FlowId(id.0 ^ 1);
        if let Some(flow) = self.flows[reverse.0].as_mut().filter(|flow| flow.waits_again(now)) {
            flow.on_timeout(now);
            self.transmit(reverse, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the kbit/s that each of some flows carries for a minute between two equal lines.
    fn rates(transports: &[Transport], round_trip_ms: u64, loss_ppm: u64) -> Vec<u64> {
        let mut internet = Internet::new(SimRng::new(1));
        let delay = Duration::from_millis(round_trip_ms) / 4;
        let spec =
            LineSpec { up_bps: 10_000_000, down_bps: 50_000_000, delay, loss_ppm: loss_ppm / 2 };
        let one = internet.add_line(spec);
        let other = internet.add_line(spec);
        let flows: Vec<_> =
            transports.iter().map(|transport| internet.open(one, other, *transport)[0]).collect();
        flows.iter().for_each(|flow| internet.write(*flow, 1 << 40, (), Duration::ZERO));
        internet.run(Duration::from_secs(60), |_, ()| ());
        flows.iter().map(|flow| internet.progress(*flow).1 * 8 / 60_000).collect()
    }

    #[test]
    fn each_transport_fills_a_line() {
        for transport in [Transport::Sctp, Transport::Cubic, Transport::Bbr] {
            let rate = rates(&[transport], 20, 0)[0];
            assert!((9_000..9_600).contains(&rate), "{rate} kbit/s with {transport:?}");
        }
    }

    #[test]
    fn a_message_ends_the_second_timeout_of_a_data_channel() {
        for (transport, expected_ms) in [(Transport::Sctp, 1_540), (Transport::Cubic, 3_020)] {
            let mut internet = Internet::new(SimRng::new(1));
            let at = Duration::from_millis;
            let spec = LineSpec { up_bps: 1 << 30, down_bps: 1 << 30, delay: at(10), loss_ppm: 0 };
            let one = internet.add_line(spec);
            let other = internet.add_line(spec);
            let [there, back] = internet.open(one, other, transport);
            internet.line(other).limit(0);
            internet.write(there, 100, true, at(0));
            internet.run(at(1_500), |_, _| ());
            internet.line(other).limit(1 << 30);
            internet.ping(back, false, at(1_500));
            let mut arrivals = Vec::new();
            for _ in 0..2 {
                internet.run(at(5_000), |at, has_arrived| {
                    arrivals.extend(has_arrived.then_some(at.as_millis()))
                });
            }
            assert_eq!(arrivals, [expected_ms], "{transport:?}");
        }
    }

    #[test]
    fn loss_limits_data_channels_as_it_does_in_chromium() {
        // Chromium carries 1.3 to 1.5 Mbit/s on one such connection, and 5.7 on four.
        for (connections, expected) in [(1, 1_200..1_650), (4, 5_000..6_400)] {
            let rate: u64 = rates(&vec![Transport::Sctp; connections], 80, 10_000).iter().sum();
            assert!(expected.contains(&rate), "{rate} kbit/s on {connections}");
        }
    }
}
