//! Suppliers and admission control.

use PeerRole::{Consumer, Contributor};
use espalier_model::{CdnAccess, Mesh, Span};

use super::world::*;
use crate::*;

const MBIT: u64 = 1_000_000;
const VIEWERS: u64 = 12;

fn mesh(world: &World, id: u64) -> &Mesh {
    &world.sent.iter().rfind(|it| it.0 == peer(id)).expect("an assignment").1.mesh
}

fn with(world: &World, access: CdnAccess) -> Vec<u64> {
    (1..=VIEWERS).filter(|id| mesh(world, *id).cdn == access).collect()
}

fn audience(allowance_bps: Option<u64>) -> World {
    let mut world = World::empty(with_known_uploads(&PolicyDraft::default()));
    world.event(CellEvent::Allowance { bps: allowance_bps });
    world.event(CellEvent::TracksChanged { tracks: vec![info(0, 2 * MBIT)] });
    (1..=VIEWERS).for_each(|id| world.join(id, Contributor, 20 * MBIT));
    world
}

/// Lets all viewers report once a second. Viewer 7 has by far the most upload.
fn report(world: &mut World, seconds: u64, fill: impl Fn(u64, u64, &mut PeerReport)) {
    for second in 0..seconds {
        for id in 1..=VIEWERS {
            let upload_bps = if id == 7 { 40 * MBIT } else { 4 * MBIT };
            let mut report =
                PeerReport { pulls: true, upload_bps, buffer_ms: 5_000, ..PeerReport::default() };
            fill(id, second, &mut report);
            world.event(CellEvent::Report { peer: peer(id), report });
        }
        world.run(1);
    }
}

#[test]
fn suppliers_share_know_their_takers_and_are_replaced() {
    let mut world = audience(None);
    report(&mut world, 3, |id, _, it| it.pulls = id != 1);
    world.join(13, Consumer, 0);
    let gone = mesh(&world, 13).suppliers[0];
    world.leave(gone.0);
    let report = PeerReport { pulls: true, upload_bps: 40 * MBIT, ..PeerReport::default() };
    world.event(CellEvent::Report { peer: peer(13), report });
    self::report(&mut world, 1, |id, _, it| it.pulls = id != 1);
    let Mesh { suppliers, takers, serves_all, .. } = mesh(&world, 13);
    assert!(suppliers.len() == 2 && !suppliers.contains(&gone), "{suppliers:?}");
    assert!(suppliers.iter().all(|it| mesh(&world, it.0).takers.contains(&peer(13))));
    assert!(takers.is_empty() && !serves_all, "a consumer uploads nothing");
    let Mesh { suppliers, takers, .. } = mesh(&world, 1);
    assert!(suppliers.is_empty() && takers.is_empty(), "a peer that does not pull is left out");
}

#[test]
fn suppliers_keep_to_the_privacy_policy() {
    let mut world =
        World::new(PolicyDraft { privacy: Some(Privacy::SameSite), ..PolicyDraft::default() });
    world.profile = |id| PeerProfile {
        locality: Locality { site: 1 + u32::from(id % 2 == 1), ..Locality::default() },
        ..PeerProfile::default()
    };
    (1..=VIEWERS).for_each(|id| world.join(id, Contributor, 20 * MBIT));
    report(&mut world, 3, |_, _, _| {});
    for id in 1..=VIEWERS {
        let all = [&mesh(&world, id).suppliers[..], &mesh(&world, id).takers].concat();
        assert!(!all.is_empty() && all.iter().all(|it| it.0 % 2 == id % 2), "{id}: {all:?}");
    }
}

#[test]
fn a_full_origin_is_left_to_the_strongest_uplink_until_it_has_room() {
    let mut world = audience(Some(8 * MBIT));
    report(&mut world, 5, |_, second, it| it.bytes_from_cdn = second * MBIT / 8);
    assert_eq!((with(&world, CdnAccess::Seed), with(&world, CdnAccess::Open)), (vec![7], vec![]));
    world.join(13, Contributor, 20 * MBIT);
    assert_eq!((mesh(&world, 13).cdn, mesh(&world, 13).suppliers.len()), (CdnAccess::Closed, 5));
    report(&mut world, 10, |_, _, _| {});
    assert_eq!(with(&world, CdnAccess::Open).len() as u64, VIEWERS);
}

