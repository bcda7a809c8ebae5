//! Conformance cases for a player that is far behind live, and what they must show.

use espalier_peer_core::frame::Frame;
use serde_json::{Value, json};

use super::player::joined;
use super::replay::key_text;
use super::schedule::{lines, times, wants};
use super::script::{LENGTH, NEIGHBOUR, PARENT, Script, id, segment};

pub(super) fn all() -> Vec<Value> {
    vec![paused(), prefetched(), loaded(), returned(), empty_supplier()]
}

fn seeks(script: &mut Script, sequence: u64) -> &mut Script {
    script.step(json!({ "type": "player_seeks", "sequence": sequence }))
}

fn has_loaded(script: &mut Script, sequence: u64) -> &mut Script {
    let object = key_text(&segment(sequence));
    script.step(json!({ "type": "player_loaded", "object": object, "length": LENGTH }))
}

/// Lets the feed describe a segment and the five after it.
fn located(script: &mut Script, first: u64) -> &mut Script {
    script.step(json!({ "type": "feed", "feed": "located", "object": key_text(&segment(first)) }));
    for sequence in first..=first + 5 {
        script.said(&format!("s{sequence}"));
    }
    script
}

/// Creates a peer with a supplier, whose player has jumped to the first segment.
fn behind(name: &'static str) -> Script {
    let mut script = Script::new(name);
    script.has_figures = true;
    script.step(json!({ "type": "welcome" })).step(json!({ "type": "player", "isPresent": true }));
    seeks(script.feed("opened").said("master"), 1).said("header");
    script.tracks(json!([]), json!([]), 0).mesh(json!({ "suppliers": [id(NEIGHBOUR)] }));
    script
}

fn paused() -> Value {
    let name = "what arrived during a pause is played behind live without a download";
    let mut script = joined(name, json!(id(PARENT)), "s1");
    script.has_figures = true;
    wants(script.link(PARENT).whole(PARENT, 4), 4, Some(4_000));
    for sequence in 5..=6 {
        script.idle_with(PARENT, 1_750).whole(PARENT, sequence);
    }
    located(seeks(&mut script, 5), 5).idle(100).done()
}

#[test]
fn what_arrived_during_a_pause_is_not_downloaded_again() {
    assert_eq!(times(&paused(), "complete 0/0/segment/6/0"), [3_680, 3_680]);
    assert!(lines(&paused(), " fetch ").is_empty());
}

fn prefetched() -> Value {
    let mut script = behind("behind live, the next two segments are pulled until the player jumps");
    wants(located(script.link(NEIGHBOUR), 1), 1, Some(8_000));
    script.chunks(NEIGHBOUR, segment(1), LENGTH).idle_with(NEIGHBOUR, 250);
    wants(seeks(&mut script, 6), 6, Some(8_000));
    script.idle_with(NEIGHBOUR, 250).done()
}

#[test]
fn a_jump_within_the_described_segments_drops_the_prefetched_ones_and_leaves_the_feed() {
    let dropped = ["310 publish evicted 0/0/segment/2/0", "310 publish evicted 0/0/segment/3/0"];
    assert_eq!(lines(&prefetched(), "evicted"), dropped);
    assert_eq!(times(&prefetched(), "move_feed"), [0]);
}

fn loaded() -> Value {
    let mut script =
        behind("behind live, the player's newest downloads are kept once they are signed");
    script.ring_bytes = Some(LENGTH * 5);
    for sequence in 1..=3 {
        has_loaded(&mut script, sequence);
    }
    has_loaded(located(script.wait(100), 1).wait(100), 4).done()
}

#[test]
fn unsigned_downloads_may_fill_half_of_the_ring() {
    // The first segment has made room for the third.
    assert_eq!(times(&loaded(), "publish complete"), [100, 100, 200]);
    assert!(lines(&loaded(), "complete 0/0/segment/1/0").is_empty());
}

fn returned() -> Value {
    let mut script = behind("a player that returns to live leaves its supplier for a parent");
    wants(located(script.link(NEIGHBOUR), 1), 1, Some(8_000));
    script.idle_with(NEIGHBOUR, 250).step(json!({ "type": "tracks_wanted", "tracks": ["main"] }));
    script.wait(50).assign(json!(id(PARENT)), &[]).link(PARENT).statement(PARENT, "header");
    // A chunk of the old position was already on its way.
    script.data(NEIGHBOUR, 1, 0).whole(PARENT, 14).done()
}

#[test]
fn a_player_that_returns_to_live_gets_the_newest_segment_from_its_parent() {
    assert_eq!(times(&returned(), "close_feed").first(), Some(&250));
    assert_eq!(times(&returned(), "complete 0/0/segment/14/0"), [360]);
}

fn empty_supplier() -> Value {
    let mut script = behind("behind live, a supplier without any chunk is not awaited for long");
    located(script.plain_link(NEIGHBOUR), 1).idle_with(NEIGHBOUR, 2_000);
    wants(&mut script, 1, Some(20_000));
    script.frame(NEIGHBOUR, &Frame::Have { object: segment(1), chunks: vec![0].into() });
    script.idle_with(NEIGHBOUR, 1_500).done()
}

#[test]
fn a_supplier_without_any_chunk_has_a_second() {
    assert_eq!(times(&empty_supplier(), " fetch 1 0/0/segment/1/0"), [3_050]);
}
