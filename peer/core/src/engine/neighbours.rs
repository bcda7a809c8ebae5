//! Handles control frames of other peers: new subscriptions, the state of a source, and unavailable
//! objects.

use core::time::Duration;

use espalier_media::{ObjectKey, TrackIndex};

use espalier_protocol::{LinkState, PeerId, Source};

use crate::frame::Subscribe;
use crate::ids::Depth;
use crate::ring::Status;
use crate::stripe::SentUpstream;
use crate::timing::REPLANNING;

use super::RelayEngine;

impl RelayEngine {
    pub(super) fn on_subscribe(&mut self, peer: PeerId, subscribe: &Subscribe) {
        let track = self.track_of(subscribe.track);
        let log_end = track.map_or(0, |t| self.tracks[t].log.end());
        let Some(link) = self.links.get_mut(&peer) else {
            return;
        };
        if !link.downstream.subscribe(subscribe, log_end) {
            self.fail_link(peer, LinkState::Invalid, "too many subscriptions");
            return;
        }
        let Some(t) = track else { return };
        if let Some(header) = self.tracks[t].header.clone() {
            self.send_statement(peer, &header);
        }
        let stripe = self.tracks[t].stripes.get(usize::from(subscribe.stripe));
        if let Some(sent) =
            stripe.map(|stripe| stripe.sent).filter(|sent| *sent != SentUpstream::default())
        {
            self.send_upstream(peer, subscribe.track, subscribe.stripe, sent);
        }
        self.break_circle(t, peer, subscribe);
    }

    /// Resolves a cycle: if two peers take a stripe from each other, neither of them receives it. A
    /// peer keeps its subscription if the other one is its assigned source. Otherwise it must use
    /// another source if the other one is its assigned child or has the higher id.
    fn break_circle(&mut self, t: usize, peer: PeerId, subscribe: &Subscribe) {
        let track = &mut self.tracks[t];
        let count = track.stripe_count();
        let Some(stripe) = track.stripes.get_mut(usize::from(subscribe.stripe)) else {
            return;
        };
        let assigned = stripe.assigned.source == Some(Source::Peer(peer));
        let circle = count == subscribe.stripes && stripe.subscribed.contains_key(&peer);
        if assigned || !circle {
            return;
        }
        let child = (track.name.clone(), subscribe.stripe, peer);
        let assigned_child = self.active_children.contains(&child);
        if assigned_child || self.config.peer < peer {
            stripe.refused.insert(peer, self.now + REPLANNING);
            self.dirty = true;
        }
    }

    /// Handles the state of a peer's source. `repairs` is how long the peer expects to need for
    /// finding a new source; `None` if it has one. `depth` is its distance from the CDN.
    pub(super) fn on_upstream(
        &mut self,
        peer: PeerId,
        track: TrackIndex,
        number: usize,
        repairs: Option<Duration>,
        depth: Depth,
    ) {
        let Some(t) = self.track_of(track) else {
            return;
        };
        let now = self.now;
        let Some(stripe) = self.tracks[t].stripes.get_mut(number) else {
            return;
        };
        if stripe.subscribed.contains_key(&peer) {
            stripe.depths.insert(peer, depth);
        }
        let known = &mut stripe.repairing_peers;
        if let Some(expected) = repairs {
            known.entry(peer).or_insert((now, now + expected));
        } else if known.remove(&peer).is_some()
            && let Some(subscribed) = stripe.subscribed.get_mut(&peer)
        {
            subscribed.resumed = now;
            stripe.begin(now);
            self.unite(t, number);
        }
        self.dirty = true;
    }

    pub(super) fn on_unavailable(&mut self, peer: PeerId, key: ObjectKey) {
        let Some(t) = self.track_of(key.track) else {
            return;
        };
        let found = self.ring.get_mut(&key);
        let Some(object) = found.filter(|object| object.status() == Status::Wanted) else {
            return;
        };
        let stripes = &self.tracks[t].stripes;
        // A parent repeats its refusals with each subscription, so only the first one may cause another.
        let is_news = |number: &usize| {
            let share = object.share(*number);
            share.was_asked_of(peer) && !share.is_refused_by(peer)
        };
        let refused: Vec<usize> = (0..stripes.len()).filter(is_news).collect();
        for (number, stripe) in stripes.iter().enumerate() {
            // The answer to a request says nothing about the stripes that the peer sends by itself.
            let is_meant = match refused.is_empty() {
                true => stripes.len() == 1 || stripe.is_had_from(peer),
                false => refused.contains(&number),
            };
            if is_meant {
                object.share_mut(number).refuse(peer);
            }
        }
        refused.into_iter().for_each(|number| self.unite(t, number));
        self.dirty = true;
    }
}
