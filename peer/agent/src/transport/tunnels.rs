//! Further paths for a link's packets: through this peer's [shared port](super::shared_port), or over TCP.
//!
//! Each such path appears to the connection as a UDP sender with an alias address, which ICE checks like any
//! other candidate.
//!
//! Invariant: no packet to an alias reaches the network under that address.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use crate::lock;

/// A reserved address (RFC 1112, section 4). The port is the number of the tunnel.
const ALIAS: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 1);
const MAX_TUNNELS: u16 = 8;
/// How many packets may wait in each direction. It is more than a receive window holds.
const QUEUED: usize = 512;
/// The largest packet, in bytes.
pub(super) const MAX_PACKET: usize = 1_500;

/// A TCP connection whose packets are framed as in RFC 4571.
pub(super) type Packets = Framed<TcpStream, LengthDelimitedCodec>;
pub(super) type Inbox = mpsc::Receiver<(SocketAddr, BytesMut)>;

/// Where a tunnel's outgoing packets go.
#[derive(Debug)]
pub(super) enum Exit {
    Udp(Arc<UdpSocket>, SocketAddr),
    Tcp(mpsc::Sender<Bytes>),
}

/// Where its incoming packets go.
pub(super) struct Entrance {
    pub(super) alias: SocketAddr,
    pub(super) inbox: mpsc::Sender<(SocketAddr, BytesMut)>,
}

/// The tunnels of one link.
#[derive(Debug)]
pub(super) struct Tunnels {
    exits: Mutex<Vec<Exit>>,
    inbox: mpsc::Sender<(SocketAddr, BytesMut)>,
}

impl Tunnels {
    /// Also returns where their packets arrive.
    pub(super) fn new() -> (Arc<Self>, Inbox) {
        let (inbox, receiver) = mpsc::channel(QUEUED);
        (Arc::new(Self { exits: Mutex::default(), inbox }), receiver)
    }

    /// Adds a tunnel, unless the link has too many.
    pub(super) fn add(&self, exit: Exit) -> Option<Entrance> {
        let mut exits = lock(&self.exits);
        let number = u16::try_from(exits.len() + 1).ok().filter(|it| *it <= MAX_TUNNELS)?;
        exits.push(exit);
        Some(Entrance { alias: (ALIAS, number).into(), inbox: self.inbox.clone() })
    }

    /// Adds a tunnel over TCP, whose `first` packet may have been read already. Returns its alias, and
    /// the work that carries its packets until the connection or the link ends.
    pub(super) fn add_tcp(
        &self,
        connection: Packets,
        first: Option<BytesMut>,
    ) -> Option<(SocketAddr, BoxFuture<'static, ()>)> {
        let (exit, outgoing) = mpsc::channel(QUEUED);
        let Entrance { alias, inbox } = self.add(Exit::Tcp(exit))?;
        let (sink, incoming) = connection.split();
        let mut incoming = futures::stream::iter(first.map(Ok)).chain(incoming);
        let carry = async move {
            let receive = async {
                while let Some(Ok(packet)) = incoming.next().await {
                    drop(inbox.send((alias, packet)).await);
                }
            };
            tokio::select! {
                biased;
                _ = ReceiverStream::new(outgoing).map(Ok).forward(sink) => {}
                () = receive => {}
                () = inbox.closed() => {}
            }
        };
        Some((alias, Box::pin(carry)))
    }

    /// Sends a packet, or drops it as a full network would.
    pub(super) fn send(&self, packet: &[u8], alias: SocketAddr) {
        match lock(&self.exits).get(usize::from(alias.port()).wrapping_sub(1)) {
            Some(Exit::Udp(socket, to)) => drop(socket.try_send_to(packet, *to)),
            Some(Exit::Tcp(queue)) => drop(queue.try_send(Bytes::copy_from_slice(packet))),
            None => {}
        }
    }
}

pub(super) fn is_alias(address: SocketAddr) -> bool {
    address.ip() == ALIAS
}

pub(super) fn packets(stream: TcpStream) -> Packets {
    drop(stream.set_nodelay(true));
    let mut codec = LengthDelimitedCodec::builder();
    codec.length_field_type::<u16>().max_frame_length(MAX_PACKET).new_framed(stream)
}
