//! Audiences of which some take parts of segments and others whole segments. A bridge feeds the
//! second tree from the first one, so the CDN feeds one peer for both.

use std::collections::{BTreeMap, BTreeSet};

use PeerRole::{Consumer, Contributor};
use proptest::prelude::*;

use super::world::*;
use crate::*;

const MBIT: u64 = 1_000_000;
const PARTS: &[&str] = &[TrackName::IN_PARTS];
const WHOLE: &[&str] = &[];

pub(super) fn in_parts(whole: &TrackInfo) -> TrackInfo {
    TrackInfo {
        index: whole.index.parts(),
        name: track(&format!("{}-parts", whole.name)),
        default: false,
        rendition: false,
        ..whole.clone()
    }
}

/// A video track and an audio track, both in whole segments and in parts.
fn tracks() -> Vec<TrackInfo> {
    let video = TrackInfo { rendition: true, ..info(0, 1_500_000) };
    let audio = TrackInfo { default: true, ..info(1, 100_000) };
    let parts = [in_parts(&video), in_parts(&audio)];
    [video, audio].into_iter().chain(parts).collect()
}

fn world(draft: PolicyDraft) -> World {
    let mut world = World::new(draft);
    let tracks = tracks();
    world.event(CellEvent::TracksChanged { tracks });
    world
}

/// A world with peers 1 to `parts`, who take parts, and peers 101 to 100 + `whole`, who do not.
fn mixed(draft: PolicyDraft, parts: u64, whole: u64) -> World {
    let mut world = world(draft);
    for id in 1..=parts.max(whole) {
        if id <= parts {
            world.join_for(id, Contributor, 10 * MBIT, PARTS);
        }
        if id <= whole {
            world.join_for(100 + id, Contributor, 10 * MBIT, WHOLE);
        }
    }
    world
}

/// Returns the peers that are in the tree of a track's whole segments and in that of its parts.
fn bridges(world: &World, name: &str) -> BTreeSet<u64> {
    let rows = world.engine.topology();
    let members = |name: &str| -> BTreeSet<u64> {
        let rows = rows.iter().filter(|row| row.track == track(name));
        rows.map(|row| row.peer.0).collect()
    };
    let parts = members(&format!("{name}-parts"));
    members(name).intersection(&parts).copied().collect()
}

/// Returns how many copies of a track the CDN sends: the roots of both trees without the bridges.
fn copies(world: &World, name: &str) -> usize {
    let bridges = bridges(world, name);
    let rows = world.engine.topology().into_iter();
    let fed = rows.filter(|row| row.source == CDN).filter(|row| {
        let feeds_itself = row.track == track(name) && bridges.contains(&row.peer.0);
        let is_of_track = row.track.as_str().split('-').next() == Some(name);
        is_of_track && !feeds_itself
    });
    let stripes = world.engine.topology().iter().map(|row| row.stripe).max();
    fed.count() / (usize::from(stripes.unwrap_or(0)) + 1)
}

/// Returns how often each peer's source has changed.
fn changes(world: &World) -> BTreeMap<(PeerId, TrackIndex), usize> {
    let mut sources = BTreeMap::new();
    for decided in world.entries.iter().flat_map(|entry| &entry.edges) {
        if let Some(edge) = decided.edge {
            let sources: &mut Vec<Source> =
                sources.entry((decided.peer, decided.track)).or_default();
            if sources.last() != Some(&edge.source) {
                sources.push(edge.source);
            }
        }
    }
    let changes = sources.into_iter();
    changes.map(|(key, all)| (key, all.len() - 1)).collect()
}

#[test]
fn a_mixed_audience_costs_the_cdn_one_copy() {
    for (parts, whole) in [(4, 4), (1, 1), (1, 6), (6, 1), (2, 9), (10, 10)] {
        let mut world = mixed(PolicyDraft::default(), parts, whole);
        world.run(3);
        for name in ["v0", "v1"] {
            let what = format!("{parts} with parts, {whole} without: {name}");
            assert_eq!(copies(&world, name), 1, "{what}");
            assert_eq!(bridges(&world, name).len(), 1, "{what}");
        }
        assert_eq!(bridges(&world, "v0"), bridges(&world, "v1"), "one peer");
        assert_eq!(world.engine.audience(world.now).roots, 1);
        // From then on the trees only get shallower, and soon come to rest.
        world.run(60);
        world.entries.clear();
        world.run(1200);
        assert!(changes(&world).is_empty(), "{parts} and {whole}");
        assert_eq!(copies(&world, "v0"), 1);
    }
}

