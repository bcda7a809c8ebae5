//! Enforces the limits of customers on requests.

use core::num::NonZeroU32;
use std::collections::HashMap;
use std::sync::Mutex;

use governor::clock::{Clock as _, DefaultClock};
use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};

use crate::credentials::{AccessError, Customer};

/// The recent requests of each customer at this node, with the limit that applies to them.
#[derive(Default)]
pub struct RequestRates(Mutex<HashMap<String, (u32, DefaultDirectRateLimiter)>>);

impl RequestRates {
    /// Counts a request.
    ///
    /// # Errors
    /// If the customer has made too many.
    pub fn count(&self, customer: &Customer) -> Result<(), AccessError> {
        let limit = customer.max_requests_per_second;
        let limiter = || {
            let nonzero = |number| NonZeroU32::new(number).unwrap_or(NonZeroU32::MIN);
            let quota = Quota::per_second(nonzero(limit));
            let quota = quota.allow_burst(nonzero(limit.saturating_mul(2)));
            (limit, RateLimiter::direct(quota))
        };
        let mut rates = crate::lock(&self.0);
        let rate = rates.entry(customer.name.clone()).or_insert_with(limiter);
        if rate.0 != limit {
            *rate = limiter();
        }
        rate.1.check().map_err(|refused| AccessError::Rate {
            limit,
            wait: refused.wait_time_from(DefaultClock::default().now()),
        })
    }
}
