//! Conformance cases for a peer that has fallen far behind, as when the origin's line is full.

use espalier_peer_core::frame::Frame;
use serde_json::{Value, json};

use super::schedule::{newcomer_at, times, trickle, wants};
use super::script::{CHILD, LENGTH, PARENT, Script, id, segment};

pub(super) fn all() -> Vec<Value> {
    vec![slow_feed(), waiting_parent(), refused(false), refused(true), filled_gap(), read_again()]
}

fn slow_feed() -> Value {
    let name = "the feed stays open until it has sent the newest statement";
    let mut script = Script::under_parent(name, Value::Null, &[]);
    script.idle_with(PARENT, 3_500).feed("opened").said("s3");
    script.idle_with(PARENT, 500).said("s4").feed("caught_up").done()
}

fn waiting_parent() -> Value {
    let mut script = newcomer_at("an unproven uplink sends while the peer receives nothing", "s1");
    script.wait(50).answer(1, segment(1), LENGTH);
    script.assign(json!(id(PARENT)), Value::Null, &[CHILD]).link(CHILD);
    script.subscribed(CHILD, Some((1, 0)), 0, 1).idle_with(PARENT, 1_250);
    let mut case = script.done();
    case["unlimited"] = true.into();
    case
}

fn refused(is_overdue: bool) -> Value {
    let name = match is_overdue {
        true => "an overdue segment that the parent refuses stays off a full line, and is given up",
        false => "a recent segment that the parent refuses is read even over a full line",
    };
    let mut script = newcomer_at(name, "s1");
    trickle(&mut script, (1, 1), 5_000, 2);
    let refusal = Frame::Unavailable { object: segment(1) };
    if !is_overdue {
        return script.idle_with(PARENT, 500).frame(PARENT, &refusal).idle(100).done();
    }
    for sequence in 4..=11 {
        script.idle_with(PARENT, 2_000).statement(PARENT, &format!("s{sequence}"));
        if sequence == 6 {
            script.frame(PARENT, &refusal);
        } else if sequence == 9 {
            // The peer tries the CDN again.
            trickle(script.idle(100), (2, 1), 5_000, 2);
        }
    }
    script.done()
}

fn filled_gap() -> Value {
    let name =
        "a descriptor that arrives after its segment has left the playlist starts no download";
    let mut script = Script::under_parent(name, Value::Null, &[]);
    script.whole(PARENT, 10).statement(PARENT, "s4").statement(PARENT, "s5");
    script.data(PARENT, 4, 0).data(PARENT, 5, 0).done()
}

fn read_again() -> Value {
    let name = "only the chunks that are held count for a segment that was dropped and read again";
    let mut script = Script::under_parent(name, Value::Null, &[]);
    script.ring_bytes = Some(2 * LENGTH);
    for sequence in 3..=9 {
        script.idle_with(PARENT, 1_750).whole(PARENT, sequence);
    }
    wants(&mut script, 1, None);
    script.idle_with(PARENT, 750).answer(1, segment(1), LENGTH).done()
}

#[test]
fn the_cases_show_the_rules() {
    for (case, command, expected) in [
        (slow_feed(), "close_feed", vec![120, 5_220]),
        (refused(false), " fetch ", vec![0, 1_000]),
        (refused(true), " fetch ", vec![0, 12_500]),
        (refused(true), "lost", vec![16_000]),
        (filled_gap(), "chunk 0/0/segment/4/", vec![]),
        (filled_gap(), "chunk 0/0/segment/5/", vec![1_280]),
        (read_again(), &format!(" 0 0 {LENGTH}"), vec![14_640]),
    ] {
        assert_eq!(times(&case, command), expected, "{}", case["name"]);
    }
    let sent = times(&waiting_parent(), &format!("{} data", id(CHILD)));
    assert_eq!(sent.first(), Some(&1_050));
}