#[test]
fn a_bridge_causes_few_moves() {
    let mut world = mixed(PolicyDraft::default(), 4, 4);
    world.run(60);
    let changes = changes(&world);
    let most = changes.values().max();
    assert!(most <= Some(&2), "{changes:?}");
    let of_parts = |index: &TrackIndex| index.is_parts();
    let mut unmixed = mixed(PolicyDraft::default(), 4, 0);
    unmixed.run(60);
    let tree = |world: &World| {
        let rows = world.engine.topology().into_iter().filter(|row| row.track == track("v0-parts"));
        rows.map(|row| (row.peer, row.source)).collect::<Vec<_>>()
    };
    assert_eq!(tree(&world), tree(&unmixed), "the tree of parts is the same");
    assert!(changes.keys().any(|(_, index)| of_parts(index)));
}

#[test]
fn an_audience_of_one_kind_has_no_bridge() {
    for (parts, whole) in [(6, 0), (0, 6)] {
        let mut world = mixed(PolicyDraft::default(), parts, whole);
        world.run(60);
        assert_eq!(world.engine.topology().len(), 12, "each in two trees");
        let helps = |(_, record): (_, &state::PeerRecord)| record.offer.helps_with.is_some();
        assert!(!world.state.peers().any(helps));
    }
    // It is planned as if the channel had no tracks of parts.
    let mut with = mixed(PolicyDraft::default(), 0, 12);
    let mut without = World::new(PolicyDraft::default());
    let tracks = tracks().into_iter().take(2).collect();
    without.event(CellEvent::TracksChanged { tracks });
    for id in 101..=112 {
        without.join(id, Contributor, 10 * MBIT);
    }
    with.run(60);
    without.run(60);
    let edges = |world: &World| {
        let entries = world.entries.iter();
        entries.flat_map(|entry| entry.edges.clone()).collect::<Vec<_>>()
    };
    assert_eq!(edges(&with), edges(&without));
}

#[test]
fn the_others_move_only_when_the_bridge_has_data() {
    let mut world = mixed(PolicyDraft::default(), 3, 3);
    world.follows_assignments = false;
    world.run(30);
    let bridge = *bridges(&world, "v0").first().unwrap();
    assert_eq!(world.row_in(bridge, "v0").source, CDN);
    assert!(world.row_in(bridge, "v0").children.is_empty());
    assert_eq!(copies(&world, "v0"), 2, "the old root stays");
    world.flow(peer(bridge));
    world.run(1);
    assert_eq!(world.row(101).source, under(bridge));
    assert_eq!(world.row(101).state, NodeState::Moving, "the CDN feeds it, too");
    world.flow(peer(101));
    assert_eq!(world.row(101).state, NodeState::Active);
}

#[test]
fn another_bridge_takes_over_when_the_first_has_left() {
    for kills in [false, true] {
        let mut world = mixed(PolicyDraft::default(), 4, 4);
        world.run(30);
        for _ in 0..3 {
            let bridge = *bridges(&world, "v0").first().unwrap();
            match kills {
                true => world.kill(bridge),
                false => world.leave(bridge),
            }
            let mut seconds = 0;
            while copies(&world, "v0") != 1 || bridges(&world, "v0").contains(&bridge) {
                world.run(1);
                seconds += 1;
                let rows = world.engine.topology();
                assert!(rows.iter().all(|row| row.source.is_some()));
                assert!(copies(&world, "v0") <= 3);
                assert!(seconds < 60, "{kills}: the CDN feeds two trees");
            }
            world.run(10);
        }
        // The last one with parts leaves as well.
        let last = *bridges(&world, "v0").first().unwrap();
        world.leave(last);
        world.run(10);
        assert_eq!((copies(&world, "v0"), world.roots().len()), (1, 1));
    }
}

#[test]
fn a_new_owner_keeps_the_bridge() {
    let mut world = mixed(PolicyDraft::default(), 4, 4);
    world.run(30);
    let (edges, bridge) = (world.edges(), bridges(&world, "v0"));
    world.verify_rebuild("a bridge has joined");
    world.fail_over();
    let ids: Vec<_> = world.actors.keys().map(|id| id.0).collect();
    ids.into_iter().for_each(|id| world.attach(id));
    world.event(CellEvent::AbsenceCounts);
    world.run(120);
    assert_eq!(world.edges(), edges);
    let bridge = *bridge.first().unwrap();
    world.leave(bridge);
    world.run(10);
    assert_eq!(copies(&world, "v0"), 1);
    assert_eq!(bridges(&world, "v0").len(), 1);
}

