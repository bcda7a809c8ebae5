//! A running peer: starts its tasks, connects them with bounded channels, and stops them in order.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::serve::ListenerExt as _;
use espalier_peer_core::{PeerId, PeerRole, Snapshot};
use espalier_peer_proxy::membership::{Consent, Offer};
use espalier_proto::v1;
use futures::future::{OptionFuture, join};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::DeviceClass;
use crate::admission::{AdmissionClient, Caller};
use crate::cdn::Cdn;
use crate::completed_objects::CompletedObjects;
use crate::config::AgentConfig;
use crate::disk::DiskHandle;
use crate::endpoint::EndpointError;
use crate::endpoints::Endpoints;
use crate::engine_handle::EngineHandle;
use crate::engine_task::{EngineTask, Inputs, Outputs};
use crate::feed::{Feed, FeedPlan};
use crate::identity::{Identity, Milestones};
use crate::links::Links;
use crate::port::PortLink;
use crate::proxy::{self, Proxy, Tree};
use crate::session::{Session, SessionEnd, SessionRequest};
use crate::stats;
use crate::transport::{SharedPort, Transport};

/// How many events, over all links, may wait for the engine's task.
const TRANSPORT_EVENTS: usize = 512;
/// How many events of the CDN and the feed may wait for the engine's task.
const IO_EVENTS: usize = 256;
/// How many events of the proxy may wait for the engine's task.
const PLAYER_EVENTS: usize = 1024;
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
    /// The public port cannot be bound.
    #[error("cannot open the port for other viewers")]
    Port(#[source] std::io::Error),
    /// The directory of the disk cache cannot be used.
    #[error("cannot open the directory of the disk cache")]
    Disk(#[source] std::io::Error),
    /// The HTTP client could not be created.
    #[error("the HTTP client cannot be created")]
    Http(#[from] reqwest::Error),
}

/// A running peer. Dropping it aborts its tasks; [`Agent::shutdown`] stops them in order.
#[derive(Debug)]
pub struct Agent {
    local_address: Option<SocketAddr>,
    pub(crate) tree: Arc<Tree>,
    requests: mpsc::Sender<SessionRequest>,
    session: AbortOnDropHandle<SessionEnd>,
    port: Arc<SharedPort>,
    /// The tasks of the public port and the engine, and what makes them end.
    port_task: Option<AbortOnDropHandle<()>>,
    engine: AbortOnDropHandle<()>,
    end: CancellationToken,
    _others: Vec<AbortOnDropHandle<()>>,
}

impl Agent {
    /// Starts a peer. It attaches to a node later: see [`Agent::attached`].
    ///
    /// # Errors
    /// [`StartError`] if the configuration does not work on this machine.
    pub async fn start(config: AgentConfig) -> Result<Self, StartError> {
        let nodes = Endpoints::new(&config.orchestrators, config.authorities.clone())?;
        let attached = watch::Sender::new(nodes.nearest());
        let attached_to = attached.subscribe();
        let listener = match config.listen {
            Some(address) => Some(listen(address).await?),
            None => None,
        };
        let local_address = listener.as_ref().map(|(_, address)| *address);
        let proxy = match &config.app {
            Some(app) => Arc::clone(&app.proxy),
            None => Proxy::new(&config, None)?,
        };
        let (transport, end) = (Transport::new(config.transport.clone()), CancellationToken::new());
        let port = PortLink { port: Arc::clone(&transport.port), ..PortLink::default() };
        let wanted = config.port.filter(|_| config.role != PeerRole::Consumer);
        let wanted = wanted.zip(config.transport.ipv4());
        let opened =
            OptionFuture::from(wanted.map(|(it, ip)| it.open(ip, &port, end.clone()))).await;
        let port_task = opened.transpose().map_err(StartError::Port)?;
        let (started, milestones) = (Instant::now(), Arc::<Milestones>::default());
        let (player, from_player) = mpsc::channel(PLAYER_EVENTS);
        let (session_events, from_session) = mpsc::channel(SESSION_EVENTS);
        let (session, requests) = mpsc::channel(SESSION_REQUESTS);
        let (link_events, from_links) = mpsc::channel(TRANSPORT_EVENTS);
        let (events, from_io) = mpsc::channel(IO_EVENTS);
        let (queries, queried) = mpsc::channel(QUERIES);
        let (reports, reported) = watch::channel(v1::Report::default());
        let (feed_plan, plan) = watch::channel(FeedPlan::default());
        let cdn = Cdn::new(config.peer, Arc::clone(&proxy), events.clone())?;
        let (peer, channel, role) = (config.peer, config.channel.clone(), config.role);
        let identity = Identity { peer, channel, role, started, milestones: milestones.clone() };
        let tree = Arc::new(Tree {
            engine: EngineHandle { events: events.clone(), queries },
            player,
            identity,
            completed: CompletedObjects::default(),
        });
        let mut others = serve_players(&proxy, &tree, listener.map(|it| it.0));
        let (channel, token) = (config.channel.clone(), config.token.clone());
        let feed = Feed { channel, nodes: attached_to, token, plan, events };
        let open = |it| DiskHandle::open(it, feed.clone(), Arc::clone(&proxy), Arc::clone(&tree));
        let (disk, keeping) =
            config.disk.clone().map(open).transpose().map_err(StartError::Disk)?.unzip();
        others.extend(keeping.map(tokio::spawn));
        others.extend(check_in(&config, &proxy)?);
        let earlier_bytes = proxy.statistics().plain_bytes;
        let inputs = Inputs {
            session: from_session,
            transport: from_links,
            events: from_io,
            player: from_player,
            queries: queried,
        };
        let outputs = Outputs {
            session: session.clone(),
            links: Links::new(config.peer, transport, link_events),
            cdn,
            feed: feed_plan,
            disk,
            tree: Arc::clone(&tree),
            proxy,
            earlier_bytes,
            reports,
            milestones,
        };
        let engine = EngineTask::new(&config, started, inputs, outputs);
        others.push(tokio::spawn(feed.run()));
        let nodes = (nodes, attached);
        let mut session_task = Session::new(config, nodes, session_events, requests, reported);
        session_task.port = port;
        Ok(Self {
            local_address,
            tree,
            requests: session,
            port: Arc::clone(&session_task.port.port),
            port_task: port_task.map(|it| AbortOnDropHandle::new(tokio::spawn(it))),
            session: AbortOnDropHandle::new(tokio::spawn(session_task.run())),
            engine: AbortOnDropHandle::new(tokio::spawn(engine.run(end.clone()))),
            end,
            _others: others.into_iter().map(AbortOnDropHandle::new).collect(),
        })
    }

    /// Returns this peer's id.
    #[must_use]
    pub fn peer(&self) -> PeerId {
        self.tree.identity.peer
    }

    /// Returns the address of the local server, if there is one.
    #[must_use]
    pub fn local_address(&self) -> Option<SocketAddr> {
        self.local_address
    }

    /// Returns the address at which everybody can reach this peer, if it has one.
    #[must_use]
    pub fn public_address(&self) -> Option<SocketAddr> {
        let public = self.port.public.borrow();
        public.udp.or(public.tcp)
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
        Some(format!("http://{address}/{}/master.m3u8", self.tree.identity.channel))
    }

    /// Waits until the peer is attached for the first time.
    ///
    /// # Errors
    /// [`SessionEnd`] if the session ended before that.
    pub async fn attached(&mut self) -> Result<(), SessionEnd> {
        let mut attached = self.tree.identity.milestones.attached.subscribe();
        tokio::select! {
            biased;
            end = self.ended() => Err(end),
            Ok(_) = attached.wait_for(|attached| *attached) => Ok(()),
        }
    }

    /// Waits until the session has ended for good, and returns why. Cancel-safe. It must not be
    /// called again after it has returned, or after [`Agent::attached`] has returned an error.
    pub async fn ended(&mut self) -> SessionEnd {
        (&mut self.session).await.unwrap_or(SessionEnd::Left)
    }

    /// Returns the engine's current state, or `None` if its task has ended.
    pub async fn snapshot(&self) -> Option<Snapshot> {
        self.tree.engine.snapshot().await
    }

    /// Leaves the channel: informs the node and the neighbours, then closes the links and stops the
    /// server and the tasks.
    pub async fn shutdown(self) {
        self.leave(Duration::ZERO).await;
    }

    /// Serves its children for up to `handover` after the node has given them other sources.
    pub(crate) async fn leave(mut self, handover: Duration) {
        // The send fails if the session's task has already ended.
        if self.requests.try_send(SessionRequest::Leave).is_ok() {
            drop(timeout(ENDING, &mut self.session).await);
        }
        let has_children = |it: Snapshot| it.links.iter().any(|link| link.up && link.child);
        let until = Instant::now() + handover;
        while Instant::now() < until && self.tree.engine.snapshot().await.is_some_and(has_children)
        {
            tokio::time::sleep(handover / 10).await;
        }
        self.end.cancel();
        if timeout(ENDING * 2, join(self.engine, OptionFuture::from(self.port_task))).await.is_err()
        {
            tracing::warn!("the links or the port did not close in time");
        }
    }
}

/// Starts the check-ins of `espalier-peer play`. An app makes its own, and a relay is always welcome.
fn check_in(
    config: &AgentConfig,
    proxy: &Arc<Proxy>,
) -> Result<Option<JoinHandle<()>>, StartError> {
    if config.app.is_some() || config.role == PeerRole::Relay || config.listen.is_none() {
        return Ok(None);
    }
    let nodes = Endpoints::new(&config.orchestrators, config.authorities.clone())?;
    let token = config.token.clone();
    let offer = Offer {
        consent: if config.role == PeerRole::Consumer { Consent::Receive } else { Consent::Share },
        upload_bps: config.upload_bps,
        is_mobile: config.profile.device == DeviceClass::Mobile,
    };
    let caller = move || Caller { token: token.clone(), offer, is_known: true };
    Ok(Some(tokio::spawn(AdmissionClient::new(config, nodes, Arc::clone(proxy)).run(caller))))
}

/// Connects the proxy with a new agent, and starts the local server if there is a `listener`.
fn serve_players(
    proxy: &Arc<Proxy>,
    tree: &Arc<Tree>,
    listener: Option<TcpListener>,
) -> Vec<JoinHandle<()>> {
    proxy.attach(Some(Arc::clone(tree)));
    let mut router = stats::router(proxy, tree);
    if tree.identity.role != PeerRole::Relay {
        router = router.merge(proxy::router(Arc::clone(proxy)));
    }
    listener.map(|listener| serve(listener, router)).into_iter().collect()
}

pub(crate) async fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr), StartError> {
    let refused = |source| StartError::Listen { address, source };
    let listener = TcpListener::bind(address).await.map_err(refused)?;
    let local = listener.local_addr().map_err(refused)?;
    Ok((listener, local))
}

pub(crate) fn serve(listener: TcpListener, router: axum::Router) -> JoinHandle<()> {
    let router = router.layer(axum::middleware::from_fn(proxy::allow_all_origins));
    let listener = listener.tap_io(|connection| {
        if let Err(error) = connection.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY on a player's connection");
        }
    });
    tokio::spawn(async move {
        if let Err(error) = axum::serve(listener, router).await {
            tracing::error!(%error, "the local server ended");
        }
    })
}
