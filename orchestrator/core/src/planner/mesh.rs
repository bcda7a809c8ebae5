//! Suppliers: further neighbours from which a viewer pulls what its parents do not deliver in time.
//!
//! They send only from their spare upload, so they take no slots. The rules for privacy, NATs, offices and
//! guests apply to them too. Nothing here is stored: a new owner chooses suppliers as the viewers report.

use core::time::Duration;

use espalier_model::{CdnAccess, Mesh, PeerId, PeerReport, Span};
use twox_hash::XxHash3_64;

use super::guest_network::{Purpose, Standing};
use super::marks::Witness;
use super::place::FAR;
use super::records::{NodeRef, PeerRef};
use super::upload::MIN_START_BPS;
use super::{Forest, count};

/// A viewer gets so many suppliers. Each link costs both sides CPU time.
const SUPPLIERS: u32 = 2;
/// It gets so many if it cannot fall back on the CDN, or has no parents because it is behind live.
const MOST_SUPPLIERS: u32 = 5;
/// A guest can claim anything, so its claim counts for so many copies until it has served somebody.
const UNPROVEN_COPIES: u32 = 4;
const MAX_TAKERS: u32 = 16;
/// A peer with a disk serves viewers who have nobody else.
const MAX_TAKERS_OF_DISK: u32 = 64;
/// A report can be so much later than the one before it was.
const LATE_REPORT: Duration = Duration::from_secs(2);
/// The number of viewers among which a supplier is chosen.
const SAMPLE: usize = 48;

/// A peer's part in the mesh.
#[derive(Debug, Default)]
pub(crate) struct Member {
    suppliers: Vec<PeerRef>,
    takers: Vec<PeerRef>,
    /// Whether its program supports the mesh; `None` before its first report.
    pub(super) pulls: Option<bool>,
    pub(super) access: CdnAccess,
    /// Whether the CDN is closed to it because the origin is full, and not only its office's connection.
    pub(super) spares_origin: bool,
    /// Whether it may use what the seeds leave of a full origin, because its buffer is low.
    pub(super) refills: bool,
    /// Whether it was last told to serve all its neighbours.
    serves_all: bool,
    pub(super) witness: Witness,
    /// From its last report.
    pub(super) spare_bps: u64,
    pub(super) span: Option<Span>,
    pub(super) is_shifted: bool,
    pub(super) cdn_bytes: Option<u64>,
    reported_at: Duration,
    /// The time between its last two reports.
    interval: Duration,
}

impl Forest {
    pub(crate) fn mesh_of(&self, peer: PeerRef) -> Mesh {
        let ids = |peers: &[PeerRef]| peers.iter().map(|it| self[*it].id).collect();
        let Member { suppliers, takers, access, serves_all, witness, .. } = &self[peer].mesh;
        Mesh {
            suppliers: ids(suppliers),
            takers: ids(takers),
            serves_all: *serves_all,
            cdn: *access,
            is_unmarked: witness.is_told,
        }
    }

    /// Returns the peers whose mesh has changed since the last call.
    pub(crate) fn take_mesh_changes(&mut self) -> Vec<PeerRef> {
        let changed = core::mem::take(&mut self.mesh_changes).into_iter();
        changed.filter_map(|id| self.find(id)).filter(|it| self[*it].is_reachable()).collect()
    }

    pub(crate) fn mesh_changed(&mut self, peer: PeerRef) {
        if self.has_mesh && self[peer].mesh.pulls != Some(false) {
            self.mesh_changes.insert(self[peer].id);
        }
    }

    pub(super) fn note_mesh_report(&mut self, peer: PeerRef, report: &PeerReport) {
        self.has_mesh |= report.pulls;
        let copies = if self.is_unproven(self[peer].id) { UNPROVEN_COPIES } else { MAX_TAKERS };
        let most = self.played_bps(peer).max(MIN_START_BPS) * u64::from(copies);
        self[peer].mesh.spare_bps = report.upload_bps.min(most);
        self[peer].mesh.interval = self.now - self[peer].mesh.reported_at.max(self[peer].joined_at);
        self[peer].mesh.reported_at = self.now;
        // The peer may still have the suppliers that a previous owner chose.
        if self[peer].mesh.pulls.replace(report.pulls).is_none() {
            self.mesh_changed(peer);
        }
        self[peer].mesh.is_shifted = report.is_shifted;
        self.set_span(peer, report.span, report.keeps);
        self.weigh_marks(peer, report);
        self.admit(peer, report);
        self.supply(peer);
    }

