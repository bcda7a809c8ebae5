//! Applies the planner's decisions to the simulated network: how long a new source takes to
//! deliver, and what happens while a peer has none.

use espalier_orchestrator_core::standalone::{EdgeChange, PeerSlot, SourceSlot};

use super::{CDN, Driver, Event, Orphan};
use crate::audience::{NO_SOURCE, TreePosition, milliseconds};
use crate::overlay::Overlay;
use crate::stopwatch::Kind;

impl<O: Overlay> Driver<O> {
    /// Records which children these silent peers leave without a source, and how long they receive
    /// no data.
    pub(super) fn record_orphans(&mut self, slots: &[PeerSlot]) {
        self.orphans.clear();
        for slot in slots {
            self.record_orphans_of(*slot);
        }
        // They are found by binary search, because the loss of a region leaves many of them.
        self.orphans.sort_unstable_by_key(|orphan| (orphan.slot, orphan.tree));
    }

    fn record_orphans_of(&mut self, slot: PeerSlot) {
        for tree in 0..self.trees.len() {
            let id = self.trees[tree];
            self.below.clear();
            self.overlay.children(slot, id, &mut self.below);
            for at in 0..self.below.len() {
                let child = self.below[at];
                if !self.audience.viewer(child).is_present(self.now) {
                    continue;
                }
                let standby = self.overlay.standby(child, id);
                let tree = u8::try_from(tree).unwrap_or(0);
                let lasted = self.outage(child, standby);
                self.counts.broke(lasted);
                self.orphans.push(Orphan { slot: child, tree, standby });
            }
        }
    }

    /// Returns how long a child receives no data after its parent has fallen silent, in
    /// milliseconds.
    pub(super) fn outage(&self, child: PeerSlot, standby: Option<SourceSlot>) -> u32 {
        let network = &self.scenario.network;
        let more = match standby {
            Some(SourceSlot::Peer(standby)) if self.can_serve(child, standby) => {
                self.round_trip(child, standby)
            }
            Some(SourceSlot::Peer(_)) => network.standby_patience_ms + network.cdn_ms,
            Some(SourceSlot::Cdn) | None => network.cdn_ms,
        };
        network.detection_ms + more
    }

    pub(super) fn can_serve(&self, child: PeerSlot, parent: PeerSlot) -> bool {
        let (one, other) = (self.audience.viewer(child), self.audience.viewer(parent));
        let network_model = self.audience.network_model();
        other.is_present(self.now)
            && network_model.connects((one.serial, one.location), (other.serial, other.location))
    }

    pub(super) fn round_trip(&self, one: PeerSlot, other: PeerSlot) -> u32 {
        let (one, other) = (self.audience.viewer(one), self.audience.viewer(other));
        let way = self.audience.network_model().latency_ms(one.location, other.location);
        milliseconds(2.0 * way / 1000.0)
    }

    /// Fetches the changed edges from the planner and applies them. `lost_parent`: some of them
    /// changed because their source had left.
    pub(super) fn apply(&mut self, lost_parent: bool) {
        let mut changes = core::mem::take(&mut self.changes);
        changes.clear();
        let overlay = &mut self.overlay;
        self.stopwatch.measure(Kind::Other, || overlay.take_changes(&mut changes));
        for change in &changes {
            self.change(change, lost_parent);
        }
        self.changes = changes;
    }

    pub(super) fn change(&mut self, change: &EdgeChange, lost_parent: bool) {
        let Some(tree) = self.trees.iter().position(|tree| *tree == change.tree) else {
            return;
        };
        let tree = u8::try_from(tree).unwrap_or(0);
        let TreePosition { source: before, token, fed, .. } =
            *self.audience.place(change.peer, tree);
        let source = match change.source {
            None => NO_SOURCE,
            Some(SourceSlot::Cdn) => CDN,
            Some(SourceSlot::Peer(parent)) => parent.0,
        };
        if before == source {
            return;
        }
        // In a planned move, the old source keeps sending until data arrives from the new one. A
        // failed source does not.
        self.feed(change.peer, tree, source != NO_SOURCE && change.planned && fed);
        self.counts.moved(before, source, change.planned);
        let token = token.wrapping_add(1);
        let place = self.audience.place_mut(change.peer, tree);
        (place.source, place.token) = (source, token);
        place.has_data &= source != NO_SOURCE;
        if source == NO_SOURCE {
            return;
        }
        let moves = before != NO_SOURCE;
        let mut delay = self.delay(change, tree, lost_parent && moves && !change.planned);
        // Whatever its source, a new peer cannot serve others before the set-up time is over: it
        // has neither a link to a child nor an object to send.
        delay = delay.max(if moves { 0 } else { self.scenario.network.setup_ms });
        let slot = change.peer;
        self.event_queue.add(self.now + delay, Event::Due { slot, tree, token });
    }

    /// Records whether a position receives its data from another peer.
    pub(super) fn feed(&mut self, slot: PeerSlot, tree: u8, fed: bool) {
        self.counts.feed(self.audience.place_mut(slot, tree), fed);
    }

    /// Returns how long the first byte from a new source takes, in milliseconds.
    pub(super) fn delay(&self, change: &EdgeChange, tree: u8, lost_parent: bool) -> u32 {
        let network = &self.scenario.network;
        let Some(SourceSlot::Peer(parent)) = change.source else {
            return network.cdn_ms;
        };
        let key = (change.peer, tree);
        let orphan = lost_parent.then(|| {
            let found =
                self.orphans.binary_search_by_key(&key, |orphan| (orphan.slot, orphan.tree));
            found.ok().map(|at| self.orphans[at].standby)
        });
        // The link to a standby is already open, and the child has switched to it on its own.
        let known = orphan.flatten() == Some(change.source);
        let way = self.round_trip(change.peer, parent);
        if known { way } else { network.setup_ms + way }
    }
}
