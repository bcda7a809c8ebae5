//! What peers offer, which of them have sessions, which get no new children, and which are kept
//! apart.

use core::time::Duration;

use espalier_protocol::{PeerId, PeerProfile, PeerRole};

use super::Forest;
use super::node::{PeerRef, Session};
use crate::planner::forbidden_pairs::Change;

/// How many expired entries of one kind an event handles.
pub(super) const MAX_EXPIRED: usize = 32;

/// A set of peers, one bit each.
#[derive(Debug, Default)]
pub(super) struct Marks(Vec<u64>);

impl Marks {
    pub(super) fn has(&self, peer: PeerRef) -> bool {
        let word = self.0.get(peer.index() / 64);
        word.is_some_and(|word| word >> (peer.0 % 64) & 1 != 0)
    }

    fn mark(&mut self, peer: PeerRef, marked: bool) {
        let at = peer.index() / 64;
        if self.0.len() <= at {
            self.0.resize(at + 1, 0);
        }
        let bit = 1 << (peer.0 % 64);
        match marked {
            true => self.0[at] |= bit,
            false => self.0[at] &= !bit,
        }
    }
}

/// What a peer offers: its role, its upload in wire bit/s, and its profile.
pub(crate) type Offered = (PeerRole, u64, PeerProfile);

impl Forest {
    /// Updates what a peer offers.
    pub(crate) fn set_offer(&mut self, peer: PeerRef, offered: Offered, now: Duration) {
        let record = self.peer_mut(peer);
        if (record.role, record.upload_bps, record.profile) == offered {
            return;
        }
        let (role, upload_bps, profile) = offered;
        (record.role, record.upload_bps) = (role, upload_bps);
        let moved = record.profile.locality.region != profile.locality.region;
        let elsewhere = record.profile.locality != profile.locality;
        self.set_profile(peer, profile);
        let record = self.peer(peer);
        let id = record.id;
        self.mark_assignment_dirty(id);
        self.changes.offers.push(id);
        self.refresh_peer(peer);
        self.shed(peer, now);
        if elsewhere {
            self.keep_privacy_of(peer, now);
        }
        if moved {
            self.move_to_own_region(peer, now);
        }
    }

    /// Sets whether the peer is quarantined: enough others accuse it, so it may not have children.
    pub(crate) fn set_quarantined(&mut self, peer: PeerRef, quarantined: bool, now: Duration) {
        self.peer_mut(peer).quarantined = quarantined;
        if quarantined {
            self.remove_children(peer, now);
        }
        self.refresh_peer(peer);
    }

    /// Sets whether the peer is distrusted: it accuses too many others, so it gets children last.
    pub(crate) fn set_distrusted(&mut self, peer: PeerRef, distrusted: bool) {
        self.peer_mut(peer).distrusted = distrusted;
        self.refresh_peer(peer);
    }

    /// Whether the cell has the peer, and the peer a session as far as is known.
    pub(crate) fn is_attached(&self, peer: PeerId) -> bool {
        self.find(peer).is_some_and(|peer| self.peer(peer).is_attached())
    }

    /// Sets the state of the peer's session. Without an open one it gets no new children.
    pub(crate) fn set_session(&mut self, peer: PeerRef, session: Session) {
        self.peer_mut(peer).session = session;
        self.refresh_peer(peer);
    }

    /// Gives the peer no new children until a time.
    pub(crate) fn exclude_as_parent(&mut self, peer: PeerRef, until: Duration) {
        if let Some(old) = self.peer(peer).excluded_until {
            self.excluded.remove(&(old, peer));
        }
        self.peer_mut(peer).excluded_until = Some(until);
        self.excluded.insert((until, peer));
        self.refresh_peer(peer);
    }

    /// Plans no link between two peers until a time. Existing edges between them stay. The time is
    /// rounded up to whole seconds, so that several reports within a second make one change.
    pub(crate) fn forbid_until(&mut self, one: PeerId, other: PeerId, until: Duration) {
        let whole = Duration::from_secs(until.as_secs());
        let up = Duration::from_secs(u64::from(whole < until));
        let change = self.pairs.forbid_until(one, other, whole + up);
        self.note_separation(change, one, other);
    }

    /// Plans no link between two peers, permanently.
    pub(crate) fn forbid(&mut self, one: PeerId, other: PeerId) {
        let change = self.pairs.forbid(one, other);
        self.note_separation(change, one, other);
    }

    fn note_separation(&mut self, change: Change, one: PeerId, other: PeerId) {
        self.last_forbidden_at = self.now_tenths;
        self.changes.separated.extend(change.added);
        for peer in [one, other] {
            if let Some(peer) = self.find(peer) {
                self.in_forbidden_pair.mark(peer, true);
            }
        }
        self.mark_assignment_dirty(one);
        self.mark_assignment_dirty(other);
    }

    /// Marks a new peer if it is kept apart from others.
    pub(super) fn mark_if_separated(&mut self, peer: PeerRef) {
        let id = self.peer(peer).id;
        self.in_forbidden_pair.mark(peer, self.pairs.have(id));
    }

    /// Whether the two peers are kept apart.
    pub(super) fn are_separated(&self, one: PeerRef, other: PeerRef) -> bool {
        self.in_forbidden_pair.has(one)
            && self.in_forbidden_pair.has(other)
            && !self.pairs.allowed(self.peer(one).id, self.peer(other).id)
    }

    /// Ends what lasts only for a time: exclusions, holds, and pairs that are kept apart. If many end
    /// at once, the next ticks handle the rest.
    pub(crate) fn expire(&mut self, now: Duration) {
        for _ in 0..MAX_EXPIRED {
            let due = self.excluded.first().copied().filter(|(at, _)| *at <= now);
            let Some((until, peer)) = due else { break };
            self.excluded.remove(&(until, peer));
            self.peer_mut(peer).excluded_until = None;
            self.refresh_peer(peer);
        }
        self.expire_holds(now);
        for ((one, other), _) in self.pairs.expire(now) {
            self.mark_assignment_dirty(one);
            self.mark_assignment_dirty(other);
        }
    }

    /// Returns when [`Forest::pass_time`] has work to do.
    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        if !self.rates.is_empty() {
            return Some(Duration::ZERO);
        }
        let excluded = self.excluded.first().map(|(at, _)| *at);
        let deadline = self.deadlines.first();
        [excluded, deadline, self.pairs.next_timeout()].into_iter().flatten().min()
    }
}
