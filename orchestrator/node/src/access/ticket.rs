//! Resume tickets: proof that a peer id was given to the peer that presents it.
//!
//! A ticket is `version (1) · expiry in seconds since the Unix epoch (8, big-endian) · HMAC-SHA-256
//! (32)`, and then the number of the peer's cell (4, big-endian) unless it is 0. The HMAC covers a
//! label, the cell, the peer and the expiry, so a holder cannot use the ticket for another cell or
//! peer, or extend it. The node stores nothing about tickets: they remain valid after a restart as
//! long as the key is the same.

use core::time::Duration;
use std::time::SystemTime;

use espalier_orchestrator_core::{CellId, ChannelId};
use hmac::{Hmac, Mac as _};
use sha2::Sha256;

use crate::clock::unix_seconds;
use crate::secret;

const VERSION: u8 = 1;
const LABEL: &[u8] = b"espalier.ticket.v1\0";

/// Makes and checks resume tickets.
#[derive(Clone)]
pub(crate) struct TicketKey([u8; 32]);

impl TicketKey {
    /// Creates a key from 32 secret bytes.
    #[must_use]
    pub(crate) fn new(key: [u8; 32]) -> Self {
        Self(key)
    }

    /// Makes a ticket for `peer` in `cell` that expires `lifetime` after `now`.
    #[must_use]
    pub(crate) fn seal(
        &self,
        cell: &CellId,
        peer: u64,
        now: SystemTime,
        lifetime: Duration,
    ) -> Vec<u8> {
        let expiry = unix_seconds(now).saturating_add(lifetime.as_secs());
        let expiry = expiry.to_be_bytes();
        let tag = self.mac(cell, peer, expiry).finalize().into_bytes();
        let number = cell.number.to_be_bytes();
        [&[VERSION][..], &expiry, &tag, if cell.number == 0 { &[] } else { &number }].concat()
    }

    /// Returns the number of the peer's cell, if `ticket` was made with this key for this peer in
    /// this channel and has not expired.
    #[must_use]
    pub(crate) fn cell_in(
        &self,
        ticket: &[u8],
        channel: &ChannelId,
        peer: u64,
        now: SystemTime,
    ) -> Option<u32> {
        let (expiry, rest) = ticket.strip_prefix(&[VERSION])?.split_first_chunk::<8>()?;
        let (tag, number) = rest.split_first_chunk::<32>()?;
        let number =
            if number.is_empty() { 0 } else { u32::from_be_bytes(number.try_into().ok()?) };
        self.mac(&channel.cell(number), peer, *expiry).verify_slice(tag).ok()?;
        (u64::from_be_bytes(*expiry) > unix_seconds(now)).then_some(number)
    }

    fn mac(&self, cell: &CellId, peer: u64, expiry: [u8; 8]) -> Hmac<Sha256> {
        // Ids contain no NUL, so two different (cell, peer) pairs never give the same bytes.
        let holder = [cell.to_string().as_bytes(), &[0], &peer.to_be_bytes()].concat();
        secret::mac(&self.0, &[LABEL, &holder, &expiry])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_is_valid_for_its_peer_and_cell_until_it_expires() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000);
        let key = TicketKey::new([1; 32]);
        let hour = Duration::from_secs(3600);
        let [news, sport]: [ChannelId; 2] = ["news", "sport"].map(|id| id.parse().unwrap());
        for (number, length) in [(0, 41), (5, 45)] {
            let ticket = key.seal(&news.cell(number), 7, now, hour);
            assert_eq!(ticket.len(), length);
            assert_eq!(key.cell_in(&ticket, &news, 7, now), Some(number));
            let restarted = TicketKey::new([1; 32]);
            assert_eq!(restarted.cell_in(&ticket, &news, 7, now), Some(number));
            assert_eq!(key.cell_in(&ticket, &news, 7, now + hour), None, "expired");
            assert_eq!(key.cell_in(&ticket, &sport, 7, now), None);
            assert_eq!(key.cell_in(&ticket, &news, 8, now), None);
            assert_eq!(TicketKey::new([2; 32]).cell_in(&ticket, &news, 7, now), None);
            for at in 0..ticket.len() {
                let mut bad = ticket.clone();
                bad[at] ^= 1;
                assert_eq!(key.cell_in(&bad, &news, 7, now), None, "byte {at}");
                assert_eq!(key.cell_in(&ticket[..at], &news, 7, now), None, "cut at {at}");
            }
            assert_eq!(key.cell_in(&[&ticket[..], &[0]].concat(), &news, 7, now), None);
        }
    }
}
