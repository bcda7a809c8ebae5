//! What the native peer's shell tells the node.

use std::time::Duration;

use espalier_orchestrator_core::PeerReport;
use espalier_peer_core::PeerId;

use crate::network::Network;

/// The node pings after ten seconds of silence, and waits ten more for the answer.
pub(crate) const SESSION_TIMEOUT: Duration = Duration::from_secs(20);

impl Network {
    /// Returns a peer's periodic report.
    pub(crate) fn report_of(&self, peer: PeerId) -> PeerReport {
        let node = self.node(peer);
        let snapshot = node.engine.snapshot(self.now);
        let (backlogged_ms, backlogged_bytes) = node.backlog.totals();
        let device = self.devices.get(&peer);
        let proxy = device.and_then(|device| device.proxy.as_ref());
        let own = proxy.map(|proxy| proxy.statistics(self.now)).unwrap_or_default();
        let reused = device.map_or(0, |device| device.reused_bytes);
        let millis = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        PeerReport {
            bytes_from_cdn: snapshot.counters.bytes_from_cdn.saturating_sub(reused)
                + own.plain_bytes,
            bytes_from_peers: snapshot.counters.bytes_from_peers,
            bytes_pulled: snapshot.counters.bytes_from_standby,
            bytes_to_peers: snapshot.counters.bytes_to_peers,
            buffer_ms: millis(snapshot.playout.buffer),
            stall_ms: millis(snapshot.playout.stalled),
            upload_bps: snapshot.upload_bps,
            cdn_ignores_ranges: snapshot.cdn_ignores_ranges,
            pulls: true,
            is_shifted: snapshot.is_shifted,
            span: snapshot.span,
            cdn_bps: snapshot.cdn_bps,
            backlogged_ms,
            backlogged_bytes,
            marked_per_viewer: own.is_marked,
            cannot_sample: own.cannot_sample,
            equal_segments: own.equal_segments,
            ..PeerReport::default()
        }
    }
}
