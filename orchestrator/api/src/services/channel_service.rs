//! The service `espalier.v1.ChannelService`.

use core::pin::Pin;
use core::time::Duration;
use std::sync::Arc;
use std::time::SystemTime;

use espalier_orchestrator_core::PeerId;
use espalier_orchestrator_node::access::{Access, Caller, reaching};
use espalier_orchestrator_node::channels::directory::{Directory, Refused, User};
use espalier_orchestrator_node::channels::{ChannelError, Condition, check_policy};
use espalier_orchestrator_node::forward::{answer, elsewhere, is_forwarded, retry_without_owner};
use espalier_orchestrator_node::owner::cell::HandleError;
use espalier_orchestrator_node::registry::{ChannelRecord, RegistryError, expiring_id};
use espalier_orchestrator_node::sessions::TOKEN_OF;
use espalier_proto::convert::Faults;
use espalier_proto::v1;
use espalier_proto::v1::channel_service_client::ChannelServiceClient;
use espalier_proto::v1::channel_service_server::ChannelService;
use espalier_token::{Claims, issue};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::channel_changes::{check_mask, check_update};
use super::channel_requests::{
    check_create, check_fixed, check_role, check_ttl, given_policy, invalid,
};
use super::channel_view::{describe_now, describe_with_census};
use super::predictions::predict;
use super::resource::channel_id;
use super::{batches, channel_list, watch};
use crate::services::{statistics, topology_view};

/// The longest token id, in bytes.
const MAX_TOKEN_ID: usize = 256;

/// How long `GetChannel` waits for an origin that was not being read.
const ORIGIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The most names that `WatchChannels` returns.
const MAX_NAMES: usize = 10_000;

/// Implements the service. Calls that need a channel's actor are forwarded to the node that owns
/// the channel.
pub struct ChannelApi {
    directory: Arc<Directory>,
    access: Arc<Access>,
    stopping: CancellationToken,
    /// Permits one prediction at a time, because each uses a whole CPU core.
    predictions: Arc<Semaphore>,
}

impl ChannelApi {
    /// Creates the service. Its streams end with `stopping`.
    pub fn new(
        directory: &Arc<Directory>,
        access: &Arc<Access>,
        stopping: CancellationToken,
    ) -> Self {
        Self {
            directory: Arc::clone(directory),
            access: Arc::clone(access),
            stopping,
            predictions: Arc::new(Semaphore::new(1)),
        }
    }
}

type Client = ChannelServiceClient<tonic::transport::Channel>;

impl ChannelService for ChannelApi {
    async fn create_channel(
        &self,
        request: Request<v1::CreateChannelRequest>,
    ) -> Result<Response<v1::Channel>, Status> {
        Box::pin(retry_without_owner(&self.directory, request, |request| async move {
            let wanted = check_create(request.get_ref().clone())?;
            let caller = Caller::of(&request)?.clone();
            if let Some((owner, request)) = elsewhere(&self.directory, &wanted.id, &request).await?
            {
                return answer(Client::new(owner).create_channel(request).await);
            }
            let channel = self.directory.create(wanted, &caller.grant).await?;
            let event = caller.event_in("channel.created", "created channel", &channel.id);
            let incarnation = channel.record.borrow().incarnation;
            let created = Condition::Created.to(1, (&channel.id, incarnation));
            self.directory.registry().record_change(Some(event), created).await?;
            Ok(Response::new(describe_now(&channel).await?))
        }))
        .await
    }

