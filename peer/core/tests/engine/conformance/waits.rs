//! Conformance cases in which something that a peer waits for is late or never comes.

use espalier_peer_core::frame::Frame;
use serde_json::{Value, json};

use super::replay::key_text;
use super::schedule::times;
use super::script::{CHILD, CHUNK, LENGTH, NEIGHBOUR, PARENT, Script, id, segment};

pub(super) fn all() -> Vec<Value> {
    vec![
        late_parent(),
        slow_parent(false),
        slow_parent(true),
        no_hello(),
        cut_short(),
        never_signed(),
    ]
}

fn late_parent() -> Value {
    let name = "a parent is reported as late when the CDN has helped with three segments in a row";
    let mut script = Script::under_parent(name, &[CHILD]);
    for (fetch, sequence) in (1..).zip(3..=7) {
        script.idle_with(PARENT, 500).statement(PARENT, &format!("s{sequence}"));
        let refusal = Frame::Unavailable { object: segment(sequence) };
        script.frame(PARENT, &refusal).idle_with(PARENT, 1_500).answer(
            fetch,
            segment(sequence),
            LENGTH,
        );
    }
    script.done()
}

#[test]
fn a_late_parent_is_reported_once_while_the_planner_reacts() {
    assert_eq!(times(&late_parent(), &format!("link {} late", id(PARENT))).len(), 1);
}

/// The parent delivers one chunk of each segment, and the CDN the rest.
fn slow_parent(lags: bool) -> Value {
    let name = match lags {
        true => "a viewer that lags does not report a parent that delivers a part of each segment",
        false => "a punctual viewer reports a parent that delivers a part of each segment",
    };
    let mut script = Script::new(name);
    script.step(json!({ "type": "welcome" })).assign(json!(id(PARENT)), &[CHILD]).link(PARENT);
    script.statement(PARENT, "master").statement(PARENT, "header");
    script.statement(PARENT, "s1").data(PARENT, 1, 0).data(PARENT, 1, 1).data(PARENT, 1, 2);
    for (fetch, sequence) in (1..).zip(2..=6) {
        match lags {
            true => script.idle_with(PARENT, 1_250).idle_in_steps(750, 750),
            false => script.idle_with(PARENT, 2_000),
        };
        script.statement(PARENT, &format!("s{sequence}")).data(PARENT, sequence, 0);
        script.frame(PARENT, &Frame::Unavailable { object: segment(sequence) });
        script
            .started(fetch, true)
            .body(fetch, sequence, CHUNK, LENGTH - CHUNK)
            .fetch(fetch, "end");
    }
    script.done()
}

#[test]
fn a_viewer_that_lags_does_not_blame_a_parent_that_delivers_something() {
    let late = format!("link {} late", id(PARENT));
    assert_eq!([false, true].map(|lags| times(&slow_parent(lags), &late).len()), [1, 0]);
}

fn no_hello() -> Value {
    let mut script =
        Script::new("a link without a Hello is opened again, and an unwanted one is closed");
    script.step(json!({ "type": "welcome" })).assign(json!(id(PARENT)), &[]);
    for peer in [PARENT, NEIGHBOUR] {
        script.step(json!({ "type": "link_up", "peer": id(peer) }));
    }
    script.idle_with(PARENT, 3_250).done()
}

#[test]
fn a_hello_is_awaited_for_two_seconds() {
    assert_eq!(times(&no_hello(), " disconnect "), [0, 2_000]);
    assert_eq!(times(&no_hello(), " connect "), [0, 3_000]);
}

fn cut_short() -> Value {
    let mut script = Script::root("an answer that is cut short is repeated after a pause", &[]);
    script.said("s3").started(2, false).body(2, 3, 0, 1_000).fetch(2, "end");
    script.idle(200).started(3, false).body(3, 3, 0, 1_000).fetch(3, "end");
    script.idle(500).done()
}

#[test]
fn the_pause_after_a_bad_answer_doubles() {
    assert_eq!(times(&cut_short(), " fetch "), [10, 50, 250, 650]);
}

fn never_signed() -> Value {
    let mut script =
        Script::root("the download of an object that is never signed is cancelled", &[]);
    let object = key_text(&segment(3));
    script.step(
        json!({ "type": "feed", "feed": "announce", "object": object, "uri": "http://cdn/3.ts" }),
    );
    script.started(2, false).body(2, 3, 0, CHUNK).feed("lost").wait(100).feed("opened");
    script.said("s11").wait(100).said("s12").done()
}

#[test]
fn an_unsigned_object_is_awaited_for_eight_segments() {
    assert_eq!(times(&never_signed(), "cancel_fetch 2"), [250]);
}