#[test]
fn the_origin_is_told_the_load_and_the_speed_of_downloads() {
    let mut world = audience(None);
    report(&mut world, 10, |_, second, it| {
        (it.bytes_from_cdn, it.cdn_bps) = (second * MBIT / 8, (20 - second) * MBIT);
    });
    let load = world.engine.tree_load();
    assert_eq!((load.peers, load.downloads.len()), (12, 12));
    assert!((10 * MBIT..20 * MBIT).contains(&load.load_bps), "{}", load.load_bps);
    let origin::Download { bps, best_bps, stream_bps, .. } = load.downloads[0];
    assert_eq!([bps, best_bps, stream_bps], [11, 20, 2].map(|mbit| mbit * MBIT));
}

#[test]
fn a_low_buffer_gets_the_room_that_a_full_origin_has_left() {
    for (capacity, open) in [(8 * MBIT, vec![]), (19 * MBIT, vec![3])] {
        let mut world = audience(Some(capacity));
        report(&mut world, 10, |id, second, it| {
            it.bytes_from_cdn = second * MBIT / 8;
            it.buffer_ms = if id == 3 { 1_000 } else { 5_000 };
        });
        assert_eq!(with(&world, CdnAccess::Open), open);
    }
}

#[test]
fn an_office_is_closed_only_if_its_connection_is_too_small() {
    for (capacity, is_full) in [(6 * MBIT, true), (100 * MBIT, false)] {
        let policy = with_known_uploads(&PolicyDraft::default());
        let mut world = World::empty(Policy { office_capacity_bps: Some(capacity), ..policy });
        world.profile = |_| PeerProfile {
            locality: Locality { lan: 1, ..Locality::default() },
            ..PeerProfile::default()
        };
        world.event(CellEvent::TracksChanged { tracks: vec![info(0, 2 * MBIT)] });
        (1..=VIEWERS).for_each(|id| world.join(id, Contributor, 20 * MBIT));
        report(&mut world, 3, |_, _, _| {});
        assert_eq!(with(&world, CdnAccess::Closed).len() >= 10, is_full);
        assert_ne!(with(&world, CdnAccess::Open), []);
    }
}

/// Returns an office whose viewers have all arrived before any of them has measured its connection.
fn new_office(allowance_bps: Option<u64>) -> World {
    let mut world = World::empty(with_known_uploads(&PolicyDraft::default()));
    world.profile = |_| PeerProfile {
        locality: Locality { lan: 1, ..Locality::default() },
        ..PeerProfile::default()
    };
    world.event(CellEvent::Allowance { bps: allowance_bps });
    world.event(CellEvent::TracksChanged { tracks: vec![info(0, 2 * MBIT)] });
    world.join(1, Contributor, 20 * MBIT);
    let report = PeerReport { pulls: true, ..PeerReport::default() };
    world.event(CellEvent::Report { peer: peer(1), report });
    (2..=VIEWERS).for_each(|id| world.join(id, Contributor, 20 * MBIT));
    world
}

#[test]
fn newcomers_in_an_office_may_use_the_cdn_as_soon_as_the_connection_proves_fast_enough() {
    for (measured, is_closed) in [(0, true), (6 * MBIT, true), (100 * MBIT, false)] {
        let mut world = new_office(None);
        assert_eq!(mesh(&world, VIEWERS).cdn, CdnAccess::Closed);
        report(&mut world, 1, |id, _, it| it.cdn_bps = if id == 1 { measured } else { 0 });
        assert_eq!(mesh(&world, VIEWERS).cdn == CdnAccess::Closed, is_closed, "{measured}");
    }
}

#[test]
fn newcomers_in_a_fast_office_still_start_without_an_origin_that_was_full() {
    let mut world = new_office(Some(6 * MBIT));
    report(&mut world, 1, |_, _, it| it.cdn_bps = 100 * MBIT);
    assert_eq!(mesh(&world, VIEWERS).cdn, CdnAccess::Closed);
    report(&mut world, 5, |_, _, it| it.cdn_bps = 100 * MBIT);
    assert_eq!(mesh(&world, VIEWERS).cdn, CdnAccess::Open);
}

