//! Learned uploads in a channel.

use PeerRole::{Contributor, Relay};

use super::world::*;
use crate::*;

const MBIT: u64 = 1_000_000;
/// The cost of one child of the test channel's track: 1.5 Mbit/s and the overhead.
const CHILD: u64 = 1_800_000;

fn world() -> World {
    World::new(PolicyDraft { learn_upload: Some(true), ..PolicyDraft::default() })
}

fn budget(world: &World, id: u64) -> u64 {
    world.row(id).upload_bps
}

/// Advances the time by two seconds in which the peer sends at this rate.
fn send(world: &mut World, id: u64, report: &mut PeerReport, bps: u64) {
    world.run(2);
    report.bytes_to_peers += bps * 2 / 8 * 1000 / 1200;
    world.event(CellEvent::Report { peer: peer(id), report: *report });
}

#[test]
fn a_newcomer_starts_with_one_child_and_gets_more_as_it_proves_its_upload() {
    let mut world = world();
    world.join(1, Contributor, 20 * MBIT);
    assert_eq!(budget(&world, 1), CHILD);
    world.run(5);
    for id in 2..=9 {
        world.join(id, Contributor, 0);
    }
    world.run(5);
    assert_eq!(world.row(1).children.len(), 1, "as many as it has shown to carry");
    let mut report = PeerReport::default();
    for _ in 0..10 {
        let bps = budget(&world, 1);
        send(&mut world, 1, &mut report, bps);
    }
    assert_eq!(budget(&world, 1), 11 * CHILD, "whole children, and not above the claim");
    world.run(60);
    assert_eq!(world.row(1).children.len(), 8);
}

#[test]
fn relays_are_believed() {
    let mut world = world();
    world.join(1, Relay, 20 * MBIT);
    world.join(2, Contributor, 0);
    world.run(5);
    assert_eq!(budget(&world, 1), 20 * MBIT);
}

#[test]
fn learned_uploads_survive_a_change_of_owner_and_a_lost_session() {
    let mut world = world();
    world.join(1, Contributor, 20 * MBIT);
    world.run(5);
    let mut report = PeerReport::default();
    for _ in 0..3 {
        let bps = budget(&world, 1);
        send(&mut world, 1, &mut report, bps);
    }
    let learned = budget(&world, 1);
    assert!(learned > CHILD && learned < 20 * MBIT, "{learned}");
    world.fail_over();
    assert_eq!(budget(&world, 1), learned);
    world.attach(1);
    assert_eq!(budget(&world, 1), learned);
    world.detach(1);
    world.attach(1);
    assert_eq!(budget(&world, 1), learned);
}

#[test]
fn a_slightly_higher_rate_takes_no_child_from_the_peers_of_a_new_owner() {
    for has_session in [false, true] {
        let mut world = world();
        world.join(1, Contributor, 5 * MBIT);
        world.run(5);
        let mut report = PeerReport::default();
        (0..3).for_each(|_| send(&mut world, 1, &mut report, CHILD));
        (2..=3).for_each(|id| world.join(id, Contributor, 0));
        world.run(60);
        assert_eq!(world.row(1).children.len(), 2);
        world.fail_over();
        if has_session {
            (1..=3).for_each(|id| world.attach(id));
        }
        let tracks = vec![info(0, 1_530_000)];
        world.event(CellEvent::TracksChanged { tracks });
        assert_eq!(budget(&world, 1), 2 * 1_836_000, "{has_session}");
        assert_eq!(world.row(1).children.len(), 2, "{has_session}");
    }
}

#[test]
fn two_late_children_lower_the_budget_and_one_does_not() {
    let mut world = world();
    world.join(1, Contributor, 20 * MBIT);
    world.run(5);
    let mut report = PeerReport::default();
    for _ in 0..10 {
        let bps = budget(&world, 1);
        send(&mut world, 1, &mut report, bps);
    }
    for id in 2..=4 {
        world.join(id, Contributor, 0);
        world.run(2);
    }
    assert_eq!(world.row(1).children.len(), 3);
    let before = budget(&world, 1);
    world.report_link(1, 3, LinkState::Late);
    world.report_link(2, 1, LinkState::Late);
    world.report_link(9, 1, LinkState::Late);
    assert_eq!(budget(&world, 1), before, "one child, a parent and a stranger");
    world.report_link(3, 1, LinkState::Late);
    assert_eq!(budget(&world, 1), 8 * CHILD, "a quarter less, in whole children");
}

#[test]
fn slow_links_do_not_lower_the_budget_of_a_peer_that_measures_its_uplink() {
    for (measured, children) in [(6 * MBIT, 3), (0, 2)] {
        let mut world = world();
        world.join(1, Contributor, 6 * MBIT);
        world.run(5);
        let mut report = PeerReport { upload_bps: measured, ..PeerReport::default() };
        (0..3).for_each(|_| send(&mut world, 1, &mut report, CHILD));
        (2..=7).for_each(|id| world.join(id, Contributor, 3 * MBIT));
        world.run(60);
        assert_eq!(budget(&world, 1), 3 * CHILD);
        let mut edges: Vec<_> = world
            .edges()
            .into_iter()
            .filter_map(|((child, _), source)| Some((source?.peer()?, child)))
            .collect();
        // The children of other peers report first.
        edges.sort_by_key(|(parent, _)| *parent == peer(1));
        for (parent, child) in edges {
            world.report_link(child.0, parent.0, LinkState::Late);
        }
        assert_eq!(budget(&world, 1), children * CHILD, "{measured}");
    }
}

