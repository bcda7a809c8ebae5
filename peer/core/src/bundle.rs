//! Spreads the frames of a link over several connections, and restores their order.
//!
//! Packet loss limits what one connection carries, because it has one congestion window. The rates of
//! several connections add up. The engine only decides when to open them
//! ([`Command::AddConnections`](crate::Command::AddConnections)). Its shell passes all frames through
//! a [`Bundle`], so the engine still sees one ordered link.

use std::collections::BTreeMap;

use bytes::Bytes;

/// The largest number of connections of a link.
pub const MAX_CONNECTIONS: usize = 4;
/// The kind byte of a message that has a frame's number before the frame.
const NUMBERED: u8 = 11;
/// How many frames may wait for an earlier one, and how many bytes they may have.
const MAX_EARLY: (usize, usize) = (8_192, 16 << 20);

/// Too many frames wait for one that has not arrived. The link must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("too many frames wait for an earlier one")]
pub struct GapTooLong;

/// The order of a link's frames, in both directions.
#[derive(Debug, Default)]
pub struct Bundle {
    sent: u32,
    received: u32,
    early: BTreeMap<u32, Bytes>,
    early_bytes: usize,
}

impl Bundle {
    /// Returns the connection for the next frame, and the bytes to send before the frame. `waiting` has
    /// the bytes that wait on each connection that is open.
    #[must_use]
    pub fn route(&self, waiting: [Option<u64>; MAX_CONNECTIONS]) -> (usize, Vec<u8>) {
        if waiting.iter().flatten().count() < 2 {
            return (0, Vec::new());
        }
        let in_turn = (0..MAX_CONNECTIONS).map(|n| (n + self.sent as usize) % MAX_CONNECTIONS);
        let emptiest = in_turn.min_by_key(|n| waiting[*n].unwrap_or(u64::MAX));
        (emptiest.unwrap_or(0), [&[NUMBERED][..], &self.sent.to_be_bytes()].concat())
    }

    /// Records that a frame was sent.
    pub fn on_sent(&mut self) {
        self.sent = self.sent.wrapping_add(1);
    }

    /// Takes a message from any connection. Returns the frames that are now in order.
    ///
    /// # Errors
    /// Returns an error if too many frames wait.
    pub fn receive(&mut self, mut message: Bytes) -> Result<Vec<Bytes>, GapTooLong> {
        let (number, frame) = match message[..] {
            [NUMBERED, a, b, c, d, ..] => (u32::from_be_bytes([a, b, c, d]), message.split_off(5)),
            _ => (self.received, message),
        };
        self.early_bytes += frame.len();
        self.early.insert(number, frame);
        let mut ready = Vec::new();
        while let Some(frame) = self.early.remove(&self.received) {
            self.received = self.received.wrapping_add(1);
            self.early_bytes -= frame.len();
            ready.push(frame);
        }
        let fits = self.early.len() <= MAX_EARLY.0 && self.early_bytes <= MAX_EARLY.1;
        fits.then_some(ready).ok_or(GapTooLong)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(bundle: &mut Bundle, waiting: [Option<u64>; 4], frame: &[u8]) -> (usize, Bytes) {
        let (connection, prefix) = bundle.route(waiting);
        bundle.on_sent();
        (connection, [&prefix, frame].concat().into())
    }

    #[test]
    fn frames_take_the_emptiest_connection_and_arrive_in_order() {
        let (mut sender, mut receiver) = (Bundle::default(), Bundle::default());
        let first = send(&mut sender, [Some(9), None, None, None], b"a");
        let second = send(&mut sender, [Some(9), None, Some(1), Some(5)], b"b");
        let third = send(&mut sender, [Some(0), None, Some(2), Some(5)], b"c");
        assert_eq!(first, (0, "a".into()));
        assert_eq!(second, (2, "\x0b\0\0\0\x01b".into()));
        assert_eq!(third.0, 0);
        assert_eq!(receiver.receive(second.1), Ok(vec![]));
        assert_eq!(receiver.receive(first.1), Ok(vec!["a".into(), "b".into()]));
        assert_eq!(receiver.receive(third.1), Ok(vec!["c".into()]));
    }

    #[test]
    fn what_waits_behind_a_gap_is_limited() {
        for (length, most) in [(1, 8_192), (1 << 16, 256)] {
            let (mut sender, mut receiver) = (Bundle::default(), Bundle::default());
            sender.on_sent();
            let frames = (0..10_000).map(|_| send(&mut sender, [Some(0); 4], &vec![3; length]).1);
            assert_eq!(frames.take_while(|it| receiver.receive(it.clone()).is_ok()).count(), most);
        }
    }
}
