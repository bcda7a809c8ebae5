//! A model of the signer. It reads the channel's playlists, and signs what the real rules select.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use espalier_media::archive::{Archive, Checked, Fingerprint, Step, Visit};
use espalier_media::hls::{self, MediaPlaylist};
use espalier_media::{
    Descriptor, HashedObject, MasterHeader, ObjectHasher, ObjectKind, Place, SignedStatement,
    Statement, Track, TrackHeader, TrackIndex,
};
use espalier_peer_core::{FeedEvent, PeerId};

use super::draw::Draw;
use super::stream::{SEGMENT, SIGNER};
use super::viewer::credentials;
use crate::network::{MS, Network};

/// How many segments of each track a new live feed describes.
const WINDOW: usize = 6;

/// What the signer's feeds send.
#[derive(Debug, Default)]
pub(super) struct Feeds {
    headers: Vec<Bytes>,
    /// The newest descriptors of each track.
    window: BTreeMap<TrackIndex, VecDeque<Bytes>>,
    archive: Archive,
    /// The feeds behind live, with their serial numbers.
    visits: Vec<(PeerId, u64, Visit)>,
}

impl Feeds {
    pub(super) fn open(
        &mut self,
        peer: PeerId,
        serial: u64,
        places: &[Place],
        now: Duration,
    ) -> Vec<FeedEvent> {
        let live = self.window.values().flatten().filter(|_| places.is_empty());
        let mut events: Vec<_> =
            self.headers.iter().chain(live).cloned().map(FeedEvent::Statement).collect();
        for visit in places.iter().filter_map(|place| self.archive.enter(place, peer.0, now)) {
            events.push(FeedEvent::Located(visit.at));
            self.visits.push((peer, serial, visit));
        }
        events
    }
}

#[derive(Debug)]
pub(super) struct Signer {
    draw: Draw,
    pub(super) tracks: Vec<Track>,
    /// The number of items that are signed.
    signed: Option<u64>,
    /// The bytes that it has read, but for the one copy of what is watched live.
    pub(super) further_bytes: u64,
}

fn feeds(network: &mut Network) -> &mut Feeds {
    &mut network.broadcast.as_mut().expect("invariant: a draw has a broadcast").feeds
}

impl Signer {
    /// Reads the master playlist.
    pub(super) fn new(draw: &Draw, network: &mut Network) -> Self {
        let mut signer =
            Self { draw: draw.clone(), tracks: Vec::new(), signed: None, further_bytes: 0 };
        let url = network.channel_url();
        let text = signer.read_playlist(&url, network);
        let master = hls::parse_master(&text, &url).expect("invariant: the playlist is valid");
        let tracks = (0..).zip(&master.tracks).map(|(index, track)| Track {
            index: TrackIndex(index),
            name: format!("v{index}"),
            uri: track.uri.clone(),
            backup_uris: track.backup_uris.clone(),
            bandwidth_bps: track.bandwidth_bps,
            kind: track.kind,
            group: String::new(),
            plays_with: Vec::new(),
            default_rendition: false,
        });
        signer.tracks = tracks.collect();
        let names: Vec<_> = signer.tracks.iter().map(|track| track.name.as_str()).collect();
        let header = MasterHeader {
            revision: 1,
            tracks: signer.tracks.clone(),
            playlist: master.playlist(&names),
        };
        let signed = sign(Statement::Master(header), network);
        feeds(network).headers.push(signed);
        signer
    }

    fn read_playlist(&self, url: &str, network: &mut Network) -> Bytes {
        let (url, headers) = credentials(&self.draw, SIGNER, url);
        let reply =
            network.read_playlist(PeerId(SIGNER), &url, Duration::ZERO, &|_, _| headers.clone());
        reply.expect("invariant: the CDN serves the signer").body
    }

    fn hash(&self, object: &Descriptor, network: &mut Network) -> HashedObject {
        let (url, headers) = credentials(&self.draw, SIGNER, &object.uri);
        let reply = network.send_request(PeerId(SIGNER), &url, None, &|_, _| headers.clone());
        let reply = reply.filter(|reply| reply.head.status.is_success());
        let mut hasher = ObjectHasher::of(object.key.kind);
        let body = reply.expect("invariant: the CDN serves the signer").body;
        hasher.push(&body).expect("invariant: segments are short");
        hasher.finish()
    }

