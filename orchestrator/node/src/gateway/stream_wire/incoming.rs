//! Converts messages from the wire to the core's types.

use espalier_orchestrator_core as core_;
use espalier_orchestrator_core::stream::{
    Attached, Change, PeerLocation, PeerUpdate, Refusal, ToGateway, ToOwner,
};
use espalier_orchestrator_core::{CellId, NodeId, PeerId};
use espalier_proto::cluster::v1 as wire;
use espalier_proto::cluster::v1::{change, to_gateway, to_owner};
use espalier_proto::convert;
use espalier_proto::convert::Faults;

use super::Unreadable;

/// Reads a message from a gateway. A change of an unknown kind becomes `ToOwner::Unknown` with its
/// sequence number, so that it is acknowledged; otherwise the gateway would send it again and
/// again. Other messages of unknown kinds give `None`.
pub fn to_owner_in(message: wire::ToOwner) -> Option<ToOwner> {
    let seq = match &message.kind {
        Some(to_owner::Kind::Change(change)) => Some(change.seq),
        Some(_) | None => None,
    };
    read_to_owner(message).map_or_else(
        |problem| {
            tracing::warn!(%problem, "a part of a gateway's message is skipped");
            seq.map(|seq| ToOwner::Unknown { seq })
        },
        Some,
    )
}

fn read_to_owner(message: wire::ToOwner) -> Result<ToOwner, Unreadable> {
    Ok(match message.kind.ok_or(Unreadable("an empty message"))? {
        to_owner::Kind::Open(open) => {
            ToOwner::Open { gateway: NodeId(open.gateway), boot: open.boot, opening: open.opening }
        }
        to_owner::Kind::Change(change) => {
            let cell = cell_in(&change.channel)?;
            let seq = change.seq;
            let change = change_in(change)?;
            ToOwner::Change { seq, cell, change }
        }
        to_owner::Kind::Synced(wire::Synced {}) => ToOwner::Synced,
        to_owner::Kind::Reports(reports) => {
            let cell = cell_in(&reports.channel)?;
            let reports = reports.reports.into_iter().map(|of| {
                let peer = PeerId(of.peer);
                (peer, convert::report(&of.report.unwrap_or_default()))
            });
            ToOwner::Reports { cell, reports: reports.collect() }
        }
    })
}

fn change_in(change: wire::Change) -> Result<Change, Unreadable> {
    let peer = PeerId(change.peer);
    let attachment = change.attachment;
    let update = match change.kind.ok_or(Unreadable("a change"))? {
        change::Kind::Attached(attached) => {
            return attached_in(peer, attachment, attached).map(Change::Attached);
        }
        change::Kind::Detached(()) => return Ok(Change::Detached { peer, attachment }),
        change::Kind::Left(()) => return Ok(Change::Left { peer, attachment }),
        change::Kind::Acknowledge(acknowledge) => {
            let generation = acknowledge.generation.map(convert::generation);
            PeerUpdate::Acknowledged(generation.ok_or(Unreadable("an acknowledgement"))?)
        }
        change::Kind::WantTracks(wanted) => {
            let tracks = convert::want_tracks(&wanted);
            PeerUpdate::WantTracks(tracks.map_err(|_violations| Unreadable("a choice of tracks"))?)
        }
        change::Kind::Profile(profile) => {
            let profile = profile_in(Some(&profile));
            PeerUpdate::Profile(profile.ok_or(Unreadable("a peer's profile"))?)
        }
        change::Kind::LinkEvent(event) => {
            let report = convert::link_event(peer, &event);
            PeerUpdate::Link(report.map_err(|_violations| Unreadable("a report about a link"))?)
        }
        change::Kind::SourceEvent(event) => {
            let report = convert::source_event(peer, &event);
            PeerUpdate::Source(report.map_err(|_violations| Unreadable("a report about a source"))?)
        }
    };
    Ok(Change::Update { peer, attachment, update })
}

