//! Simulates paths that lose packets.

use std::time::Duration;

/// One direction of a path that loses packets. Messages stay in order, so a lost packet delays
/// everything after it.
#[derive(Debug)]
pub(crate) struct Lossy {
    bps: u64,
    per_mille: u64,
    free: Duration,
    lost: u64,
    random: u64,
}

impl Lossy {
    const PACKET: u64 = 1_200;
    const ROUND_TRIP: Duration = Duration::from_millis(40);
    /// At every loss with a multiple of this number, the retransmission is lost too. Delivery then
    /// waits for a timeout.
    const TIMEOUTS: u64 = 16;

    pub(crate) fn new(bps: u64, per_mille: u64, seed: u64) -> Self {
        Self { bps, per_mille, free: Duration::ZERO, lost: 0, random: seed }
    }

    /// Returns when the path has transmitted a message that is sent now, not counting its latency.
    pub(crate) fn carry(&mut self, length: u64, now: Duration) -> Duration {
        self.free = self.free.max(now);
        for _ in 0..length.div_ceil(Self::PACKET) {
            self.free += Duration::from_nanos(Self::PACKET * 8_000_000_000 / self.bps);
            // xorshift64*, Vigna 2016.
            self.random ^= self.random >> 12;
            self.random ^= self.random << 25;
            self.random ^= self.random >> 27;
            if self.random.wrapping_mul(0x2545_f491_4f6c_dd1d) % 1_000 < self.per_mille {
                self.lost += 1;
                self.free += if self.lost.is_multiple_of(Self::TIMEOUTS) {
                    Duration::from_secs(1)
                } else {
                    Self::ROUND_TRIP
                };
            }
        }
        self.free
    }
}
