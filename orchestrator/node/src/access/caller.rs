//! The caller of an API method: its token, its address and its rights.

use std::net::IpAddr;
use std::sync::Arc;

use espalier_orchestrator_core::ChannelId;
use http::HeaderMap;
use tonic::{Request, Status};

use super::CallerSigner;
use crate::credentials::{AccessError, Account, Grant, Scope};
use crate::events::Event;

/// The caller of an API method. The access middleware adds it to the extensions of each request
/// that it admits.
#[derive(Clone)]
pub struct Caller {
    /// The name of the caller's API token, not its text.
    pub token: String,
    /// The client's address; `None` if the request came through a proxy that does not name the
    /// client.
    pub address: Option<IpAddr>,
    /// What the caller may do, and for which channels.
    pub grant: Grant,
    pub(super) signer: Arc<CallerSigner>,
}

impl Caller {
    /// Returns the caller of a request.
    ///
    /// # Errors
    /// If the request has no caller. The listeners refuse such requests earlier.
    pub fn of<T>(request: &Request<T>) -> Result<&Self, Status> {
        let caller = request.extensions().get::<Self>();
        caller.ok_or_else(|| AccessError::Missing.into())
    }

    /// Checks that the caller's token has this scope.
    ///
    /// # Errors
    /// If it does not.
    pub fn may(&self, scope: Scope) -> Result<(), AccessError> {
        match self.grant.can.contains(&scope) {
            true => Ok(()),
            false => Err(AccessError::Scope(scope)),
        }
    }

    /// Checks that the caller's token is valid for this channel.
    ///
    /// # Errors
    /// If it is not.
    pub fn may_reach(&self, channel: &ChannelId) -> Result<(), AccessError> {
        match self.grant.reaches(channel) {
            true => Ok(()),
            false => Err(AccessError::Channel(channel.to_string())),
        }
    }

    /// Adds a signed header with which another node accepts a forwarded call as this caller's.
    pub(crate) fn sign(&self, headers: &mut HeaderMap) {
        self.signer.write(self, headers);
    }

    /// Returns the event for a change that this caller makes.
    pub fn event(&self, kind: &'static str, text: &str) -> Event {
        Event {
            api_token: match &self.grant.customer {
                Some(customer) => format!("{customer}/{}", self.token),
                None => self.token.clone(),
            },
            address: self.address.map(|address| address.to_string()).unwrap_or_default(),
            ..Event::new(kind, text)
        }
    }

    /// Returns the event for a change of an account. `what` describes it, without the account's name.
    pub fn event_about(&self, kind: &'static str, what: &str, account: &impl Account) -> Event {
        let event = self.event(kind, &format!("{what} {}", account.name()));
        event.about(&account.name()).of_customer(account.owner())
    }

    /// Returns the event for a change of a channel. `what` describes it, without the channel's id.
    pub fn event_in(&self, kind: &'static str, what: &str, channel: &ChannelId) -> Event {
        self.event(kind, &format!("{what} {channel}")).of_channel(channel)
    }
}

/// Returns the caller of a request after checking that its token is valid for this channel.
pub fn reaching<T>(request: &Request<T>, channel: &ChannelId) -> Result<Caller, Status> {
    let caller = Caller::of(request)?;
    caller.may_reach(channel)?;
    Ok(caller.clone())
}