#[test]
fn a_viewer_behind_live_is_supplied_by_those_who_have_its_position() {
    let mut world = audience(None);
    // Each has 25 segments. Viewer 12 is live, and viewer 1 has a disk at first.
    for (position, keeps, expected) in
        [(150, true, &[1, 6, 7][..]), (210, false, &[11, 12]), (40, false, &[])]
    {
        report(&mut world, 2, |id, _, it| {
            let position = if id == 5 { position } else { 101 + id * 10 };
            it.span = Some(Span { track: TrackIndex(0), first: position - 25, position });
            (it.is_shifted, it.keeps) = (id != 12, keeps && id == 1);
            it.upload_bps *= u64::from(id != 5);
        });
        let mut suppliers: Vec<_> = mesh(&world, 5).suppliers.iter().map(|it| it.0).collect();
        suppliers.sort_unstable();
        assert_eq!(suppliers, expected);
    }
}

#[test]
fn viewers_with_a_late_parent_go_to_a_supplier_with_a_free_slot() {
    let mut world = audience(None);
    report(&mut world, 30, |_, _, _| {});
    for id in 13..=20 {
        world.join(id, Consumer, 0);
        report(&mut world, 1, |_, _, _| {});
        let parent = world.row(id).source.and_then(Source::peer).expect("a parent");
        let suppliers = mesh(&world, id).suppliers.clone();
        world.report_link(id, parent.0, LinkState::Late);
        let new = world.row(id).source.and_then(Source::peer).expect("another parent");
        assert!(new != parent && suppliers.contains(&new), "{id}: {new}, {suppliers:?}");
    }
}

/// Returns whether a newcomer is told that the stream is unmarked, after viewers have reported so many equal
/// segments. `None` is a mark.
fn is_unmarked_after(segments: &[Option<u32>], are_guests: bool) -> bool {
    let mut world = audience(None);
    if are_guests {
        world.is_guest = |id| id >= 100;
    }
    let report = PeerReport { pulls: true, ..PeerReport::default() };
    for (id, equal) in (100..).zip(segments) {
        world.join(id, Contributor, 20 * MBIT);
        let equal_segments = equal.unwrap_or(0);
        let report = PeerReport { equal_segments, marked_per_viewer: equal.is_none(), ..report };
        // A repeated report counts once.
        (0..3).for_each(|_| world.event(CellEvent::Report { peer: peer(id), report }));
    }
    world.event(CellEvent::Report { peer: peer(1), report });
    world.run(1);
    mesh(&world, 1).is_unmarked
}

#[test]
fn several_viewers_with_tokens_prove_for_all_that_a_stream_is_unmarked() {
    for (segments, are_guests, expected) in [
        (&[Some(4), Some(4)][..], false, true),
        (&[Some(2), Some(2), Some(2), Some(2)], false, true),
        (&[Some(3), Some(4)], false, false),
        (&[Some(1_000)], false, false),
        (&[Some(6); 20], true, false),
        (&[Some(6), Some(6), Some(6), Some(6), None], false, false),
        (&[None, Some(6), Some(6), Some(6)], false, false),
        (&[None, Some(6), Some(6), Some(6), Some(6)], false, true),
    ] {
        assert_eq!(is_unmarked_after(segments, are_guests), expected, "{segments:?}, {are_guests}");
    }
}

#[test]
fn a_policy_can_declare_that_a_stream_is_unmarked() {
    let mut world = World::new(PolicyDraft { unmarked: Some(true), ..PolicyDraft::default() });
    world.join(1, Contributor, 20 * MBIT);
    assert!(mesh(&world, 1).is_unmarked, "a newcomer learns it before its first report");
}

#[test]
fn the_lucky_viewers_of_a_large_marked_audience_prove_nothing() {
    let luck = [None, Some(1), None, Some(2), None, Some(1), None, Some(6)];
    let segments: Vec<_> = luck.into_iter().cycle().take(80).collect();
    assert!(!is_unmarked_after(&segments, false));
}
