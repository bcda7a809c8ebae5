//! A case about objects that the signer has not read.

use std::ops::RangeInclusive;

use espalier_media::{Descriptor, ObjectHasher, Statement};
use serde_json::{Map, Value, json};

use super::script::{LENGTH, Script, descriptor, segment, sign};

/// The unread segments. They outlast the read ones in the ring.
const UNREAD: RangeInclusive<u64> = 3..=40;

pub(super) fn statements(all: &mut Map<String, Value>) {
    for sequence in UNREAD {
        let Statement::Object(read) = descriptor(segment(sequence), None) else { unreachable!() };
        let unread = Descriptor {
            length: 0,
            chunk_hashes: ObjectHasher::new().finish().chunk_hashes,
            is_unread: true,
            ..read
        };
        all.insert(format!("unread{sequence}"), sign(Statement::Object(unread)).into());
    }
}

pub(super) fn claimed_upload() -> Value {
    let name = "a root still claims the upload for one child while the signer reads nothing";
    let mut script = Script::new(name);
    script.step(json!({ "type": "welcome" }));
    let track = json!({ "track": "main", "stripe": 0, "stripes": 1, "source": "cdn",
        "make_before_break": true });
    // It has offered less than the stream needs.
    script.tracks(json!([track]), json!([]), 300_000);
    script.feed("opened").said("master").said("header").said("s1").said("s2").feed("caught_up");
    script.answer(1, segment(2), LENGTH);
    for sequence in UNREAD {
        script.idle_in_steps(2_000, 500).said(&format!("unread{sequence}"));
    }
    script.has_figures = true;
    let mut case = script.done();
    case["unlimited"] = true.into();
    case
}

#[test]
fn a_track_that_is_no_longer_shared_can_be_shared_again() {
    let suite = super::cases::all();
    let (_, figures) = super::replay::play(&suite, &claimed_upload());
    let stream_bps = LENGTH * 8 / 2;
    assert_eq!(figures["upload_bps"], stream_bps * 3 / 2);
}
