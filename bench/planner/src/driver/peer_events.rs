//! The events of peers: they join, leave, receive their first byte, and switch their track.

use espalier_orchestrator_core::standalone::PeerSlot;

use super::{CDN, Driver, Event};
use crate::audience::{Drawn, NEVER};
use crate::overlay::Overlay;
use crate::stopwatch::Kind;

/// In audiences above this size, only every eighth peer that leaves has the viewers below it
/// counted.
const LARGE: u32 = 200_000;

impl<O: Overlay> Driver<O> {
    pub(super) fn join(&mut self, drawn: Drawn) {
        let (viewer, newcomer) = self.audience.prepare(drawn, self.now);
        if self.losses.includes(viewer.location, self.now) {
            return;
        }
        let slot = self.ask(Kind::Join, |overlay, now| overlay.join(newcomer, now));
        self.audience.insert(slot, viewer);
        self.samples.viewer_joined(self.audience.capacity(&viewer), slot, &viewer);
        if viewer.leaves_at != NEVER {
            let noticed_at = viewer.leaves_at.saturating_add(self.scenario.network.detection_ms);
            let serial = viewer.serial;
            self.event_queue.add(noticed_at, Event::Gone { slot, serial });
        }
        self.apply(false);
    }

    pub(super) fn handle_departure(&mut self, slot: PeerSlot, serial: u32) {
        let viewer = *self.audience.viewer(slot);
        if !viewer.occupied || viewer.serial != serial {
            return;
        }
        self.record_orphans(&[slot]);
        self.count_interrupted(slot);
        self.ask(Kind::Leave, |overlay, now| overlay.leave(&[slot], now));
        self.remove_viewer(slot);
        self.apply(true);
    }

    /// Frees the slot of a peer that has left.
    pub(super) fn remove_viewer(&mut self, slot: PeerSlot) {
        let viewer = *self.audience.viewer(slot);
        self.samples.viewer_left(self.audience.capacity(&viewer), &viewer);
        self.audience.free(slot);
    }

    pub(super) fn arrive(&mut self, slot: PeerSlot, tree: u8, token: u32) {
        let place = *self.audience.place(slot, tree);
        if place.token != token || !self.audience.viewer(slot).is_present(self.now) {
            return;
        }
        let parent = PeerSlot(place.source);
        if place.source != CDN && !self.can_serve(slot, parent) {
            self.ask(Kind::Other, |overlay, now| overlay.failed(slot, parent, now));
        } else if place.source != CDN && !self.audience.place(parent, tree).has_data {
            // The link is open, but the parent has nothing to send yet.
            let again = self.now + self.round_trip(slot, parent).max(1);
            self.event_queue.add(again, Event::Due { slot, tree, token });
        } else {
            self.audience.place_mut(slot, tree).has_data = true;
            let id = self.trees[usize::from(tree)];
            self.ask(Kind::Other, |overlay, now| overlay.arrived(slot, id, now));
            self.feed(slot, tree, place.source != CDN);
        }
        self.apply(false);
    }

    pub(super) fn retune_one(&mut self) {
        let percent = self.scenario.channel.switch_percent_per_minute;
        let next = self.now + self.audience.until_next_switch(percent, &mut self.rng);
        self.event_queue.add(next, Event::Retune);
        let slots = u64::from(self.audience.slots().max(1));
        let at = u32::try_from(self.rng.below(slots)).unwrap_or(0);
        let slot = PeerSlot(at);
        if self.audience.slots() == 0 || !self.audience.viewer(slot).is_present(self.now) {
            return;
        }
        let track = self.audience.draw_track();
        if track == self.audience.viewer(slot).track || self.audience.viewer(slot).relay {
            return;
        }
        self.audience.switch_track(slot, track);
        let name = self.audience.track_name(track);
        self.ask(Kind::Other, |overlay, now| overlay.want(slot, name, now));
        self.apply(false);
    }

    /// Counts the viewers below a peer that has left. In a large audience, it does so for every
    /// eighth peer and multiplies the result by eight.
    pub(super) fn count_interrupted(&mut self, slot: PeerSlot) {
        let weight = if self.scenario.peers > LARGE { 8 } else { 1 };
        if weight > 1 && !u64::from(self.audience.viewer(slot).serial).is_multiple_of(weight) {
            return;
        }
        for tree in 0..self.trees.len() {
            let below = self.count_below(slot, tree);
            self.counts.interruptions += u64::from(below) * weight;
        }
    }

    /// Counts the peers in the subtree below this one that have not disappeared.
    pub(super) fn count_below(&mut self, slot: PeerSlot, tree: usize) -> u32 {
        self.below.clear();
        let id = self.trees[tree];
        self.overlay.children(slot, id, &mut self.below);
        let mut count = 0;
        while let Some(at) = self.below.pop() {
            count += u32::from(self.audience.viewer(at).is_present(self.now));
            self.overlay.children(at, id, &mut self.below);
        }
        count
    }

    pub(super) fn tick(&mut self) {
        self.ask(Kind::Other, Overlay::tick);
        self.apply(false);
    }
}
