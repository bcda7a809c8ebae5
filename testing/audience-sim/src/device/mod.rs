//! A viewer's device: its HTTP client, the proxy engine if it has one, and its players' open requests.
//!
//! ```text
//!  player ─┬─────────────────► client ─► the CDN
//!          └─► ProxyEngine ─┬─► client
//!                           └─► RelayEngine ─► client
//! ```

mod client;
mod proxy;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use espalier_peer_core::{FetchId, FetchRequest, PeerId};
use espalier_peer_proxy::{Event, PlayerRequest, ProxyEngine, RequestId};
use http::{HeaderMap, StatusCode};

use self::client::Client;
pub(crate) use self::client::{Reply, Request, ranged};
use crate::action::Action;
use crate::lines::Ticket;
use crate::network::Network;

/// The folder that a proxy serves.
pub(crate) const LOCAL: &str = "http://localhost/demo/";

#[derive(Debug, Default)]
pub(crate) struct Device {
    client: Client,
    pub(crate) proxy: Option<ProxyEngine>,
    /// When the proxy is woken next.
    wake: Option<Duration>,
    last_request: u64,
    responses: BTreeMap<u64, Response>,
    /// The relay engine's downloads that the proxy knows of.
    downloads: BTreeMap<FetchId, FetchRequest>,
    /// The bytes that the relay engine counts as downloads, although the player has made these.
    pub(crate) reused_bytes: u64,
}

/// What a player has got for a request.
#[derive(Debug, Clone, Default)]
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    /// The URL that has answered.
    pub(crate) url: String,
    pieces: Vec<Bytes>,
    pub(crate) has_broken_off: bool,
    /// How long it took, if the player is told that.
    pub(crate) took: Option<Duration>,
    is_over: bool,
    /// The request's headers, in case the proxy redirects it.
    headers: HeaderMap,
}

impl Response {
    pub(crate) fn finish(&mut self, status: StatusCode, body: Bytes) {
        self.status = status;
        self.pieces = vec![body];
        self.is_over = true;
    }

    pub(crate) fn body(&self) -> Vec<u8> {
        self.pieces.concat()
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body()).into_owned()
    }

    pub(crate) fn is_success(&self) -> bool {
        self.status.is_success() && !self.has_broken_off
    }
}

impl Network {
    pub(crate) fn device(&mut self, peer: PeerId) -> &mut Device {
        self.devices.entry(peer).or_default()
    }

    /// Returns the number of a player's new request.
    pub(crate) fn open_response(&mut self, peer: PeerId, url: &str, headers: HeaderMap) -> u64 {
        let device = self.device(peer);
        device.last_request += 1;
        let id = device.last_request;
        let response = Response { url: url.to_owned(), headers, ..Response::default() };
        device.responses.insert(id, response);
        id
    }

    /// Sends a player's request, to its proxy if the URL is below [`LOCAL`]. Returns its number.
    pub(crate) fn get(&mut self, peer: PeerId, url: &str, headers: HeaderMap) -> u64 {
        let id = self.open_response(peer, url, headers.clone());
        let Some(target) = url.strip_prefix("http://localhost") else {
            self.get_directly(peer, id, url, &headers);
            return id;
        };
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let request =
            PlayerRequest { path: path.into(), query: query.into(), headers, is_head: false };
        self.at(self.now, Action::tell_proxy(peer, Event::Request(RequestId(id), request)));
        id
    }

    fn get_directly(&mut self, peer: PeerId, id: u64, url: &str, headers: &HeaderMap) {
        let is_playlist = url.contains(".m3u8") || url.contains(".mpd");
        let reply = if is_playlist {
            self.read_playlist(peer, url, Duration::ZERO, &|_, _| headers.clone())
        } else {
            self.send_request(peer, url, None, &|_, _| headers.clone())
        };
        let ticket = Ticket::Player(id);
        let pieces = reply.map(|Reply { head, body, sent }| {
            let arrive = Action::new(move |network| {
                network.lines().finish(peer, ticket);
                network.change_response(peer, id, |response| {
                    response.url = head.url;
                    response.finish(head.status, body);
                });
            });
            (sent, arrive)
        });
        let now = self.now;
        self.lines().request(peer, ticket, !is_playlist, pieces.into_iter().collect(), now);
    }

    pub(crate) fn change_response(
        &mut self,
        peer: PeerId,
        id: u64,
        change: impl FnOnce(&mut Response),
    ) {
        self.device(peer).responses.get_mut(&id).into_iter().next().map(change);
    }

    /// Returns the response to a player's request, once it is over.
    pub(crate) fn take_response(&mut self, peer: PeerId, id: u64) -> Option<Response> {
        let responses = &mut self.device(peer).responses;
        responses.get(&id)?.is_over.then(|| responses.remove(&id))?
    }

    /// Closes a player's request.
    pub(crate) fn abandon(&mut self, peer: PeerId, id: u64) {
        self.device(peer).responses.remove(&id);
        self.abandon_in_page(peer, id);
        self.lines().cancel(peer, |ticket| ticket == Ticket::Player(id));
        self.at(self.now, Action::tell_proxy(peer, Event::Abandoned(RequestId(id))));
    }
}
