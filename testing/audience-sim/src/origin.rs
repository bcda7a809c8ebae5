//! Simulates the origin: its segments, the resources at its CDN, and the signed statements.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{
    Descriptor, MasterHeader, ObjectHasher, ObjectKey, ObjectKind, Place, SignedStatement,
    Statement, StatementKey, Track, TrackHeader, TrackIndex, TrackKind, TrustedKeys,
};
use espalier_peer_core::FeedEvent;

use crate::page::Fragment;
use crate::payload::payload;

/// The usual duration of a segment.
pub const TARGET: Duration = Duration::from_secs(2);
/// The number of segments in a playlist.
const WINDOW: u64 = 6;
/// The number of parts of a segment.
const PARTS: u64 = 4;

pub(crate) const MASTER_URL: &str = "http://cdn/master.m3u8";

/// A stream whose segments are published, listed and signed.
#[derive(Debug)]
pub struct Origin {
    pub(crate) key: StatementKey,
    /// The name of each track, and the approximate size of its segments in bytes.
    media: Vec<(String, usize)>,
    /// Whether segments need an init section.
    init: bool,
    /// The number of objects per segment: 1, or the number of its parts.
    parts: u64,
    /// Whether segments that are published in parts are also published whole.
    also_whole: bool,
    /// The size of each segment in percent of the usual one; 100 for those that are not listed.
    percents: Vec<usize>,
    published: Vec<Duration>,
    signed: BTreeMap<u64, (Duration, Vec<Bytes>)>,
    /// The duration of a segment, which is also the target duration.
    pub(crate) target: Duration,
    /// How many segments a player's playlist lists; `None` if it is a recording.
    pub(crate) listed: Option<u64>,
    /// Whether the signer reads the next segments. Otherwise it describes them without hashes.
    pub(crate) is_read: bool,
}

impl Origin {
    /// Creates an origin with one track, "main", whose segments have about `segment_bytes` bytes.
    #[must_use]
    pub fn new(segment_bytes: usize, init: bool) -> Self {
        Self::of(vec![("main".into(), segment_bytes)], init)
    }

    /// Creates an origin with these tracks. Each has a name and the approximate size of its
    /// segments in bytes.
    #[must_use]
    pub fn of(media: Vec<(String, usize)>, init: bool) -> Self {
        Self {
            key: StatementKey::from_seed(&[7; 32]),
            media,
            init,
            parts: 1,
            also_whole: false,
            percents: Vec::new(),
            published: Vec::new(),
            signed: BTreeMap::new(),
            target: TARGET,
            listed: Some(WINDOW),
            is_read: true,
        }
    }

    /// Publishes segments in four parts. Each part then counts as a segment with its own number,
    /// and has the size of one. Works without init sections and without bypass.
    #[must_use]
    pub fn in_parts(mut self) -> Self {
        self.parts = PARTS;
        self
    }

    /// Also publishes each segment whole, together with its last part. Its bytes are those of its
    /// parts.
    #[must_use]
    pub fn and_whole(mut self) -> Self {
        self.also_whole = true;
        self
    }

    /// Gives the segments these sizes, in percent of the usual one.
    pub(crate) fn varying(self, percents: Vec<usize>) -> Self {
        Self { percents, ..self }
    }

    /// Returns the time between two segments, or two parts.
    pub(crate) fn interval(&self) -> Duration {
        self.target / u32::try_from(self.parts).unwrap_or(1)
    }

    /// Returns the number of a segment or part. A segment that is published in parts has the
    /// numbers of all its parts. Other objects have none.
    pub(crate) fn numbers(&self, key: &ObjectKey) -> Range<u64> {
        let first = key.sequence * self.parts + u64::from(key.part);
        match key.kind {
            ObjectKind::Part => first..first + 1,
            ObjectKind::Segment if key.is_played() => first..first + self.parts,
            ObjectKind::Segment | ObjectKind::Init => first..first,
        }
    }