#[test]
fn a_peer_that_cannot_serve_does_not_become_a_bridge() {
    let mut world = world(PolicyDraft::default());
    for id in 1..=4 {
        world.join_for(id, Consumer, 0, PARTS);
        world.join_for(100 + id, Contributor, 8 * MBIT, WHOLE);
    }
    world.run(60);
    assert_eq!(bridges(&world, "v0"), BTreeSet::new());
    assert_eq!(copies(&world, "v0"), 5);
    // It also needs some upload that the tree of parts leaves.
    let mut world = self::world(PolicyDraft::default());
    world.join_for(1, Contributor, 2_600_000, PARTS);
    world.join_for(2, Consumer, 0, PARTS);
    world.join(101, Contributor, 8 * MBIT);
    world.run(60);
    assert_eq!(world.row_in(2, "v0-parts").source, under(1));
    assert_eq!(bridges(&world, "v0"), BTreeSet::new());
}

#[test]
fn a_bridge_that_may_not_serve_any_more_is_replaced() {
    let mut world = mixed(PolicyDraft::default(), 4, 4);
    world.run(30);
    let bridge = *bridges(&world, "v0").first().unwrap();
    world.actors.get_mut(&peer(bridge)).unwrap().role = Consumer;
    world.attach(bridge);
    world.run(10);
    assert!(!bridges(&world, "v0").contains(&bridge));
    assert_eq!(copies(&world, "v0"), 1);
}

#[test]
fn the_bridge_has_a_nat_that_its_children_can_reach() {
    let mut world = world(PolicyDraft::default());
    // Peers 1 to 8 have port-restricted NATs, peer 9 an open one. Peers from 101 on have symmetric
    // NATs, which only open ones reach.
    world.profile = |id| PeerProfile {
        nat: match id {
            1..=8 => NatClass::PortRestricted,
            9 => NatClass::Open,
            _ => NatClass::Symmetric,
        },
        ..PeerProfile::default()
    };
    for id in 1..=8 {
        world.join_for(id, Contributor, 80 * MBIT, PARTS);
    }
    world.join_for(9, Contributor, 4 * MBIT, PARTS);
    world.join(101, Contributor, 8 * MBIT);
    world.run(10);
    assert_eq!(bridges(&world, "v0"), BTreeSet::from([9]));
    assert_eq!(world.row(101).source, under(9));
}

#[test]
fn consumers_get_as_many_bridges_as_they_need() {
    let mut world = world(PolicyDraft::default());
    for id in 1..=6 {
        // Each can serve two others.
        world.join_for(id, Contributor, 5 * MBIT, PARTS);
        world.join(100 + id, Consumer, 0);
    }
    world.run(8);
    assert_eq!(bridges(&world, "v0").len(), 1, "others may have room soon");
    world.run(180);
    assert_eq!(copies(&world, "v0"), 1);
    assert!(bridges(&world, "v0").len() <= 4);
}

#[test]
fn each_stripe_and_each_root_that_the_policy_wants_has_a_bridge() {
    let draft = PolicyDraft { stripes: Some(3), target_roots: Some(2), ..PolicyDraft::default() };
    let mut world = mixed(draft, 6, 6);
    world.run(30);
    let bridges = bridges(&world, "v0");
    assert_eq!(bridges.len(), 2);
    assert_eq!(copies(&world, "v0"), 2, "those of the parts");
    for bridge in bridges {
        let assigned = world.assignment(bridge).tracks.iter();
        let whole = assigned.filter(|assigned| assigned.track == track("v0"));
        assert_eq!(whole.filter(|assigned| assigned.source == CDN).count(), 3);
    }
    world.verify_rebuild("two bridges have joined");
}

#[test]
fn a_bridge_does_not_count_against_the_cdn_budget() {
    let draft = PolicyDraft { max_planned_roots: Some(1), ..PolicyDraft::default() };
    let mut world = mixed(draft, 4, 4);
    world.run(8);
    assert_eq!(copies(&world, "v0"), 1);
    assert_eq!(world.engine.exceeded_budgets(), []);
    world.run(60);
    assert_eq!(world.engine.audience(world.now).lowered, 0);
}

#[test]
fn a_bridge_is_removed_a_minute_after_its_last_child() {
    let mut world = mixed(PolicyDraft::default(), 4, 2);
    world.run(200);
    let before = bridges(&world, "v0");
    world.leave(101);
    world.leave(102);
    world.run(30);
    assert_eq!(bridges(&world, "v0"), before);
    world.join(103, Contributor, 8 * MBIT);
    assert_eq!(copies(&world, "v0"), 1, "the newcomer needs no root");
    world.leave(103);
    world.run(70);
    assert_eq!(bridges(&world, "v0"), BTreeSet::new());
    assert_eq!(world.engine.topology().len(), 8);
}

