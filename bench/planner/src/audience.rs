//! The viewers: their properties, their number, and how many children each can serve.
//!
//! Each slot of the planner has one record, which fits in one cache line. An *upload slot* is the
//! capacity to serve one child. The number of viewers with each capacity, which the bounds need, is
//! updated whenever a viewer joins or leaves.

use std::time::Duration;

use espalier_orchestrator_core::standalone::{Newcomer, PeerSlot};
use espalier_orchestrator_core::{Locality, NatClass, PeerId, PeerProfile, PeerRole, TrackName};

use super::distribution::{Distribution, truncate, unit, unit_exponential};
use super::network::{Location, NetworkModel, sums};
use super::scenario::{Group, Scenario};
use espalier_peer_network::{SimRng, mix};

/// The largest number of upload slots that is counted separately. A larger capacity counts as this
/// one.
pub(crate) const MAX_SLOTS: usize = 512;
/// A time that no run reaches.
pub(crate) const NEVER: u32 = u32::MAX;

/// A peer's position in one tree, as the simulated network sees it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TreePosition {
    /// [`NO_SOURCE`], [`CDN`] or the parent's slot.
    pub(crate) source: u32,
    /// Changes with each new source, so that events of earlier sources can be ignored.
    pub(crate) token: u32,
    /// Whether another peer currently sends data to this position.
    pub(crate) fed: bool,
    /// Whether data has ever arrived at this position.
    pub(crate) has_data: bool,
}

pub(crate) const NO_SOURCE: u32 = u32::MAX;
pub(crate) const CDN: u32 = u32::MAX - 1;

impl Default for TreePosition {
    fn default() -> Self {
        Self { source: NO_SOURCE, token: 0, fed: false, has_data: false }
    }
}

/// A viewer or relay. The record
/// fits in one cache line.
#[derive(Debug, Clone, Copy, Default)]
#[repr(align(64))]
pub(crate) struct Viewer {
    /// When it joined, in milliseconds of the run.
    pub(crate) joined_at: u32,
    /// When it disappears, in milliseconds of the run. The planner learns of it later.
    pub(crate) leaves_at: u32,
    /// The true rate at which it can upload to other peers, in kbit/s on the wire.
    pub(crate) uplink_kbps: u32,
    /// Distinguishes this viewer from earlier ones in the same slot.
    pub(crate) serial: u32,
    pub(crate) location: Location,
    pub(crate) group: u8,
    pub(crate) track: u8,
    pub(crate) relay: bool,
    pub(crate) occupied: bool,
    /// Its position in the first tree. With a single tree, an event therefore reads only one cache
    /// line.
    first: TreePosition,
}

impl Viewer {
    pub(crate) fn is_present(&self, now: u32) -> bool {
        self.occupied && now < self.leaves_at
    }
}

/// The random properties of a viewer that joins.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Drawn {
    pub(crate) group: u8,
    pub(crate) relay: bool,
    /// How long it stays, in seconds.
    pub(crate) life: f64,
}

/// All viewers and relays.
#[derive(Debug)]
pub(crate) struct Audience {
    groups: Vec<Group>,
    /// The cumulative share of each group among the arrivals.
    arrivals: Vec<f64>,
    tracks: Vec<TrackName>,
    /// For each track, the rate that one child of one stripe needs, in kbit/s on the wire.
    pub(crate) costs_kbps: Vec<u32>,
    track_shares: Vec<f64>,
    most: (u32, u32),
    network_model: NetworkModel,
    viewers: Vec<Viewer>,
    /// The positions in the other trees.
    others: Vec<TreePosition>,
    trees: usize,
    ids: u64,
    seed: u64,
    rng: SimRng,
    /// For each track and each number of upload slots, how many of the track's viewers have that
    /// many. Here, an upload slot serves one child with one stripe.
    pub(crate) capacities: Vec<Vec<u32>>,
    /// For each NAT class (open, port-restricted, symmetric, without UDP): the number of viewers
    /// and of their upload slots.
    pub(crate) by_nat: [(u32, u64); 4],
    pub(crate) viewers_here: u32,
}

impl Audience {
    pub(crate) fn new(scenario: &Scenario, network_model: NetworkModel, rng: &SimRng) -> Self {
        let rate = |group: &Group| group.share / group.session.shape.mean();
        let rates = || scenario.groups.iter().map(rate);
        let all: f64 = rates().sum();
        let arrivals = sums(rates().map(|rate| rate / all));
        let track_shares = sums(scenario.channel.tracks.iter().map(|track| track.share));
        let channel = &scenario.channel;
        let costs = channel.tracks.iter().map(|track| {
            let rate = track.rate_bps.div_ceil(u64::from(channel.stripes));
            let bps = rate * u64::from(channel.overhead_permille) / 1000;
            u32::try_from(bps / 1000).unwrap_or(u32::MAX).max(1)
        });
        let costs_kbps: Vec<u32> = costs.collect();
        let relay_children = channel.max_relay_children.unwrap_or(channel.max_children);
        let tracks = channel.tracks.iter().filter_map(|track| track.name.parse().ok());
        Self {
            arrivals,
            tracks: tracks.collect(),
            capacities: vec![vec![0; MAX_SLOTS + 1]; costs_kbps.len()],
            costs_kbps,
            track_shares,
            most: (
                u32::from(channel.stripes) * channel.max_children,
                u32::from(channel.stripes) * relay_children,
            ),
            groups: scenario.groups.clone(),
            network_model,
            viewers: Vec::new(),
            others: Vec::new(),
            trees: scenario.channel.tracks.len() * usize::from(scenario.channel.stripes),
            ids: 0,
            seed: rng.stream("ids", 0).next_u64(),
            rng: rng.stream("audience", 0),
            by_nat: [(0, 0); 4],
            viewers_here: 0,
        }
    }

