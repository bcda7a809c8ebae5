//! Conformance cases for the choice between parents and the CDN, and what they must show.

use espalier_media::TrackIndex;
use espalier_peer_core::frame::{Frame, Ping, Subscribe};
use serde_json::{Value, json};

use super::replay::{hex, key_text, play};
use super::script::{CHILD, LENGTH, PARENT, SECOND, Script, TIMED, id, segment, statements};

pub(super) fn wants(script: &mut Script, sequence: u64, within: Option<u64>) {
    let object = key_text(&segment(sequence));
    script.step(json!({ "type": "player_wants", "object": object, "within": within }));
}

/// Lets the CDN send so many bytes of a segment every 250 ms, while the parent stays alive.
pub(super) fn trickle(script: &mut Script, (fetch, sequence): (u64, u64), step: u64, steps: u64) {
    script.started(fetch, false);
    for n in 0..steps {
        script.idle_with(PARENT, 250).body(fetch, sequence, n * step, step);
    }
    if step * steps == LENGTH {
        script.fetch(fetch, "end");
    }
}

/// Creates a new peer whose player starts with the first of three segments.
fn newcomer(name: &'static str) -> Script {
    newcomer_at(name, "s1")
}

pub(super) fn newcomer_at(name: &'static str, first: &str) -> Script {
    let mut script = super::player::joined(name, json!(id(PARENT)), first);
    wants(&mut script, 1, None);
    // From here on, the peer needs all segments, as if the player asked for each at once.
    script.step(json!({ "type": "player", "isPresent": false }));
    script.link(PARENT);
    script
}

pub(super) fn narrow_start() -> Value {
    let name = "on a narrow line, the first segments come one after the other";
    let mut script = super::player::joined(name, json!(id(PARENT)), "s1");
    wants(&mut script, 1, None);
    for sequence in 1..=3 {
        trickle(&mut script, (sequence, sequence), 25_000, 6);
    }
    script.done()
}

pub(super) fn wide_start() -> Value {
    let mut script =
        newcomer("on a wide line, only the first segment does not come from the parent");
    script.wait(50).answer(1, segment(1), LENGTH).whole(PARENT, 2);
    script.idle_with(PARENT, 500).whole(PARENT, 3);
    script.done()
}

pub(super) fn late_player() -> Value {
    let mut script = Script::new("what the player needs from before the subscription is requested");
    script.step(json!({ "type": "welcome" }));
    script.assign(json!(id(PARENT)), &[]).feed("opened");
    for statement in ["master", "header", "s1", "s2", "s3"] {
        script.said(statement);
    }
    script.feed("caught_up").idle(250).answer(1, segment(3), LENGTH).link(PARENT);
    wants(script.idle(100), 1, None);
    script.idle(100);
    script.done()
}

/// Lets a neighbour answer the last ping to it after so many milliseconds.
pub(super) fn pong(script: &mut Script, peer: u64, after: u64) {
    pong_among(script, peer, after, |_| true);
}

/// The same for the last ping with such a nonce.
pub(super) fn pong_among(script: &mut Script, peer: u64, after: u64, counts: fn(&&str) -> bool) {
    let pings = lines(&script.done(), &format!("ping {} 10", id(peer)));
    let nonce = pings.iter().map(|line| &line[line.len() - 16..]).rfind(counts).expect("a ping");
    script.wait(after).pong(peer, u64::from_str_radix(nonce, 16).expect("a nonce"));
}

pub(super) fn new_parent() -> Value {
    let mut script =
        Script::root("a root without children waits for its new parent while there is time", &[]);
    script.assign(json!(id(PARENT)), &[]).idle(1_000).said("s3").link(PARENT);
    script.idle_with(PARENT, 4_250);
    script.done()
}

pub(super) fn forwarding_child() -> Value {
    let name = "a peer says that it has children, and serves those first that say so too";
    let mut script = Script::under_parent(name, &[]);
    script.assign(json!(id(PARENT)), &[CHILD, SECOND]).link(CHILD).link(SECOND);
    for (child, forwards) in [(CHILD, false), (SECOND, true)] {
        let subscribe =
            Subscribe { track: TrackIndex(0), stripe: 0, stripes: 1, cursor: None, forwards };
        script.frame(child, &Frame::Subscribe(subscribe));
    }
    script.idle(500);
    script.done()
}

pub(super) fn second_outage() -> Value {
    let name = "after an outage, the CDN is asked earlier";
    let mut script = Script::under_parent(name, &[]);
    script.idle(1_000).statement(PARENT, "s3").idle_with(PARENT, 3_500);
    script.done()
}

