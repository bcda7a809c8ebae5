//! A connection to the internet: one queue in each direction, a delay, and random loss.

use std::time::Duration;

use super::{Nanos, SECOND, nanos};

/// A queue holds at least ten packets, however slow the line is.
const SMALLEST_QUEUE: u64 = 15_000;
/// Faster lines have no larger queues than one of this rate in bit/s.
const LARGEST_QUEUE_BPS: u64 = 100_000_000;

/// The properties of a line.
#[derive(Debug, Clone, Copy)]
pub struct LineSpec {
    /// The uplink's rate in bit/s.
    pub up_bps: u64,
    /// The downlink's rate in bit/s.
    pub down_bps: u64,
    /// The time from the line to the middle of the internet.
    pub delay: Duration,
    /// How many of a million packets are lost at random, in each direction.
    pub loss_ppm: u64,
}

/// One direction of a line. It holds 100 ms of data, and drops what does not fit.
#[derive(Debug)]
pub(super) struct Queue {
    bps: u64,
    limit_bytes: u64,
    /// When all packets in the queue will have left it.
    free: Nanos,
}

impl Queue {
    fn new(bps: u64) -> Self {
        Self { bps, limit_bytes: (bps.min(LARGEST_QUEUE_BPS) / 80).max(SMALLEST_QUEUE), free: 0 }
    }

    /// Returns how long a packet would wait now.
    pub(super) fn wait(&self, now: Nanos) -> Nanos {
        self.free.saturating_sub(now)
    }

    /// Returns when a packet leaves the queue; `None` if it is dropped.
    pub(super) fn pass(&mut self, bytes: u64, now: Nanos) -> Option<Nanos> {
        let waiting = self.wait(now).saturating_mul(self.bps) / (8 * SECOND);
        if self.bps == 0 || waiting + bytes > self.limit_bytes {
            return None;
        }
        self.free = self.free.max(now) + bytes * 8 * SECOND / self.bps;
        Some(self.free)
    }
}

/// The state of a line.
#[derive(Debug)]
pub(crate) struct Line {
    pub(super) spec: LineSpec,
    pub(super) up: Queue,
    pub(super) down: Queue,
    pub(super) delay: Nanos,
    /// The payload bytes that have passed the downlink.
    pub(crate) received: u64,
}

impl Line {
    pub(super) fn new(spec: LineSpec) -> Self {
        let up = Queue::new(spec.up_bps);
        let down = Queue::new(spec.down_bps);
        Self { spec, up, down, delay: nanos(spec.delay), received: 0 }
    }

    /// Limits both directions to what a radio carries. With 0, all packets are lost.
    pub(crate) fn limit(&mut self, bps: u64) {
        (self.up.bps, self.down.bps) = (self.spec.up_bps.min(bps), self.spec.down_bps.min(bps));
    }

    /// Sets the delay beyond the constant one.
    pub(crate) fn set_extra_delay(&mut self, extra: Duration) {
        self.delay = nanos(self.spec.delay + extra);
    }

    pub(super) fn extra_delay(&self) -> Nanos {
        self.delay - nanos(self.spec.delay)
    }

    pub(super) fn is_out(&self) -> bool {
        self.up.bps == 0
    }

    /// Returns how long a ping from the household and its answer would wait in the queues.
    pub(crate) fn ping_wait(&self, now: Duration) -> Duration {
        Duration::from_nanos(self.up.wait(nanos(now)) + self.down.wait(nanos(now)))
    }
}
