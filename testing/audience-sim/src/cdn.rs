//! Simulates the CDN's answers.

use std::time::Duration;

use espalier_peer_core::{Event, FetchId, FetchRequest, FetchUpdate, PeerId};
use espalier_peer_proxy::{DownloadEnd, Failure};
use http::StatusCode;

use crate::action::Action;
use crate::device::{Reply, Request, ranged};
use crate::lines::{SHORT, Ticket};
use crate::network::Network;
use crate::origin::MASTER_URL;

/// The length of the pieces in which an answer arrives, in bytes.
pub(crate) const PIECE: usize = 16_000;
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
    /// Starts one of a relay engine's downloads.
    pub(crate) fn fetch(&mut self, from: PeerId, request: FetchRequest) {
        let now = self.now;
        let node = self.node_mut(from);
        node.fetched.insert(request.uri.clone());
        node.requests.push((now, request.clone()));
        if self.has_proxy(from) { self.locate(from, request) } else { self.download(from, request) }
    }

    /// Sends the request of a download to the CDN.
    pub(crate) fn download(&mut self, from: PeerId, request: FetchRequest) {
        let now = self.now;
        let id = request.id;
        let range = request.range.map(|range| range.http_value());
        let reply = self.fetch_file(from, &request.uri, range.as_deref());
        let length = reply.as_ref().map_or(0, |reply| reply.sent);
        let tell = |update| {
            Action::at_peer(from, move |network| network.on_answer(from, id, update, length, now))
        };
        self.at(now, tell(FetchUpdate::Sent));
        let pieces = reply.into_iter().flat_map(updates).map(|update| {
            let length = if let FetchUpdate::Body(bytes) = &update { bytes.len() } else { 0 };
            (length as u64, tell(update))
        });
        if let Some(lines) = &mut self.lines {
            return lines.request(from, Ticket::Engine(id), true, pieces.collect(), now);
        }
        let mut at = now + FIRST_BYTE;
        for (length, piece) in pieces {
            at += Duration::from_nanos(length * 8_000_000_000 / self.cdn_bps);
            self.at(at, piece);
        }
    }

    fn on_answer(
        &mut self,
        to: PeerId,
        id: FetchId,
        update: FetchUpdate,
        length: u64,
        began_at: Duration,
    ) {
        let end = match &update {
            FetchUpdate::End => {
                Some(DownloadEnd::Complete { length, time: self.download_time(to, began_at) })
            }
            FetchUpdate::Failed { status, .. } => {
                let status = status.and_then(|status| StatusCode::from_u16(status).ok());
                Some(DownloadEnd::Failed(Failure::Status(
                    status.unwrap_or(StatusCode::BAD_GATEWAY),
                )))
            }
            FetchUpdate::Sent | FetchUpdate::Started { .. } | FetchUpdate::Body(_) => None,
        };
        if let Some(end) = end {
            self.lines.iter_mut().for_each(|lines| lines.finish(to, Ticket::Engine(id)));
            self.end_download(to, id, end);
        }
        if !self.cancelled.contains(&(to, id)) {
            self.tell(to, Event::Fetch { id, update });
        }
    }

    /// Returns the URL that the signer reads.
    pub(crate) fn channel_url(&self) -> String {
        self.broadcast.as_ref().map_or(MASTER_URL.to_owned(), |broadcast| broadcast.channel_url())
    }

    /// Returns the CDN's reply, or nothing if it hangs.
    pub(crate) fn serve(&mut self, request: &Request) -> Option<Reply> {
        if let Some(broadcast) = &mut self.broadcast {
            return broadcast.serve(request, self.now);
        }
        if let Some(text) = self.origin.playlist(request.url.as_str()) {
            return Some(Reply { sent: SHORT, ..Reply::new(StatusCode::OK, text) });
        }
        match (self.origin.resource(request.url.as_str()), self.cdn_fault) {
            (None, _) | (_, CdnFault::NotFound) => Some(Reply::new(StatusCode::NOT_FOUND, "")),
            (_, CdnFault::Hangs) => None,
            (Some(file), CdnFault::IgnoresRanges) => Some(Reply::new(StatusCode::OK, file)),
            (Some(file), CdnFault::OtherBytes) => {
                Some(ranged(file.iter().map(|byte| byte ^ 0x55).collect(), request))
            }
            (Some(file), CdnFault::None) => Some(ranged(file, request)),
        }
    }
}

/// Returns what a relay engine hears of a reply.
fn updates(Reply { head, mut body, .. }: Reply) -> Vec<FetchUpdate> {
    if !head.status.is_success() {
        let reason = head.status.to_string();
        return vec![FetchUpdate::Failed { status: Some(head.status.as_u16()), reason }];
    }
    let partial = head.status == StatusCode::PARTIAL_CONTENT;
    let mut updates = vec![FetchUpdate::Started { partial, length: head.length }];
    while !body.is_empty() {
        updates.push(FetchUpdate::Body(body.split_to(PIECE.min(body.len()))));
    }
    updates.push(FetchUpdate::End);
    updates
}
