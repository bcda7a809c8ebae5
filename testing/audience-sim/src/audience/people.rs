//! Draws the visits of a scene.

use std::collections::BTreeMap;
use std::time::Duration;

use espalier_orchestrator_core::{Locality, NatClass};
use espalier_peer_core::PeerId;

use super::faulty::Fault;
use super::scenes::{Ingredient, Scene, bps};
use super::whole;
use crate::internet::LineSpec;
use crate::network::MS;
use crate::rng::SimRng;

/// Quantiles of home uplinks with their rates in Mbit/s (FCC, Internet Access Services, June 2024).
const UPLINKS: [(f64, f64); 7] =
    [(0.0, 0.5), (0.03, 1.0), (0.06, 3.0), (0.34, 20.0), (0.5, 20.0), (0.79, 40.0), (1.0, 1000.0)];

/// One viewer's visit. Its times count from the start of the scene.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Visit {
    pub(super) start: Duration,
    pub(super) end: Duration,
    pub(super) vanishes: bool,
    pub(crate) line: LineSpec,
    pub(crate) office: Option<u64>,
    pub(super) refuses: bool,
    pub(super) nat: NatClass,
    pub(super) has_ipv6: bool,
    pub(super) is_telephone: bool,
    pub(super) can_spare: bool,
    pub(super) maps_port: bool,
    pub(super) has_radio: bool,
    /// The number of a faulty guest's network, and its fault.
    pub(super) faulty: Option<(u64, Fault)>,
}

/// Whether a viewer agrees to share.
#[derive(Debug, Clone, Copy)]
pub(super) struct Consent {
    pub(super) is_given: bool,
    /// Otherwise, how long after the question it agrees, if at all.
    pub(super) after_question: Option<Duration>,
}

/// Draws all visits.
pub(super) fn draw_visits(scene: &Scene, seed: &SimRng) -> BTreeMap<PeerId, Visit> {
    let mut rng = seed.stream("visits", 0);
    let end = Duration::from_secs(scene.seconds);
    let mut visits = Vec::new();
    for mut visit in homes(scene, seed) {
        // Whoever leaves is followed by a viewer of the same kind in another home.
        while visit.start + Duration::from_secs(5) < end {
            if scene.has(Ingredient::Churn) {
                let stay = Duration::from_secs(scene.stay).mul_f64((1.54 * rng.normal()).exp());
                (visit.end, visit.vanishes) = (end.min(visit.start + stay), rng.chance(333));
            }
            let is_short = scene.has(Ingredient::ShortVisits);
            if is_short {
                let stay = Duration::from_secs(scene.stay);
                let drawn = visit.start + stay.mul_f64(0.5 + rng.fraction());
                visit.end = if drawn + stay / 4 > end { end } else { drawn };
            }
            visits.push(visit);
            visit.start = visit.end + if is_short { MS } else { rng.millis(0, 4_000) };
        }
    }
    for (office, viewers) in (0..).zip(scene.offices) {
        let bps = bps(scene.office_line) * viewers.div_ceil(50) as u64;
        visits.extend(spread(*viewers, &mut rng).into_iter().map(|at| Visit {
            start: Duration::from_secs(scene.arrival).mul_f64(1.0 + at),
            end,
            vanishes: false,
            line: LineSpec { up_bps: bps, down_bps: bps, delay: 5 * MS, loss_ppm: 0 },
            office: Some(office),
            refuses: false,
            nat: NatClass::PortRestricted,
            has_ipv6: false,
            is_telephone: false,
            can_spare: false,
            maps_port: false,
            has_radio: false,
            faulty: None,
        }));
    }
    visits.sort_by_key(|visit| visit.start);
    if scene.has(Ingredient::MassDeparture) {
        for visit in visits.iter_mut().step_by(2) {
            (visit.end, visit.vanishes) = (Duration::from_secs(scene.steady), rng.chance(333));
        }
    }
    // The honest viewers keep their ids, and so their luck.
    visits.extend(faulty_guests(scene, seed));
    (1..).map(PeerId).zip(visits).collect()
}

