//! Runs a case: reads its inputs from JSON, and writes the commands as lines of text.

use std::time::Duration;

use bytes::Bytes;
use espalier_media::{ObjectKey, ObjectKind, Place, Statement, TrackIndex, TrustedKeys};
use espalier_peer_core::frame::{DataHeader, Frame};
use espalier_peer_core::{
    Assignment, CdnAccess, CdnLease, ChildAssignment, Command, EngineConfig, Event, FeedEvent,
    FetchId, FetchUpdate, Generation, HeldEdge, LinkDown, LinkSide, Mesh, PeerId, Publication,
    RelayEngine, Snapshot, Source, TrackAssignment, TrackName, Welcome,
};
use serde_json::{Value, json};

pub(crate) fn unhex(text: &str) -> Bytes {
    let digit = |i: usize| u8::from_str_radix(&text[i..i + 2], 16).expect("hexadecimal");
    (0..text.len()).step_by(2).map(digit).collect::<Vec<_>>().into()
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns an object's bytes from a position on: `(position + 13 × sequence) mod 251`.
pub(crate) fn content(key: &ObjectKey, from: u64, length: u64) -> Bytes {
    let start = usize::try_from((from + 13 * key.sequence) % 251).expect("small");
    let end = start + usize::try_from(length).expect("short");
    Bytes::from(Vec::from_iter(0..251).repeat(end.div_ceil(251))).slice(start..end)
}

fn chunk_size(key: &ObjectKey) -> u64 {
    key.kind.chunk_size() as u64
}

fn kind(kind: ObjectKind) -> &'static str {
    match kind {
        ObjectKind::Segment => "segment",
        ObjectKind::Init => "init",
        ObjectKind::Part => "part",
    }
}

pub(crate) fn key_text(key: &ObjectKey) -> String {
    let (track, epoch, sequence, part) = (key.track.0, key.epoch, key.sequence, key.part);
    format!("{track}/{epoch}/{}/{sequence}/{part}", kind(key.kind))
}

fn key(text: &str) -> ObjectKey {
    let parts: Vec<&str> = text.split('/').collect();
    let number = |i: usize| parts[i].parse::<u32>().expect("a number");
    ObjectKey {
        track: TrackIndex(number(0)),
        epoch: number(1),
        kind: match parts[2] {
            "segment" => ObjectKind::Segment,
            "init" => ObjectKind::Init,
            _ => ObjectKind::Part,
        },
        sequence: parts[3].parse().expect("a number"),
        part: number(4),
    }
}

fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap_or_else(|| panic!("{name} in {value}"))
}

fn number(value: &Value, name: &str) -> u64 {
    value[name].as_u64().unwrap_or_else(|| panic!("{name} in {value}"))
}

fn small(value: &Value, name: &str) -> u8 {
    u8::try_from(number(value, name)).expect("small")
}

fn peer(value: &Value) -> PeerId {
    text(value, "peer").parse().expect("a peer")
}

fn source(value: &Value) -> Option<Source> {
    value.as_str().map(|text| match text {
        "cdn" => Source::Cdn,
        peer => Source::Peer(peer.parse().expect("a peer")),
    })
}

#[expect(clippy::unwrap_used, reason = "the names in tests are valid")]
fn track_name(name: &str) -> TrackName {
    name.parse().unwrap()
}

fn assignment(value: &Value) -> Assignment {
    let list = |name: &str| value[name].as_array().cloned().unwrap_or_default();
    Assignment {
        generation: Generation { incarnation: 1, term: 1, index: number(value, "index") },
        tracks: list("tracks")
            .iter()
            .map(|track| TrackAssignment {
                track: track_name(text(track, "track")),
                stripe: small(track, "stripe"),
                stripes: small(track, "stripes"),
                source: source(&track["source"]),
                make_before_break: track["make_before_break"] == true,
            })
            .collect(),
        children: list("children")
            .iter()
            .map(|child| ChildAssignment {
                track: track_name(text(child, "track")),
                stripe: small(child, "stripe"),
                peer: peer(child),
            })
            .collect(),
        cdn_lease: value["cdn_lease"].as_object().map(|_| {
            let lease = &value["cdn_lease"];
            CdnLease {
                rate_bps: number(lease, "rate_bps"),
                burst_bytes: number(lease, "burst_bytes"),
                lifetime: Duration::from_millis(number(lease, "lifetime_ms")),
            }
        }),
        is_alone_in_lan: value["alone_in_lan"] == true,
        mesh: mesh(&value["mesh"]),
    }
}

