//! Builds the conformance cases: their signed statements and their steps.

use std::time::Duration;

use espalier_media::{
    ByteRange, Descriptor, MasterHeader, ObjectHasher, ObjectKey, SignedStatement, Statement,
    StatementKey, Track, TrackHeader, TrackIndex, TrackKind,
};
use espalier_peer_core::PeerId;
use espalier_peer_core::frame::{Cursor, Frame, Hello, Ping, Subscribe};
use serde_json::{Map, Value, json};

use super::replay::{content, hex, key_text};
use super::seeks::answer_seeks;

pub(super) const SELF: u64 = 0x10;
pub(super) const PARENT: u64 = 0x01;
pub(super) const NEIGHBOUR: u64 = 0x02;
pub(super) const CHILD: u64 = 0x20;
pub(super) const SECOND: u64 = 0x21;
/// Three chunks: two full ones and a shorter one.
pub(super) const LENGTH: u64 = 150_000;
pub(super) const CHUNK: u64 = 61_440;
pub(super) const MBIT: u64 = 1_000_000;
/// The first half of a nonce that asks for the time of arrival.
pub(super) const TIMED: u64 = 0x7469_6d65;

pub(super) fn id(peer: u64) -> String {
    PeerId(peer).to_string()
}

pub(super) fn segment(sequence: u64) -> ObjectKey {
    ObjectKey::segment(TrackIndex(0), 0, sequence)
}

pub(super) fn sign(statement: Statement) -> String {
    let key = StatementKey::from_seed(&[7; 32]);
    let signed = SignedStatement::sign(statement, &key).expect("a statement");
    hex(signed.encoded())
}

pub(super) fn descriptor(key: ObjectKey, byte_range: Option<ByteRange>) -> Statement {
    let mut hasher = ObjectHasher::new();
    hasher.push(&content(&key, 0, LENGTH)).expect("short");
    let hashed = hasher.finish();
    Statement::Object(Descriptor {
        key,
        length: hashed.length,
        chunk_hashes: hashed.chunk_hashes,
        is_unread: false,
        duration: Duration::from_secs(2),
        program_date_time_ms: None,
        lines: vec!["#EXTINF:2,".into()],
        key_lines: Vec::new(),
        init_sequence: None,
        discontinuity_sequence: 0,
        uri: format!("http://cdn/{}.ts", key.sequence),
        byte_range,
    })
}

pub(super) fn statements() -> Value {
    let mut all = Map::new();
    let master = Statement::Master(MasterHeader {
        revision: 1,
        tracks: vec![Track {
            index: TrackIndex(0),
            name: "main".into(),
            uri: "http://cdn/main.m3u8".into(),
            bandwidth_bps: 0,
            kind: TrackKind::Variant,
            group: String::new(),
            plays_with: Vec::new(),
            default_rendition: false,
            backup_uris: Vec::new(),
        }],
        playlist: String::new(),
    });
    let header = Statement::Track(TrackHeader {
        track: TrackIndex(0),
        epoch: 0,
        from_sequence: 0,
        target_duration: Duration::from_secs(2),
        lines: vec!["#EXT-X-VERSION:3".into()],
        window_segments: 6,
        end_sequence: None,
    });
    all.insert("master".into(), sign(master).into());
    all.insert("header".into(), sign(header).into());
    for sequence in 1..=14 {
        let statement = sign(descriptor(segment(sequence), None));
        all.insert(format!("s{sequence}"), statement.into());
    }
    let mut forged = sign(descriptor(segment(14), None));
    // The last digits are the key's id. The signature precedes them.
    forged.replace_range(forged.len() - 24..forged.len() - 22, "00");
    all.insert("forged".into(), forged.into());
    super::parts::statements(&mut all);
    super::reads::statements(&mut all);
    super::whole::statements(&mut all);
    super::epochs::statements(&mut all);
    super::unread::statements(&mut all);
    all.into()
}

/// A case under construction.
pub(super) struct Script {
    name: &'static str,
    at: u64,
    index: u64,
    steps: Vec<Value>,
    /// The peers that answer SEEK.
    pub(super) answering: Vec<u64>,
    /// The size of the ring, if it differs from the default.
    pub(super) ring_bytes: Option<u64>,
    /// The CDN lease in later assignments; null if they contain none.
    pub(super) lease: Value,
    /// Whether the case also defines the engine's figures after the last step.
    pub(super) has_figures: bool,
}

impl Script {
    pub(super) fn new(name: &'static str) -> Self {
        Self {
            name,
            at: 0,
            index: 0,
            steps: Vec::new(),
            answering: Vec::new(),
            ring_bytes: None,
            lease: Value::Null,
            has_figures: false,
        }
    }

    pub(super) fn step(&mut self, event: Value) -> &mut Self {
        self.steps.push(json!({ "at": self.at, "event": event }));
        self
    }