fn homes(scene: &Scene, seed: &SimRng) -> Vec<Visit> {
    let mut rng = seed.stream("homes", 0);
    let [nat, telephone, radio, start, line] = [(); 5].map(|()| spread(scene.homes, &mut rng));
    let consent = spread(scene.homes, &mut seed.stream("consent", 0));
    let ipv6 = spread(scene.homes, &mut seed.stream("ipv6", 0));
    let phones = if scene.has(Ingredient::WebDevices) { 0.65 } else { 0.4 };
    let home = |n: usize| {
        let (up, down) = scene.lines[n % scene.lines.len()];
        let (up_bps, down_bps) = if scene.has(Ingredient::Unequal) {
            let up = whole(home_uplink(line[n]) * bps(1) as f64);
            (up, (up * 5).clamp(bps(25), bps(1_000)))
        } else {
            (whole(up * bps(1) as f64), whole(down * bps(1) as f64))
        };
        let delay = rng.millis(scene.round_trip_ms.0, scene.round_trip_ms.1) / 4;
        let is_first = start.iter().all(|other| start[n] <= *other);
        Visit {
            start: match scene.apart {
                Some(apart) => Duration::from_secs(apart * n as u64),
                None => Duration::from_secs(scene.arrival).mul_f64(start[n]),
            },
            end: Duration::from_secs(scene.seconds),
            vanishes: false,
            line: LineSpec { up_bps, down_bps, delay, loss_ppm: scene.loss_ppm / 2 },
            office: None,
            refuses: consent[n] < 1.0 - scene.consent as f64 / 100.0
                || scene.has(Ingredient::WebDevices) && telephone[n] >= 0.96,
            nat: match nat[n] {
                ..0.04 if scene.has(Ingredient::Nats) => NatClass::NoUdp,
                ..0.18 if scene.has(Ingredient::Nats) => NatClass::Symmetric,
                0.667.. if scene.has(Ingredient::OpenNats) => NatClass::Open,
                _ => NatClass::PortRestricted,
            },
            has_ipv6: scene.has(Ingredient::Ipv6) && ipv6[n] < 0.5,
            is_telephone: scene.has(Ingredient::Unequal) && telephone[n] < phones
                || scene.has(Ingredient::OwnUpload) && !is_first,
            can_spare: scene.has(Ingredient::PhonesOnWifi) && telephone[n] < 0.3 && radio[n] < 0.7,
            maps_port: false,
            has_radio: scene.has(Ingredient::Radio) && radio[n] < 0.7,
            faulty: None,
        }
    };
    let mut homes: Vec<_> = (0..scene.homes).map(home).collect();
    let able =
        homes.iter_mut().filter(|home| !home.is_telephone && home.nat == NatClass::PortRestricted);
    for home in able.take(scene.homes / 10).filter(|_| scene.has(Ingredient::MappedPorts)) {
        (home.nat, home.maps_port) = (NatClass::Open, true);
    }
    homes
}

/// Returns the visits of the faulty guests. They arrive among the others, and stay to the end.
fn faulty_guests(scene: &Scene, seed: &SimRng) -> Vec<Visit> {
    let ((count, fault), mut visits) = (scene.faulty, Vec::new());
    let homes = homes(
        &Scene { homes: count, lines: &[(100.0, 100.0)], with: &[], ..*scene },
        &seed.stream("faulty", 0),
    );
    for ((network, home), (_, in_turn)) in (0..).zip(homes).zip(Fault::ALL.into_iter().cycle()) {
        let fault = fault.unwrap_or(in_turn);
        let stay = if fault == Fault::Reloads { Fault::RELOADS_AFTER } else { home.end };
        let starts = std::iter::successors(Some(home.start), |start| Some(*start + stay));
        visits.extend(starts.take_while(|start| *start < home.end).map(|start| Visit {
            start,
            end: home.end.min(start + stay),
            vanishes: true,
            nat: NatClass::Open,
            faulty: Some((network, fault)),
            ..home
        }));
    }
    visits
}

/// Draws one number from each of so many equal intervals between 0 and 1, in random order. A small
/// audience then has the proportions of a large one.
fn spread(count: usize, rng: &mut SimRng) -> Vec<f64> {
    let mut all: Vec<f64> =
        (0..count).map(|n| (n as f64 + rng.fraction()) / count as f64).collect();
    all.sort_by_cached_key(|_| rng.next_u64());
    all
}

