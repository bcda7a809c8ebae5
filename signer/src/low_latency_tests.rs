//! Tests how the watcher follows the parts of segments while the origin makes mistakes.
//!
//! The time is simulated. The origin lists a part every half second, and its answers take no time.

mod inits;
mod world;

use std::time::Duration;

use espalier_media::{Descriptor, ObjectKey};
use proptest::prelude::*;

use self::world::{Mistake, PART, PARTS, SECOND, TRACK, World, part};
use crate::board::Board;

/// Viewers read from the CDN if there is no new statement for this long.
const BYPASS_AFTER: Duration = Duration::from_secs(2);

#[test]
fn the_parts_go_on_after_a_mistake_of_the_origin() {
    let statuses = [400, 404, 500, 502].map(Mistake::Status);
    for mistake in statuses.into_iter().chain([Mistake::Early, Mistake::Outdated]) {
        let mut world = World::new();
        world.pass(SECOND * 5);
        for _ in 0..5 {
            // Each mistake is followed by requests that the origin holds.
            world.mistake = (mistake, 1);
            world.pass(SECOND * 5);
            assert_eq!(world.mistake.1, 0);
        }
        assert!(!world.has_given_up(), "{mistake:?}");
        let gap = world.longest_gap();
        assert!(gap <= PART * 2, "{mistake:?}: {gap:?}");
        let last = world.blocking.last().expect("a request");
        assert!(world.now - *last <= PART, "{mistake:?}: {last:?}");
    }
}

#[test]
fn the_parts_go_on_after_a_restart_of_the_origin() {
    for seconds in [5, 400] {
        let mut world = World::new();
        world.pass(SECOND * seconds);
        world.restart();
        let restarted = world.now;
        world.pass(SECOND * 10);
        let new = |(_, it): &(Duration, &Descriptor)| it.key.epoch == 1 && it.key.is_played();
        let mut parts = world.signed().filter(new);
        let (first, _) = parts.next().expect("a part");
        let delay = first - restarted;
        assert!(delay < SECOND * 3, "after {seconds} s: {delay:?}");
        let (last, _) = parts.last().expect("more parts");
        assert!(world.now - last <= PART, "after {seconds} s: {last:?}");
        assert!(!world.has_given_up());
    }
}

#[test]
fn an_origin_that_never_holds_requests_is_asked_three_times_in_five_minutes() {
    for mistake in [Mistake::Status(400), Mistake::Early] {
        let mut world = World::new();
        world.pass(SECOND * 5);
        world.mistake = (mistake, usize::MAX);
        let before = world.blocking.len();
        world.pass(SECOND * 290);
        assert!(world.has_given_up(), "{mistake:?}");
        assert!(world.problem.contains("does not hold requests"), "{mistake:?}");
        // The first one was sent before.
        assert_eq!(world.blocking.len(), before + 2, "{mistake:?}");
        let told = world.signed().count();
        world.pass(SECOND * 20);
        // If the requested segment is there already, the answer does not count.
        let more = world.blocking.len() - before;
        assert!((5..=6).contains(&more), "{mistake:?}: {more}");
        assert_eq!(world.signed().count(), told, "no part for a moment");
        world.mistake = (mistake, 0);
        world.pass(SECOND * 310);
        assert!(!world.has_given_up(), "{mistake:?}");
        assert!(world.now - world.signed().last().expect("a part").0 <= PART);
    }
}

#[test]
fn an_origin_that_fails_is_not_one_that_refuses() {
    let mut world = World::new();
    world.pass(SECOND * 5);
    world.mistake = (Mistake::Status(502), usize::MAX);
    world.pass(SECOND * 60);
    assert!(!world.has_given_up());
    let gap = world.longest_gap();
    assert!(gap < BYPASS_AFTER, "{gap:?}");
}

#[test]
fn later_parts_are_signed_although_one_is_never_delivered() {
    for answers in [true, false] {
        for lost in 0..4 {
            let mut world = World::new();
            world.pass(SECOND * 5);
            let segment = world.listed / PARTS + 2;
            let file = format!("{segment}.{lost}.m4s");
            let files = if answers { &mut world.absent } else { &mut world.silent };
            files.insert(file);
            world.pass(SECOND * 15);
            let gap = world.longest_gap();
            assert!(gap < BYPASS_AFTER, "{lost}, answers: {answers}: {gap:?}");
            for number in 0..4 {
                let is_signed = world.was_signed(part(segment, number));
                assert_eq!(is_signed, number != lost, "{number}");
            }
            let is_closed =
                |segment| world.was_signed(ObjectKey::segment(TRACK.parts(), 0, segment));
            let closed = [segment - 1, segment, segment + 1].map(is_closed);
            assert_eq!(closed, [true, false, true], "{lost}, answers: {answers}");
            assert_eq!(world.problem, "", "it is over");
        }
    }
}

#[test]
fn a_part_that_cannot_be_read_is_reported() {
    let mut world = World::new();
    world.pass(SECOND * 5);
    let segment = world.listed / PARTS + 1;
    world.absent.insert(format!("{segment}.1.m4s"));
    world.pass_until(segment, 3);
    world.pass(PART);
    let expected = format!("a part of segment {segment}: HTTP 404");
    assert_eq!(world.problem, expected);
}

