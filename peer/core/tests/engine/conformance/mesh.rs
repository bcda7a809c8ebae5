//! Conformance cases for pulls from neighbours and for admission control.

use bytes::Bytes;
use espalier_peer_core::frame::{ChunkRun, Frame};
use serde_json::{Value, json};

use super::schedule::{lines, times, wants};
use super::script::{CHILD, CHUNK, LENGTH, PARENT, SECOND, Script, id, segment};

const SUPPLIER: u64 = SECOND;

pub(super) fn all() -> Vec<Value> {
    let mut cases = vec![in_time(), pulled(), paused_cdn(), sought(true), sought(false)];
    cases.extend(["open", "seed", "closed", "no session", "no neighbour"].map(access));
    cases.extend([newcomer(), late_parent(Some(12_000)), relaying_parent()]);
    cases.extend([true, false].map(new_supplier));
    cases
}

fn have(sequence: u64, bits: u8) -> Frame {
    Frame::Have { object: segment(sequence), chunks: Bytes::from(vec![bits]) }
}

fn with_supplier(name: &'static str, cdn: &str) -> Script {
    let mut script = Script::under_parent(name, &[]);
    script.step(
        json!({ "type": "player_measured", "length": LENGTH, "latency": 20, "transfer": 80 }),
    );
    script.mesh(json!({ "suppliers": [id(SUPPLIER)], "cdn": cdn })).plain_link(SUPPLIER);
    script
}

/// Lets time pass while the parent and the supplier are alive.
fn idle(script: &mut Script, ms: u64) -> &mut Script {
    (0..ms / 500).fold(script, |it, _| it.idle_with(PARENT, 250).idle_with(SUPPLIER, 250))
}

fn in_time() -> Value {
    with_supplier("nothing is sought while the parent is in time", "open").whole(PARENT, 3).done()
}

fn pulled() -> Value {
    let mut script = with_supplier("a supplier is asked for the chunks that it advertises", "open");
    script.has_figures = true;
    idle(script.statement(PARENT, "s3"), 1_000).frame(SUPPLIER, &have(3, 0b100));
    script.idle(100).data(SUPPLIER, 3, 2).frame(SUPPLIER, &have(3, 0b111));
    script.idle(200).data(SUPPLIER, 3, 1).idle(100).data(SUPPLIER, 3, 0).done()
}

fn paused_cdn() -> Value {
    let mut script = Script::root("a root pulls from a supplier while its CDN pauses", &[CHILD]);
    script.mesh(json!({ "suppliers": [id(SUPPLIER)] })).plain_link(SUPPLIER);
    idle(script.said("s3").started(2, false).body(2, 3, 0, CHUNK), 1_000);
    script.frame(SUPPLIER, &have(3, 0b111)).idle(100).data(SUPPLIER, 3, 1).data(SUPPLIER, 3, 2);
    script.done()
}

fn sought(is_taker: bool) -> Value {
    let (name, role) = match is_taker {
        true => ("a taker learns of each new chunk, and gets those that it requests", "takers"),
        false => ("a peer that does not share offers its supplier nothing", "suppliers"),
    };
    let (mut script, object) = (Script::under_parent(name, &[]), segment(3));
    script.mesh(json!({ role: [id(CHILD)] })).plain_link(CHILD);
    script.frame(CHILD, &Frame::Seek { object }).statement(PARENT, "s3");
    script.idle(50).data(PARENT, 3, 2).idle(50);
    script.frame(CHILD, &Frame::Request { object, ranges: vec![ChunkRun::from((2, 1))] });
    script.idle(200).data(PARENT, 3, 0).data(PARENT, 3, 1).idle(200).done()
}

/// No neighbour has the segment, which the player needs in five seconds.
fn access(kind: &'static str) -> Value {
    let (name, cdn) = match kind {
        "open" => ("the CDN delivers in time what no neighbour has", kind),
        "seed" => ("a seed downloads early what no neighbour has", kind),
        "closed" => ("a closed CDN is the last resort, for one chunk at a time", kind),
        "no session" => ("a closed CDN opens when the session is lost", "closed"),
        _ => ("a closed CDN opens when all neighbours are silent", "closed"),
    };
    let mut script = with_supplier(name, cdn);
    wants(script.statement(PARENT, "s3"), 3, Some(5_000));
    match kind {
        "no neighbour" => script.idle(4_500),
        "no session" => idle(script.step(json!({ "type": "session_lost" })), 4_500),
        _ => idle(&mut script, 4_500),
    };
    script.answer(1, segment(3), LENGTH).done()
}

fn newcomer() -> Value {
    let mut script = Script::new("a newcomer without a player measures the CDN");
    script.step(json!({ "type": "welcome" })).assign(json!(id(PARENT)), &[]);
    script.mesh(json!({ "suppliers": [id(SUPPLIER)] })).feed("opened");
    script.said("master").said("header").said("s3").feed("caught_up");
    script.answer(1, segment(3), LENGTH).done()
}