    /// Repeats the last step, so that it happens so many times.
    pub(super) fn times(&mut self, times: u64) -> &mut Self {
        if let Some(last) = self.steps.last_mut() {
            last["times"] = json!(times);
        }
        self
    }

    pub(super) fn wait(&mut self, ms: u64) -> &mut Self {
        self.at += ms;
        self
    }

    /// Lets time pass in steps of 50 ms.
    pub(super) fn idle(&mut self, ms: u64) -> &mut Self {
        self.idle_in_steps(ms, 50)
    }

    /// The engine takes a step that ends after its timeout for lag.
    pub(super) fn idle_in_steps(&mut self, ms: u64, step: u64) -> &mut Self {
        for _ in 0..ms / step {
            self.wait(step).step(json!({ "type": "timeout" }));
        }
        self
    }

    /// The same with a ping from another peer every 250 ms.
    pub(super) fn idle_with(&mut self, peer: u64, ms: u64) -> &mut Self {
        for turn in 0..ms / 250 {
            self.idle(200).wait(50);
            let hex = format!("10{turn:016x}");
            self.step(json!({ "type": "ping", "peer": id(peer), "hex": hex }));
        }
        self
    }

    /// Answers a ping, with the present time if its nonce asks for that.
    pub(super) fn pong(&mut self, peer: u64, nonce: u64) -> &mut Self {
        let first = if nonce >> 32 == TIMED { self.at * 10 } else { nonce >> 32 };
        let hex = hex(&Ping::Pong(first << 32 | nonce & 0xffff_ffff).encode());
        self.step(json!({ "type": "ping", "peer": id(peer), "hex": hex }))
    }

    pub(super) fn tracks(&mut self, tracks: Value, children: Value, upload: u64) -> &mut Self {
        self.index += 1;
        let index = self.index;
        self.step(json!({ "type": "assignment", "index": index, "upload_bps": upload,
            "tracks": tracks, "children": children, "cdn_lease": self.lease }))
    }

    pub(super) fn assign(&mut self, source: Value, children: &[u64]) -> &mut Self {
        let track = json!({ "track": "main", "stripe": 0, "stripes": 1, "source": source,
            "make_before_break": true });
        let child = |peer: &u64| json!({ "track": "main", "stripe": 0, "peer": id(*peer) });
        let children: Vec<Value> = children.iter().map(child).collect();
        self.tracks(json!([track]), json!(children), 20 * MBIT)
    }

    pub(super) fn frame(&mut self, peer: u64, frame: &Frame) -> &mut Self {
        let hex = hex(&frame.encode().to_bytes());
        self.step(json!({ "type": "frame", "peer": id(peer), "hex": hex }))
    }

    pub(super) fn statement(&mut self, peer: u64, name: &str) -> &mut Self {
        self.step(json!({ "type": "statement_frame", "peer": id(peer), "statement": name }))
    }

    pub(super) fn data(&mut self, peer: u64, sequence: u64, chunk: u64) -> &mut Self {
        let length = CHUNK.min(LENGTH - chunk * CHUNK);
        self.fragment(peer, sequence, chunk, 0, length, false)
    }

    pub(super) fn fragment(
        &mut self,
        peer: u64,
        sequence: u64,
        chunk: u64,
        offset: u64,
        length: u64,
        corrupt: bool,
    ) -> &mut Self {
        let object = key_text(&segment(sequence));
        self.step(json!({ "type": "frame", "peer": id(peer), "data": { "object": object,
            "chunk": chunk, "offset": offset, "length": length, "stripe": 0, "corrupt": corrupt } }))
    }

    /// Sends the statement and all chunks of a segment.
    pub(super) fn whole(&mut self, peer: u64, sequence: u64) -> &mut Self {
        self.statement(peer, &format!("s{sequence}"));
        for chunk in 0..3 {
            self.wait(20).data(peer, sequence, chunk);
        }
        self
    }

    /// Sends all chunks of an object.
    pub(super) fn chunks(&mut self, peer: u64, object: ObjectKey, length: u64) -> &mut Self {
        let size = object.kind.chunk_size() as u64;
        for chunk in 0..length.div_ceil(size) {
            self.wait(20).chunk(peer, object, length, chunk);
        }
        self
    }

    /// Sends a chunk of an object with this length.
    pub(super) fn chunk(
        &mut self,
        peer: u64,
        object: ObjectKey,
        length: u64,
        chunk: u64,
    ) -> &mut Self {
        let size = object.kind.chunk_size() as u64;
        let length = size.min(length - chunk * size);
        self.step(json!({ "type": "frame", "peer": id(peer), "data": { "object": key_text(&object),
            "chunk": chunk, "offset": 0, "length": length, "stripe": 0, "corrupt": false } }))
    }

