//! Lets a scenario continue for a number of segments instead of a fixed time.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};

use crate::origin::SEGMENT;
use crate::scene::Scene;
use crate::stats::Stats;
use crate::wait::{unix_ms, wait_until};

/// Time that all peers and players may take in addition to the duration of the segments.
const EXTRA_TIME: Duration = Duration::from_secs(60);

/// The period in which a number of segments was published, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// Start of the period.
    pub from_ms: i64,
    /// End of the period, directly after the publication of the last segment.
    pub until_ms: i64,
}

impl Scene {
    /// Waits until `segments` new segments have been published, and every peer and every player has
    /// received all of them.
    ///
    /// # Errors
    /// When a peer or a player misses a segment. The error names both.
    pub fn play_on(&self, segments: usize) -> Result<Span> {
        let from_ms = unix_ms();
        let within = SEGMENT * u32::try_from(segments)? + EXTRA_TIME;
        let mut until_ms = from_ms;
        wait_until(&format!("{segments} segments more"), within, || {
            let appeared = self.origin.appeared_since(from_ms);
            let Some(wanted) = appeared.get(..segments) else {
                return Ok(None);
            };
            until_ms = wanted.last().map_or(from_ms, |(_, appeared_ms)| appeared_ms + 1);
            let wanted: BTreeSet<u64> = wanted.iter().map(|(sequence, _)| *sequence).collect();
            for stats in self.all_stats()? {
                expect_all(&stats.peer, &wanted, &sequences(&stats))?;
            }
            for viewer in &self.viewers {
                let received = viewer.received();
                let received = received.iter().map(|segment| segment.sequence);
                expect_all(
                    &format!("the player at {}", viewer.name()),
                    &wanted,
                    &received.collect(),
                )?;
            }
            Ok(Some(()))
        })?;
        Ok(Span { from_ms, until_ms })
    }
}

fn sequences(stats: &Stats) -> BTreeSet<u64> {
    let segments = stats.objects.iter().filter(|object| object.is_segment());
    segments.map(|object| object.sequence).collect()
}

fn expect_all(who: &str, wanted: &BTreeSet<u64>, there: &BTreeSet<u64>) -> Result<()> {
    let missing: Vec<&u64> = wanted.difference(there).collect();
    if missing.is_empty() {
        return Ok(());
    }
    bail!("{who} has not got the segments {missing:?}")
}
