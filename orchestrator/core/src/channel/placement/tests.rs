//! Audiences with offices and relays, divided as gateways do it.

use core::time::Duration;

use super::*;
use crate::channel::{CellMembers, Division};

const SIZE: CellSize = CellSize(200);
const STREAM: u64 = 1_000_000;

struct Residents(Vec<Resident>);

impl CellMembers for Residents {
    fn count(&self, cell: u32) -> Option<u32> {
        self.0.iter().filter(|it| it.cell == cell).count().try_into().ok()
    }

    fn viewers(&self, cell: u32) -> Vec<(Locality, u32)> {
        self.0.iter().filter(|it| it.cell == cell).filter_map(Resident::as_viewer).collect()
    }
}

struct World {
    division: Division,
    table: CellTable,
    residents: Residents,
    now: Duration,
    moves: usize,
}

impl World {
    fn new() -> Self {
        let (division, residents) = (Division::new(SIZE), Residents(Vec::new()));
        Self { division, table: CellTable::default(), residents, now: Duration::ZERO, moves: 0 }
    }

    /// Adds a peer that can send so many copies. Twenty join in a second.
    fn join(&mut self, role: PeerRole, locality: Locality, copies: u64) {
        let peer = PeerId(self.residents.0.len() as u64);
        let cell = self.table.cell_for(peer, role, &locality, None);
        let (cost, supply) = (STREAM, copies * STREAM);
        self.residents.0.push(Resident {
            peer,
            cell,
            role,
            locality,
            is_regional: false,
            cost,
            supply,
            children: 0,
        });
        if peer.0.is_multiple_of(5) {
            self.step();
        }
    }

    fn step(&mut self) {
        self.now += Duration::from_millis(250);
        let next = self.division.plan(&self.table, &self.residents, self.now);
        self.table = next.unwrap_or_else(|| self.table.clone());
        self.table.places = place(&self.table, SIZE, self.residents.0.clone());
        for it in &mut self.residents.0 {
            let cell = self.table.cell_for(it.peer, it.role, &it.locality, Some(it.cell));
            self.moves += usize::from(core::mem::replace(&mut it.cell, cell) != cell);
        }
    }

    /// Lets time pass, and checks that nobody moves in the end.
    fn settle(&mut self) {
        (0..200).for_each(|_| self.step());
        let moves = self.moves;
        (0..100).for_each(|_| self.step());
        assert_eq!(self.moves, moves);
    }

    fn largest(&self) -> u32 {
        self.table.cells.iter().filter_map(|it| self.residents.count(it.number)).max().unwrap()
    }

    /// The number of viewers for whom the uplinks in their cells have no room.
    fn unserved(&self) -> u64 {
        let missing = self.table.cells.iter().map(|cell| {
            let here = || self.residents.0.iter().filter(|it| it.cell == cell.number);
            (here().count() as u64).saturating_sub(here().map(|it| it.supply / STREAM).sum())
        });
        missing.sum()
    }
}

fn at(lan: u64, site: u32) -> Locality {
    Locality { lan, site, ..Locality::default() }
}

#[test]
fn offices_and_sites_stay_together_in_cells_of_the_usual_size() {
    for is_site in [false, true] {
        let mut world = World::new();
        for (viewer, office) in (1..=1_500).zip((1..=50).cycle()) {
            let locality = if is_site { at(viewer, office) } else { at(office.into(), 0) };
            world.join(PeerRole::Contributor, locality, 3);
        }
        world.settle();
        let copies: BTreeSet<_> =
            world.residents.0.iter().map(|it| (it.peer.0 % 50, it.cell)).collect();
        assert_eq!(copies.len(), 50);
        assert!(world.largest() <= 250, "{}", world.largest());
        assert!(world.moves < 1_500, "{}", world.moves);
    }
}

#[test]
fn an_audience_behind_a_proxy_is_divided() {
    let mut world = World::new();
    (0..1_000).for_each(|_| world.join(PeerRole::Contributor, at(1, 0), 3));
    assert!(world.largest() <= 210, "{}", world.largest());
    assert!(world.table.places.is_empty());
}

#[test]
fn relays_that_started_before_the_event_serve_all_cells() {
    // Plenty of supply, a tenth more than needed, fewer relays than cells, and a single one.
    for (relays, copies) in [(30, 100), (100, 12), (3, 400), (1, 1_200)] {
        let mut world = World::new();
        (0..relays).for_each(|_| world.join(PeerRole::Relay, at(1, 0), copies));
        (2..1_002).for_each(|lan| world.join(PeerRole::Consumer, at(lan, 0), 0));
        assert!(world.unserved() <= 20, "{relays} relays: {}", world.unserved());
        world.settle();
        assert!(world.unserved() <= 20, "{relays} relays: {}", world.unserved());
        assert!(relays < 30 || world.largest() <= 250, "{}", world.largest());
    }
}

/// Lets 3,000 viewers join from five providers of one region, whose viewers can send so many copies.
fn providers(copies: [u64; 5]) -> World {
    let mut world = World::new();
    for (lan, (asn, copies)) in
        (1..=3_000).zip((1..).zip(copies).collect::<Vec<_>>().iter().cycle())
    {
        let locality = Locality { region: 1, asn: *asn, ..at(lan, 0) };
        world.join(PeerRole::Contributor, locality, *copies);
    }
    world.settle();
    world
}

#[test]
fn providers_get_cells_of_their_own_only_if_that_leaves_nobody_without_a_parent() {
    // Two mobile providers, one with uplinks to spare for them, and five that need no others.
    for (copies, separate) in [([0, 0, 2, 2, 2], 0), ([0, 2, 2, 2, 9], 3), ([2, 2, 3, 5, 9], 5)] {
        let world = providers(copies);
        let areas = world.table.cells.iter().map(|cell| cell.area);
        let own: BTreeSet<_> = areas.filter(|it| matches!(it, CellArea::Provider(..))).collect();
        assert_eq!((own.len(), world.unserved()), (separate, 0), "{copies:?}");
        assert!(world.moves <= 30, "{copies:?}: {}", world.moves);
    }
}

#[test]
fn a_cell_of_telephones_gets_viewers_who_can_serve_them() {
    for (telephones, copies, most_moves) in [(1..=300, 8, 60), (500..=800, 3, 220)] {
        let mut world = World::new();
        for lan in 1..=1_000 {
            let copies = if telephones.contains(&lan) { 0 } else { copies };
            world.join(PeerRole::Contributor, at(lan, 0), copies);
        }
        world.settle();
        assert_eq!(world.unserved(), 0, "{telephones:?}");
        assert!(world.moves <= most_moves, "{telephones:?}: {}", world.moves);
        assert!(world.table.places.is_empty());
    }
}

#[test]
fn hardly_anybody_moves_if_all_cells_lack_uplinks_alike() {
    let mut world = World::new();
    for lan in 1..=1_000 {
        world.join(PeerRole::Contributor, at(lan, 0), if lan % 4 == 0 { 2 } else { 0 });
    }
    world.settle();
    assert!(world.moves <= 10, "{}", world.moves);
}

#[test]
fn nothing_is_placed_after_the_audience_has_gone() {
    let mut world = World::new();
    (0..4).for_each(|_| world.join(PeerRole::Relay, at(1, 0), 200));
    (2..600).for_each(|lan| world.join(PeerRole::Consumer, at(lan, 0), 0));
    assert!(!world.table.places.is_empty());
    world.residents.0.truncate(4);
    world.settle();
    assert!(!world.table.is_divided() && world.table.places.is_empty());
}
