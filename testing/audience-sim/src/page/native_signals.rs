//! How a native peer opens a link to a page: with offers and answers, as `proto/WIRE.md` says.
//!
//! Two native peers need none of this, because the network sees what both of them want.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use espalier_peer_core::{Event, LinkSide, MAX_CONNECTIONS, PeerId};
use espalier_proto::v1::{Signal, signal::Kind};

use super::connections::Endpoint;
use crate::action::Action;
use crate::internet::FlowId;
use crate::network::Network;

/// How long an offer waits for the engine to want the link.
const OFFER_LIFETIME: Duration = Duration::from_secs(5);
const FURTHER: u64 = MAX_CONNECTIONS as u64 - 1;

/// By the native peer and the page.
#[derive(Debug, Default)]
pub(crate) struct NativeSignals {
    attempts: BTreeMap<(PeerId, PeerId), Attempt>,
    early_offers: BTreeMap<(PeerId, PeerId), (Duration, u64)>,
}

/// The attempt of a link's first connection.
#[derive(Debug, Clone, Copy)]
struct Attempt {
    number: u64,
    has_offered_further: bool,
}

impl Attempt {
    fn is_further(self, number: u64) -> bool {
        (1..=2 * FURTHER).contains(&number.wrapping_sub(self.number))
    }
}

impl Network {
    /// Begins a link that a native peer's engine wants.
    pub(crate) fn connect_to_page(&mut self, native: PeerId, page: PeerId, side: LinkSide) {
        let early = self.native_signals.early_offers.remove(&(native, page));
        let early = early.filter(|(until, _)| *until > self.now && accepts(native, page, side));
        self.native_signals.attempts.remove(&(native, page));
        if let Some((_, attempt)) = early {
            self.begin_attempt(native, page, attempt, Kind::AnswerSdp);
        } else if side == LinkSide::Offer {
            // The numbers of further connections follow this one.
            let attempt = self.queue.next_serial() << 8;
            self.begin_attempt(native, page, attempt, Kind::OfferSdp);
        }
    }

    fn begin_attempt(
        &mut self,
        native: PeerId,
        page: PeerId,
        number: u64,
        kind: fn(String) -> Kind,
    ) {
        let attempt = Attempt { number, has_offered_further: false };
        self.native_signals.attempts.insert((native, page), attempt);
        self.describe(native, page, number, kind);
    }

    fn describe(&mut self, native: PeerId, page: PeerId, attempt: u64, kind: fn(String) -> Kind) {
        let description = Endpoint { peer: native, connection: attempt }.description();
        let signal = Signal { peer: page.to_string(), attempt, kind: Some(kind(description)) };
        let forward = Action::new(move |network| network.forward_signal(native, signal));
        let now = self.now;
        self.lines().send_to_node(native, false, forward, now);
    }

    pub(crate) fn offer_further_connections(&mut self, native: PeerId, page: PeerId) {
        let Some(attempt) = self.native_signals.attempts.get_mut(&(native, page)) else { return };
        attempt.has_offered_further = true;
        let first = attempt.number.wrapping_add(if native < page { 0 } else { FURTHER });
        for place in 1..=FURTHER {
            self.describe(native, page, first.wrapping_add(place), Kind::OfferSdp);
        }
    }

    pub(super) fn signal_at_native(&mut self, native: PeerId, page: PeerId, signal: &Signal) {
        match &signal.kind {
            Some(Kind::OfferSdp(_)) => self.offered(native, page, signal.attempt),
            Some(Kind::AnswerSdp(answer)) => {
                let offerer = Endpoint { peer: native, connection: signal.attempt };
                self.shake_hands(offerer, Endpoint::described_by(answer));
            }
            Some(Kind::Candidate(_) | Kind::Refused(_)) | None => {}
        }
    }

    fn offered(&mut self, native: PeerId, page: PeerId, number: u64) {
        let attempt = self.native_signals.attempts.get(&(native, page)).copied();
        if let Some(attempt) = attempt.filter(|attempt| attempt.is_further(number)) {
            if !attempt.has_offered_further || page < native {
                self.describe(native, page, number, Kind::AnswerSdp);
            }
        } else if let Some((side, _)) = self.pending.get(&(native, page)) {
            if accepts(native, page, *side) {
                self.begin_attempt(native, page, number, Kind::AnswerSdp);
            }
        } else {
            let early = (self.now + OFFER_LIFETIME, number);
            self.native_signals.early_offers.insert((native, page), early);
            // If there is a link, the page has dropped it.
            self.disconnect(page, native);
        }
    }

    /// Takes a connection whose handshake has ended. The first flow leads to the page.
    pub(super) fn open_native_end(&mut self, at: Endpoint, page: PeerId, flows: [FlowId; 2]) {
        let native = at.peer;
        let attempt = self.native_signals.attempts.get(&(native, page)).copied();
        let is_first = attempt.is_some_and(|attempt| attempt.number == at.connection);
        let is_further = attempt.is_some_and(|attempt| attempt.is_further(at.connection));
        if is_first && self.pending.remove(&(native, page)).is_some() {
            self.link_to_page(native, page, flows);
        } else if is_further && self.is_linked(native, page) {
            self.extend_link_to_page(native, page, flows);
        } else {
            let close = Action::new(move |network| network.close_at_page(page, flows[0]));
            return self.at(self.now, close);
        }
        // An empty message says that this side can receive.
        let greet = Action::new(move |network| {
            network.receive_at_page(page, flows[0], false, Bytes::new())
        });
        let now = self.now;
        self.lines().internet.write(flows[0], 0, greet, now);
        if is_first {
            self.at(now, Action::tell(native, Event::LinkUp { peer: page }));
        }
    }
}

/// If both sides offer, the offer of the peer with the lower id wins.
fn accepts(native: PeerId, page: PeerId, side: LinkSide) -> bool {
    side != LinkSide::Offer || page < native
}