pub(super) fn skipped() -> Value {
    let name =
        "an overdue segment that the player has skipped is dropped, and read again on request";
    let mut script = Script::root(name, &[]);
    for sequence in 3..=6 {
        script.said(&format!("s{sequence}")).idle(1_800);
    }
    wants(&mut script, 6, None);
    wants(script.idle(100), 3, None);
    script.done()
}

/// Segment 3 never arrives, and the player asks for segment 4.
pub(super) fn passed_over(is_skipped: bool) -> Value {
    let name = match is_skipped {
        true => "a missing segment that the player has skipped is no stall",
        false => "a missing segment that the player has asked for is a stall",
    };
    let mut script = Script::under_parent(name, &[]);
    script.has_figures = true;
    script.statement(PARENT, "s3").whole(PARENT, 4);
    if !is_skipped {
        wants(&mut script, 3, None);
    }
    wants(&mut script, 4, None);
    script.idle_with(PARENT, 3_000);
    script.done()
}

pub(super) fn silent_request(is_linked: bool) -> Value {
    let name = match is_linked {
        true => "a silent request goes on while a link is alive",
        false => "a silent request is repeated when the CDN answers another one",
    };
    let mut script = Script::root(name, &[CHILD]);
    if is_linked {
        script.link(CHILD);
    }
    script.said("s3").fetch(2, "sent").idle_with(CHILD, 1_500);
    script.said("s4").started(3, false).idle(100);
    script.done()
}

pub(super) fn deadline() -> Value {
    let mut script =
        Script::under_parent("the CDN is asked in time for the player's own deadline", &[]);
    wants(script.statement(PARENT, "s3"), 3, Some(2_400));
    script.idle_with(PARENT, 1_500);
    script.done()
}

pub(super) fn outage() -> Value {
    let name = "after an outage, a silent request is repeated at once";
    let mut script = Script::under_parent(name, &[]);
    script.statement(PARENT, "s3").idle(1_100).fetch(1, "sent").idle(2_000).idle_with(PARENT, 250);
    script.statement(PARENT, "s4").idle_with(PARENT, 1_000);
    script.done()
}

pub(super) fn noise() -> Value {
    let mut script = Script::root(
        "late pongs slow the uplink, but less so once they are known as noise",
        &[CHILD],
    );
    for sequence in 3..=14 {
        script.said(&format!("s{sequence}")).answer(sequence - 1, segment(sequence), LENGTH);
    }
    let track = json!({ "track": "main", "stripe": 0, "stripes": 1, "source": "cdn", "make_before_break": true });
    let child = json!({ "track": "main", "stripe": 0, "peer": id(CHILD) });
    script.tracks(json!([track]), json!([child]), 1_000_000).link(CHILD).subscribed(
        CHILD,
        Some((2, 0)),
        0,
        1,
    );
    for (number, late_ms) in (1..).zip([0, 70, 0, 90, 0, 60, 0, 12, 12, 0, 300, 300]) {
        script.wait(20 + late_ms).pong(CHILD, TIMED << 32 | number);
        for _ in 0..20 {
            if lines(&script.done(), PROBE).len() as u64 > number {
                break;
            }
            script.wait(70).received(&[CHILD]);
        }
    }
    script.done()
}

pub(super) fn slow_link() -> Value {
    let name = "a link that stays behind gets further connections, and no chunk twice";
    let mut script = Script::root(name, &[CHILD]);
    script.link(CHILD).subscribed(CHILD, Some((2, 0)), 0, 1).idle(200);
    for sent in 1..=17 {
        let bytes = LENGTH - sent * 4_000;
        script.idle(200).step(json!({ "type": "buffered", "peer": id(CHILD), "bytes": bytes }));
    }
    script.received(&[CHILD]).subscribed(CHILD, Some((2, 1)), 0, 1).idle(200);
    script.done()
}

pub(super) fn busy_processor() -> Value {
    let name = "a viewer whose timers stay late closes its links before its buffer is empty";
    let mut script = Script::under_parent(name, &[]);
    for step in 0..12 {
        script.wait(600).statement(PARENT, &format!("s{}", 3 + step / 3));
    }
    script.done()
}

pub(super) fn late_answers() -> Value {
    let name = "a viewer whose pings are all answered late closes its links when its buffer is low";
    let mut script = Script::under_parent(name, &[]);
    let pong = hex(&Ping::Pong(0).encode());
    for step in 0..8 {
        script.idle(1_200).step(json!({ "type": "ping", "peer": id(PARENT), "hex": pong }));
        script.statement(PARENT, &format!("s{}", 3 + step / 2));
    }
    script.done()
}

