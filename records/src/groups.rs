//! Collects the two groups of an experiment from the records, and compares them.
//!
//! A row counts for the group that was drawn, whether or not the viewer got into a tree. The units
//! of the comparison are what was drawn: sessions, or periods.

use std::collections::{BTreeMap, HashMap};

use espalier_proto::v1;

use crate::batch::{Batch, NULL};
use crate::comparison::{Ratio, Tuning, difference, is_unbalanced};
use crate::text::conclusion;
use crate::times::{HOUR, timestamp};

/// The columns that are needed.
pub(crate) const COLUMNS: [&str; 8] = [
    "session",
    "experiment",
    "share_percent",
    "period",
    "drawn",
    "first_frame_ms",
    "latency_ms",
    "bitrate_bps",
];
const FIGURES: [&str; 5] =
    ["stall_share", "first_frame_ms", "latency_ms", "bitrate_bps", "cdn_bytes_per_hour"];
/// The tuning of the intervals. Experiments have thousands of sessions, or dozens of periods.
const SESSIONS_TUNING: Tuning = Tuning { g: 200.0, least: 100.0 };
const PERIODS_TUNING: Tuning = Tuning { g: 5.0, least: 5.0 };
/// Keeps the interval of the stalls wide while few have been seen.
const UNSEEN_STALLS: f64 = 2.0;

/// The amount and the weight of each figure.
type Sums = [[f64; 2]; FIGURES.len()];

/// The rows of the newest experiment.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    start: Option<i64>,
    share_percent: i64,
    /// By period, session, and whether the tree was drawn.
    sessions: HashMap<(i64, i64, bool), Sums>,
}

impl Groups {
    /// Adds the rows at these places.
    pub(crate) fn add(&mut self, batch: &Batch, rows: impl Iterator<Item = usize>) {
        let [session, experiment, share, period, drawn, first_frame, latency, bitrate] =
            COLUMNS.map(|name| batch.column(name));
        let [watched, stalls, from_cdn] =
            ["watched_ms", "stalls", "bytes_from_cdn"].map(|name| batch.column(name));
        for row in rows.filter(|row| experiment[*row] != NULL) {
            let start = Some(experiment[row]);
            if start > self.start {
                (self.start, self.share_percent) = (start, share[row]);
                self.sessions.clear();
            } else if start < self.start {
                continue;
            }
            let unit = (period[row], session[row], batch.text(drawn[row]) == "tree");
            let sums = self.sessions.entry(unit).or_default();
            let hours = watched[row] as f64 / HOUR as f64;
            let weighted = |cell: i64, weight: f64| match cell {
                NULL => [0.0; 2],
                known => [known as f64 * weight, weight],
            };
            let more = [
                [0.0; 2],
                weighted(first_frame[row], 1.0),
                weighted(latency[row], hours),
                weighted(bitrate[row], hours),
                [from_cdn[row] as f64, hours],
            ];
            add(sums, &more);
            sums[0] = [sums[0][0].max(f64::from(stalls[row] > 0)), 1.0];
        }
    }

    /// Compares the groups. `price` is that of a byte from the CDN.
    pub(crate) fn result(&self, price: Option<f64>) -> Option<v1::ExperimentResult> {
        let start = self.start?;
        let mut groups = [[Ratio::default(); FIGURES.len()]; 2];
        let mut sizes = [0; 2];
        let mut count = |is_tree: bool, sums: &Sums| {
            let group = usize::from(!is_tree);
            sizes[group] += 1;
            for (ratio, sum) in groups[group].iter_mut().zip(sums) {
                ratio.add(*sum);
            }
        };
        let mut periods = BTreeMap::<_, Sums>::new();
        for (&(period, _, is_tree), sums) in &self.sessions {
            match period {
                NULL => count(is_tree, sums),
                period => add(periods.entry((period, is_tree)).or_default(), sums),
            }
        }
        for ((_, is_tree), sums) in &periods {
            count(*is_tree, sums);
        }
        let tuning = if periods.is_empty() { SESSIONS_TUNING } else { PERIODS_TUNING };
        let compared = (0..FIGURES.len()).filter_map(|index| {
            let both = [&groups[0][index], &groups[1][index]];
            let interval = difference(both, tuning, if index == 0 { UNSEEN_STALLS } else { 0.0 });
            Some(v1::Comparison {
                figure: FIGURES[index].to_owned(),
                tree: both[0].value()?,
                cdn: both[1].value()?,
                low: interval.map(|[low, _]| low),
                high: interval.map(|[_, high]| high),
            })
        });
        let mut comparisons: Vec<_> = compared.collect();
        let bytes = comparisons.iter().find(|it| it.figure == "cdn_bytes_per_hour");
        comparisons.extend(bytes.zip(price).map(|(bytes, price)| cost(bytes, price)));
        Some(v1::ExperimentResult {
            start_time: Some(timestamp(start)),
            share_percent: u32::try_from(self.share_percent).unwrap_or(0),
            by_periods: !periods.is_empty(),
            tree_size: sizes[0],
            cdn_size: sizes[1],
            unbalanced: is_unbalanced(sizes, self.share_percent as f64 / 100.0),
            summary: conclusion(&comparisons),
            comparisons,
        })
    }
}

fn add(sums: &mut Sums, more: &Sums) {
    for (sum, more) in sums.as_flattened_mut().iter_mut().zip(more.as_flattened()) {
        *sum += more;
    }
}

fn cost(bytes: &v1::Comparison, price: f64) -> v1::Comparison {
    v1::Comparison {
        figure: "cost_per_hour".to_owned(),
        tree: bytes.tree * price,
        cdn: bytes.cdn * price,
        low: bytes.low.map(|it| it * price),
        high: bytes.high.map(|it| it * price),
    }
}

#[cfg(test)]
mod tests;
