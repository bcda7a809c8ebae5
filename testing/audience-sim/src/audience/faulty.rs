//! Guests that do not behave. Each has a network of its own and a real engine.

use std::time::Duration;

use espalier_orchestrator_core::{CellEvent, LinkReport, LinkState, PeerReport};
use espalier_peer_core::PeerId;

use crate::planned::Planned;

/// What a faulty guest does. All of them also claim 10 Gbit/s, and report stalls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// No link to it opens.
    Unreachable,
    /// Its links open and answer pings, but carry no media.
    SendsNothing,
    /// It sends one chunk in twenty.
    Trickles,
    /// It changes every chunk that it sends.
    Corrupts,
    /// It reports its parents as corrupt.
    Accuses,
    /// It reports its parents as late.
    ReportsLate,
    /// It reports its links as failed.
    ReportsFailed,
    /// It vanishes every few seconds, and returns under a new id.
    Reloads,
}

impl Fault {
    /// All faults, with their names.
    pub const ALL: [(&str, Self); 8] = [
        ("unreachable", Self::Unreachable),
        ("sends-nothing", Self::SendsNothing),
        ("trickles", Self::Trickles),
        ("corrupts", Self::Corrupts),
        ("accuses", Self::Accuses),
        ("reports-late", Self::ReportsLate),
        ("reports-failed", Self::ReportsFailed),
        ("reloads", Self::Reloads),
    ];

    /// The length of a visit that ends with a reload.
    pub(super) const RELOADS_AFTER: Duration = Duration::from_secs(6);

    /// Changes what the guest sends to its children.
    pub(super) fn begin(self, peer: PeerId, world: &mut Planned) {
        let node = world.network.node_mut(peer);
        node.corrupts_every = u64::from(self == Self::Corrupts);
        node.sends_every =
            if self == Self::Trickles { 20 } else { u64::from(self != Self::SendsNothing) };
    }

    /// Sends the guest's false reports instead of a true one.
    pub(super) fn report(self, peer: PeerId, report: PeerReport, world: &mut Planned) {
        let report = PeerReport {
            bytes_to_peers: report.bytes_to_peers + world.network.now.as_secs() * 100_000_000,
            upload_bps: 10_000_000_000,
            backlogged_ms: 0,
            buffer_ms: 0,
            stall_ms: 60_000,
            cdn_ignores_ranges: true,
            ..report
        };
        world.report(peer, CellEvent::Report { peer, report });
        let state = match self {
            Self::Accuses => LinkState::Corrupt,
            Self::ReportsLate => LinkState::Late,
            Self::ReportsFailed => LinkState::Failed,
            Self::Unreachable
            | Self::SendsNothing
            | Self::Trickles
            | Self::Corrupts
            | Self::Reloads => return,
        };
        let snapshot = world.network.node(peer).engine.snapshot(world.network.now);
        for neighbour in snapshot.tracks.iter().filter_map(|track| track.source?.peer()) {
            world.report(peer, CellEvent::Link(LinkReport { peer, neighbour, state }));
        }
    }
}
