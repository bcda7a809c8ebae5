//! Admits the sessions of rehearsals, and learns from their messages.

use core::ops::ControlFlow;

use espalier_orchestrator_core::{Locality, PeerId, SessionOpened};
use espalier_orchestrator_node::channels::directory::Channel;
use espalier_orchestrator_node::clock::unix_ms;
use espalier_orchestrator_node::sessions::{PeerAddresses, SessionHooks};
use espalier_proto::cluster::v1::Observation;
use espalier_proto::v1::LinkState;
use espalier_proto::v1::peer_message::Kind;
use tonic::Status;

use crate::ROOM_SHIFT;
use crate::channel::{attendance, is_running, is_self_test};

pub(crate) struct RehearsalHooks;

impl SessionHooks for RehearsalHooks {
    /// The peers of the self-test choose each other.
    fn allows_unknown_sites(&self, channel: &Channel) -> bool {
        is_self_test(&channel.record.borrow())
    }

    /// Refuses a session between two runs, and puts one of the self-test into its room.
    fn admit(&self, channel: &Channel, opened: &mut SessionOpened) -> Result<(), Status> {
        let record = channel.record.borrow();
        if is_self_test(&record) {
            let site = Locality::FIRST_NAMED_SITE | (opened.peer.0 >> ROOM_SHIFT) as u32;
            opened.profile.locality = Locality { site, lan: site.into(), ..Locality::default() };
            opened.is_guest = false;
        } else if record.is_generated() && !is_running(&record, unix_ms()) {
            return Err(Status::unavailable("the rehearsal is not running"));
        }
        Ok(())
    }

    /// Ends the session if its rehearsal has ended.
    fn received(&self, channel: &Channel, from: &PeerAddresses, message: &Kind) -> ControlFlow<()> {
        if !channel.record.borrow().is_generated() {
            return ControlFlow::Continue(());
        }
        let now = unix_ms();
        if !is_running(&channel.record.borrow(), now) {
            return ControlFlow::Break(());
        }
        attendance(channel).add(from.peer.0, observation(from, message, now));
        ControlFlow::Continue(())
    }
}

/// Returns what a message shows about its sender.
fn observation(from: &PeerAddresses, message: &Kind, now: i64) -> Observation {
    if let Kind::Report(report) = message {
        return Observation {
            bytes_from_cdn: report.bytes_from_cdn,
            bytes_from_peers: report.bytes_from_peers,
            stalls: report.stalls,
            stall_ms: report.stall_ms,
            // This is a mean. The fastest single download would overrate a thin connection.
            download_bps: report.cdn_bps,
            first_ms: Some(now),
            last_ms: now,
            local_ipv4: from.local_ipv4,
            address: from
                .public
                .0
                .map(|address| address.to_canonical().to_string())
                .unwrap_or_default(),
            ..Observation::default()
        };
    }
    let mut observation = Observation::default();
    if let Kind::LinkEvent(event) = message
        && let Ok(PeerId(neighbour)) = event.neighbour.parse()
        && matches!(event.state(), LinkState::Up | LinkState::Failed)
    {
        observation.links.insert(neighbour, event.state() == LinkState::Up);
    }
    observation
}