fn frame(value: &Value) -> Bytes {
    if let Some(frame) = value["hex"].as_str() {
        return unhex(frame);
    }
    let data = &value["data"];
    let (object, offset) = (key(text(data, "object")), number(data, "offset"));
    let chunk = u32::try_from(number(data, "chunk")).expect("small");
    let at = u64::from(chunk) * chunk_size(&object) + offset;
    let mut bytes = content(&object, at, number(data, "length")).to_vec();
    if data["corrupt"] == true {
        bytes[0] ^= 1;
    }
    let header = DataHeader {
        object,
        chunk: espalier_media::ChunkIndex(chunk),
        offset: u32::try_from(offset).expect("small"),
        stripe: small(data, "stripe"),
    };
    Frame::Data(header, bytes.into()).encode().to_bytes()
}

fn feed(suite: &Value, event: &Value) -> FeedEvent {
    match text(event, "feed") {
        "opened" => FeedEvent::Opened,
        "caught_up" => FeedEvent::CaughtUp,
        "lost" => FeedEvent::Lost,
        "located" => FeedEvent::Located(key(text(event, "object"))),
        "announce" => FeedEvent::Announce {
            object: key(text(event, "object")),
            uri: text(event, "uri").into(),
            byte_range: None,
        },
        "statement" => {
            FeedEvent::Statement(unhex(text(&suite["statements"], text(event, "statement"))))
        }
        other => panic!("feed event {other}"),
    }
}

fn fetch(event: &Value) -> FetchUpdate {
    match text(event, "update") {
        "started" => FetchUpdate::Started { partial: event["partial"] == true, length: None },
        "body" => {
            let object = key(text(event, "object"));
            FetchUpdate::Body(content(&object, number(event, "from"), number(event, "length")))
        }
        "sent" => FetchUpdate::Sent,
        "end" => FetchUpdate::End,
        _ => FetchUpdate::Failed { status: None, reason: "it failed".into() },
    }
}

fn event(suite: &Value, event: &Value) -> Event {
    match text(event, "type") {
        "welcome" => Event::SessionWelcomed(Welcome {
            incarnation: 1,
            keys: TrustedKeys::from_encoded([&unhex(text(suite, "public_key"))[..]])
                .expect("a key"),
        }),
        "assignment" => Event::Assignment {
            assignment: assignment(event),
            upload_bps: number(event, "upload_bps"),
        },
        "link_up" => Event::LinkUp { peer: peer(event) },
        "link_failed" => Event::LinkFailed { peer: peer(event), reason: "no way".into() },
        "link_down" => Event::LinkDown { peer: peer(event), reason: LinkDown::Lost },
        "frame" => Event::Frame { peer: peer(event), bytes: frame(event) },
        "statement_frame" => {
            let encoded = unhex(text(&suite["statements"], text(event, "statement")));
            let part = espalier_peer_core::frame::StatementPart {
                offset: 0,
                total: u32::try_from(encoded.len()).expect("short"),
                bytes: encoded,
            };
            Event::Frame { peer: peer(event), bytes: Frame::Statement(part).encode().to_bytes() }
        }
        "ping" => Event::Ping { peer: peer(event), bytes: unhex(text(event, "hex")) },
        "buffered" => Event::Buffered { peer: peer(event), bytes: number(event, "bytes") },
        "feed" => Event::Feed(feed(suite, event)),
        "fetch" => Event::Fetch { id: FetchId(number(event, "id")), update: fetch(event) },
        "player_wants" => Event::PlayerWants {
            object: key(text(event, "object")),
            within: event["within"].as_u64().map(Duration::from_millis),
        },
        "player" => Event::Player { is_present: event["isPresent"] == true },
        "player_seeks" => Event::PlayerSeeks(Place::at(TrackIndex(0), number(event, "sequence"))),
        "player_loaded" => {
            Event::PlayerLoaded(content(&key(text(event, "object")), 0, number(event, "length")))
        }
        "player_fetches" => Event::PlayerFetches { object: key(text(event, "object")) },
        "player_measured" => Event::PlayerMeasured {
            length: number(event, "length"),
            latency: Duration::from_millis(number(event, "latency")),
            transfer: Duration::from_millis(number(event, "transfer")),
        },
        "tracks_wanted" => Event::TracksWanted {
            tracks: serde_json::from_value(event["tracks"].clone()).expect("names"),
        },
        "session_lost" => Event::SessionLost,
        "timeout" => Event::Timeout,
        other => panic!("event {other}"),
    }
}

