//! The events of peers, and the messages that they send to the planner.

use std::time::Duration;

use espalier_orchestrator_core as plan;
use espalier_orchestrator_core::standalone::PeerSlot;
use espalier_peer_core::{PeerId, PeerRole, Source, SourceReport, SourceState};
use espalier_peer_network::{PeerMessage, SentAssignment, TARGET};
use plan::CellEvent;

use super::{Event, OVERHEAD_PERMILLE, RelayRun};
use crate::audience::{CDN, Drawn, NEVER, NO_SOURCE};
use crate::distribution::truncate;
use crate::driver::millis;
use crate::overlay::Trees as _;
use crate::stopwatch::Kind;

/// The minimum rate of an uplink. Control messages need some upload even if the peer offers none.
const MIN_UPLINK_BPS: u64 = 1_000_000;
/// The number of segments that a viewer's ring holds.
const HELD: u64 = 6;

impl RelayRun {
    /// Runs the peers until `to`, and passes their messages to the planner.
    pub(super) fn advance(&mut self, to: u32) {
        self.now = self.now.max(to);
        let messages = self.planned.listen_until(millis(self.now));
        for (at, peer, message) in messages {
            if let PeerMessage::Source(report) = &message {
                self.hear_of_source(at, peer, report);
            }
            self.decide(Kind::Other, message.event(peer));
        }
    }

    /// Passes an event to the planner, and applies the resulting assignments.
    fn decide(&mut self, kind: Kind, event: CellEvent) {
        let planned = &mut self.planned;
        self.stopwatch.measure(kind, || planned.decide(event));
        self.counts.events += 1;
        for assignment in self.planned.send() {
            self.take(assignment);
        }
    }

    pub(super) fn tick(&mut self) {
        self.decide(Kind::Other, CellEvent::Tick);
    }

    pub(super) fn handle_event(&mut self, event: Event) {
        match event {
            Event::Gone { slot, serial } => self.handle_departure(slot, serial),
            Event::Noticed { slot, serial } => self.lose_session(slot, serial),
            Event::Settled { slot, serial } => self.settle(slot, serial),
            Event::Retune => self.retune_one(),
            Event::MassLoss => self.lose(),
        }
    }

    pub(super) fn join(&mut self, drawn: Drawn) {
        let (viewer, newcomer) = self.audience.prepare(drawn, self.now);
        if self.losses.includes(viewer.location, self.now) {
            return;
        }
        let slot = self.peer_slots.take(newcomer.id);
        self.audience.insert(slot, viewer);
        let capacity = self.audience.capacity(&viewer);
        self.samples.viewer_joined(capacity, slot, &viewer);
        let id = PeerId(newcomer.id.0);
        self.planned.network.ways.insert(id, viewer.serial, viewer.location);
        if viewer.leaves_at != NEVER {
            let serial = viewer.serial;
            self.event_queue.add(viewer.leaves_at, Event::Gone { slot, serial });
        }
        if self.live {
            self.start(id, slot);
        }
        let opened = plan::SessionOpened {
            peer: newcomer.id,
            attachment: 1,
            role: newcomer.role,
            is_guest: false,
            upload_bps: self.on_the_wire(newcomer.upload_bps),
            profile: newcomer.profile,
            tracks: newcomer.wanted,
            held: Vec::new(),
            generation: None,
        };
        self.decide(Kind::Join, CellEvent::SessionOpened(opened));
    }

    /// Converts a scenario's upload rate for the relay engines' pacing. The scenario may assume a
    /// lower overhead than the pacing does; the peer can then still serve the same number of
    /// children.
    fn on_the_wire(&self, bps: u64) -> u64 {
        let counted = self.scenario.channel.overhead_permille;
        bps * u64::from(OVERHEAD_PERMILLE.max(counted)) / u64::from(counted)
    }

