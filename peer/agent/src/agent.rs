//! A running peer: starts its tasks, connects them with bounded channels, and stops them in order.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::serve::ListenerExt as _;
use espalier_peer_core::{EngineConfig, Event, PeerId, PeerRole, RelayEngine, Snapshot};
use espalier_proto::v1;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::cdn::{Cdn, CdnClient};
use crate::config::AgentConfig;
use crate::endpoint::EndpointError;
use crate::endpoints::Endpoints;
use crate::engine_task::{EngineHandle, EngineTask, Inputs, Outputs};
use crate::entry::Entry;
use crate::feed::{Feed, FeedPlan};
use crate::hls::{self, Served, Viewer};
use crate::links::Links;
use crate::milestones::Milestones;
use crate::session::{Session, SessionEnd, SessionRequest};
use crate::stats::Identity;
use crate::store::{CompletedObjects, Store};
use crate::transport::Transport;

/// How many events, over all links, may wait for the engine's task.
const TRANSPORT_EVENTS: usize = 512;
/// How many events of the CDN, the feed and the player may wait for the engine's task.
const IO_EVENTS: usize = 256;
/// How many messages of the node may wait for the engine's task.
const SESSION_EVENTS: usize = 256;
/// How many reports of the engine may wait for the session's task.
const SESSION_REQUESTS: usize = 1024;
/// How many requests for the engine's state may wait.
const QUERIES: usize = 32;
/// How long each step of the shutdown may take.
const ENDING: Duration = Duration::from_millis(700);

/// Why an agent did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An orchestrator's URI cannot be used.
    #[error("cannot set up the connection to the orchestrator")]
    Endpoint(#[from] EndpointError),
    /// The local server cannot listen on its address.
    #[error("cannot listen on {address}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The I/O error.
        #[source]
        source: std::io::Error,
    },
    /// The HTTP client could not be created.
    #[error("the HTTP client cannot be created: {0}")]
    Http(String),
}

/// A running peer. Dropping it aborts its tasks; [`Agent::shutdown`] stops them in order.
#[derive(Debug)]
pub struct Agent {
    peer: PeerId,
    channel: String,
    local_address: Option<SocketAddr>,
    pub(crate) served: Arc<Served>,
    attached: watch::Receiver<bool>,
    session: mpsc::Sender<SessionRequest>,
    ended: oneshot::Receiver<SessionEnd>,
    tasks: Tasks,
}

struct Tasks {
    end: CancellationToken,
    transport: Arc<dyn Transport>,
    session: JoinHandle<()>,
    engine: JoinHandle<()>,
    feed: JoinHandle<()>,
    server: Option<JoinHandle<()>>,
}

impl std::fmt::Debug for Tasks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tasks").field("end", &self.end).finish_non_exhaustive()
    }
}

impl Tasks {
    /// Starts the tasks. `serve` starts the local server, if there is one, which must stop when its
    /// argument is cancelled. The returned receiver gets the reason why the session has ended.
    fn start(
        transport: Arc<dyn Transport>,
        engine: EngineTask,
        feed: Feed,
        session: Session,
        serve: impl FnOnce(CancellationToken) -> Option<JoinHandle<()>>,
    ) -> (Self, oneshot::Receiver<SessionEnd>) {
        let end = CancellationToken::new();
        let (report_end, ended) = oneshot::channel();
        let tasks = Self {
            transport,
            engine: tokio::spawn(engine.run(end.clone())),
            feed: tokio::spawn(feed.run()),
            session: tokio::spawn(async move {
                // The send fails if the agent has been dropped.
                drop(report_end.send(session.run().await));
            }),
            server: serve(end.clone()),
            end,
        };
        (tasks, ended)
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.end.cancel();
        for task in [&self.session, &self.engine, &self.feed].into_iter().chain(&self.server) {
            task.abort();
        }
    }
}

/// The state that several tasks share.
struct Shared {
    started: Instant,
    milestones: Arc<Milestones>,
    store: Arc<Store>,
    viewer: Arc<Viewer>,
}

impl Shared {
    fn new() -> Self {
        Self {
            started: Instant::now(),
            milestones: Arc::default(),
            store: Arc::new(Store::new(CompletedObjects::start())),
            viewer: Arc::default(),
        }
    }

