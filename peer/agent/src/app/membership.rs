//! The shell of [`App`]: it runs an agent while the terms allow it and the player has a use for it.
//!
//! Any change of the terms or the network replaces the agent. The peer's id stays, because it decides
//! the viewer's group in a rollout or an experiment.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use espalier_peer_core::PeerRole;
use espalier_peer_proxy::Event;
use espalier_peer_proxy::membership::{App, Retry, Setback, Step};
use futures::future::OptionFuture;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use super::{AppEvent, Consent, Shared, Statistics, Terms};
use crate::agent::{listen, serve};
use crate::cdn::access;
use crate::proxy::router;
use crate::{Agent, AgentConfig, SessionEnd, error_chain};

const TICK: Duration = Duration::from_millis(250);
/// How long a connection on loopback may take.
const PROBE: Duration = Duration::from_millis(200);
/// If a tick takes longer, the process was suspended, and its neighbours have given it up.
const SUSPENDED: Duration = Duration::from_secs(8);
/// How long children are served while they change to other sources.
const HANDOVER: Duration = Duration::from_millis(500);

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
        listener: TcpListener,
    ) {
        let mut server = Some(serve(listener, router(Arc::clone(&self.shared.proxy))));
        let mut network = self.shared.proxy.client.subscribe();
        loop {
            // The monotonic clock stops while a device sleeps.
            let before = SystemTime::now();
            self.review().await;
            tokio::select! {
                () = sleep(TICK) => {}
                Some(end) = OptionFuture::from(self.agent.as_mut().map(Agent::ended)) => self.ended(&end).await,
                Ok(()) = network.changed() => {
                    self.leave(AppEvent::Outside("the network has changed".to_owned()), Duration::ZERO).await;
                    self.terms = None;
                }
                asked = reviews.recv() => {
                    let Some(done) = asked else { return };
                    self.restore(&mut server).await;
                    self.review().await;
                    drop(done);
                }
            }
            if before.elapsed().is_ok_and(|it| it > SUSPENDED) {
                self.restore(&mut server).await;
                self.shared.proxy.reconnect();
            }
        }
    }

    /// Listens on the same port again if the socket is lost. iOS takes it from a suspended app.
    async fn restore(&self, server: &mut Option<JoinHandle<()>>) {
        let Shared { address, proxy, .. } = &*self.shared;
        if matches!(timeout(PROBE, TcpStream::connect(address)).await, Ok(Ok(_))) {
            return;
        }
        if let Some(task) = server.take() {
            task.abort();
            drop(task.await);
        }
        *server = listen(*address).await.ok().map(|it| serve(it.0, router(Arc::clone(proxy))));
    }

    async fn review(&mut self) {
        let terms = self.shared.state().terms.clone();
        let is_changed = self.terms.replace(terms.clone()).as_ref() != Some(&terms);
        if is_changed {
            self.shared.state().retry = Retry::default();
        }
        let is_playing = self.shared.proxy.presence(|presence, now| presence.is_playing(now));
        self.shared.state().playback.count(is_playing, Instant::now());
        let redirected = self.shared.proxy.shell().redirected.take();
        if let Some(reason) = redirected {
            self.tell(AppEvent::Outside(reason));
        }
        let app = self.facts(&terms, is_changed);
        match self.shared.proxy.presence(|presence, now| app.review(presence, now)) {
            Step::Join => self.join(terms).await,
            Step::Stay => self.follow().await,
            Step::Wait => {}
            Step::Leave(departure) => {
                let may_upload = terms.consent == Consent::Share;
                let event = AppEvent::Outside(departure.to_string());
                self.leave(event, HANDOVER * may_upload.into()).await;
            }
        }
    }

    fn facts(&self, terms: &Terms, is_changed: bool) -> App {
        let retry = self.shared.state().retry;
        let verdict = *self.shared.proxy.verdict.borrow();
        App {
            consent: terms.consent,
            is_paused: terms.is_paused,
            is_changed,
            has_agent: self.agent.is_some(),
            is_watermarked: self.shared.proxy.statistics().stays_out,
            verdict,
            retry,
        }
    }

    fn retry_after(&self, setback: Setback) {
        let now = self.shared.proxy.presence(|_, now| now);
        self.shared.state().retry = Retry::after(setback, rand::random(), now);
    }

    async fn join(&mut self, Terms { consent, profile, token, .. }: Terms) {
        let mut config = AgentConfig { profile, token, ..self.config.clone() };
        if consent == Consent::Receive {
            (config.role, config.upload_bps) = (PeerRole::Consumer, 0);
        }
        self.shared.proxy.handle(Event::Access(access(&config)));
        match Agent::start(config).await {
            Ok(agent) => self.agent = Some(agent),
            Err(error) => {
                self.retry_after(Setback::NotStarted);
                self.tell(AppEvent::Outside(error_chain(&error)));
            }
        }
    }

    /// Tells the app how the agent is doing.
    async fn follow(&mut self) {
        let Some(tree) = self.agent.as_ref().map(|it| Arc::clone(&it.tree)) else { return };
        self.count().await;
        if *tree.identity.milestones.attached.borrow() {
            self.tell(AppEvent::Joined);
        } else if tree.identity.milestones.session_open.get().is_none() {
            // The session will say why it cannot be opened.
            self.shared.proxy.presence(|presence, now| presence.participation.excused(now));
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
            is_in_tree: *agent.tree.identity.milestones.attached.borrow(),
        };
        let all = self.shared.statistics();
        self.shared.state().shifted.count(all, snapshot.is_shifted);
    }

    async fn ended(&mut self, end: &SessionEnd) {
        let (event, setback) = match end {
            SessionEnd::Refused {
                code: Code::Unauthenticated | Code::PermissionDenied,
                message,
            } => (AppEvent::TokenRefused(message.clone()), Setback::Refused),
            SessionEnd::Refused { message, .. } => {
                (AppEvent::Outside(message.clone()), Setback::Refused)
            }
            SessionEnd::Left | SessionEnd::ChannelDeleted | SessionEnd::Unreachable { .. } => {
                (AppEvent::Outside(end.to_string()), Setback::Ended)
            }
        };
        self.retry_after(setback);
        self.leave(event, Duration::ZERO).await;
    }

    async fn leave(&mut self, event: AppEvent, handover: Duration) {
        self.count().await;
        if let Some(agent) = self.agent.take() {
            {
                let mut state = self.shared.state();
                (state.earlier, state.present) = (state.statistics(), Statistics::default());
                self.shared.proxy.attach(None);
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