    /// Returns whether a peer that has been reporting is overdue with the next one.
    pub(crate) fn has_missed_report(&self, peer: PeerRef) -> bool {
        let Member { pulls, reported_at, interval, .. } = self[peer].mesh;
        pulls.is_some() && self.now > reported_at + interval + LATE_REPORT
    }

    /// Replaces the suppliers that a viewer may not or cannot use any more.
    pub(crate) fn supply(&mut self, peer: PeerRef) {
        if !self.has_mesh {
            return;
        }
        let serves_all = self.contributes(peer) && !self.is_in_office(peer);
        if core::mem::replace(&mut self[peer].mesh.serves_all, serves_all) != serves_all {
            self.mesh_changed(peer);
        }
        for supplier in self[peer].mesh.suppliers.clone() {
            if !self.may_supply(supplier, peer) {
                self.part(supplier, peer);
            }
        }
        let Member { access, is_shifted, .. } = self[peer].mesh;
        let depends_on_them = access != CdnAccess::Open || is_shifted;
        let wanted = if depends_on_them { MOST_SUPPLIERS } else { SUPPLIERS };
        for _ in count(self[peer].mesh.suppliers.len())..wanted {
            let Some(supplier) = self.find_supplier(peer) else { return };
            self.meet(supplier, peer);
            self[peer].mesh.suppliers.push(supplier);
            self[supplier].mesh.takers.push(peer);
            [peer, supplier].into_iter().for_each(|it| self.mesh_changed(it));
        }
    }

    /// Returns the candidate with the most upload per neighbour.
    fn find_supplier(&self, peer: PeerRef) -> Option<PeerRef> {
        let lan = self.lan_peers(peer).filter(|it| self.has_room_for_taker(*it)).take(SAMPLE);
        let sample = self.mesh_sample(peer)?.into_iter().filter(|it| self.has_room_for_taker(*it));
        let mut able: Vec<_> = lan.chain(sample).collect();
        able.sort_by_cached_key(|it| {
            core::cmp::Reverse(self[*it].mesh.spare_bps / (self[*it].mesh.takers.len() as u64 + 2))
        });
        let mut new = able.into_iter().filter(|it| !self.are_meshed(self[*it].id, self[peer].id));
        new.find(|it| self.may_supply(*it, peer) && self.may_begin(*it, peer))
    }

    /// Returns some peers in a viewer's track. A sample keeps the search cheap in a large cell.
    fn mesh_sample(&self, peer: PeerRef) -> Option<Vec<PeerRef>> {
        if let Some(at) = self.shift_of(peer) {
            return Some(self.peers_from(at, SAMPLE));
        }
        let members = &self.tree_of(self.main_node(peer)?).members;
        let seed = XxHash3_64::oneshot_with_seed(
            self[peer].id.0.wrapping_add(self[peer].mesh.suppliers.len() as u64),
            &self.now.as_millis().to_le_bytes(),
        );
        let start = NodeRef(u32::try_from(seed % (u64::from(members.last()?.0) + 1)).ok()?);
        let sample = members.range(start..).chain(members.range(..start)).map(|it| self[*it].peer);
        Some(sample.take(SAMPLE).collect())
    }

    /// Whether a peer may become a supplier. Outside the trees, guests cannot prove themselves first.
    fn may_begin(&self, supplier: PeerRef, taker: PeerRef) -> bool {
        if self.shift_of(taker).is_some() {
            return self.is_ahead(supplier, taker)
                && self.may_learn(supplier, taker, Purpose::Child)
                && self.may_learn(taker, supplier, Purpose::Parent);
        }
        self.main_nodes(supplier, taker).is_some() && self.guests_allow_supplier(supplier, taker)
    }

