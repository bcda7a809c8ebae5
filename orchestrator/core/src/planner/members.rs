//! The peers of a cell: how they enter and leave its trees, what they offer, and which of them are
//! kept apart.

use core::time::Duration;

use espalier_model::{PeerId, PeerProfile, PeerRole, SessionOpened, Source, TrackName};

use super::helpers::wants_parts;
use super::records::{Node, NodeRef, NodeSource, Peer, PeerRef, Session};
use super::tree::{Tree, TreeKey};
use super::{Forest, Reason, Timer, count};

/// The most peers that are presumed gone in one event.
pub const MAX_REMOVED_PER_EVENT: usize = 16;

/// How many tracks one peer may have.
const MAX_TRACKS: usize = 16;
/// How long a peer that a neighbour cannot reach gets no new children, unless it sends a report. The
/// session of a peer that has vanished ends within this time.
const EXCLUSION: Duration = Duration::from_secs(25);

/// What a peer offers: its role, its upload in wire bit/s, and its profile.
pub(crate) type Offered = (PeerRole, u64, PeerProfile);

impl Forest {
    /// Adds a peer without nodes. [`Forest::want`] adds those.
    pub(crate) fn add_peer(&mut self, id: PeerId, (role, upload_bps, profile): Offered) -> PeerRef {
        let peer = PeerRef(count(self.peers.insert(Peer {
            id,
            role,
            upload_bps,
            profile,
            guest_of: None,
            session: Session::Open,
            joined_at: self.now,
            wanted: Vec::new(),
            lowered: None,
            nodes: Vec::new(),
            quarantined: false,
            distrusted: false,
            excluded_until: None,
            link_share: None,
            links_fail: false,
            mesh: super::mesh::Member::default(),
        })));
        self.by_id.insert(id, peer);
        // Its first report would come too late for its first segments.
        self[peer].mesh.witness.is_told = self.is_unmarked();
        self.set_in_lan(peer, true);
        // The first two in a LAN may be in an office now.
        for other in self.lan_peers(peer).take(2).collect::<Vec<_>>() {
            self.plan_upload(other);
        }
        self.striping.joins_and_leaves += 1;
        self.changes.joined.insert(id);
        self.changes.offers.insert(id);
        // A peer that wants none of the channel's tracks gets no node, but needs an assignment.
        self.touch(peer);
        peer
    }

    /// Adds a peer that this engine does not know, but that has edges: it was presumed gone, or
    /// comes from another cell. It keeps each source that is legal.
    pub(crate) fn adopt(&mut self, opened: SessionOpened) {
        let peer = self.add_peer(opened.peer, (opened.role, opened.upload_bps, opened.profile));
        self.set_guest(peer, opened.is_guest, &[]);
        self[peer].wanted = opened.tracks;
        for tree in self.wanted(peer) {
            let mut held = opened.held.iter().filter(|it| it.stripe == tree.stripe);
            let Some(held) = held.rfind(|it| it.track == self[tree].track.name) else { continue };
            let node = self.add_node(peer, tree);
            self.note_data(node);
            let parent =
                self.source_in(tree, held.source).and_then(NodeSource::parent).filter(|parent| {
                    self.fits_apart_from_guests(*parent, node) && self.guests_allow(*parent, node)
                });
            if parent.is_some() || held.source == Source::Cdn {
                self.adopt_source(node, NodeSource::or_cdn(parent), Reason::Returned);
            } else {
                self.find_new_source(node, Reason::Returned);
            }
        }
        self.update_trees(peer);
    }

    /// Removes peers and repairs the trees. None of them becomes another's new parent meanwhile.
    pub(crate) fn remove_peers(&mut self, peers: &[PeerRef]) {
        self.amid_mass_event |= peers.len() >= MAX_REMOVED_PER_EVENT;
        self.striping.joins_and_leaves += peers.len();
        peers.iter().for_each(|peer| self.set_session(*peer, Session::Missing));
        for &peer in peers {
            self.observe_leaver(peer);
            self.end_guest(peer);
            self.leave_mesh(peer);
            self[peer].nodes.clone().into_iter().for_each(|node| self.remove_node(node));
            self.set_in_lan(peer, false);
            self.set_lowered(peer, None);
            self.set_help(peer, None);
            self.exclude_as_parent(peer, false);
            self.budgets.changing.remove(&peer);
            let id = self.peers.remove(peer.0 as usize).id;
            self.by_id.remove(&id);
            self.changes.offers.remove(&id);
            if !self.changes.joined.remove(&id) {
                self.changes.left.insert(id);
            }
        }
    }

