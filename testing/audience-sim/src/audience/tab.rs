//! A viewer's page during a visit. The page's own code decides when to check in, join and leave.

use std::collections::BTreeSet;

use espalier_orchestrator_core::NatClass;
use espalier_peer_core::PeerId;

use super::figures::Figures;
use super::hardware::{FRAME, occupy};
use super::people::{Consent, Visit};
use super::scenes::{Ingredient, Scene};
use crate::action::Action;
use crate::network::Network;
use crate::origin::MASTER_URL;
use crate::page::costs::PLAYING;
use crate::page::{FrontEnd, Nat, Settings};
use crate::processor::{ProcessorId, Thread};
use crate::session::SESSION_TIMEOUT;

#[derive(Debug)]
pub(super) struct Tab {
    id: PeerId,
    processor: ProcessorId,
}

/// What a visit needs besides its scene to open a page.
#[derive(Debug, Clone, Copy)]
pub(super) struct Opening {
    pub(super) seed: u64,
    pub(super) front_end: FrontEnd,
    pub(super) consent: Consent,
    pub(super) processor: ProcessorId,
}

impl Tab {
    pub(super) fn open(id: PeerId, opening: Opening, scene: &Scene, network: &mut Network) -> Self {
        let visit: Visit = network.ways.visits[&id];
        let Opening { seed, front_end, consent, processor } = opening;
        let settings = Settings {
            seed,
            front_end,
            url: MASTER_URL.to_owned(),
            players: 1,
            has_cookie: scene.has(Ingredient::Cookie),
            sends_credentials: false,
            headers: Vec::new(),
            nat: match visit.nat {
                NatClass::Open | NatClass::Unknown => Nat::Open,
                NatClass::PortRestricted => Nat::PortRestricted,
                NatClass::Symmetric => Nat::Symmetric,
                NatClass::NoUdp => Nat::NoUdp,
            },
            is_phone: visit.is_telephone,
            can_spare: visit.can_spare,
            has_agreed: consent.is_given,
            agrees_after_ms: consent.after_question.map(crate::page::millis),
        };
        network.open_page(id, processor, visit.locality(id), settings);
        network.load_page(id);
        Self { id, processor }
    }

    /// Spends the CPU time of one [`FRAME`] of video.
    pub(super) fn play(&self, scene: &Scene, network: &mut Network) {
        network.work(self.id, Thread::Main, FRAME.mul_f64(PLAYING), Action::nothing());
        if let Some(machine) = scene.machine {
            occupy(self.processor, (self.id, Thread::Media), machine.playing, network);
        }
    }

    /// Returns its parents, once any peer has sent it something.
    pub(super) fn parents(&self, network: &mut Network) -> Option<BTreeSet<PeerId>> {
        let statistics = network.inspect_page(self.id);
        let parents = statistics.parents.iter().filter_map(|parent| parent.parse().ok());
        (statistics.bytes_from_peers > 0).then(|| parents.collect())
    }

    pub(super) fn leave(&self, vanishes: bool, network: &mut Network, figures: &mut Figures) {
        let peer = self.id;
        let statistics = network.inspect_page(peer);
        figures.add_reasons(statistics.cdn_bytes_by_reason);
        figures.duplicate_bytes += statistics.duplicate_bytes;
        figures.joined += u64::from(statistics.has_joined);
        figures.links_begun.push(statistics.links_begun);
        match vanishes {
            true => network.discard_page(peer),
            false => network.close_page(peer),
        }
        let lost = Action::new(move |network| network.lose_session(peer));
        network.at(network.now + SESSION_TIMEOUT, lost);
    }
}
