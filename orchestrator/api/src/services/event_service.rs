//! The service `espalier.v1.EventService`.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use espalier_orchestrator_core::state::EVENTS_FORMAT;
use espalier_orchestrator_node::access::Caller;
use espalier_orchestrator_node::channels::ChannelError;
use espalier_orchestrator_node::credentials::{Account as _, Grant, Scope, Webhook, matches};
use espalier_orchestrator_node::events::{Event, TYPES};
use espalier_orchestrator_node::registry::{Delivery, Registry, delivery_key};
use espalier_orchestrator_node::secret;
use espalier_orchestrator_node::status::{events_gone, invalid};
use espalier_proto::convert::Faults;
use espalier_proto::v1;
use espalier_proto::v1::event_service_server::EventService;
use espalier_signer::{KEEPALIVE, without_secrets};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::accounts::{self, check_name};
use super::channel_requests::check_uri;
use super::resource::short;
use super::topology_view::timestamp_ms;

/// The most events in one message.
const PAGE: usize = 500;
/// The most webhooks of one customer.
const MAX_WEBHOOKS: usize = 5;

/// Implements the service.
pub(crate) struct EventApi {
    pub registry: Arc<Registry>,
    pub stopping: CancellationToken,
}

impl EventService for EventApi {
    type WatchEventsStream = BoxStream<'static, Result<v1::WatchEventsResponse, Status>>;

    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> Result<Response<Self::WatchEventsStream>, Status> {
        let grant = Caller::of(&request)?.grant.clone();
        let v1::WatchEventsRequest { after, types } = request.into_inner();
        check_types("types", &types)?;
        self.registry.require_format(EVENTS_FORMAT).await?;
        self.registry.current_accounts().await?;
        let (dropped, newest) = self.registry.event_numbers();
        let position = match after {
            None => newest,
            Some(0) => dropped,
            Some(after) if after > newest => return Err(events_gone(dropped, newest)),
            Some(after) => after,
        };
        let created = grant
            .customer
            .as_ref()
            .and_then(|customer| self.registry.creation_of(customer, position));
        let position = created.map_or(position, |event| event.number - 1);
        let watch = EventWatch {
            registry: Arc::clone(&self.registry),
            stopping: self.stopping.clone(),
            grant,
            types,
            position,
            is_caught_up: false,
        };
        let messages = futures::stream::try_unfold(watch, |mut watch| async move {
            Ok(Some((watch.next().await?, watch)))
        });
        Ok(Response::new(messages.boxed()))
    }

    async fn create_webhook(
        &self,
        request: Request<v1::CreateWebhookRequest>,
    ) -> Result<Response<v1::CreateWebhookResponse>, Status> {
        let caller = Caller::of(&request)?.clone();
        caller.may(Scope::ChannelsRead)?;
        let wanted = request.into_inner().webhook.unwrap_or_default();
        let name = check_name("webhook.name", &wanted.name)?;
        let mut faults = Faults::default();
        check_uri(&mut faults, "webhook.uri", &wanted.uri);
        faults.result(Some(())).map_err(invalid)?;
        check_types("webhook.types", &wanted.types)?;
        let accounts = self.registry.current_accounts().await?;
        let mut grant = accounts::inherited(&accounts, &caller, &wanted.customer)?;
        grant.can.retain(|scope| matches!(scope, Scope::ChannelsRead | Scope::AuthRead));
        let webhook =
            Webhook { name, uri: wanted.uri, types: wanted.types, secret: secret::random(), grant };
        accounts::check_new(&accounts.stored.webhooks, &webhook, &caller, MAX_WEBHOOKS)?;
        let delivery =
            Delivery { position: self.registry.event_numbers().1, problem: String::new() };
        let begin = vec![self.registry.delivery_op(&webhook, &delivery)?];
        let event = caller.event_about("webhook.created", "created webhook", &webhook);
        self.registry.put_account(&webhook, begin, event).await?;
        Ok(Response::new(v1::CreateWebhookResponse {
            secret: format!("whsec_{}", STANDARD.encode(webhook.secret)),
            webhook: Some(describe(&webhook, delivery)),
        }))
    }

