//! The viewer's media playlists, under the folder names that the player requests.
//!
//! A playlist is recognized by its attributes, in the tree and in later master playlists, because its URL
//! can differ for each session.

use std::collections::BTreeMap;
use std::time::Duration;

use espalier_media::hls::{self, DeclaredTrack, Pathway, Variables};
use espalier_media::{MasterHeader, Track, TrackKind};

use crate::listing::Listing;
use crate::rate::Rung;

/// The base URL for parsing the tree's master playlist. Nothing is requested from it.
const TREE: &str = "http://tree.invalid/";

/// A track's kind, its attributes, and the number of earlier tracks that have the same.
type Identity = (TrackKind, String, usize);

#[derive(Debug)]
pub(crate) struct Rendition {
    identity: Identity,
    /// 0 at the first CDN, and then the number of the backup.
    copy: usize,
    pub(crate) uri: String,
    pub(crate) bandwidth_bps: u64,
    /// Whether the player can change to another CDN.
    pub(crate) has_backup: bool,
    pub(crate) pathway: Pathway,
    pub(crate) listing: Listing,
    /// The last playlist for the player, and when it was loaded.
    pub(crate) loaded: Option<(String, Duration)>,
    /// Whether parts were ever added. The origin knows nothing of the blocking reloads for them.
    pub(crate) is_cut: bool,
    /// Whether the origin ends this playlist with a line break, so that one without it is incomplete.
    ends_lines: bool,
}

impl Rendition {
    pub(crate) fn kind(&self) -> TrackKind {
        self.identity.0
    }

