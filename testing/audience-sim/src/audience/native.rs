//! What the shell of a native peer does during a visit: it checks in, joins and reports.

use std::collections::BTreeSet;
use std::time::Duration;

use espalier_orchestrator_core::origin::{CheckIn, Verdict};
use espalier_orchestrator_core::{
    CellEvent, DeviceClass, NatClass, PeerProfile, PeerRole, SessionOpened,
};
use espalier_peer_core::{PeerId, TrackName};
use espalier_peer_proxy::Event;

use super::attendance::Attendance;
use super::figures::Figures;
use super::people::{Consent, Visit};
use super::scenes::Scene;
use crate::action::Action;
use crate::network::Network;
use crate::planned::Planned;

/// What a native peer offers by default, in bit/s.
const OFFER: u64 = 20_000_000;

#[derive(Debug)]
pub(super) struct Native {
    id: PeerId,
    visit: Visit,
    pub(super) attendance: Attendance,
    pub(super) joined: Option<Duration>,
}

impl Native {
    pub(super) fn new(id: PeerId, visit: Visit, consent: Consent) -> Self {
        let uploads = !visit.is_telephone || visit.can_spare;
        let said = CheckIn {
            viewer: id.0,
            upload_bps: if uploads { OFFER } else { 0 },
            is_in_office: visit.office.is_some(),
            can_lower: true,
            ..CheckIn::default()
        };
        Self { id, visit, attendance: Attendance::new(said, consent), joined: None }
    }

    /// Checks in if that is due. Returns the latest verdict.
    pub(super) fn attend(&mut self, world: &mut Planned) -> Verdict {
        self.attendance.said.is_in_tree = self.joined.is_some();
        self.attendance.step(world);
        self.attendance.verdict
    }

    pub(super) fn join(&mut self, scene: &Scene, tracks: Vec<TrackName>, world: &mut Planned) {
        let id = self.id;
        let network = &mut world.network;
        self.joined = Some(network.now);
        network.add_detached(id.0, OFFER, |config| {
            config.upload_is_limited = false;
            config.verify = crate::payload::verify;
        });
        network.tell_proxy(id, Event::AgentStarted(PeerRole::Contributor));
        if let Some((_, fault)) = self.visit.faulty {
            fault.begin(id, world);
        }
        let opened = SessionOpened {
            peer: id,
            attachment: 1,
            role: PeerRole::Contributor,
            is_guest: scene.are_guests,
            upload_bps: OFFER,
            profile: self.profile(NatClass::Unknown),
            tracks,
            held: Vec::new(),
            generation: None,
        };
        world.report(id, CellEvent::SessionOpened(opened));
    }

    fn profile(&self, nat: NatClass) -> PeerProfile {
        let device =
            if self.visit.is_telephone { DeviceClass::Mobile } else { DeviceClass::Desktop };
        PeerProfile {
            device,
            nat,
            can_spare: self.visit.can_spare,
            accepts_tcp: self.visit.maps_port && nat == NatClass::Open,
            locality: self.visit.locality(self.id),
            ..PeerProfile::default()
        }
    }

    /// Tells the node what is due so long after joining.
    pub(super) fn report(&self, age_ms: u128, world: &mut Planned) {
        let peer = self.id;
        let nat = self.visit.nat;
        // A peer without UDP waits for the answers of STUN until it gives up.
        if age_ms == if nat == NatClass::NoUdp { 3_700 } else { 200 } {
            world.report(peer, CellEvent::ProfileChanged { peer, profile: self.profile(nat) });
        }
        if let Some(can_spare) = self.visit.changes_sparing(peer, age_ms) {
            let profile = PeerProfile { can_spare, ..self.profile(nat) };
            world.report(peer, CellEvent::ProfileChanged { peer, profile });
        }
        if age_ms % 1_000 == 990 {
            let report = world.network.report_of(peer);
            match self.visit.faulty {
                Some((_, fault)) => fault.report(peer, report, world),
                None => world.report(peer, CellEvent::Report { peer, report }),
            }
        }
    }

    /// Returns its parents, once any peer has sent it something.
    pub(super) fn parents(&self, network: &Network) -> Option<BTreeSet<PeerId>> {
        let snapshot = network.nodes.get(&self.id)?.engine.snapshot(network.now);
        let parents = snapshot.tracks.iter().filter_map(|track| track.source?.peer());
        (snapshot.counters.bytes_from_peers > 0).then(|| parents.collect())
    }

    pub(super) fn leave(&self, vanishes: bool, world: &mut Planned, figures: &mut Figures) {
        let peer = self.id;
        let now = world.network.now;
        let Some(node) = world.network.nodes.get(&peer) else { return };
        let snapshot = node.engine.snapshot(now);
        figures.add_reasons(snapshot.counters.cdn_bytes_by_reason);
        figures.duplicate_bytes += snapshot.counters.duplicate_bytes;
        world.network.kill(peer);
        if !vanishes {
            snapshot.links.iter().for_each(|link| world.network.disconnect(peer, link.peer));
            world.report(peer, CellEvent::Left { peer });
        }
        // A farewell can be lost, too.
        let lost =
            Action::new(move |network| network.at_node.push(CellEvent::SessionLost { peer }));
        world.network.at(now + crate::session::SESSION_TIMEOUT, lost);
    }
}