    /// Signs what is new. It reads the `shared` tracks, and `watched` has the renditions with live viewers.
    pub(super) fn follow(
        &mut self,
        shared: &BTreeSet<TrackIndex>,
        watched: &BTreeSet<usize>,
        network: &mut Network,
    ) {
        let published = self.draw.published(network.now);
        let before = self.signed.replace(published);
        if before == Some(published) {
            return;
        }
        let parts = self.draw.parts();
        for (level, track) in self.tracks.clone().iter().enumerate() {
            let text = self.read_playlist(&track.uri, network);
            let playlist = hls::parse_media_playlist(&text, &track.uri, &hls::Variables::new());
            let playlist = playlist.expect("invariant: the playlist is valid");
            let index = if parts > 1 { track.index.parts() } else { track.index };
            if before.is_none() {
                let header = TrackHeader {
                    target_duration: self.draw.interval(),
                    ..playlist.header(index, 0, 0, 6)
                };
                let signed = sign(Statement::Track(header), network);
                feeds(network).headers.push(signed);
            }
            let listed = listed(&playlist, index);
            feeds(network).archive.list(listed.iter().filter(|_| parts == 1).cloned().collect());
            let new =
                usize::try_from(before.map_or(parts * 3, |before| published - before)).unwrap_or(0);
            let first = listed.iter().rposition({
                let mut count = 0;
                move |object: &Descriptor| {
                    count += usize::from(object.key.is_played());
                    count == new
                }
            });
            for mut object in listed.into_iter().skip(first.unwrap_or(0)) {
                if shared.contains(&index) && object.key.is_played() {
                    let announce = FeedEvent::Announce {
                        object: object.key,
                        uri: object.uri.clone(),
                        byte_range: None,
                    };
                    network.news(&announce, MS);
                    let HashedObject { length, chunk_hashes } = self.hash(&object, network);
                    self.further_bytes += if watched.contains(&level) { 0 } else { length };
                    object = Descriptor { length, chunk_hashes, is_unread: false, ..object };
                }
                publish(object, parts, network);
            }
        }
    }

    /// Lets the feeds behind live go on.
    pub(super) fn serve_archive(&mut self, network: &mut Network) {
        let now = network.now;
        for (peer, serial, mut visit) in std::mem::take(&mut feeds(network).visits) {
            if !network.is_feed_open(peer, serial) {
                feeds(network).archive.leave(&visit);
                continue;
            }
            for step in feeds(network).archive.steps(&mut visit, now) {
                match step {
                    Step::Describe(segment) => {
                        let statement =
                            FeedEvent::Statement(sign(Statement::Object(segment), network));
                        network.send_news(peer, serial, statement, MS);
                    }
                    Step::Hash(segment) => {
                        let hashed = self.hash(&segment, network);
                        self.further_bytes += hashed.length;
                        let read = Some((hashed, Fingerprint::default()));
                        feeds(network).archive.hashed(&segment, read, now);
                    }
                    // No drawn origin replaces its files.
                    Step::Check(segment, _) => {
                        let unchanged = Checked::Seen(Fingerprint::default());
                        feeds(network).archive.checked(&segment, unchanged, now);
                    }
                    Step::Locate(key) => {
                        network.send_news(peer, serial, FeedEvent::Located(key), MS)
                    }
                }
            }
            feeds(network).visits.push((peer, serial, visit));
        }
    }
}

/// Returns the descriptors of a playlist in order, as unread. The segments of a track of parts have no bytes.
fn listed(playlist: &MediaPlaylist, track: TrackIndex) -> Vec<Descriptor> {
    let nothing = || ObjectHasher::new().finish();
    let unread = |object| Descriptor { is_unread: true, ..object };
    let parts =
        playlist.parts.iter().map(|part| unread(part.descriptor(track, 0, None, nothing())));
    let segments = playlist.segments.iter().map(|segment| match track.is_parts() {
        true => segment.closing(track, 0, None),
        false => unread(segment.descriptor(track, 0, None, nothing())),
    });
    let mut all: Vec<_> = parts.chain(segments).collect();
    all.sort_by_key(|object| object.key);
    all
}

/// Sends a descriptor on the live feeds, after the time that a download takes.
fn publish(object: Descriptor, parts: u64, network: &mut Network) {
    let track = object.key.track;
    let delay =
        SEGMENT / if object.key.kind == ObjectKind::Segment && parts == 1 { 13 } else { 40 };
    let now = network.now;
    feeds(network).archive.observe(&object, now);
    let signed = sign(Statement::Object(object), network);
    let send = crate::action::Action::new(move |network| {
        let window = feeds(network).window.entry(track).or_default();
        window.push_back(signed.clone());
        window.drain(..window.len().saturating_sub(WINDOW * if parts > 1 { 5 } else { 1 }));
        network.news(&FeedEvent::Statement(signed), MS);
    });
    network.at(network.now + delay, send);
}

fn sign(statement: Statement, network: &mut Network) -> Bytes {
    network.learn_numbers(PeerId(SIGNER), &statement);
    let signed = SignedStatement::sign(statement, &network.origin.key);
    signed.expect("invariant: the statement is valid").encoded().clone()
}
