//! What the player's playlists list near live, and which of them it plays. Pure.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use espalier_media::hls::{Playlist, Update, Variables};
use espalier_media::limits::MAX_TRACKS;
use espalier_media::{ByteRange, MasterHeader, TrackIndex};
use espalier_peer_core::TrackName;

use crate::entry::playlists;

/// A player that reads older segments than so many newest ones has been rewound.
const NEAR_LIVE: usize = 10;

/// A segment or a part in the player's playlist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Listed {
    pub(super) uri: String,
    pub(super) range: Option<ByteRange>,
    pub(super) sequence: u64,
    pub(super) kind: Kind,
    pub(super) date_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Segment,
    Part(u32),
    /// The hinted part, which follows this one. It may begin the next segment.
    After(u32),
}

/// What a request of the player is for.
#[derive(Debug, Clone)]
pub(super) struct Requested {
    pub(super) object: Listed,
    pub(super) playlist: String,
    /// The playlist's target duration and its newest segment.
    pub(super) target: Duration,
    pub(super) newest: u64,
}

#[derive(Debug, Default)]
pub(super) struct Catalogue {
    /// The playlist with which the player began, and its address.
    entry: Option<(Playlist, String)>,
    lists: HashMap<String, (Duration, Vec<Listed>)>,
    /// The playlists whose media the player has requested, the latest last.
    played: Vec<String>,
}

impl Catalogue {
    pub(super) fn enter(&mut self, playlist: Playlist, uri: &str) {
        self.entry = Some((playlist, uri.to_owned()));
    }

    pub(super) fn variables(&self) -> Variables {
        match &self.entry {
            Some((Playlist::Master(master), _)) => master.variables.clone(),
            Some((Playlist::Media(_), _)) | None => Variables::new(),
        }
    }

    pub(super) fn update(&mut self, uri: &str, Update { playlist, delivery }: Update) {
        if self.lists.len() > 2 * MAX_TRACKS {
            (self.lists, self.played) = Default::default();
        }
        // A recording is in no tree.
        if playlist.ended && !self.lists.contains_key(uri) {
            return;
        }
        let hint = delivery.next_part.zip(playlist.parts.last()).map(|(hint, last)| Listed {
            uri: hint.uri,
            range: None,
            sequence: last.sequence,
            kind: Kind::After(last.number),
            date_ms: None,
        });
        let segments = playlist.segments.into_iter().rev().take(NEAR_LIVE).map(|it| Listed {
            uri: it.uri,
            range: it.byte_range,
            sequence: it.sequence,
            kind: Kind::Segment,
            date_ms: it.program_date_time_ms,
        });
        let parts = playlist.parts.into_iter().map(|it| Listed {
            uri: it.uri,
            range: it.byte_range,
            sequence: it.sequence,
            kind: Kind::Part(it.number),
            date_ms: None,
        });
        let all = segments.chain(parts).chain(hint).collect();
        self.lists.insert(uri.to_owned(), (playlist.target_duration, all));
    }

    /// Finds what a request with this `Range` header is for, and notes that its playlist is played.
    pub(super) fn request(&mut self, uri: &str, range: Option<&str>) -> Option<Requested> {
        // ffmpeg requests whole files like this.
        let range = range.filter(|it| *it != "bytes=0-");
        let is_meant =
            |it: &&Listed| it.uri == uri && it.range.map(|it| it.http_value()).as_deref() == range;
        let found = self.lists.iter().find_map(|(playlist, (target, all))| {
            Some(Requested {
                object: all.iter().find(is_meant)?.clone(),
                playlist: playlist.clone(),
                target: *target,
                newest: all.first()?.sequence,
            })
        })?;
        self.played.retain(|it| *it != found.playlist);
        self.played.push(found.playlist.clone());
        Some(found)
    }

    /// Returns the track of each of the player's playlists.
    pub(super) fn tracks(&self, tree: &MasterHeader) -> BTreeMap<String, TrackIndex> {
        let found = self.entry.iter().flat_map(|(entry, uri)| playlists(tree, entry, uri));
        let signed = tree.tracks.iter().map(|it| (it.index, it.uri.clone()));
        found.chain(signed).map(|(track, uri)| (uri, track)).collect()
    }

    /// Returns the track of each kind that the player has read last.
    pub(super) fn wanted(&self, tree: &MasterHeader) -> Vec<TrackName> {
        let tracks = self.tracks(tree);
        let played = self.played.iter().filter_map(|uri| tree.track(*tracks.get(uri)?));
        let latest: HashMap<_, _> = played.map(|it| (it.kind, &it.name)).collect();
        let mut names: Vec<TrackName> = latest.values().filter_map(|it| it.parse().ok()).collect();
        names.sort();
        names
    }

    /// Returns the declared bandwidth of the variant that the player has read last, in bit/s.
    pub(super) fn bitrate_bps(&self) -> u64 {
        let Some((Playlist::Master(master), _)) = &self.entry else { return 0 };
        let played =
            self.played.iter().filter_map(|uri| master.tracks.iter().find(|it| it.uri == *uri));
        played.map(|it| it.bandwidth_bps).rfind(|it| *it > 0).unwrap_or(0)
    }
}
