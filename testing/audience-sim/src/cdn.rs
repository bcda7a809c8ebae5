//! Simulates the CDN's answers.

use std::time::Duration;

use espalier_peer_core::{Event, FetchId, FetchRequest, FetchUpdate, PeerId};

use crate::action::Action;
use crate::network::Network;

/// The length of the pieces in which an answer arrives, in bytes.
const PIECE: usize = 16_000;
/// The time from a request until the first byte of its answer, in an ideal network.
const FIRST_BYTE: Duration = Duration::from_millis(20);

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

impl Network {
    pub(crate) fn fetch(&mut self, from: PeerId, request: FetchRequest) {
        let now = self.now;
        let node = self.node_mut(from);
        let id = request.id;
        node.fetched.insert(request.uri.clone());
        node.requests.push((now, request.clone()));
        let tell =
            |update| Action::at_peer(from, move |network| network.on_answer(from, id, update));
        self.at(now, tell(FetchUpdate::Sent));
        let pieces = self.answer(&request).into_iter().map(|update| {
            let length = if let FetchUpdate::Body(bytes) = &update { bytes.len() } else { 0 };
            (length as u64, tell(update))
        });
        if let Some(lines) = &mut self.lines {
            return lines.request(from, id, pieces.collect(), now);
        }
        let mut at = now + FIRST_BYTE;
        for (length, piece) in pieces {
            at += Duration::from_nanos(length * 8_000_000_000 / self.cdn_bps);
            self.at(at, piece);
        }
    }

    fn on_answer(&mut self, to: PeerId, id: FetchId, update: FetchUpdate) {
        if let (FetchUpdate::End | FetchUpdate::Failed { .. }, Some(lines)) =
            (&update, &mut self.lines)
        {
            lines.finish(to, id);
        }
        if !self.cancelled.contains(&(to, id)) {
            self.tell(to, Event::Fetch { id, update });
        }
    }

    fn answer(&self, request: &FetchRequest) -> Vec<FetchUpdate> {
        let fault = self.cdn_fault;
        let body = self.origin.resource(&request.uri);
        let Some(mut body) = body.filter(|_| fault != CdnFault::NotFound) else {
            let status = Some(404);
            let reason = "not found".into();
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
