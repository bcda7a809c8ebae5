//! Conformance cases for a peer that gets no statements for a while and plays from the CDN without
//! them.
//!
//! The engines differ in how they play then: the one for browsers leaves the reading to the player.
//! So the cases define only what a child gets that subscribes afterwards.

use serde_json::{Value, json};

use super::parts::{self, comes, part};
use super::script::{CHILD, LENGTH, PARENT, Script, id, segment};

fn playlist(script: &mut Script, track: &str, lines: &[&str]) {
    let mut text = vec!["#EXTM3U", "#EXT-X-TARGETDURATION:2"];
    text.extend(lines);
    let text = text.join("\n") + "\n";
    script.step(json!({ "type": "playlist", "track": track, "text": text }));
}

/// Lets time pass while the parent and the child are alive.
fn idle(script: &mut Script, ms: u64) {
    for _ in 0..ms / 500 {
        script.idle_with(PARENT, 250).idle_with(CHILD, 250);
    }
}

pub(super) fn segments() -> Value {
    let name =
        "segments that were played without statements are not relayed, but the next ones are";
    let mut script = Script::under_parent(name, Value::Null, &[CHILD]);
    script.watched = Some(CHILD);
    script.idle_with(PARENT, 5_500);
    let lines = ["#EXT-X-MEDIA-SEQUENCE:2", "#EXTINF:2,", "2.ts", "#EXTINF:2,", "3.ts"];
    playlist(&mut script, "main", &lines);
    script.answer(1, segment(3), LENGTH);
    script.idle_with(PARENT, 1_000).statement(PARENT, "s3");
    script.idle_with(PARENT, 1_500);
    script.link(CHILD).subscribed(CHILD, Some((4, 0)), 0, 1);
    for sequence in [4, 5] {
        script.whole(PARENT, sequence).received(&[CHILD]);
        idle(&mut script, 1_500);
    }
    script.done()
}

pub(super) fn parts() -> Value {
    let name = "after a time without statements, new parts are relayed again";
    let mut script = parts::begin(name, json!(id(PARENT)), &[CHILD]);
    script.watched = Some(CHILD);
    script.wait(100).link(PARENT);
    for statement in ["master", "parts"] {
        script.statement(PARENT, statement);
    }
    parts::first_segment(&mut script);
    script.idle_with(PARENT, 3_000);
    let lines = [
        "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1.5",
        "#EXT-X-PART-INF:PART-TARGET=0.5",
        "#EXT-X-MEDIA-SEQUENCE:1",
        "#EXTINF:2,",
        "1.ts",
        "#EXT-X-PART:DURATION=0.5,URI=\"2.0.ts\",INDEPENDENT=YES",
        "#EXT-X-PART:DURATION=0.5,URI=\"2.1.ts\"",
    ];
    playlist(&mut script, "main-parts", &lines);
    for number in [0, 1] {
        let fetch = u64::from(number) + 1;
        script.answer(fetch, part(2, number), parts::LENGTH);
    }
    script.idle_with(PARENT, 500);
    script.statement(PARENT, "p2.0").statement(PARENT, "p2.1");
    script.idle_with(PARENT, 500);
    parts::subscribed(script.link(CHILD), CHILD, Some(part(2, 2)), 0, 1);
    for (sequence, number) in [(2, 2), (2, 3), (3, 0), (3, 1)] {
        comes(&mut script, sequence, number);
        if number == 3 {
            script.statement(PARENT, &format!("c{sequence}"));
        }
        script.received(&[CHILD]);
        script.idle_with(PARENT, 250).idle_with(CHILD, 250);
    }
    script.done()
}