    /// Creates the client of the CDN, and the viewer's own entry to it if the configuration names
    /// one.
    fn cdn(
        &self,
        config: &AgentConfig,
        events: mpsc::Sender<Event>,
    ) -> Result<(Cdn, Option<Arc<Entry>>), StartError> {
        let mut cdn = Cdn::new(&config.peer.to_string(), events)
            .map_err(|error| StartError::Http(format!("{error:#}")))?;
        cdn.client().show_token(config);
        if let Some(app) = &config.app {
            cdn.client().add_headers(app.headers.subscribe());
        }
        let entry = config.source.clone().map(|uri| {
            let entry = Entry::new(uri, cdn.client(), Arc::clone(&self.store));
            let entry = Arc::new(entry);
            cdn.enter(Arc::clone(&entry));
            entry
        });
        Ok((cdn, entry))
    }

    fn engine_task(&self, config: &AgentConfig, inputs: Inputs, outputs: Outputs) -> EngineTask {
        let engine = EngineConfig {
            role: config.role,
            upload_is_limited: config.upload_is_limited,
            ..EngineConfig::new(config.peer, config.channel.clone())
        };
        EngineTask {
            engine: RelayEngine::new(engine),
            upload_bps: config.upload_bps,
            started: self.started,
            inputs,
            outputs,
            overflowed: false,
        }
    }

    /// Creates what the requests of players share.
    fn served(
        &self,
        config: &AgentConfig,
        engine: EngineHandle,
        cdn: (CdnClient, Option<Arc<Entry>>),
    ) -> Arc<Served> {
        let identity = Identity {
            peer: config.peer.to_string(),
            role: config.role,
            started: self.started,
            milestones: Arc::clone(&self.milestones),
        };
        let (store, viewer) = (Arc::clone(&self.store), Arc::clone(&self.viewer));
        Arc::new(Served::new(config.channel.clone(), store, engine, identity, viewer, cdn))
    }
}

impl Agent {
    /// Starts a peer that makes its links with `transport`. It attaches to a node later: see
    /// [`Agent::attached`].
    ///
    /// A transport that wraps another one sees every frame and can change it. Tests build hostile
    /// peers that way.
    ///
    /// # Errors
    /// [`StartError`] if the configuration does not work on this machine.
    pub fn start(
        config: AgentConfig,
        transport: Arc<dyn Transport>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_on(config, transport).boxed()
    }