    /// Sets the tracks that a peer wants; empty for the default tracks.
    pub(crate) fn want(&mut self, peer: PeerRef, mut tracks: Vec<TrackName>) {
        tracks.truncate(MAX_TRACKS);
        if self[peer].wanted != tracks {
            if wants_parts(&self[peer].wanted) != wants_parts(&tracks) {
                // Helpers and bridges are in different trees.
                self.set_help(peer, None);
            }
            self[peer].wanted = tracks;
            self.changes.offers.insert(self[peer].id);
        }
        self.update_trees(peer);
    }

    /// Returns the trees that the peer should be in: those of the tracks that it wants, after a
    /// lower rendition or a helper's track is taken into account. A bridge should be in the trees
    /// of parts and in those of whole segments.
    pub(crate) fn wanted(&self, peer: PeerRef) -> Vec<TreeKey> {
        let wanted = &self[peer].wanted;
        let in_parts = wants_parts(wanted);
        let wants = |tree: &Tree| match wanted.len() > usize::from(in_parts) {
            true => wanted.contains(&tree.track.name),
            false => tree.track.default,
        };
        let instead = self[peer].lowered.map(|(track, _)| track).filter(|track| {
            let renditions = || self.trees.values().filter(|tree| tree.track.rendition);
            renditions().any(|tree| tree.key.track == *track) && renditions().any(wants)
        });
        let is_bridge = self.acts_as_bridge(peer);
        let helps = self.helps_with(peer).filter(|_| !is_bridge);
        let taken = self.trees.values().filter(|tree| match instead {
            _ if helps == Some(tree.key.track) => true,
            Some(track) if tree.track.rendition => tree.key.track == track,
            Some(_) | None => wants(tree),
        });
        let mut trees = Vec::new();
        for tree in taken.take(MAX_TRACKS * usize::from(self.policy.stripes())) {
            let parts = TreeKey { track: tree.key.track.parts(), ..tree.key };
            trees.push(if in_parts && self.trees.contains_key(&parts) { parts } else { tree.key });
            trees.extend(is_bridge.then_some(tree.key));
        }
        trees.sort_unstable();
        trees.dedup();
        trees
    }

    /// Adds the peer to the trees that it should be in, and then removes it from the others.
    pub(super) fn update_trees(&mut self, peer: PeerRef) {
        let wanted = self.wanted(peer);
        for tree in &wanted {
            if self.node_in(peer, *tree).is_none() {
                let node = self.add_node(peer, *tree);
                let is_root = self.is_bridge(node) || self.is_wanted_as_root(node);
                let slot = if is_root { None } else { self.find_slot(node) };
                self.connect(node, NodeSource::or_cdn(slot), Reason::Joined);
            }
        }
        // During a change of rendition, the old one continues until data of the new one flows.
        let mut new = wanted.iter().filter_map(|tree| self.node_in(peer, *tree));
        if self.budgets.changing.contains(&peer) && new.any(|node| !self[node].has_data) {
            return;
        }
        self.budgets.changing.remove(&peer);
        for node in self[peer].nodes.clone() {
            if !wanted.contains(&self[node].tree) {
                self.remove_node(node);
            }
        }
    }

    /// Adds a node without a source.
    pub(super) fn add_node(&mut self, peer: PeerRef, tree: TreeKey) -> NodeRef {
        let node = NodeRef(count(self.nodes.insert(Node { peer, tree, ..Node::default() })));
        let at = self[peer].nodes.partition_point(|other| self[*other].tree < tree);
        self[peer].nodes.insert(at, node);
        self[tree].members.insert(node);
        self.changes.removed.remove(&(self[peer].id, tree));
        self.rank_newcomer(node);
        self.note_newcomer(tree);
        node
    }

    /// Removes a node that no other one refers to.
    pub(super) fn drop_node(&mut self, node: NodeRef) {
        let (peer, tree) = (self[node].peer, self[node].tree);
        self.set_deadline(node, None);
        self.set_former(node, None);
        self.clear_source(node);
        self[peer].nodes.retain(|other| *other != node);
        self[tree].members.remove(&node);
        self.note_change(tree);
        self.changes.nodes.remove(&node);
        if self.nodes.remove(node.0 as usize).decided.is_some() {
            self.changes.removed.insert((self[peer].id, tree), peer);
        }
    }

