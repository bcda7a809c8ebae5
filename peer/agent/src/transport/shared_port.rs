//! One UDP and one TCP port for all links, so that a router or a firewall has to open only these.
//!
//! A sender's first packet is an ICE check, whose user name tells which link it means.
//!
//! Invariant: a sender that does not know such a name gets no answer, and no lasting state.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use rtc::peer_connection::transport::RTCIceCandidateInit;
use rtc_stun::attributes::ATTR_USERNAME;
use rtc_stun::message::Message;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::TcpListenerStream;

use super::sockets::SOCKET_BUFFER;
use super::tunnels::{self, Entrance, Exit, MAX_PACKET, Tunnels};
use crate::lock;

/// How many TCP connections are served at once, and how long one may take to send its first check.
const MAX_CONNECTIONS: usize = 256;
const FIRST_CHECK: Duration = Duration::from_secs(2);

/// Where others reach the shared port.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PublicAddresses {
    pub(crate) udp: Option<SocketAddr>,
    pub(crate) tcp: Option<SocketAddr>,
}

#[derive(Debug, Default)]
pub(crate) struct SharedPort {
    pub(crate) public: watch::Sender<PublicAddresses>,
    /// By this side's ICE user name fragment.
    links: Mutex<HashMap<String, Weak<Tunnels>>>,
}

impl SharedPort {
    /// Lets the link with this offer or answer use the port. Returns its further candidates.
    pub(super) fn admit(&self, sdp: &str, tunnels: &Arc<Tunnels>) -> Vec<RTCIceCandidateInit> {
        let name = sdp.lines().find_map(|it| it.strip_prefix("a=ice-ufrag:"));
        let mut links = lock(&self.links);
        links.retain(|_, link| link.strong_count() > 0);
        links.extend(name.map(|it| (it.to_owned(), Arc::downgrade(tunnels))));
        let PublicAddresses { udp, tcp } = *self.public.borrow();
        udp.map(|it| candidate(it, false))
            .into_iter()
            .chain(tcp.map(|it| candidate(it, true)))
            .collect()
    }

    /// Passes packets to the links. Never returns.
    pub(crate) async fn serve(&self, udp: UdpSocket, tcp: TcpListener) {
        // `sockets::prepare` would also make the kernel join packets, which `serve_udp` would cut off.
        let socket = socket2::SockRef::from(&udp);
        drop((
            socket.set_recv_buffer_size(SOCKET_BUFFER),
            socket.set_send_buffer_size(SOCKET_BUFFER),
        ));
        let connections = TcpListenerStream::new(tcp);
        let accept = connections.for_each_concurrent(MAX_CONNECTIONS, |it| self.accept(it)).boxed();
        tokio::join!(self.serve_udp(Arc::new(udp)), accept);
    }

    async fn serve_udp(&self, socket: Arc<UdpSocket>) {
        let (mut senders, mut buffer) = (HashMap::<_, Entrance>::new(), vec![0; MAX_PACKET]);
        loop {
            // An error is an ICMP message about an earlier packet.
            let Ok((length, from)) = socket.recv_from(&mut buffer).await else { continue };
            let packet = &buffer[..length];
            if senders.get(&from).is_none_or(|it| it.inbox.is_closed())
                && let Some(link) = self.link_of(packet)
            {
                senders.retain(|_, it| !it.inbox.is_closed());
                senders.extend(link.add(Exit::Udp(Arc::clone(&socket), from)).map(|it| (from, it)));
            }
            if let Some(Entrance { alias, inbox }) = senders.get(&from) {
                drop(inbox.try_send((*alias, packet.into())));
            }
        }
    }

    async fn accept(&self, stream: std::io::Result<TcpStream>) {
        match stream {
            Ok(stream) => drop(self.serve_tcp(stream).await),
            // The process may be out of file descriptors.
            Err(_) => sleep(FIRST_CHECK).await,
        }
    }

    async fn serve_tcp(&self, stream: TcpStream) -> Option<()> {
        let mut packets = tunnels::packets(stream);
        let check = timeout(FIRST_CHECK, packets.next()).await.ok()??.ok()?;
        let (_, carry) = self.link_of(&check)?.add_tcp(packets, Some(check))?;
        carry.await;
        Some(())
    }

    fn link_of(&self, check: &[u8]) -> Option<Arc<Tunnels>> {
        let mut message = Message::new();
        message.unmarshal_binary(check).ok()?;
        let names = String::from_utf8(message.get(ATTR_USERNAME).ok()?).ok()?;
        lock(&self.links).get(names.split_once(':')?.0)?.upgrade()
    }
}

/// Returns a candidate that ranks below those of a link's own sockets, and TCP below UDP.
pub(super) fn candidate(address: SocketAddr, is_tcp: bool) -> RTCIceCandidateInit {
    let (ip, port) = (address.ip(), address.port());
    let candidate = match is_tcp {
        true => format!("candidate:2 1 tcp 16777215 {ip} {port} typ host tcptype passive"),
        false => format!("candidate:1 1 udp 1677721599 {ip} {port} typ host"),
    };
    RTCIceCandidateInit { candidate, sdp_mline_index: Some(0), ..RTCIceCandidateInit::default() }
}
