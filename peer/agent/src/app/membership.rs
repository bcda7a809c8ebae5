//! Runs an agent while the terms allow it and [`presence`](super::presence) has a use for it.
//!
//! Any change of the terms or the network replaces the agent. The peer's id stays, because it decides
//! the viewer's group in a rollout or an experiment.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use espalier_peer_core::{Event, PeerRole};
use futures::future::OptionFuture;
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::proxy::Server;
use super::tree::Tree;
use super::{AppEvent, Consent, Shared, Statistics, Terms};
use crate::transport::{TransportConfig, WebRtcTransport};
use crate::{Agent, AgentConfig, SessionEnd, error_chain};

const TICK: Duration = Duration::from_millis(250);
/// If a tick takes longer, the process was suspended, and its neighbours have given it up.
const SUSPENDED: Duration = Duration::from_secs(8);
/// How long children are served while they change to other sources.
const HANDOVER: Duration = Duration::from_millis(500);
/// The mean time until the next try after a refusal, and after any other end.
const ASK_AGAIN: Duration = Duration::from_secs(300);
const TRY_AGAIN: Duration = Duration::from_secs(10);

pub(super) struct Membership {
    shared: Arc<Shared>,
    config: AgentConfig,
    /// The terms that were applied last.
    terms: Option<Terms>,
    agent: Option<Agent>,
    events: broadcast::Sender<AppEvent>,
    last_event: Option<AppEvent>,
}

impl Membership {
    pub(super) fn new(
        shared: Arc<Shared>,
        config: AgentConfig,
        events: broadcast::Sender<AppEvent>,
    ) -> Self {
        Self { shared, config, terms: None, agent: None, events, last_event: None }
    }

    pub(super) async fn run(
        mut self,
        mut reviews: mpsc::Receiver<oneshot::Sender<()>>,
        mut server: Server,
    ) {
        let mut network = self.shared.upstream.client.subscribe();
        loop {
            // The monotonic clock stops while a device sleeps.
            let before = SystemTime::now();
            let mut listed = self.agent.as_ref().map(|it| it.served.store.changes());
            self.review().await;
            tokio::select! {
                () = sleep(TICK) => {}
                Some(Ok(())) = OptionFuture::from(listed.as_mut().map(|it| it.changed())) => {}
                Some(end) = OptionFuture::from(self.agent.as_mut().map(Agent::ended)) => self.ended(&end).await,
                Ok(()) = network.changed() => {
                    self.leave(AppEvent::Outside("the network has changed".to_owned()), Duration::ZERO).await;
                    self.terms = None;
                }
                asked = reviews.recv() => {
                    let Some(done) = asked else { return };
                    server.restore().await;
                    self.review().await;
                    drop(done);
                }
            }
            if before.elapsed().is_ok_and(|it| it > SUSPENDED) {
                server.restore().await;
                self.shared.upstream.reconnect();
            }
        }
    }

    async fn review(&mut self) {
        let (terms, now) = (self.shared.state().terms.clone(), Instant::now());
        let is_changed = self.terms.replace(terms.clone()).as_ref() != Some(&terms);
        let (stay, may_join) = {
            let state = &mut *self.shared.state();
            state.playback.count(state.presence.is_playing(now), now);
            if is_changed {
                state.presence.bar(now, false);
            }
            (self.agent.as_ref().map(|_| state.presence.stay(now)), state.presence.may_join(now))
        };
        let reason = match stay {
            _ if terms.consent == Consent::Off => "the viewer has not consented".to_owned(),
            _ if terms.is_paused => "the app has paused sharing".to_owned(),
            Some(_) if is_changed => "the app has changed its settings".to_owned(),
            Some(Err(unused)) => unused.to_string(),
            Some(Ok(())) => return self.follow().await,
            None if may_join => return self.join(terms).await,
            None => return,
        };
        let may_upload = terms.consent == Consent::Share;
        self.leave(AppEvent::Outside(reason), HANDOVER * may_upload.into()).await;
    }

