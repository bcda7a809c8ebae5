//! Adds up the summaries of a channel's cells, and shares the CDN's budgets among the cells.

use std::collections::BTreeMap;

use crate::cell::audience::Audience;
use crate::cell::summary::Summary;
use crate::planner::cdn::BudgetUse;
use crate::state::{CellTable, Share};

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
        Summary { further_cells: self.cells.len(), ..sum }
    }

    /// Returns each cell's share: of each budget by the streams that it needs from the CDN, and of the
    /// wanted roots by its viewers. So a cell exceeds its part only if the channel exceeds the whole
    /// budget. `first` is the summary of cell 0.
    pub fn shares(&self, first: &Summary) -> BTreeMap<u32, Share> {
        let cells = || [(&0, first)].into_iter().chain(&self.cells);
        let viewers: u64 = cells().map(|(_, it)| u64::from(it.audience.peers)).sum();
        let mut needed: BTreeMap<Option<u16>, u64> = BTreeMap::new();
        for budget in cells().flat_map(|(_, summary)| &summary.budgets) {
            *needed.entry(budget.region).or_default() += need(budget);
        }
        let share = |summary: &Summary| {
            let budgets =
                summary.budgets.iter().map(|it| (it.region, need(it), needed[&it.region]));
            Share::new(budgets.chain([(None, summary.audience.peers.into(), viewers)]))
        };
        cells().map(|(number, summary)| (*number, share(summary))).collect()
    }
}

/// Returns how many streams the CDN would feed if every viewer had its own rendition.
fn need(budget: &BudgetUse) -> u64 {
    (budget.fed_permille + budget.withheld_permille).div_ceil(1000)
}
