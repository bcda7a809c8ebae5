//! The listeners of a node, and the services on each.

use core::time::Duration;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::middleware::{from_fn, from_fn_with_state};
use espalier_cluster::{Certificates, ClusterHandle, Connection, UntrustedConnections};
use espalier_proto::cluster::v1::cell_service_server::CellServiceServer;
use espalier_proto::cluster::v1::gateway_link_service_server::GatewayLinkServiceServer;
use espalier_proto::v1::access_service_server::AccessServiceServer;
use espalier_proto::v1::channel_service_server::ChannelServiceServer;
use espalier_proto::v1::cluster_service_server::ClusterServiceServer;
use espalier_proto::v1::event_service_server::EventServiceServer;
use espalier_proto::v1::measurement_service_server::MeasurementServiceServer;
use espalier_proto::v1::peer_service_server::PeerServiceServer;
use espalier_proto::v1::rehearsal_service_server::RehearsalServiceServer;
use espalier_proto::v1::report_service_server::ReportServiceServer;
use espalier_proto::v1::signer_service_server::SignerServiceServer;
use espalier_proto::v1::site_service_server::SiteServiceServer;
use espalier_proto::v1::topology_service_server::TopologyServiceServer;
use futures::Stream;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::codec::CompressionEncoding;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::HealthService;
use tower::util::MapRequestLayer;

use super::StartError;
use super::readiness::Readiness;
use crate::access::Access;
use crate::api::{
    AccessApi, CellApi, ChannelApi, ClusterApi, EventApi, MAX_BACKUP_PART, MAX_BATCH,
    MAX_PEER_MESSAGE, MAX_REQUEST, Opaque, PeerApi, SignerApi, SiteApi, StreamService, TopologyApi,
    reflection,
};
use crate::channels::directory::Directory;
use crate::config::NodeConfig;
use crate::lookup::{OnDemand, StreamLookup, StunServers};
use crate::metrics::limit_reached;
use crate::middleware::gate::authorize_forwarded;
use crate::middleware::layers::{self, Limiter, limit_requests};
use crate::middleware::web;
use crate::pages;
use crate::privacy::{Privacy, WebServerCheck};
use crate::records::{FileService, MeasurementApi, Records, ReportApi};
use crate::rehearsal::{self, Lobby, RehearsalApi};
use crate::sessions::{Locator, PeerNode, SignalRates};
use crate::website::WebsiteHost;

/// The interval of HTTP/2 pings on a connection, and how long the client may take to answer one.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// A client makes further calls wait, so this leaves room for a watch of each channel.
const MAX_STREAMS_PER_CONNECTION: u32 = 20_000;
const MAX_HEADER_BYTES: u32 = 32 * 1024;

/// Wraps a service for tonic. Its requests may be compressed, and have at most this size afterwards.
macro_rules! service {
    ($server:ident, $service:expr, $max_bytes:expr) => {
        service!($server::new($service), $max_bytes)
    };
    ($server:expr, $max_bytes:expr) => {
        $server.accept_compressed(CompressionEncoding::Gzip).max_decoding_message_size($max_bytes)
    };
}

/// Loads the certificate for peers and API clients, and reloads it when its files change, until
/// `stopping` is cancelled.
pub(crate) fn public_certificates(
    config: &NodeConfig,
    stopping: &CancellationToken,
) -> Result<Option<Certificates>, StartError> {
    let what = "certificate for peers and API clients";
    Certificates::follow(what, config.tls.as_ref(), stopping.clone()).map_err(StartError::Tls)
}

/// Returns the limit on connections without a valid token. It does not apply to proxies, which
/// carry the connections of many clients.
pub(crate) fn untrusted_connections(config: &NodeConfig) -> UntrustedConnections {
    let proxies = config.locality.proxies.clone();
    UntrustedConnections::new(config.limits.strangers_per_address, move |address| {
        let address = address.to_canonical();
        proxies.iter().any(|subnet| subnet.contains(&address))
    })
    .reporting(|address| limit_reached("strangers_per_address", Some(address)))
}

/// Runs a server in a task of its own. `what` names its listener in the log.
fn run_server<E: std::error::Error + Send>(
    what: &'static str,
    server: impl Future<Output = Result<(), E>> + Send + 'static,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        if let Err(error) = server.await {
            tracing::error!(error = crate::error_chain(&error), "{what} failed");
        }
    })
}

/// Serves plain HTTP. `what` names the listener in the log.
pub(crate) fn serve_http(
    what: &'static str,
    listener: TcpListener,
    routes: axum::Router,
    stopping: &CancellationToken,
) -> JoinHandle<()> {
    let server =
        axum::serve(listener, routes).with_graceful_shutdown(stopping.clone().cancelled_owned());
    run_server(what, server.into_future())
}

/// The parts of the node that the services use.
pub(crate) struct ServiceContext<'a> {
    pub(crate) cluster: &'a ClusterHandle,
    pub(crate) directory: &'a Arc<Directory>,
    pub(crate) readiness: &'a Readiness,
    pub(crate) stopping: &'a CancellationToken,
    /// The host and the ports of the node's own STUN service, as peers are to use them.
    pub(crate) stun: (String, Vec<u32>),
    /// `None`: the node keeps no records.
    pub(crate) records: Option<Arc<Records>>,
}

