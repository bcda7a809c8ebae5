//! Limits the rate of calls or messages from each network.
//!
//! A whole company may have one address, and each of its sessions has something to say every second. So
//! each session raises the limit of its network.

use core::num::NonZeroU32;
use core::time::Duration;
use std::net::IpAddr;

use espalier_process::{Counted, NetworkCounts, network_of};
use governor::clock::{Clock as _, DefaultClock};
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};

/// What a call costs an address without sessions. All addresses have one quota, so sessions lower the cost.
const FULL_COST: NonZeroU32 = NonZeroU32::new(1_000).unwrap();

/// The recent calls and the sessions of all networks.
pub struct CallRates {
    per_second: NonZeroU32,
    per_session: u32,
    rates: DefaultKeyedRateLimiter<IpAddr>,
    clock: DefaultClock,
    sessions: NetworkCounts,
}

impl CallRates {
    /// Allows this rate, and more for each session. The calls of `burst_seconds` may come at once.
    pub fn new(per_second: u32, per_session: u32, burst_seconds: u32) -> Self {
        let per_second = NonZeroU32::new(per_second).unwrap_or(NonZeroU32::MIN);
        let rate = per_second.saturating_mul(FULL_COST);
        let burst = rate.saturating_mul(NonZeroU32::new(burst_seconds).unwrap_or(NonZeroU32::MIN));
        Self {
            per_second,
            per_session,
            rates: RateLimiter::keyed(Quota::per_second(rate).allow_burst(burst)),
            clock: DefaultClock::default(),
            sessions: NetworkCounts::default(),
        }
    }

    /// Counts a call.
    ///
    /// # Errors
    /// Returns how long the address has to wait, if it has made too many.
    pub fn count(&self, address: IpAddr) -> Result<(), Duration> {
        let base = u64::from(self.per_second.get());
        let more = self.sessions.of(address) as u64 * u64::from(self.per_session);
        let cost = (u64::from(FULL_COST.get()) * base).div_ceil(base + more);
        let cost = u32::try_from(cost).ok().and_then(NonZeroU32::new).unwrap_or(FULL_COST);
        let counted = self.rates.check_key_n(&network_of(address), cost);
        let counted = counted.expect("invariant: a call fits into a burst");
        counted.map_err(|refused| refused.wait_time_from(self.clock.now()))
    }

    /// Raises the limit of an address for one more session, until the result is dropped.
    pub fn raise(&self, address: IpAddr) -> Counted {
        self.sessions.add(address)
    }

    /// Removes the rates of inactive addresses from time to time. Never returns.
    pub async fn tidy(&self) {
        forget_inactive(&self.rates).await;
    }
}

/// Removes the inactive entries of a rate limiter every two seconds, because STUN requests can have any
/// number of forged addresses. Never returns.
pub async fn forget_inactive<K: Clone + Eq + core::hash::Hash>(rates: &DefaultKeyedRateLimiter<K>) {
    let mut ticks = tokio::time::interval(Duration::from_secs(2));
    loop {
        ticks.tick().await;
        rates.retain_recent();
        rates.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_raise_the_limit_of_their_address_while_they_last() {
        let rates = CallRates::new(1, 5, 2);
        let [office, gone, other] = [1, 2, 3].map(|last| IpAddr::from([192, 0, 2, last]));
        let [_sessions, ended] =
            [office, gone].map(|address| Vec::from_iter((0..20).map(|_| rates.raise(address))));
        drop(ended);
        let passes = |address| (0..100).all(|_| rates.count(address).is_ok());
        assert_eq!([office, gone, other].map(passes), [true, false, false]);
        assert!((0..100_000).any(|_| rates.count(office).is_err()), "it still has a limit");
    }
}
