//! Counts a channel's viewers at this node, including those who do not share. Nothing here is stored.

use core::hash::{BuildHasher as _, Hash};
use core::time::Duration;
use std::collections::HashMap;
use std::net::IpAddr;

use tokio::time::Instant;

/// How long a viewer counts after its last sign. The player page gives one every ten seconds.
const COUNTS_FOR: Duration = Duration::from_secs(25);
/// Anybody can invent viewers, so their number is limited.
const MAX_PER_NETWORK: usize = 2_000;
const MAX_VIEWERS: usize = 200_000;

#[derive(Debug, Default)]
pub struct Headcount {
    /// From when each viewer counts, and its last sign.
    seen: HashMap<IpAddr, HashMap<u64, (Instant, Instant)>>,
    entries: usize,
    counted: usize,
    tidied: Option<Instant>,
}

impl Headcount {
    /// Notes a sign of somebody who counts once their signs have gone on for `after`. `viewer` tells them
    /// from others in the same network.
    pub fn note(&mut self, network: IpAddr, viewer: impl Hash, after: Duration) {
        let now = Instant::now();
        let viewer = self.seen.hasher().hash_one(viewer);
        self.tidy(now);
        let known = self.seen.entry(network).or_default();
        if let Some((_, last)) = known.get_mut(&viewer) {
            *last = now;
        } else if known.len() < MAX_PER_NETWORK && self.entries < MAX_VIEWERS {
            known.insert(viewer, (now + after, now));
            self.entries += 1;
            self.counted += usize::from(after.is_zero());
        }
    }

    pub fn count(&mut self) -> u32 {
        self.tidy(Instant::now());
        u32::try_from(self.counted).unwrap_or(u32::MAX)
    }

    fn tidy(&mut self, now: Instant) {
        if self.tidied.is_none_or(|at| now - at > Duration::from_secs(1)) {
            self.seen.retain(|_, known| {
                known.retain(|_, (_, last)| now - *last < COUNTS_FOR);
                !known.is_empty()
            });
            let all = || self.seen.values().flat_map(HashMap::values);
            self.counted = all().filter(|(from, last)| last >= from).count();
            (self.entries, self.tidied) = (all().count(), Some(now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn viewers_count_once_for_a_while_and_up_to_a_limit() {
        let (mut heads, [home, flood]) = (Headcount::default(), [[1; 4], [2; 4]].map(IpAddr::from));
        (0..5_000).for_each(|n| heads.note(flood, n, Duration::ZERO));
        ["a", "b", "a"].iter().for_each(|agent| heads.note(home, agent, Duration::ZERO));
        heads.note(home, "a probe", COUNTS_FOR);
        assert_eq!(heads.count(), 2_002);
        heads
            .seen
            .get_mut(&flood)
            .unwrap()
            .values_mut()
            .for_each(|visit| visit.1 -= COUNTS_FOR * 2);
        heads.tidied = None;
        assert_eq!(heads.count(), 2);
    }
}
