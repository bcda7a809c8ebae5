//! Conformance cases for parents that are late or silent, and what they must show.

use serde_json::{Value, json};

use super::replay::key_text;
use super::schedule::{pong, pong_among, times};
use super::script::{CHILD, LENGTH, PARENT, SECOND, Script, id, segment};

pub(super) fn all() -> Vec<Value> {
    vec![silence(true), silence(false), overdue(), announced()]
}

fn silence(hears_another: bool) -> Value {
    let name = match hears_another {
        true => "a peer without children waits for its silent parent while a supplier is alive",
        false => "a peer that hears nobody asks the CDN at once",
    };
    let mut script = Script::under_parent(name, &[]);
    if hears_another {
        script.mesh(json!({ "suppliers": [id(CHILD)] })).plain_link(CHILD);
    }
    script.statement(PARENT, "s3").idle_with(CHILD, 3_500);
    script.done()
}

fn announced() -> Value {
    let mut script = Script::root("an announcement does not end the wait for a new parent", &[]);
    script.assign(json!(id(PARENT)), &[]).link(PARENT).idle_with(PARENT, 1_000);
    let object = key_text(&segment(3));
    script.step(
        json!({ "type": "feed", "feed": "announce", "object": object, "uri": "http://cdn/3.ts" }),
    );
    script.said("s3").idle_with(PARENT, 500).whole(PARENT, 3).done()
}

fn overdue() -> Value {
    let name = "nothing is sent from an overdue pong until the next one";
    let mut script = Script::root(name, &[CHILD, SECOND]);
    for sequence in 3..=14 {
        script.said(&format!("s{sequence}")).answer(sequence - 1, segment(sequence), LENGTH);
    }
    for child in [CHILD, SECOND] {
        pong(script.link(child).idle(50), child, 0);
    }
    script.subscribed(CHILD, Some((2, 0)), 0, 1);
    // The first late answer shows that the uplink can have a queue.
    for wait_ms in [100, 400] {
        for _ in 0..wait_ms / 50 {
            script.wait(50).received(&[CHILD]);
        }
        for child in [CHILD, SECOND] {
            // The uplink counts its pings. Those that check a link have random numbers.
            pong_among(&mut script, child, 0, |nonce| ["0000", "ffff"].contains(&&nonce[8..12]));
        }
    }
    script.done()
}

#[test]
fn an_announcement_does_not_end_the_wait_for_a_parent() {
    assert_eq!(times(&announced(), " fetch "), [10], "only the first segment is read");
}

#[test]
fn an_overdue_pong_stops_data_but_not_pings() {
    let case = overdue();
    let mut sent = times(&case, &format!("{} data", id(CHILD)));
    sent.dedup();
    assert_eq!(sent, [150, 200, 250, 300, 350, 650]);
    let pings = [" 1074696d650000", " 1074696d65ffff"].map(|nonce| times(&case, nonce));
    let mut pings = pings.concat();
    pings.sort_unstable();
    assert!(pings.ends_with(&[300, 400, 500, 600]), "{pings:?}");
}

#[test]
fn a_silent_parent_has_until_the_deadline_unless_the_own_line_may_be_out() {
    assert_eq!([true, false].map(|it| times(&silence(it), " fetch ")), [[3_920], [2_220]]);
}
