//! Shares the memory of equal messages, so that a segment is stored once and not once per viewer.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use espalier_peer_core::OutgoingFrame;

/// The kind byte of DATA frames.
pub(crate) const DATA: u8 = 3;
/// The maximum number of different messages that are kept: a few segments of each track.
const MAX: usize = 2_048;

/// The most recent DATA messages by their headers.
#[derive(Debug, Default)]
pub(crate) struct Messages {
    known: BTreeMap<Vec<u8>, Bytes>,
    order: VecDeque<Vec<u8>>,
}

impl Messages {
    /// Returns the frame as one message.
    pub(crate) fn of(&mut self, frame: &OutgoingFrame) -> Bytes {
        let header = frame.header();
        if header.first() != Some(&DATA) {
            return frame.to_bytes();
        }
        if let Some(known) = self.known.get(header)
            && known[header.len()..] == frame.payload()[..]
        {
            return known.clone();
        }
        let message = frame.to_bytes();
        if self.known.insert(header.to_vec(), message.clone()).is_none() {
            self.order.push_back(header.to_vec());
        }
        if self.order.len() > MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
        message
    }
}
