//! Conformance cases for parents that are late or silent, and what they must show.

use serde_json::{Value, json};

use super::schedule::times;
use super::script::{CHILD, CHUNK, LENGTH, MBIT, PARENT, SECOND, Script, id};

pub(super) fn all() -> Vec<Value> {
    vec![idle_uplink(&[CHILD]), idle_uplink(&[CHILD, SECOND]), silence(true), silence(false)]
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
    script.statement(PARENT, "s3").idle_with(CHILD, 2_250);
    script.done()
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
fn a_silent_parent_has_a_segments_time_unless_the_own_line_may_be_out() {
    assert_eq!([true, false].map(|it| times(&silence(it), " fetch ")), [[3_220], [2_220]]);
}
