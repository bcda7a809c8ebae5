//! The conformance cases. They define only the inputs. The expected commands are in the suite's
//! file.

use espalier_media::{ChunkIndex, StatementKey, TrackIndex};
use espalier_peer_core::Depth;
use espalier_peer_core::frame::{ChunkRun, Frame};
use serde_json::{Value, json};

use super::replay::{hex, key_text};
use super::script::{
    CHILD, CHUNK, LENGTH, NEIGHBOUR, PARENT, SECOND, Script, id, segment, statements,
};
use super::{
    bypass, epochs, helpers, joins, late, limits, parts, player, reads, schedule, stripes, whole,
};

pub(crate) fn all() -> Value {
    let cases: &[Value] = &[
        cut_through(),
        corrupt_chunk(),
        forged_statement(),
        fragments(),
        refused_object(),
        supplier_that_lacks_the_same(),
        silent_source_with_supplier(),
        silent_source_without_supplier(),
        make_before_break(),
        back_pressure(),
        late_joiner(),
        stripes::two_parents(),
        stripes::more(),
        stripes::fewer(),
        stripes::between_segments(),
        stripes::lost(),
        late_assignment(),
        announced_before_signed(),
        read_before_begun(),
        half_written(),
        mismatch(),
        player::idle_root(),
        player::comes_late(),
        player::own_fetch(),
        player::leaves(),
        player::far_behind(&[]),
        player::far_behind(&[CHILD]),
        player::other_bytes(),
        player::substitute(),
        player::sleeps(),
        ranges_ignored(),
        requests_and_cancels(),
        parent_tells_its_depth(),
        player_seeks_back(),
        super::replaced::retracted(),
        violations(),
        limits::full_ring(),
        limits::used_up_lease(),
        limits::slow_child(),
        parts::relayed(),
        parts::late(),
        parts::unlinked(),
        parts::opening(),
        parts::root(),
        parts::helped(),
        parts::near(),
        parts::divided(),
        parts::ended(),
        reads::silent(),
        reads::suspended(),
        reads::lost(),
        reads::another_track(),
        reads::returned(),
        schedule::narrow_start(),
        schedule::wide_start(),
        schedule::late_player(),
        schedule::new_parent(),
        schedule::forwarding_child(),
        schedule::silent_request(true),
        schedule::silent_request(false),
        schedule::skipped(),
        schedule::passed_over(true),
        schedule::passed_over(false),
        stripes::other_count(),
        schedule::deadline(),
        schedule::outage(),
        schedule::second_outage(),
        schedule::noise(),
        schedule::slow_link(),
        schedule::late_answers(),
        schedule::busy_processor(),
        schedule::narrow_uplink(),
        super::noise::late_pings(0),
        super::noise::late_pings(15),
        super::unread::claimed_upload(),
        schedule::low_buffer(),
        schedule::idle_downlink(),
        whole::from_parts(),
        whole::init_sections(),
        whole::parts_first(),
        whole::shown_again(),
        whole::missing_part(),
        whole::late_parts(),
        whole::other_bytes(),
        whole::slow_reads(),
        epochs::relayed(),
        epochs::read_early(),
        joins::near_live(),
        joins::far_behind(),
        joins::again(),
        bypass::segments(),
        bypass::parts(),
    ];
    let cases = [
        cases,
        &late::all(),
        &helpers::all(),
        &super::overdue::all(),
        &super::mesh::all(),
        &super::shift::all(),
        &super::switches::all(),
        &super::waits::all(),
    ]
    .concat();
    json!({
        "about": "What a relay engine does: inputs, and the commands that each brings, as lines. Normative text: WIRE.md. \
                  The byte at a place of an object is (place + 13 x sequence) mod 251.",
        "public_key": public_key(),
        "statements": statements(),
        "cases": cases,
    })
}

pub(super) fn public_key() -> String {
    hex(&StatementKey::from_seed(&[7; 32]).public_key().to_bytes())
}

fn cut_through() -> Value {
    let name = "a chunk goes to the child the moment that it is whole";
    let mut script = Script::under_parent(name, &[CHILD]);
    script.wait(50).link(CHILD).subscribed(CHILD, None, 0, 1);
    script.wait(1_000).whole(PARENT, 3);
    script.step(json!({ "type": "buffered", "peer": id(CHILD), "bytes": 0 }));
    script.wait(1_800).whole(PARENT, 4);
    script.step(json!({ "type": "buffered", "peer": id(CHILD), "bytes": 0 }));
    script.done()
}

