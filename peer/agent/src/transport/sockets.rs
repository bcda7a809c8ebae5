//! The UDP sockets of one connection. They read and write many packets with one system call.
//!
//! A home line delivers packets one by one, and waking up for each costs more than handling it. So a socket can
//! be *parked*: the runtime no longer watches it, and its packets gather until the connection reads them.
//!
//! The crate's SCTP is not paced, so it sends in bursts. With the system's default buffer of about 208 KiB a
//! receiving socket overflows, and each loss costs a retransmission timeout of one second.

use std::cell::RefCell;
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use quinn_udp::{RecvMeta, Transmit, UdpSockRef, UdpSocketState};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// The size of a socket's kernel buffers in each direction, in bytes.
pub(super) const SOCKET_BUFFER: usize = 1024 * 1024;
/// How many datagrams one call reads. The kernel may have joined packets into one of up to this size.
const BATCH: usize = 16;
const LONGEST_DATAGRAM: usize = 64 * 1024;
/// How many datagrams a connection reads before it acknowledges them.
const MAX_DATAGRAMS: usize = 64;
/// The kernel stamps packets with the wall clock, which may jump. A longer wait counts as this one.
pub(super) const LONGEST_WAIT: Duration = Duration::from_millis(20);
/// One call sends at most so many bytes, which must fit into an IP packet.
const LONGEST_RUN: usize = 60_000;

thread_local! {
    /// All connections on a thread read into this. Only the pages that packets reach use memory.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; BATCH * LONGEST_DATAGRAM]);
}

#[derive(Debug)]
pub(super) struct Socket {
    pub(super) address: SocketAddr,
    mode: Mode,
    state: UdpSocketState,
}

#[derive(Debug)]
enum Mode {
    Watched(UdpSocket),
    Parked(std::net::UdpSocket),
    /// The runtime has failed to take the socket or to give it back.
    Lost,
}

/// Packets for one destination that the kernel can cut from one buffer: all but the last are equally long.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) from: SocketAddr,
    to: SocketAddr,
    bytes: Vec<u8>,
    packet_length: usize,
}

/// Enlarges a socket's buffers. Returns its state, and how much the kernel grants for receiving
/// (net.core.rmem_max).
pub(super) fn prepare(socket: &std::net::UdpSocket) -> io::Result<(UdpSocketState, usize)> {
    let state = UdpSocketState::new(UdpSockRef::from(socket))?;
    state.set_recv_buffer_size(UdpSockRef::from(socket), SOCKET_BUFFER)?;
    state.set_send_buffer_size(UdpSockRef::from(socket), SOCKET_BUFFER)?;
    let granted = state.recv_buffer_size(UdpSockRef::from(socket))?;
    Ok((state, granted))
}

impl Socket {
    pub(super) fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = std::net::UdpSocket::bind(address)?;
        socket.set_nonblocking(true)?;
        let (state, _) = prepare(&socket)?;
        let address = socket.local_addr()?;
        Ok(Self { address, mode: Mode::Watched(UdpSocket::from_std(socket)?), state })
    }

    pub(super) fn set_parked(&mut self, is_parked: bool) -> io::Result<()> {
        self.mode = match std::mem::replace(&mut self.mode, Mode::Lost) {
            Mode::Watched(socket) if is_parked => Mode::Parked(socket.into_std()?),
            Mode::Parked(socket) if !is_parked => Mode::Watched(UdpSocket::from_std(socket)?),
            unchanged @ (Mode::Watched(_) | Mode::Parked(_) | Mode::Lost) => unchanged,
        };
        Ok(())
    }

    pub(super) fn poll_readable(&self, context: &mut Context<'_>) -> Poll<()> {
        let Mode::Watched(socket) = &self.mode else { return Poll::Pending };
        socket.poll_recv_ready(context).map(drop)
    }

    /// Passes on the packets that have arrived, each with its sender, and how long it has waited if the system tells.
    pub(super) fn receive(&self, mut take: impl FnMut(&[u8], SocketAddr, Option<Duration>)) {
        let mut read = |socket: UdpSockRef<'_>| {
            let count = BUFFER.with_borrow_mut(|buffer| self.read(socket, buffer, &mut take))?;
            // Where a call reads many datagrams, a short batch shows that no more are waiting.
            let is_drained = count < BATCH.min(quinn_udp::BATCH_SIZE);
            if is_drained { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
        };
        for _ in 0..MAX_DATAGRAMS / BATCH.min(quinn_udp::BATCH_SIZE) {
            let result = match &self.mode {
                Mode::Watched(socket) => socket.try_io(Interest::READABLE, || read(socket.into())),
                Mode::Parked(socket) => read(socket.into()),
                Mode::Lost => return,
            };
            // Any other error is an ICMP message about an earlier packet.
            if result.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                return;
            }
        }
    }

    fn read(
        &self,
        socket: UdpSockRef<'_>,
        buffer: &mut [u8],
        take: &mut impl FnMut(&[u8], SocketAddr, Option<Duration>),
    ) -> io::Result<usize> {
        let mut pieces = buffer.chunks_mut(LONGEST_DATAGRAM);
        let mut slices: [_; BATCH] =
            std::array::from_fn(|_| IoSliceMut::new(pieces.next().unwrap_or_default()));
        let mut details = [RecvMeta::default(); BATCH];
        let count = self.state.recv(socket, &mut slices, &mut details)?;
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        for (slice, detail) in slices.iter().zip(details).take(count) {
            let waited = detail.timestamp.map(|at| now.saturating_sub(at).min(LONGEST_WAIT));
            let packets = slice[..detail.len].chunks(detail.stride.max(1));
            packets.for_each(|packet| take(packet, detail.addr, waited));
        }
        Ok(count)
    }

    /// Adds a packet to a run, if it fits.
    pub(super) fn extend(&self, run: &mut Run, packet: &[u8], to: SocketAddr) -> bool {
        let fits = (run.from, run.to) == (self.address, to)
            && run.bytes.len().is_multiple_of(run.packet_length)
            && packet.len() <= run.packet_length
            && run.bytes.len() / run.packet_length < self.state.max_gso_segments()
            && run.bytes.len() + packet.len() <= LONGEST_RUN;
        if fits {
            run.bytes.extend_from_slice(packet);
        }
        fits
    }

    pub(super) fn begin(&self, packet: &[u8], to: SocketAddr) -> Run {
        Run { from: self.address, to, bytes: packet.to_vec(), packet_length: packet.len().max(1) }
    }

    /// Sends a run once the socket has room. A refused packet is like one that the network has lost.
    pub(super) async fn send(&mut self, run: &Run) -> io::Result<()> {
        let transmit = Transmit {
            destination: run.to,
            ecn: None,
            contents: &run.bytes,
            segment_size: Some(run.packet_length).filter(|length| *length < run.bytes.len()),
            src_ip: None,
        };
        if let Mode::Parked(socket) = &self.mode {
            let sent = self.state.try_send(socket.into(), &transmit);
            if !sent.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                return Ok(());
            }
            self.set_parked(false)?;
        }
        let Mode::Watched(socket) = &self.mode else { return Ok(()) };
        let send = || self.state.try_send(socket.into(), &transmit);
        if let Err(error) = socket.async_io(Interest::WRITABLE, send).await {
            tracing::trace!(%error, to = %run.to, "packets are dropped");
        }
        Ok(())
    }
}
