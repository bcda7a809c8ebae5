//! Tells `schedule` whether the way to this peer has room: for another request, for a parent beside
//! the CDN, or for the CDN at all.
//!
//! The peer cannot see which line is the narrowest: its own, one that it shares, or the origin's. It
//! knows only how fast the CDN has delivered, and how soon the CDN and its neighbours answer.

use core::time::Duration;
use std::collections::BTreeSet;

use espalier_media::{ChunkIndex, Descriptor, ObjectKey};
use espalier_protocol::Source;

use super::RelayEngine;
use crate::cdn::Fetch;
use crate::link::Link;
use crate::liveness::SILENT_AFTER;
use crate::ring::Object;
use crate::stripe::Stripe;

/// A parent that answers so many times sooner than the CDN is not behind the queue that delays it.
const NEARER: u32 = 4;
/// A peer waits so many times as long before it tries the CDN again, if its parent is in its LAN or it is
/// [`DEEP`]. The tries of a whole office or audience would keep the line full.
const LONG_PATIENCE: u32 = 5;
/// Most viewers of a large tree have at least this depth. They leave a crowded CDN to those above them.
const DEEP: u32 = 4;
/// A CDN that is so many times as fast as the stream has room for a new player's second segment.
const AMPLE: u32 = 3;
/// The most requests of a peer that reads only for itself, while the CDN has little to spare.
const FEW_REQUESTS: usize = 2;

impl RelayEngine {
    /// Returns whether the way to the CDN is full, and a stripe has a parent to wait for. One on this
    /// side of the full line is preferred as soon as the CDN has nothing to spare.
    pub(super) fn leaves_to_parent(&self, t: usize, number: usize, object: &Object) -> bool {
        let (stripe, descriptor) = (&self.tracks[t].stripes[number], object.descriptor());
        let Some(parent) = stripe.assigned.source.and_then(Source::peer) else { return false };
        let Some(link) = self.links.get(&parent) else { return false };
        let rtt = link.liveness.shortest_rtt;
        let is_near = self.is_in_lan(link) && rtt < Some(self.cdn_speed.latency / NEARER);
        // A child that is much nearer than the parent shares this peer's line, and one of them must read.
        let waits_here = |link: &Link| {
            !link.downstream.subscriptions().is_empty()
                && link.liveness.shortest_rtt.is_some_and(|it| Some(it * NEARER) < rtt)
        };
        let is_full = if is_near {
            // Newcomers who all read from the CDN would take the line from the viewer that feeds them.
            let is_new = self.tracks[t].is_new(self.now) && !self.tracks[t].is_in_parts();
            let room = if is_new { AMPLE } else { 1 };
            self.cdn_speed.remembered_time(descriptor, LONG_PATIENCE, self.now) * room
                > descriptor.duration
        } else {
            self.is_cdn_full(t, stripe, object) && !self.links.values().any(waits_here)
        };
        // A parent that has skipped overdue segments refuses them. Its subtree would fill the line with them.
        let hold_back = self.tracks[t].hold_back();
        let age = self.now.saturating_sub(object.arrived);
        let is_overdue = !is_near && age > hold_back && age < hold_back * LONG_PATIENCE;
        is_full
            && self.tracks[t].is_wanted(&descriptor.key)
            && self.can_ask(parent)
            && stripe.decision.subscribe.contains(&Some(parent))
            && (is_overdue || !object.share(number).is_refused_by(parent))
    }

    /// Returns whether the CDN is too slow for the stream's usual rate, or is needed by the upper levels.
    /// A peak says nothing about that, and is when parents are late.
    fn is_cdn_full(&self, t: usize, stripe: &Stripe, object: &Object) -> bool {
        let (track, speed, descriptor) = (&self.tracks[t], &self.cdn_speed, object.descriptor());
        if !speed.is_believed(descriptor, LONG_PATIENCE, self.now) || speed.has_only_dipped() {
            return false;
        }
        let usual = Descriptor { length: self.usual_length(descriptor), ..descriptor.clone() };
        let is_deep = stripe.depth().get() >= Some(DEEP) && !track.is_in_parts();
        // A slow second of Wi-Fi looks like a crowded CDN, but seldom has these effects.
        let is_serious = track.playout.stalls > 0
            || object.needed_at.is_some_and(|at| at <= self.now)
            || speed.remembered_time(&usual, LONG_PATIENCE, self.now) > usual.duration;
        speed.is_slower_than(&usual, self.now)
            || is_deep && is_serious && speed.is_crowded(&usual, LONG_PATIENCE, self.now)
    }

    /// Returns whether a new peer reads an object from the CDN at once, so that its player starts with two
    /// segments. A CDN with little room delivers only what cannot wait for a parent.
    pub(super) fn starts_with(&self, t: usize, object: &Object) -> bool {
        let (track, descriptor) = (&self.tracks[t], object.descriptor());
        let transfer = self.cdn_speed.transfer_time(descriptor, self.now);
        let may_wait = || {
            let left = self.time_left(t, &descriptor.key);
            track.asked.is_some()
                && track.stripes.iter().all(|stripe| !stripe.decision.root)
                && !track.is_in_parts()
                && (transfer * AMPLE > descriptor.duration || left > track.target())
                && left > transfer + self.lead(t)
        };
        object.player_waits.is_some() && track.is_wanted(&descriptor.key) && !may_wait()
    }

