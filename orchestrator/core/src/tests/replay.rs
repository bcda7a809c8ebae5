//! One seed gives one state: in two runs, on a replica that starts from a snapshot, and under an
//! owner that takes over during the run.
//!
//! There is one exception. An owner that continues and one that takes over at the same moment have
//! the same trees at first, but the trees may differ later. The choice between equally good slots
//! depends on the order of the index's lists, and on how many planned moves the audience has
//! earned. Neither is in the records.

use std::collections::BTreeMap;

use super::world::*;
use crate::state::{
    ChannelSettings, LogPosition, Sealed, ShardEntry, ShardOp, ShardState, StateHash,
};
use crate::*;

const SECONDS: u64 = 240;
const TERM: u64 = 1;

/// A small random number generator. Each seed gives another audience.
struct TestRng(u64);

impl TestRng {
    fn below(&mut self, limit: u64) -> u64 {
        let (factor, more) = (6_364_136_223_846_793_005, 1_442_695_040_888_963_407);
        self.0 = self.0.wrapping_mul(factor).wrapping_add(more);
        (self.0 >> 33) % limit
    }
}

/// Each second three peers join. From a hundred peers on, as many leave. Some links fail.
struct Show {
    world: World,
    rng: TestRng,
    next: u64,
}

impl Show {
    fn new(seed: u64) -> Self {
        let mut world = World::new(PolicyDraft::default());
        world.profile = profile_of;
        let (rng, next) = (TestRng(seed), 1);
        Self { world, rng, next }
    }

    fn second(&mut self) {
        for _ in 0..3 {
            let upload = [0, 2, 4, 8, 16][usize::try_from(self.rng.below(5)).unwrap()];
            let (id, upload_bps) = (self.next, upload * 1_000_000);
            self.world.join_quietly(id, PeerRole::Contributor, upload_bps);
            self.next += 1;
        }
        while self.world.actors.len() > 100 {
            let id = self.one();
            self.world.leave_quietly(id);
        }
        let child = self.one();
        if self.rng.below(4) == 0
            && let Some(Source::Peer(parent)) = self.world.row(child).source
        {
            self.world.report_link(child, parent.0, LinkState::Failed);
        }
        self.world.run(1);
    }

    fn one(&mut self) -> u64 {
        let lot = self.rng.below(self.world.actors.len() as u64);
        let at = usize::try_from(lot).unwrap();
        self.world.actors.keys().nth(at).unwrap().0
    }

    fn play(&mut self, seconds: u64) {
        (0..seconds).for_each(|_| self.second());
    }

    /// Replaces the owner by one that is rebuilt from the records. Every gateway reports its
    /// sessions at once.
    fn change_owner(&mut self) {
        self.world.fail_over();
        let ids: Vec<_> = self.world.actors.keys().copied().collect();
        ids.iter().for_each(|id| self.world.attach(id.0));
        self.world.event(CellEvent::AbsenceCounts);
    }
}

/// Returns the source of each peer.
fn edges(world: &World) -> BTreeMap<PeerId, Option<Source>> {
    let rows = world.engine.topology().into_iter();
    rows.map(|row| (row.peer, row.source)).collect()
}

#[test]
fn the_same_seed_gives_the_same_state_and_another_seed_a_different_one() {
    let hash = |seed| {
        let mut show = Show::new(seed);
        show.play(SECONDS);
        show.world.state.hash()
    };
    let once = hash(1);
    assert_eq!(once, hash(1));
    assert_ne!(once, hash(2));
}

fn channel() -> ChannelId {
    "demo".parse().unwrap()
}

/// Makes a replica that has applied these entries.
fn replica(entries: &[state::Entry]) -> ShardState {
    let mut shard = ShardState::default();
    let create = ShardOp::Create {
        channel: channel(),
        settings: ChannelSettings {
            incarnation: 1,
            origin_uri: String::new(),
            signer_uri: None,
            policy: PolicyDraft::default(),
            create_time_ms: 0,
            etag: String::new(),
            signing: Sealed::default(),
        },
        policy: with_known_uploads(&PolicyDraft::default()),
    };
    let at = LogPosition { term: TERM, index: 0 };
    assert!(shard.apply(&ShardEntry::new(TERM, vec![create]), at)[0].is_ok());
    replay(&mut shard, entries, 1);
    shard
}

fn replay(shard: &mut ShardState, entries: &[state::Entry], first: u64) {
    for (index, entry) in (first..).zip(entries) {
        let (channel, entry) = (channel(), entry.clone());
        let decide = ShardEntry::new(TERM, vec![ShardOp::Decide { cell: channel.cell(0), entry }]);
        let outcomes = shard.apply(&decide, LogPosition { term: TERM, index });
        assert!(outcomes[0].is_ok(), "entry {index}: {outcomes:?}");
    }
}

fn hash_of(shard: &ShardState) -> StateHash {
    shard.channel(&channel()).unwrap().state.hash()
}

#[test]
fn a_replica_that_begins_with_a_snapshot_ends_with_the_same_state() {
    let mut show = Show::new(1);
    show.play(SECONDS);
    let (entries, live) = (&show.world.entries, show.world.state.hash());
    assert!(entries.len() > 500);
    for half in [0, 1, entries.len() / 3, entries.len() / 2, entries.len()] {
        let mut snapshot = Vec::new();
        let before = replica(&entries[..half]);
        before.write_snapshot(&mut snapshot).unwrap();
        let mut read = ShardState::read_snapshot(&snapshot[..]).unwrap();
        assert_eq!(hash_of(&read), hash_of(&before));
        replay(&mut read, &entries[half..], 1 + half as u64);
        assert_eq!(hash_of(&read), live, "from a snapshot after {half} entries");
    }
}

#[test]
fn owners_that_take_over_at_the_same_moment_make_the_same_decisions() {
    let run = |change: bool| {
        let mut show = Show::new(3);
        show.play(SECONDS / 2);
        show.world.verify_rebuild("half of it");
        let before = edges(&show.world);
        if change {
            show.change_owner();
            assert_eq!(edges(&show.world), before, "every edge is as it was");
        }
        // The sums over all seconds.
        let (mut depth, mut roots) = (0, 0);
        for _ in 0..SECONDS / 2 {
            show.second();
            let audience = show.world.engine.audience(show.world.now);
            depth += audience.max_depth;
            roots += audience.roots;
        }
        assert_eq!(show.world.engine.check(), []);
        (show.world.state.hash(), depth, roots)
    };
    let (hash, depth, roots) = run(true);
    assert_eq!((hash, depth, roots), run(true));
    // The trees are as good as those of an owner that was never replaced.
    let (_, known_depth, known_roots) = run(false);
    let seconds = u32::try_from(SECONDS / 2).unwrap();
    assert!(depth.abs_diff(known_depth) <= seconds, "{depth} {known_depth}");
    assert!(roots.abs_diff(known_roots) <= seconds, "{roots} {known_roots}");
}
