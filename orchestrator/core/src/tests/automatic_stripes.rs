//! The planner chooses the number of stripes.

use std::collections::{BTreeMap, BTreeSet};

use PeerRole::{Contributor, Relay};

use super::bridges::in_parts;
use super::world::*;
use crate::*;

const MBIT: u64 = 1_000_000;
/// With this uplink, a peer can send the stream once and a half: it has 1.6 Mbit/s, and a fifth of
/// overhead.
const NARROW: u64 = 3 * MBIT;
const WIDE: u64 = 10 * MBIT;
const PARTS: &[&str] = &[TrackName::IN_PARTS];

fn draft(stripes: Option<u32>) -> PolicyDraft {
    PolicyDraft { stripes, ..PolicyDraft::default() }
}

fn world(draft: PolicyDraft) -> World {
    let mut world = World::new(draft.clone());
    // The node sends a new owner the configured policy first.
    set_policy(&mut world, &draft);
    let whole = info(0, 1_600_000);
    let tracks = vec![in_parts(&whole), whole];
    world.event(CellEvent::TracksChanged { tracks });
    world
}

/// Makes peers that play parts and have these uplinks. One joins every so many seconds.
fn viewers(draft: PolicyDraft, uploads: &[u64], every: u64) -> World {
    let mut world = world(draft);
    for (id, upload) in (1..).zip(uploads) {
        world.join_for(id, Contributor, *upload, PARTS);
        (0..every).for_each(|_| world.run(1));
    }
    world
}

fn set_policy(world: &mut World, draft: &PolicyDraft) {
    let policy = with_known_uploads(draft);
    world.event(CellEvent::PolicyChanged { policy });
}

/// Returns the number of stripes that each peer is told. It is the same for all.
fn stripes(world: &World) -> u8 {
    let actors = world.actors.values();
    let assignments = actors.filter_map(|actor| actor.assignment.as_ref());
    let tracks = assignments.flat_map(|assignment| &assignment.tracks);
    let numbers: BTreeSet<u8> = tracks.map(|track| track.stripes).collect();
    assert_eq!(numbers.len(), 1, "{numbers:?}");
    numbers.into_iter().next().unwrap()
}

/// Returns how many copies of the stream the CDN sends, and the greatest depth.
fn extent(world: &World) -> (f64, u32) {
    let rows = world.engine.topology();
    let fed = rows.iter().filter(|row| row.source == Some(Source::Cdn));
    let copies = f64::from(u32::try_from(fed.count()).unwrap()) / f64::from(stripes(world));
    (copies, rows.iter().map(|row| row.depth).max().unwrap())
}

/// Returns how often the plan's policy changed.
fn changes(world: &World) -> usize {
    let changed = world.entries.iter().filter(|entry| entry.policy.is_some());
    changed.count()
}

#[test]
fn viewers_with_narrow_uplinks_get_two_stripes_and_shallow_trees() {
    for every in [0, 1, 3] {
        let mut world = viewers(draft(None), &[NARROW; 12], every);
        world.run(40);
        assert_eq!(stripes(&world), 2, "every {every} s");
        let (copies, depth) = extent(&world);
        assert!(copies <= 1.2, "every {every} s: {copies} copies");
        assert!(depth <= 4, "every {every} s: {depth} levels");
        // Later, nothing changes again.
        world.entries.clear();
        world.run(1200);
        assert_eq!(changes(&world), 0);
        assert!(world.entries.iter().all(|entry| entry.edges.is_empty()));
    }
}

#[test]
fn the_typical_one_of_the_needed_uplinks_decides() {
    let fast = 100 * MBIT;
    let mut mixed = [NARROW; 12];
    mixed[..5].fill(fast);
    let mut narrow = [NARROW; 12];
    narrow[0] = WIDE;
    let mut wide = [WIDE; 12];
    wide[..5].fill(MBIT);
    for (uploads, expected) in
        [([WIDE; 12], 1), (wide, 1), (mixed, 1), (narrow, 2), ([2 * MBIT; 12], 4), ([0; 12], 1)]
    {
        let mut world = viewers(draft(None), &uploads, 0);
        world.run(60);
        assert_eq!(stripes(&world), expected, "{uploads:?}");
    }
}

