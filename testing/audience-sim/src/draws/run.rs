//! Runs a draw once.

use std::collections::BTreeSet;
use std::time::Duration;

use espalier_media::{TrackIndex, parts_name};
use espalier_orchestrator_core::channel::Sharing;
use espalier_orchestrator_core::{PeerReport, Policy, PolicyDraft, TrackInfo};
use espalier_peer_core::PeerId;

use super::Broadcast;
use super::cdn::{Cdn, Sent};
use super::draw::Draw;
use super::player::Seen;
use super::signer::{Feeds, Signer};
use super::stream::BEGIN;
use super::viewer::Viewer;
use crate::internet::{LineSpec, Transport};
use crate::lines::Lines;
use crate::network::{MS, Network};
use crate::origin::Origin;
use crate::planned::{Planned, STEP};
use crate::rng::SimRng;

/// The last act ends so early that sharing has time to come back.
pub(super) const LENGTH: Duration = Duration::from_secs(110);
/// How long before the run the signer starts, and how often it looks at the playlists and the archive.
const LEAD: Duration = Duration::from_secs(1);
const POLL_MS: u128 = 100;

/// What has happened in a run.
#[derive(Debug)]
pub(super) struct Outcome {
    /// What each player has got, with its user.
    pub(super) seen: Vec<(u64, Seen)>,
    /// The media that the CDN has sent.
    pub(super) sent: Vec<Sent>,
    /// All that the viewers have read from the CDN, and the signer apart from one copy of what is watched live.
    pub(super) cdn_bytes: u64,
    /// The users who say at the end that they cannot share, and why.
    pub(super) marked: Vec<u64>,
    pub(super) unsampled: Vec<u64>,
}

impl Draw {
    pub(super) fn run(&self, has_peers: bool) -> Outcome {
        let mut network = self.network();
        let mut signer = Signer::new(self, &mut network);
        let tracks = self.planned_tracks(&signer);
        let policy =
            Policy::validate(&PolicyDraft::default()).expect("invariant: the defaults are valid");
        let mut world = Planned::new(network, policy, tracks.clone(), 100);
        let mut sharing = Sharing::default();
        let mut viewers: Vec<Viewer> = Vec::new();
        while world.network.now < BEGIN + LENGTH {
            world.run_for(STEP);
            assert_eq!(world.findings, [], "{self:?}");
            let now = world.network.now;
            if has_peers && now.as_millis() % POLL_MS == 20 {
                let shared = sharing.update(edges(&world, &tracks), now).tracks;
                signer.follow(&shared, &self.watched(&viewers, now), &mut world.network);
                signer.serve_archive(&mut world.network);
            }
            for (user, visit) in (1..).zip(&self.visits) {
                if now == BEGIN + Duration::from_millis(visit.start_ms / 10 * 10) {
                    let track = has_peers.then(|| tracks[0].name.clone());
                    viewers.push(Viewer::arrive(PeerId(user), visit.clone(), track, &mut world));
                }
            }
            viewers.iter_mut().for_each(|viewer| viewer.step(self, &mut world));
        }
        outcome(viewers, &signer, world.network)
    }

    fn network(&self) -> Network {
        let mut network = Network::new(Origin::new(0, false));
        network.publishing = false;
        let server =
            LineSpec { up_bps: 1_000_000_000, down_bps: 1_000_000_000, delay: 2 * MS, loss_ppm: 0 };
        network.lines = Some(Lines::new(server, Transport::Cubic, SimRng::new(self.seed)));
        network.broadcast =
            Some(Box::new(Broadcast { cdn: Cdn::new(self.clone()), feeds: Feeds::default() }));
        network.run_until(BEGIN - LEAD);
        network
    }

    fn planned_tracks(&self, signer: &Signer) -> Vec<TrackInfo> {
        let info = |track: &espalier_media::Track| {
            let (index, name) = match self.parts() {
                1 => (track.index, track.name.clone()),
                _ => (track.index.parts(), parts_name(&track.name)),
            };
            TrackInfo {
                index,
                name: name.parse().expect("invariant: the name is valid"),
                rate_bps: track.bandwidth_bps,
                default: track.index == TrackIndex(0),
                rendition: true,
            }
        };
        signer.tracks.iter().map(info).collect()
    }

    /// Returns the renditions that somebody watches live.
    fn watched(&self, viewers: &[Viewer], now: Duration) -> BTreeSet<usize> {
        let players = viewers.iter().flat_map(|viewer| &viewer.players);
        players.filter(|player| player.is_live(self, now)).map(|player| player.level).collect()
    }
}

/// Returns the source of each peer in each tree, as its assignment has it.
fn edges<'a>(
    world: &'a Planned,
    tracks: &'a [TrackInfo],
) -> impl Iterator<Item = (PeerId, TrackIndex, espalier_peer_core::Source)> + 'a {
    world.assigned.iter().flat_map(move |(peer, assigned)| {
        assigned.iter().filter_map(move |assigned| {
            let track = tracks.iter().find(|track| track.name == assigned.track)?;
            Some((*peer, track.index, assigned.source?))
        })
    })
}

fn outcome(viewers: Vec<Viewer>, signer: &Signer, mut network: Network) -> Outcome {
    let now = network.now;
    let natives = network.nodes.keys().map(|peer| (*peer, network.report_of(*peer)));
    let pages = network.gateway.reports().map(|(peer, report)| (peer, *report));
    let reports: Vec<_> = natives.chain(pages).collect();
    let users = |says: fn(&PeerReport) -> bool| {
        reports.iter().filter(|(_, report)| says(report)).map(|(peer, _)| peer.0).collect()
    };
    let marked = users(|report| report.marked_per_viewer);
    let unsampled = users(|report| report.cannot_sample);
    let players = viewers.into_iter().flat_map(|viewer| {
        viewer.players.into_iter().map(move |mut player| {
            player.count_stall(now);
            (viewer.id.0, player.seen)
        })
    });
    Outcome {
        seen: players.collect(),
        cdn_bytes: network.lines().cdn_bytes(|_| true) + signer.further_bytes,
        sent: network.broadcast.map(|broadcast| broadcast.cdn.log).unwrap_or_default(),
        marked,
        unsampled,
    }
}