    /// Answers a request to the CDN with a whole object.
    pub(super) fn answer(&mut self, fetch: u64, object: ObjectKey, length: u64) -> &mut Self {
        let object = key_text(&object);
        self.started(fetch, false).step(
            json!({ "type": "fetch", "id": fetch, "update": "body", "object": object, "from": 0, "length": length }),
        );
        self.fetch(fetch, "end")
    }

    /// Tells the engine that these peers have received everything.
    pub(super) fn received(&mut self, peers: &[u64]) -> &mut Self {
        for peer in peers {
            self.step(json!({ "type": "buffered", "peer": id(*peer), "bytes": 0 }));
        }
        self
    }

    pub(super) fn feed(&mut self, what: &str) -> &mut Self {
        self.step(json!({ "type": "feed", "feed": what }))
    }

    pub(super) fn said(&mut self, statement: &str) -> &mut Self {
        self.step(json!({ "type": "feed", "feed": "statement", "statement": statement }))
    }

    pub(super) fn fetch(&mut self, fetch: u64, update: &str) -> &mut Self {
        self.step(json!({ "type": "fetch", "id": fetch, "update": update }))
    }

    pub(super) fn started(&mut self, fetch: u64, partial: bool) -> &mut Self {
        self.step(json!({ "type": "fetch", "id": fetch, "update": "started", "partial": partial }))
    }

    pub(super) fn body(&mut self, fetch: u64, sequence: u64, from: u64, length: u64) -> &mut Self {
        let object = key_text(&segment(sequence));
        self.step(json!({ "type": "fetch", "id": fetch, "update": "body", "object": object,
            "from": from, "length": length }))
    }

    /// Repeats the last assignment with another mesh.
    pub(super) fn mesh(&mut self, mesh: Value) -> &mut Self {
        let last = self.steps.iter().rfind(|it| it["event"]["type"] == "assignment");
        let mut event = last.expect("an assignment")["event"].clone();
        event["mesh"] = mesh;
        self.step(event)
    }

    /// Opens a link. Unless the peer is a child or silent, it answers each SEEK with all chunks.
    pub(super) fn link(&mut self, peer: u64) -> &mut Self {
        self.answering.push(peer);
        self.plain_link(peer)
    }

    /// Opens a link to a peer that sends only what the case says.
    pub(super) fn plain_link(&mut self, peer: u64) -> &mut Self {
        self.step(json!({ "type": "link_up", "peer": id(peer) }));
        self.frame(
            peer,
            &Frame::Hello(Hello {
                min_version: 1,
                max_version: 3,
                peer: PeerId(peer),
                channel: "demo".into(),
            }),
        )
    }

    pub(super) fn subscribed(
        &mut self,
        peer: u64,
        cursor: Option<(u64, u32)>,
        stripe: u8,
        stripes: u8,
    ) -> &mut Self {
        let cursor = cursor.map(|(sequence, chunk)| Cursor {
            object: segment(sequence),
            chunk: espalier_media::ChunkIndex(chunk),
        });
        let track = TrackIndex(0);
        self.frame(
            peer,
            &Frame::Subscribe(Subscribe { track, stripe, stripes, forwards: false, cursor }),
        )
    }

    /// Creates a peer that has received two segments from its parent.
    pub(super) fn under_parent(name: &'static str, children: &[u64]) -> Self {
        let mut script = Self::new(name);
        script.step(json!({ "type": "welcome" }));
        script.assign(json!(id(PARENT)), children);
        script.wait(100).link(PARENT);
        for statement in ["master", "header", "s1"] {
            script.statement(PARENT, statement);
        }
        for chunk in 0..3 {
            script.wait(20).data(PARENT, 1, chunk);
        }
        script.wait(1_000).whole(PARENT, 2);
        script
    }

    /// Gives the peer a supplier, and opens the link to it.
    pub(super) fn supplier(&mut self, peer: u64) -> &mut Self {
        self.mesh(json!({ "suppliers": [id(peer)] })).link(peer)
    }

    /// Creates a root that has read its first segment.
    pub(super) fn root(name: &'static str, children: &[u64]) -> Self {
        let mut script = Self::new(name);
        script.step(json!({ "type": "welcome" }));
        script.assign(json!("cdn"), children);
        script.wait(10).feed("opened");
        for statement in ["master", "header", "s1", "s2"] {
            script.said(statement);
        }
        script.feed("caught_up");
        script.wait(20).started(1, false).body(1, 2, 0, 100_000);
        script.wait(20).body(1, 2, 100_000, 50_000).fetch(1, "end");
        script
    }

    pub(super) fn done(&self) -> Value {
        let mut case = json!({ "name": self.name, "peer": id(SELF), "ring_bytes": self.ring_bytes, "steps": self.steps });
        if self.has_figures {
            case["figures"] = Value::Null;
        }
        answer_seeks(&mut case, &self.answering);
        case
    }
}