#[test]
fn relays_do_not_count() {
    let mut world = world(draft(None));
    (1..=9).for_each(|id| world.join_for(id, Relay, 1000 * MBIT, PARTS));
    (10..=16).for_each(|id| world.join_for(id, Contributor, NARROW, PARTS));
    world.run(60);
    assert_eq!(stripes(&world), 2);
}

#[test]
fn a_number_in_the_policy_is_binding() {
    for number in [1, 3] {
        let mut world = viewers(draft(Some(number)), &[NARROW; 12], 0);
        world.run(600);
        assert_eq!(u32::from(stripes(&world)), number);
        // Without it, the planner chooses at once.
        set_policy(&mut world, &draft(None));
        assert_eq!(stripes(&world), 2);
        set_policy(&mut world, &draft(Some(number)));
        assert_eq!(u32::from(stripes(&world)), number);
    }
}

#[test]
fn viewers_of_whole_segments_get_stripes_too() {
    for (upload, expected) in [(WIDE, 1), (NARROW, 2), (2 * MBIT, 4)] {
        let mut world = world(draft(None));
        (1..=12).for_each(|id| world.join(id, Contributor, upload));
        world.run(60);
        assert_eq!(stripes(&world), expected, "{upload}");
        let (copies, depth) = extent(&world);
        assert!(copies <= 2.2 && depth <= 5, "{copies} copies, {depth} levels");
    }
}

#[test]
fn a_dear_stream_is_divided_so_that_links_and_uplinks_carry_it() {
    // A copy of 6 Mbit/s costs 7.2. Links carry a quarter of it. Of an uplink of 5 Mbit/s, two
    // quarters use 3.6 Mbit/s, and five eighths 4.5.
    for (upload, expected) in [(10 * MBIT, 4), (5 * MBIT, 8)] {
        let mut world = World::new(draft(None));
        set_policy(&mut world, &draft(None));
        let tracks = vec![info(0, 6_000_000)];
        world.event(CellEvent::TracksChanged { tracks });
        (1..=6).for_each(|id| world.join(id, Contributor, upload));
        world.run(60);
        assert_eq!(stripes(&world), expected, "{upload}");
        // A lower rate needs fewer stripes.
        let tracks = vec![info(0, 1_000_000)];
        world.event(CellEvent::TracksChanged { tracks });
        world.run(60);
        assert_eq!(stripes(&world), 1, "{upload}");
    }
}

#[test]
fn parts_are_not_divided_for_links_that_nobody_has_reported_as_slow() {
    // Narrow uplinks still get stripes, against long chains.
    for (upload, expected) in [(30 * MBIT, 1), (5 * MBIT, 4)] {
        let mut world = world(draft(None));
        let whole = info(0, 6_000_000);
        world.event(CellEvent::TracksChanged { tracks: vec![in_parts(&whole), whole] });
        (1..=6).for_each(|id| world.join_for(id, Contributor, upload, PARTS));
        world.run(60);
        assert_eq!(stripes(&world), expected, "{upload}");
    }
}

#[test]
fn a_slow_stream_gets_four_stripes_at_most_for_narrow_uplinks() {
    let mut world = World::new(draft(None));
    set_policy(&mut world, &draft(None));
    // A quarter of the rates that get eight stripes above.
    world.event(CellEvent::TracksChanged { tracks: vec![info(0, 1_500_000)] });
    (1..=6).for_each(|id| world.join(id, Contributor, 1_250_000));
    world.run(60);
    assert_eq!(stripes(&world), 4);
}

#[test]
fn a_stream_with_a_few_chunks_in_a_segment_stays_whole() {
    let mut world = World::new(draft(None));
    set_policy(&mut world, &draft(None));
    world.event(CellEvent::TracksChanged { tracks: vec![info(0, 800_000)] });
    (1..=12).for_each(|id| world.join(id, Contributor, MBIT));
    world.run(60);
    assert_eq!(stripes(&world), 1);
}

#[test]
fn narrow_uplinks_of_a_rendition_with_few_viewers_count_too() {
    for (upload, expected) in [(4 * MBIT, 4), (1_500_000, 8)] {
        let mut world = World::new(draft(None));
        set_policy(&mut world, &draft(None));
        let tracks = vec![info(0, 6_000_000), info(1, 3_000_000)];
        let lower = tracks[1].name.to_string();
        world.event(CellEvent::TracksChanged { tracks });
        (1..=3).for_each(|id| world.join(id, Contributor, 20 * MBIT));
        (4..=5).for_each(|id| world.join_for(id, Contributor, upload, &[&lower]));
        world.run(60);
        assert_eq!(stripes(&world), expected, "{upload}");
    }
}

