//! Simulates the CDN's answers.

use std::time::Duration;

use espalier_peer_core::{Event, FetchRequest, FetchUpdate, PeerId, TrackName};

use crate::lines::{PLAYLIST, SHORT};
use crate::network::Network;
use crate::queue::Action;
use crate::ways::Ways;

/// The length of the pieces in which an answer arrives, in bytes.
const PIECE: usize = 16_000;

/// A fault of the CDN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CdnFault {
    /// The CDN works.
    None,
    /// The CDN has no objects.
    NotFound,
    /// The CDN answers range requests with the whole object.
    IgnoresRanges,
    /// The CDN's bytes differ from the origin's.
    OtherBytes,
    /// The CDN never answers.
    Hangs,
}

impl<W: Ways> Network<W> {
    pub(crate) fn fetch_playlist(&mut self, from: PeerId, track: TrackName) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&from) else {
            return;
        };
        node.playlists.push(now);
        let playlist = Some(Box::new(self.origin.playlist(track.as_str())));
        let event = Event::PlaylistFetched { track, playlist };
        let answer = Action::Tell(from, node.life, event);
        match &mut self.lines {
            Some(lines) => lines.request(
                from,
                PLAYLIST,
                vec![(SHORT, answer), (0, Action::Loaded(from, PLAYLIST))],
                now,
            ),
            None => self.at(now + self.ways.to_cdn(from), answer),
        }
    }

    pub(crate) fn fetch(&mut self, from: PeerId, request: FetchRequest) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&from) else {
            return;
        };
        let (life, id) = (node.life, request.id);
        node.fetched.insert(request.uri.clone());
        node.requests.push((now, request.clone()));
        let tell = |update| Action::Tell(from, life, Event::Fetch { id, update });
        self.at(now, tell(FetchUpdate::Sent));
        let pieces = self.answer(&request).into_iter().map(|update| {
            let length = if let FetchUpdate::Body(bytes) = &update { bytes.len() } else { 0 };
            (length as u64, tell(update))
        });
        if let Some(lines) = &mut self.lines {
            return lines.request(from, id, pieces.collect(), now);
        }
        let mut at = now + self.ways.to_cdn(from);
        for (length, piece) in pieces {
            at += Duration::from_nanos(length * 8_000_000_000 / self.cdn_bps);
            self.at(at, piece);
        }
    }

    fn answer(&self, request: &FetchRequest) -> Vec<FetchUpdate> {
        let fault = self.cdn_fault;
        let body = self.origin.resource(&request.uri);
        let lacks =
            fault == CdnFault::NotFound || self.cdn_lacks.contains(&request.object.sequence);
        let Some(mut body) = body.filter(|_| !lacks) else {
            let (status, reason) = (Some(404), "not found".into());
            return vec![FetchUpdate::Failed { status, reason }];
        };
        if fault == CdnFault::Hangs {
            return Vec::new();
        }
        if fault == CdnFault::OtherBytes {
            body = body.iter().map(|byte| byte ^ 0x55).collect();
        }
        let range = request.range.filter(|_| fault != CdnFault::IgnoresRanges);
        if let Some(range) = range {
            let place = |at: u64| usize::try_from(at).map_or(body.len(), |at| at.min(body.len()));
            body = body.slice(place(range.offset)..place(range.offset + range.length));
        }
        let started =
            FetchUpdate::Started { partial: range.is_some(), length: Some(body.len() as u64) };
        let mut answer = vec![started];
        while !body.is_empty() {
            answer.push(FetchUpdate::Body(body.split_to(PIECE.min(body.len()))));
        }
        answer.push(FetchUpdate::End);
        answer
    }
}