impl ServiceContext<'_> {
    /// Runs a task until the node stops.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.stopping.clone().run_until_cancelled_owned(task));
    }
}

/// Serves peers and the API on the public listener.
pub(crate) fn serve(
    public: Routes,
    taken_in: impl Stream<Item = io::Result<Connection>> + Send + 'static,
    stopping: &CancellationToken,
) -> JoinHandle<()> {
    let server = Server::builder()
        // Browsers use gRPC-Web over HTTP/1.1 if the node has no TLS.
        .accept_http1(true)
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .max_concurrent_streams(MAX_STREAMS_PER_CONNECTION)
        // With the default of 20, a client that cancels many calls at once loses its connection.
        .http2_max_pending_accept_reset_streams(Some(MAX_STREAMS_PER_CONNECTION as usize))
        .http2_max_header_list_size(MAX_HEADER_BYTES)
        .layer(MapRequestLayer::new(layers::note_deadline))
        .add_routes(public)
        .serve_with_incoming_shutdown(taken_in, stopping.clone().cancelled_owned());
    run_server("the public listener", server)
}

/// Serves other nodes on a separate listener. Only tests that run several nodes in one process need
/// it. Otherwise, the cluster's own listener serves these routes.
pub(crate) fn serve_nodes(
    routes: axum::Router,
    incoming: TcpIncoming,
    stopping: &CancellationToken,
) -> JoinHandle<()> {
    let server = Server::builder()
        .add_routes(Routes::from(routes))
        .serve_with_incoming_shutdown(incoming, stopping.clone().cancelled_owned());
    run_server("the listener for other nodes", server)
}

/// The routes of the listeners.
pub(crate) struct ListenerRoutes {
    /// For all clients.
    pub(crate) public: axum::Router,
    /// For the other nodes, which name the original caller of each call that they forward.
    pub(crate) nodes: axum::Router,
    /// For the operator's web server, with the address at which it asks.
    pub(crate) web_server: Option<(SocketAddr, axum::Router)>,
}

/// Creates the route that finds streams, and starts the tasks that forget idle channels and addresses.
fn for_guests(
    config: &NodeConfig,
    access: &Arc<Access>,
    privacy: &Arc<Privacy>,
    website: &Arc<WebsiteHost>,
    shared: &ServiceContext<'_>,
) -> axum::Router {
    let (directory, (host, ports)) = (shared.directory, shared.stun.clone());
    let api = ChannelApi::new(directory, access, shared.stopping.clone());
    let lookup = Arc::new(StreamLookup {
        directory: Arc::clone(directory),
        access: Arc::clone(access),
        website: Arc::clone(website),
        sets_cookies: config.web_server.is_some(),
        on_demand: OnDemand::new(config.on_demand.clone(), directory, access, privacy, api),
        stun: StunServers { host, ports, uris: config.stun_uris.clone() },
    });
    let route = Arc::clone(&lookup).route();
    shared.spawn(async move {
        let on_demand = &lookup.on_demand;
        tokio::join!(
            lookup.access.guests.tidy(),
            on_demand.delete_idle(),
            on_demand.delete_private()
        );
    });
    route
}

/// Creates the services of both listeners.
pub(crate) fn routes(
    config: &NodeConfig,
    access: &Arc<Access>,
    locator: Arc<Locator>,
    shared: &ServiceContext<'_>,
) -> Result<ListenerRoutes, StartError> {
    let common = common_services(config, access, &locator, shared);
    let nodes = services_for_nodes(common.clone(), shared);
    let measurements = MeasurementApi {
        directory: Arc::clone(shared.directory),
        access: Arc::clone(access),
        locator: Arc::clone(&locator),
        records: shared.records.clone(),
    };
    let public = public_services(common, access, shared)?.add_service(service!(
        MeasurementServiceServer,
        measurements.clone(),
        MAX_REQUEST
    ));
    let tokens = Arc::clone(access);
    let has_api_token = move |headers: &_| tokens.has_api_token(headers);
    let for_pages = Arc::new(Limiter::for_pages(&config.limits, Arc::clone(&locator)));
    let limiter = Arc::new(Limiter::new(&config.limits, Arc::clone(&locator), has_api_token));
    shared.spawn(Arc::clone(&for_pages).tidy());
    shared.spawn(Arc::clone(&limiter).tidy());
    let allowed = web::AllowedOrigins {
        origins: config.web_origins.clone(),
        cluster: shared.cluster.clone(),
    };
    let privacy = Arc::new(Privacy::new(shared.directory));
    let api = ChannelApi::new(shared.directory, access, shared.stopping.clone());
    let website = WebsiteHost::new(config, shared.directory, access, &privacy, api);
    shared.spawn(Arc::clone(&website).follow());
    shared.spawn(Arc::clone(&website).keep_recording());
    let guests = for_guests(config, access, &privacy, &website, shared);
    let lobby = Lobby { directory: Arc::clone(shared.directory), access: Arc::clone(access) };
    shared.spawn(rehearsal::collect(Arc::clone(shared.directory)));
    let plain = measurements
        .cmcd_route()
        .merge(guests)
        .merge(lobby.media_route())
        .merge(website.management_routes());
    let pages = pages::router().merge(pages::with_titles(&website)).merge(website.viewer_routes());
    let web_server = config.web_server.clone().map(|site| {
        let (address, patterns) = (site.listen, config.on_demand.patterns.clone());
        let check = WebServerCheck::new(site, patterns, privacy, Arc::clone(access), locator);
        shared.spawn(Arc::clone(&check).remove_old_marks());
        (address, check.router().layer(from_fn(layers::forbid_caching_by_default)))
    });
    let public = web::public(public, plain, Arc::clone(access), limiter, allowed);
    let from_nodes = from_fn_with_state(Arc::clone(access), authorize_forwarded);
    let public = public.merge(pages.route_layer(from_fn_with_state(for_pages, limit_requests)));
    Ok(ListenerRoutes {
        public: public.layer(from_fn(layers::forbid_caching_by_default)),
        nodes: nodes.into_axum_router().layer(from_nodes),
        web_server,
    })
}