#[test]
fn slow_links_of_many_viewers_get_the_smallest_stripes_for_a_while() {
    let mut world = world(draft(None));
    (1..=8).for_each(|id| world.join(id, Contributor, WIDE));
    world.run(60);
    let edges = |world: &World| -> Vec<(u64, u64)> {
        let edge = |id| Some((id, world.row(id).source?.peer()?.0));
        (1..=8).filter_map(edge).collect()
    };
    // One parent that is late for all of its children says nothing about the links.
    let root = world.roots().first().unwrap().0;
    let below_root: Vec<_> = edges(&world).into_iter().filter(|edge| edge.1 == root).collect();
    assert!(below_root.len() > 1, "{below_root:?}");
    for (child, parent) in below_root {
        world.report_link(child, parent, LinkState::Late);
    }
    world.run(120);
    assert_eq!(stripes(&world), 1);
    for (child, parent) in edges(&world) {
        world.report_link(child, parent, LinkState::Late);
    }
    world.run(15);
    assert_eq!(stripes(&world), 4, "these segments have too few chunks for more");
    for (seconds, expected) in [(1_700, 4), (200, 1)] {
        world.run(seconds);
        world.attach(1);
        assert_eq!(stripes(&world), expected);
    }
}

#[test]
fn slow_links_get_eight_stripes_if_there_are_enough_chunks() {
    let mut world = viewers(draft(None), &[WIDE; 12], 0);
    world.run(60);
    for row in world.engine.topology() {
        if let Some(Source::Peer(parent)) = row.source {
            world.report_link(row.peer.0, parent.0, LinkState::Late);
        }
    }
    world.run(15);
    assert_eq!(stripes(&world), 8);
}

#[test]
fn a_late_link_loses_a_third_of_its_stripes_and_gets_one_back_every_five_minutes() {
    let mut world = world(draft(Some(8)));
    world.join(1, Contributor, WIDE);
    world.join(2, Contributor, 0);
    let on_link = |world: &mut World, seconds: u64| {
        (0..seconds).for_each(|_| world.run(1));
        let rows = world.engine.topology().into_iter();
        rows.filter(|row| row.source == Some(Source::Peer(peer(1)))).count()
    };
    assert_eq!(on_link(&mut world, 20), 8);
    for expected in [5, 3, 2, 1, 1] {
        // The child reports each of its stripes.
        (0..3).for_each(|_| world.report_link(2, 1, LinkState::Late));
        assert_eq!(on_link(&mut world, 10), expected);
    }
    assert_eq!([270, 30, 300].map(|seconds| on_link(&mut world, seconds)), [1, 2, 3]);
}

#[test]
fn uplinks_near_a_limit_do_not_change_the_number_again() {
    let mut world = viewers(draft(None), &[5_100_000; 12], 0);
    world.run(60);
    assert_eq!(stripes(&world), 1);
    world.entries.clear();
    // 2.6 copies need 4.99 Mbit/s.
    for round in 0..40 {
        let upload_bps = if round % 2 == 0 { 4_900_000 } else { 5_100_000 };
        for id in 1..=12 {
            world.actors.get_mut(&peer(id)).unwrap().upload_bps = upload_bps;
            world.attach(id);
        }
        world.run(30);
    }
    assert_eq!((stripes(&world), changes(&world)), (2, 1));
    // Much wider uplinks need no stripes.
    for id in 1..=12 {
        world.actors.get_mut(&peer(id)).unwrap().upload_bps = WIDE;
        world.attach(id);
    }
    world.run(30);
    assert_eq!(stripes(&world), 1);
}

#[test]
fn uplinks_that_turn_out_to_be_narrow_count_as_narrow() {
    let draft = PolicyDraft { learn_upload: Some(true), ..draft(None) };
    let mut world = viewers(draft, &[20 * MBIT; 12], 0);
    assert_eq!(stripes(&world), 1);
    let mut report = PeerReport::default();
    for _ in 0..30 {
        world.run(1);
        // Data has waited for the uplink all the time.
        report.backlogged_ms += 1000;
        report.backlogged_bytes += NARROW / 8 * 1000 / 1200;
        report.bytes_to_peers = report.backlogged_bytes;
        for id in 1..=12 {
            world.event(CellEvent::Report { peer: peer(id), report });
        }
    }
    assert_eq!(stripes(&world), 2);
}

