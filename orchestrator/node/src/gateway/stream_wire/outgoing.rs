//! Converts messages from the core's types to the wire.

use espalier_orchestrator_core as core_;
use espalier_orchestrator_core::PeerId;
use espalier_orchestrator_core::stream::{
    Attached, Change, PeerLocation, PeerUpdate, Refusal, ToGateway, ToOwner,
};
use espalier_proto::cluster::v1 as wire;
use espalier_proto::cluster::v1::{change, to_gateway, to_owner};
use espalier_proto::convert::{self, generation_out};
use espalier_proto::v1;

pub(crate) fn to_owner_out(message: ToOwner) -> wire::ToOwner {
    let kind = match message {
        ToOwner::Open { gateway, boot, opening } => {
            to_owner::Kind::Open(wire::LinkOpen { gateway: gateway.0, boot, opening, shard: 0 })
        }
        ToOwner::Change { seq, cell, change } => {
            to_owner::Kind::Change(change_out(seq, &cell, change))
        }
        ToOwner::Unknown { seq } => {
            to_owner::Kind::Change(wire::Change { seq, ..wire::Change::default() })
        }
        ToOwner::Synced => to_owner::Kind::Synced(wire::Synced {}),
        ToOwner::Reports { cell, reports } => to_owner::Kind::Reports(wire::Reports {
            channel: cell.to_string(),
            reports: reports.iter().map(report_out).collect(),
        }),
    };
    wire::ToOwner { kind: Some(kind) }
}

fn change_out(seq: u64, cell: &core_::CellId, change: Change) -> wire::Change {
    let (peer, attachment, kind) = match change {
        Change::Attached(attached) => {
            let peer = attached.session.peer;
            let attachment = attached.session.attachment;
            let attached = change::Kind::Attached(attached_out(&attached));
            (peer, attachment, attached)
        }
        Change::Detached { peer, attachment } => (peer, attachment, change::Kind::Detached(())),
        Change::Left { peer, attachment } => (peer, attachment, change::Kind::Left(())),
        Change::Update { peer, attachment, update } => (peer, attachment, update_out(&update)),
    };
    wire::Change { seq, channel: cell.to_string(), peer: peer.0, attachment, kind: Some(kind) }
}

fn attached_out(attached: &Attached) -> wire::Attached {
    let session = &attached.session;
    let (tracks, parts) = convert::tracks_out(&session.tracks);
    wire::Attached {
        open: Some(v1::Open {
            role: convert::role_out(session.role).into(),
            upload_bps: session.upload_bps,
            tracks,
            parts,
            held: session.held.iter().map(convert::held_out).collect(),
            generation: session.generation.map(generation_out),
            ..v1::Open::default()
        }),
        proven: attached.proven,
        sent_to_owner: attached.sent_to_owner,
        profile: Some(profile_out(&session.profile)),
        guest: session.is_guest,
    }
}

fn profile_out(profile: &core_::PeerProfile) -> wire::PeerProfile {
    wire::PeerProfile {
        profile: Some(convert::profile_out(profile)),
        locality: Some(convert::locality_out(&profile.locality)),
    }
}

fn update_out(update: &PeerUpdate) -> change::Kind {
    match update {
        PeerUpdate::Acknowledged(generation) => change::Kind::Acknowledge(v1::Acknowledge {
            generation: Some(generation_out(*generation)),
        }),
        PeerUpdate::WantTracks(tracks) => {
            change::Kind::WantTracks(convert::want_tracks_out(tracks))
        }
        PeerUpdate::Profile(profile) => change::Kind::Profile(profile_out(profile)),
        PeerUpdate::Link(report) => {
            change::Kind::LinkEvent(convert::link_event_out(*report, String::new()))
        }
        PeerUpdate::Source(report) => change::Kind::SourceEvent(convert::source_event_out(report)),
    }
}

fn report_out((peer, report): &(PeerId, core_::PeerReport)) -> wire::PeerReport {
    wire::PeerReport { peer: peer.0, report: Some(convert::report_out(report)) }
}

/// Translates an owner's message for the wire.
pub fn to_gateway_out(message: ToGateway) -> wire::ToGateway {
    let result = |cell: core_::CellId, peer: PeerId, attachment, refusal: wire::Refusal| {
        to_gateway::Kind::AdmissionResult(wire::AdmissionResult {
            channel: cell.to_string(),
            peer: peer.0,
            attachment,
            refusal: refusal.into(),
        })
    };
    let kind = match message {
        ToGateway::Acked { through } => to_gateway::Kind::Acked(wire::Acked { through }),
        ToGateway::Admitted { cell, peer, attachment } => {
            result(cell, peer, attachment, wire::Refusal::Unspecified)
        }
        ToGateway::Refused { cell, peer, attachment, refusal } => {
            let refusal = match refusal {
                Refusal::Taken => wire::Refusal::Taken,
                Refusal::NoCell => wire::Refusal::NoChannel,
            };
            result(cell, peer, attachment, refusal)
        }
        ToGateway::Superseded { cell, peer, by, gateway } => {
            to_gateway::Kind::Superseded(wire::Superseded {
                channel: cell.to_string(),
                peer: peer.0,
                by,
                gateway: gateway.0,
            })
        }
        ToGateway::Assigned { cell, peer, attachment, assignment, locations } => {
            to_gateway::Kind::Assigned(wire::Assigned {
                channel: cell.to_string(),
                peer: peer.0,
                attachment,
                assignment: Some(convert::assignment_out(&assignment)),
                locations: locations_out(&locations),
            })
        }
        ToGateway::Located { cell, locations } => {
            to_gateway::Kind::PeerLocations(wire::PeerLocations {
                channel: cell.to_string(),
                locations: locations_out(&locations),
            })
        }
        ToGateway::CellDeleted { cell } => to_gateway::Kind::ChannelDeleted(cell.to_string()),
    };
    wire::ToGateway { kind: Some(kind) }
}

fn locations_out(locations: &[PeerLocation]) -> Vec<wire::PeerLocation> {
    let location = |location: &PeerLocation| wire::PeerLocation {
        peer: location.peer.0,
        gateway: location.gateway.0,
    };
    locations.iter().map(location).collect()
}
