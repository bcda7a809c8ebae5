//! Limits the signals that one peer gets from one sender, so that they cannot fill its downlink or keep
//! it busy with handshakes.

use core::num::NonZeroU32;
use std::net::IpAddr;
use std::sync::Arc;

use espalier_orchestrator_core::PeerId;
use espalier_proto::v1::{self, signal};
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use prost::Message as _;

use crate::rates::forget_inactive;

const BYTES_PER_SECOND: NonZeroU32 = NonZeroU32::new(8 << 10).unwrap();
/// Enough for the offers of 64 children in a school, which all count as one sender.
const BURST_BYTES: NonZeroU32 = NonZeroU32::new(512 << 10).unwrap();
/// What an offer counts as at least, because its receiver sets up a connection for it.
const OFFER_BYTES: usize = 4 << 10;

/// Whose limit a signal counts against.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Sender {
    Peer(PeerId),
    Guests(IpAddr),
}

/// The recent signals between all senders and receivers.
pub struct SignalRates(DefaultKeyedRateLimiter<(Sender, PeerId)>);

impl Default for SignalRates {
    fn default() -> Self {
        Self(RateLimiter::keyed(Quota::per_second(BYTES_PER_SECOND).allow_burst(BURST_BYTES)))
    }
}

impl SignalRates {
    /// Counts a signal, and returns whether it may be delivered.
    pub(super) fn admit(&self, from: Sender, to: PeerId, signal: &v1::Signal) -> bool {
        let is_offer = matches!(signal.kind, Some(signal::Kind::OfferSdp(_)));
        let bytes = signal.encoded_len().max(if is_offer { OFFER_BYTES } else { 1 });
        let bytes = u32::try_from(bytes).ok().and_then(NonZeroU32::new).unwrap_or(NonZeroU32::MAX);
        matches!(self.0.check_key_n(&(from, to), bytes), Ok(Ok(())))
    }

    /// Forgets inactive pairs from time to time. Never returns.
    pub async fn tidy(self: Arc<Self>) {
        forget_inactive(&self.0).await;
    }
}