/// Returns the services that both listeners have.
fn common_services(
    config: &NodeConfig,
    access: &Arc<Access>,
    locator: &Arc<Locator>,
    shared: &ServiceContext<'_>,
) -> Routes {
    let directory = shared.directory;
    let channels = ChannelApi::new(directory, access, shared.stopping.clone());
    let topology = TopologyApi { directory: Arc::clone(directory) };
    let cluster = ClusterApi {
        cluster: shared.cluster.clone(),
        directory: Arc::clone(directory),
        stopping: shared.stopping.clone(),
    };
    let signals = Arc::new(SignalRates::new());
    shared.spawn(Arc::clone(&signals).tidy());
    let peers = PeerApi::new(PeerNode {
        signals,
        directory: Arc::clone(directory),
        access: Arc::clone(access),
        limits: config.limits.clone(),
        stun_uris: config.stun_uris.clone(),
        stun: shared.stun.clone(),
        locator: Arc::clone(locator),
        records: shared.records.clone(),
    });
    let reports = ReportApi { directory: Arc::clone(directory), records: shared.records.clone() };
    let rehearsals = RehearsalApi {
        lobby: Lobby { directory: Arc::clone(directory), access: Arc::clone(access) },
        channels: Opaque::new(ChannelApi::new(directory, access, shared.stopping.clone())),
    };
    Routes::new(service!(ChannelServiceServer, Opaque::new(channels), MAX_BATCH))
        .add_service(service!(RehearsalServiceServer, rehearsals, MAX_REQUEST))
        .add_service(service!(TopologyServiceServer, Opaque::new(topology), MAX_REQUEST))
        .add_service(service!(ReportServiceServer, reports, MAX_REQUEST))
        .add_service(service!(ClusterServiceServer, Opaque::new(cluster), MAX_BACKUP_PART))
        // A `Send` call of an attached peer can reach any node. That node forwards it to the one
        // that holds the peer's stream.
        .add_service(service!(PeerServiceServer, Opaque::new(peers), MAX_PEER_MESSAGE))
}

/// Returns the services for other nodes.
fn services_for_nodes(common: Routes, shared: &ServiceContext<'_>) -> Routes {
    let directory = shared.directory;
    let streams = StreamService { directory: Arc::clone(directory) };
    common
        .add_service(SignerServiceServer::new(Opaque::new(SignerApi::new(directory, None))))
        .add_service(FileService(shared.records.clone()).server())
        .add_service(CellServiceServer::new(CellApi { directory: Arc::clone(directory) }))
        .add_service(GatewayLinkServiceServer::new(Opaque::new(streams)))
}

/// Returns the services for all clients.
fn public_services(
    common: Routes,
    access: &Arc<Access>,
    shared: &ServiceContext<'_>,
) -> Result<Routes, StartError> {
    let signer = SignerApi::new(shared.directory, Some(Arc::clone(access)));
    let api_tokens = AccessApi { access: Arc::clone(access) };
    let sites = SiteApi { registry: Arc::clone(&access.registry) };
    let events = EventApi {
        registry: Arc::clone(shared.directory.registry()),
        stopping: shared.stopping.clone(),
    };
    let health = HealthService::from_health_reporter(shared.readiness.health());
    let reflection = reflection::public().build_v1().map_err(StartError::Reflection)?;
    let older_reflection = reflection::public().build_v1alpha().map_err(StartError::Reflection)?;
    Ok(common
        .add_service(service!(SignerServiceServer, Opaque::new(signer), MAX_REQUEST))
        .add_service(service!(AccessServiceServer, api_tokens, MAX_REQUEST))
        .add_service(service!(EventServiceServer, Opaque::new(events), MAX_REQUEST))
        .add_service(service!(SiteServiceServer, sites, MAX_BATCH))
        .add_service(service!(HealthServer, health, MAX_REQUEST))
        .add_service(service!(reflection, MAX_REQUEST))
        .add_service(service!(older_reflection, MAX_REQUEST)))
}
