//! Conformance cases in which the player changes its track or is ahead of the descriptors.

use serde_json::{Value, json};

use super::parts::{self, part};
use super::player::joined;
use super::replay::key_text;
use super::schedule::{lines, times, wants};
use super::script::{CHILD, LENGTH, PARENT, Script, id, segment};

pub(super) fn all() -> Vec<Value> {
    vec![undescribed_segment(), undescribed_part(), leaves_parts(), reversed_link()]
}

fn undescribed_segment() -> Value {
    let name = "a request for a segment without a descriptor moves a newcomer's start";
    let mut script = Script::new(name);
    script.step(json!({ "type": "welcome" })).assign(json!("cdn"), &[]).feed("opened");
    script.said("master").said("header").said("s1").said("s3").feed("caught_up");
    wants(script.answer(1, segment(3), LENGTH).wait(10), 2, Some(4_000));
    script.wait(10).said("s2").done()
}

#[test]
fn a_segment_that_was_requested_before_its_descriptor_is_downloaded() {
    assert_eq!(times(&undescribed_segment(), "0/0/segment/2/0 http"), [20]);
}

fn undescribed_part() -> Value {
    let name = "a part that the player requests before its descriptor comes from the parent";
    let mut script = parts::begin(name, json!(id(PARENT)), &[]);
    script.step(json!({ "type": "player", "isPresent": true }));
    script.link(PARENT).statement(PARENT, "master").statement(PARENT, "parts");
    parts::first_segment(&mut script);
    let object = key_text(&part(2, 0));
    for request in ["player_fetches", "player_wants"] {
        script.wait(10).step(json!({ "type": request, "object": object, "within": 1_000 }));
    }
    parts::comes(script.idle(100), 2, 0);
    script.idle(1_000).done()
}

#[test]
fn a_part_that_was_requested_before_its_descriptor_is_not_downloaded() {
    assert_eq!(lines(&undescribed_part(), "complete 32768/0/part/2/0").len(), 1);
    assert!(lines(&undescribed_part(), " fetch ").is_empty());
}

fn leaves_parts() -> Value {
    let name = "a track of parts that is left in bypass ends it, and its late chunks do no harm";
    let mut script = parts::begin(name, json!(id(PARENT)), &[]);
    script.has_figures = true;
    script.link(PARENT).statement(PARENT, "master").statement(PARENT, "parts");
    parts::first_segment(&mut script);
    script.idle_with(PARENT, 2_500).assign(json!(id(PARENT)), &[]).statement(PARENT, "header");
    script.chunks(PARENT, part(2, 0), parts::LENGTH).whole(PARENT, 2).done()
}

#[test]
fn a_bypass_ends_with_its_track() {
    let bypasses = lines(&leaves_parts(), "publish bypass main-parts");
    let states = Vec::from_iter(bypasses.iter().filter_map(|line| line.split(' ').next_back()));
    assert_eq!(states, ["true", "false"]);
    assert!(lines(&leaves_parts(), "disconnect").is_empty());
}

fn reversed_link() -> Value {
    let name = "a parent that becomes a child before its link is open must offer the link";
    let mut script = joined(name, json!(id(CHILD)), "s1");
    script.has_figures = true;
    script.idle(100).assign(json!("cdn"), &[CHILD]);
    script.link(CHILD).subscribed(CHILD, None, 0, 1).done()
}

#[test]
fn a_link_that_is_not_open_yet_changes_its_side() {
    let child = id(CHILD);
    let expected = [format!("0 connect {child} offer"), format!("100 connect {child} await")];
    assert_eq!(lines(&reversed_link(), " connect "), expected);
}
