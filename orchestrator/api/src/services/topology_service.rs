//! The service `espalier.v1.TopologyService`.
//!
//! The owner of a cell answers calls about it. The owner of a channel's cell 0 answers those about the
//! whole channel, for which it asks the owners of the other cells.

use core::pin::Pin;
use std::sync::Arc;

use espalier_orchestrator_core::PeerId;
use espalier_orchestrator_core::state::CellPhase;
use espalier_orchestrator_node::access::Caller;
use espalier_orchestrator_node::channels::ChannelError;
use espalier_orchestrator_node::channels::directory::{Channel, Directory, LocalCell};
use espalier_orchestrator_node::forward::{answer, elsewhere, elsewhere_in, forwarded_for};
use espalier_orchestrator_node::owner::cell::HandleError;
use espalier_orchestrator_node::owner::ownership::MAX_ANSWER;
use espalier_proto::convert::Faults;
use espalier_proto::v1;
use espalier_proto::v1::topology_service_client::TopologyServiceClient;
use espalier_proto::v1::topology_service_server::TopologyService;
use futures::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _};
use tonic::transport::Channel as Transport;
use tonic::{Request, Response, Status};

use super::resource::{cell_name, channel_or_cell};
use super::topology_changes::only_changes;
use super::{topology_view, watch};

/// The most viewers whose trees one answer contains.
const MAX_VIEWERS: usize = 250_000;
/// How many cells are asked at the same time.
const ASKED_AT_ONCE: usize = 16;

/// Implements the service.
pub(crate) struct TopologyApi {
    pub directory: Arc<Directory>,
}

/// The part of a channel that a caller asks for.
#[derive(Clone)]
struct Selection {
    caller: Caller,
    channel: Arc<Channel>,
    cell: Option<u32>,
    peer: Option<PeerId>,
}

fn client(transport: Transport) -> TopologyServiceClient<Transport> {
    TopologyServiceClient::new(transport).max_decoding_message_size(MAX_ANSWER)
}

fn wanted_peer(text: &str) -> Result<Option<PeerId>, ChannelError> {
    let mut faults = Faults::default();
    let peer = (!text.is_empty()).then(|| faults.parse("peer", text));
    faults.result(Some(peer.flatten())).map_err(ChannelError::Invalid)
}

/// Who answers a call.
enum Answerer<T> {
    OtherNode(Transport, Request<T>),
    ThisNode(Selection),
}

impl TopologyApi {
    async fn answerer<T: Clone + prost::Message>(
        &self,
        name: &str,
        request: &Request<T>,
    ) -> Result<Answerer<T>, Status> {
        let (id, cell) = channel_or_cell("channel", name)?;
        let shard = self.directory.shard_of_cell(&id.cell(cell.unwrap_or(0)));
        if let Some((owner, request)) = elsewhere_in(&self.directory, &id, shard, request).await? {
            return Ok(Answerer::OtherNode(owner, request));
        }
        let channel = match cell {
            None | Some(0) => self.directory.find_current(&id).await?,
            Some(_) => self.directory.find(id.as_str())?,
        };
        let caller = Caller::of(request)?.clone();
        Ok(Answerer::ThisNode(Selection { caller, channel, cell, peer: None }))
    }
}

impl Selection {
    /// Returns the selected cells that have started.
    fn cells(&self) -> Result<Vec<Arc<LocalCell>>, ChannelError> {
        let cells = &self.channel.cells;
        if let Some(number) = self.cell {
            return Ok(vec![cells.get(number).ok_or(ChannelError::NoCell(number))?]);
        }
        if let Some(peer) = self.peer.filter(|_| cells.table.borrow().is_divided()) {
            return Ok(self.channel.cells_with(peer));
        }
        let table = cells.table.borrow();
        let started = table.cells.iter().filter(|cell| cell.phase != CellPhase::Starting);
        Ok(started.filter_map(|cell| cells.get(cell.number)).collect())
    }

    /// Returns a client for the owner of a cell that this node does not own.
    fn owner_of(&self, cell: &LocalCell) -> Result<TopologyServiceClient<Transport>, HandleError> {
        let ownership = &self.channel.ownership;
        let owner = *ownership.owner(cell.shard()).borrow();
        let other = owner.filter(|owner| *owner != ownership.this());
        other.and_then(|owner| ownership.transport(owner)).map(client).ok_or(HandleError::NoOwner)
    }

