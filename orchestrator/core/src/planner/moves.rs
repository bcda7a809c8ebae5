//! Make-before-break moves.
//!
//! A move adds the new edge and keeps the old one, which still counts against the old parent's
//! budget, until the child reports that data flows from the new source. If no data arrives in time,
//! the move is reverted.
//!
//! ```text
//!   at P ──move_to(Q)──► at Q, formerly P ──arrived──► at Q
//!     ▲                        │
//!     └──────── go_back ◄──────┘  (the link failed, or MOVE_TIMEOUT is over)
//! ```

use core::time::Duration;

use espalier_protocol::Source;

use super::Forest;
use super::node::{Flags, Flow, FormerSource, NodeRef, NodeSource};
use super::reasons::Reason;

/// The time limit for a join or a move.
pub(crate) const MOVE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a node stays where it is after its move failed.
const HOLD: Duration = Duration::from_secs(30);
/// The same if the CDN feeds the node after the failure. The hold is short because each second at
/// the CDN costs. The two peers are kept apart, so the next attempt uses another parent.
const HOLD_AT_CDN: Duration = Duration::from_secs(3);
/// How long two peers that could not connect are kept apart.
const SEPARATION: Duration = Duration::from_secs(60);
/// How many expired deadlines one event handles. The next ticks handle the rest.
const MAX_GIVEN_UP: usize = 32;

impl Forest {
    pub(super) fn set_deadline(&mut self, node: NodeRef, deadline: Option<Duration>) {
        let flags = &mut self.node_mut(node).flags;
        let was_timed = flags.has(Flags::TIMED);
        if deadline.is_none() && !was_timed {
            return;
        }
        flags.set(Flags::TIMED, deadline.is_some());
        self.mark_edge_dirty(node);
        self.deadlines.set(node, deadline);
    }

    pub(super) fn set_former(&mut self, node: NodeRef, former: FormerSource) {
        self.node_mut(node).flags.set(Flags::MOVING, true);
        self.former_sources.insert(node, former);
        if let NodeSource::Parent(parent) = former.source {
            self.leaving.insert((parent, node));
            self.node_mut(parent).leaving += 1;
            self.touched_by_node(parent);
            self.edges_changed(parent);
        }
        self.changed(node);
    }

    pub(super) fn release_former(&mut self, node: NodeRef) {
        let Some(former) = self.former(node) else {
            return;
        };
        self.node_mut(node).flags.set(Flags::MOVING, false);
        self.former_sources.remove(&node);
        if let NodeSource::Parent(parent) = former.source {
            self.leaving.remove(&(parent, node));
            self.node_mut(parent).leaving -= 1;
            self.touched_by_node(parent);
            self.edges_changed(parent);
        }
        self.changed(node);
    }

    /// Begins a move. The node keeps its old source while data flows from there. The caller has
    /// checked that the new place is legal.
    pub(super) fn move_to(&mut self, node: NodeRef, to: NodeSource, evicted: bool, now: Duration) {
        self.leave_for_another(node, evicted);
        if self.former(node).is_some_and(|former| former.source == to) {
            self.release_former(node);
        }
        match to {
            NodeSource::Parent(parent) => self.take_slot(node, Some(parent), now),
            NodeSource::Cdn | NodeSource::None => {
                self.take_slot(node, None, now);
                let moving = self.node(node).is_moving();
                self.set_deadline(node, moving.then_some(now + MOVE_TIMEOUT));
            }
        }
    }

    /// Removes the node's source. If data flows from it, it is kept as the source that the move is
    /// leaving. A node that is already moving keeps the one that it left first.
    pub(super) fn leave_for_another(&mut self, node: NodeRef, evicted: bool) {
        let record = self.node(node);
        let (from, first) = (record.source(), !record.is_moving());
        let flows = record.has_data() || from == NodeSource::Cdn;
        self.clear_source(node);
        if first && flows {
            let place = from;
            self.set_former(node, FormerSource { source: place, evicted });
        }
    }

    /// Records that data flows from the node's source, which completes a join or a move.
    pub(crate) fn arrived(&mut self, node: NodeRef) {
        self.release_former(node);
        self.set_deadline(node, None);
        self.warm_up(node);
        self.set_flow(node, Flow::Flowing);
    }

    /// Records the source that the peer reports data from.
    pub(crate) fn record_reported_source(&mut self, node: NodeRef, reported: Option<Source>) {
        let here = reported.is_some() && reported == self.source_at(self.node(node).source());
        let elsewhere = reported.filter(|_| !here);
        match elsewhere {
            Some(reported) => drop(self.reported_sources.insert(node, reported)),
            None => drop(self.reported_sources.remove(&node)),
        }
        let flags = &mut self.node_mut(node).flags;
        flags.set(Flags::REPORTED_CURRENT, here);
        flags.set(Flags::REPORTED_OTHER, elsewhere.is_some());
    }

