//! Limits the number of connections without a token for each network.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use crate::groups::lock;

/// Counts untrusted connections by network. Clones share the counts.
#[derive(Clone)]
pub struct UntrustedConnections {
    /// The limit for each network.
    limit: usize,
    /// Selects addresses without a limit, such as proxies, which connect on behalf of many clients.
    exempt: Arc<dyn Fn(IpAddr) -> bool + Send + Sync>,
    counts: Counts,
}

impl UntrustedConnections {
    /// Admits up to `limit` connections from each network, and any number from exempt addresses.
    #[must_use]
    pub fn new(limit: usize, exempt: impl Fn(IpAddr) -> bool + Send + Sync + 'static) -> Self {
        Self { limit, exempt: Arc::new(exempt), counts: Arc::default() }
    }

    /// Admits any number, for a listener that only nodes of the cluster can use.
    #[must_use]
    pub fn unlimited() -> Self {
        Self::new(usize::MAX, |_| true)
    }

    pub(super) fn admit(&self, from: IpAddr) -> Option<Permit> {
        if (self.exempt)(from) {
            return Some(Permit(None));
        }
        let network = network_of(from);
        let mut counts = lock(&self.counts);
        let count = counts.entry(network).or_default();
        if *count >= self.limit {
            return None;
        }
        *count += 1;
        Some(Permit(Some((Arc::clone(&self.counts), network))))
    }
}

/// Returns the network that counts as one client: an IPv4 address, or the first 64 bits of an IPv6
/// address, because a client usually controls all addresses that share them.
#[must_use]
pub fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => {
            let network = u128::from(address) >> 64 << 64;
            Ipv6Addr::from(network).into()
        }
    }
}

/// The number of untrusted connections of each network.
type Counts = Arc<Mutex<HashMap<IpAddr, usize>>>;

/// Permits one untrusted connection. Dropping it reduces the count of its network.
#[derive(Debug)]
pub(super) struct Permit(Option<(Counts, IpAddr)>);

impl Drop for Permit {
    fn drop(&mut self) {
        let Some((counts, network)) = self.0.take() else {
            return;
        };
        let mut counts = lock(&counts);
        if let Some(count) = counts.get_mut(&network) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&network);
            }
        }
    }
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
    fn a_network_is_an_address_or_64_bits() {
        for (one, other, same) in [
            ("192.0.2.1", "192.0.2.1", true),
            ("192.0.2.1", "::ffff:192.0.2.1", true),
            ("192.0.2.1", "192.0.2.2", false),
            ("2001:db8:1:2::1", "2001:db8:1:2:ffff::9", true),
            ("2001:db8:1:2::1", "2001:db8:1:3::1", false),
        ] {
            let equal = network_of(ip(one)) == network_of(ip(other));
            assert_eq!(equal, same, "{one} {other}");
        }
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