    pub(crate) fn network_model(&self) -> &NetworkModel {
        &self.network_model
    }

    pub(crate) fn viewer(&self, slot: PeerSlot) -> &Viewer {
        &self.viewers[slot.0 as usize]
    }

    pub(crate) fn viewer_mut(&mut self, slot: PeerSlot) -> &mut Viewer {
        &mut self.viewers[slot.0 as usize]
    }

    pub(crate) fn place(&self, slot: PeerSlot, tree: u8) -> &TreePosition {
        if tree == 0 {
            return &self.viewer(slot).first;
        }
        &self.others[slot.0 as usize * (self.trees - 1) + usize::from(tree) - 1]
    }

    pub(crate) fn place_mut(&mut self, slot: PeerSlot, tree: u8) -> &mut TreePosition {
        if tree == 0 {
            return &mut self.viewer_mut(slot).first;
        }
        &mut self.others[slot.0 as usize * (self.trees - 1) + usize::from(tree) - 1]
    }

    /// Iterates over the peers that have not disappeared.
    pub(crate) fn living(&self, now: u32) -> impl Iterator<Item = (PeerSlot, &Viewer)> {
        let all = (0..).map(PeerSlot).zip(&self.viewers);
        all.filter(move |(_, viewer)| viewer.is_present(now))
    }

    /// Returns the number of slots, including free ones.
    pub(crate) fn slots(&self) -> u32 {
        u32::try_from(self.viewers.len()).unwrap_or(u32::MAX)
    }

    pub(crate) fn session_of(&self, group: u8) -> &Distribution {
        &self.groups[usize::from(group)].session.shape
    }

    pub(crate) fn groups(&self) -> &[Group] {
        &self.groups
    }

    pub(crate) fn track_name(&self, track: u8) -> TrackName {
        self.tracks[usize::from(track)].clone()
    }

    /// Returns the arrival rate per viewer that keeps the audience's size constant, in arrivals per
    /// second.
    pub(crate) fn turnover(&self) -> f64 {
        let rate = |group: &Group| group.share / group.session.shape.mean();
        self.groups.iter().map(rate).sum()
    }

    /// Draws a new viewer.
    pub(crate) fn draw(&mut self) -> Drawn {
        let at = unit(&mut self.rng);
        let group = self.arrivals.partition_point(|sum| *sum < at).min(self.groups.len() - 1);
        Drawn {
            group: u8::try_from(group).unwrap_or(0),
            relay: false,
            life: self.groups[group].session.shape.draw(&mut self.rng),
        }
    }

    /// Draws the time until the next viewer switches its track, in milliseconds.
    pub(crate) fn until_next_switch(&self, percent_per_minute: f64, rng: &mut SimRng) -> u32 {
        let rate = percent_per_minute / 100.0 / 60.0 * f64::from(self.viewers_here.max(1));
        milliseconds(unit_exponential(rng) / rate).max(1)
    }

    /// Returns the number of viewers with each number of upload slots, whatever their track.
    pub(crate) fn all_capacities(&self) -> Vec<u32> {
        let of_all = |slots| self.capacities.iter().map(|counts| counts[slots]).sum();
        (0..=MAX_SLOTS).map(of_all).collect()
    }

    /// Draws the track that a viewer starts with or switches to.
    pub(crate) fn draw_track(&mut self) -> u8 {
        let at = unit(&mut self.rng);
        let track = self.track_shares.partition_point(|sum| *sum < at);
        u8::try_from(track.min(self.track_shares.len() - 1)).unwrap_or(0)
    }

    pub(crate) fn rng(&mut self) -> &mut SimRng {
        &mut self.rng
    }

