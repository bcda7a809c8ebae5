//! Creates public channels for the streams that `[on_demand]` describes, and deletes the idle ones.
//!
//! Anybody can ask. So a channel is only created for a stream that exists, and the requests to the origin
//! that find this out are limited too.
//!
//! Invariant: no public channel on demand has a part of a private channel's stream.

use core::num::NonZeroU32;
use core::time::Duration;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use espalier_orchestrator_core::ChannelId;
use espalier_orchestrator_node::access::{Access, ClientAddress};
use espalier_orchestrator_node::channels::directory::{Channel, Directory};
use espalier_orchestrator_node::config::OnDemandConfig;
use espalier_orchestrator_node::credentials::AccessError;
use espalier_orchestrator_node::metrics::limit_reached;
use espalier_orchestrator_node::registry::ChannelRecord;
use espalier_proto::v1;
use espalier_proto::v1::channel_service_server::ChannelService as _;
use governor::{DefaultDirectRateLimiter, DefaultKeyedRateLimiter, Quota, RateLimiter};
use sha2::{Digest as _, Sha256};
use tokio::sync::Mutex;
use tokio::time::Instant;
use tonic::{Request, Status};

use super::probes::Probes;
use crate::privacy::Privacy;
use crate::services::ChannelApi;

/// One network may have so many channels created, even if that is more than half of a limit.
const FEW: u8 = 4;
/// The longest pause between two searches for channels to delete.
const TIDY_INTERVAL: Duration = Duration::from_secs(10);

/// The channels on demand at this node.
pub(crate) struct OnDemand {
    pub(super) config: OnDemandConfig,
    directory: Arc<Directory>,
    access: Arc<Access>,
    pub(super) privacy: Arc<Privacy>,
    api: ChannelApi,
    probes: Probes,
    /// Held while a channel is created, so that a stream's first viewers count as one creation.
    creations: Mutex<Creations>,
}

/// The limits on new channels. One network gets at most half of each, because an origin may have one stream
/// under many names.
struct Creations {
    all: DefaultDirectRateLimiter,
    of_network: DefaultKeyedRateLimiter<IpAddr>,
    /// The network for which this node has created each channel.
    askers: BTreeMap<ChannelId, IpAddr>,
}

impl Creations {
    fn new(per_minute: NonZeroU32) -> Self {
        let half = NonZeroU32::new((per_minute.get() / 2).max(FEW.into())).unwrap_or(per_minute);
        Self {
            all: RateLimiter::direct(Quota::per_minute(per_minute)),
            of_network: RateLimiter::keyed(Quota::per_minute(half)),
            askers: BTreeMap::new(),
        }
    }

    /// Counts a new channel beside the existing ones. The error is the key of the limit that it would exceed.
    fn count(
        &mut self,
        (id, network): (&ChannelId, IpAddr),
        existing: &[Arc<Channel>],
        max_channels: usize,
    ) -> Result<(), &'static str> {
        self.of_network.retain_recent();
        self.askers.retain(|id, _| existing.iter().any(|channel| channel.id == *id));
        let own = self.askers.values().filter(|asker| **asker == network).count();
        if existing.len() >= max_channels || own >= (max_channels / 2).max(FEW.into()) {
            return Err("max_channels");
        }
        if self.of_network.check_key(&network).is_err() || self.all.check().is_err() {
            return Err("per_minute");
        }
        self.askers.insert(id.clone(), network);
        Ok(())
    }
}

impl OnDemand {
    pub(crate) fn new(
        config: OnDemandConfig,
        directory: &Arc<Directory>,
        access: &Arc<Access>,
        privacy: &Arc<Privacy>,
        api: ChannelApi,
    ) -> Self {
        Self {
            creations: Mutex::new(Creations::new(config.per_minute)),
            probes: Probes::new(),
            config,
            directory: Arc::clone(directory),
            access: Arc::clone(access),
            privacy: Arc::clone(privacy),
            api,
        }
    }

    /// Returns the channel of the stream at an address without a query, and creates it if necessary.
    pub(super) async fn channel(
        &self,
        source: &str,
        asker: ClientAddress,
    ) -> Result<Arc<Channel>, Status> {
        let name = self.config.patterns.iter().find_map(|pattern| pattern.name_in(source));
        let name = name.ok_or_else(|| {
            Status::not_found("no public channel has this stream, and no pattern in the node's [on_demand] fits it")
        })?;
        let read = async {
            let listing = self.directory.origins().listing(source, &Default::default()).await;
            listing.map(drop).map_err(|problem| problem.to_string())
        };
        self.probes.find(source, asker, Box::pin(read)).await?;
        self.expect_public(source).await?;
        let id = id_of(name, source);
        let mut creations = self.creations.lock().await;
        if let Ok(channel) = self.directory.find(id.as_str()) {
            return Ok(channel);
        }
        let full = |key| {
            limit_reached("on_demand_channels", asker.0);
            Status::resource_exhausted(format!(
                "the node has reached `{key}` in [on_demand], or your network half of it"
            ))
        };
        let existing = self.all();
        creations
            .count((&id, asker.network()), &existing, self.config.max_channels)
            .map_err(full)?;
        self.api.create_channel(self.request(&id, name, source)).await?;
        let channel = self.directory.find_anywhere(&id).await?;
        channel.ok_or_else(|| Status::unavailable("the channel was deleted meanwhile"))
    }

