//! The signer's feed, as a node passes it to a page.

use espalier_media::{Place, TrackIndex};
use espalier_peer_core::{FeedEvent, PeerId};
use espalier_proto::v1::{self, feed_message::Kind};
use espalier_proto::wire::v1 as wire;
use prost::Message as _;

use super::grpc_web;
use crate::network::Network;
use crate::signer::Feed;

impl Network {
    pub(super) fn watch_statements(
        &mut self,
        peer: PeerId,
        stream: u64,
        request: v1::WatchStatementsRequest,
    ) {
        let places = request.time_shift.unwrap_or_default().places.into_iter();
        let places = places.map(|v1::SegmentPlace { track, file, offset, sequence }| Place {
            track: TrackIndex(track),
            file,
            offset,
            sequence,
        });
        let feed =
            Feed { serial: stream, is_wanted: true, is_open: false, places: places.collect() };
        self.feeds.insert(peer, feed);
        self.open_feed(peer, stream);
    }

    pub(crate) fn send_news_to_page(&mut self, peer: PeerId, stream: u64, event: FeedEvent) {
        let kind = match event {
            FeedEvent::Opened => return self.answer_call(peer, stream, grpc_web::head()),
            FeedEvent::Lost => return self.answer_call(peer, stream, grpc_web::end()),
            FeedEvent::Announce { object, uri, byte_range } => Kind::Announce(v1::Announce {
                object: Some(object.into()),
                uri,
                byte_range: byte_range
                    .map(|range| wire::ByteRange { offset: range.offset, length: range.length }),
            }),
            FeedEvent::Statement(encoded) => Kind::Statement(
                wire::Signed::decode(encoded).expect("invariant: it was signed here"),
            ),
            FeedEvent::Located(object) => Kind::Located(object.into()),
            FeedEvent::CaughtUp => Kind::CaughtUp(v1::CaughtUp {}),
        };
        self.answer_call(peer, stream, grpc_web::message(&v1::FeedMessage { kind: Some(kind) }));
    }
}
