//! A model of the node that pages call: their sessions, feeds and check-ins, in the real protocols.
//!
//! It checks no tokens and has no limits. A page's calls share one connection, as with HTTP/2.

mod check_in;
mod feed;
mod grpc_web;
mod session;

use std::collections::BTreeMap;

use bytes::Bytes;
use espalier_orchestrator_core::origin::CheckIn;
use espalier_orchestrator_core::{Locality, PeerReport};
use espalier_peer_core::PeerId;
use espalier_proto::v1;
use url::Url;

use self::session::Session;
use super::http::Piece;
use crate::action::Action;
use crate::lines::SHORT;
use crate::network::Network;

#[derive(Debug, Default)]
pub(crate) struct Gateway {
    /// Whether the viewers have no tokens.
    pub(crate) has_guests: bool,
    visitors: BTreeMap<PeerId, Visitor>,
    /// The check-ins that wait for the origin's engine, with their pages and requests.
    pub(crate) check_ins: Vec<(PeerId, u64, CheckIn)>,
}

/// What the node knows of a page.
#[derive(Debug, Default)]
struct Visitor {
    locality: Locality,
    is_connected: bool,
    attachments: u64,
    session: Option<Session>,
    last_report: PeerReport,
    /// Whether the planner has yet to get that report.
    has_new_report: bool,
}

impl Gateway {
    pub(super) fn expect(&mut self, peer: PeerId, locality: Locality) {
        self.visitors.insert(peer, Visitor { locality, ..Visitor::default() });
    }

    pub(super) fn knows(&self, peer: PeerId) -> bool {
        self.visitors.contains_key(&peer)
    }

    fn visitor(&mut self, peer: PeerId) -> &mut Visitor {
        self.visitors.get_mut(&peer).expect("invariant: only pages call the gateway")
    }

    /// Returns the last report of each page.
    pub(crate) fn reports(&self) -> impl Iterator<Item = (PeerId, &PeerReport)> {
        self.visitors.iter().map(|(peer, visitor)| (*peer, &visitor.last_report))
    }
}

impl Network {
    pub(super) fn call_node(&mut self, peer: PeerId, request: u64, url: Url, body: Bytes) {
        let is_new = !std::mem::replace(&mut self.gateway.visitor(peer).is_connected, true);
        let serve = Action::new(move |network| network.serve_call(peer, request, &url, &body));
        let now = self.now;
        self.lines().send_to_node(peer, is_new, serve, now);
    }

    fn serve_call(&mut self, peer: PeerId, request: u64, url: &Url, body: &[u8]) {
        match url.path() {
            "/espalier.v1.PeerService/Attach" => self.attach(peer, request, grpc_web::decode(body)),
            "/espalier.v1.PeerService/Send" => {
                self.take_messages(peer, request, grpc_web::decode(body))
            }
            "/espalier.v1.SignerService/WatchStatements" => {
                self.watch_statements(peer, request, grpc_web::decode(body));
            }
            "/espalier.v1.MeasurementService/Measure" => {
                let answer = v1::MeasureResponse { recording: true, admitted: false };
                self.answer_call(peer, request, grpc_web::whole(&answer));
            }
            "/stream" => self.look_up(peer, request, url),
            path if path.starts_with("/bystanders/") => self.answer_lookup(peer, request, None),
            path => panic!("page {} calls {path}, which the simulated node lacks", peer.0),
        }
    }

    /// Sends a piece of a response to a page.
    fn answer_call(&mut self, peer: PeerId, request: u64, piece: Piece) {
        let length = SHORT.max(piece.body.len() as u64);
        let arrive = Action::new(move |network| network.respond(peer, request, piece));
        let now = self.now;
        self.lines().send_to_peer(peer, length, arrive, now);
    }

    /// Ends the stream of a request, if it is one to the node.
    pub(super) fn cancel_call(&mut self, peer: PeerId, request: u64) {
        self.end_streams(peer, move |stream| stream == request);
    }

    /// Closes a page's connection to the node.
    pub(super) fn hang_up(&mut self, peer: PeerId) {
        self.end_streams(peer, |_| true);
    }

    fn end_streams(&mut self, peer: PeerId, ends: impl Fn(u64) -> bool + 'static) {
        let end = Action::new(move |network| {
            if network.feeds.get(&peer).is_some_and(|feed| ends(feed.serial)) {
                network.feeds.remove(&peer);
            }
            if network.gateway.visitor(peer).session.is_some_and(|session| ends(session.stream)) {
                network.lose_session(peer);
            }
        });
        let now = self.now;
        self.lines().send_to_node(peer, false, end, now);
    }
}