/// Returns the rate that this fraction of home uplinks does not exceed, in Mbit/s.
pub fn home_uplink(quantile: f64) -> f64 {
    let above = UPLINKS.partition_point(|(known, _)| *known < quantile).max(1);
    let ((from, low), (to, high)) = (UPLINKS[above - 1], UPLINKS[above]);
    low * (high / low).powf((quantile - from) / (to - from))
}

/// Returns how many of these viewers their uplinks and NATs could feed, if a copy costs 1.1 times the stream
/// and nobody starts from the CDN. Wi-Fi limits an uplink to its median rate. Offices and IPv6 are ignored.
pub(super) fn most_fed(viewers: &[&Visit], stream_bps: u64) -> f64 {
    // The children of each rank can reach the parents of this and all lower ranks.
    let mut children = [0.0_f64; 4];
    let mut copies = [0.0; 4];
    for visit in viewers.iter().filter(|visit| !visit.refuses) {
        let (as_child, as_parent) = match visit.nat {
            NatClass::NoUdp => (0, None),
            NatClass::Symmetric => (1, Some(3)),
            NatClass::PortRestricted => (2, Some(2)),
            NatClass::Open | NatClass::Unknown => (3, Some(usize::from(!visit.maps_port))),
        };
        children[as_child] += 1.0;
        if let Some(rank) = as_parent.filter(|_| !visit.is_telephone || visit.can_spare) {
            let upload = visit.line.up_bps.min(if visit.has_radio { bps(40) } else { u64::MAX });
            copies[rank] += upload as f64 / stream_bps as f64 / 1.1;
        }
    }
    let mut fed = 0.0;
    let mut sent = 0.0;
    // One viewer needs the CDN.
    children[2] -= 1.0;
    for (children, copies) in children.into_iter().zip(copies) {
        sent += copies;
        fed = f64::min(fed + children, sent);
    }
    fed
}

impl Visit {
    /// Where pages ask only when needed, half of the viewers have answered at an earlier show.
    pub(super) fn consent(&self, scene: &Scene, mut rng: SimRng) -> Consent {
        let has_answered = !scene.shares_when_needed || rng.chance(500);
        Consent {
            is_given: has_answered && !self.refuses,
            after_question: (!has_answered && !self.refuses).then(|| rng.millis(1_000, 5_000)),
        }
    }

    pub(super) fn locality(&self, id: PeerId) -> Locality {
        let lan = self.office.map_or(id.0, |office| u64::MAX - office);
        let lan = self.faulty.map_or(lan, |(network, _)| u64::MAX / 2 - network);
        let lan = if self.has_ipv6 { Locality::ipv6_lan(lan << 24) } else { lan };
        Locality { lan, ..Locality::default() }
    }

    /// Returns whether a phone can spare its upload from this moment on, if that changes.
    pub(super) fn changes_sparing(&self, id: PeerId, age_ms: u128) -> Option<bool> {
        let phase_ms = (age_ms + u128::from(id.0) * 37_000) % 180_000;
        (self.can_spare && age_ms > 4_000 && matches!(phase_ms, 0 | 15_000)).then_some(phase_ms > 0)
    }

    /// Returns the one-way latency to another viewer; `None` if the two cannot open a link.
    pub(crate) fn latency_to(&self, other: &Self) -> Option<Duration> {
        let both = [self, other];
        if both[0].office.is_some() && both[0].office == both[1].office {
            return Some(MS / 2);
        }
        if both.iter().any(|visit| matches!(visit.faulty, Some((_, Fault::Unreachable)))) {
            return None;
        }
        let has = |nat| both.iter().any(|visit| visit.nat == nat);
        let passes = has(NatClass::Open) || !has(NatClass::Symmetric);
        let connect = both.iter().any(|visit| visit.maps_port)
            || !has(NatClass::NoUdp) && (passes || both.iter().all(|visit| visit.has_ipv6));
        connect.then(|| both[0].line.delay + both[1].line.delay)
    }
}
