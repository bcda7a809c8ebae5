//! Conformance cases for parents that are late or silent, and what they must show.

use serde_json::{Value, json};

use super::replay::key_text;
use super::schedule::{newcomer_at, pong, pong_among, times, trickle};
use super::script::{CHILD, CHUNK, LENGTH, MBIT, PARENT, SECOND, Script, id, segment};

pub(super) fn all() -> Vec<Value> {
    vec![
        idle_uplink(&[CHILD]),
        idle_uplink(&[CHILD, SECOND]),
        silence(true),
        silence(false),
        overdue(),
        announced(),
        peak(true),
        peak(false),
    ]
}

fn idle_uplink(children: &[u64]) -> Value {
    let name = match children {
        [_] => "a peer with one child waits for its late parent",
        _ => "a peer with two children reads a late segment's last chunk early, and sends it first",
    };
    let mut script = Script::under_parent(name, Value::Null, children);
    script.link(CHILD).subscribed(CHILD, Some((3, 0)), 0, 1);
    script.statement(PARENT, "s3").idle_with(PARENT, 2_500);
    script.started(1, true).wait(20).body(1, 3, 2 * CHUNK, LENGTH - 2 * CHUNK).fetch(1, "end");
    script.idle(200).data(PARENT, 3, 0).data(PARENT, 3, 1);
    for _ in 0..6 {
        script.idle(50).received(&[CHILD]);
    }
    script.done()
}

fn silence(hears_another: bool) -> Value {
    let name = match hears_another {
        true => "a peer without children waits for its silent parent while another link is alive",
        false => "a peer that hears nobody asks the CDN at once",
    };
    let mut script = Script::under_parent(name, Value::Null, &[]);
    if hears_another {
        let track = json!({ "track": "main", "stripe": 0, "stripes": 1, "source": id(PARENT), "standby": null, "make_before_break": true });
        let child = json!({ "track": "main", "stripe": 0, "peer": id(CHILD), "standby": true });
        script.tracks(json!([track]), json!([child]), 20 * MBIT).link(CHILD);
    }
    script.statement(PARENT, "s3").idle_with(CHILD, 3_500);
    script.done()
}

fn announced() -> Value {
    let mut script = Script::root("an announcement does not end the wait for a new parent", &[]);
    script.assign(json!(id(PARENT)), Value::Null, &[]).link(PARENT).idle_with(PARENT, 1_000);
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

fn peak(carries_usual: bool) -> Value {
    let (name, step) = match carries_usual {
        true => ("a CDN that is only too slow for a peak is not left to the parent", 21_500),
        false => ("a CDN that is too slow for the usual rate is left during a peak too", 19_000),
    };
    let mut script = newcomer_at(name, "peak");
    trickle(&mut script, (1, 1), step, 2);
    script.idle(100).done()
}

#[test]
fn an_announcement_does_not_end_the_wait_for_a_parent() {
    assert_eq!(times(&announced(), " fetch "), [10], "only the first segment is read");
}

#[test]
fn the_cdn_is_judged_by_the_streams_usual_rate() {
    assert_eq!([true, false].map(|it| times(&peak(it), "fetch ")), [vec![0], vec![0, 550]]);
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
fn a_chunk_is_read_early_only_for_several_children_and_is_sent_at_once() {
    let [one, two] = [idle_uplink(&[CHILD]), idle_uplink(&[CHILD, SECOND])];
    assert_eq!((times(&one, " fetch "), times(&two, " fetch ")), (vec![], vec![3_570, 3_740]));
    let [in_order, early] = [one, two].map(|it| times(&it, &format!("{} data", id(CHILD))));
    assert_eq!((in_order[0], early[0]), (3_940, 3_740));
    assert_eq!(early.len(), in_order.len() + 1, "the last chunk is sent once");
}

#[test]
fn a_silent_parent_has_until_the_deadline_unless_the_own_line_may_be_out() {
    assert_eq!([true, false].map(|it| times(&silence(it), " fetch ")), [[3_920], [2_220]]);
}
