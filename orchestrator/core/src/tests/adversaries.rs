//! The harm that one malicious peer can do to the others: how often their sources change because of
//! it. The bounds are those of `docs/internals/planner.md`.
//!
//! Each adversary acts for ten minutes against an audience whose trees have settled. A change
//! counts as *broken* if the old source was removed before the new one delivered data, and
//! otherwise as *moved*.

use std::collections::BTreeMap;

use PeerRole::Contributor;

use super::world::*;
use crate::*;

const MBIT: u64 = 1_000_000;
const HONEST: u64 = 60;
const ADVERSARY: u64 = 1_000;
const SECONDS: u64 = 600;
/// The number of edges that the planner may change in a second to improve a small tree.
const PLANNED_PER_SECOND: u64 = 2;

/// How often honest peers had their source changed.
#[derive(Debug, Default)]
struct Harm {
    broken: u64,
    moved: u64,
    /// The most changes that one action caused.
    most_at_once: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum JoinOrder {
    First,
    Last,
}

struct Scenario {
    world: World,
    harm: Harm,
}

impl Scenario {
    /// Makes sixty honest peers whose trees have settled. A few have four slots and the others one,
    /// so there is demand for any upload that the adversary claims.
    fn new(draft: PolicyDraft, claimed_bps: u64, order: JoinOrder) -> Self {
        let mut world = World::new(draft);
        if order == JoinOrder::First {
            world.join_quietly(ADVERSARY, Contributor, claimed_bps);
        }
        for id in 1..=HONEST {
            let upload = if id % 6 == 1 { 8 } else { 2 };
            world.join_quietly(id, Contributor, upload * MBIT);
            world.run(1);
        }
        if order == JoinOrder::Last {
            world.join_quietly(ADVERSARY, Contributor, claimed_bps);
        }
        world.run(SECONDS);
        let harm = Harm::default();
        Self { world, harm }
    }

    /// Performs an action of the adversary, and counts the changes that it causes for the others.
    fn play(&mut self, action: impl FnOnce(&mut World)) {
        let before = self.world.edges();
        let entries = self.world.entries.len();
        action(&mut self.world);
        let mut kept = BTreeMap::new();
        for entry in &self.world.entries[entries..] {
            for decided in &entry.edges {
                let was = before.get(&(decided.peer, track("v0"))).copied().flatten();
                if let Some(edge) = decided.edge.filter(|edge| Some(edge.source) != was) {
                    kept.entry(decided.peer).or_insert(edge.moving_from);
                }
            }
        }
        let mut changed = 0;
        for ((peer, track), now) in self.world.edges() {
            let was = before.get(&(peer, track)).copied().flatten();
            if peer.0 > HONEST || was.is_none() || was == now {
                continue;
            }
            changed += 1;
            match kept.get(&peer).copied().flatten() == was {
                true => self.harm.moved += 1,
                false => self.harm.broken += 1,
            }
        }
        self.harm.most_at_once = self.harm.most_at_once.max(changed);
    }

    fn parent(&self) -> Option<u64> {
        match self.world.row(ADVERSARY).source {
            Some(Source::Peer(parent)) => Some(parent.0),
            Some(Source::Cdn) | None => None,
        }
    }

    fn children(&self) -> Vec<PeerId> {
        self.world.row(ADVERSARY).children
    }

    fn quarantined(&self) -> usize {
        let suspects = self.world.engine.suspects();
        suspects.iter().filter(|it| it.quarantined).count()
    }
}

/// A peer that complains about its parents is moved itself. The others only move into the slots
/// that it leaves, and connect to the new source before they leave the old one.
#[test]
fn a_peer_that_reports_each_parent_as_bad_breaks_no_edge() {
    let states = [LinkState::Corrupt, LinkState::Failed, LinkState::Late];
    // The peer that claims the most upload becomes the root, and has no parent.
    let claims = [0, 2, 6].into_iter();
    for (state, claim) in claims.flat_map(|claim| states.map(|state| (state, claim * MBIT))) {
        let mut scenario = Scenario::new(PolicyDraft::default(), claim, JoinOrder::Last);
        let mut reports = 0;
        for _ in 0..SECONDS {
            scenario.play(|world| world.run(1));
            if let Some(parent) = scenario.parent() {
                reports += 1;
                scenario.play(|world| world.report_link(ADVERSARY, parent, state));
            }
        }
        println!("{state:?}: {reports} reports, {:?}", scenario.harm);
        let Harm { broken, moved, most_at_once } = scenario.harm;
        assert!(reports > 3, "{state:?}: {reports}");
        assert_eq!(broken, 0, "{state:?}");
        assert!(most_at_once <= PLANNED_PER_SECOND && moved <= reports, "{state:?}: {moved}");
        assert_eq!(scenario.quarantined(), 0, "{state:?}");
    }
}

/// A peer that leaves breaks only the edges of its own children, and one that has just joined has
/// no children yet.
#[test]
fn a_peer_that_keeps_leaving_breaks_only_the_edges_of_its_children() {
    for stays in [1, 5, 30] {
        let mut scenario = Scenario::new(PolicyDraft::default(), 20 * MBIT, JoinOrder::First);
        let (mut times, mut children) = (0, 0);
        for second in 0..SECONDS {
            match second % (2 * stays) {
                0 => {
                    times += 1;
                    children += scenario.children().len() as u64;
                    scenario.play(|world| world.leave(ADVERSARY));
                }
                at if at == stays => {
                    scenario.play(|world| world.join(ADVERSARY, Contributor, 20 * MBIT));
                }
                _ => {}
            }
            scenario.play(|world| world.run(1));
        }
        println!("{times} times {stays} s: {children} children, {:?}", scenario.harm);
        assert!(children > 0, "it served somebody");
        // It is the only root at first. The peer that follows it there switches to the CDN at once.
        assert!(scenario.harm.broken <= children + 1, "{:?}", scenario.harm);
        assert!(scenario.harm.moved <= PLANNED_PER_SECOND * SECONDS);
    }
}

/// A peer that claims upload that it does not have loses its children one by one, each after the
/// child has connected to its new source. If uploads are learned, the peer gets no more children
/// than it has shown to carry.
#[test]
fn a_peer_that_claims_too_much_upload_breaks_no_edge() {
    for learns in [false, true] {
        let draft = PolicyDraft { learn_upload: Some(learns), ..PolicyDraft::default() };
        let mut scenario = Scenario::new(draft, 1_000 * MBIT, JoinOrder::First);
        let mut most = scenario.children().len();
        for _ in 0..SECONDS {
            scenario.play(|world| world.run(1));
            // It has upload for one child. All others report each second that its data is late.
            let children = scenario.children();
            most = most.max(children.len());
            for child in children.iter().skip(1) {
                scenario.play(|world| world.report_link(child.0, ADVERSARY, LinkState::Late));
            }
        }
        println!("learned: {learns}, children {most}, {:?}", scenario.harm);
        assert_eq!(scenario.harm.broken, 0, "learned: {learns}");
        if learns {
            assert!(most <= 1 && scenario.harm.moved == 0, "{most}: {:?}", scenario.harm);
        } else {
            assert!(most > 1, "it is believed");
            assert!(scenario.harm.moved <= PLANNED_PER_SECOND * SECONDS);
        }
    }
}