#[test]
fn a_bridge_stays_a_root_while_the_channel_has_no_parts() {
    let mut world = mixed(PolicyDraft::default(), 4, 4);
    world.run(30);
    let bridge = bridges(&world, "v0");
    let whole: Vec<_> = tracks().into_iter().take(2).collect();
    world.event(CellEvent::TracksChanged { tracks: whole });
    world.run(30);
    let roots = world.roots();
    assert_eq!(roots, bridge.iter().copied().map(PeerId).collect());
    let tracks = tracks();
    world.event(CellEvent::TracksChanged { tracks });
    world.run(30);
    assert_eq!((copies(&world, "v0"), bridges(&world, "v0")), (1, bridge));
}

#[test]
fn a_bridge_may_change_what_it_watches() {
    for tracks in [vec![], vec![track("v1"), track(TrackName::IN_PARTS)]] {
        let mut world = mixed(PolicyDraft::default(), 4, 4);
        world.run(30);
        let bridge = *bridges(&world, "v0").first().unwrap();
        let actor = world.actors.get_mut(&peer(bridge)).unwrap();
        actor.tracks.clone_from(&tracks);
        let peer = peer(bridge);
        world.event(CellEvent::WantTracks { peer, tracks });
        world.run(30);
        assert_eq!(copies(&world, "v0"), 1);
        assert!(!bridges(&world, "v0").contains(&bridge));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    /// Peers of both kinds join, leave, change what they want, lose links and report late. After
    /// each event every invariant holds and a new owner has the same trees. When the events end,
    /// the CDN feeds as few as it can.
    #[test]
    fn all_invariants_hold_with_bridges(
        events in prop::collection::vec((0_u8..10, 0_u64..40, 0_u32..12), 1..120),
    ) {
        let mut world = mixed(PolicyDraft::default(), 3, 3);
        for (kind, id, number) in events {
            let here = world.actors.keys().map(|id| id.0).collect::<Vec<_>>();
            let one = here.get(usize::try_from(id).unwrap() % here.len().max(1)).copied();
            let wants = [WHOLE, PARTS, PARTS][number as usize % 3];
            match (kind, one) {
                (0..=1, _) if !here.contains(&id) => {
                    world.join_for(id, Contributor, u64::from(number) * MBIT, wants);
                }
                (2, Some(one)) => world.leave(one),
                (3, Some(one)) => {
                    let tracks: Vec<_> = wants.iter().map(|name| track(name)).collect();
                    world.actors.get_mut(&peer(one)).unwrap().tracks.clone_from(&tracks);
                    world.event(CellEvent::WantTracks { peer: peer(one), tracks });
                }
                (4, Some(one)) => {
                    let other = here[number as usize % here.len()];
                    world.report_link(one, other, [LinkState::Dead, LinkState::Late][number as usize % 2]);
                }
                (5, _) if number < 3 => {
                    let tracks = tracks().into_iter().take([2, 3, 4][number as usize]).collect();
                    world.event(CellEvent::TracksChanged { tracks });
                }
                (6, _) => world.follows_assignments = number > 3,
                (7, Some(one)) => world.flow(peer(one)),
                _ => world.run(u64::from(number) * 3),
            }
            world.verify_rebuild("a random event");
        }
        // Two more of each kind have all the upload that the trees need.
        let tracks = tracks();
        world.event(CellEvent::TracksChanged { tracks });
        world.follows_assignments = true;
        for id in [201, 202] {
            world.join_for(id, Contributor, 200 * MBIT, PARTS);
            world.join_for(100 + id, Contributor, 200 * MBIT, WHOLE);
        }
        for id in world.actors.keys().copied().collect::<Vec<_>>() {
            world.flow(id);
        }
        world.run(240);
        prop_assert_eq!(copies(&world, "v0"), 1);
    }
}

#[test]
fn only_a_tree_of_whole_segments_is_rebuilt_to_go_from_three_levels_to_two() {
    for (tracks, depth) in [(PARTS, 3), (WHOLE, 2)] {
        let mut world = world(PolicyDraft { stripes: Some(1), ..PolicyDraft::default() });
        for id in 1..=7 {
            world.join_for(id, Contributor, if id < 7 { 5 * MBIT } else { 100 * MBIT }, tracks);
            (0..5).for_each(|_| world.run(1));
        }
        (0..120).for_each(|_| world.run(1));
        let rows = world.engine.topology();
        let video = rows.iter().filter(|row| row.track.to_string().starts_with("v0"));
        assert_eq!(video.map(|row| row.depth).max(), Some(depth), "{tracks:?}");
    }
}