    async fn topology(self) -> Result<v1::Topology, Status> {
        let cells = self.cells()?;
        let viewers: usize = cells.iter().map(|cell| self.channel.viewers_in(cell.id.number)).sum();
        if viewers > MAX_VIEWERS && cells.len() > 1 {
            return Err(ChannelError::TooLarge { viewers, limit: MAX_VIEWERS }.into());
        }
        let asked: Vec<_> = cells.iter().map(|cell| self.topology_of(cell).boxed()).collect();
        let each = futures::stream::iter(asked).buffered(ASKED_AT_ONCE);
        let mut all = v1::Topology::default();
        for cell in each.try_collect::<Vec<_>>().await? {
            all.generation = all.generation.or(cell.generation);
            all.nodes.extend(cell.nodes);
        }
        if let Some(peer) = self.peer.map(|peer| peer.to_string()) {
            all.nodes.retain(|node| node.peer == peer);
        }
        Ok(all)
    }

    async fn topology_of(&self, cell: &LocalCell) -> Result<v1::Topology, Status> {
        if let Ok(actor) = cell.actor() {
            return Ok(topology_view::topology_out(&actor.trees().await?, cell.id.number));
        }
        let request = v1::GetTopologyRequest { channel: cell_name(&cell.id) };
        let request = forwarded_for(&self.caller, request);
        Ok(answer(self.owner_of(cell)?.get_topology(request).await)?.into_inner())
    }

    async fn check(&self) -> Result<v1::CheckTopologyResponse, Status> {
        let cells = self.cells()?;
        let asked: Vec<_> = cells.iter().map(|cell| self.check_cell(cell).boxed()).collect();
        let each = futures::stream::iter(asked).buffered(ASKED_AT_ONCE);
        let mut all = v1::CheckTopologyResponse::default();
        for cell in each.try_collect::<Vec<_>>().await? {
            all.peers_checked += cell.peers_checked;
            all.findings.extend(cell.findings);
        }
        Ok(all)
    }

    async fn check_cell(&self, cell: &LocalCell) -> Result<v1::CheckTopologyResponse, Status> {
        if let Ok(actor) = cell.actor() {
            let report = actor.check().await?;
            return Ok(v1::CheckTopologyResponse {
                findings: report.findings.iter().map(topology_view::finding_out).collect(),
                peers_checked: u32::try_from(report.peers).unwrap_or(u32::MAX),
            });
        }
        let request = v1::CheckTopologyRequest { channel: cell_name(&cell.id) };
        let request = forwarded_for(&self.caller, request);
        Ok(answer(self.owner_of(cell)?.check_topology(request).await)?.into_inner())
    }
}

impl TopologyService for TopologyApi {
    async fn get_topology(
        &self,
        request: Request<v1::GetTopologyRequest>,
    ) -> Result<Response<v1::Topology>, Status> {
        match self.answerer(&request.get_ref().channel, &request).await? {
            Answerer::OtherNode(node, request) => answer(client(node).get_topology(request).await),
            Answerer::ThisNode(selection) => selection.topology().await.map(Response::new),
        }
    }

    type WatchTopologyStream = Pin<Box<dyn Stream<Item = Result<v1::Topology, Status>> + Send>>;

    async fn watch_topology(
        &self,
        request: Request<v1::WatchTopologyRequest>,
    ) -> Result<Response<Self::WatchTopologyStream>, Status> {
        let (id, cell) = channel_or_cell("channel", &request.get_ref().channel)?;
        if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
            let states = answer(client(owner).watch_topology(request).await)?;
            return Ok(Response::new(Box::pin(states.into_inner().map(answer))));
        }
        let caller = Caller::of(&request)?.clone();
        let v1::WatchTopologyRequest { peer, changes, .. } = request.into_inner();
        let peer = wanted_peer(&peer)?;
        let channel = self.directory.find_current(&id).await?;
        let selection = Selection { caller, channel: Arc::clone(&channel), cell, peer };
        let states = watch::states(channel, move |_, _| {
            let topology = selection.clone().topology();
            Box::pin(async move {
                let mut topology = topology.await?;
                if changes {
                    topology.nodes.iter_mut().for_each(|node| node.health = None);
                }
                Ok(topology)
            })
        })?;
        Ok(Response::new(if changes { Box::pin(only_changes(states)) } else { Box::pin(states) }))
    }

    async fn check_topology(
        &self,
        request: Request<v1::CheckTopologyRequest>,
    ) -> Result<Response<v1::CheckTopologyResponse>, Status> {
        match self.answerer(&request.get_ref().channel, &request).await? {
            Answerer::OtherNode(node, request) => {
                answer(client(node).check_topology(request).await)
            }
            Answerer::ThisNode(selection) => selection.check().await.map(Response::new),
        }
    }
}
