//! Carries a page's requests to the CDN or the node, and their responses back.

use bytes::Bytes;
use espalier_peer_core::PeerId;
use http::HeaderMap;
use url::Url;

use super::costs;
use super::protocol::{Head, Input};
use crate::action::Action;
use crate::cdn::PIECE;
use crate::device::Reply;
use crate::lines::Ticket;
use crate::network::Network;
use crate::processor::Thread;

/// The host of the node, as in `browser/site.mjs`.
const NODE: &str = "node";

#[derive(Debug)]
pub(super) struct Request {
    pub(super) id: u64,
    pub(super) url: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Bytes,
    pub(super) is_streamed: bool,
}

/// What arrives of a response at one time.
#[derive(Debug, Default)]
pub(super) struct Piece {
    pub(super) head: Option<Head>,
    pub(super) body: Bytes,
    pub(super) is_last: bool,
}

impl Network {
    pub(super) fn request_for_page(&mut self, peer: PeerId, request: Request) {
        let url = Url::parse(&request.url).expect("invariant: the browser has parsed the URL");
        let send = Action::new(move |network| match url.host_str() {
            Some(NODE) => network.call_node(peer, request.id, url, request.body),
            _ => network.ask_cdn(peer, &request),
        });
        self.work(peer, Thread::Network, costs::REQUEST.others.of(0), send);
    }

    /// A cancellation takes the way of its request, so that it cannot overtake it.
    pub(super) fn cancel_for_page(&mut self, peer: PeerId, request: u64) {
        let cancel = Action::new(move |network| {
            network.lines().cancel(peer, |ticket| ticket == Ticket::Page(request));
            network.cancel_call(peer, request);
        });
        self.work(peer, Thread::Network, costs::RESPONSE.others.of(0), cancel);
    }

    fn ask_cdn(&mut self, peer: PeerId, request: &Request) {
        if !self.pages.contains_key(&peer) {
            return;
        }
        let valid =
            |(name, value): &(String, String)| Some((name.parse().ok()?, value.parse().ok()?));
        let headers: HeaderMap = request.headers.iter().filter_map(valid).collect();
        let reply = self.send_request(peer, &request.url, None, &|_, _| headers.clone());
        let ticket = Ticket::Page(request.id);
        let id = request.id;
        let pieces = reply.into_iter().flat_map(|reply| pieces(reply, request.is_streamed));
        let answer = pieces.map(|piece| {
            let length = piece.body.len() as u64;
            let arrive = Action::new(move |network| {
                if piece.is_last {
                    network.lines().finish(peer, ticket);
                }
                network.respond(peer, id, piece);
            });
            (length, arrive)
        });
        let now = self.now;
        self.lines().request(peer, ticket, true, answer.collect(), now);
    }

    /// Passes on what has arrived at a page's device.
    pub(super) fn respond(&mut self, peer: PeerId, request: u64, piece: Piece) {
        let Piece { head, body, is_last } = piece;
        let length = body.len();
        let cost = costs::RESPONSE.others.of(length);
        let input = Input::Response { request, head, is_last };
        let tell = Action::new(move |network| network.send_to_page(peer, input, body));
        let arrive = Action::new(move |network| network.work(peer, Thread::Network, cost, tell));
        self.pass_line(peer, length, arrive);
    }
}

fn pieces(Reply { head, mut body, .. }: Reply, is_streamed: bool) -> Vec<Piece> {
    let text = |(name, value): (&http::HeaderName, &http::HeaderValue)| {
        Some((name.to_string(), value.to_str().ok()?.to_owned()))
    };
    let length = ("content-length".to_owned(), body.len().to_string());
    let headers = head.headers.iter().filter_map(text).chain([length]).collect();
    let head = Head { status: head.status.as_u16(), url: head.url, headers };
    let mut pieces = vec![Piece { head: Some(head), ..Piece::default() }];
    while is_streamed && body.len() > PIECE {
        pieces.push(Piece { body: body.split_to(PIECE), ..Piece::default() });
    }
    pieces.push(Piece { head: None, body, is_last: true });
    pieces
}
