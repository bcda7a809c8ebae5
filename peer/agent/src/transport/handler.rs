//! Passes the crate's callbacks to the connection's task. They run inside the crate's driver, which
//! also drives the protocols' timers, so they must never wait.

use std::sync::Arc;

use async_trait::async_trait;
use tokio::sync::mpsc;
use webrtc::peer_connection::{
    PeerConnectionEventHandler, RTCIceConnectionState, RTCIceGatheringState,
    RTCPeerConnectionIceEvent, RTCPeerConnectionState,
};

use super::CloseReason;
use super::connection::failed;
use super::runtime::LinkRuntime;

/// A local candidate as JSON, which is empty after the last one, or why the connection has ended.
pub(super) type Report = Result<String, CloseReason>;

/// More reports than the addresses and STUN servers of any machine cause.
const CAPACITY: usize = 128;

/// Receives the crate's callbacks and sends them as reports.
#[derive(Debug)]
pub(super) struct Handler {
    reports: mpsc::Sender<Report>,
    runtime: Arc<LinkRuntime>,
}

impl Handler {
    pub(super) fn new(runtime: Arc<LinkRuntime>) -> (Self, mpsc::Receiver<Report>) {
        let (reports, receiver) = mpsc::channel(CAPACITY);
        (Self { reports, runtime }, receiver)
    }

    fn report(&self, report: Report) {
        if let Err(error) = self.reports.try_send(report) {
            tracing::debug!(%error, "a report of the peer connection is dropped");
        }
    }
}

#[async_trait]
impl PeerConnectionEventHandler for Handler {
    async fn on_ice_candidate(&self, event: RTCPeerConnectionIceEvent) {
        match event.candidate.to_json().map(|init| serde_json::to_string(&init)) {
            Ok(Ok(json)) => self.report(Ok(json)),
            error => tracing::warn!(?error, "a local candidate cannot be encoded"),
        }
    }

    async fn on_ice_gathering_state_change(&self, state: RTCIceGatheringState) {
        if state == RTCIceGatheringState::Complete {
            self.report(Ok(String::new()));
        }
    }

    /// ICE has selected a path, so the first DTLS flight is ready. Without a nudge it would wait.
    async fn on_ice_connection_state_change(&self, _state: RTCIceConnectionState) {
        self.runtime.nudge();
    }

    /// DTLS is done, so SCTP's INIT is ready. Without a nudge it would wait.
    async fn on_connection_state_change(&self, state: RTCPeerConnectionState) {
        self.runtime.nudge();
        if matches!(state, RTCPeerConnectionState::Failed | RTCPeerConnectionState::Closed) {
            self.report(Err(failed(format!("the connection is {state}"))));
        }
    }
}
