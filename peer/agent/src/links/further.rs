//! Opens the further connections of a link (`proto/WIRE.md`, section 1). They carry only frames.
//!
//! One that does not open is left out. If an open one ends, frames are missing, so the link ends too.

use std::sync::Arc;

use espalier_peer_core::{MAX_CONNECTIONS, PeerId};

use super::{Links, Outcome, Slot, to_wire};
use crate::transport::{Link, TransportEvent};

/// How many connections a link can have beside its first one.
pub(super) const FURTHER: usize = MAX_CONNECTIONS - 1;

/// One of them.
pub(super) struct Further {
    pub(super) attempt: u64,
    pub(super) link: Arc<dyn Link>,
    pub(super) open: bool,
}

impl Slot {
    /// Returns the attempts with which a peer offers further connections to another one.
    fn attempts(&self, from: PeerId, to: PeerId) -> [u64; FURTHER] {
        let first = if from < to { 1 } else { 1 + FURTHER };
        std::array::from_fn(|place| self.attempt.wrapping_add((first + place) as u64))
    }
}

impl Links {
    /// Offers the further connections that an open link lacks.
    pub(crate) fn add_connections(&mut self, peer: PeerId) {
        let Some(slot) = self.slots.get(&peer).filter(|slot| slot.open) else { return };
        let all = slot.attempts(self.me, peer).into_iter().enumerate();
        let missing: Vec<_> = all.filter(|(place, _)| slot.further[*place].is_none()).collect();
        for (place, attempt) in missing {
            self.open_further(peer, place, attempt, None);
        }
    }

    /// Handles an offer if it is for a further connection. Returns whether it was.
    pub(super) fn accept_further(&mut self, peer: PeerId, attempt: u64, sdp: &str) -> bool {
        let Some(slot) = self.slots.get(&peer).filter(|slot| slot.open) else { return false };
        let Some(place) = slot.attempts(peer, self.me).iter().position(|it| *it == attempt) else {
            return false;
        };
        let gives_way = |own: &Further| !own.open && own.attempt != attempt && peer < self.me;
        if slot.further[place].as_ref().is_none_or(gives_way) {
            self.open_further(peer, place, attempt, Some(sdp.to_owned()));
        }
        true
    }

    fn open_further(&mut self, peer: PeerId, place: usize, attempt: u64, offer: Option<String>) {
        let (id, events) = (self.new_link_id(peer), self.events.clone());
        let link = match offer {
            Some(sdp) => self.transport.accept(id, sdp, events),
            None => self.transport.offer(id, events),
        };
        match link {
            Ok(link) => self.set_further(peer, place, Some(Further { attempt, link, open: false })),
            Err(error) => {
                self.owners.remove(&id);
                tracing::debug!(%peer, %error, "a further connection is not opened");
            }
        }
    }

    fn set_further(&mut self, peer: PeerId, place: usize, new: Option<Further>) {
        let slot = self.slots.get_mut(&peer);
        if let Some(old) = slot.and_then(|slot| core::mem::replace(&mut slot.further[place], new)) {
            self.owners.remove(&old.link.id());
            old.link.close();
        }
    }

    /// Handles an event that concerns only a further connection. Returns any other event.
    pub(super) fn handle_further(
        &mut self,
        peer: PeerId,
        event: TransportEvent,
    ) -> Option<TransportEvent> {
        let all = self.slots.get_mut(&peer)?.further.iter_mut().enumerate();
        let mut all = all.filter_map(|(place, it)| Some((place, it.as_mut()?)));
        let Some((place, further)) = all.find(|(_, it)| it.link.id() == event.link()) else {
            return Some(event);
        };
        match event {
            TransportEvent::Open { .. } => further.open = true,
            TransportEvent::Signal { signal, .. } => {
                let signal = to_wire(peer, further.attempt, signal);
                self.outcomes.push_back(Outcome::Signal(Box::new(signal)));
            }
            TransportEvent::Closed { .. } if !further.open => self.set_further(peer, place, None),
            TransportEvent::Closed { .. }
            | TransportEvent::Frame { .. }
            | TransportEvent::Ping { .. }
            | TransportEvent::Writable { .. } => return Some(event),
        }
        None
    }
}
