//! Limits the rate of calls from each address.
//!
//! A page sends each message of its session with a call, and a whole company may have one address. So
//! each session of a page raises the limit of its address.

use core::num::NonZeroU32;
use core::time::Duration;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use espalier_cluster::network_of;
use governor::clock::{Clock as _, DefaultClock};
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};

use super::layers::forget_inactive;
use crate::lock;

/// The calls per second that each session adds. A page reports once a second, and signals for its links.
const CALLS_PER_SESSION: u64 = 5;
/// What a call costs an address without sessions. All addresses have one quota, so sessions lower the cost.
const FULL_COST: NonZeroU32 = NonZeroU32::new(1_000).unwrap();

/// The recent calls and the sessions of all addresses.
pub(super) struct CallRates {
    per_second: NonZeroU32,
    rates: DefaultKeyedRateLimiter<IpAddr>,
    clock: DefaultClock,
    sessions: Mutex<HashMap<IpAddr, u64>>,
}

/// The limit that a call was counted against. Requests have it as an extension.
#[derive(Clone)]
pub(crate) struct CallLimit(Arc<CallRates>, IpAddr);

/// Keeps a limit raised for one session, until it is dropped.
pub(crate) struct RaisedLimit(CallLimit);

impl CallRates {
    pub(super) fn new(per_second: u32) -> Arc<Self> {
        let per_second = NonZeroU32::new(per_second).unwrap_or(NonZeroU32::MIN);
        let rate = per_second.saturating_mul(FULL_COST);
        let quota = Quota::per_second(rate).allow_burst(rate.saturating_add(rate.get()));
        Arc::new(Self {
            per_second,
            rates: RateLimiter::keyed(quota),
            clock: DefaultClock::default(),
            sessions: Mutex::default(),
        })
    }

    /// Counts a call.
    ///
    /// # Errors
    /// Returns how long the address has to wait, if it has made too many.
    pub(super) fn count(self: &Arc<Self>, address: IpAddr) -> Result<CallLimit, Duration> {
        let (network, base) = (network_of(address), u64::from(self.per_second.get()));
        let sessions = lock(&self.sessions).get(&network).copied().unwrap_or(0);
        let cost =
            (u64::from(FULL_COST.get()) * base).div_ceil(base + sessions * CALLS_PER_SESSION);
        let cost = u32::try_from(cost).ok().and_then(NonZeroU32::new).unwrap_or(FULL_COST);
        match self.rates.check_key_n(&network, cost).expect("invariant: a call fits into a burst") {
            Ok(()) => Ok(CallLimit(Arc::clone(self), network)),
            Err(refused) => Err(refused.wait_time_from(self.clock.now())),
        }
    }

    /// Removes the rates of inactive addresses every 30 seconds. Never returns.
    pub(super) async fn tidy(&self) {
        forget_inactive(&self.rates, Duration::from_secs(30)).await;
    }
}

impl CallLimit {
    /// Raises the limit for the calls of one more session.
    pub(crate) fn raise(&self) -> RaisedLimit {
        *lock(&self.0.sessions).entry(self.1).or_default() += 1;
        RaisedLimit(self.clone())
    }
}

impl Drop for RaisedLimit {
    fn drop(&mut self) {
        let CallLimit(rates, network) = &self.0;
        let mut sessions = lock(&rates.sessions);
        if let Some(others @ 1..) = sessions.remove(network).map(|count| count - 1) {
            sessions.insert(*network, others);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_raise_the_limit_of_their_address_while_they_last() {
        let rates = CallRates::new(1);
        let [office, gone, other] = [1, 2, 3].map(|last| IpAddr::from([192, 0, 2, last]));
        let [_sessions, ended] = [office, gone].map(|address| {
            let limit = rates.count(address).unwrap();
            Vec::from_iter((0..20).map(|_| limit.raise()))
        });
        drop(ended);
        let passes = |address| (0..100).all(|_| rates.count(address).is_ok());
        assert_eq!([office, gone, other].map(passes), [true, false, false]);
        assert!((0..100_000).any(|_| rates.count(office).is_err()), "it still has a limit");
        assert_eq!(lock(&rates.sessions).len(), 1);
    }
}
