//! Guests: the viewers of public channels that have no token.
//!
//! Nothing identifies a guest but its network address. So the limits apply to the address, and so does
//! a removal. A guest's connection stays untrusted.

use core::num::NonZeroU32;
use core::time::Duration;
use std::net::IpAddr;

use espalier_process::{Counted, NetworkCounts};
use espalier_token::Claims;
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use hmac::Mac as _;
use http::HeaderMap;

use super::{ClientAddress, bearer};
use crate::clock::time;
use crate::config::Limits;
use crate::credentials::{AccessError, GUEST_ID};
use crate::metrics::limit_reached;
use crate::rates::{CallRates, forget_inactive};
use crate::secret;

/// What a guest sends as its token.
const TOKEN: &str = "public";
const LABEL: &[u8] = b"espalier.guest.v1\0";
/// A guest's claims do not expire during any session.
const LIFETIME: Duration = Duration::from_secs(365 * 86_400);
/// The seconds of viewing that a session or a measurement counts as at least.
const LEAST_SECONDS: NonZeroU32 = NonZeroU32::new(10).expect("invariant: it is not 0");
/// The seconds of viewing that each guest of an address may report at once.
const BURST_SECONDS: NonZeroU32 = NonZeroU32::new(180).expect("invariant: it is not 0");
/// The time in which each guest of an address may reconnect once, in the long run. Each join is an entry
/// in the log.
const JOIN_SECONDS: u32 = 100;
/// An address gets at most half of the sessions that are left, unless the node has very few.
const LEAST_SHARED: usize = 64;
/// All sessions of an address that sends too much wait, so they must not ask often.
const LEAST_PAUSE: Duration = Duration::from_millis(100);
/// The bytes of statements per second that each guest of an address may get behind live. A viewer needs about half.
const HISTORY_BYTES: NonZeroU32 = NonZeroU32::new(1_024).expect("invariant: it is not 0");
/// The same for all guests of an address who keep the stream on disk. The node downloads each segment that it
/// describes to them, so these hashes stand for about 50 Mbit/s at the origin.
const KEEPING_BYTES: NonZeroU32 = NonZeroU32::new(4_096).expect("invariant: it is not 0");
const HISTORY_BURST_SECONDS: NonZeroU32 = NonZeroU32::new(60).expect("invariant: it is not 0");

/// Returns whether a request is a guest's.
pub fn is_guest(headers: &HeaderMap) -> bool {
    bearer(headers).is_ok_and(|token| token == TOKEN)
}

/// The guests at this node.
pub struct Guests {
    key: [u8; 32],
    limits: Limits,
    sessions: NetworkCounts,
    joins: CallRates,
    messages: CallRates,
    /// The seconds of viewing that each address has reported.
    viewing: DefaultKeyedRateLimiter<IpAddr>,
    /// The bytes of statements behind live, for viewers and for those who keep the stream.
    history: DefaultKeyedRateLimiter<IpAddr>,
    keeping: DefaultKeyedRateLimiter<IpAddr>,
}

/// Counts as a guest's session until it is dropped.
pub struct CountedGuest {
    _session: Counted,
    _messages: Counted,
}

impl Guests {
    /// All nodes of the cluster must use the same key.
    pub fn new(key: [u8; 32], limits: &Limits) -> Self {
        let viewers = NonZeroU32::new(limits.guests_per_address).unwrap_or(NonZeroU32::MIN);
        let quota = Quota::per_second(viewers).allow_burst(viewers.saturating_mul(BURST_SECONDS));
        let bytes = |rate: NonZeroU32| {
            let burst = rate.saturating_mul(HISTORY_BURST_SECONDS);
            RateLimiter::keyed(Quota::per_second(rate).allow_burst(burst))
        };
        Self {
            history: bytes(viewers.saturating_mul(HISTORY_BYTES)),
            keeping: bytes(KEEPING_BYTES),
            key,
            limits: limits.clone(),
            sessions: NetworkCounts::default(),
            joins: CallRates::new(viewers.get().div_ceil(JOIN_SECONDS), 0, JOIN_SECONDS * 2),
            messages: CallRates::new(limits.messages_per_second_per_session * 5, 10, 10),
            viewing: RateLimiter::keyed(quota),
        }
    }

