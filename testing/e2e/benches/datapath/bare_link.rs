//! A link of the bare `webrtc` crate. Apart from other buffer sizes, faster ICE checks and no mDNS,
//! it uses the crate's defaults.
//!
//! Each end writes its description and its only candidate to a byte stream, and closes that.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::BytesMut;
use futures::future::{BoxFuture, LocalBoxFuture};
use rtc::ice::mdns::MulticastDnsMode;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use webrtc::data_channel::{DataChannel, DataChannelEvent, RTCDataChannelInit};
use webrtc::peer_connection::{
    PeerConnection, PeerConnectionBuilder, PeerConnectionEventHandler, RTCPeerConnectionIceEvent,
    RTCSessionDescription, SettingEngineBuilder,
};
use webrtc::runtime::{
    AsyncInterval, AsyncTcpListener, AsyncTcpStream, AsyncUdpSocket, JoinHandle, Runtime,
    TokioRuntime, UdpSockRef, UdpSocketState,
};

use crate::connect::OPENING;

pub(crate) struct BareLink {
    pub(crate) channel: Arc<dyn DataChannel>,
    connection: Box<dyn PeerConnection>,
    candidates: mpsc::Receiver<RTCPeerConnectionIceEvent>,
}

struct Handler(mpsc::Sender<RTCPeerConnectionIceEvent>);

#[async_trait::async_trait]
impl PeerConnectionEventHandler for Handler {
    async fn on_ice_candidate(&self, event: RTCPeerConnectionIceEvent) {
        drop(self.0.try_send(event));
    }
}

impl BareLink {
    pub(crate) async fn offer(mut signals: impl AsyncRead + AsyncWrite + Unpin) -> Result<Self> {
        let mut link = Self::new().await?;
        link.write(link.connection.create_offer(None).await?, &mut signals).await?;
        link.read(signals).await?;
        link.opened().await
    }

    pub(crate) async fn accept(mut signals: impl AsyncRead + AsyncWrite + Unpin) -> Result<Self> {
        let mut link = Self::new().await?;
        link.read(&mut signals).await?;
        link.write(link.connection.create_answer(None).await?, signals).await?;
        link.opened().await
    }

    /// Returns the next message, or `None` if the link has closed.
    pub(crate) async fn receive(&self) -> Option<BytesMut> {
        loop {
            if let DataChannelEvent::OnMessage(message) = self.channel.poll().await? {
                return Some(message.data);
            }
        }
    }

    async fn new() -> Result<Self> {
        let engine = SettingEngineBuilder::new()
            .with_multicast_dns_mode(MulticastDnsMode::Disabled)
            .with_ice_connection_attempts(Some(Duration::from_millis(20)), Some(500))
            .with_sctp_max_receive_buffer_size(256 * 1024)
            .build();
        let (found, candidates) = mpsc::channel(1);
        let builder = PeerConnectionBuilder::new()
            .with_setting_engine(engine)
            .with_runtime(Arc::new(BareRuntime))
            .with_handler(Arc::new(Handler(found)))
            .with_udp_addrs(vec!["127.0.0.1:0"])
            .with_data_channel_send_buffer_limit(192 * 1024);
        let connection = Box::new(Box::pin(builder.build()).await?);
        let init = RTCDataChannelInit { ordered: true, negotiated: Some(0), ..Default::default() };
        let channel = connection.create_data_channel("data", Some(init)).await?;
        Ok(Self { channel, connection, candidates })
    }

    async fn write(
        &mut self,
        description: RTCSessionDescription,
        mut signals: impl AsyncWrite + Unpin,
    ) -> Result<()> {
        self.connection.set_local_description(description.clone()).await?;
        let candidate = self.candidates.recv().await.context("no candidate")?.candidate;
        signals.write_all(&serde_json::to_vec(&(description, candidate.to_json()?))?).await?;
        Ok(signals.shutdown().await?)
    }

    async fn read(&self, mut signals: impl AsyncRead + Unpin) -> Result<()> {
        let mut json = Vec::new();
        signals.read_to_end(&mut json).await?;
        let (description, candidate) = serde_json::from_slice(&json)?;
        self.connection.set_remote_description(description).await?;
        Ok(self.connection.add_ice_candidate(candidate).await?)
    }

    async fn opened(self) -> Result<Self> {
        let event = tokio::time::timeout(OPENING, self.channel.poll()).await;
        ensure!(matches!(event, Ok(Some(DataChannelEvent::OnOpen))), "a bare link did not open");
        Ok(self)
    }
}

/// Tokio with a larger receive buffer for sockets.
#[derive(Debug)]
struct BareRuntime;

impl Runtime for BareRuntime {
    fn spawn(&self, future: BoxFuture<'static, ()>) -> Box<dyn JoinHandle> {
        TokioRuntime.spawn(future)
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let state = UdpSocketState::new(UdpSockRef::from(&socket))?;
        state.set_recv_buffer_size(UdpSockRef::from(&socket), 1024 * 1024)?;
        TokioRuntime.wrap_udp_socket(socket)
    }

    fn wrap_tcp_listener(
        &self,
        listener: std::net::TcpListener,
    ) -> io::Result<Arc<dyn AsyncTcpListener>> {
        TokioRuntime.wrap_tcp_listener(listener)
    }

    fn connect_tcp<'a>(
        &'a self,
        remote: SocketAddr,
    ) -> BoxFuture<'a, io::Result<Arc<dyn AsyncTcpStream>>> {
        TokioRuntime.connect_tcp(remote)
    }

    fn resolve_host<'a>(&'a self, host: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        TokioRuntime.resolve_host(host)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        TokioRuntime.sleep(duration)
    }

    fn interval(&self, period: Duration) -> Box<dyn AsyncInterval> {
        TokioRuntime.interval(period)
    }

    fn block_on(&self, future: LocalBoxFuture<'_, ()>) {
        TokioRuntime.block_on(future);
    }
}