    /// Starts a viewer's relay engine.
    fn start(&mut self, id: PeerId, slot: PeerSlot) {
        let viewer = *self.audience.viewer(slot);
        let offered = self.on_the_wire(u64::from(viewer.uplink_kbps) * 1000);
        let line = u64::from(truncate(self.audience.real_uplink_kbps(slot))) * 1000;
        let role = match (viewer.relay, viewer.uplink_kbps) {
            (true, _) => PeerRole::Relay,
            (false, 0) => PeerRole::Consumer,
            (false, _) => PeerRole::Contributor,
        };
        let rate = self.scenario.highest_rate_bps();
        let network = &mut self.planned.network;
        network.add_with(id.0, offered.max(line).max(MIN_UPLINK_BPS), |config| {
            config.role = role;
            config.ring_bytes = HELD * TARGET.as_secs() * rate / 8;
        });
    }

    /// Ends the past: starts the relay engines of all viewers and sends them their assignments.
    pub(super) fn start_engines(&mut self) {
        self.live = true;
        let all: Vec<_> = self.peer_slots.all().collect();
        for (id, slot) in all {
            self.start(id, slot);
        }
        for (id, assignment) in core::mem::take(&mut self.newest) {
            self.planned.send_one(&(id, assignment));
        }
    }

    /// During the past: sends the planner what the viewer would report after it has applied its
    /// assignment.
    fn settle(&mut self, slot: PeerSlot, serial: u32) {
        if self.live || self.audience.viewer(slot).serial != serial {
            return;
        }
        let newest = self.peer_slots.id(slot).and_then(|id| self.newest.get(&id));
        let Some((id, assignment)) = self.peer_slots.id(slot).zip(newest.cloned()) else {
            return;
        };
        let generation = assignment.generation;
        let acknowledged = CellEvent::Acknowledged { peer: id, generation };
        self.decide(Kind::Other, acknowledged);
        for track in assignment.tracks {
            let Some(source) = track.source else {
                continue;
            };
            let report = plan::SourceReport {
                peer: id,
                track: track.track,
                stripe: track.stripe,
                source,
                state: plan::SourceState::Flowing,
                generation: Some(generation),
            };
            self.decide(Kind::Other, CellEvent::Source(report));
        }
    }

    /// Records the sources in a peer's new assignment.
    fn take(&mut self, (peer, assignment): SentAssignment) {
        let Some(slot) = self.peer_slots.present(peer) else {
            return;
        };
        for tree in 0..self.trees.len() {
            let (id, name) = &self.trees[tree];
            let mut tracks = assignment.tracks.iter();
            let track = tracks.find(|track| track.track == *name && track.stripe == id.stripe);
            let source = track.and_then(|track| track.source);
            let source = source.map_or(NO_SOURCE, |source| match source {
                plan::Source::Cdn => CDN,
                plan::Source::Peer(parent) => {
                    self.peer_slots.slot(parent).map_or(CDN, |slot| slot.0)
                }
            });
            let is_move = track.is_some_and(|track| track.make_before_break);
            self.change(slot, u8::try_from(tree).unwrap_or(0), source, is_move);
        }
        if !self.live {
            self.newest.insert(peer, assignment);
            let serial = self.audience.viewer(slot).serial;
            let after = self.scenario.network.setup_ms;
            self.event_queue.add(self.now + after, Event::Settled { slot, serial });
        }
    }

    fn change(&mut self, slot: PeerSlot, tree: u8, source: u32, is_move: bool) {
        let place = self.audience.place_mut(slot, tree);
        let before = core::mem::replace(&mut place.source, source);
        if before != source {
            // A child whose parent has left also moves, away from the CDN. That is a repair.
            let has_left = ![CDN, NO_SOURCE].contains(&before)
                && !self.audience.viewer(PeerSlot(before)).is_present(self.now);
            self.counts.moved(before, source, is_move && !has_left);
        }
        if source == NO_SOURCE {
            self.counts.feed(self.audience.place_mut(slot, tree), false);
        }
    }

    fn hear_of_source(&mut self, at: Duration, peer: PeerId, report: &SourceReport) {
        let tree = self.trees.iter().position(|(tree, name)| {
            tree.stripe == report.stripe && name.to_string() == report.track.as_str()
        });
        let slot = self.peer_slots.present(peer);
        let (Some(tree), Some(slot)) = (tree.and_then(|tree| u8::try_from(tree).ok()), slot) else {
            return;
        };
        let flows = report.state == SourceState::Flowing;
        let by_peer = matches!(report.source, Source::Peer(_));
        let place = self.audience.place_mut(slot, tree);
        // The last report on a track that the viewer has left may arrive late.
        let is_there = place.source != NO_SOURCE;
        self.counts.feed(place, flows && by_peer && is_there);
        if flows && let Some(broke) = self.broken.remove(&(slot, tree)) {
            let at = u32::try_from(at.as_millis()).unwrap_or(NEVER);
            let lasted = at.saturating_sub(broke);
            self.counts.broke(lasted);
        }
    }