    /// Returns the claims of a guest. Their id stands for the address, and does not disclose it.
    pub(super) fn claims(&self, channel: &str, address: ClientAddress) -> Claims {
        let named = format!("{channel} {}", address.network());
        let hash = secret::mac(&self.key, &[LABEL, named.as_bytes()]).finalize().into_bytes();
        let id = format!("{GUEST_ID}{}", hex::encode(&hash[..16]));
        Claims { id, ..Claims::new(channel, time(), LIFETIME) }
    }

    /// Counts a session.
    ///
    /// # Errors
    /// If the address has too many, or opens them too fast.
    pub fn open_session(&self, address: ClientAddress) -> Result<CountedGuest, AccessError> {
        let network = address.network();
        let limit = self.limits.guests_per_address;
        let refused = |name, error| {
            limit_reached(name, address.0);
            error
        };
        let capacity = self.limits.max_sessions.max(LEAST_SHARED);
        let session = self.sessions.share(network, limit as usize, capacity);
        let session =
            session.ok_or_else(|| refused("guests_per_address", AccessError::TooManyGuests))?;
        self.joins
            .count(network)
            .map_err(|_wait| refused("guest_joins", AccessError::TooManyJoins))?;
        Ok(CountedGuest { _session: session, _messages: self.messages.raise(network) })
    }

    /// Returns whether a guest at this address has a session.
    pub fn are_at(&self, address: ClientAddress) -> bool {
        self.sessions.of(address.network()) > 0
    }

    /// Waits until the sessions of an address may send another message.
    pub(crate) async fn until_ready(&self, address: ClientAddress) {
        while let Err(wait) = self.messages.count(address.network()) {
            limit_reached("guest_messages", address.0);
            tokio::time::sleep(wait.max(LEAST_PAUSE)).await;
        }
    }

    /// Waits until the guests of an address may get so many more bytes of statements behind live.
    pub async fn until_history_allows(&self, address: ClientAddress, bytes: usize, keeps: bool) {
        let limiter = if keeps { &self.keeping } else { &self.history };
        let bytes =
            NonZeroU32::new(bytes.try_into().unwrap_or(u32::MAX)).unwrap_or(NonZeroU32::MIN);
        while let Ok(Err(_later)) = limiter.check_key_n(&address.network(), bytes) {
            // A supporter that catches up is meant to wait.
            if !keeps {
                limit_reached("guest_history", address.0);
            }
            tokio::time::sleep(LEAST_PAUSE).await;
        }
    }

    /// Returns whether the guests of an address can have watched for this time too.
    pub fn may_report(&self, address: ClientAddress, viewing: Duration) -> bool {
        let seconds = NonZeroU32::new(u32::try_from(viewing.as_secs()).unwrap_or(u32::MAX));
        let seconds = seconds.map_or(LEAST_SECONDS, |seconds| seconds.max(LEAST_SECONDS));
        let may = matches!(self.viewing.check_key_n(&address.network(), seconds), Ok(Ok(())));
        if !may {
            limit_reached("guest_measurements", address.0);
        }
        may
    }

    /// Forgets inactive addresses from time to time. Never returns.
    pub async fn tidy(&self) {
        let limiters = [&self.viewing, &self.history, &self.keeping].map(forget_inactive);
        tokio::join!(self.joins.tidy(), self.messages.tidy(), futures::future::join_all(limiters));
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_network_that_reads_the_whole_window_again_and_again_has_to_wait() {
        let guests = Guests::new([0; 32], &Limits { guests_per_address: 10, ..Limits::default() });
        let at = |host| ClientAddress(Some(IpAddr::from([192, 0, 2, host])));
        let statements = |host, keeps| {
            let passes = || guests.until_history_allows(at(host), 1_024, keeps).now_or_never();
            (0..10_000).take_while(|_| passes().is_some()).count()
        };
        assert!((240..600).contains(&statements(1, true)));
        assert!((600..10_000).contains(&statements(1, false)));
        assert!(statements(2, true) >= 240, "other networks have their own limit");
    }
}