fn corrupt_chunk() -> Value {
    let name = "a corrupted chunk ends the link, and the CDN takes over";
    let mut script = Script::under_parent(name, &[CHILD]);
    script.wait(50).link(CHILD).subscribed(CHILD, None, 0, 1);
    script.wait(900).statement(PARENT, "s3").data(PARENT, 3, 0);
    script.wait(20).fragment(PARENT, 3, 1, 0, CHUNK, true);
    script.idle(300).feed("opened").said("s3").feed("caught_up");
    script.started(1, true).body(1, 3, CHUNK, LENGTH - CHUNK);
    script.fetch(1, "end").idle(500);
    script.done()
}

fn forged_statement() -> Value {
    let name = "a statement whose signature does not match ends the link";
    let mut script = Script::under_parent(name, &[]);
    script.supplier(NEIGHBOUR).wait(100).statement(PARENT, "forged");
    script.idle(500);
    script.done()
}

fn fragments() -> Value {
    let name = "fragments are put together, and dropped where they do not follow each other";
    let mut script = Script::under_parent(name, &[]);
    script.wait(900).statement(PARENT, "s3");
    for offset in [0, 16_384, 32_768, 49_152] {
        script.fragment(PARENT, 3, 0, offset, (CHUNK - offset).min(16_384), false);
    }
    script.fragment(PARENT, 3, 1, 0, 16_384, false);
    script.fragment(PARENT, 3, 1, 32_768, 16_384, false);
    script.fragment(PARENT, 3, 1, 49_152, 12_288, false);
    script.data(PARENT, 3, 1).data(PARENT, 3, 2);
    script.done()
}

fn refused_object() -> Value {
    let name = "what the parent does not have is asked of the supplier, then of the CDN";
    let mut script = Script::under_parent(name, &[]);
    script.supplier(NEIGHBOUR).wait(900).statement(PARENT, "s3").data(PARENT, 3, 0);
    script.frame(PARENT, &Frame::Unavailable { object: segment(3) });
    script.idle(100);
    script.frame(NEIGHBOUR, &Frame::Unavailable { object: segment(3) });
    script.idle_with(NEIGHBOUR, 3_000).started(1, true).body(1, 3, CHUNK, 88_560).fetch(1, "end");
    script.idle(100);
    script.done()
}

fn supplier_that_lacks_the_same() -> Value {
    let name = "a supplier that lacks the same gets it when it has arrived";
    let mut script = Script::under_parent(name, &[]);
    script.supplier(NEIGHBOUR).wait(900).statement(PARENT, "s3").data(PARENT, 3, 0);
    for _ in 0..5 {
        script.idle_with(PARENT, 250).idle_with(NEIGHBOUR, 250);
    }
    let ranges = vec![ChunkRun { first: ChunkIndex(1), count: 1 }];
    let object = segment(3);
    script.frame(NEIGHBOUR, &Frame::Request { object, ranges });
    script.frame(NEIGHBOUR, &Frame::Unavailable { object });
    script.data(PARENT, 3, 1).idle(100);
    script.done()
}

fn silent_source_with_supplier() -> Value {
    let name = "a silent parent is helped out by the supplier, and left when it is dead";
    let mut script = Script::under_parent(name, &[CHILD]);
    script.supplier(NEIGHBOUR);
    script.link(CHILD).subscribed(CHILD, None, 0, 1);
    script.idle_with(NEIGHBOUR, 1_500);
    script.feed("opened").said("header").feed("caught_up");
    for sequence in 3..=7 {
        script.said(&format!("s{sequence}"));
        for chunk in 0..3 {
            script.idle(50).data(NEIGHBOUR, sequence, chunk);
        }
        script.idle_with(NEIGHBOUR, 1_800);
    }
    script.done()
}

fn silent_source_without_supplier() -> Value {
    let name = "a silent parent without a supplier: the CDN serves by range";
    let mut script = Script::under_parent(name, &[CHILD]);
    script.link(CHILD).subscribed(CHILD, None, 0, 1);
    script.wait(800).statement(PARENT, "s3").data(PARENT, 3, 0);
    script.idle_with(CHILD, 1_250);
    script.started(1, true).body(1, 3, CHUNK, 88_560).fetch(1, "end");
    script.feed("opened").said("header").said("s3").feed("caught_up");
    script.idle_with(CHILD, 500).said("s4").idle_with(CHILD, 500);
    script.done()
}

