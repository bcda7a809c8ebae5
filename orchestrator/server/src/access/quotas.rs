//! Enforces the limits of customers on requests and viewers.

use core::num::NonZeroU32;
use std::collections::HashMap;
use std::sync::Mutex;

use espalier_cluster::ClusterHandle;
use governor::clock::{Clock as _, DefaultClock};
use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};

use super::Customer;
use crate::api::status::{AccessError, SessionError};

/// The recent requests of each customer at this node, with the limit that applies to them.
#[derive(Default)]
pub(crate) struct RequestRates(Mutex<HashMap<String, (u32, DefaultDirectRateLimiter)>>);

impl RequestRates {
    /// Counts a request.
    ///
    /// # Errors
    /// If the customer has made too many.
    pub(crate) fn count(&self, customer: &Customer) -> Result<(), AccessError> {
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

/// Counts as one viewer of a customer until it is dropped.
pub(crate) struct CountedViewer {
    cluster: ClusterHandle,
    customer: String,
}

impl CountedViewer {
    /// Counts a viewer. One that `returns` had a session before, and is not refused.
    ///
    /// # Errors
    /// If the customer has too many viewers.
    pub(crate) fn new(
        cluster: &ClusterHandle,
        customer: &Customer,
        returns: bool,
    ) -> Result<Box<Self>, SessionError> {
        cluster.count_viewer(&customer.name, 1);
        let counted = Box::new(Self { cluster: cluster.clone(), customer: customer.name.clone() });
        let limit = customer.max_viewers;
        match returns || cluster.viewers(&customer.name) <= limit {
            true => Ok(counted),
            false => Err(SessionError::TooManyViewers { limit }),
        }
    }
}

impl Drop for CountedViewer {
    fn drop(&mut self) {
        self.cluster.count_viewer(&self.customer, -1);
    }
}
