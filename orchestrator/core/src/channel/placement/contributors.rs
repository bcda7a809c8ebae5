//! Moves viewers who can serve others to the cells that lack them, such as one that filled while only
//! telephones arrived.
//!
//! An uplink is measured only while it is used. So cells are compared by their share of such viewers, not
//! by their uploads. A viewer has a place only until it has moved, and then stays like any other.

use super::{Load, Placement, Resident};
use crate::state::{MAX_PLACES, Party};

/// The most viewers that move at a time.
const MAX_MOVING: usize = 256;
/// How many idle viewers of each cell are examined for one move.
const MAX_EXAMINED: usize = 32;

impl<'a> Placement<'a> {
    /// Adds a viewer who shares its line with no other one.
    pub(super) fn add_lone_viewer(&mut self, viewer: &'a Resident) {
        let placed = self.table.places.cells.get(&Party::Peer(viewer.peer));
        match placed.filter(|cell| **cell != viewer.cell && self.loads.contains_key(cell)) {
            Some(cell) if self.may_move_more() => self.move_viewer(*cell, viewer),
            Some(_) | None => {
                self.add_viewer(viewer.cell, viewer);
                let is_idle = viewer.supply > 0 && viewer.children == 0;
                if let Some(load) = self.loads.get_mut(&viewer.cell).filter(|_| is_idle) {
                    load.idle.push(viewer);
                }
            }
        }
    }

    /// Gives viewers to the cells in which less than a fifth of the supply is free, until they have nearly
    /// the channel's share of contributors, or twice the usual size.
    pub(super) fn place_contributors(&mut self) {
        self.loads.values_mut().for_each(|load| load.idle.sort_by_key(|it| it.supply));
        let peers: usize = self.loads.values().map(|it| it.peers).sum();
        let contributors: usize = self.loads.values().map(|it| it.contributors).sum();
        let sizes = self.size / 4..self.size * 2;
        let is_short = |load: &Load<'_>| {
            load.cost * 5 > (load.own_supply + load.relay_supply) * 4
                && (load.contributors + 1) * peers * 16 <= contributors * (load.peers + 1) * 15
                && sizes.contains(&load.peers)
        };
        let has_more = |load: &Load<'_>| load.contributors * peers > contributors * load.peers;
        for cell in Vec::from_iter(self.loads.keys().copied()) {
            while is_short(&self.loads[&cell]) && self.may_move_more() {
                let Some(viewer) = self.take_idle(cell, &has_more) else { break };
                self.move_viewer(cell, viewer);
            }
        }
    }

    fn may_move_more(&self) -> bool {
        self.moving < MAX_MOVING && self.places.cells.len() < MAX_PLACES
    }

    fn move_viewer(&mut self, cell: u32, viewer: &Resident) {
        self.add_viewer(cell, viewer);
        self.places.cells.insert(Party::Peer(viewer.peer), cell);
        self.moving += 1;
    }

    /// Takes the strongest idle viewer that belongs in a cell from the giving one that has most.
    fn take_idle(&mut self, to: u32, gives: &dyn Fn(&Load<'_>) -> bool) -> Option<&'a Resident> {
        let fits = |viewer: &&Resident| self.loads[&to].is_for(viewer);
        let giving = self.loads.iter().filter(|(_, load)| gives(load));
        let offers = giving.filter_map(|(cell, load)| {
            let first = load.idle.len().saturating_sub(MAX_EXAMINED);
            Some((load.idle.len(), *cell, first + load.idle[first..].iter().rposition(fits)?))
        });
        let (_, cell, at) = offers.max()?;
        let load = self.loads.get_mut(&cell)?;
        let viewer = load.idle.remove(at);
        load.peers -= 1;
        load.contributors -= 1;
        load.cost -= u128::from(viewer.cost);
        load.own_supply -= u128::from(viewer.supply);
        Some(viewer)
    }
}
