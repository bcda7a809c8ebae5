//! `POST /stream`: tells a page the stream of a channel, or the channel of a stream.
//!
//! It needs no session, so a page can play before its viewer has agreed to anything.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use espalier_signer::without_secrets;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use serde::Serialize;
use tonic::Status;

use super::OnDemand;
use super::measurement_service::refusal;
use crate::access::{Access, ClientAddress, is_guest};
use crate::api::status::AccessError;
use crate::channels::directory::{Channel, Directory};

/// Implements the route.
pub(crate) struct StreamLookup {
    pub(crate) directory: Arc<Directory>,
    pub(crate) access: Arc<Access>,
    pub(crate) on_demand: OnDemand,
    pub(crate) stun: StunServers,
}

/// The STUN servers that viewers get, for `espalier check`.
#[derive(Serialize)]
pub(crate) struct StunServers {
    /// The host of the node's own service; empty: that of the node.
    pub(crate) host: String,
    pub(crate) ports: Vec<u32>,
    pub(crate) uris: Vec<String>,
}

#[derive(Serialize)]
struct Found<'a> {
    /// `None`: it is created on demand when the stream has begun.
    channel: Option<String>,
    source: String,
    viewer_address_parts: Vec<String>,
    stun: &'a StunServers,
}

impl StreamLookup {
    pub(crate) fn route(self: Arc<Self>) -> Router {
        Router::new().route("/stream", post(answer)).with_state(self)
    }

    /// Finds a channel. For a guest, a name that no channel has is one for the first pattern.
    async fn by_name(
        &self,
        name: &str,
        headers: &HeaderMap,
        address: ClientAddress,
    ) -> Result<Found<'_>, Status> {
        let claims = self.access.viewer(headers, address, name, false)?;
        let config = &self.on_demand.config;
        let unknown = is_guest(headers) && self.directory.find(name).is_err();
        if let Some(source) =
            config.patterns.first().and_then(|it| it.address(name)).filter(|_| unknown)
        {
            let viewer_address_parts = config.viewer_address_parts.clone();
            return Ok(Found { channel: None, source, viewer_address_parts, stun: &self.stun });
        }
        self.directory.check_guest(&claims)?;
        if let Ok(id) = name.parse() {
            self.directory.find_anywhere(&id).await?;
        }
        let channel = self.directory.find(name)?;
        // A removed guest can still watch, like everybody, and so can the others at its address.
        if !is_guest(headers) {
            channel.record.borrow().admit(&claims, None)?;
        }
        Ok(self.found(&channel))
    }

    async fn by_source(&self, source: &str, address: ClientAddress) -> Result<Found<'_>, Status> {
        let source = without_secrets(source);
        let mut known = self.directory.all();
        known.retain(|it| it.record.borrow().origin_uri.split('?').next() == Some(&source));
        if known.is_empty() {
            known.push(self.on_demand.channel(&source, address).await?);
        }
        let public = known.iter().find(|it| it.record.borrow().policy.public());
        Ok(self.found(public.ok_or(AccessError::NotPublic)?))
    }

    fn found(&self, channel: &Channel) -> Found<'_> {
        let record = channel.record.borrow();
        Found {
            channel: Some(channel.id.to_string()),
            source: record.origin_uri.clone(),
            viewer_address_parts: record.policy.viewer_address_parts.clone(),
            stun: &self.stun,
        }
    }
}

async fn answer(State(lookup): State<Arc<StreamLookup>>, request: Request) -> Response {
    let (mut head, _) = request.into_parts();
    head.headers.entry(AUTHORIZATION).or_insert(HeaderValue::from_static("Bearer public"));
    let address = ClientAddress::of(&head.extensions);
    let found = match url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes())
        .next()
    {
        Some((key, name)) if key == "channel" => {
            lookup.by_name(&name, &head.headers, address).await
        }
        Some((key, source)) if key == "source" => lookup.by_source(&source, address).await,
        Some(_) | None => Err(Status::invalid_argument("ask with ?channel=NAME or ?source=URL")),
    };
    match found {
        Ok(found) => ([(CONTENT_TYPE, "application/json")], serde_json::json!(found).to_string())
            .into_response(),
        Err(status) => refusal(&status).into_response(),
    }
}