    async fn get_channel(
        &self,
        request: Request<v1::GetChannelRequest>,
    ) -> Result<Response<v1::Channel>, Status> {
        let id = channel_id("name", &request.get_ref().name)?;
        if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
            return answer(Client::new(owner).get_channel(request).await);
        }
        let channel = self.directory.find_current(&id).await?;
        let _reading = channel.look_at_origin(User::Watcher, ORIGIN_TIMEOUT).await;
        Ok(Response::new(describe_now(&channel).await?))
    }

    async fn list_channels(
        &self,
        request: Request<v1::ListChannelsRequest>,
    ) -> Result<Response<v1::ListChannelsResponse>, Status> {
        let caller = Caller::of(&request)?;
        let wanted = request.get_ref();
        let page = channel_list::page(&self.directory, caller, wanted, is_forwarded(&request));
        page.await.map(Response::new)
    }

    type StreamChannelsStream = BoxStream<'static, Result<v1::ListChannelsResponse, Status>>;

    async fn stream_channels(
        &self,
        request: Request<v1::ListChannelsRequest>,
    ) -> Result<Response<Self::StreamChannelsStream>, Status> {
        let directory = Arc::clone(&self.directory);
        let caller = Caller::of(&request)?.clone();
        let mut first = request.into_inner();
        if first.page_size == 0 {
            first.page_size = i32::MAX;
        }
        let pages = futures::stream::try_unfold(Some(first), move |wanted| {
            let directory = Arc::clone(&directory);
            let caller = caller.clone();
            async move {
                let Some(mut wanted) = wanted else {
                    return Ok(None);
                };
                let page = channel_list::page(&directory, &caller, &wanted, false).await?;
                wanted.page_token.clone_from(&page.next_page_token);
                Ok(Some((page, Some(wanted).filter(|request| !request.page_token.is_empty()))))
            }
        });
        Ok(Response::new(Box::pin(pages)))
    }

    async fn batch_create_channels(
        &self,
        request: Request<v1::BatchCreateChannelsRequest>,
    ) -> Result<Response<v1::BatchResponse>, Status> {
        let caller = Caller::of(&request)?.clone();
        let requests = request.into_inner().requests;
        batches::run(caller, requests, |one| self.create_channel(one)).await
    }

    async fn batch_delete_channels(
        &self,
        request: Request<v1::BatchDeleteChannelsRequest>,
    ) -> Result<Response<v1::BatchResponse>, Status> {
        let caller = Caller::of(&request)?.clone();
        let requests = request.into_inner().requests;
        batches::run(caller, requests, |one| self.delete_channel(one)).await
    }

    type WatchChannelsStream =
        Pin<Box<dyn Stream<Item = Result<v1::WatchChannelsResponse, Status>> + Send>>;

    async fn watch_channels(
        &self,
        request: Request<v1::WatchChannelsRequest>,
    ) -> Result<Response<Self::WatchChannelsStream>, Status> {
        let grant = Caller::of(&request)?.grant.clone();
        let registry = Arc::clone(self.directory.registry());
        // A node that has just started first gets what it has missed.
        registry.current_channels().await?;
        let read = move || {
            let known = registry.known_channels()?;
            let ids = known.after(None).filter(|id| grant.reaches(id));
            let names = ids.take(MAX_NAMES).map(|id| format!("channels/{id}"));
            Ok(v1::WatchChannelsResponse { names: names.collect() })
        };
        Ok(Response::new(Box::pin(watch::polled(self.stopping.clone(), read))))
    }

    async fn update_channel(
        &self,
        request: Request<v1::UpdateChannelRequest>,
    ) -> Result<Response<v1::Channel>, Status> {
        retry_without_owner(&self.directory, request, |request| async move {
            let wanted = request
                .get_ref()
                .channel
                .clone()
                .map(Box::new)
                .ok_or_else(|| invalid("channel", "is missing"))?;
            let id = channel_id("channel.name", &wanted.name)?;
            let caller = Caller::of(&request)?.clone();
            if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
                return answer(Box::pin(Client::new(owner).update_channel(request)).await);
            }
            let request = request.into_inner();
            let current = self.directory.find_current(&id).await?;
            let mask = request.update_mask.as_ref();
            check_fixed(&current.record.borrow(), &wanted, mask)?;
            let changes = check_update(&wanted, mask)?;
            let update = |record: &mut ChannelRecord| changes.apply(record);
            let channel = Box::pin(self.directory.update(&id, &wanted.etag, update)).await?;
            let event = caller.event_in("channel.updated", "changed channel", &id);
            self.directory.registry().record(event).await?;
            // The change is made, so a failure must not let the call be repeated with the old etag.
            let described = describe_now(&channel).await;
            Ok(Response::new(described.map_err(|_| RegistryError::Unknown)?))
        })
        .await
    }

    async fn delete_channel(
        &self,
        request: Request<v1::DeleteChannelRequest>,
    ) -> Result<Response<()>, Status> {
        retry_without_owner(&self.directory, request, |request| async move {
            let id = channel_id("name", &request.get_ref().name)?;
            let caller = Caller::of(&request)?.clone();
            if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
                return answer(Client::new(owner).delete_channel(request).await);
            }
            let request = request.into_inner();
            let event = caller.event_in("channel.deleted", "deleted channel", &id);
            self.directory.delete(&id, &request.etag, event).await?;
            Ok(Response::new(()))
        })
        .await
    }

    async fn get_history(
        &self,
        request: Request<v1::GetHistoryRequest>,
    ) -> Result<Response<v1::History>, Status> {
        let id = channel_id("name", &request.get_ref().name)?;
        if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
            return answer(Client::new(owner).get_history(request).await);
        }
        let channel = self.directory.find_current(&id).await?;
        let past = channel.actor()?.history().await?;
        Ok(Response::new(statistics::history_out(&past)))
    }

    type WatchChannelStream = Pin<Box<dyn Stream<Item = Result<v1::Channel, Status>> + Send>>;

    async fn watch_channel(
        &self,
        request: Request<v1::WatchChannelRequest>,
    ) -> Result<Response<Self::WatchChannelStream>, Status> {
        let id = channel_id("name", &request.get_ref().name)?;
        if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
            let states = answer(Client::new(owner).watch_channel(request).await)?;
            return Ok(Response::new(Box::pin(states.into_inner().map(answer))));
        }
        let channel = self.directory.find_current(&id).await?;
        let states = watch::states(channel, |channel, summary| {
            Box::pin(std::future::ready(Ok(describe_with_census(channel, summary))))
        })?;
        Ok(Response::new(Box::pin(states)))
    }

    async fn plan_channel(
        &self,
        request: Request<v1::PlanChannelRequest>,
    ) -> Result<Response<v1::PlanChannelResponse>, Status> {
        let id = channel_id("name", &request.get_ref().name)?;
        if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
            return answer(Client::new(owner).plan_channel(request).await);
        }
        let request = request.into_inner();
        let channel = self.directory.find_current(&id).await?;
        let paths = request.update_mask.unwrap_or_default().paths;
        let mask = check_mask(&paths, request.policy.is_some())?;
        let given = given_policy("policy", request.policy.as_ref())?;
        let wanted = mask.apply(&channel.record.borrow().policy, &given);
        let policy = check_policy(&wanted)?;
        let turn = Arc::clone(&self.predictions)
            .try_acquire_owned()
            .map_err(|_taken| HandleError::Busy)?;
        Ok(Response::new(predict(turn, &channel, policy).await?))
    }

    async fn issue_viewer_token(
        &self,
        request: Request<v1::IssueViewerTokenRequest>,
    ) -> Result<Response<v1::IssueViewerTokenResponse>, Status> {
        let id = channel_id("channel", &request.get_ref().channel)?;
        reaching(&request, &id)?;
        let ttl = check_ttl(request.get_ref().ttl)?;
        let relay = check_role(request.get_ref().role)?;
        let channel = self
            .directory
            .find_anywhere(&id)
            .await?
            .ok_or_else(|| ChannelError::NotFound(id.to_string()))?;
        // A viewer is about to come, and should find statements.
        channel.demand.note(User::Viewer);
        let claims =
            Claims::new(channel.id.as_str(), espalier_orchestrator_node::clock::time(), ttl);
        let claims = Claims {
            id: expiring_id(claims.expires_at, &claims.id),
            relay,
            channel_created: Some(channel.record.borrow().create_time_ms),
            ..claims
        };
        let expires = Duration::from_secs(claims.expires_at);
        let keys = Arc::clone(&self.access.keys.borrow());
        let token = issue(&keys.issuer, &claims).map_err(|error| {
            tracing::error!(
                error = espalier_orchestrator_node::error_chain(&error),
                "a viewer token could not be signed"
            );
            Status::internal("the token could not be signed")
        })?;
        Ok(Response::new(v1::IssueViewerTokenResponse {
            token,
            expire_time: Some(topology_view::timestamp(SystemTime::UNIX_EPOCH + expires)),
            token_id: claims.id,
        }))
    }

    async fn remove_viewer(
        &self,
        request: Request<v1::RemoveViewerRequest>,
    ) -> Result<Response<()>, Status> {
        let id = channel_id("channel", &request.get_ref().channel)?;
        let caller = Caller::of(&request)?.clone();
        let mut faults = Faults::default();
        let peer = faults.parse("peer", &request.get_ref().peer);
        let peer: PeerId = faults.result(peer).map_err(ChannelError::Invalid)?;
        if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
            return answer(Client::new(owner).remove_viewer(request).await);
        }
        let channel = self.directory.remove_viewer(&id, peer).await?;
        let event =
            caller.event_in("viewer.removed", &format!("removed viewer {peer} from channel"), &id);
        self.directory.registry().record(event.about(&peer)).await?;
        Ok(Response::new(channel.token_revoked(peer).await?))
    }

    async fn revoke_viewer_token(
        &self,
        request: Request<v1::RevokeViewerTokenRequest>,
    ) -> Result<Response<()>, Status> {
        let id = channel_id("channel", &request.get_ref().channel)?;
        let caller = Caller::of(&request)?.clone();
        let token = request.get_ref().token_id.clone();
        if token.is_empty() || token.len() > MAX_TOKEN_ID {
            let problem = format!("is empty, or longer than {MAX_TOKEN_ID} bytes");
            return Err(invalid("token_id", &problem).into());
        }
        if let Some((owner, request)) = elsewhere(&self.directory, &id, &request).await? {
            return answer(Client::new(owner).revoke_viewer_token(request).await);
        }
        let event =
            caller.event_in("viewer_token.revoked", "revoked a viewer's token of channel", &id);
        let event = event.about(&token);
        let holder = request.metadata().get(TOKEN_OF).filter(|_| is_forwarded(&request));
        let token = match holder.and_then(|peer| peer.to_str().ok()?.parse().ok()) {
            Some(peer) => Refused::TokenOf(peer, token),
            None => Refused::Token(token),
        };
        self.directory.revoke(&id, token).await?;
        self.directory.registry().record(event).await?;
        Ok(Response::new(()))
    }
}
