//! Limits the number of connections without a token for each network.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use espalier_process::{Counted, NetworkCounts};

use crate::groups::lock;

/// The untrusted connections that all networks share. The systemd unit allows 262,144 open files.
const CAPACITY: usize = 200_000;

/// Counts untrusted connections by network. Clones share the counts.
#[derive(Clone)]
pub struct UntrustedConnections {
    /// The limit for each network.
    limit: usize,
    /// Selects addresses without a limit, such as proxies, which connect on behalf of many clients.
    exempt: Arc<dyn Fn(IpAddr) -> bool + Send + Sync>,
    refused: fn(IpAddr),
    counts: NetworkCounts,
}

impl UntrustedConnections {
    /// Admits up to `limit` connections from each network, and any number from exempt addresses.
    #[must_use]
    pub fn new(limit: usize, exempt: impl Fn(IpAddr) -> bool + Send + Sync + 'static) -> Self {
        Self { limit, exempt: Arc::new(exempt), refused: drop, counts: NetworkCounts::default() }
    }

    /// Admits any number, for a listener that only nodes of the cluster can use.
    #[must_use]
    pub fn unlimited() -> Self {
        Self::new(usize::MAX, |_| true)
    }

    /// Sets the function that is told of each refusal.
    #[must_use]
    pub fn reporting(self, refused: fn(IpAddr)) -> Self {
        Self { refused, ..self }
    }

    pub(super) fn admit(&self, from: IpAddr) -> Option<Permit> {
        if (self.exempt)(from) {
            return Some(Permit { _counted: None });
        }
        let counted = self.counts.share(from, self.limit, CAPACITY.max(self.limit * 2));
        if counted.is_none() {
            (self.refused)(from);
        }
        counted.map(|it| Permit { _counted: Some(it) })
    }
}

/// Permits one untrusted connection. Dropping it reduces the count of its network.
#[derive(Debug)]
pub(super) struct Permit {
    _counted: Option<Counted>,
}

/// Whether a connection is trusted, and its permit while it is not.
#[derive(Debug)]
pub(super) struct TrustState {
    trusted: AtomicBool,
    permit: Mutex<Option<Permit>>,
}

impl TrustState {
    pub(super) fn new(permit: Option<Permit>) -> Self {
        Self { trusted: AtomicBool::new(false), permit: Mutex::new(permit) }
    }

    pub(super) fn is_trusted(&self) -> bool {
        self.trusted.load(Ordering::Relaxed)
    }

    pub(super) fn trust(&self) {
        if !self.trusted.swap(true, Ordering::Relaxed) {
            let permit = lock(&self.permit).take();
            drop(permit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn a_closed_or_authenticated_connection_is_not_counted() {
        let untrusted = UntrustedConnections::new(2, |address| address == ip("10.0.0.1"));
        let first = untrusted.admit(ip("2001:db8::1")).unwrap();
        let second = TrustState::new(untrusted.admit(ip("2001:db8::2")));
        assert!(untrusted.admit(ip("2001:db8::3")).is_none());
        assert!(untrusted.admit(ip("192.0.2.1")).is_some(), "another network");
        second.trust();
        let third = untrusted.admit(ip("2001:db8::3"));
        assert!(third.is_some() && untrusted.admit(ip("2001:db8::4")).is_none());
        drop(first);
        assert!(untrusted.admit(ip("2001:db8::4")).is_some());
        let proxied: Vec<_> = (0..9).map(|_| untrusted.admit(ip("10.0.0.1"))).collect();
        assert!(proxied.iter().all(Option::is_some), "a proxy speaks for many");
    }
}
