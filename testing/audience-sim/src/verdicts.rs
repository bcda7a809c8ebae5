//! Measurements and assertions about a run.

use std::time::Duration;

use espalier_peer_core::PeerId;

use crate::network::Network;

impl Network {
    /// Returns the longest time from signing a segment until a peer had all of it, from a segment on.
    #[must_use]
    pub fn worst_delay(&self, id: PeerId, from: u64) -> Duration {
        let completed = self.nodes[&id].player.completed.range(from..);
        let delays = completed
            .filter_map(|(sequence, at)| at.checked_sub(self.origin.signed_at(*sequence)?));
        delays.max().unwrap_or_default()
    }

    /// Asserts that each running peer can play all segments from its first to the newest, except
    /// for the last `slack` ones.
    ///
    /// # Panics
    /// Panics if a segment is missing.
    pub fn assert_gapless(&self, slack: u64) {
        for (id, node) in &self.nodes {
            if !node.alive || node.frozen {
                continue;
            }
            let had = node.player.had();
            let first = had.iter().next().copied();
            let Some(first) = first else { panic!("{id} played nothing") };
            let newest = self.origin.next_sequence().saturating_sub(1);
            for sequence in first..=newest.saturating_sub(slack) {
                let has = |track| node.player.has_other(track, sequence);
                assert!(
                    (1..self.origin.tracks()).all(has),
                    "{id}: segment {sequence} of another track"
                );
            }
            self.assert_gapless_from(*id, first, slack);
        }
    }

    /// Asserts that a peer can play all segments of the first track from `first` to the newest,
    /// except for the last `slack` ones.
    ///
    /// # Panics
    /// Panics if a segment is missing.
    pub fn assert_gapless_from(&self, id: PeerId, first: u64, slack: u64) {
        let had = self.nodes[&id].player.had();
        let newest = self.origin.next_sequence().saturating_sub(1);
        for sequence in first..=newest.saturating_sub(slack) {
            assert!(had.contains(&sequence), "{id} misses segment {sequence} of {newest}: {had:?}");
        }
    }

    /// Returns the number of requests that a peer has sent to the CDN since a time.
    #[must_use]
    pub fn requests_since(&self, id: PeerId, since: Duration) -> usize {
        let requests = self.nodes[&id].requests.iter();
        requests.filter(|(at, _)| *at >= since).count()
    }
}
