//! A STUN server for the node's own peers: two UDP ports that tell a client the address from which
//! its request arrived.
//!
//! There are two ports because a peer sends requests to two destinations to learn whether its NAT
//! creates a new mapping for each. Each port has one task that reads a datagram, answers it and
//! reads the next. Nothing is queued here, and datagrams that do not fit into the kernel's buffer
//! are lost. Each client address has a rate limit. Old addresses are removed from the table
//! regularly; while the table is full, no client is answered.

mod answer;

use core::num::NonZeroU32;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use espalier_cluster::network_of;
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use tokio::net::UdpSocket;
use tokio_util::sync::CancellationToken;

use self::answer::{MAX_BYTES, answer, is_for_other_port};
use crate::access::forget_inactive;
use crate::config::StunConfig;

/// The largest number of answers per second to one IPv4 address or one IPv6 /64 network. A peer
/// asks each port up to three times, and many peers may share an address.
const ANSWERS_PER_SECOND: NonZeroU32 = NonZeroU32::new(200).unwrap();
/// The largest number of addresses in the rate limiter's table.
const MAX_ADDRESSES: usize = 65_536;

/// The node's STUN ports, bound.
pub(crate) struct StunPorts {
    sockets: [UdpSocket; 2],
    /// The host name that peers get. Empty: they use the host to which they are connected.
    host: String,
}

impl StunPorts {
    /// Binds the two ports.
    ///
    /// # Errors
    /// Returns the address that is in use or does not belong to this machine, with the operating
    /// system's error.
    pub(crate) async fn bind(config: &StunConfig) -> Result<Self, (SocketAddr, io::Error)> {
        let second = SocketAddr::new(config.listen.ip(), config.second_port);
        Ok(Self {
            sockets: [bind(config.listen).await?, bind(second).await?],
            host: config.host.clone(),
        })
    }

    /// Returns what peers need to reach the server: its host name and its ports.
    pub(crate) fn advertised(&self) -> (String, Vec<u32>) {
        let addresses = self.sockets.iter().filter_map(|it| it.local_addr().ok());
        let ports = addresses.map(|address| u32::from(address.port()));
        (self.host.clone(), ports.collect())
    }

    /// Answers requests until `stopping` is cancelled.
    pub(crate) async fn serve(self, stopping: CancellationToken) {
        let quota = Quota::per_second(ANSWERS_PER_SECOND);
        let rates = Arc::new(RateLimiter::keyed(quota));
        let [one, other] = &self.sockets;
        tokio::select! {
            () = stopping.cancelled() => {}
            () = serve(one, other, &rates) => {}
            () = serve(other, one, &rates) => {}
            () = forget_inactive(&rates) => {}
        }
    }
}

/// Binds a port. The unspecified IPv6 address also receives IPv4 datagrams. On a host without IPv6,
/// the unspecified IPv4 address is used instead.
async fn bind(at: SocketAddr) -> Result<UdpSocket, (SocketAddr, io::Error)> {
    let bound = UdpSocket::bind(at).await;
    let bound = match bound {
        Err(error)
            if at.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != io::ErrorKind::AddrInUse =>
        {
            UdpSocket::bind((Ipv4Addr::UNSPECIFIED, at.port())).await
        }
        bound => bound,
    };
    bound.map_err(|error| (at, error))
}

type Rates = DefaultKeyedRateLimiter<IpAddr>;

async fn serve(socket: &UdpSocket, other: &UdpSocket, rates: &Rates) {
    // One byte more than allowed, so that datagrams that are too long can be recognized.
    let mut buffer = [0; MAX_BYTES + 1];
    loop {
        // The error is an ICMP message about an earlier answer. The socket still works.
        let Ok((length, from)) = socket.recv_from(&mut buffer).await else {
            tokio::task::yield_now().await;
            continue;
        };
        if !admits(rates, from.ip()) {
            continue;
        }
        if let Some(response) = answer(&buffer[..length], from) {
            let sender = if is_for_other_port(&buffer[..length]) { other } else { socket };
            // If the answer cannot be sent at once, it is lost like any other datagram.
            drop(sender.try_send_to(&response, from));
        }
    }
}

fn admits(rates: &Rates, from: IpAddr) -> bool {
    rates.len() < MAX_ADDRESSES && rates.check_key(&network_of(from)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_its_own_rate_limit() {
        let rates = RateLimiter::keyed(Quota::per_second(ANSWERS_PER_SECOND));
        let many = 2 * ANSWERS_PER_SECOND.get();
        let admitted = |text: &str| {
            let address = text.parse().unwrap();
            (0..many).filter(|_| admits(&rates, address)).count()
        };
        let least = usize::try_from(ANSWERS_PER_SECOND.get()).unwrap();
        let flood = admitted("192.0.2.1");
        assert!((least..least + 50).contains(&flood), "{flood}");
        assert!(admitted("192.0.2.2") >= least);
        assert!(admitted("2001:db8::1") >= least);
        assert!(admitted("2001:db8::ffff:2") < 50, "the same network");
    }

    #[tokio::test]
    async fn both_ports_answer_until_the_service_stops() {
        let config = StunConfig {
            listen: "[::]:0".parse().unwrap(),
            second_port: 0,
            host: "stun.example".to_owned(),
        };
        let ports = StunPorts::bind(&config).await.unwrap();
        let (host, advertised) = ports.advertised();
        assert_eq!((host.as_str(), advertised.len()), ("stun.example", 2));
        let stopping = CancellationToken::new();
        let serving = tokio::spawn(ports.serve(stopping.clone()));
        let ways = advertised.iter().flat_map(|port| [("127.0.0.1", port), ("::1", port)]);
        for (host, port) in ways {
            let asking = UdpSocket::bind((host, 0)).await.unwrap();
            let own = asking.local_addr().unwrap();
            let request =
                [0, 1, 0, 0, 0x21, 0x12, 0xa4, 0x42, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12];
            let port = u16::try_from(*port).unwrap();
            asking.send_to(&request, (host, port)).await.unwrap();
            let mut response = [0; 64];
            let received = asking.recv_from(&mut response);
            let (length, from) =
                tokio::time::timeout(core::time::Duration::from_secs(10), received)
                    .await
                    .unwrap()
                    .unwrap();
            assert_eq!(from.port(), port);
            assert_eq!(Some(response[..length].to_vec()), answer(&request, own));
        }
        stopping.cancel();
        serving.await.unwrap();
    }
}