#[test]
fn learning_can_be_turned_on_and_off_while_peers_are_present() {
    let mut world = World::new(PolicyDraft::default());
    world.join(1, Contributor, 20 * MBIT);
    for id in 2..=9 {
        world.join(id, Contributor, 0);
    }
    world.run(5);
    let learn = |world: &mut World, learn_upload| {
        let draft = PolicyDraft { learn_upload: Some(learn_upload), ..PolicyDraft::default() };
        let policy = with_known_uploads(&draft);
        world.event(CellEvent::PolicyChanged { policy });
    };
    learn(&mut world, true);
    assert_eq!(budget(&world, 1), 20 * MBIT, "believed until it is late");
    for child in [2, 3] {
        world.report_link(child, 1, LinkState::Late);
    }
    assert!(budget(&world, 1) < 16 * MBIT);
    learn(&mut world, false);
    assert_eq!(budget(&world, 1), 20 * MBIT);
}

#[test]
fn the_last_quarter_of_a_measured_uplink_is_used_last() {
    let mut world = world();
    world.join(1, Contributor, 4 * CHILD);
    let mut report = PeerReport { upload_bps: 4 * CHILD, ..PeerReport::default() };
    (0..3).for_each(|_| send(&mut world, 1, &mut report, 2 * CHILD));
    world.join(2, Contributor, CHILD);
    (3..=5).for_each(|id| world.join(id, Contributor, 0));
    assert_eq!([1, 2].map(|id| world.row(id).children.len()), [3, 1]);
    world.join(6, Contributor, 0);
    assert_eq!(world.row(6).source, under(1));
}

#[test]
fn the_offer_of_a_newcomer_is_not_believed_where_peers_measure_their_uplinks() {
    for (upload_bps, is_believed) in [(0, true), (20 * MBIT, false)] {
        let mut world = world();
        for id in 1..=8 {
            world.join(id, Contributor, 20 * MBIT);
            let mut report = PeerReport { upload_bps, ..PeerReport::default() };
            (0..4).for_each(|_| send(&mut world, id, &mut report, 12 * MBIT));
        }
        world.join(9, Contributor, 20 * MBIT);
        assert_eq!(budget(&world, 9) > 3 * MBIT, is_believed);
        send(&mut world, 9, &mut PeerReport::default(), 0);
        assert_eq!(
            budget(&world, 9) > 3 * MBIT,
            is_believed,
            "after a report without a measurement"
        );
    }
}

#[test]
fn a_peak_of_the_stream_costs_a_measured_uplink_little_and_not_for_long() {
    let mut world = world();
    world.join(1, Contributor, 8 * MBIT);
    let mut report = PeerReport { upload_bps: 8 * MBIT, ..PeerReport::default() };
    (0..3).for_each(|_| send(&mut world, 1, &mut report, 6 * MBIT));
    for id in 2..=4 {
        world.join(id, Contributor, 0);
        send(&mut world, 1, &mut report, 6 * MBIT);
    }
    world.report_link(2, 1, LinkState::Late);
    (report.backlogged_ms, report.backlogged_bytes) = (2_000, 100_000);
    send(&mut world, 1, &mut report, 6 * MBIT);
    assert_eq!(budget(&world, 1), 4 * CHILD, "one child is late");
    world.report_link(3, 1, LinkState::Late);
    assert_eq!(budget(&world, 1), 3 * CHILD, "two are");
    (0..6).for_each(|_| send(&mut world, 1, &mut report, 4 * MBIT));
    assert_eq!(budget(&world, 1), 4 * CHILD);
}

#[test]
fn a_slightly_overloaded_uplink_keeps_its_children_until_one_is_late() {
    for (upload_bps, is_late, expected) in
        [(6 * MBIT, false, 4), (6 * MBIT, true, 3), (5 * MBIT + MBIT / 2, false, 3)]
    {
        let mut world = world();
        world.join(1, Contributor, 8 * MBIT);
        let mut report = PeerReport { upload_bps: 8 * MBIT, ..PeerReport::default() };
        (0..3).for_each(|_| send(&mut world, 1, &mut report, 6 * MBIT));
        (2..=5).for_each(|id| world.join(id, Contributor, 0));
        if is_late {
            world.report_link(2, 1, LinkState::Late);
        }
        report.upload_bps = upload_bps;
        send(&mut world, 1, &mut report, 5 * MBIT);
        world.join(6, Contributor, 0);
        assert_eq!(world.row(1).children.len(), expected, "{upload_bps}, late: {is_late}");
        assert_eq!(world.row(6).source, Some(Source::Cdn), "it gets no further child");
    }
}