    /// Increases the number of tracks to `tracks`. Their names are "main", "track1", and so on.
    #[must_use]
    pub fn with_tracks(mut self, tracks: u32) -> Self {
        let bytes = self.media[0].1;
        let more = (1..tracks).map(|track| (format!("track{track}"), bytes));
        self.media.extend(more);
        self
    }

    /// Returns the number of tracks.
    #[must_use]
    pub fn tracks(&self) -> u32 {
        u32::try_from(self.media.len()).unwrap_or(u32::MAX)
    }

    /// Returns the names of the tracks that peers receive.
    pub(crate) fn track_names(&self) -> Vec<String> {
        let suffix = if self.parts > 1 { "-parts" } else { "" };
        let names = self.media.iter().map(|(name, _)| name);
        names.map(|name| format!("{name}{suffix}")).collect()
    }

    pub(crate) fn keys(&self) -> TrustedKeys {
        TrustedKeys::new([self.key.public_key()])
    }

    /// Returns the sequence number of the next segment.
    #[must_use]
    pub fn next_sequence(&self) -> u64 {
        self.published.len() as u64
    }

    pub(crate) fn publish(&mut self, now: Duration) {
        self.published.push(now);
    }

    /// Returns when a segment was signed. Its chunks can be verified from then on.
    #[must_use]
    pub fn signed_at(&self, sequence: u64) -> Option<Duration> {
        self.signed.get(&sequence).map(|(at, _)| *at)
    }

    /// Returns the bytes of an object.
    #[must_use]
    pub fn bytes(&self, key: &ObjectKey) -> Bytes {
        if key.kind == ObjectKind::Segment && self.parts > 1 {
            let parts =
                self.numbers(key).map(|number| self.bytes(&self.segment(key.track.0, number)));
            return parts.collect::<Vec<_>>().concat().into();
        }
        let init = key.kind == ObjectKind::Init;
        let length = if init {
            900
        } else {
            let percent = usize::try_from(key.sequence).ok().and_then(|at| self.percents.get(at));
            self.media[key.track.whole().0 as usize].1 * percent.unwrap_or(&100) / 100
                + usize::try_from(key.sequence % 7).expect("small") * 1_000
        };
        payload(key, 0, length)
    }

    pub(crate) fn length(&self, key: &ObjectKey) -> u64 {
        self.bytes(key).len() as u64
    }

    pub(crate) fn uri(key: &ObjectKey) -> String {
        format!("http://cdn/{}/{}", key.track.0, key.file_name("ts"))
    }

    pub(crate) fn has_parts(&self) -> bool {
        self.parts > 1
    }

    /// Returns the bitrate of a track whose segments or parts have so many bytes.
    fn bandwidth_bps(&self, bytes: usize) -> u64 {
        bytes as u64 * self.parts * 8 / self.target.as_secs()
    }

    /// Returns the master playlist or a media playlist.
    pub(crate) fn playlist(&self, url: &str) -> Option<String> {
        let name = url.strip_circumfix("http://cdn/", ".m3u8")?;
        let variant = |(name, bytes): &(String, usize)| {
            let bps = self.bandwidth_bps(*bytes);
            format!("#EXT-X-STREAM-INF:BANDWIDTH={bps}\nhttp://cdn/{name}.m3u8\n")
        };
        if url == MASTER_URL {
            return Some(
                self.media
                    .iter()
                    .map(variant)
                    .fold("#EXTM3U\n".to_owned(), |text, next| text + &next),
            );
        }
        let (track, _) = (0..).zip(&self.media).find(|(_, (known, _))| known == name)?;
        let target = self.target.as_secs();
        let end = self.next_sequence();
        let first = self.listed.map_or(0, |listed| (end / self.parts).saturating_sub(listed));
        let part = self.interval().as_secs_f64();
        let mut lines =
            vec![format!("#EXTM3U\n#EXT-X-TARGETDURATION:{target}\n#EXT-X-MEDIA-SEQUENCE:{first}")];
        lines.extend(self.has_parts().then(|| format!("#EXT-X-PART-INF:PART-TARGET={part}")));
        for number in first * self.parts..end {
            if self.has_parts() {
                let uri = Self::uri(&self.segment(track, number));
                lines.push(format!("#EXT-X-PART:DURATION={part},URI=\"{uri}\""));
            }
            if (number + 1).is_multiple_of(self.parts) {
                let whole = ObjectKey::segment(TrackIndex(track), 0, number / self.parts);
                lines.push(format!("#EXTINF:{target},\n{}", Self::uri(&whole)));
            }
        }
        lines.extend(self.listed.is_none().then(|| "#EXT-X-ENDLIST".to_owned()));
        Some(lines.join("\n") + "\n")
    }

