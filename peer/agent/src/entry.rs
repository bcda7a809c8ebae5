//! This viewer's own addresses of the stream, for a CDN that gives each viewer different ones:
//! signed URLs, sessions, hosts.
//!
//! Descriptors contain the addresses that the signer has read. A viewer with its own URL finds the
//! same objects in its own playlists: a track by its attributes, a segment by its sequence number,
//! duration and date. The hashes in the descriptors decide whether the bytes are correct, as they
//! do for every other source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use espalier_media::hls::{self, MediaPlaylist, Playlist, Segment, Variables};
use espalier_media::{
    ByteRange, Descriptor, MasterHeader, ObjectKey, ObjectKind, TrackIndex, whole_name,
};
use reqwest::StatusCode;
use reqwest::header::RANGE;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::cdn::{CdnClient, Extent, read_playlist};
use crate::store::Store;

/// The shortest time between two reads of a playlist that lacks an object.
const AGAIN: Duration = Duration::from_millis(500);
/// How long a playlist is not read again after a failure. The signer's addresses are used in the
/// meantime.
const PAUSE: Duration = Duration::from_secs(10);
/// How many times the playlist is searched for an object. The tree may know an object before this
/// viewer's playlist lists it.
const LOOKS: usize = 4;
/// By how much two dates of the same segment may differ. Dates that are derived from others contain
/// rounding errors.
pub(crate) const SAME_DATE_MS: u64 = 1_000;
const SAME_DURATION: Duration = Duration::from_millis(50);
/// The base URL for parsing the tree's own master playlist. Nothing is requested from it.
const TREE: &str = "http://tree.invalid/";

/// The URL of a resource, and which of its bytes to read. `None`: all of them.
pub(crate) type ResourceRange = (String, Option<ByteRange>);

/// The URL that this viewer was given, and what was read from it.
#[derive(Debug)]
pub(crate) struct Entry {
    uri: String,
    http: CdnClient,
    store: Arc<Store>,
    known: Mutex<Known>,
    /// Set while this viewer's addresses are known to be the signer's.
    pub(crate) is_signers: AtomicBool,
}

#[derive(Debug, Default)]
struct Known {
    /// The URL of each track's media playlist. Empty before the first read and after a URL has
    /// expired.
    playlists: BTreeMap<TrackIndex, String>,
    /// The variables that the media playlists may import.
    variables: Variables,
    /// When each media playlist was last requested, and what it listed. `None`: it could not be
    /// read.
    listed: BTreeMap<TrackIndex, (Instant, Option<MediaPlaylist>)>,
}

impl Entry {
    pub(crate) fn new(uri: String, http: CdnClient, store: Arc<Store>) -> Self {
        Self { uri, http, store, known: Mutex::default(), is_signers: AtomicBool::new(false) }
    }

    /// Returns where this viewer can read an object, or the range `part` of its resource. `None`:
    /// its playlists do not list the object.
    pub(crate) async fn object(
        &self,
        key: &ObjectKey,
        part: Option<ByteRange>,
    ) -> Option<ResourceRange> {
        if self.is_signers.load(Ordering::Relaxed) {
            return None;
        }
        let object = self.store.object(key);
        let descriptor = object.as_ref().and_then(|object| object.descriptor());
        shifted(self.listed(key, descriptor).await?, part, descriptor)
    }

    /// Reads a few bytes of a resource; `None` unless the CDN answers with a range.
    pub(crate) async fn sample(&self, uri: &str, range: ByteRange) -> Option<Vec<u8>> {
        let sent = self.http.get(uri, true).await.send(|get| get.header(RANGE, range.http_value()));
        let mut response = sent.await.ok()?;
        if crate::cdn::has_expired(response.status()) {
            self.expired().await;
        }
        let mut bytes = (response.status() == StatusCode::PARTIAL_CONTENT).then(Vec::new)?;
        while bytes.len() as u64 <= range.length
            && let Some(more) = response.chunk().await.ok()?
        {
            bytes.extend(more);
        }
        self.store.count_plain(bytes.len() as u64);
        Some(bytes)
    }

    /// Returns what this viewer's playlist lists under an object's number, if that fits the descriptor.
    pub(crate) async fn listed(
        &self,
        key: &ObjectKey,
        descriptor: Option<&Descriptor>,
    ) -> Option<ResourceRange> {
        for _ in 0..LOOKS {
            let mut known = self.known.lock().await;
            let listed = known.listed.get(&key.track.whole());
            let playlist = listed.and_then(|(_, playlist)| playlist.as_ref());
            if let Some(place) = playlist.and_then(|it| find(it, key, descriptor)) {
                return Some(place);
            }
            match listed.map(|(at, playlist)| (at.elapsed(), playlist.is_some())) {
                Some((since, false)) if since < PAUSE => return None,
                Some((since, true)) if since < AGAIN => {}
                Some(_) | None => {
                    self.read(&mut known, key.track.whole()).await;
                    continue;
                }
            }
            drop(known);
            tokio::time::sleep(AGAIN).await;
        }
        None
    }

