//! The interface between the simulator and what builds the trees: a single planner, or one for
//! each cell.

use std::time::{Duration, Instant};

use espalier_orchestrator_core::TrackName;
use espalier_orchestrator_core::standalone::{
    EdgeChange, Newcomer, PeerSlot, Planner, SourceSlot, TreeId,
};
use espalier_orchestrator_core::state::ShardState;

/// Read access to the trees.
pub(crate) trait Trees {
    fn source(&self, peer: PeerSlot, tree: TreeId) -> Option<SourceSlot>;
    /// Appends the peer's children to `into`.
    fn children(&self, peer: PeerSlot, tree: TreeId, into: &mut Vec<PeerSlot>);
    /// Returns the number of peers at each depth. Roots have depth 1.
    fn levels(&self, tree: TreeId) -> Vec<u32>;
    fn root_count(&self, tree: TreeId) -> u32 {
        self.levels(tree).get(1).copied().unwrap_or(0)
    }
    /// Returns the number of viewers in each cell, if the audience is divided.
    fn cell_sizes(&self) -> Vec<u32> {
        Vec::new()
    }
    /// Returns the number of a viewer's cell.
    fn cell_of(&self, _peer: PeerSlot) -> u32 {
        0
    }
    fn state_hash(&self) -> u64;
}

/// Decides from which source each peer receives the stream. The methods are those of [`Planner`].
pub(crate) trait Overlay: Trees {
    fn join(&mut self, newcomer: Newcomer, now: Duration) -> PeerSlot;
    /// Announces that all these peers are gone. Calls of `leave` follow, each with a slice of them.
    fn lose(&mut self, _: &[PeerSlot], _: Duration) {}

    fn leave(&mut self, peers: &[PeerSlot], now: Duration);
    fn arrived(&mut self, peer: PeerSlot, tree: TreeId, now: Duration);
    fn failed(&mut self, child: PeerSlot, parent: PeerSlot, now: Duration);
    fn want(&mut self, _peer: PeerSlot, _track: TrackName, _now: Duration) {}
    fn tick(&mut self, now: Duration);
    fn next_timeout(&self) -> Option<Duration>;
    fn take_changes(&mut self, into: &mut Vec<EdgeChange>);
    fn standby(&self, peer: PeerSlot, tree: TreeId) -> Option<SourceSlot>;
    fn findings(&self) -> Vec<String>;

    /// Takes a snapshot, creates two planners from it, and compares their states. Returns `None` if
    /// this implementation keeps no records.
    fn replay(&self, _now: Duration) -> Option<Replay> {
        None
    }
}

/// The result of rebuilding the planner from its snapshot.
#[derive(Debug, Clone, Default)]
pub(crate) struct Replay {
    /// How long it took to create a planner from the records.
    pub(crate) rebuilt: Duration,
    pub(crate) snapshot_bytes: usize,
    /// How long it took to compute the possible offload.
    pub(crate) estimated: Duration,
    /// Violated invariants and differing states.
    pub(crate) findings: Vec<String>,
}

impl Trees for Planner {
    fn source(&self, peer: PeerSlot, tree: TreeId) -> Option<SourceSlot> {
        Self::source(self, peer, tree)
    }

    fn children(&self, peer: PeerSlot, tree: TreeId, into: &mut Vec<PeerSlot>) {
        into.extend(Self::children(self, peer, tree));
    }

    fn root_count(&self, tree: TreeId) -> u32 {
        Self::root_count(self, tree)
    }

    fn levels(&self, tree: TreeId) -> Vec<u32> {
        Self::levels(self, tree)
    }

    fn state_hash(&self) -> u64 {
        Self::state_hash(self)
    }
}

impl Overlay for Planner {
    fn join(&mut self, newcomer: Newcomer, now: Duration) -> PeerSlot {
        Self::join(self, newcomer, now)
    }

    fn lose(&mut self, peers: &[PeerSlot], now: Duration) {
        Self::lose(self, peers, now);
    }

    fn leave(&mut self, peers: &[PeerSlot], now: Duration) {
        Self::leave(self, peers, now);
    }

    fn arrived(&mut self, peer: PeerSlot, tree: TreeId, now: Duration) {
        Self::arrived(self, peer, tree, now);
    }

    fn failed(&mut self, child: PeerSlot, parent: PeerSlot, now: Duration) {
        Self::failed(self, child, parent, now);
    }

    fn want(&mut self, peer: PeerSlot, track: TrackName, now: Duration) {
        Self::want(self, peer, vec![track], now);
    }

    fn tick(&mut self, now: Duration) {
        Self::tick(self, now);
    }

    fn next_timeout(&self) -> Option<Duration> {
        Self::next_timeout(self)
    }

    fn take_changes(&mut self, into: &mut Vec<EdgeChange>) {
        Self::take_changes(self, into);
    }

    fn standby(&self, peer: PeerSlot, tree: TreeId) -> Option<SourceSlot> {
        Self::standby(self, peer, tree)
    }

    fn findings(&self) -> Vec<String> {
        let findings = self.check();
        findings.iter().map(|finding| format!("{finding:?}")).collect()
    }

    fn replay(&self, now: Duration) -> Option<Replay> {
        Some(replay(self, now))
    }
}

fn replay(live: &Planner, now: Duration) -> Replay {
    let snapshot = live.snapshot();
    let records = match ShardState::read_snapshot(&snapshot[..]) {
        Ok(records) => records,
        Err(error) => {
            return Replay { findings: vec![format!("replay: {error}")], ..Replay::default() };
        }
    };
    let started = Instant::now();
    let one = Planner::from_records(&records, now);
    let rebuilt = started.elapsed();
    std::hint::black_box(one.possible_offload());
    let estimated = started.elapsed() - rebuilt;
    let other = Planner::from_records(&records, now);
    let findings = one.check();
    let mut findings: Vec<_> =
        findings.iter().map(|finding| format!("replay: {finding:?}")).collect();
    let hashes = [live, &one, &other].map(Planner::state_hash);
    if hashes.iter().any(|hash| *hash != hashes[0]) {
        findings.push(format!("replay: other states after {now:?}: {hashes:x?}"));
    }
    Replay { rebuilt, snapshot_bytes: snapshot.len(), estimated, findings }
}
