//! Tests which init sections the parts get.

use espalier_media::ObjectKey;

use super::world::{PARTS, SECOND, TRACK, World, part};

/// Returns whether the newest part is signed, and the newest segment soon after. The signer waits
/// with the segments of an origin that was late.
fn is_up_to_date(world: &mut World) -> bool {
    let (whole, part) = world.newest_listed();
    let has_part = world.newest().1 == part;
    world.pass(SECOND * 2);
    has_part && world.newest().0 >= whole
}

#[test]
fn the_stream_goes_on_at_once_when_a_missing_init_section_appears() {
    for seconds in [0, 1, 2, 3, 5, 7, 8, 12, 20, 45, 200] {
        let mut world = World::new();
        world.pass(SECOND * 5);
        let segment = world.listed / PARTS + 2;
        world.inits.insert(segment);
        world.absent.insert("init1.mp4".to_owned());
        world.pass_until(segment, 0);
        world.pass(SECOND * seconds);
        let (whole, part) = world.newest();
        let newest = [whole, part].map(|key| key.expect("signed").sequence);
        assert_eq!(newest, [segment - 1; 2], "after {seconds} s");
        let problem = format!("the init section of segment {segment}: HTTP 404");
        let is_reported = world.problem.contains(&problem);
        assert!(is_reported || seconds < 2, "{}", world.problem);
        world.absent.clear();
        world.pass(SECOND);
        assert!(is_up_to_date(&mut world), "after {seconds} s");
        world.pass(SECOND * 5);
        assert_eq!(world.problem, "");
        assert_eq!(world.with_wrong_inits(), [], "after {seconds} s");
        let keys: Vec<ObjectKey> = world.signed().map(|(_, it)| it.key).collect();
        assert!(keys.is_sorted(), "after {seconds} s: {keys:?}");
    }
}

#[test]
fn a_missing_init_section_does_not_hold_back_the_next_one() {
    for answers in [true, false] {
        let mut world = World::new();
        world.pass(SECOND * 5);
        let segment = world.listed / PARTS + 2;
        world.inits.extend([segment, segment + 4]);
        let files = match answers {
            true => &mut world.absent,
            false => &mut world.silent,
        };
        files.insert("init1.mp4".to_owned());
        world.pass_until(segment + 5, 1);
        assert!(is_up_to_date(&mut world), "{answers}");
        assert_eq!(world.with_wrong_inits(), [], "{answers}");
        let is_closed = |segment| world.was_signed(ObjectKey::segment(TRACK.parts(), 0, segment));
        let closed = [segment - 1, segment, segment + 3, segment + 4].map(is_closed);
        assert_eq!(closed, [true, false, false, true], "{answers}");
    }
}

#[test]
fn an_init_section_may_change_in_its_file_when_the_packager_restarts() {
    for is_missing in [false, true] {
        let mut world = World::new();
        world.pass(SECOND * 5);
        world.restarted = world.listed / PARTS + 2;
        world.pass_until(world.restarted, 0);
        if is_missing {
            world.absent.insert("init0.mp4".to_owned());
            world.pass(SECOND * 10);
            world.absent.clear();
        }
        world.pass(SECOND * 30);
        assert_eq!(world.with_wrong_inits(), [], "{is_missing}");
        assert!(is_up_to_date(&mut world), "{is_missing}");
    }
}

#[test]
fn the_parts_of_a_segment_have_the_same_init_section() {
    for (is_first, is_other, restarts) in
        [(false, true, false), (false, false, true), (false, true, true), (true, false, true)]
    {
        let mut world = World::new();
        world.pass(SECOND * 5);
        let segment = world.listed / PARTS + 2;
        world.inits.extend(is_first.then_some(segment));
        world.pass_until(segment, 2);
        // The origin lists the segment with other properties although two parts are known.
        world.inits.extend(is_other.then_some(segment));
        world.restarted = if restarts { segment } else { u64::MAX };
        world.pass(SECOND * 10);
        let case = format!("{is_first}, {is_other}, {restarts}");
        let signed: Vec<bool> =
            (0..4).map(|number| world.was_signed(part(segment, number))).collect();
        assert_eq!(signed, [true, true, false, false], "{case}");
        assert!(!world.was_signed(ObjectKey::segment(TRACK.parts(), 0, segment)));
        let before = [part(segment, 0), part(segment, 1)];
        assert_eq!(world.with_wrong_inits(), before, "{case}");
        assert_eq!(world.newest(), world.newest_listed(), "{case}");
        let keys: Vec<ObjectKey> = world.signed().map(|(_, it)| it.key).collect();
        assert!(keys.is_sorted(), "{case}: {keys:?}");
    }
}