/// Returns the sources of each peer, and those that it keeps until others deliver.
fn sources(world: &World) -> BTreeMap<PeerId, BTreeSet<Source>> {
    let records = world.state.peers();
    let sources = records.map(|(peer, record)| {
        let edges = record.edges.iter().map(|known| known.edge);
        let kept = edges.map(|edge| edge.moving_from.unwrap_or(edge.source));
        (peer, kept.collect())
    });
    sources.collect()
}

#[test]
fn another_number_takes_no_source_away() {
    let mut world = viewers(draft(Some(1)), &[NARROW; 40], 1);
    world.run(300);
    for number in [2, 4] {
        let before = sources(&world);
        world.follows_assignments = false;
        set_policy(&mut world, &draft(Some(number)));
        assert_eq!(sources(&world), before, "{number} stripes");
        world.follows_assignments = true;
        (1..=40).for_each(|id| world.flow(peer(id)));
        world.run(300);
        let (copies, depth) = extent(&world);
        // Nine levels are in time.
        assert!(copies <= 1.2 && depth <= 9, "{copies} copies, {depth} levels");
    }
}

#[test]
fn a_new_owner_keeps_the_number() {
    let mut world = viewers(draft(None), &[NARROW; 12], 1);
    world.run(60);
    assert_eq!(stripes(&world), 2);
    let edges = world.engine.topology().len();
    world.entries.clear();
    world.fail_over();
    set_policy(&mut world, &draft(None));
    (1..=12).for_each(|id| world.attach(id));
    world.event(CellEvent::AbsenceCounts);
    world.run(600);
    assert_eq!((stripes(&world), changes(&world)), (2, 0));
    assert_eq!(world.engine.topology().len(), edges);
}

#[test]
fn an_owner_of_an_earlier_release_plans_with_one_stripe() {
    let mut world = viewers(draft(None), &[NARROW; 12], 1);
    world.run(60);
    // To such an owner, a policy without a number means one stripe.
    for (stripes_there, stripes_later) in [(Some(1), 1), (None, 2)] {
        world.fail_over();
        set_policy(&mut world, &draft(stripes_there));
        (1..=12).for_each(|id| world.attach(id));
        world.event(CellEvent::AbsenceCounts);
        world.run(60);
        assert_eq!(stripes(&world), stripes_later);
    }
}

#[test]
fn a_large_audience_changes_the_number_too() {
    let mut world = world(draft(None));
    let join = |world: &mut World, ids: core::ops::RangeInclusive<u64>, upload| {
        for id in ids {
            let tracks = PARTS;
            world.join_for_quietly(id, Contributor, upload, tracks);
        }
    };
    join(&mut world, 1..=30, WIDE);
    join(&mut world, 31..=300, NARROW);
    world.run(2);
    assert_eq!(stripes(&world), 1, "not at once");
    (0..12).for_each(|_| world.run(1));
    assert_eq!(stripes(&world), 2);
}

#[test]
fn a_small_audience_has_one_stripe_while_its_cdn_ignores_ranges() {
    for (count, expected) in [(12, 1), (24, 2)] {
        let mut world = viewers(draft(None), &vec![NARROW; count], 0);
        world.run(40);
        let report = PeerReport { cdn_ignores_ranges: true, ..PeerReport::default() };
        world.event(CellEvent::Report { peer: peer(1), report });
        for (seconds, expected) in [(15, expected), (60, 2)] {
            world.run(seconds);
            world.attach(1);
            assert_eq!(stripes(&world), expected, "{count} viewers");
        }
    }
}

#[test]
fn measured_uplinks_do_not_take_a_change_back_within_a_minute() {
    let mut world =
        viewers(PolicyDraft { learn_upload: Some(true), ..draft(None) }, &[WIDE; 12], 0);
    for (upload_bps, seconds, expected) in [(NARROW, 15, 2), (WIDE, 30, 2), (WIDE, 30, 1)] {
        let report = PeerReport { upload_bps, ..PeerReport::default() };
        (1..=12).for_each(|id| world.event(CellEvent::Report { peer: peer(id), report }));
        (0..seconds).for_each(|_| world.run(1));
        assert_eq!(stripes(&world), expected, "at {:?}", world.now);
    }
}
