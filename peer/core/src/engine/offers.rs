//! Tells neighbours which chunks this peer has, and learns the same about them.
//!
//! A peer advertises an object only to neighbours that seek it, so a working tree causes no such traffic.

use bytes::Bytes;
use espalier_media::ObjectKey;
use espalier_model::PeerId;

use super::RelayEngine;
use crate::frame::Frame;
use crate::object::{Claim, Object, Offer, Status};

impl RelayEngine {
    /// Asks each neighbour once which chunks of an object it has.
    pub(super) fn seek(&mut self, t: usize, key: ObjectKey) {
        let Some(object) = self.ring.get_mut(&key) else { return };
        let mut asked = Vec::new();
        for (peer, link) in &mut self.links {
            let is_behind =
                self.tracks[t].shift.is_some() && !self.assignment.mesh.suppliers.contains(peer);
            if !link.is_ready() || is_behind || object.offers.contains_key(peer) {
                continue;
            }
            object.offers.insert(*peer, Offer::Sought);
            link.liveness.expect(self.now);
            asked.push(*peer);
            link.pace.forgive();
        }
        asked.into_iter().for_each(|peer| self.send(peer, &Frame::Seek { object: key }));
    }

    pub(super) fn on_have(&mut self, peer: PeerId, key: ObjectKey, chunks: Bytes) {
        if let Some(offer) = self.ring.get_mut(&key).and_then(|it| it.offers.get_mut(&peer)) {
            self.ticks.is_dirty |= *offer == Offer::Sought;
            *offer = Offer::Chunks(chunks);
        }
    }

    /// Frees the chunks that a neighbour will not send.
    pub(super) fn on_unavailable(&mut self, peer: PeerId, key: ObjectKey) {
        let Some(t) = self.track_of(key.track) else { return };
        let Some(object) = self.ring.get_mut(&key).filter(|it| it.status() == Status::Wanted)
        else {
            return;
        };
        let was_asked = object.claimed(Claim::Requested(peer)).next().is_some();
        object.forget(peer);
        // The answer to a request says nothing about what the same peer pushes.
        for chunk in object.claimed(Claim::Pushed).filter(|_| !was_asked).collect::<Vec<_>>() {
            if self.tracks[t].stripe_of(chunk).parent() == Some(peer) {
                object.claims[chunk as usize] = Claim::Open;
            }
        }
        // After a request that has only expired, another SEEK shows what the neighbour has.
        if !was_asked {
            object.offers.insert(peer, Offer::Refused);
        }
        self.ticks.is_dirty = true;
    }

    /// Sends a HAVE for each sought object whose chunks have changed.
    pub(super) fn advertise(&mut self) {
        let has_spare = self.uplink.has_spare()
            && !self.overload.lag.is_strained()
            && self.overload.takes_children(self.now);
        let seekers = self.links.iter().filter(|(_, it)| !it.downstream.sought.is_empty());
        for peer in seekers.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            let offers = self.serves(peer) && (has_spare || self.depends(peer));
            let Some(link) = self.links.get_mut(&peer) else { continue };
            let mut frames = Vec::new();
            link.downstream.sought.retain_mut(|(key, told)| {
                let object = self.ring.get(key);
                let missing = object.map_or(u32::MAX, Object::missing);
                if offers && told.replace(missing) != Some(missing) {
                    frames.push(Frame::Have {
                        object: *key,
                        chunks: object.map(Object::bitmap).unwrap_or_default(),
                    });
                }
                missing > 0
            });
            frames.iter().for_each(|frame| self.send(peer, frame));
        }
    }
}