    /// Returns the number of the last segment or part in a media playlist.
    pub(crate) fn last_listed(&self, playlist: &str) -> Option<u64> {
        let first = playlist.lines().find_map(|line| line.strip_prefix("#EXT-X-MEDIA-SEQUENCE:"));
        let count =
            playlist.matches(if self.has_parts() { "#EXT-X-PART:" } else { "#EXTINF:" }).count();
        (first?.parse::<u64>().ok()? * self.parts + count as u64).checked_sub(1)
    }

    pub(crate) fn resource(&self, uri: &str) -> Option<Bytes> {
        let (track, name) = uri.strip_prefix("http://cdn/")?.split_once('/')?;
        let (key, _) = ObjectKey::from_file_name(TrackIndex(track.parse().ok()?), name)?;
        let is_there = self.numbers(&key).end <= self.next_sequence();
        is_there.then(|| self.bytes(&key))
    }

    /// Returns the key of the segment or part with this number.
    pub(crate) fn segment(&self, track: u32, number: u64) -> ObjectKey {
        let track = TrackIndex(track);
        if self.parts == 1 {
            return ObjectKey::segment(track, 0, number);
        }
        let part = u32::try_from(number % self.parts).expect("small");
        ObjectKey::part(track.parts(), 0, number / self.parts, part)
    }

    /// Describes the segment or part with this number to a page.
    pub(crate) fn fragment(&self, track: u32, number: u64) -> Fragment {
        let duration = self.interval().as_secs_f64();
        Fragment {
            level: track as usize,
            sequence: number / self.parts,
            start: duration * number as f64,
            duration,
            discontinuity: 0,
            is_part: self.has_parts(),
        }
    }

    /// Returns the objects of all tracks that are published with this number.
    fn objects(&self, number: u64) -> Vec<ObjectKey> {
        let completes = self.also_whole && (number + 1).is_multiple_of(self.parts);
        let objects = |track| {
            let whole = ObjectKey::segment(TrackIndex(track), 0, number / self.parts);
            let whole = completes.then_some(whole);
            core::iter::once(self.segment(track, number)).chain(whole)
        };
        (0..self.tracks()).flat_map(objects).collect()
    }

    fn first_init(track: u32) -> ObjectKey {
        ObjectKey::init(TrackIndex(track), 0, 0)
    }

    pub(crate) fn announcements(&self, sequence: u64) -> Vec<FeedEvent> {
        let announce =
            |object| FeedEvent::Announce { object, uri: Self::uri(&object), byte_range: None };
        self.objects(sequence).into_iter().filter(|_| self.is_read).map(announce).collect()
    }

    fn descriptor(&self, key: ObjectKey, init_sequence: Option<u64>) -> Bytes {
        let bytes = if self.is_read { self.bytes(&key) } else { Bytes::new() };
        let mut hasher = ObjectHasher::of(key.kind);
        hasher.push(&bytes).expect("short");
        let hashed = hasher.finish();
        let init = key.kind == ObjectKind::Init;
        self.signed(Statement::Object(Descriptor {
            key,
            length: hashed.length,
            chunk_hashes: hashed.chunk_hashes,
            is_unread: !self.is_read,
            duration: match key.kind {
                ObjectKind::Init => Duration::ZERO,
                ObjectKind::Part => self.interval(),
                ObjectKind::Segment => self.target,
            },
            program_date_time_ms: None,
            lines: if init {
                vec!["#EXT-X-MAP:URI=\"x\"".into()]
            } else {
                vec!["#EXTINF:2.0,".into()]
            },
            key_lines: Vec::new(),
            init_sequence,
            discontinuity_sequence: 0,
            uri: Self::uri(&key),
            byte_range: None,
        }))
    }