fn make_before_break() -> Value {
    let name = "the parent before is kept until the link to the new one is open";
    let mut script = Script::under_parent(name, &[]);
    script.wait(100).assign(json!(id(NEIGHBOUR)), &[]);
    script.wait(200).whole(PARENT, 3);
    script.wait(100).link(NEIGHBOUR).statement(NEIGHBOUR, "master").statement(NEIGHBOUR, "header");
    script.wait(1_500).statement(PARENT, "s4").data(PARENT, 4, 0);
    script.wait(20).statement(NEIGHBOUR, "s4").data(NEIGHBOUR, 4, 1);
    script.idle(100).data(NEIGHBOUR, 4, 2).idle(200);
    // An assignment older than the current one changes nothing.
    script.step(
        json!({ "type": "assignment", "index": 1, "upload_bps": 1, "tracks": [], "children": [] }),
    );
    script.done()
}

fn back_pressure() -> Value {
    let name = "a child that takes nothing gets no more than its link holds, and hinders nobody";
    let mut script = Script::under_parent(name, &[CHILD, SECOND]);
    script.link(CHILD).link(SECOND);
    script.subscribed(CHILD, Some((1, 0)), 0, 1).subscribed(SECOND, Some((1, 0)), 0, 1);
    for _ in 0..10 {
        script.idle(50).step(json!({ "type": "buffered", "peer": id(SECOND), "bytes": 0 }));
    }
    script.wait(100).whole(PARENT, 3);
    script.step(json!({ "type": "buffered", "peer": id(CHILD), "bytes": 40_000 })).idle(100);
    script.done()
}

fn late_joiner() -> Value {
    let name = "a late joiner begins at the cursor; before the window: unavailable, then on";
    let mut script = Script::root(name, &[CHILD]);
    script.said("s3").started(2, false).body(2, 3, 0, LENGTH).fetch(2, "end");
    script.link(CHILD).subscribed(CHILD, Some((1, 1)), 0, 1).idle(200);
    script.step(json!({ "type": "buffered", "peer": id(CHILD), "bytes": 0 })).idle(200);
    script.subscribed(CHILD, Some((4, 0)), 0, 1);
    script.said("s4").started(3, false).body(3, 4, 0, LENGTH).fetch(3, "end").idle(100);
    script.frame(CHILD, &Frame::Unsubscribe { track: TrackIndex(0), stripe: 0 });
    script.said("s5").started(4, false).body(4, 5, 0, LENGTH).fetch(4, "end").idle(100);
    script.done()
}

fn late_assignment() -> Value {
    let name = "who is assigned a track after the feed has said all begins at its newest";
    let mut script = Script::new(name);
    script.step(json!({ "type": "welcome" })).feed("opened");
    for statement in ["master", "header", "s1", "s2", "s3", "s4"] {
        script.said(statement);
    }
    script.feed("caught_up").wait(50);
    script.assign(json!("cdn"), &[]).idle(200);
    script.said("s5").idle(100);
    script.done()
}

fn announced_before_signed() -> Value {
    let name = "a root reads what is announced, and relays it when it is signed";
    let mut script = Script::root(name, &[CHILD]);
    script.link(CHILD).subscribed(CHILD, Some((3, 0)), 0, 1).wait(1_500);
    let object = key_text(&segment(3));
    script.step(
        json!({ "type": "feed", "feed": "announce", "object": object, "uri": "http://cdn/3.ts" }),
    );
    script.wait(10).started(2, false).body(2, 3, 0, 70_000);
    script.wait(10).said("s3").idle(50).body(2, 3, 70_000, 80_000).fetch(2, "end").idle(100);
    script.done()
}

fn read_before_begun() -> Value {
    let name = "what was announced, read and signed before the feed has said all is played, and not missed";
    let mut script = Script::new(name);
    script.step(json!({ "type": "welcome" }));
    script.assign(json!("cdn"), &[]);
    script.wait(10).feed("opened").said("master").said("header");
    script.idle(50);
    let object = key_text(&segment(1));
    script.step(
        json!({ "type": "feed", "feed": "announce", "object": object, "uri": "http://cdn/1.ts" }),
    );
    script
        .wait(20)
        .started(1, false)
        .body(1, 1, 0, LENGTH)
        .fetch(1, "end")
        .said("s1")
        .feed("caught_up");
    script.assign(json!(id(PARENT)), &[]);
    script.link(PARENT);
    for sequence in 2..=4 {
        script.idle_with(PARENT, 2_000).whole(PARENT, sequence);
    }
    // The parent sends descriptors but no data. The peer asks the CDN when the player has played
    // nearly everything.
    for sequence in 5..=7 {
        script.idle_with(PARENT, 2_000);
        script.statement(PARENT, &format!("s{sequence}"));
    }
    script.idle_with(PARENT, 1_000);
    script.done()
}