    async fn join(&mut self, Terms { consent, profile, token, .. }: Terms) {
        let mut config = AgentConfig { profile, token, ..self.config.clone() };
        if consent == Consent::Receive {
            (config.role, config.upload_bps) = (PeerRole::Consumer, 0);
        }
        self.shared.upstream.client.borrow().show_token(&config);
        let transport = WebRtcTransport::new(TransportConfig::default())
            .expect("invariant: the defaults are valid");
        match Agent::start(config, Arc::new(transport)).await {
            Ok(agent) => {
                let mut state = self.shared.state();
                state.tree = Some(Tree {
                    served: Arc::clone(&agent.served),
                    left: CancellationToken::new(),
                });
                state.presence.taken();
                self.agent = Some(agent);
            }
            Err(error) => {
                self.shared.state().presence.bar(Instant::now() + TRY_AGAIN, false);
                self.tell(AppEvent::Outside(error_chain(&error)));
            }
        }
    }

    /// Tells the agent what the player reads, and the app how the agent is doing.
    async fn follow(&mut self) {
        let Some(served) = self.agent.as_ref().map(|it| Arc::clone(&it.served)) else { return };
        let tracks = {
            let state = self.shared.state();
            served.store.master(|master| state.catalogue.wanted(master)).unwrap_or_default()
        };
        let names: Vec<String> = tracks.iter().map(ToString::to_string).collect();
        if !names.is_empty() && names != self.config.tracks {
            self.config.tracks = names;
            served.engine.tell(Event::TracksWanted { tracks });
        }
        self.count().await;
        if served.identity.milestones.is_attached() {
            self.tell(AppEvent::Joined);
        } else if served.identity.milestones.session_open().is_none() {
            // The session will say why it cannot be opened.
            self.shared.state().presence.taken();
        }
    }

    async fn count(&self) {
        let Some(agent) = &self.agent else { return };
        let Some(snapshot) = agent.snapshot().await else { return };
        self.shared.state().present = Statistics {
            bytes_from_cdn: snapshot.counters.bytes_from_cdn,
            bytes_from_peers: snapshot.counters.bytes_from_peers,
            bytes_to_peers: snapshot.counters.bytes_to_peers,
            bytes_in_memory: snapshot.ring_bytes,
            children: snapshot.links.iter().filter(|it| it.up && it.child).count() as u64,
            is_in_tree: agent.served.identity.milestones.is_attached(),
        };
    }

    async fn ended(&mut self, end: &SessionEnd) {
        let (event, pause) = match end {
            SessionEnd::Refused {
                code: Code::Unauthenticated | Code::PermissionDenied,
                message,
            } => (AppEvent::TokenRefused(message.clone()), ASK_AGAIN),
            SessionEnd::Refused { message, .. } => (AppEvent::Outside(message.clone()), ASK_AGAIN),
            SessionEnd::Left | SessionEnd::ChannelDeleted | SessionEnd::Unreachable { .. } => {
                (AppEvent::Outside(end.to_string()), TRY_AGAIN)
            }
        };
        let until = Instant::now() + pause.mul_f64(rand::random_range(0.5..1.5));
        self.shared.state().presence.bar(until, true);
        self.leave(event, Duration::ZERO).await;
    }

    async fn leave(&mut self, event: AppEvent, handover: Duration) {
        self.count().await;
        if let Some(agent) = self.agent.take() {
            {
                let mut state = self.shared.state();
                (state.earlier, state.present) = (state.statistics(), Statistics::default());
                state.tree.take().inspect(|tree| tree.left.cancel());
            }
            agent.leave(handover).await;
        }
        self.tell(event);
    }

    fn tell(&mut self, event: AppEvent) {
        if self.last_event.replace(event.clone()).as_ref() != Some(&event) {
            // The send fails only if the viewer has been dropped.
            drop(self.events.send(event));
        }
    }
}