    pub(super) fn has_room_for_taker(&self, peer: PeerRef) -> bool {
        let most = if self.has_disk(peer) { MAX_TAKERS_OF_DISK } else { MAX_TAKERS };
        self.can_supply(peer)
            && count(self[peer].mesh.takers.len()) < most
            && self.is_fresh(peer)
            && self[peer].is_reachable()
    }

    pub(super) fn can_supply(&self, peer: PeerRef) -> bool {
        let record = &self[peer];
        record.mesh.pulls == Some(true)
            && record.mesh.spare_bps >= MIN_START_BPS / 3
            && !record.distrusted
            && !self.standing(peer).is_some_and(Standing::is_doubted)
            && self.contributes(peer)
    }

    /// A viewer that has missed two reports may have vanished.
    pub(super) fn is_fresh(&self, peer: PeerRef) -> bool {
        let Member { reported_at, interval, .. } = self[peer].mesh;
        self.now < reported_at + interval.max(Duration::from_secs(1)) * 5 / 2
    }

    /// Returns the peer's first node in the track with the highest bitrate.
    pub(super) fn main_node(&self, peer: PeerRef) -> Option<NodeRef> {
        self.nodes_of(peer).min_by_key(|it| core::cmp::Reverse(self.tree_of(*it).track.rate_bps))
    }

    /// Returns the nodes of the two peers in the taker's main track.
    fn main_nodes(&self, supplier: PeerRef, taker: PeerRef) -> Option<(NodeRef, NodeRef)> {
        let to = self.main_node(taker)?;
        Some((self.node_in(supplier, self[to].tree)?, to))
    }

    fn may_supply(&self, supplier: PeerRef, taker: PeerRef) -> bool {
        let has_stream = match self.shift_of(taker) {
            Some(at) => self.holds(supplier, at),
            None => self.main_nodes(supplier, taker).is_some(),
        };
        let spares_offices = self.share_lan(supplier, taker)
            || !self.is_in_office(supplier) && !self.is_in_office(taker);
        has_stream
            && spares_offices
            && self[taker].mesh.pulls != Some(false)
            && self.can_supply(supplier)
            && self.can_reach(taker, supplier)
            && self.is_allowed(taker, supplier)
    }

    /// Returns the free slots of a viewer's nearby suppliers and parents. One without the mesh gets none,
    /// because only different parents protect its stripes.
    pub(super) fn linked_slots(&self, node: NodeRef) -> impl Iterator<Item = NodeRef> {
        let (record, mesh) = (&self[node], &self.peer_of(node).mesh);
        let stripes =
            self.nodes_of(record.peer).filter(|_| self.has_mesh && mesh.pulls != Some(false));
        let parents = stripes.filter_map(|it| Some(self[self[it].parent()?].peer));
        let linked = parents.chain(mesh.suppliers.iter().copied());
        linked.filter_map(|it| self.node_in(it, record.tree)).filter(move |it| {
            self[*it].listing.is_open && self[*it].has_data && self.distance(*it, node) < FAR
        })
    }

    /// Returns how many suppliers and takers a peer has.
    pub(super) fn mesh_degree(&self, peer: PeerRef) -> usize {
        self[peer].mesh.suppliers.len() + self[peer].mesh.takers.len()
    }

    /// Whether one of the two supplies the other.
    pub(super) fn are_meshed(&self, one: PeerId, other: PeerId) -> bool {
        let mesh = self.find(one).map(|it| &self[it].mesh);
        mesh.is_some_and(|it| it.suppliers.iter().chain(&it.takers).any(|it| self[*it].id == other))
    }

    fn part(&mut self, supplier: PeerRef, taker: PeerRef) {
        self[taker].mesh.suppliers.retain(|it| *it != supplier);
        self[supplier].mesh.takers.retain(|it| *it != taker);
        [supplier, taker].into_iter().for_each(|it| self.mesh_changed(it));
    }

    pub(super) fn leave_mesh(&mut self, peer: PeerRef) {
        self.set_span(peer, None, false);
        self[peer].mesh.suppliers.clone().into_iter().for_each(|it| self.part(it, peer));
        self[peer].mesh.takers.clone().into_iter().for_each(|it| self.part(peer, it));
    }
}