    async fn start_on(
        config: AgentConfig,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, StartError> {
        let nodes = Endpoints::new(&config.orchestrators, config.authorities.clone())?;
        let attached = watch::Sender::new(nodes.nearest());
        let attached_to = attached.subscribe();
        let listener = match config.listen {
            Some(address) => Some(listen(address).await?),
            None => None,
        };
        let local_address = listener.as_ref().map(|(_, address)| *address);
        let shared = Shared::new();
        let (session_events, from_session) = mpsc::channel(SESSION_EVENTS);
        let (session, requests) = mpsc::channel(SESSION_REQUESTS);
        let (link_events, from_links) = mpsc::channel(TRANSPORT_EVENTS);
        let (events, from_io) = mpsc::channel(IO_EVENTS);
        let (queries, queried) = mpsc::channel(QUERIES);
        let (reports, reported) = watch::channel(v1::Report::default());
        let (feed_plan, plan) = watch::channel(FeedPlan::default());
        let (cdn, entry) = shared.cdn(&config, events.clone())?;
        let handle = EngineHandle { events: events.clone(), queries };
        let served = shared.served(&config, handle, (cdn.client(), entry));
        let router = hls::router(Arc::clone(&served), config.role != PeerRole::Relay);
        let inputs = Inputs {
            session: from_session,
            transport: from_links,
            events: from_io,
            queries: queried,
        };
        let outputs = Outputs {
            session: session.clone(),
            links: Links::new(config.peer, Arc::clone(&transport), link_events),
            cdn,
            feed: feed_plan,
            store: Arc::clone(&shared.store),
            viewer: Arc::clone(&shared.viewer),
            reports,
            milestones: Arc::clone(&shared.milestones),
        };
        let engine = shared.engine_task(&config, inputs, outputs);
        let feed = Feed {
            channel: config.channel.clone(),
            nodes: attached_to,
            token: config.token.clone(),
            plan,
            events,
        };
        let (peer, channel) = (config.peer, config.channel.clone());
        let nodes = (nodes, attached);
        let session_task = Session::new(config, nodes, session_events, requests, reported);
        let (tasks, ended) = Tasks::start(transport, engine, feed, session_task, |end| {
            listener.map(|(listener, _)| serve(listener, router, end))
        });
        Ok(Self {
            peer,
            channel,
            local_address,
            served,
            attached: shared.milestones.watch_attached(),
            session,
            ended,
            tasks,
        })
    }

    /// Returns this peer's id.
    #[must_use]
    pub fn peer(&self) -> PeerId {
        self.peer
    }

    /// Returns the address of the local server, if there is one.
    #[must_use]
    pub fn local_address(&self) -> Option<SocketAddr> {
        self.local_address
    }

    /// Returns the master playlist's URL for a player on this machine.
    #[must_use]
    pub fn url(&self) -> Option<String> {
        let mut address = self.local_address?;
        if address.ip().is_unspecified() {
            address.set_ip(match address {
                SocketAddr::V4(_) => std::net::Ipv4Addr::LOCALHOST.into(),
                SocketAddr::V6(_) => std::net::Ipv6Addr::LOCALHOST.into(),
            });
        }
        Some(format!("http://{address}/{}/master.m3u8", self.channel))
    }

    /// Waits until the peer is attached for the first time.
    ///
    /// # Errors
    /// [`SessionEnd`] if the session ended before that.
    pub async fn attached(&mut self) -> Result<(), SessionEnd> {
        tokio::select! {
            biased;
            end = &mut self.ended => Err(end.unwrap_or(SessionEnd::Left)),
            Ok(_) = self.attached.wait_for(|attached| *attached) => Ok(()),
        }
    }

    /// Waits until the session has ended for good, and returns why. Cancel-safe. It must not be
    /// called again after it has returned, or after [`Agent::attached`] has returned an error.
    pub async fn ended(&mut self) -> SessionEnd {
        (&mut self.ended).await.unwrap_or(SessionEnd::Left)
    }

    /// Returns the engine's current state, or `None` if its task has ended.
    pub async fn snapshot(&self) -> Option<Snapshot> {
        self.served.engine.snapshot().await
    }

    /// Leaves the channel: informs the node and the neighbours, then closes the links and stops the
    /// server and the tasks.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        self.leave(Duration::ZERO).boxed()
    }

    /// Serves its children for up to `handover` after the node has given them other sources.
    pub(crate) async fn leave(mut self, handover: Duration) {
        let tasks = &mut self.tasks;
        // The send fails if the session's task has already ended.
        drop(self.session.try_send(SessionRequest::Leave));
        drop(timeout(ENDING, &mut tasks.session).await);
        let has_children = |it: Snapshot| it.links.iter().any(|link| link.up && link.child);
        let until = Instant::now() + handover;
        while Instant::now() < until
            && self.served.engine.snapshot().await.is_some_and(has_children)
        {
            tokio::time::sleep(handover / 10).await;
        }
        tasks.end.cancel();
        drop(timeout(ENDING, &mut tasks.engine).await);
        if timeout(ENDING, tasks.transport.shutdown()).await.is_err() {
            tracing::warn!("the links did not close in time");
        }
    }
}

pub(crate) async fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr), StartError> {
    let refused = |source| StartError::Listen { address, source };
    let listener = TcpListener::bind(address).await.map_err(refused)?;
    let local = listener.local_addr().map_err(refused)?;
    Ok((listener, local))
}

pub(crate) fn serve(
    listener: TcpListener,
    router: axum::Router,
    end: CancellationToken,
) -> JoinHandle<()> {
    let listener = listener.tap_io(|connection| {
        if let Err(error) = connection.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY on a player's connection");
        }
    });
    tokio::spawn(async move {
        tokio::select! {
            ended = axum::serve(listener, router).into_future() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "the local server ended");
                }
            }
            () = end.cancelled() => {}
        }
    })
}
