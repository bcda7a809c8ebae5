//! Adds up the summaries of a channel's cells, and shares the CDN's budgets among the cells.

use std::collections::BTreeMap;

use crate::cell::audience::Audience;
use crate::cell::summary::Summary;
use crate::policy::Share;
use crate::state::CellTable;

/// The last summary of each cell but cell 0, at whose owner this engine runs.
#[derive(Debug, Default)]
pub struct Totals {
    cells: BTreeMap<u32, Summary>,
    /// What cells have counted that have closed or have a new owner, so that no total falls.
    ended: Audience,
}

impl Totals {
    /// Takes a cell's newest summary.
    pub fn update(&mut self, number: u32, summary: Summary) {
        let (started, before) = (summary.started, self.cells.insert(number, summary));
        if let Some(before) = before.filter(|before| before.started != started) {
            self.ended.add_counters(&before.audience);
        }
    }

    /// Forgets the cells that the channel no longer has.
    pub fn retain(&mut self, table: &CellTable) {
        for (_, closed) in self.cells.extract_if(.., |number, _| table.cell(*number).is_none()) {
            self.ended.add_counters(&closed.audience);
        }
    }

    /// Returns the summary of all these cells together.
    pub fn sum(&self) -> Summary {
        let mut sum = Summary::of_all(&Vec::from_iter(self.cells.values()));
        sum.audience.add_counters(&self.ended);
        sum
    }

    /// Returns each cell's share of each budget, which is its share of the viewers that the budget
    /// is for. `first` is the summary of cell 0.
    pub fn shares(&self, first: &Summary) -> BTreeMap<u32, Share> {
        let cells = || [(&0, first)].into_iter().chain(&self.cells);
        let mut all: BTreeMap<Option<u16>, u64> = BTreeMap::new();
        for (region, peers) in cells().flat_map(|(_, summary)| viewers(summary)) {
            *all.entry(region).or_default() += peers;
        }
        let share = |summary| {
            let parts = viewers(summary).map(|(region, peers)| (region, peers, all[&region]));
            Share::new(parts)
        };
        cells().map(|(number, summary)| (*number, share(summary))).collect()
    }
}

/// Returns a cell's viewers: all of them, and those in each region that has a budget.
fn viewers(summary: &Summary) -> impl Iterator<Item = (Option<u16>, u64)> {
    let regional = summary.budgets.iter().filter(|budget| budget.region.is_some());
    let regional = regional.map(|budget| (budget.region, budget.peers.into()));
    regional.chain([(None, summary.audience.peers.into())])
}