    /// Returns whether a new peer must not subscribe yet. What a parent sent now would be needed later
    /// than what the CDN is sending, and would take a part of the line.
    pub(super) fn is_starting(&self, t: usize) -> bool {
        let track = &self.tracks[t];
        // Without a start, the parent would send a segment that the player may have.
        if self.has_player && track.start.is_none() {
            return self.now < track.since + SILENT_AFTER;
        }
        let first =
            track.index.and_then(|index| self.ring.wanted_of(index).find(|it| it.is_played()));
        first.and_then(|key| self.ring.get(key)).is_some_and(|object| {
            !track.tree_flowed
                && self.is_needed(t, &object.descriptor().key)
                && object.failed_fetches == 0
                && self.starts_with(t, object)
                && !(0..track.stripes.len()).any(|number| self.leaves_to_parent(t, number, object))
        })
    }

    /// Returns whether an object may be read from the CDN now. Requests share the line, so each of them
    /// may last as long as all together. The object with which a player starts gets the whole line.
    pub(super) fn take_turn(&mut self, t: usize, key: ObjectKey) -> bool {
        let competes = |it: &ObjectKey| {
            it.track == key.track && *it != key && it.is_played() && key.is_played()
        };
        let others: BTreeSet<ObjectKey> = self.active_reads().filter(competes).collect();
        let Some(first) = others.first().filter(|first| **first < key) else {
            let starts = self.ring.get(&key).is_some_and(|it| {
                it.is_asked_for && it.failed_fetches == 0 && self.starts_with(t, it)
            });
            let feeds = self.tracks[t].stripes.iter().any(Stripe::feeds_tree);
            if starts && !feeds && self.time_left(t, &key).is_zero() {
                others.into_iter().for_each(|later| self.stop_reading(later));
            }
            return true;
        };
        // The time for a part is mostly round trips, so parts wait only for the one that the player starts with.
        if key.track.is_parts() {
            return !self
                .ring
                .get(first)
                .is_some_and(|it| it.is_asked_for && self.starts_with(t, it));
        }
        let time =
            |key| self.ring.get(key).map_or(self.tracks[t].target(), |it| self.transfer_time(it));
        let together: Duration = others.iter().chain([&key]).map(time).sum();
        self.time_left(t, first) >= together + self.lead(t)
    }

    /// Returns whether a root reads a stripe of a segment before its turn, to get more of a full line.
    pub(super) fn reads_ahead(&self, t: usize, number: usize, object: &Object) -> bool {
        let stripe = &self.tracks[t].stripes[number];
        stripe.feeds_tree()
            && stripe.assigned.source == Some(Source::Cdn)
            && object.player_waits.is_none()
            && !self.tracks[t].is_in_parts()
            && self.cdn_speed.is_slower_than(object.descriptor(), self.now)
    }

    /// Returns whether a request for a chunk has to wait, so that the roots get their part of the line.
    /// Requests for later segments do not hold it up.
    pub(super) fn yields_to_roots(&self, t: usize, key: ObjectKey, chunk: ChunkIndex) -> bool {
        let track = &self.tracks[t];
        let is_before = |it: &&Fetch| it.object.track == key.track && it.object <= key;
        let descriptor = self.ring.get(&key).map(Object::descriptor);
        !track.is_in_parts()
            && !track.stripes[track.stripe_of(chunk)].feeds_tree()
            && descriptor
                .is_some_and(|it| self.cdn_speed.transfer_time(it, self.now) * 2 > it.duration)
            && self.fetches.values().filter(is_before).count() >= FEW_REQUESTS
    }

    /// Returns whether an object from the CDN would be late with half of a narrow line.
    pub(super) fn needs_whole_line(&self, t: usize, key: ObjectKey, left: Duration) -> bool {
        self.ring.get(&key).is_some_and(|object| {
            self.tracks[t].is_wanted(&key)
                && self.active_reads().any(|it| it == key)
                && self.is_narrow(object)
                && left < self.transfer_time(object) * 2
        })
    }

    /// Returns whether the line carries whole segments like this one, but with little to spare.
    fn is_narrow(&self, object: &Object) -> bool {
        let descriptor = object.descriptor();
        let whole = self.cdn_speed.transfer_time(descriptor, self.now);
        !descriptor.key.track.is_parts()
            && whole * AMPLE > descriptor.duration
            && !self.cdn_speed.is_slower_than(descriptor, self.now)
    }

    /// Returns the objects of the requests that take a part of the line.
    fn active_reads(&self) -> impl Iterator<Item = ObjectKey> {
        let is_active = |fetch: &&Fetch| {
            !fetch.body.is_done() && fetch.active.is_none_or(|at| self.now < at + SILENT_AFTER)
        };
        self.fetches.values().filter(is_active).map(|fetch| fetch.object)
    }
}