fn shown_source(source: Source) -> String {
    match source {
        Source::Cdn => "cdn".into(),
        Source::Peer(peer) => peer.to_string(),
    }
}

fn shown_frame(bytes: Bytes) -> String {
    match Frame::decode(bytes.clone()) {
        Ok(Frame::Data(header, data)) => {
            let at =
                u64::from(header.chunk.0) * chunk_size(&header.object) + u64::from(header.offset);
            let whole = content(&header.object, at, data.len() as u64) == data;
            let (object, chunk) = (key_text(&header.object), header.chunk.0);
            let (offset, stripe, length) = (header.offset, header.stripe, data.len());
            format!("data {object} {chunk} {offset} {stripe} {length} {whole}")
        }
        Ok(_) | Err(_) => hex(&bytes),
    }
}

fn shown_publication(publication: &Publication) -> String {
    match publication {
        Publication::Header(header) => match &**header {
            Statement::Master(master) => format!("header master {}", master.revision),
            Statement::Track(header) => {
                format!("header track {} {}", header.track.0, header.from_sequence)
            }
            Statement::Object(_) => panic!("no header"),
        },
        Publication::Listed(listed) => {
            let descriptor = listed.as_object().expect("a descriptor");
            format!("listed {}", key_text(&descriptor.key))
        }
        Publication::Overheard(_) => panic!("only native peers overhear"),
        Publication::Chunk { object, index, bytes } => {
            let at = u64::from(index.0) * chunk_size(object);
            let whole = content(object, at, bytes.len() as u64) == *bytes;
            format!("chunk {} {} {} {whole}", key_text(object), index.0, bytes.len())
        }
        Publication::Complete { object, at, from } => {
            let (parent, others, cdn) = (from.parent_bytes, from.standby_bytes, from.cdn_bytes);
            let object = key_text(object);
            format!("complete {object} {} {parent} {others} {cdn}", at.as_millis())
        }
        Publication::Bypass { track, active } => format!("bypass {track} {active}"),
        Publication::Evicted { object } => format!("evicted {}", key_text(object)),
        Publication::Lost { object } => format!("lost {}", key_text(object)),
    }
}

fn shown(command: Command) -> String {
    match command {
        Command::Connect { peer, side } => match side {
            LinkSide::Offer => format!("connect {peer} offer"),
            LinkSide::Await => format!("connect {peer} await"),
        },
        Command::AddConnections { peer } => format!("add_connections {peer}"),
        Command::Disconnect { peer } => format!("disconnect {peer}"),
        Command::SendFrame { peer, frame } => {
            format!("frame {peer} {}", shown_frame(frame.to_bytes()))
        }
        Command::SendPing { peer, bytes } => format!("ping {peer} {}", hex(&bytes)),
        Command::Fetch(request) => {
            let range = request.range.map_or("-".into(), |r| format!("{}+{}", r.offset, r.length));
            let (id, object) = (request.id.0, key_text(&request.object));
            format!("fetch {id} {object} {} {range}", request.uri)
        }
        Command::CancelFetch { id } => format!("cancel_fetch {}", id.0),
        Command::OpenFeed => "open_feed".into(),
        Command::MoveFeed(places) => format!("move_feed {}", places.len()),
        Command::Restore(object) => format!("restore {}", key_text(&object)),
        Command::CloseFeed => "close_feed".into(),
        Command::Publish(publication) => format!("publish {}", shown_publication(&publication)),
        Command::Acknowledge { generation } => format!("acknowledge {}", generation.index),
        Command::ReportLink { report, .. } => {
            let state = format!("{:?}", report.state).to_lowercase();
            format!("link {} {state}", report.neighbour)
        }
        Command::ReportSource(report) => {
            let (track, source) = (report.track, shown_source(report.source));
            let state = format!("{:?}", report.state).to_lowercase();
            format!("source {track} {} {source} {state}", report.stripe)
        }
        Command::ReportTracksWanted { tracks } => {
            format!("wants {}", tracks.iter().map(|it| it.as_str()).collect::<Vec<_>>().join(","))
        }
    }
}

