//! A page's session: its messages become events of the planner, and the planner's answers become messages.

use std::fmt::Debug;
use std::time::Duration;

use espalier_orchestrator_core::{Assignment, CellEvent, PeerReport, SessionOpened, TrackName};
use espalier_peer_core::PeerId;
use espalier_proto::convert::{self, Faults};
use espalier_proto::v1::{self, node_message, peer_message};

use super::grpc_web;
use crate::action::Action;
use crate::lines::SHORT;
use crate::network::Network;

/// The ports at which pages ask for their addresses.
const STUN_PORTS: [u32; 2] = [3_478, 3_479];

#[derive(Debug, Clone, Copy)]
pub(super) struct Session {
    /// The request that has the stream to the page. It also names the session.
    pub(super) stream: u64,
    next_sequence: u64,
    is_welcomed: bool,
}

fn valid<T>(converted: Result<T, impl Debug>) -> T {
    converted.unwrap_or_else(|faults| panic!("a node would refuse a page's message: {faults:?}"))
}

impl Network {
    pub(super) fn attach(&mut self, peer: PeerId, stream: u64, request: v1::AttachRequest) {
        let open = request.open.unwrap_or_default();
        assert_eq!(open.peer, peer.to_string(), "the page's first random bytes must be its id");
        let mut faults = Faults::default();
        let role = convert::role(&mut faults, "role", open.role);
        let tracks = convert::tracks(&mut faults, "tracks", &open.tracks);
        let held = convert::held(&mut faults, "held", &open.held);
        let ((role, tracks), held) = valid(faults.result(role.zip(tracks).zip(held)));
        let tracks = self.planned_names(peer, tracks);
        let is_guest = self.gateway.has_guests;
        let visitor = self.gateway.visitor(peer);
        visitor.attachments += 1;
        visitor.session = Some(Session { stream, next_sequence: 1, is_welcomed: false });
        let opened = SessionOpened {
            peer,
            attachment: visitor.attachments,
            role,
            is_guest,
            upload_bps: open.upload_bps,
            profile: convert::profile(open.profile.as_ref(), visitor.locality),
            tracks,
            held,
            generation: open.generation.map(convert::generation),
        };
        self.at_node.push(CellEvent::SessionOpened(opened));
        self.answer_call(peer, stream, grpc_web::head());
    }

    pub(crate) fn welcome_page(&mut self, peer: PeerId) {
        let Some(session) = &mut self.gateway.visitor(peer).session else { return };
        session.is_welcomed = true;
        let welcome = v1::Welcome {
            session: session.stream.to_be_bytes().into(),
            incarnation: 1,
            report_interval_ms: 1_000,
            public_keys: vec![self.origin.key.public_key().to_bytes().into()],
            origin_uri: self.channel_url(),
            stun_ports: STUN_PORTS.into(),
            ..v1::Welcome::default()
        };
        self.send_in_session(peer, node_message::Kind::Welcome(welcome));
    }

    pub(crate) fn assign_to_page(&mut self, peer: PeerId, assignment: &Assignment) {
        let assignment = convert::assignment_out(assignment);
        self.send_in_session(peer, node_message::Kind::Assignment(assignment));
    }

    fn send_in_session(&mut self, peer: PeerId, kind: node_message::Kind) {
        let session = self.gateway.visitor(peer).session;
        if let Some(session) = session.filter(|session| session.is_welcomed) {
            let message = v1::NodeMessage { kind: Some(kind) };
            self.answer_call(peer, session.stream, grpc_web::message(&message));
        }
    }

    pub(super) fn take_messages(&mut self, peer: PeerId, request: u64, sent: v1::SendRequest) {
        let session = self.gateway.visitor(peer).session.as_mut();
        let Some(session) = session.filter(|session| sent.session == session.stream.to_be_bytes())
        else {
            return self.answer_call(peer, request, grpc_web::failure(grpc_web::NOT_FOUND));
        };
        let known = session.next_sequence;
        let next_sequence = known.max(sent.sequence + sent.messages.len() as u64);
        session.next_sequence = next_sequence;
        self.answer_call(peer, request, grpc_web::whole(&v1::SendResponse { next_sequence }));
        let new = (sent.sequence..).zip(sent.messages).filter(|(sequence, _)| *sequence >= known);
        for kind in new.filter_map(|(_, message)| message.kind) {
            self.take_message(peer, kind);
        }
    }

    fn take_message(&mut self, peer: PeerId, kind: peer_message::Kind) {
        use peer_message::Kind;
        let event = match kind {
            Kind::Open(_) => panic!("page {} opens its session twice", peer.0),
            Kind::Signal(signal) => return self.forward_signal(peer, signal),
            Kind::Acknowledge(acknowledge) => {
                let generation = convert::generation(acknowledge.generation.unwrap_or_default());
                CellEvent::Acknowledged { peer, generation }
            }
            Kind::Report(report) => return self.take_report(peer, convert::report(&report)),
            Kind::WantTracks(wanted) => {
                let mut tracks = valid(convert::want_tracks(&wanted));
                tracks.retain(|name| name.as_str() != TrackName::IN_PARTS);
                CellEvent::WantTracks { peer, tracks: self.planned_names(peer, tracks) }
            }
            Kind::LinkEvent(event) => {
                let report = valid(convert::link_event(peer, &event));
                self.link_reports.push((self.now, report));
                CellEvent::Link(report)
            }
            Kind::SourceEvent(event) => {
                CellEvent::Source(valid(convert::source_event(peer, &event)))
            }
            Kind::Profile(profile) => {
                let locality = self.gateway.visitor(peer).locality;
                CellEvent::ProfileChanged {
                    peer,
                    profile: convert::profile(Some(&profile), locality),
                }
            }
            Kind::Leave(_) => {
                self.end_session(peer);
                CellEvent::Left { peer }
            }
        };
        self.at_node.push(event);
    }

    /// A gateway passes on the newest reports once a second.
    fn take_report(&mut self, peer: PeerId, report: PeerReport) {
        let visitor = self.gateway.visitor(peer);
        visitor.last_report = report;
        if std::mem::replace(&mut visitor.has_new_report, true) {
            return;
        }
        let pass_on = Action::new(move |network| {
            let visitor = network.gateway.visitor(peer);
            visitor.has_new_report = false;
            let report = visitor.session.map(|_| visitor.last_report);
            network.at_node.extend(report.map(|report| CellEvent::Report { peer, report }));
        });
        self.at(Duration::from_secs(self.now.as_secs() + 1), pass_on);
    }

    /// Passes a signal that has reached the node to the peer that it names.
    pub(in crate::page) fn forward_signal(&mut self, from: PeerId, signal: v1::Signal) {
        let to: PeerId = valid(signal.peer.parse());
        let signal = v1::Signal { peer: from.to_string(), ..signal };
        if self.is_page(to) {
            return self.send_in_session(to, node_message::Kind::Signal(signal));
        }
        let arrive =
            Action::at_peer(to, move |network| network.signal_at_native(to, from, &signal));
        let now = self.now;
        self.lines().send_to_peer(to, SHORT, arrive, now);
    }

    /// Returns whether there was a session.
    fn end_session(&mut self, peer: PeerId) -> bool {
        let session = self.gateway.visitor(peer).session.take();
        session.inspect(|session| self.answer_call(peer, session.stream, grpc_web::end())).is_some()
    }

    /// Ends a page's session without a farewell, as the node does when the connection has ended.
    pub(crate) fn lose_session(&mut self, peer: PeerId) {
        if self.end_session(peer) {
            self.at_node.push(CellEvent::SessionLost { peer });
        }
    }
}
