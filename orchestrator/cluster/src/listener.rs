//! Accepts connections: TLS, deadlines, and a limit for untrusted connections.
//!
//! A connection is untrusted until a valid token has been presented on it. Until then, it is closed
//! after a long silence, and each network may only have a limited number of such connections. So
//! clients that only open connections cannot exhaust the node.

mod untrusted_connections;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use crate::groups::RaftNodeId;
use futures::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use tonic::transport::server::Connected;

pub use self::untrusted_connections::UntrustedConnections;
use self::untrusted_connections::{Permit, TrustState};
use crate::tls::{Certificates, NodeName};

/// The time limit for the TLS handshake, and then for the first bytes.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an untrusted connection may be silent.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a failed accept, for example when there are no free file descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// A bound TCP listener.
pub struct Listener(TcpListener);

impl Listener {
    /// Binds an address.
    ///
    /// # Errors
    ///
    /// When the address is in use, or does not belong to this machine.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        TcpListener::from_std(listener).map(Self)
    }

    /// Returns the local address.
    ///
    /// # Errors
    ///
    /// When the operating system does not report it.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// Accepts connections until the stream is dropped, which frees the address.
    pub fn connections(
        self,
        certificates: Option<Certificates>,
        untrusted: UntrustedConnections,
    ) -> impl Stream<Item = io::Result<Connection>> + Send {
        let accepting =
            Accepting { listener: self.0, certificates, untrusted, opening: JoinSet::new() };
        futures::stream::unfold(accepting, |mut accepting| async move {
            Some((Ok(accepting.next().await), accepting))
        })
    }
}

struct Accepting {
    listener: TcpListener,
    certificates: Option<Certificates>,
    untrusted: UntrustedConnections,
    opening: JoinSet<Option<Connection>>,
}

impl Accepting {
    async fn next(&mut self) -> Connection {
        loop {
            tokio::select! {
                accepted = self.listener.accept() => match accepted {
                    Ok((stream, from)) => self.open(stream, from.ip()),
                    Err(error) => {
                        tracing::warn!(%error, "a connection cannot be accepted");
                        sleep(PAUSE).await;
                    }
                },
                Some(opened) = self.opening.join_next() => {
                    if let Ok(Some(connection)) = opened {
                        return connection;
                    }
                }
            }
        }
    }

    fn open(&mut self, stream: TcpStream, from: IpAddr) {
        let Some(permit) = self.untrusted.admit(from) else { return };
        let certificates = self.certificates.clone();
        self.opening.spawn(async move {
            let opened =
                timeout(HANDSHAKE_TIMEOUT, Connection::open(stream, from, permit, certificates))
                    .await;
            match opened {
                Ok(Ok(connection)) => Some(connection),
                Ok(Err(error)) => {
                    tracing::debug!(%from, %error, "a TLS handshake failed");
                    None
                }
                Err(_elapsed) => None,
            }
        });
    }
}

/// An accepted connection.
pub struct Connection {
    stream: Either<TcpStream, Box<TlsStream<TcpStream>>>,
    info: ConnectionInfo,
    /// The node that opened the connection. When it is removed from the cluster, the connection
    /// ends.
    member: Option<(RaftNodeId, Certificates)>,
    /// Closes a silent connection while it is untrusted.
    idle_timer: Pin<Box<Sleep>>,
}

/// What is known about a connection. Each of its calls carries this.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    address: IpAddr,
    node: Option<NodeName>,
    trust_state: Arc<TrustState>,
}

impl ConnectionInfo {
    /// Returns the remote address.
    #[must_use]
    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// Returns the node that the client's certificate names.
    #[must_use]
    pub fn node(&self) -> Option<&NodeName> {
        self.node.as_ref()
    }

    /// Marks the connection as trusted after a valid token, so that the limits no longer apply to it.
    pub fn trust(&self) {
        self.trust_state.trust();
    }

    /// Creates the info of a connection from this address, for tests.
    #[must_use]
    pub fn from_address(address: IpAddr) -> Self {
        Self { address, node: None, trust_state: Arc::new(TrustState::new(None)) }
    }
}

impl Connection {
    async fn open(
        stream: TcpStream,
        address: IpAddr,
        permit: Permit,
        certificates: Option<Certificates>,
    ) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        let (stream, node) = match &certificates {
            None => (Either::Left(stream), None),
            Some(certificates) => {
                let stream = TlsAcceptor::from(certificates.now().server()).accept(stream).await?;
                let shown = stream.get_ref().1.peer_certificates();
                let node = shown.and_then(<[_]>::first).and_then(|it| NodeName::of(it.as_ref()));
                (Either::Right(Box::new(stream)), node)
            }
        };
        let member = node.as_ref().map(|name| name.node).zip(certificates);
        Ok(Self {
            stream,
            // A node that was removed may still connect to ask whether it was.
            member: member.filter(|(node, certificates)| !certificates.is_removed(*node)),
            info: ConnectionInfo {
                address,
                node,
                trust_state: Arc::new(TrustState::new(Some(permit))),
            },
            idle_timer: Box::pin(sleep(HANDSHAKE_TIMEOUT)),
        })
    }

    fn reset_idle_timer(&mut self) {
        if !self.info.trust_state.is_trusted() {
            self.idle_timer.as_mut().reset(Instant::now() + SILENCE_TIMEOUT);
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let read = Pin::new(&mut this.stream).poll_read(cx, buf);
        if let Some((node, certificates)) = &this.member
            && certificates.is_removed(*node)
        {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        if read.is_ready() {
            this.reset_idle_timer();
            return read;
        }
        if this.info.trust_state.is_trusted() {
            return Poll::Pending;
        }
        ready!(this.idle_timer.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(cx, buf);
        if written.is_ready() {
            this.reset_idle_timer();
        }
        written
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(cx, bufs);
        if written.is_ready() {
            this.reset_idle_timer();
        }
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
