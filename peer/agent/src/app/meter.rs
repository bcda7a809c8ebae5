//! Tells the nodes once a minute what an app has played, whether or not it is in a tree.
//!
//! Measurements wait until a node answers, and are never sent twice.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use espalier_proto::v1::measurement_service_client::MeasurementServiceClient;
use espalier_proto::{convert, v1};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{Consent, PlayerState, Shared};
use crate::endpoint::authorized;
use crate::endpoints::Endpoints;
use crate::{AgentConfig, nat, whole_ms as ms};

const INTERVAL: Duration = Duration::from_secs(60);
const ANSWER: Duration = Duration::from_secs(10);
/// How many measurements wait for a node.
const MAX_WAITING: usize = 60;

pub(super) struct Meter {
    shared: Arc<Shared>,
    nodes: Endpoints,
    /// What all requests have in common.
    request: v1::MeasureRequest,
    began: Instant,
    before: Option<v1::PlaybackTotals>,
    waiting: VecDeque<(v1::Measurement, Instant)>,
}

impl Meter {
    pub(super) fn new(
        shared: Arc<Shared>,
        config: &AgentConfig,
        nodes: Endpoints,
        player: String,
    ) -> Self {
        let request = v1::MeasureRequest {
            channel: config.channel.clone(),
            peer: config.peer.to_string(),
            player,
            client: v1::ClientKind::Native.into(),
            ..Default::default()
        };
        Self {
            shared,
            nodes,
            request,
            began: Instant::now(),
            before: None,
            waiting: VecDeque::new(),
        }
    }

    pub(super) async fn run(mut self, stopping: CancellationToken) {
        let mut is_last = false;
        while !is_last {
            is_last = stopping.run_until_cancelled(sleep(INTERVAL)).await.is_none();
            self.measure(is_last);
            if self.waiting.is_empty() {
                continue;
            }
            match timeout(ANSWER, self.send()).await.ok().flatten() {
                Some(answer) if !answer.recording => return,
                Some(answer) if answer.admitted => self.shared.state().retry.admitted(),
                Some(_) => {}
                None => self.nodes.advance(),
            }
        }
    }

    /// Adds a measurement, unless nothing has happened in its minute.
    fn measure(&mut self, last: bool) {
        let (counted, state) = (self.shared.statistics(), self.shared.state());
        let playback = &state.playback;
        let after = v1::PlaybackTotals {
            age_ms: ms(self.began.elapsed()),
            watched_ms: ms(playback.watched),
            first_frame_ms: playback.first_frame.map_or(0, ms),
            stalls: playback.stalls,
            stall_ms: ms(playback.stalled),
            bytes_from_cdn: counted.bytes_from_cdn,
            bytes_from_peers: counted.bytes_from_peers,
            bytes_to_peers: counted.bytes_to_peers,
            shifted_bytes_from_cdn: state.shifted.from_cdn,
            shifted_bytes_from_peers: state.shifted.from_peers,
        };
        let is_same =
            after == v1::PlaybackTotals { age_ms: after.age_ms, ..self.before.unwrap_or_default() };
        if is_same && self.before.is_none() && playback.state != Some(PlayerState::Waiting) {
            self.began = Instant::now();
            return;
        }
        let before = self.before.replace(after);
        let consent = match state.terms.consent {
            Consent::Off => "off",
            Consent::Receive => "receive",
            Consent::Share => "share",
        };
        if last || !is_same || before.is_none() {
            let (rendition, bitrate_bps) =
                self.shared.proxy.shell().engine().variant().unwrap_or_default();
            let measurement = v1::Measurement {
                before,
                after: Some(after),
                last,
                consent: consent.to_owned(),
                in_tree: counted.is_in_tree,
                rendition,
                bitrate_bps,
                ..Default::default()
            };
            self.waiting.truncate(MAX_WAITING - 1);
            self.waiting.push_front((measurement, Instant::now()));
        }
    }

    async fn send(&mut self) -> Option<v1::MeasureResponse> {
        let mut client =
            self.nodes.current().connect(MeasurementServiceClient::with_origin).await.ok()?;
        client.measure(v1::MeasureRequest::default()).await.ok()?;
        let local_ipv4 = nat::local_ipv4(self.nodes.current().clone()).await;
        let terms = self.shared.state().terms.clone();
        let dated = self.waiting.drain(..).rev().map(|(measurement, at)| v1::Measurement {
            ago_ms: u32::try_from(ms(at.elapsed())).unwrap_or(u32::MAX),
            ..measurement
        });
        let request = v1::MeasureRequest {
            profile: Some(v1::Profile { local_ipv4, ..convert::profile_out(&terms.profile) }),
            measurements: dated.collect(),
            ..self.request.clone()
        };
        Some(client.measure(authorized(request, &terms.token).ok()?).await.ok()?.into_inner())
    }
}