fn relaying_parent() -> Value {
    let mut script = Script::new("a parent that relays a segment as it arrives keeps its chunks");
    script.step(json!({ "type": "welcome" })).assign(json!(id(PARENT)), &[]);
    script.plain_link(PARENT).statement(PARENT, "master").statement(PARENT, "header");
    wants(script.whole(PARENT, 2).idle_with(PARENT, 2_000).statement(PARENT, "s3"), 3, Some(4_000));
    script.idle_with(PARENT, 750).data(PARENT, 3, 0).idle_with(PARENT, 500).data(PARENT, 3, 1);
    script.frame(PARENT, &have(3, 0b011)).idle_with(PARENT, 500).idle(100).data(PARENT, 3, 2).done()
}

/// The parent sends no chunk of a segment, which the player needs `within` so many milliseconds.
fn late_parent(within: Option<u64>) -> Value {
    let name = "a parent whose player is further behind needs no extra margin";
    let mut script = Script::under_parent(name, &[CHILD]);
    wants(script.statement(PARENT, "s3"), 3, within);
    script.idle_with(PARENT, 6_000).done()
}

/// A supplier is assigned after six seconds, in which the timers were punctual or 100 ms late.
fn new_supplier(lags: bool) -> Value {
    let name = match lags {
        true => "a viewer that lags links to a new supplier only when it has recovered",
        false => "a punctual viewer links to a new supplier at once",
    };
    let mut script = Script::root(name, &[]);
    script.idle_in_steps(6_000, if lags { 600 } else { 500 });
    script.mesh(json!({ "suppliers": [id(SUPPLIER)] })).idle_in_steps(6_000, 500).done()
}

fn frames(case: &Value, peer: u64, kind: u8) -> Vec<u64> {
    times(case, &format!("frame {} {kind:02x}", id(peer)))
}

#[test]
fn a_supplier_helps_only_when_the_planned_source_is_late() {
    assert!(frames(&in_time(), SUPPLIER, 12).is_empty());
    assert_eq!(frames(&pulled(), SUPPLIER, 12).len(), 1);
    assert_eq!(frames(&pulled(), SUPPLIER, 7).first(), Some(&2_220));
    assert_eq!(frames(&pulled(), SUPPLIER, 7), frames(&pulled(), PARENT, 6));
    assert!(times(&pulled(), " fetch ").is_empty());
    assert_eq!(frames(&paused_cdn(), SUPPLIER, 7), [1_050]);
    assert_eq!(times(&paused_cdn(), "cancel_fetch"), [1_050]);
}

#[test]
fn only_a_neighbour_that_may_be_served_learns_of_chunks_and_gets_them() {
    let cases = [true, false].map(sought);
    assert_eq!(cases.each_ref().map(|it| frames(it, CHILD, 13).len()), [4, 0]);
    let data = format!("{} data", id(CHILD));
    assert_eq!(cases.map(|it| lines(&it, &data).is_empty()), [false, true]);
}

#[test]
fn a_viewer_that_lags_opens_no_link_that_it_can_do_without() {
    let connect = format!(" connect {}", id(SUPPLIER));
    let [lagging, punctual] = [true, false].map(|it| times(&new_supplier(it), &connect)[0]);
    assert!(lagging > punctual + 500, "{lagging}, {punctual}");
}

#[test]
fn admission_control_moves_the_time_of_the_cdn() {
    let [seed, open, closed, no_session, alone] =
        ["seed", "open", "closed", "no session", "no neighbour"]
            .map(|it| times(&access(it), " fetch "));
    assert!(seed[0] < open[0] && open[0] < closed[0], "{seed:?}, {open:?}, {closed:?}");
    assert_eq!((closed.len(), no_session, alone), (1, open, vec![2_220]));
}

#[test]
fn a_neighbour_that_has_not_delivered_gets_no_chunk_back_from_the_cdn() {
    let mut script = with_supplier("", "open");
    wants(script.statement(PARENT, "s3"), 3, Some(4_000));
    for _ in 0..8 {
        idle(&mut script, 500).frame(SUPPLIER, &have(3, 0b111));
    }
    assert!(!frames(&script.done(), SUPPLIER, 7).is_empty());
    assert!(times(&script.done(), " fetch ")[0] < 4_700);
    assert!(times(&script.done(), "cancel_fetch").is_empty());
}

#[test]
fn a_newcomer_without_a_player_measures_the_cdn_although_it_has_suppliers() {
    assert_eq!(times(&newcomer(), " fetch "), [0]);
    assert_eq!(times(&newcomer(), "publish complete").len(), 1);
}

#[test]
fn a_parent_that_is_still_receiving_a_segment_does_not_count_as_late() {
    assert!(times(&relaying_parent(), " fetch ").is_empty());
    assert_eq!(times(&relaying_parent(), "publish complete").len(), 2);
}

#[test]
fn a_parents_larger_buffer_counts_towards_its_margin() {
    // Only in the first case are the children's players ahead of the parent's.
    let [behind, level] = [Some(12_000), None].map(|it| times(&late_parent(it), " fetch ")[0]);
    assert!(behind > level + 200, "{behind}, {level}");
}