    /// Keeps the peer's report about the node's source before the node gets another source.
    pub(super) fn keep_reported_source(&mut self, node: NodeRef) {
        let record = self.node(node);
        if record.flags.has(Flags::REPORTED_CURRENT)
            && let Some(source) = self.source_at(record.source())
        {
            self.reported_sources.insert(node, source);
            let flags = &mut self.node_mut(node).flags;
            flags.set(Flags::REPORTED_CURRENT, false);
            flags.set(Flags::REPORTED_OTHER, true);
        }
    }

    /// Completes the joins and moves of this event if the peers have already reported data from the
    /// new source.
    pub(crate) fn complete_reported_moves(&mut self) {
        if self.reported_sources.is_empty() {
            return;
        }
        let nodes: Vec<_> = self.noted_nodes().collect();
        for node in nodes {
            let record = self.node(node);
            if !record.flags.has(Flags::REPORTED_OTHER) {
                continue;
            }
            let reported = self.reported_sources.get(&node).copied();
            if reported != self.source_at(record.source()) {
                continue;
            }
            let unsettled = record.is_moving() || !record.has_data();
            self.record_reported_source(node, reported);
            if unsettled {
                self.arrived(node);
            }
        }
    }

    /// Reverts a move: to the old source if that still has a slot, otherwise to the CDN.
    pub(super) fn go_back(&mut self, node: NodeRef, now: Duration) {
        let former = self.former(node);
        self.release_former(node);
        self.clear_source(node);
        let parent = former.filter(|former| !former.evicted).map(|former| former.source);
        match parent {
            Some(NodeSource::Parent(parent)) if self.fits(parent, node) => {
                self.make_room(parent);
                self.set_source(node, NodeSource::Parent(parent));
            }
            Some(NodeSource::Parent(_) | NodeSource::Cdn | NodeSource::None) | None => {
                self.set_source(node, NodeSource::Cdn);
            }
        }
        self.set_deadline(node, None);
        let hold = match self.node(node).source() {
            NodeSource::Cdn => HOLD_AT_CDN,
            NodeSource::Parent(_) | NodeSource::None => HOLD,
        };
        self.hold(node, now + hold);
    }

    pub(super) fn hold(&mut self, node: NodeRef, until: Duration) {
        self.drop_hold(node);
        self.node_mut(node).flags.set(Flags::HELD, true);
        self.holds.insert(node, until);
        self.hold_ends.insert((until, node));
        self.mark_edge_dirty(node);
    }

    pub(super) fn drop_hold(&mut self, node: NodeRef) {
        let flags = &mut self.node_mut(node).flags;
        if flags.has(Flags::HELD) {
            flags.set(Flags::HELD, false);
            if let Some(until) = self.holds.remove(&node) {
                self.hold_ends.remove(&(until, node));
            }
        }
    }

    /// Whether the node is excluded from planned moves.
    pub(super) fn is_held(&self, node: NodeRef, now: Duration) -> bool {
        let held = self.node(node).flags.has(Flags::HELD);
        held && self.holds.get(&node).is_some_and(|until| *until > now)
    }

    /// Removes the expired holds. This changes no record.
    pub(super) fn expire_holds(&mut self, now: Duration) {
        for _ in 0..super::peers::MAX_EXPIRED {
            match self.hold_ends.first().copied() {
                Some((until, node)) if until <= now => self.drop_hold(node),
                Some(_) | None => return,
            }
        }
    }

    /// Gives up the joins and moves whose time limit has passed.
    pub(crate) fn give_up(&mut self, now: Duration) {
        for _ in 0..MAX_GIVEN_UP {
            let Some(node) = self.deadlines.take_due(now) else {
                return;
            };
            self.give_up_on(node, now);
        }
    }

    fn give_up_on(&mut self, node: NodeRef, now: Duration) {
        self.reason = Reason::NoData;
        self.set_deadline(node, None);
        match self.node(node).parent() {
            // A peer without a session gets no assignment. It has chosen a source by itself.
            Some(parent) if self.peer(self.node(node).peer).is_reachable() => {
                self.forbid_until(self.id_of(parent), self.id_of(node), now + SEPARATION);
                if self.node(node).is_moving() {
                    self.forget_move(node);
                    self.go_back(node, now);
                } else if !self.node(node).has_data() {
                    self.clear_source(node);
                    let slot = self.find_slot(node);
                    self.take_slot(node, slot, now);
                }
            }
            Some(_) | None => self.release_former(node),
        }
    }
}