    /// Returns the URL of a track's playlist for this viewer.
    pub(crate) async fn playlist(&self, track: TrackIndex) -> Option<String> {
        let mut known = self.known.lock().await;
        self.playlist_of(&mut known, track).await
    }

    /// Returns the variables that this viewer's media playlists may import.
    pub(crate) async fn variables(&self) -> Variables {
        self.known.lock().await.variables.clone()
    }

    /// Returns the URL of a track's playlist for this viewer, by the track's name.
    pub(crate) async fn playlist_named(&self, track: &str) -> Option<String> {
        let track = self.store.track_named(whole_name(track).unwrap_or(track));
        self.playlist(track??).await
    }

    /// Forgets all URLs, because one of them has expired. The next call reads the viewer's own URL
    /// again.
    pub(crate) async fn expired(&self) {
        *self.known.lock().await = Known::default();
    }

    async fn playlist_of(&self, known: &mut Known, track: TrackIndex) -> Option<String> {
        if !known.playlists.contains_key(&track) {
            let (text, base) = self.text(&self.uri).await?;
            let entry = hls::parse(&text, &base).ok()?;
            let tree = self.store.master(MasterHeader::clone)?;
            known.playlists = playlists(&tree, &entry, &self.uri);
            if let Playlist::Master(master) = entry {
                known.variables = master.variables;
            }
        }
        known.playlists.get(&track).cloned()
    }

    async fn read(&self, known: &mut Known, track: TrackIndex) {
        let asked = Instant::now();
        let playlist = match self.playlist_of(known, track).await {
            None => None,
            Some(uri) => match self.text(&uri).await {
                Some((text, base)) => {
                    hls::parse_media_playlist(&text, &base, &known.variables).ok()
                }
                None => {
                    // The playlist's URL may have expired.
                    known.playlists.clear();
                    None
                }
            },
        };
        known.listed.insert(track, (asked, playlist));
    }

    /// Reads a playlist. Returns its text, and its URL after redirects.
    async fn text(&self, uri: &str) -> Option<(Vec<u8>, String)> {
        let read = read_playlist(&self.http, uri, Extent::Newest).await;
        read.inspect_err(|error| tracing::warn!(%error, "cannot read this viewer's own playlist"))
            .ok()
    }
}

/// Finds each track of the tree in the playlist at this viewer's own URL.
pub(crate) fn playlists(
    tree: &MasterHeader,
    entry: &Playlist,
    uri: &str,
) -> BTreeMap<TrackIndex, String> {
    let own = match entry {
        Playlist::Media(_) => {
            let only = tree.tracks.iter().take(1);
            return only.map(|track| (track.index, uri.to_owned())).collect();
        }
        Playlist::Master(master) => &master.tracks,
    };
    let Ok(declared) = hls::parse_master(tree.playlist.as_bytes(), TREE) else {
        return BTreeMap::new();
    };
    let alike = |one: &hls::DeclaredTrack, other: &hls::DeclaredTrack| {
        one.kind == other.kind && one.traits == other.traits
    };
    let named = tree.tracks.iter().filter_map(|track| {
        let name = format!("{TREE}{}/index.m3u8", track.name);
        let at = declared.tracks.iter().position(|it| it.uri == name)?;
        let this = &declared.tracks[at];
        // Tracks with the same attributes are matched in the order in which they are listed.
        let before = declared.tracks[..at].iter().filter(|it| alike(it, this));
        let found = own.iter().filter(|it| alike(it, this)).nth(before.count())?;
        Some((track.index, found.uri.clone()))
    });
    named.collect()
}

/// Finds an object in a playlist by its sequence number. A segment's date and duration must also
/// match its descriptor, as far as they are known.
fn find(
    playlist: &MediaPlaylist,
    key: &ObjectKey,
    descriptor: Option<&Descriptor>,
) -> Option<ResourceRange> {
    let numbered = |it: &&Segment| it.sequence == key.sequence;
    let segment = playlist.segments.iter().find(numbered);
    match key.kind {
        ObjectKind::Segment => {
            let segment = segment.filter(|it| descriptor.is_none_or(|known| is_same(it, known)))?;
            Some((segment.uri.clone(), segment.byte_range))
        }
        ObjectKind::Init => {
            // The segment that the init section was listed with may have left the playlist.
            let init = segment.or(playlist.segments.first())?.init.as_ref()?;
            Some((init.uri.clone(), init.byte_range))
        }
        ObjectKind::Part => {
            let is = |it: &&hls::Part| (it.sequence, it.number) == (key.sequence, key.part);
            let part = playlist.parts.iter().find(is)?;
            Some((part.uri.clone(), part.byte_range))
        }
    }
}