    fn signed(&self, statement: Statement) -> Bytes {
        SignedStatement::sign(statement, &self.key).expect("valid").encoded().clone()
    }

    /// Signs a segment, and with the first one also the init section.
    pub(crate) fn sign(&mut self, sequence: u64) -> Vec<Bytes> {
        if self.signed.contains_key(&sequence) {
            return Vec::new();
        }
        let mut statements = Vec::new();
        if self.init && sequence == 0 {
            let inits = (0..self.tracks()).map(Self::first_init);
            statements.extend(inits.map(|key| self.descriptor(key, None)));
        }
        for key in self.objects(sequence) {
            statements.push(self.descriptor(key, self.init.then_some(0)));
        }
        let at =
            self.published[usize::try_from(sequence).expect("small")] + Duration::from_millis(150);
        self.signed.insert(sequence, (at, statements.clone()));
        statements
    }

    fn headers(&self) -> Vec<Bytes> {
        let track = |(index, (name, bytes)): (u32, (String, usize))| Track {
            index: TrackIndex(index),
            uri: format!("http://cdn/{name}.m3u8"),
            name,
            bandwidth_bps: self.bandwidth_bps(bytes),
            kind: TrackKind::Variant,
            group: String::new(),
            plays_with: Vec::new(),
            default_rendition: false,
            backup_uris: Vec::new(),
        };
        let master = Statement::Master(MasterHeader {
            revision: 1,
            tracks: (0..).zip(self.media.clone()).map(track).collect(),
            playlist: String::new(),
        });
        let header = |track: TrackIndex| {
            Statement::Track(TrackHeader {
                track,
                epoch: 0,
                from_sequence: 0,
                target_duration: if track.is_parts() { self.interval() } else { self.target },
                lines: vec!["#EXT-X-VERSION:3".into()],
                window_segments: 6,
                end_sequence: None,
            })
        };
        // The last object of a segment shows which tracks there are.
        let tracks = self.objects(self.parts - 1).into_iter();
        let headers = tracks.map(|key| header(key.track));
        core::iter::once(master).chain(headers).map(|said| self.signed(said)).collect()
    }

    /// Returns the place of a player's request.
    #[must_use]
    pub fn place(key: &ObjectKey) -> Place {
        Place { sequence: key.sequence, ..Place::of_url(key.track, &Self::uri(key), None) }
    }

    /// Returns what a feed at a place sends. All old segments count as hashed.
    pub(crate) fn around(&self, place: &Place) -> Vec<FeedEvent> {
        let named = ObjectKey::from_file_name(place.track, &place.file);
        let sequence = named.map_or(place.sequence, |(key, _)| key.sequence);
        let numbers = sequence.saturating_sub(Place::BEHIND)..sequence + Place::AHEAD;
        let descriptors =
            self.signed.range(numbers).map(|(_, signed)| signed.1[place.track.0 as usize].clone());
        let statements = self.headers().into_iter().chain(descriptors).map(FeedEvent::Statement);
        let located = FeedEvent::Located(self.segment(place.track.0, sequence));
        core::iter::once(located).chain(statements).collect()
    }

    /// Returns the statements that a feed sends when it is opened.
    pub(crate) fn window(&self) -> Vec<Bytes> {
        let first = self
            .signed
            .keys()
            .next_back()
            .map_or(0, |last| last / self.parts + 1)
            .saturating_sub(WINDOW)
            * self.parts;
        let mut statements = self.headers();
        if self.init && first > 0 {
            let inits =
                (0..self.tracks()).map(|track| self.descriptor(Self::first_init(track), None));
            statements.extend(inits);
        }
        statements.extend(self.signed.range(first..).flat_map(|(_, (_, s))| s.clone()));
        statements
    }
}
