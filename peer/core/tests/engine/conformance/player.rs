//! Conformance cases for a peer that follows its player, and what they must show.

use serde_json::{Value, json};

use super::replay::key_text;
use super::schedule::{lines, wants};
use super::script::{CHILD, CHUNK, LENGTH, PARENT, Script, id, segment};

/// Creates a peer with a player that knows three segments.
pub(super) fn joined(name: &'static str, source: Value, first: &str) -> Script {
    let mut script = Script::new(name);
    script.step(json!({ "type": "welcome" })).assign(source, &[]);
    script.step(json!({ "type": "player", "isPresent": true })).feed("opened");
    for statement in ["master", "header", first, "s2", "s3"] {
        script.said(statement);
    }
    script.feed("caught_up");
    script
}

fn fetches(script: &mut Script, sequence: u64) {
    script.step(json!({ "type": "player_fetches", "object": key_text(&segment(sequence)) }));
}

/// Checks for which segments the peer asks the CDN.
#[track_caller]
fn assert_fetches(case: &Value, sequences: &[u64]) {
    let lines = lines(case, " fetch ");
    let fetched: Vec<_> = lines.iter().filter_map(|line| line.split(' ').nth(3)).collect();
    let expected: Vec<_> = sequences.iter().map(|it| key_text(&segment(*it))).collect();
    assert_eq!(fetched, expected);
}

pub(super) fn idle_root() -> Value {
    let mut script =
        joined("a root fetches only what its player or a child needs", json!("cdn"), "s1");
    fetches(script.idle(2_000).said("s4").idle(500), 4);
    script.step(
        json!({ "type": "player_measured", "length": LENGTH, "latency": 20, "transfer": 100 }),
    );
    wants(script.idle(1_500).said("s5"), 5, Some(4_000));
    script.answer(1, segment(5), LENGTH).assign(json!("cdn"), &[CHILD]);
    fetches(script.idle(2_000).said("s6"), 6);
    script.done()
}

#[test]
fn a_root_fetches_only_what_its_player_or_a_child_needs() {
    assert_fetches(&idle_root(), &[5, 6]);
    assert!(lines(&idle_root(), "cancel_fetch").is_empty());
}

pub(super) fn comes_late() -> Value {
    let mut script = Script::new("a player's segments come before one that was begun without it");
    script.step(json!({ "type": "welcome" })).assign(json!("cdn"), &[]).feed("opened");
    for statement in ["master", "header", "s1", "s2", "s3"] {
        script.said(statement);
    }
    script.feed("caught_up").step(json!({ "type": "player", "isPresent": true }));
    script.step(
        json!({ "type": "player_measured", "length": LENGTH, "latency": 20, "transfer": 1_200 }),
    );
    wants(script.assign(json!("cdn"), &[CHILD]), 1, Some(0));
    script.wait(20).started(2, false).idle(500).body(2, 1, 0, CHUNK);
    script.idle(750).body(2, 1, CHUNK, LENGTH - CHUNK).fetch(2, "end");
    wants(&mut script, 2, Some(2_000));
    script.idle(250).done()
}

#[test]
fn on_a_narrow_connection_the_newest_segment_waits_for_those_of_a_late_player() {
    assert_fetches(&comes_late(), &[3, 1, 2]);
}

pub(super) fn own_fetch() -> Value {
    let mut script =
        joined("what the player fetches is cancelled at the parent", json!(id(PARENT)), "s1");
    wants(script.link(PARENT).statement(PARENT, "s4").data(PARENT, 4, 0), 4, Some(2_500));
    fetches(&mut script, 4);
    script.idle_with(PARENT, 2_500).done()
}

#[test]
fn what_the_player_fetches_is_not_repaired() {
    assert_fetches(&own_fetch(), &[]);
}

pub(super) fn leaves() -> Value {
    let mut script =
        joined("a track stops and resumes without an assignment", json!(id(PARENT)), "s1");
    let choice = |track| json!({ "type": "tracks_wanted", "tracks": [track] });
    wants(script.step(choice("main")).said("s4").said("s5"), 4, Some(0));
    script.link(PARENT).step(choice("*none")).idle(500).said("s6").step(choice("main"));
    script.link(PARENT).whole(PARENT, 7).done()
}

#[test]
fn a_track_stops_and_resumes_without_an_assignment() {
    assert_fetches(&leaves(), &[4]);
    for command in ["cancel_fetch", "disconnect", "publish complete"] {
        assert_eq!(lines(&leaves(), command).len(), 1, "{command}");
    }
}

pub(super) fn far_behind(children: &[u64]) -> Value {
    let name = match children {
        [] => "for a player far behind live, segments are kept and a late parent has time",
        _ => "the children of a player far behind live keep their deadlines",
    };
    let mut script = Script::under_parent(name, children);
    script.ring_bytes = Some(LENGTH * 5);
    wants(&mut script, 1, Some(26_000));
    for sequence in 3..=8 {
        script.idle_with(PARENT, 1_750).whole(PARENT, sequence);
    }
    for sequence in 9..=11 {
        script.statement(PARENT, &format!("s{sequence}")).idle_with(PARENT, 2_500);
    }
    script.done()
}

#[test]
fn a_player_far_behind_live_is_served_from_memory_and_not_hurried() {
    assert_fetches(&far_behind(&[]), &[]);
    assert!(lines(&far_behind(&[]), "publish evicted").is_empty());
    assert!(!lines(&far_behind(&[CHILD]), "fetch ").is_empty());
}

pub(super) fn other_bytes() -> Value {
    let mut script = joined("after a mismatch, the CDN is left to the player", json!("cdn"), "s1");
    wants(&mut script, 3, None);
    script.started(1, false).body(1, 9, 0, 70_000);
    wants(script.idle(2_000).said("s4"), 4, None);
    script.done()
}

#[test]
fn after_a_mismatch_the_cdn_is_left_to_the_player() {
    assert_fetches(&other_bytes(), &[3]);
    assert_eq!(lines(&other_bytes(), "publish lost").len(), 2);
}

pub(super) fn substitute() -> Value {
    let name = "a track that the player does not read is downloaded only for children";
    let mut script = joined(name, json!("cdn"), "s1");
    script.step(json!({ "type": "tracks_wanted", "tracks": ["best"] })).said("s4").idle(100);
    script.assign(json!(id(PARENT)), &[]).said("s5").idle(100);
    script.assign(json!("cdn"), &[CHILD]).said("s6").done()
}

#[test]
fn a_track_that_the_player_does_not_read_is_downloaded_only_for_children() {
    assert_fetches(&substitute(), &[6]);
    assert!(lines(&substitute(), &format!(" connect {}", id(PARENT))).is_empty());
}

pub(super) fn sleeps() -> Value {
    let name = "after a sleep, the parent is not blamed and gets an offer in the new session";
    let mut script = joined(name, json!(id(PARENT)), "s1");
    script.link(PARENT).whole(PARENT, 4).wait(18_000);
    script.step(json!({ "type": "link_down", "peer": id(PARENT), "reason": "lost" }));
    script.idle(1_000).step(json!({ "type": "welcome" })).idle(1_000);
    script.link(PARENT).statement(PARENT, "s13").idle_with(PARENT, 1_250).whole(PARENT, 14).done()
}

#[test]
fn after_a_sleep_the_parent_feeds_the_viewer_again() {
    for (command, count) in [(" dead", 0), (" connect ", 3), ("publish complete", 2)] {
        assert_eq!(lines(&sleeps(), command).len(), count, "{command}");
    }
}
