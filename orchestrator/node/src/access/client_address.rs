//! The address of a client.

use std::net::{IpAddr, Ipv4Addr};

use espalier_process::network_of;

/// The address of the client, determined once per request; `None` if the request came through a
/// proxy that does not name the client.
#[derive(Debug, Clone, Copy)]
pub struct ClientAddress(pub Option<IpAddr>);

impl ClientAddress {
    /// Returns the address that the middleware has found.
    pub fn of(extensions: &http::Extensions) -> Self {
        extensions.get().copied().unwrap_or(Self(None))
    }

    /// Returns the address for limits. Clients that a proxy does not name share one.
    pub fn network(self) -> IpAddr {
        self.0.map_or(Ipv4Addr::UNSPECIFIED.into(), network_of)
    }
}