    /// Returns a playlist without the line that the packager was still writing.
    pub(crate) fn written<'a>(&mut self, body: &'a [u8]) -> &'a [u8] {
        self.ends_lines |= body.ends_with(b"\n");
        let may_be_cut = self.ends_lines && !body.ends_with(b"#EXT-X-ENDLIST");
        body.iter().rposition(|it| may_be_cut && *it == b'\n').map_or(body, |end| &body[..=end])
    }

    /// Returns whether the playlist was loaded within this time.
    pub(crate) fn is_fresh(&self, time: Duration, now: Duration) -> bool {
        self.loaded.as_ref().is_some_and(|(_, at)| now < *at + time)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Catalogue {
    pub(crate) renditions: BTreeMap<String, Rendition>,
    pub(crate) variables: Variables,
    /// The last master playlist for the player.
    pub(crate) master: Option<String>,
    /// Whether the source is itself a media playlist.
    pub(crate) is_bare: bool,
    signed: Vec<(Identity, Track)>,
}

impl Catalogue {
    /// Learns the tree's tracks.
    pub(crate) fn follow(&mut self, tree: &MasterHeader) {
        let master = hls::parse_master(hls::render_master(tree).as_bytes(), TREE);
        let declared = master.map(|it| it.tracks).unwrap_or_default();
        let named = identities(&declared).filter_map(|(identity, it)| {
            let name = it.uri.strip_prefix(TREE)?.strip_suffix("/index.m3u8")?;
            Some((identity, tree.track_named(name)?.clone()))
        });
        self.signed = named.collect();
    }

    /// Returns a playlist's track in the tree. The matcher decides whether it has the same media.
    pub(crate) fn track(&self, name: &str) -> Option<&Track> {
        let own = self.renditions.get(name)?;
        let path = |uri: &str| crate::urls::split(uri).0.to_owned();
        let likeness = |(identity, track): &(Identity, Track)| {
            let is_alike = (identity.0, &identity.1) == (own.kind(), &own.identity.1);
            [
                track.uri == own.uri,
                is_alike && own.bandwidth_bps > 0 && track.bandwidth_bps == own.bandwidth_bps,
                *identity == own.identity,
                self.is_bare && path(&track.uri) == path(&own.uri),
                self.is_bare,
            ]
        };
        let best = self.signed.iter().rev().max_by_key(|it| likeness(it))?;
        likeness(best).contains(&true).then_some(&best.1)
    }

    /// Returns a playlist's name for reports: its height as pages give it, such as `720p`, if it has one.
    pub(crate) fn label(&self, name: &str) -> String {
        let traits = self.renditions.get(name).map_or("", |it| &it.identity.1);
        let size = traits.lines().find_map(|it| it.strip_prefix("RESOLUTION=")?.split_once('x'));
        size.map_or_else(|| name.to_owned(), |(_, height)| format!("{height}p"))
    }

    /// Returns whether the player can choose among bitrates.
    pub(crate) fn has_choice(&self) -> bool {
        self.bitrates().min() != self.bitrates().max()
    }

    /// Returns the bitrates of a playlist and of its neighbours. Only a variant has any.
    pub(crate) fn rung(&self, name: &str) -> Rung {
        let variant = self.renditions.get(name).filter(|own| own.kind() == TrackKind::Variant);
        let Some(own) = variant.map(|own| own.bandwidth_bps).filter(|bps| *bps > 0) else {
            return Rung::default();
        };
        Rung {
            own,
            lower: self.bitrates().filter(|bps| *bps < own).max(),
            better: self.bitrates().filter(|bps| *bps > own).min(),
        }
    }

    fn bitrates(&self) -> impl Iterator<Item = u64> {
        let variants = self.renditions.values().filter(|own| own.kind() == TrackKind::Variant);
        variants.map(|own| own.bandwidth_bps).filter(|bps| *bps > 0)
    }

    /// Takes the tracks of a master playlist, and returns the name for each URL. A playlist that is being
    /// played keeps its session, unless that has `expired`.
    pub(crate) fn enter(
        &mut self,
        tracks: &[DeclaredTrack],
        expired: bool,
        now: Duration,
    ) -> BTreeMap<String, String> {
        let is_played = |it: &Rendition| it.is_fresh(it.listing.target * 2, now);
        let (tracks, mut names) = (identities(tracks).collect::<Vec<_>>(), BTreeMap::new());
        self.renditions
            .retain(|_, it| is_played(it) || tracks.iter().any(|new| new.0 == it.identity));
        for (identity, track) in tracks {
            let first = self.name(&identity);
            let backups = track.backup_uris.iter().filter(|it| !espalier_media::dash::is_track(it));
            for (copy, uri) in [&track.uri].into_iter().chain(backups.clone()).enumerate() {
                let name = if copy == 0 { first.clone() } else { format!("{first}.{copy}") };
                names.insert(uri.clone(), name.clone());
                let rendition = self.renditions.entry(name).or_insert_with(|| Rendition {
                    identity: identity.clone(),
                    copy,
                    uri: String::new(),
                    bandwidth_bps: track.bandwidth_bps,
                    has_backup: backups.clone().next().is_some(),
                    pathway: Pathway::default(),
                    listing: Listing::default(),
                    loaded: None,
                    is_cut: false,
                    ends_lines: false,
                });
                if expired || !is_played(rendition) {
                    rendition.uri.clone_from(uri);
                }
            }
        }
        names
    }

    /// Returns the name that a track has here or in the tree, or else the one that a signer would choose.
    fn name(&self, identity: &Identity) -> String {
        let known = self.renditions.iter().find(|(_, it)| it.identity == *identity && it.copy == 0);
        let signed = self.signed.iter().filter(|it| it.0 == *identity).map(|it| it.1.name.clone());
        let prefix = match identity.0 {
            TrackKind::Variant => "v",
            TrackKind::Audio => "a",
            TrackKind::Video => "angle",
            TrackKind::Subtitles => "s",
        };
        let numbered = (0..=self.renditions.len()).map(|it| format!("{prefix}{it}"));
        let mut names = signed.chain(self.is_bare.then(|| "main".to_owned())).chain(numbered);
        let free = || names.find(|it| !self.renditions.contains_key(it));
        known.map(|it| it.0.clone()).or_else(free).unwrap_or_default()
    }
}

fn identities(tracks: &[DeclaredTrack]) -> impl Iterator<Item = (Identity, &DeclaredTrack)> {
    tracks.iter().enumerate().map(|(at, track)| {
        let alike =
            tracks[..at].iter().filter(|it| it.kind == track.kind && it.traits == track.traits);
        ((track.kind, track.traits.clone(), alike.count()), track)
    })
}