fn attached_in(
    peer: PeerId,
    attachment: u64,
    attached: wire::Attached,
) -> Result<Attached, Unreadable> {
    let unreadable = Unreadable("a session");
    let open = attached.open.ok_or(unreadable)?;
    let mut faults = Faults::default();
    let role = convert::role(&mut faults, "role", open.role);
    let tracks = convert::tracks(&mut faults, "tracks", &open.tracks);
    let held = convert::held(&mut faults, "held", &open.held);
    let parts = (|| Some((role?, tracks?, held?)))();
    let (role, mut tracks, held) = faults.result(parts).map_err(|_violations| unreadable)?;
    convert::in_parts(&mut tracks, open.parts);
    let session = core_::SessionOpened {
        peer,
        attachment,
        role,
        is_guest: attached.guest,
        upload_bps: open.upload_bps,
        profile: profile_in(attached.profile.as_ref()).ok_or(unreadable)?,
        tracks,
        held,
        generation: open.generation.map(convert::generation),
    };
    Ok(Attached { session, proven: attached.proven, sent_to_owner: attached.sent_to_owner })
}

fn profile_in(profile: Option<&wire::PeerProfile>) -> Option<core_::PeerProfile> {
    let Some(profile) = profile else {
        return Some(core_::PeerProfile::default());
    };
    let locality = match &profile.locality {
        Some(locality) => convert::locality(locality)?,
        None => core_::Locality::default(),
    };
    Some(convert::profile(profile.profile.as_ref(), locality))
}

/// Reads a message from an owner. A message of an unknown kind gives `None`.
pub(crate) fn to_gateway_in(message: wire::ToGateway) -> Option<ToGateway> {
    read_to_gateway(message)
        .inspect_err(|problem| tracing::warn!(%problem, "a part of an owner's message is skipped"))
        .ok()
}

fn read_to_gateway(message: wire::ToGateway) -> Result<ToGateway, Unreadable> {
    Ok(match message.kind.ok_or(Unreadable("an empty message"))? {
        to_gateway::Kind::Acked(acked) => ToGateway::Acked { through: acked.through },
        to_gateway::Kind::AdmissionResult(result) => admission_result_in(&result)?,
        to_gateway::Kind::Superseded(superseded) => ToGateway::Superseded {
            cell: cell_in(&superseded.channel)?,
            peer: PeerId(superseded.peer),
            by: superseded.by,
            gateway: NodeId(superseded.gateway),
        },
        to_gateway::Kind::Assigned(assigned) => {
            let assignment = assigned.assignment.as_ref();
            let assignment = assignment.and_then(|assignment| convert::assignment(assignment).ok());
            ToGateway::Assigned {
                cell: cell_in(&assigned.channel)?,
                peer: PeerId(assigned.peer),
                attachment: assigned.attachment,
                assignment: assignment.ok_or(Unreadable("an assignment"))?,
                locations: locations_in(&assigned.locations),
            }
        }
        to_gateway::Kind::PeerLocations(locations) => ToGateway::Located {
            cell: cell_in(&locations.channel)?,
            locations: locations_in(&locations.locations),
        },
        to_gateway::Kind::ChannelDeleted(cell) => ToGateway::CellDeleted { cell: cell_in(&cell)? },
    })
}

fn admission_result_in(result: &wire::AdmissionResult) -> Result<ToGateway, Unreadable> {
    let cell = cell_in(&result.channel)?;
    let peer = PeerId(result.peer);
    let attachment = result.attachment;
    let refusal = match wire::Refusal::try_from(result.refusal) {
        Ok(wire::Refusal::Unspecified) => {
            return Ok(ToGateway::Admitted { cell, peer, attachment });
        }
        Ok(wire::Refusal::Taken) => Refusal::Taken,
        Ok(wire::Refusal::NoChannel) => Refusal::NoCell,
        // The owner has refused the session for a reason that this release does not know. The peer
        // attaches again, as if the cell had no owner.
        Err(_unknown) => Refusal::NoCell,
    };
    Ok(ToGateway::Refused { cell, peer, attachment, refusal })
}

fn locations_in(locations: &[wire::PeerLocation]) -> Vec<PeerLocation> {
    let location = |location: &wire::PeerLocation| PeerLocation {
        peer: PeerId(location.peer),
        gateway: NodeId(location.gateway),
    };
    locations.iter().map(location).collect()
}

fn cell_in(cell: &str) -> Result<CellId, Unreadable> {
    cell.parse().map_err(|_| Unreadable("a cell's id"))
}
