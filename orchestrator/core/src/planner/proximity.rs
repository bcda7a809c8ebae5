//! Which peers are near each other, and which can connect: public addresses, regions, NATs and
//! privacy.
//!
//! The peers behind one public address are called a *LAN*.
//!
//! A tree's index is divided into areas. An area is a region (or a configured site) and a group of
//! NATs, so a search only examines nodes that can serve its node. The first [`REGIONS`] regions of
//! a cell have areas of their own; the others share one.

use core::time::Duration;
use std::collections::BTreeMap;

use espalier_protocol::{Locality, NatClass, PeerProfile};

use super::Forest;
use super::node::{Flags, NodeRef, NodeSource, PeerRef};
use super::reasons::Reason;
use crate::planner::id_map::IdMap;
use crate::policy::Privacy;

/// How many regions and sites have areas of their own. An area has its NAT group in the two lowest
/// bits and its region's number above them, so a tree has no more areas than the regions of its
/// audience need.
const REGIONS: usize = 31;
/// Peers that all others can reach, and peers whose NAT is unknown.
const REACHABLE: u8 = 0;
/// Peers that all others can reach, except those behind symmetric NATs.
const RESTRICTED: u8 = 1;
/// Peers that only peers of the first group can reach.
const SYMMETRIC: u8 = 2;
/// Peers without UDP, which can only connect within their LAN.
const CLOSED: u8 = 3;
/// All groups of NATs.
pub(super) const GROUPS: [u8; 4] = [REACHABLE, RESTRICTED, SYMMETRIC, CLOSED];

/// The region of an area.
pub(super) fn region_of(area: u8) -> u8 {
    area >> 2
}

fn group_of(area: u8) -> u8 {
    area & 3
}

/// The area of a region and a group of NATs.
pub(super) fn area_at(region: u8, group: u8) -> u8 {
    region << 2 | group
}

/// The areas of a region.
pub(super) fn areas_of(region: u8) -> impl Iterator<Item = u8> {
    GROUPS.into_iter().map(move |group| area_at(region, group))
}

/// The LANs and regions of a cell's peers.
#[derive(Debug, Default)]
pub(super) struct Proximity {
    /// The newest peer of each LAN, by public address.
    lans: IdMap<u64, PeerRef>,
    /// The numbers of the regions and sites that have areas of their own.
    regions: BTreeMap<(u32, u16), u8>,
    /// By these numbers: the geographic region that each is in; 0 if unknown.
    lies_in: [u16; REGIONS + 1],
}

impl Proximity {
    fn region(&mut self, locality: Locality) -> u8 {
        let region = match locality {
            Locality { site: 0, region, .. } => (0, region),
            Locality { site, .. } => (site, 0),
        };
        if region == (0, 0) {
            return 0;
        }
        let known = self.regions.len();
        let number = match self.regions.get(&region) {
            Some(number) => *number,
            None if known >= REGIONS => return 0,
            None => {
                let next = u8::try_from(known + 1).unwrap_or_default();
                self.regions.insert(region, next);
                next
            }
        };
        if locality.region != 0 {
            self.lies_in[usize::from(number)] = locality.region;
        }
        number
    }

    /// The others in the same geographic region, one bit each. For a site these are its
    /// surroundings and the other sites there.
    fn around(&self, region: u8) -> u32 {
        let here = self.lies_in[usize::from(region)];
        if here == 0 {
            return 0;
        }
        let around = (0..).zip(&self.lies_in).filter(|(_, lies)| **lies == here);
        around.fold(0, |all, (number, _)| all | 1 << number) & !(1 << region)
    }
}

fn group_for(nat: NatClass) -> u8 {
    match nat {
        NatClass::Unknown | NatClass::Open => REACHABLE,
        NatClass::PortRestricted => RESTRICTED,
        NatClass::Symmetric => SYMMETRIC,
        NatClass::NoUdp => CLOSED,
    }
}

/// Whether peers in two areas can connect. This agrees with [`crate::planner::nat_pairs::passes`]
/// for their classes.
fn areas_pass(one: u8, other: u8) -> bool {
    match [group_of(one), group_of(other)] {
        [CLOSED, _] | [_, CLOSED] => false,
        [REACHABLE, _] | [_, REACHABLE] | [RESTRICTED, RESTRICTED] => true,
        _ => false,
    }
}

impl Forest {
    /// The area of the peer's nodes in the indices of their trees.
    pub(super) fn area_of(&mut self, peer: PeerRef) -> u8 {
        let profile = self.peer(peer).profile;
        area_at(self.proximity.region(profile.locality), group_for(profile.nat))
    }

    /// The regions to search for a parent of a node in this region, one bit each: its own, those
    /// around it, and all others.
    pub(super) fn regions_for(&self, region: u8) -> [u32; 3] {
        let (own, around) = (1 << region, self.proximity.around(region));
        [own, around, !(own | around)]
    }