/// Returns what the engine reports about bytes, the player and its place among the peers.
fn figures(engine: &RelayEngine, now: Duration) -> Value {
    let Snapshot { counters, playout, upload_bps, span, .. } = engine.snapshot(now);
    let ms = |time: Duration| u64::try_from(time.as_millis()).expect("short");
    json!({
        "bytes_from_cdn": counters.bytes_from_cdn,
        "bytes_from_peers": counters.bytes_from_peers,
        "duplicate_bytes": counters.duplicate_bytes,
        "buffer_ms": ms(playout.buffer),
        "latency_ms": ms(playout.latency),
        "stalls": playout.stalls,
        "upload_bps": upload_bps,
        "span": span.map(|span| format!("{} {} {}", span.track, span.first, span.position)),
        "held": Vec::from_iter(engine.held().edges.iter().map(shown_edge)),
    })
}

fn shown_edge(edge: &HeldEdge) -> String {
    let children = Vec::from_iter(edge.children.iter().map(PeerId::to_string));
    format!("{} {} {} [{}]", edge.track, edge.stripe, shown_source(edge.source), children.join(","))
}

/// Returns the engine's commands for each step of a case, and its figures after the last one.
pub(crate) fn play(suite: &Value, case: &Value) -> (Vec<Vec<String>>, Value) {
    let mut config = EngineConfig::new(text(case, "peer").parse().expect("a peer"), "demo");
    config.ring_bytes = case["ring_bytes"].as_u64().unwrap_or(32 << 20);
    config.prefetch_bytes = 16 << 20;
    config.upload_is_limited = case["unlimited"].is_null();
    config.default_lease =
        CdnLease { rate_bps: 8_000_000, burst_bytes: 8 << 20, lifetime: Duration::MAX };
    let mut engine = RelayEngine::new(config);
    let steps = case["steps"].as_array().expect("steps");
    let step = |step: &Value| {
        let now = Duration::from_millis(number(step, "at"));
        for _ in 0..step["times"].as_u64().unwrap_or(1) {
            engine.handle(event(suite, &step["event"]), now);
        }
        // Only the native engine publishes this.
        let is_shared =
            |command: &Command| !matches!(command, Command::Publish(Publication::Overheard(_)));
        core::iter::from_fn(|| engine.poll_command()).filter(is_shared).map(shown).collect()
    };
    let outputs = steps.iter().map(step).collect();
    let last = steps.last().expect("a step");
    let end = Duration::from_millis(number(last, "at"));
    (outputs, figures(&engine, end))
}

/// Adds the engine's commands to each step as the expected result.
pub(crate) fn fill(mut suite: Value) -> Value {
    let cases = suite["cases"].as_array().expect("cases").clone();
    let filled = cases.into_iter().map(|mut case| {
        let (outputs, figures) = play(&suite, &case);
        let steps = case["steps"].as_array_mut().expect("steps");
        for (step, outputs) in steps.iter_mut().zip(outputs) {
            step["expect"] = json!(outputs);
        }
        if let Some(expected) = case.get_mut("figures") {
            *expected = figures;
        }
        case
    });
    let filled: Vec<Value> = filled.collect();
    suite["cases"] = json!(filled);
    suite
}

fn mesh(value: &Value) -> Mesh {
    let ids = |name: &str| {
        value[name]
            .as_array()
            .into_iter()
            .flatten()
            .map(|it| peer(&json!({ "peer": it })))
            .collect()
    };
    let cdn = match value["cdn"].as_str() {
        Some("seed") => CdnAccess::Seed,
        Some("closed") => CdnAccess::Closed,
        _ => CdnAccess::Open,
    };
    Mesh {
        suppliers: ids("suppliers"),
        takers: ids("takers"),
        serves_all: value["serves_all"] == true,
        is_unmarked: false,
        cdn,
    }
}