fn is_same(segment: &Segment, known: &Descriptor) -> bool {
    let dates = segment.program_date_time_ms.zip(known.program_date_time_ms);
    let same_date = dates.is_none_or(|(one, other)| one.abs_diff(other) <= SAME_DATE_MS);
    same_date && segment.duration.abs_diff(known.duration) <= SAME_DURATION
}

/// Converts a range of the resource that the signer has read into the same range of this viewer's
/// resource.
fn shifted(
    (uri, own): ResourceRange,
    part: Option<ByteRange>,
    descriptor: Option<&Descriptor>,
) -> Option<ResourceRange> {
    let theirs = descriptor.and_then(|known| known.byte_range);
    let (from, to) = (theirs.map_or(0, |it| it.offset), own.map_or(0, |it| it.offset));
    let Some(part) = part else {
        return (own == theirs).then_some((uri, None));
    };
    let offset = part.offset.checked_sub(from)? + to;
    Some((uri, Some(ByteRange { offset, ..part })))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MASTER: &str = "#EXTM3U\n\
        #EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"en\",LANGUAGE=\"en\",URI=\"a0/index.m3u8\"\n\
        #EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"fr\",LANGUAGE=\"fr\",URI=\"a1/index.m3u8\"\n\
        #EXT-X-STREAM-INF:BANDWIDTH=2,RESOLUTION=2x2,AUDIO=\"a\"\nv0/index.m3u8\n\
        #EXT-X-STREAM-INF:BANDWIDTH=1,RESOLUTION=1x1,AUDIO=\"a\"\nv1/index.m3u8\n";

    fn tree() -> MasterHeader {
        let declared = hls::parse_master(MASTER.as_bytes(), TREE).unwrap();
        let tracks = (0..).zip(&declared.tracks).map(|(index, track)| {
            let name = track.uri.strip_prefix(TREE).unwrap();
            espalier_media::Track {
                index: TrackIndex(index),
                name: name.strip_suffix("/index.m3u8").unwrap().to_owned(),
                uri: String::new(),
                bandwidth_bps: track.bandwidth_bps,
                kind: track.kind,
                group: track.group.clone(),
                plays_with: track.plays_with.clone(),
                default_rendition: track.default_rendition,
                backup_uris: track.backup_uris.clone(),
            }
        });
        MasterHeader { revision: 1, tracks: tracks.collect(), playlist: MASTER.to_owned() }
    }

    #[test]
    fn tracks_are_found_by_their_attributes_whatever_their_addresses_and_order() {
        let own = "#EXTM3U\n\
            #EXT-X-STREAM-INF:BANDWIDTH=1,RESOLUTION=1x1,AUDIO=\"a\"\n/s/9/low.m3u8?t=1\n\
            #EXT-X-STREAM-INF:BANDWIDTH=3,RESOLUTION=2x2,AUDIO=\"a\"\n/s/9/high.m3u8?t=1\n\
            #EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"fr\",LANGUAGE=\"fr\",URI=\"/s/9/fr.m3u8\"\n";
        let entry = hls::parse(own.as_bytes(), "https://b.example/x.m3u8").unwrap();
        let tree = tree();
        let found = playlists(&tree, &entry, "");
        let named = |name: &str| found.get(&tree.track_named(name)?.index).map(String::as_str);
        assert_eq!(named("v0"), Some("https://b.example/s/9/high.m3u8?t=1"));
        assert_eq!(named("v1"), Some("https://b.example/s/9/low.m3u8?t=1"));
        assert_eq!(named("a1"), Some("https://b.example/s/9/fr.m3u8"));
        assert_eq!(named("a0"), None);
    }

    #[test]
    fn parts_of_a_resource_are_shifted_to_where_this_viewer_has_them() {
        let range = |offset, length| Some(ByteRange { offset, length });
        let uri = || "u".to_owned();
        let whole = shifted((uri(), None), None, None);
        assert_eq!(whole, Some((uri(), None)));
        let part = shifted((uri(), range(100, 50)), range(10, 5), None);
        assert_eq!(part, Some((uri(), range(110, 5))));
        assert_eq!(shifted((uri(), range(100, 50)), None, None), None);
    }
}
