//! Finds the addresses under which a connection's sockets appear outside their NAT, with STUN (RFC 8489).

use std::net::SocketAddr;
use std::time::Instant;

use rtc::peer_connection::transport::RTCIceCandidateInit;
use rtc_stun::message::{BINDING_REQUEST, BINDING_SUCCESS, Getter as _, Message, TransactionId};
use rtc_stun::xoraddr::XorMappedAddress;
use tokio::net::lookup_host;

use crate::nat::ANSWER_TIMEOUTS;

/// The port of a STUN server whose URI names none (RFC 7064).
const DEFAULT_PORT: u16 = 3478;
/// The priorities of candidates for component 1, by their type (RFC 8445, section 5.1.2.1).
const HOST_PRIORITY: u32 = 126 << 24 | 0xff_ffff;
const REFLEXIVE_PRIORITY: u32 = 100 << 24 | 0xff_ffff;

/// The open requests of one connection.
#[derive(Debug, Default)]
pub(super) struct Gatherer {
    requests: Vec<Request>,
    /// How many servers have no address yet.
    pub(super) unresolved: usize,
    is_reported: bool,
}

#[derive(Debug)]
struct Request {
    socket: SocketAddr,
    server: SocketAddr,
    id: TransactionId,
    /// How often it was sent, and when it is sent again or given up.
    sent: usize,
    due_at: Instant,
}

/// Returns the addresses of a server, given as `stun:host[:port]`.
pub(super) async fn resolve(uri: String) -> Vec<SocketAddr> {
    let server = uri.trim_start_matches("stun:");
    let has_port = server.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let server = if has_port { server.to_owned() } else { format!("{server}:{DEFAULT_PORT}") };
    lookup_host(server).await.map(Iterator::collect).unwrap_or_default()
}

/// Returns the candidate for a socket's own address.
pub(super) fn host(socket: SocketAddr) -> RTCIceCandidateInit {
    candidate(HOST_PRIORITY, socket, "host")
}

fn candidate(priority: u32, address: SocketAddr, kind: &str) -> RTCIceCandidateInit {
    // ICE freezes candidates of the same foundation together, which the crate does not implement.
    let (ip, port) = (address.ip(), address.port());
    let candidate = format!("candidate:{port} 1 udp {priority} {ip} {port} typ {kind}");
    RTCIceCandidateInit { candidate, ..RTCIceCandidateInit::default() }
}

impl Gatherer {
    /// Lets each socket ask the first of a server's addresses that it can reach.
    pub(super) fn ask(
        &mut self,
        addresses: &[SocketAddr],
        sockets: impl Iterator<Item = SocketAddr>,
        now: Instant,
    ) {
        self.unresolved -= 1;
        self.requests.extend(sockets.filter_map(|socket| {
            let server = *addresses.iter().find(|server| server.is_ipv4() == socket.is_ipv4())?;
            Some(Request { socket, server, id: TransactionId::new(), sent: 0, due_at: now })
        }));
    }

    /// Returns a request that is due, with its socket and its server.
    pub(super) fn poll_packet(
        &mut self,
        now: Instant,
    ) -> Option<(Vec<u8>, SocketAddr, SocketAddr)> {
        self.requests
            .retain(|request| now < request.due_at || request.sent < ANSWER_TIMEOUTS.len());
        let request = self.requests.iter_mut().find(|request| request.due_at <= now)?;
        request.due_at = now + ANSWER_TIMEOUTS[request.sent];
        request.sent += 1;
        let mut message =
            Message { typ: BINDING_REQUEST, transaction_id: request.id, ..Message::new() };
        message.write_header();
        Some((message.raw, request.socket, request.server))
    }

    /// Returns the candidate that a packet reports, if it answers a request.
    pub(super) fn answered(
        &mut self,
        packet: &[u8],
        from: SocketAddr,
    ) -> Option<RTCIceCandidateInit> {
        self.requests.iter().find(|request| request.server == from)?;
        let (mut message, mut mapped) = (Message::new(), XorMappedAddress::default());
        message.unmarshal_binary(packet).ok().filter(|()| message.typ == BINDING_SUCCESS)?;
        mapped.get_from(&message).ok()?;
        let is_answered =
            |request: &Request| request.server == from && request.id == message.transaction_id;
        let socket = self.requests.swap_remove(self.requests.iter().position(is_answered)?).socket;
        let kind = format!("srflx raddr {} rport {}", socket.ip(), socket.port());
        Some(candidate(REFLEXIVE_PRIORITY, SocketAddr::new(mapped.ip, mapped.port), &kind))
    }

    pub(super) fn due_at(&self) -> Option<Instant> {
        self.requests.iter().map(|request| request.due_at).min()
    }

    /// Returns `true` once, when no further candidate will come.
    pub(super) fn take_end(&mut self) -> bool {
        self.unresolved == 0
            && self.requests.is_empty()
            && !std::mem::replace(&mut self.is_reported, true)
    }
}
