//! A node in the test's process, and clients for its API.

use std::collections::HashMap;

use espalier_orchestrator_api::{Install, Node, no_features};
use espalier_orchestrator_node::config::NodeConfig;
use espalier_proto::v1;
use espalier_proto::v1::access_service_client::AccessServiceClient;
use espalier_proto::v1::channel_service_client::ChannelServiceClient;
use espalier_proto::v1::signer_service_client::SignerServiceClient;
use espalier_proto::v1::topology_service_client::TopologyServiceClient;
use tonic::metadata::MetadataValue;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::peer::{FakePeer, hex};
use crate::requests::{create_request, token_request};
use crate::wait::until;

/// Adds a token to every call.
#[derive(Clone)]
pub struct Bearer(Option<MetadataValue<tonic::metadata::Ascii>>);

impl Bearer {
    /// Sends this token.
    pub fn new(token: &str) -> Self {
        Self(Some(format!("Bearer {token}").parse().unwrap()))
    }

    /// Sends no token.
    pub fn nothing() -> Self {
        Self(None)
    }
}

impl tonic::service::Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

/// A connection whose calls have a token.
pub type Authed = InterceptedService<Channel, Bearer>;

/// A node for one test.
pub struct TestNode {
    /// The node itself.
    pub node: Node,
    /// A connection to it.
    pub transport: Channel,
    /// The admin's API token.
    pub token: String,
}

impl TestNode {
    /// Starts a node without features, configured as by `--dev`.
    pub async fn dev() -> Self {
        Self::start(NodeConfig::dev()).await
    }

    /// Starts a node without features, on a free port.
    pub async fn start(config: NodeConfig) -> Self {
        Self::with_features(config, no_features()).await
    }

    /// Starts a node with features, on a free port.
    pub async fn with_features(mut config: NodeConfig, install: Install) -> Self {
        config.listen = ([127, 0, 0, 1], 0).into();
        Self::of(Node::start(config, install).await.unwrap()).await
    }

    /// Connects to a running node.
    pub async fn of(node: Node) -> Self {
        let transport = Channel::from_shared(node.endpoint()).unwrap().connect().await.unwrap();
        let token = node.admin_token().unwrap().to_owned();
        Self { node, transport, token }
    }

    /// Returns the admin's client for channels.
    pub fn channels(&self) -> ChannelServiceClient<Authed> {
        self.channels_as(Bearer::new(&self.token))
    }

    /// Returns another caller's.
    pub fn channels_as(&self, bearer: Bearer) -> ChannelServiceClient<Authed> {
        ChannelServiceClient::with_interceptor(self.transport.clone(), bearer)
    }

    /// Returns a caller's client for accounts.
    pub fn access_as(&self, bearer: Bearer) -> AccessServiceClient<Authed> {
        AccessServiceClient::with_interceptor(self.transport.clone(), bearer)
    }

    /// Returns the admin's client for trees.
    pub fn topology(&self) -> TopologyServiceClient<Authed> {
        let bearer = Bearer::new(&self.token);
        TopologyServiceClient::with_interceptor(self.transport.clone(), bearer)
    }

    /// Returns a caller's client for statements.
    pub fn signer_as(&self, bearer: Bearer) -> SignerServiceClient<Authed> {
        SignerServiceClient::with_interceptor(self.transport.clone(), bearer)
    }

    /// Creates a channel.
    pub async fn create(&self, id: &str, origin_uri: &str) -> v1::Channel {
        let request = create_request(id, origin_uri);
        self.channels().create_channel(request).await.unwrap().into_inner()
    }

    /// Returns a channel.
    pub async fn get(&self, id: &str) -> v1::Channel {
        let name = format!("channels/{id}");
        self.channels().get_channel(v1::GetChannelRequest { name }).await.unwrap().into_inner()
    }

    /// Waits until the channel's signer has reported its tracks.
    pub async fn tracks(&self, id: &str) -> Vec<v1::TrackStatus> {
        until(|| async {
            let tracks = self.get(id).await.tracks;
            (!tracks.is_empty()).then_some(tracks)
        })
        .await
    }

    /// Issues a token that also admits relays.
    pub async fn viewer_token(&self, id: &str) -> String {
        let request = v1::IssueViewerTokenRequest {
            channel: format!("channels/{id}"),
            ttl: Some(prost_types::Duration { seconds: 3600, nanos: 0 }),
            role: v1::PeerRole::Relay.into(),
        };
        self.channels().issue_viewer_token(request).await.unwrap().into_inner().token
    }

    /// Joins a channel with a new token, as a peer that the node admits.
    pub async fn peer(&self, open: v1::Open) -> FakePeer {
        let token = self.viewer_token(&open.channel).await;
        FakePeer::join(self, &token, open).await.unwrap()
    }

    /// Returns the places in a channel's tree, by peer.
    pub async fn nodes(&self, id: &str) -> HashMap<String, v1::Node> {
        let request = v1::GetTopologyRequest { channel: format!("channels/{id}") };
        let topology = self.topology().get_topology(request).await.unwrap().into_inner();
        topology.nodes.into_iter().map(|node| (node.peer.clone(), node)).collect()
    }

    /// Waits until the peer's place in the tree is in the wanted state.
    pub async fn node_when(
        &self,
        id: &str,
        peer: u64,
        wanted: impl Fn(&v1::Node) -> bool,
    ) -> v1::Node {
        until(|| async { self.nodes(id).await.remove(&hex(peer)).filter(|node| wanted(node)) })
            .await
    }
}

/// Creates a customer, and returns its API token `admin`.
pub async fn customer(node: &TestNode, customer: v1::Customer) -> Bearer {
    let mut operator = node.access_as(Bearer::new(&node.token));
    let token = token_request("admin", "all", &customer.name);
    let customer = Some(customer);
    operator.create_customer(v1::CreateCustomerRequest { customer }).await.unwrap();
    Bearer::new(&operator.create_api_token(token).await.unwrap().into_inner().token)
}
