//! The stream of a recorded case, as the signer and the viewer's own playlists describe it.

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{
    ChunkHashes, Descriptor, MasterHeader, ObjectKey, ObjectKind, Statement, Track, TrackIndex,
    TrackKind, chunk_hash,
};
use serde_json::Value;

pub(super) const MASTER: &str = "https://cdn.example/live/master.m3u8";
pub(super) const SEGMENT: Duration = Duration::from_secs(2);
const FOLDER: &str = "https://cdn.example/live";

/// Objects are counted from 1. With parts, each of them is a part.
pub(super) struct Stream {
    bitrates: Vec<u64>,
    /// The number of objects in a segment.
    parts: u64,
    is_recording: bool,
    /// The step that has listed each object.
    pub(super) listed: Vec<Value>,
    /// How many further segments a recording lists.
    pub(super) ahead: usize,
}

impl Stream {
    pub(super) fn new(case: &Value) -> Self {
        Self {
            bitrates: serde_json::from_value(case["renditions"].clone()).unwrap_or(vec![400_000]),
            parts: if case["has_parts"] == true { 4 } else { 1 },
            is_recording: case["is_recording"] == true,
            listed: Vec::new(),
            ahead: 0,
        }
    }

    pub(super) fn renditions(&self) -> std::ops::Range<u32> {
        0..self.bitrates.len().try_into().unwrap()
    }

    pub(super) fn duration(&self) -> Duration {
        SEGMENT / u32::try_from(self.parts).unwrap()
    }

    pub(super) fn bytes(&self, number: u64) -> Bytes {
        let length = if self.parts > 1 { 20_000 } else { 100_000 };
        vec![number.try_into().unwrap(); length].into()
    }

    pub(super) fn key(&self, rendition: u32, number: u64) -> ObjectKey {
        let track = TrackIndex(rendition);
        if self.parts == 1 {
            return ObjectKey::segment(track, 0, number);
        }
        let segment = ObjectKey::segment(track.parts(), 0, (number - 1) / self.parts + 1);
        let part = ((number - 1) % self.parts).try_into().unwrap();
        ObjectKey { kind: ObjectKind::Part, part, ..segment }
    }

    fn url(&self, rendition: u32, number: u64) -> String {
        let ObjectKey { sequence, part, .. } = self.key(rendition, number);
        let part = if self.parts > 1 { format!(".{part}") } else { String::new() };
        format!("{FOLDER}/v{rendition}-{sequence}{part}.m4s")
    }

    pub(super) fn master_header(&self) -> Statement {
        let track = |(index, bandwidth_bps): (u32, &u64)| Track {
            index: TrackIndex(index),
            name: format!("v{index}"),
            uri: format!("{FOLDER}/v{index}.m3u8"),
            backup_uris: Vec::new(),
            bandwidth_bps: *bandwidth_bps,
            kind: TrackKind::Variant,
            group: String::new(),
            plays_with: Vec::new(),
            default_rendition: false,
        };
        let tracks = (0..).zip(&self.bitrates).map(track).collect();
        Statement::Master(MasterHeader { revision: 1, tracks, playlist: String::new() })
    }

    pub(super) fn descriptor(&self, rendition: u32, number: u64) -> Descriptor {
        let key = self.key(rendition, number);
        let bytes = self.bytes(number);
        let hashes: Vec<u8> = bytes.chunks(key.kind.chunk_size()).flat_map(chunk_hash).collect();
        Descriptor {
            key,
            length: bytes.len() as u64,
            chunk_hashes: ChunkHashes::from_concatenated(hashes.into()).unwrap(),
            is_unread: false,
            duration: self.duration(),
            program_date_time_ms: None,
            lines: Vec::new(),
            key_lines: Vec::new(),
            init_sequence: None,
            discontinuity_sequence: 0,
            uri: self.url(rendition, number),
            byte_range: None,
        }
    }

    /// Returns the viewer's own playlist at a URL.
    pub(super) fn playlist(&self, url: &str) -> String {
        let mut text = "#EXTM3U\n".to_owned();
        if let Some(rendition) = self.renditions().find(|at| url.ends_with(&format!("v{at}.m3u8")))
        {
            return text + &self.media_playlist(rendition);
        }
        for (index, bps) in self.bitrates.iter().enumerate() {
            writeln!(text, "#EXT-X-STREAM-INF:BANDWIDTH={bps}\nv{index}.m3u8").unwrap();
        }
        text
    }

    fn media_playlist(&self, rendition: u32) -> String {
        let mut text = "#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:1\n".to_owned();
        if self.parts > 1 {
            text += "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1.5\n";
            text += "#EXT-X-PART-INF:PART-TARGET=0.5\n";
        }
        let mut discontinuity = &Value::Null;
        let ahead =
            std::iter::repeat_n(&Value::Null, if self.is_recording { self.ahead } else { 0 });
        for (number, step) in (1..).zip(self.listed.iter().chain(ahead)) {
            if std::mem::replace(&mut discontinuity, &step["discontinuity"]) != discontinuity {
                text += "#EXT-X-DISCONTINUITY\n";
            }
            let own = step["url"].as_str().map(|url| url.replace("{n}", &number.to_string()));
            let url = own.unwrap_or_else(|| self.url(rendition, number));
            if self.parts == 1 {
                writeln!(text, "#EXTINF:2,\n{url}").unwrap();
                continue;
            }
            writeln!(text, "#EXT-X-PART:DURATION=0.5,URI=\"{url}\"").unwrap();
            if number % self.parts == 0 {
                writeln!(text, "#EXTINF:2,\nv{rendition}-{}.m4s", number / self.parts).unwrap();
            }
        }
        if self.is_recording { text + "#EXT-X-ENDLIST\n" } else { text }
    }
}
