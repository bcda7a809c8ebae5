//! The settings of a peer connection.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use rtc::data_channel::RTCDataChannelInit;
use rtc::ice::mdns::MulticastDnsMode;
use rtc::peer_connection::configuration::setting_engine::{SettingEngine, SettingEngineBuilder};
use rtc::peer_connection::transport::RTCDtlsRole;
use rtc::peer_connection::{RTCPeerConnection, RTCPeerConnectionBuilder};
use rtc::shared::error::Result;

use super::{TransportConfig, sockets};

/// How often ICE repeats unanswered connectivity checks and considers nominating a pair. RFC 8445,
/// section 14.2, allows one check in 50 ms, but the crate checks all pairs at once, and a link
/// behind NATs has at least four. `connection` makes the later checks rarer.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long a connected path may be silent before the crate considers it disconnected, and then failed. The
/// engine's pings find the failure of a link that is in use sooner.
const ICE_TIMEOUTS: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(5));

/// The shortest time between consent checks on a connected path. A quiet link sends one every five seconds, as
/// RFC 7675 recommends.
const ICE_KEEPALIVE: Duration = Duration::from_millis(4_900);

/// The smallest receive window that has room for the largest message, and the preferred one, in bytes.
const WINDOWS: (u32, u32) = (96 * 1024, 256 * 1024);

/// How much another peer may have in flight towards this one. The socket buffers must hold it if it arrives
/// in one burst. The kernel counts about 2.3 KiB for each packet, which carries about half of that.
static RECEIVE_WINDOW: LazyLock<u32> = LazyLock::new(|| {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0));
    let granted = socket
        .and_then(|socket| sockets::prepare(&socket))
        .map_or(usize::MAX, |(_, granted)| granted);
    let window = u32::try_from(granted / 5 * 2).unwrap_or(u32::MAX).clamp(WINDOWS.0, WINDOWS.1);
    if window < WINDOWS.1 {
        tracing::info!(granted, window, "small socket buffers (net.core.rmem_max) limit links");
    }
    window
});

/// Creates a peer connection that has no session description yet.
pub(super) fn build(config: &TransportConfig, now: Instant) -> Result<RTCPeerConnection> {
    RTCPeerConnectionBuilder::new().with_setting_engine(engine(config)).build(now)
}

fn engine(config: &TransportConfig) -> SettingEngine {
    // A candidate pair must stay valid until the other peer has the answer, however long signalling
    // takes. So the number of checks fills the time that a link may take to open.
    let checks = config.open_timeout.as_millis() / CHECK_INTERVAL.as_millis();
    SettingEngineBuilder::new()
        .with_multicast_dns_mode(MulticastDnsMode::Disabled)
        .with_ice_connection_attempts(
            Some(CHECK_INTERVAL),
            Some(u16::try_from(checks).unwrap_or(u16::MAX)),
        )
        .with_ice_timeouts(Some(ICE_TIMEOUTS.0), Some(ICE_TIMEOUTS.1), Some(ICE_KEEPALIVE))
        // The accepting side selects a candidate pair before the offering side knows of it. As a
        // DTLS client it would send its first flight too early: the flight would be dropped and
        // repeated only after a second. So it is the DTLS server, which waits. This also makes the
        // offering side start SCTP, which `association` relies on.
        .with_answering_dtls_role(RTCDtlsRole::Server)
        .with_srflx_acceptance_min_wait(Some(Duration::ZERO))
        .with_prflx_acceptance_min_wait(Some(Duration::ZERO))
        .with_sctp_max_receive_buffer_size(*RECEIVE_WINDOW)
        .build()
}

/// Returns the settings of the channel for frames: reliable, ordered, and negotiated in advance, so
/// that it needs no handshake of its own.
pub(super) fn data_channel() -> RTCDataChannelInit {
    RTCDataChannelInit {
        ordered: true,
        max_packet_life_time: None,
        max_retransmits: None,
        protocol: String::new(),
        negotiated: Some(0),
    }
}

/// Returns the settings of the channel for pings: a lost ping is not sent again, and no ping waits
/// for another.
pub(super) fn ping_channel() -> RTCDataChannelInit {
    RTCDataChannelInit {
        ordered: false,
        max_retransmits: Some(0),
        negotiated: Some(1),
        ..data_channel()
    }
}