    /// Updates what a peer offers.
    pub(crate) fn set_offer(&mut self, peer: PeerRef, (role, upload_bps, profile): Offered) {
        let before = self[peer].profile;
        if (self[peer].role, self[peer].upload_bps, before) == (role, upload_bps, profile) {
            return;
        }
        let moves = before.locality.lan != profile.locality.lan;
        if moves {
            self.set_in_lan(peer, false);
        }
        (self[peer].role, self[peer].upload_bps, self[peer].profile) = (role, upload_bps, profile);
        if moves {
            self.set_in_lan(peer, true);
        }
        self.changes.offers.insert(self[peer].id);
        self.touch(peer);
        self.relist_peer(peer);
        self.shed(peer);
        self[peer].nodes.clone().into_iter().for_each(|node| self.note_change(self[node].tree));
        if (before.nat, before.locality) != (profile.nat, profile.locality) {
            self.review_neighbours(peer);
        }
        if before.locality.region != profile.locality.region {
            self.move_to_own_region(peer);
        }
    }

    fn set_in_lan(&mut self, peer: PeerRef, is_member: bool) {
        match self[peer].profile.locality.lan {
            0 => return,
            lan if is_member => self.lans.insert((lan, peer)),
            lan => self.lans.remove(&(lan, peer)),
        };
        // If there is only one other peer, this decides whether it is alone. Without UDP, it can then
        // serve nobody.
        let Some(other) = self.lan_peers(peer).next() else {
            let lan = self[peer].profile.locality.lan;
            self.admission.lans.remove(&lan);
            return;
        };
        self.touch(other);
        self.relist_peer(other);
    }

    /// Whether the peer's address is known, and no other peer has it.
    pub(crate) fn is_alone_in_lan(&self, peer: PeerRef) -> bool {
        self[peer].profile.locality.lan != 0 && self.lan_peers(peer).next().is_none()
    }

    /// The other peers with the same public address.
    pub(crate) fn lan_peers(&self, peer: PeerRef) -> impl Iterator<Item = PeerRef> + '_ {
        let lan = self[peer].profile.locality.lan;
        let all = self.lans.range((lan, PeerRef(0))..=(lan, PeerRef(u32::MAX)));
        all.map(|(_, other)| *other).filter(move |other| *other != peer)
    }

    /// Whether the peer's LAN is an *office*: it is a named site, or has three viewers or more. Their line
    /// may not carry a copy for each of them, so they serve each other, and nobody else.
    pub(super) fn is_in_office(&self, peer: PeerRef) -> bool {
        self[peer].profile.locality.is_in_named_site()
            || self[peer].role != PeerRole::Relay && self.lan_peers(peer).nth(1).is_some()
    }

    /// Sets whether the peer is quarantined: enough others accuse it, so it may not have children.
    pub(crate) fn set_quarantined(&mut self, peer: PeerRef, quarantined: bool) {
        self[peer].quarantined = quarantined;
        self.relist_peer(peer);
        self.shed(peer);
    }

    /// Sets whether the peer is distrusted: it accuses too many others, so it gets children last.
    pub(crate) fn set_distrusted(&mut self, peer: PeerRef, distrusted: bool) {
        self[peer].distrusted = distrusted;
        self.relist_peer(peer);
    }

    /// Whether the cell has the peer, and the peer a session as far as is known.
    pub(crate) fn is_attached(&self, peer: PeerId) -> bool {
        self.find(peer).is_some_and(|peer| self[peer].is_attached())
    }

    /// Sets the state of the peer's session. Without an open one it gets no new children.
    pub(crate) fn set_session(&mut self, peer: PeerRef, session: Session) {
        self[peer].session = session;
        self.relist_peer(peer);
    }

    /// Gives the peer no new children for a while, or ends that time.
    pub(crate) fn exclude_as_parent(&mut self, peer: PeerRef, is_excluded: bool) {
        let until = is_excluded.then_some(self.now + EXCLUSION);
        let before = core::mem::replace(&mut self[peer].excluded_until, until);
        self.reset_timer(Timer::Exclusion(peer), before, until);
        self.relist_peer(peer);
    }

    /// Plans no link between two peers until a time, which is `Duration::MAX` for ever. Existing
    /// edges stay. The time is rounded up, so that several reports within a second make one change.
    pub(crate) fn forbid_until(&mut self, one: PeerId, other: PeerId, until: Duration) {
        let up = Duration::from_secs(u64::from(until.subsec_nanos() > 0));
        let until = Duration::from_secs(until.as_secs()).saturating_add(up);
        self.changes.separated.extend(self.pairs.forbid_until(one, other, until).added);
        self.changes.peers.extend([one, other]);
    }
}