    /// Makes a viewer disappear without notice. The planner learns of it after the detection time.
    fn handle_departure(&mut self, slot: PeerSlot, serial: u32) {
        let viewer = *self.audience.viewer(slot);
        let id = self.peer_slots.id(slot).filter(|_| viewer.occupied && viewer.serial == serial);
        let Some(id) = id else { return };
        self.count_interrupted(slot);
        self.stop_engine(id, slot);
        let noticed_at = self.now + self.scenario.network.detection_ms;
        self.event_queue.add(noticed_at, Event::Noticed { slot, serial });
    }

    /// Counts the viewers whose path breaks because this one disappears.
    fn count_interrupted(&mut self, slot: PeerSlot) {
        let topology = self.topology();
        for (tree, id) in (0_u8..).zip(self.tree_ids()) {
            self.below.clear();
            topology.children(slot, id, &mut self.below);
            for child in &self.below {
                if self.audience.viewer(*child).is_present(self.now) {
                    self.broken.entry((*child, tree)).or_insert(self.now);
                }
            }
            while let Some(at) = self.below.pop() {
                let is_present = self.audience.viewer(at).is_present(self.now);
                self.counts.interruptions += u64::from(is_present);
                topology.children(at, id, &mut self.below);
            }
        }
    }

    /// Ends a peer's relay engine. A viewer's counters are added to the figures.
    pub(super) fn stop_engine(&mut self, id: plan::PeerId, slot: PeerSlot) {
        let watches = self.watches(id);
        let viewer = self.audience.viewer(slot);
        let joined = millis(viewer.joined_at);
        let network = &mut self.planned.network;
        if let Some(node) = network.remove(id)
            && watches
        {
            let (origin, now) = (&network.origin, network.now);
            self.figures.take(id, &node, origin, joined, now);
        }
    }

    /// Returns whether a peer is a viewer and not only a relay.
    pub(super) fn watches(&self, peer: PeerId) -> bool {
        let slot = self.peer_slots.present(peer);
        slot.is_some_and(|slot| !self.audience.viewer(slot).relay)
    }

    fn lose_session(&mut self, slot: PeerSlot, serial: u32) {
        let viewer = *self.audience.viewer(slot);
        let Some(peer) = self.peer_slots.id(slot).filter(|_| viewer.serial == serial) else {
            return;
        };
        self.decide(Kind::Leave, CellEvent::SessionLost { peer });
        for tree in (0..self.trees.len()).filter_map(|tree| u8::try_from(tree).ok()) {
            self.change(slot, tree, NO_SOURCE, false);
            self.broken.remove(&(slot, tree));
        }
        let capacity = self.audience.capacity(&viewer);
        self.samples.viewer_left(capacity, &viewer);
        self.audience.free(slot);
        self.planned.network.ways.leave(PeerId(peer.0));
        self.peer_slots.leave(slot);
    }

    fn lose(&mut self) {
        let lost = self.losses.trigger(&mut self.audience, self.now).to_vec();
        for (slot, serial) in lost {
            self.handle_departure(slot, serial);
        }
    }

    fn retune_one(&mut self) {
        let percent = self.scenario.channel.switch_percent_per_minute;
        let next = self.now + self.audience.until_next_switch(percent, &mut self.rng);
        self.event_queue.add(next, Event::Retune);
        let present: Vec<_> = self.peer_slots.all().collect();
        let Some((peer, slot)) = self.rng.pick(&present).copied() else {
            return;
        };
        let viewer = *self.audience.viewer(slot);
        let track = self.audience.draw_track();
        if viewer.is_present(self.now) && !viewer.relay && track != viewer.track {
            self.audience.switch_track(slot, track);
            let tracks = vec![self.audience.track_name(track)];
            self.decide(Kind::Other, CellEvent::WantTracks { peer, tracks });
        }
    }
}