    /// Creates a peer's record, and what it tells the planner about itself.
    pub(crate) fn prepare(&mut self, drawn: Drawn, now: u32) -> (Viewer, Newcomer) {
        let group = &self.groups[usize::from(drawn.group)];
        let most = self.most_children(drawn.relay);
        let rng = &mut self.rng;
        let location = self.network_model.draw(rng);
        let consumes = unit(rng) < group.consumers;
        let uplink =
            if consumes { 0.0 } else { group.upload.shape.draw(rng) * group.usable / 1000.0 };
        // If relays may have more children than viewers, the policy contains the relays' limit. The
        // viewers' limit is therefore applied to their uplinks.
        let limit = if self.most.0 < self.most.1 { most * self.costs_kbps[0] } else { u32::MAX };
        let uplink_kbps = truncate(uplink).min(limit);
        let profile = PeerProfile {
            device: group.device,
            metered: group.metered > 0.0 && unit(rng) < group.metered,
            on_battery: group.on_battery > 0.0 && unit(rng) < group.on_battery,
            nat: location.nat,
            locality: Locality {
                measured: false,
                lan: 0,
                site: 0,
                asn: u32::from(location.provider) + 1,
                region: location.region + 1,
            },
        };
        let track = if self.tracks.len() > 1 { self.draw_track() } else { 0 };
        let many = self.tracks.len() > 1;
        let wanted = many.then(|| self.track_name(track));
        let role = match (drawn.relay, consumes) {
            (true, _) => PeerRole::Relay,
            (false, true) => PeerRole::Consumer,
            (false, false) => PeerRole::Contributor,
        };
        self.ids += 1;
        let viewer = Viewer {
            joined_at: now,
            leaves_at: ends(now, drawn.life),
            uplink_kbps,
            serial: u32::try_from(self.ids & u64::from(u32::MAX)).unwrap_or(0),
            location,
            group: drawn.group,
            track,
            relay: drawn.relay,
            occupied: true,
            first: TreePosition::default(),
        };
        let newcomer = Newcomer {
            id: PeerId(mix(self.seed.wrapping_add(self.ids))),
            role,
            upload_bps: u64::from(uplink_kbps) * 1000,
            profile,
            wanted: wanted.into_iter().collect(),
        };
        (viewer, newcomer)
    }

    /// Stores the viewer's record in its slot.
    pub(crate) fn insert(&mut self, slot: PeerSlot, viewer: Viewer) {
        let index = slot.0 as usize;
        if index >= self.viewers.len() {
            self.viewers.resize(index + 1, Viewer::default());
            let others = (index + 1) * (self.trees - 1);
            self.others.resize(others, TreePosition::default());
        }
        let first = self.viewers[index].first;
        self.viewers[index] = Viewer { first, ..viewer };
        self.count(&viewer, true);
    }

    /// Marks the slot as free.
    pub(crate) fn free(&mut self, slot: PeerSlot) {
        let viewer = *self.viewer(slot);
        self.count(&viewer, false);
        self.viewer_mut(slot).occupied = false;
    }

    /// Switches the viewer to another track.
    pub(crate) fn switch_track(&mut self, slot: PeerSlot, track: u8) {
        let before = *self.viewer(slot);
        self.count(&before, false);
        self.viewer_mut(slot).track = track;
        let after = *self.viewer(slot);
        self.count(&after, true);
    }

    /// Returns the full rate of the peer's uplink, including the part that it does not offer.
    pub(crate) fn real_uplink_kbps(&self, slot: PeerSlot) -> f64 {
        let viewer = self.viewer(slot);
        let usable = self.groups[usize::from(viewer.group)].usable;
        f64::from(viewer.uplink_kbps.max(1)) / usable.max(0.01)
    }

    /// Returns how many children in its own track the viewer can really serve.
    pub(crate) fn capacity(&self, viewer: &Viewer) -> u32 {
        let slots = viewer.uplink_kbps / self.costs_kbps[usize::from(viewer.track)];
        slots.min(self.most_children(viewer.relay))
    }

    fn most_children(&self, relay: bool) -> u32 {
        if relay { self.most.1 } else { self.most.0 }
    }

    fn count(&mut self, viewer: &Viewer, comes: bool) {
        let capacity = self.capacity(viewer);
        let step = |count: u32| if comes { count + 1 } else { count - 1 };
        let counts = &mut self.capacities[usize::from(viewer.track)];
        let at = (capacity as usize).min(MAX_SLOTS);
        counts[at] = step(counts[at]);
        let nat = &mut self.by_nat[nat_index(viewer.location.nat)];
        nat.0 = step(nat.0);
        nat.1 = if comes { nat.1 + u64::from(capacity) } else { nat.1 - u64::from(capacity) };
        self.viewers_here = step(self.viewers_here);
    }
}

pub(crate) fn nat_index(nat: NatClass) -> usize {
    match nat {
        NatClass::Open | NatClass::Unknown => 0,
        NatClass::PortRestricted => 1,
        NatClass::Symmetric => 2,
        NatClass::NoUdp => 3,
    }
}

/// Returns when the planner's next tick is due, in milliseconds.
pub(crate) fn tick_at(due: Option<Duration>, now: u32) -> u32 {
    let due = due.map(|due| u32::try_from(due.as_micros().div_ceil(1000)).unwrap_or(NEVER));
    due.map_or(NEVER, |due| due.max(now + 1))
}

/// Returns when a viewer leaves that stays for this many seconds from `now`.
pub(crate) fn ends(now: u32, seconds: f64) -> u32 {
    if seconds < 3e6 { now.saturating_add(milliseconds(seconds).max(1)) } else { NEVER }
}

pub(crate) fn milliseconds(seconds: f64) -> u32 {
    truncate(seconds * 1000.0)
}