    /// Refuses a stream that has anything in common with a private one.
    pub(super) async fn expect_public(&self, source: &str) -> Result<(), AccessError> {
        let is_private = self.privacy.touches_private(source).await;
        if is_private { Err(AccessError::NotPublic) } else { Ok(()) }
    }

    fn request(
        &self,
        id: &ChannelId,
        name: &str,
        source: &str,
    ) -> Request<v1::CreateChannelRequest> {
        let channel = v1::Channel {
            origin_uri: source.to_owned(),
            policy: Some(v1::Policy {
                public: Some(true),
                allow_on_wifi: self.config.allow_on_wifi.then_some(true),
                viewer_address_parts: self.config.viewer_address_parts.clone(),
                ..Default::default()
            }),
            labels: [(ChannelRecord::ON_DEMAND.to_owned(), name.to_owned())].into(),
            ..Default::default()
        };
        let mut request = Request::new(v1::CreateChannelRequest {
            channel_id: id.to_string(),
            channel: Some(channel),
        });
        request.extensions_mut().insert(self.access.this_node());
        request
    }

    /// Returns the channels on demand, except those that the operator has made private. These must stay,
    /// or the next guest would get a public one.
    fn all(&self) -> Vec<Arc<Channel>> {
        let is_automatic = |record: &ChannelRecord| record.is_on_demand() && record.policy.public();
        self.directory
            .all()
            .into_iter()
            .filter(|channel| is_automatic(&channel.record.borrow()))
            .collect()
    }

    /// Deletes this node's channels on demand whose streams have become private. Never returns.
    pub(crate) async fn delete_private(&self) {
        let mut streams = self.directory.streams.subscribe();
        loop {
            let mut is_done = true;
            for channel in self.all() {
                let source = channel.record.borrow().origin_uri.clone();
                if self.privacy.touches_private(&source).await {
                    // Another node owns it, or will.
                    is_done = false;
                    if channel.actor().is_ok() {
                        self.delete(&channel.id, "deleted the channel of a private stream").await;
                    }
                }
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
            if is_done {
                // A private stream that was off the air may list other renditions by then.
                drop(tokio::time::timeout(self.tidy_interval(), streams.changed()).await);
            }
        }
    }

    fn tidy_interval(&self) -> Duration {
        TIDY_INTERVAL.min(self.config.idle / 4)
    }

    async fn delete(&self, id: &ChannelId, what: &str) {
        let event = self.access.this_node().event_in("channel.deleted", what, id);
        if let Err(error) = self.directory.delete(id, "", event).await {
            tracing::debug!(channel = %id, %error, "a channel on demand is deleted later");
        }
    }

    /// Deletes the idle channels that this node owns, as long as it has any pattern.
    pub(crate) async fn delete_idle(&self) {
        let mut idle_since = BTreeMap::new();
        while !self.config.patterns.is_empty() {
            tokio::time::sleep(self.tidy_interval()).await;
            self.probes.tidy();
            let is_idle = |channel: &Arc<Channel>| {
                channel.actor().is_ok_and(|actor| actor.watch().borrow().audience.peers == 0)
            };
            let since = |id: &ChannelId| idle_since.get(id).copied().unwrap_or_else(Instant::now);
            idle_since = self
                .all()
                .into_iter()
                .filter(is_idle)
                .map(|channel| (channel.id.clone(), since(&channel.id)))
                .collect();
            for (id, _) in idle_since
                .extract_if(.., |_, since| since.elapsed() >= self.config.idle)
                .collect::<Vec<_>>()
            {
                self.delete(&id, "deleted the idle channel").await;
            }
        }
    }
}

/// Returns a channel's id. The hash tells names apart that differ only in what an id cannot contain.
fn id_of(name: &str, source: &str) -> ChannelId {
    let plain = name
        .to_ascii_lowercase()
        .replace(|character: char| !character.is_ascii_alphanumeric(), "-");
    let id = format!("auto-{plain:.40}-{}", hex::encode(&Sha256::digest(source)[..6]));
    id.parse().expect("invariant: it has at most 58 permitted characters")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_network_leaves_half_of_the_creations_to_the_others() {
        let mut creations = Creations::new(OnDemandConfig::default().per_minute);
        let mut created = |host: u8| {
            let asker = (&id_of("evening", ""), IpAddr::from([192, 0, 2, host]));
            (0..15).take_while(|_| creations.count(asker, &[], 100).is_ok()).count()
        };
        assert!(created(1) < 10 && created(2) > 0);
    }
}
