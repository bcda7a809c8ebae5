//! Records which links between NATs come up, and tries links that NATs have blocked so far.
//!
//! The planner tries a blocked link only for a root that finds no other parent. The CDN feeds the
//! root until data flows from the new parent, so a failed attempt does not interrupt playback.

use core::time::Duration;

use espalier_protocol::NatClass;

use super::Forest;
use super::node::{NodeRef, NodeSource, PeerRef};
use crate::state::NatGroup;

/// The pause between two attempts in one cell, also after a search that found no parent to try.
const PAUSE: Duration = Duration::from_millis(500);

impl Forest {
    /// Records whether a link between two peers came up. Links behind one public address do not
    /// count, because they do not pass through the NAT.
    pub(crate) fn observe_link(
        &mut self,
        one: PeerRef,
        other: PeerRef,
        worked: bool,
        now: Duration,
    ) {
        if worked && self.nats.is_empty() {
            return;
        }
        let (here, there) = (self.peer(one), self.peer(other));
        if here.is_reachable() && there.is_reachable() && !self.peers_share_lan(one, other) {
            let (here, there) = ((here.id, self.side_of(one)), (there.id, self.side_of(other)));
            self.nats.observe(here, there, worked, now);
        }
    }

    fn side_of(&self, peer: PeerRef) -> NatGroup {
        NatGroup::from(&self.peer(peer).profile)
    }

    /// Whether links between the two peers' NATs work, as far as is known. While
    /// [`Forest::try_blocked_link`] searches, blocked links that are due for an attempt also count.
    pub(super) fn nats_pair(&self, one: PeerRef, other: PeerRef) -> bool {
        let (here, there) = (self.side_of(one), self.side_of(other));
        let tries = |now| self.nats.is_due(here, there, now);
        self.nats.pairs(here, there) || self.blocked_search_at.is_some_and(tries)
    }

    /// Whether the node may find parents outside the NAT groups that its own class of NAT can
    /// normally reach.
    pub(super) fn looks_further(&self, node: NodeRef) -> bool {
        let peer = self.node(node).peer;
        self.blocked_search_at.is_some()
            || (!self.nats.is_usual() && self.nats.opens_more(self.side_of(peer)))
    }

    /// Moves a root that finds no parent to one that was blocked by a NAT so far. Returns whether
    /// it moves.
    pub(super) fn try_blocked_link(&mut self, node: NodeRef, now: Duration) -> bool {
        let class = self.side_of(self.node(node).peer).class;
        if now < self.next_blocked_attempt || class == NatClass::NoUdp {
            return false;
        }
        self.next_blocked_attempt = now + PAUSE;
        self.blocked_search_at = Some(now);
        let slot = self.find_slot(node);
        self.blocked_search_at = None;
        let Some(parent) = slot else {
            return false;
        };
        let [here, there] = [node, parent].map(|node| self.side_of(self.node(node).peer));
        if !self.nats.pairs(here, there) {
            self.nats.tries(here, there, now);
        }
        self.move_to(node, NodeSource::Parent(parent), false, now);
        true
    }
}
