//! The service `espalier.v1.TopologyService`.

use core::pin::Pin;
use std::sync::Arc;

use espalier_orchestrator_core::PeerId;
use espalier_proto::v1;
use espalier_proto::v1::topology_service_client::TopologyServiceClient;
use espalier_proto::v1::topology_service_server::TopologyService;
use futures::Stream;
use tonic::{Request, Response, Status};

use super::forward::{answer, answers, elsewhere};
use super::resource::channel_id;
use super::topology_changes::only_changes;
use super::{MAX_ANSWER, watch};
use crate::api::status::ChannelError;
use crate::api::topology_view;
use crate::channels::directory::Directory;
use espalier_proto::convert::Faults;

/// Implements the service. Calls are forwarded to the node that owns the channel.
pub(crate) struct TopologyApi {
    pub(crate) directory: Arc<Directory>,
}

fn client(
    transport: tonic::transport::Channel,
) -> TopologyServiceClient<tonic::transport::Channel> {
    TopologyServiceClient::new(transport).max_decoding_message_size(MAX_ANSWER)
}

fn wanted_peer(text: &str) -> Result<Option<PeerId>, ChannelError> {
    let mut faults = Faults::default();
    let peer = (!text.is_empty()).then(|| faults.parse("peer", text));
    faults.result(Some(peer.flatten())).map_err(ChannelError::Invalid)
}

#[tonic::async_trait]
impl TopologyService for TopologyApi {
    async fn get_topology(
        &self,
        request: Request<v1::GetTopologyRequest>,
    ) -> Result<Response<v1::Topology>, Status> {
        let id = channel_id("channel", &request.get_ref().channel)?;
        if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
            return answer(client(owner).get_topology(request).await);
        }
        let channel = self.directory.find_current(&id).await?;
        let view = channel.actor()?.view().await?;
        Ok(Response::new(topology_view::topology_out(&view)))
    }

    type WatchTopologyStream = Pin<Box<dyn Stream<Item = Result<v1::Topology, Status>> + Send>>;

    async fn watch_topology(
        &self,
        request: Request<v1::WatchTopologyRequest>,
    ) -> Result<Response<Self::WatchTopologyStream>, Status> {
        let id = channel_id("channel", &request.get_ref().channel)?;
        if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
            let states = answer(client(owner).watch_topology(request).await)?;
            return Ok(Response::new(Box::pin(answers(states.into_inner()))));
        }
        let v1::WatchTopologyRequest { peer, changes, .. } = request.into_inner();
        let peer = wanted_peer(&peer)?;
        let channel = self.directory.find_current(&id).await?;
        let states = watch::states(channel, move |_, view| {
            let mut topology =
                topology_view::topology_of(view, |one| peer.is_none_or(|wanted| wanted == one));
            if changes {
                for node in &mut topology.nodes {
                    node.health = None;
                }
            }
            topology
        })?;
        Ok(Response::new(if changes { Box::pin(only_changes(states)) } else { Box::pin(states) }))
    }

    async fn check_topology(
        &self,
        request: Request<v1::CheckTopologyRequest>,
    ) -> Result<Response<v1::CheckTopologyResponse>, Status> {
        let id = channel_id("channel", &request.get_ref().channel)?;
        if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
            return answer(client(owner).check_topology(request).await);
        }
        let channel = self.directory.find_current(&id).await?;
        let report = channel.actor()?.check().await?;
        Ok(Response::new(v1::CheckTopologyResponse {
            findings: report.findings.iter().map(topology_view::finding_out).collect(),
            peers_checked: u32::try_from(report.peers).unwrap_or(u32::MAX),
        }))
    }
}