    async fn list_webhooks(
        &self,
        request: Request<v1::ListWebhooksRequest>,
    ) -> Result<Response<v1::ListWebhooksResponse>, Status> {
        let accounts = self.registry.current_accounts().await?;
        let visible = accounts::visible(&accounts.stored.webhooks, Caller::of(&request)?);
        let described =
            visible.into_iter().map(|webhook| describe(webhook, self.registry.delivery(webhook)));
        Ok(Response::new(v1::ListWebhooksResponse { webhooks: described.collect() }))
    }

    async fn delete_webhook(
        &self,
        request: Request<v1::DeleteWebhookRequest>,
    ) -> Result<Response<()>, Status> {
        let caller = Caller::of(&request)?;
        let wanted = request.get_ref();
        let accounts = self.registry.current_accounts().await?;
        let owner = accounts::customer(&accounts, caller, &wanted.customer)?;
        let webhook = accounts::find(&accounts.stored.webhooks, (owner, &wanted.name), caller)?;
        let event = caller.event_about("webhook.deleted", "deleted webhook", webhook);
        let keys = vec![webhook.key(), delivery_key(webhook)];
        Ok(Response::new(self.registry.drop_accounts(keys, event).await?))
    }
}

/// One caller's stream of events.
struct EventWatch {
    registry: Arc<Registry>,
    stopping: CancellationToken,
    grant: Grant,
    types: Vec<String>,
    position: u64,
    /// Whether the last message said so.
    is_caught_up: bool,
}

impl EventWatch {
    async fn next(&mut self) -> Result<v1::WatchEventsResponse, Status> {
        let until = Instant::now() + KEEPALIVE;
        loop {
            if self.is_caught_up {
                let news = timeout_at(until, self.registry.event_after(self.position));
                let waited = self.stopping.run_until_cancelled(news).await;
                let _silent = waited.ok_or(ChannelError::Stopping)?;
            }
            let page = self.registry.events(self.position, PAGE, &self.grant, &self.types);
            if page.lost > 0 {
                let (dropped, newest) = self.registry.event_numbers();
                return Err(events_gone(dropped, newest));
            }
            self.position = page.position;
            if !page.events.is_empty() || !self.is_caught_up || Instant::now() >= until {
                self.is_caught_up = page.is_last;
                return Ok(v1::WatchEventsResponse {
                    events: page.events.into_iter().map(event_out).collect(),
                    position: page.position,
                    caught_up: page.is_last,
                });
            }
        }
    }
}

fn check_types(field: &str, types: &[String]) -> Result<(), Status> {
    let is_known =
        |pattern: &str| pattern.len() < 64 && TYPES.iter().any(|kind| matches(pattern, kind));
    let problem = match types.iter().find(|pattern| !is_known(pattern)) {
        Some(unknown) => format!("`{}` matches none of {}", short(unknown), TYPES.join(", ")),
        None if types.len() > TYPES.len() => format!("has more than {} entries", TYPES.len()),
        None => return Ok(()),
    };
    Err(invalid(Faults::one(field, problem)))
}

fn event_out(event: Event) -> v1::Event {
    v1::Event {
        number: event.number,
        r#type: event.kind,
        time: Some(timestamp_ms(i64::try_from(event.time_ms).unwrap_or(i64::MAX))),
        channel: event.channel,
        customer: event.customer,
        subject: event.subject,
        text: event.text,
        api_token: event.api_token,
        address: event.address,
    }
}

fn describe(webhook: &Webhook, delivery: Delivery) -> v1::Webhook {
    v1::Webhook {
        name: webhook.name.clone(),
        uri: without_secrets(&webhook.uri),
        types: webhook.types.clone(),
        customer: webhook.owner().unwrap_or_default().to_owned(),
        position: delivery.position,
        problem: delivery.problem,
    }
}