    /// The NAT groups that can serve the node. The group that can serve the fewest nodes comes
    /// first.
    pub(super) fn groups_for(&self, node: NodeRef) -> &'static [u8] {
        match group_of(self.node(node).area()) {
            REACHABLE => &[SYMMETRIC, RESTRICTED, REACHABLE],
            RESTRICTED => &[RESTRICTED, REACHABLE],
            SYMMETRIC => &[REACHABLE],
            _ => &[],
        }
    }

    pub(super) fn can_connect(&self, one: NodeRef, other: NodeRef) -> bool {
        let usual = self.nats.is_usual();
        if usual && areas_pass(self.node(one).area(), self.node(other).area()) {
            return true;
        }
        let (here, there) = (self.node(one).peer, self.node(other).peer);
        let asks = !usual || self.blocked_search_at.is_some();
        self.nodes_share_lan(one, other) || (asks && self.nats_pair(here, there))
    }

    /// Whether the NAT classes or the public addresses of the two promise a connection. Unlike
    /// [`Forest::can_connect`], this does not depend on what other peers have observed.
    fn should_connect(&self, one: NodeRef, other: NodeRef) -> bool {
        areas_pass(self.node(one).area(), self.node(other).area())
            || self.nodes_share_lan(one, other)
    }

    /// Whether the node may switch to its parent's successor when the parent fails.
    pub(crate) fn may_turn_to(&self, node: NodeRef, successor: NodeRef) -> bool {
        self.should_connect(node, successor)
            && self.keeps_privacy(node, successor)
            && !self.are_separated(self.node(node).peer, self.node(successor).peer)
    }

    /// The same as [`Forest::peers_share_lan`], but for most nodes a flag in their own record gives
    /// the answer.
    fn nodes_share_lan(&self, one: NodeRef, other: NodeRef) -> bool {
        let shares_lan = |node| self.node(node).flags.has(Flags::SHARES_LAN);
        let [here, there] = [one, other].map(|node| self.node(node).peer);
        shares_lan(one) && shares_lan(other) && self.peers_share_lan(here, there)
    }

    pub(super) fn peers_share_lan(&self, one: PeerRef, other: PeerRef) -> bool {
        let lan = |peer| self.peer(peer).profile.locality.lan;
        lan(one) != 0 && lan(one) == lan(other)
    }

    pub(crate) fn keeps_privacy(&self, one: NodeRef, other: NodeRef) -> bool {
        let privacy = self.policy.privacy();
        if matches!(privacy, Privacy::Any | Privacy::RelayOnly) {
            return true;
        }
        let (one, other) = (self.node(one).peer, self.node(other).peer);
        let [here, there] = [one, other].map(|peer| self.peer(peer).profile.locality);
        match privacy {
            Privacy::Any | Privacy::RelayOnly => true,
            Privacy::SameSite => {
                (here.site != 0 && here.site == there.site) || self.peers_share_lan(one, other)
            }
            Privacy::SameRegion => here.shares_region(&there) || self.peers_share_lan(one, other),
        }
    }

    /// Moves the peer away from neighbours that the policy's privacy forbids, because its location
    /// or the policy changed.
    pub(super) fn keep_privacy_of(&mut self, peer: PeerRef, now: Duration) {
        for node in self.nodes_of(peer).collect::<Vec<_>>() {
            self.release_successor(node);
            let parent = self.node(node).parent();
            let above = parent.map(|parent| (node, parent));
            let below = self.children(node).map(|child| (child, node));
            let edges: Vec<_> = above.into_iter().chain(below).collect();
            for (child, parent) in edges {
                if !self.keeps_privacy(child, parent) {
                    self.reason = Reason::Privacy;
                    self.evict(child, now);
                }
            }
        }
    }

    /// Adds the peer to the LAN of its public address.
    pub(super) fn join_lan(&mut self, peer: PeerRef) {
        let lan = self.peer(peer).profile.locality.lan;
        if lan == 0 {
            return;
        }
        let next = self.proximity.lans.insert(lan, peer);
        self.peer_mut(peer).lan_peers = [None, next];
        if let Some(next) = next {
            self.peer_mut(next).lan_peers[0] = Some(peer);
            self.mark_shared_lan(next);
        }
    }

    /// Removes the peer from its LAN.
    pub(super) fn leave_lan(&mut self, peer: PeerRef) {
        let record = self.peer_mut(peer);
        let lan = record.profile.locality.lan;
        let [before, after] = core::mem::take(&mut record.lan_peers);
        if lan == 0 {
            return;
        }
        if let Some(after) = after {
            self.peer_mut(after).lan_peers[0] = before;
        }
        match (before, after) {
            (Some(before), after) => self.peer_mut(before).lan_peers[1] = after,
            (None, Some(after)) => drop(self.proximity.lans.insert(lan, after)),
            (None, None) => drop(self.proximity.lans.remove(lan)),
        }
    }

    /// Marks the peer's nodes, so that they look for a parent in their LAN first. A stale mark
    /// only costs a look-up.
    fn mark_shared_lan(&mut self, peer: PeerRef) {
        let mut next = self.peer(peer).first_node;
        while let Some(node) = next.get() {
            let record = self.node_mut(node);
            record.flags.set(Flags::SHARES_LAN, true);
            next = record.next_of_peer;
        }
    }

    /// Updates the next older peer of the newcomer's LAN. If that peer has no UDP, it can only
    /// serve its LAN, and may have been alone there.
    pub(super) fn refresh_lan_peer(&mut self, newcomer: PeerRef) {
        if let [_, Some(lan_peer)] = self.peer(newcomer).lan_peers
            && self.peer(lan_peer).profile.nat == NatClass::NoUdp
        {
            self.refresh_peer(lan_peer);
        }
    }

    /// The autonomous system of the node's peer; 0 if unknown.
    pub(super) fn provider_of(&self, node: NodeRef) -> u32 {
        self.peer(self.node(node).peer).profile.locality.asn
    }

    /// Whether others have the peer's public address.
    pub(super) fn shares_lan(&self, peer: PeerRef) -> bool {
        self.peer(peer).lan_peers != [None; 2]
    }

    /// The other peers of the LAN: first the older ones, then the newer ones, each starting with
    /// the nearest in age.
    pub(super) fn lan_peers(&self, peer: PeerRef) -> impl Iterator<Item = PeerRef> + '_ {
        let walk = move |way: usize| {
            let next = move |lan_peer: &PeerRef| self.peer(*lan_peer).lan_peers[way];
            core::iter::successors(self.peer(peer).lan_peers[way], next)
        };
        walk(1).chain(walk(0))
    }

    /// Moves the peer's nodes without children to parents in their own region, now that the region
    /// is known. They end up no deeper than if it had been known from the start.
    pub(super) fn move_to_own_region(&mut self, peer: PeerRef, now: Duration) {
        self.reason = Reason::Region;
        for node in self.nodes_of(peer).collect::<Vec<_>>() {
            let record = self.node(node);
            let region = |node: NodeRef| region_of(self.node(node).area());
            let home = region(node);
            let in_other_region = record.parent().is_some_and(|parent| region(parent) != home);
            let free = record.children == 0 && !record.is_moving() && !self.is_held(node, now);
            if home == 0 || !in_other_region || !free {
                continue;
            }
            let slot = self.find_slot(node);
            if let Some(slot) = slot.filter(|slot| region_of(self.node(*slot).area()) == home) {
                self.move_to(node, NodeSource::Parent(slot), false, now);
            }
        }
    }

    /// Removes the peer as a successor, because its profile decides which peers may switch to it.
    /// The successors of its parents get new assignments, because these say whether the peer may
    /// connect to them.
    fn remove_as_successor(&mut self, peer: PeerRef) {
        for node in self.nodes_of(peer).collect::<Vec<_>>() {
            while let Some(protected) = self.node(node).protects.get() {
                self.release_successor(protected);
            }
            let parent = self.node(node).parent();
            if let Some(successor) = parent.and_then(|parent| self.node(parent).successor()) {
                self.touched_by_node(successor);
            }
        }
    }

    /// Replaces the peer's profile.
    pub(super) fn set_profile(&mut self, peer: PeerRef, profile: PeerProfile) {
        if self.peer(peer).profile == profile {
            return;
        }
        let before = self.peer(peer).profile;
        if (before.nat, before.locality) != (profile.nat, profile.locality) {
            self.remove_as_successor(peer);
        }
        self.count_roots_of(peer, false);
        self.leave_lan(peer);
        self.peer_mut(peer).profile = profile;
        self.join_lan(peer);
        self.count_roots_of(peer, true);
        self.refresh_lan_peer(peer);
        let (area, shares_lan) = (self.area_of(peer), self.shares_lan(peer));
        let mut next = self.peer(peer).first_node;
        while let Some(node) = next.get() {
            self.unlist(node);
            let record = self.node_mut(node);
            record.set_area(area);
            record.flags.set(Flags::SHARES_LAN, shares_lan);
            next = record.next_of_peer;
            self.reindex(node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planner::nat_pairs::passes;

    #[test]
    fn areas_connect_exactly_as_their_nat_classes_do() {
        use NatClass::{NoUdp, Open, PortRestricted, Symmetric, Unknown};
        let classes = [Unknown, Open, PortRestricted, Symmetric, NoUdp];
        for one in classes {
            for other in classes {
                let areas = (area_at(3, group_for(one)), area_at(7, group_for(other)));
                assert_eq!(areas_pass(areas.0, areas.1), passes(one, other), "{one:?} {other:?}");
            }
        }
    }
}
