//! `POST /stream`, with which a page looks up its channel and checks in.

use std::collections::BTreeMap;

use espalier_orchestrator_core::origin::{CheckIn, Verdict};
use espalier_peer_core::PeerId;
use serde_json::json;
use url::Url;

use crate::network::Network;
use crate::page::http::Piece;
use crate::page::protocol::{Head, millis};

impl Network {
    pub(super) fn look_up(&mut self, peer: PeerId, request: u64, url: &Url) {
        let query: BTreeMap<_, _> = url.query_pairs().collect();
        if !query.contains_key("peer") {
            return self.answer_lookup(peer, request, None);
        }
        let flag = |name| query.get(name).is_some_and(|value| value == "true");
        let number = |name| {
            query.get(name).and_then(|value| value.split('.').next()?.parse().ok()).unwrap_or(0)
        };
        let said = CheckIn {
            viewer: peer.0,
            guest_of: None,
            has_agreed: flag("agreed"),
            upload_bps: number("upload_bps"),
            is_in_office: self.ways.visits.get(&peer).is_some_and(|visit| visit.office.is_some()),
            is_admitted: flag("admitted"),
            place: number("place").try_into().unwrap_or(0),
            can_lower: flag("can_lower"),
            is_in_tree: flag("in_tree"),
            bytes_from_cdn: Some(number("bytes_from_cdn")),
            download_bps: number("download_bps"),
        };
        self.gateway.check_ins.push((peer, request, said));
    }

    /// Answers a lookup, which has a verdict if it was a check-in.
    pub(crate) fn answer_lookup(&mut self, peer: PeerId, request: u64, verdict: Option<Verdict>) {
        let mut answer =
            json!({ "channel": "demo", "source": self.channel_url(), "viewer_address_parts": [] });
        if let Some(verdict) = verdict {
            answer["again_ms"] = millis(verdict.again).into();
            answer["needed"] = verdict.is_needed.into();
            answer["place"] = verdict.place.into();
            answer["origin_full"] = verdict.is_origin_full.into();
            answer["lowered"] = verdict.is_lowered.into();
        }
        let headers = vec![("content-type".to_owned(), "application/json".to_owned())];
        let head = Some(Head { status: 200, url: String::new(), headers });
        let piece = Piece { head, body: answer.to_string().into(), is_last: true };
        self.answer_call(peer, request, piece);
    }
}
