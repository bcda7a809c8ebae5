//! Guests: the viewers of public channels that have no token.
//!
//! Nothing identifies a guest but its network address. So the limits apply to the address, and so does
//! a removal. A guest's connection stays untrusted.

use core::num::NonZeroU32;
use core::time::Duration;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};

use espalier_cluster::network_of;
use espalier_token::Claims;
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use hmac::Mac as _;
use http::HeaderMap;

use super::{ClientAddress, bearer, secret, time};
use crate::api::status::AccessError;
use crate::lock;

/// What a guest sends as its token.
const TOKEN: &str = "public";
/// The beginning of the id in a guest's claims.
const ID: &str = "espalier-guest.";
const LABEL: &[u8] = b"espalier.guest.v1\0";
/// A guest's claims do not expire during any session.
const LIFETIME: Duration = Duration::from_secs(365 * 86_400);
/// The seconds of viewing that a session or a measurement counts as at least.
const LEAST_SECONDS: NonZeroU32 = NonZeroU32::new(10).expect("invariant: it is not 0");
/// The seconds of viewing that each guest of an address may report at once.
const BURST_SECONDS: NonZeroU32 = NonZeroU32::new(180).expect("invariant: it is not 0");

/// Returns whether a request is a guest's.
pub(crate) fn is_guest(headers: &HeaderMap) -> bool {
    bearer(headers).is_ok_and(|token| token == TOKEN)
}

/// Returns whether this is the id in a guest's claims.
pub(crate) fn is_guest_id(id: &str) -> bool {
    id.starts_with(ID)
}

/// A call that lasts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum GuestCall {
    Session,
    Feed,
}

type OpenCalls = Arc<Mutex<HashMap<(IpAddr, GuestCall), u32>>>;

/// The guests at this node.
pub(crate) struct Guests {
    key: [u8; 32],
    per_address: u32,
    open: OpenCalls,
    /// The seconds of viewing that each address has reported.
    pub(crate) viewing: DefaultKeyedRateLimiter<IpAddr>,
}

/// Counts as an open call until it is dropped.
pub(crate) struct CountedGuest(OpenCalls, (IpAddr, GuestCall));

impl Guests {
    /// All nodes of the cluster must use the same key.
    pub(crate) fn new(key: [u8; 32], per_address: u32) -> Self {
        let viewers = NonZeroU32::new(per_address).unwrap_or(NonZeroU32::MIN);
        let quota = Quota::per_second(viewers).allow_burst(viewers.saturating_mul(BURST_SECONDS));
        Self { key, per_address, open: Arc::default(), viewing: RateLimiter::keyed(quota) }
    }

    /// Returns the claims of a guest. Their id stands for the address, and does not disclose it.
    pub(super) fn claims(&self, channel: &str, address: ClientAddress) -> Claims {
        let named = format!("{channel} {}", address.network());
        let hash = secret::mac(&self.key, &[LABEL, named.as_bytes()]).finalize().into_bytes();
        Claims { id: format!("{ID}{hash:.32x}"), ..Claims::new(channel, time(), LIFETIME) }
    }

    /// Counts a call.
    ///
    /// # Errors
    /// If the address has too many of its kind.
    pub(crate) fn count(
        &self,
        address: ClientAddress,
        call: GuestCall,
    ) -> Result<CountedGuest, AccessError> {
        let key = (address.network(), call);
        let mut open = lock(&self.open);
        if open.get(&key).is_some_and(|count| *count >= self.per_address) {
            return Err(AccessError::TooManyGuests { limit: self.per_address });
        }
        *open.entry(key).or_default() += 1;
        Ok(CountedGuest(Arc::clone(&self.open), key))
    }

    /// Returns whether a guest at this address has a session.
    pub(crate) fn are_at(&self, address: ClientAddress) -> bool {
        lock(&self.open).contains_key(&(address.network(), GuestCall::Session))
    }

    /// Returns whether the guests of an address can have watched for this time too.
    pub(crate) fn may_report(&self, address: ClientAddress, viewing: Duration) -> bool {
        let seconds = NonZeroU32::new(u32::try_from(viewing.as_secs()).unwrap_or(u32::MAX));
        let seconds = seconds.map_or(LEAST_SECONDS, |it| it.max(LEAST_SECONDS));
        matches!(self.viewing.check_key_n(&address.network(), seconds), Ok(Ok(())))
    }
}

impl Drop for CountedGuest {
    fn drop(&mut self) {
        let mut open = lock(&self.0);
        if let Some(count @ 2..) = open.remove(&self.1) {
            open.insert(self.1, count - 1);
        }
    }
}

impl ClientAddress {
    /// Returns the address that the middleware has found.
    pub(crate) fn of(extensions: &http::Extensions) -> Self {
        extensions.get().copied().unwrap_or(Self(None))
    }

    /// Returns the address for limits. Clients that a proxy does not name share one.
    pub(crate) fn network(self) -> IpAddr {
        self.0.map_or(Ipv4Addr::UNSPECIFIED.into(), network_of)
    }
}