pub(super) fn narrow_uplink() -> Value {
    let mut script =
        newcomer("a narrow line begins to send slowly, and a long queue ends the rise");
    trickle(&mut script, (1, 1), 150_000, 1);
    trickle(&mut script, (2, 2), 150_000, 1);
    script.assign(json!(id(PARENT)), &[CHILD]).link(CHILD);
    script.subscribed(CHILD, Some((1, 0)), 0, 1);
    for (number, late_ms) in (1..).zip([0, 300, 0]) {
        script.wait(20 + late_ms).pong(CHILD, TIMED << 32 | number);
        script.idle(250).received(&[CHILD]);
    }
    let mut case = script.done();
    case["unlimited"] = true.into();
    case
}

pub(super) fn low_buffer() -> Value {
    let mut script = newcomer("an unproven uplink sends only when enough is buffered");
    script.wait(50).answer(1, segment(1), LENGTH);
    script.assign(json!(id(PARENT)), &[CHILD]).link(CHILD);
    script.subscribed(CHILD, Some((1, 0)), 0, 1).idle(300).whole(PARENT, 2);
    let mut case = script.done();
    case["unlimited"] = true.into();
    case
}

pub(super) fn idle_downlink() -> Value {
    let mut script = Script::root("an unproven uplink sends if nothing is missing", &[CHILD]);
    script.idle(3_700).link(CHILD).subscribed(CHILD, Some((2, 0)), 0, 1);
    let mut case = script.done();
    case["unlimited"] = true.into();
    case
}

/// The start of a ping that measures the uplink.
const PROBE: &str = "1074696d650000";

/// What all cases share.
pub(super) static SUITE: std::sync::LazyLock<Value> = std::sync::LazyLock::new(
    || json!({ "public_key": super::cases::public_key(), "statements": statements() }),
);

/// Returns the times and the commands of a case that contain a text.
pub(super) fn lines(case: &Value, text: &str) -> Vec<String> {
    let steps = case["steps"].as_array().expect("steps").iter().zip(play(&SUITE, case).0);
    let all =
        steps.flat_map(|(step, lines)| lines.into_iter().map(|it| format!("{} {it}", step["at"])));
    all.filter(|line| line.contains(text)).collect()
}

/// Returns the times of these commands.
pub(super) fn times(case: &Value, text: &str) -> Vec<u64> {
    lines(case, text).iter().filter_map(|it| it.split(' ').next()?.parse().ok()).collect()
}

#[test]
fn the_cases_show_the_rule() {
    let subscribes = format!("frame {} 04", id(PARENT));
    let requests = format!("frame {} 07", id(PARENT));
    for (case, command, expected) in [
        (narrow_start(), " fetch ", vec![0, 1_500, 3_000]),
        (wide_start(), " fetch ", vec![0]),
        (late_player(), &requests, vec![350]),
        (new_parent(), " fetch ", vec![10, 5_200]),
        (forwarding_child(), &subscribes, vec![100, 1_220]),
        (forwarding_child(), &format!("{} data", id(SECOND)), vec![1_270, 1_320, 1_370]),
        (silent_request(true), "cancel_fetch", vec![]),
        (silent_request(false), "cancel_fetch", vec![1_550]),
        (skipped(), "evicted", vec![7_250]),
        (super::stripes::other_count(), &format!("frame {} 09", id(CHILD)), vec![1_220, 1_220]),
        // The player needs the segment at 3,620, and the CDN is taken to need a second for it.
        (deadline(), " fetch ", vec![2_120, 2_170, 2_220]),
        (outage(), " fetch ", vec![2_220, 4_570]),
        (second_outage(), " fetch ", vec![4_020, 4_070]),
        (outage(), "disconnect", vec![]),
        (low_buffer(), &format!("{} data", id(CHILD)), vec![410]),
        (idle_downlink(), &format!("{} data", id(CHILD)), vec![3_750]),
        (slow_link(), "add_connections", vec![3_250]),
        (busy_processor(), "disconnect", vec![7_220]),
        (late_answers(), "disconnect", vec![6_770]),
    ] {
        assert_eq!(times(&case, command), expected, "{}", case["name"]);
    }
}

#[test]
fn only_a_segment_that_the_player_needs_can_stall_it() {
    let stalls = |is_skipped| play(&SUITE, &passed_over(is_skipped)).1["stalls"].clone();
    assert_eq!([stalls(true), stalls(false)], [0, 1]);
}
