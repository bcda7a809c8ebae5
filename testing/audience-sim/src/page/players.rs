//! Shows a page what the simulator's players do, and passes their requests for media through it.

use std::time::Duration;

use bytes::Bytes;
use espalier_peer_core::PeerId;
use http::{HeaderMap, StatusCode};

use super::protocol::{Fragment, Input, Playback};
use crate::network::Network;

impl Network {
    /// Sends a player's request for media, through its page if it has one. Returns the request's number.
    pub(crate) fn get_media(
        &mut self,
        (peer, player): (PeerId, usize),
        url: &str,
        headers: HeaderMap,
        fragment: Fragment,
    ) -> u64 {
        if !self.pages.contains_key(&peer) {
            return self.get(peer, url, headers);
        }
        let request = self.open_response(peer, url, headers);
        self.pages.entry(peer).and_modify(|page| page.loading.extend([(request, player)]));
        self.tell_page(peer, Input::Load { player, request, url: url.to_owned(), fragment });
        request
    }

    /// Gives up a request, if it has gone through a page.
    pub(crate) fn abandon_in_page(&mut self, peer: PeerId, request: u64) {
        let player = self.pages.get_mut(&peer).and_then(|page| page.loading.remove(&request));
        if let Some(player) = player {
            self.tell_page(peer, Input::Abandon { player });
        }
    }

    /// Shows a page the state of a player, if that has changed.
    pub(crate) fn show_playback(&mut self, (peer, player): (PeerId, usize), playback: Playback) {
        let Some(page) = self.pages.get_mut(&peer) else { return };
        if page.shown.insert(player, playback).unwrap_or_default() != playback {
            self.tell_page(peer, Input::Playback { player, playback });
        }
    }

    pub(super) fn end_response(
        &mut self,
        peer: PeerId,
        request: u64,
        status: Option<u16>,
        took: Option<Duration>,
        has_broken_off: bool,
        body: Bytes,
    ) {
        let status = status.and_then(|status| StatusCode::from_u16(status).ok());
        self.change_response(peer, request, |response| {
            response.finish(status.unwrap_or(StatusCode::REQUEST_TIMEOUT), body);
            response.took = took;
            response.has_broken_off = has_broken_off;
        });
    }
}