#[test]
fn the_next_segment_is_signed_although_one_does_not_exist() {
    let mut world = World::new();
    world.pass(SECOND * 5);
    let segment = world.listed / PARTS + 1;
    world.absent.insert(format!("{segment}.m4s"));
    world.pass_until(segment + 1, 3);
    let newest = world.objects().rev().find(|(_, it)| it.key.track == TRACK);
    assert_eq!(newest.map(|(_, it)| it.key.sequence), Some(segment - 1));
    // The next segment is listed together with its last part. The failure has slowed the signer down.
    world.pass(PART + SECOND * 2);
    let next = ObjectKey::segment(TRACK, 0, segment + 1);
    let signed = world.objects().filter(|(_, it)| it.key == next);
    assert_eq!(signed.count(), 1);
}

#[test]
fn two_different_segments_end_the_parts_for_a_while() {
    let mut world = World::new();
    world.pass(SECOND * 5);
    assert_eq!(world.comparisons, 1);
    world.different = 1;
    world.pass(SECOND * 140);
    assert_eq!((world.different, world.comparisons), (0, 3), "it was compared again");
    assert!(!world.has_given_up());
    world.different = 3;
    world.pass(SECOND * 140);
    assert_eq!((world.different, world.comparisons), (1, 5));
    assert!(world.has_given_up());
    // The next comparison is due after five minutes, and the one after that five minutes later.
    world.pass(SECOND * 600);
    assert_eq!((world.different, world.comparisons), (0, 7));
    assert!(!world.has_given_up());
    assert!(world.now - world.signed().last().expect("a part").0 <= PART);
}

#[test]
fn encryption_is_named_as_the_reason_for_whole_segments() {
    for (keys, reason) in [
        ("", "differ from their parts"),
        ("#EXT-X-KEY:METHOD=SAMPLE-AES,URI=\"key\"\n", "differ from their parts"),
        ("#EXT-X-KEY:METHOD=AES-128,URI=\"key\"\n", "encrypted one by one"),
    ] {
        let mut world = World::new();
        (world.keys, world.different) = (keys, usize::MAX);
        world.pass(SECOND * 20);
        assert!(world.problem.contains(reason), "{keys}: {}", world.problem);
    }
}

#[test]
fn a_signer_that_ends_the_parts_does_not_end_those_of_another_one() {
    let (mut fails, mut works) = (World::new(), World::new());
    for world in [&mut fails, &mut works] {
        world.pass(SECOND * 5);
    }
    fails.mistake = (Mistake::Status(400), usize::MAX);
    for world in [&mut fails, &mut works] {
        world.pass(SECOND * 30);
    }
    assert!(fails.has_given_up() && !works.has_given_up());
    let board = Board::default();
    let (one, other, status) = (board.source(), board.source(), board.status());
    let mut told: Vec<_> = fails.told.into_iter().map(|it| (it, &one)).collect();
    told.extend(works.told.into_iter().map(|it| (it, &other)));
    told.sort_by_key(|((at, _), _)| *at);
    let mut ended = None;
    for ((at, statement), source) in told {
        source.statement(statement);
        let has_parts = status.borrow().tracks.len() == 2;
        match ended {
            None if at > SECOND && !has_parts => ended = Some(at),
            Some(since) if !has_parts => assert!(at - since < SECOND * 8, "{since:?}"),
            Some(_) | None => {}
        }
    }
    assert!(ended.is_some(), "the track of parts was ended");
    assert_eq!(status.borrow().tracks.len(), 2, "it goes on");
}

/// What goes wrong for a few seconds.
fn trouble() -> impl Strategy<Value = (u8, usize, u64)> {
    (0u8..8, 1usize..5, 1u64..20)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Parts are signed in the order of their keys. Once the origin works correctly again, they are
    /// all signed, each together with its init section.
    #[test]
    fn parts_recover(troubles in proptest::collection::vec(trouble(), 1..20)) {
        let mut world = World::new();
        for (kind, count, seconds) in troubles {
            let (segment, place) = (world.listed / PARTS + 1, count % 4);
            match kind {
                0 => world.mistake = (Mistake::Status(400), count),
                1 => world.mistake = (Mistake::Status(503), count),
                2 => world.mistake = (Mistake::Early, count),
                3 => world.mistake = (Mistake::Outdated, count),
                4 => {
                    world.absent.insert(format!("{segment}.{place}.m4s"));
                }
                5 => {
                    world.silent.insert(format!("{segment}.{place}.m4s"));
                }
                6 => world.different = count,
                _ => {
                    world.inits.insert(segment);
                    let init = world.init(segment);
                    world.absent.insert(init);
                }
            }
            world.pass(SECOND * u32::try_from(seconds).expect("short"));
        }
        world.mistake.1 = 0;
        world.different = 0;
        world.absent.clear();
        world.silent.clear();
        world.pass(SECOND * 330);
        let keys: Vec<ObjectKey> = world.signed().map(|(_, it)| it.key).collect();
        prop_assert!(keys.is_sorted(), "{keys:?}");
        prop_assert!(!world.has_given_up());
        let (at, newest) = world.signed().filter(|(_, it)| it.key.is_played()).last().expect("a part");
        prop_assert!(world.now - at <= PART, "{at:?}");
        prop_assert_eq!(newest.key, world.newest_listed().1.expect("a part"));
        prop_assert_eq!(world.with_wrong_inits(), []);
    }
}
