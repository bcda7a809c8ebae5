//! The shell of [`Admission`]. It calls the origin's budget, and passes the answer on to the proxy.

use std::sync::Arc;
use std::time::Duration;

use espalier_peer_proxy::Event;
use espalier_peer_proxy::membership::{
    ANSWER_TIMEOUT, Admission, CheckIn, Offer, Verdict, Visitor,
};
use espalier_proto::v1;
use espalier_proto::v1::origin_service_client::OriginServiceClient;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use crate::AgentConfig;
use crate::endpoint::authorized;
use crate::endpoints::Endpoints;
use crate::proxy::Proxy;

/// What a viewer can change while it plays.
pub(crate) struct Caller {
    pub(crate) token: String,
    pub(crate) offer: Offer,
    /// Whether a node may learn that it watches, even if it does not agree to share now.
    pub(crate) is_known: bool,
}

pub(crate) struct AdmissionClient {
    proxy: Arc<Proxy>,
    nodes: Endpoints,
    client: Option<OriginServiceClient<Channel>>,
    channel: String,
    peer: String,
}

impl AdmissionClient {
    pub(crate) fn new(config: &AgentConfig, nodes: Endpoints, proxy: Arc<Proxy>) -> Self {
        let channel = config.channel.clone();
        Self { proxy, nodes, client: None, channel, peer: config.peer.to_string() }
    }

    /// Never returns.
    pub(crate) async fn run(mut self, caller: impl Fn() -> Caller) {
        let mut admission = Admission::default();
        loop {
            let caller = caller();
            if let Some(check_in) = admission.check_in(&self.visitor(&caller)) {
                let call = Box::pin(self.call(check_in, &caller.token));
                let answer = timeout(ANSWER_TIMEOUT, call).await.ok().flatten();
                if answer.is_none() {
                    self.client = None;
                    self.nodes.advance();
                }
                self.follow(admission.answered(answer));
            }
            sleep(admission.poll_interval()).await;
        }
    }

    fn visitor(&self, caller: &Caller) -> Visitor {
        let statistics = self.proxy.statistics();
        Visitor {
            offer: caller.offer,
            is_known: caller.is_known,
            is_watching: self.proxy.presence(|presence, now| presence.is_playing(now)),
            has_session: self.proxy.is_in_tree(),
            is_paused: statistics.stays_out || statistics.cannot_sample,
            obstacle: statistics.stays_out.then_some("marked_per_viewer"),
            bytes_from_cdn: statistics.plain_bytes,
            download_bps: statistics.download_bps,
        }
    }

    async fn call(&mut self, check_in: CheckIn, token: &str) -> Option<Verdict> {
        if self.client.is_none() {
            self.client =
                Some(self.nodes.current().connect(OriginServiceClient::with_origin).await.ok()?);
        }
        let request = v1::CheckInRequest {
            channel: self.channel.clone(),
            peer: self.peer.clone(),
            agreed: check_in.agreed,
            upload_bps: check_in.upload_bps,
            admitted: check_in.admitted,
            can_lower: false,
            in_tree: check_in.in_tree,
            bytes_from_cdn: check_in.bytes_from_cdn,
            download_bps: check_in.download_bps,
            place: check_in.place,
            outside: check_in.outside.to_owned(),
        };
        let request = authorized(request, token).ok()?;
        let answer = self.client.as_mut()?.check_in(request).await.ok()?.into_inner();
        let again = Duration::from_millis(answer.again_ms.into());
        Some(Verdict { again, is_needed: answer.needed, place: answer.place })
    }

    fn follow(&self, verdict: Verdict) {
        let before = self.proxy.verdict.send_replace(Some(verdict));
        if verdict.place != before.map_or(0, |before| before.place) {
            match verdict.place {
                0 => tracing::info!("the origin has room, so the stream starts"),
                place => tracing::info!(place, "the origin is full, so this viewer waits"),
            }
        }
        self.proxy.handle(Event::Needed(verdict.shares()));
    }
}