fn half_written() -> Value {
    let name = "an object that the CDN delivered before it was complete is read again";
    let mut script = Script::root(name, &[CHILD]);
    script.link(CHILD).subscribed(CHILD, Some((3, 0)), 0, 1).wait(1_500);
    let object = key_text(&segment(3));
    script.step(
        json!({ "type": "feed", "feed": "announce", "object": object, "uri": "http://cdn/3.ts" }),
    );
    script.started(2, false).body(2, 3, 0, 70_000).fetch(2, "end").idle(50).said("s3").idle(300);
    script.started(3, false).body(3, 3, 0, LENGTH).fetch(3, "end").idle(100);
    script.done()
}

fn mismatch() -> Value {
    let name = "other bytes at the CDN than were signed are requested once, and relayed to nobody";
    let mut script = Script::root(name, &[CHILD]);
    script.link(CHILD).subscribed(CHILD, Some((3, 0)), 0, 1).wait(1_500);
    // The CDN delivers the bytes of another segment.
    script.said("s3").started(2, false).body(2, 4, 0, LENGTH).idle(250);
    script.done()
}

fn ranges_ignored() -> Value {
    let name = "an answer with the whole resource is used whole";
    let mut script = Script::under_parent(name, &[]);
    script.wait(900).statement(PARENT, "s3").data(PARENT, 3, 0);
    script.frame(PARENT, &Frame::Unavailable { object: segment(3) });
    script.idle(50).started(1, false).body(1, 3, 0, LENGTH).fetch(1, "end").idle(100);
    script.fetch(1, "failed").idle(100);
    script.done()
}

fn requests_and_cancels() -> Value {
    let name = "what is asked for by name, and what is cancelled";
    let mut script = Script::under_parent(name, &[CHILD, SECOND]);
    script.link(CHILD).link(SECOND);
    let run = |first, count| ChunkRun { first: espalier_media::ChunkIndex(first), count };
    let ranges = vec![run(0, 1), run(2, 1)];
    script.frame(CHILD, &Frame::Request { object: segment(2), ranges }).idle(50);
    script.frame(CHILD, &Frame::Request { object: segment(9), ranges: vec![run(0, 1)] });
    script.step(json!({ "type": "buffered", "peer": id(CHILD), "bytes": 0 }));
    script.subscribed(SECOND, Some((3, 0)), 0, 1).wait(700);
    let first = espalier_media::ChunkIndex(1);
    script.frame(SECOND, &Frame::Cancel { object: segment(3), first, count: 1 });
    script.whole(PARENT, 3).idle(100);
    script.done()
}

fn parent_tells_its_depth() -> Value {
    let name = "a parent tells its depth";
    let mut script = Script::under_parent(name, &[CHILD]);
    script.link(CHILD).subscribed(CHILD, None, 0, 1).wait(500);
    let upstream = Frame::Upstream { track: TrackIndex(0), stripe: 0, depth: Depth::new(3) };
    script.frame(PARENT, &upstream).idle_with(PARENT, 250);
    script.done()
}

fn player_seeks_back() -> Value {
    let name = "what was listed and is not held is fetched when the player reads it";
    let mut script = Script::root(name, &[]);
    script.wait(500).step(json!({ "type": "player_wants", "object": key_text(&segment(1)) }));
    script.started(2, false).body(2, 1, 0, LENGTH).fetch(2, "end").idle(100);
    script.said("s3").fetch(3, "failed").idle(500);
    script.done()
}

fn violations() -> Value {
    let name = "who breaks the protocol is left for a minute, whatever is assigned";
    let mut script = Script::new(name);
    script.step(json!({ "type": "welcome" }));
    script.assign(json!(id(PARENT)), &[CHILD]).mesh(json!({ "suppliers": [id(NEIGHBOUR)] }));
    script.wait(10).step(json!({ "type": "link_up", "peer": id(PARENT) }));
    script.frame(PARENT, &Frame::Unavailable { object: segment(1) });
    script.link(NEIGHBOUR).step(json!({ "type": "frame", "peer": id(NEIGHBOUR), "hex": "ff" }));
    script.step(json!({ "type": "link_failed", "peer": id(CHILD) }));
    script.link(CHILD);
    script.frame(CHILD, &Frame::Bye { reason: "tired".into() });
    script.link(CHILD).step(json!({ "type": "link_down", "peer": id(CHILD) })).idle(100);
    script.wait(60_000).step(json!({ "type": "timeout" }));
    script.done()
}
