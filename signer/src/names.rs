//! Recognises the tracks of a master playlist after it is read again and after restarts.
//!
//! Invariant: an index or a name that was assigned to a track is never assigned to another one.

use espalier_media::dash::is_track;
use espalier_media::hls::DeclaredTrack;
use espalier_media::limits::{MAX_TRACK_INDEX, MAX_TRACKS};
use espalier_media::{Track, TrackIndex, TrackKind};

use crate::numbering::identity;
use crate::state::TrackState;

/// The maximum number of tracks that are remembered, including those that the origin no longer
/// lists.
const REMEMBERED: usize = 4 * MAX_TRACKS;

/// The name of the only track of an origin that never had a master playlist.
pub(crate) const ONLY_TRACK: &str = "main";
/// The traits of the only track of an origin without a master playlist.
const ONLY_TRAITS: &str = "only";
/// The traits of a variant without attributes that continues the only track.
const NO_TRAITS: &str = "none";

/// Assigns an index and a name to each declared track. New tracks are added to `known`. `current`
/// are the tracks of the previous master playlist.
///
/// Returns `None` if there are no unused indices left.
pub(crate) fn assign(
    declared: &[DeclaredTrack],
    current: &[Track],
    known: &mut Vec<TrackState>,
) -> Option<Vec<Track>> {
    let mut places = Places(vec![None; declared.len()]);
    places.by_succession(declared, known);
    places.by_address_and_traits(declared, known);
    places.by_traits(declared, current, known);
    places.by_order(declared, known);
    places.by_address(declared, known);
    let mut assigned: Vec<Track> = Vec::with_capacity(declared.len());
    for (track, place) in declared.iter().zip(places.0) {
        let at = match place {
            Some(at) => at,
            None => add(track, known)?,
        };
        if known[at].traits == ONLY_TRAITS {
            start_epoch(&mut known[at]);
        }
        known[at].identity = identity(&track.uri).to_owned();
        known[at].traits.clone_from(&track.traits);
        if track.traits.is_empty() && known[at].name == ONLY_TRACK {
            NO_TRAITS.clone_into(&mut known[at].traits);
        }
        assigned.push(describe(track, &known[at]));
    }
    let surplus = known.len().saturating_sub(REMEMBERED);
    let mut dropped = 0;
    known.retain(|state| {
        let drop = dropped < surplus && !assigned.iter().any(|track| track.index.0 == state.index);
        dropped += usize::from(drop);
        !drop
    });
    Some(assigned)
}

/// For each declared track, the index in `known` of the track that it was recognised as.
struct Places(Vec<Option<usize>>);

impl Places {
    fn is_free(&self, at: usize) -> bool {
        !self.0.contains(&Some(at))
    }

    /// Lets the first variant continue the only track if the origin had no master playlist before.
    /// Its viewers know no other track.
    fn by_succession(&mut self, declared: &[DeclaredTrack], known: &[TrackState]) {
        let only = known.iter().position(|state| state.traits == ONLY_TRAITS);
        let first = declared.iter().position(|track| track.kind == TrackKind::Variant);
        if let (Some(only), Some(first)) = (only, first) {
            self.0[first] = Some(only);
        }
    }

    /// Matches tracks whose URI without the query and whose attributes are unchanged.
    fn by_address_and_traits(&mut self, declared: &[DeclaredTrack], known: &[TrackState]) {
        for (index, track) in declared.iter().enumerate() {
            if self.0[index].is_some() {
                continue;
            }
            let same = |state: &TrackState| {
                let traits = has_traits(state, track) || state.traits.is_empty();
                traits && state.identity == identity(&track.uri)
            };
            self.0[index] = (0..known.len()).find(|at| same(&known[*at]) && self.is_free(*at));
        }
    }

    /// Matches tracks by their attributes, because URIs may change each time the playlist is read
    /// (tokens and sessions in paths). If there are as many tracks with the same attributes as
    /// before, they are matched in order.
    fn by_traits(&mut self, declared: &[DeclaredTrack], current: &[Track], known: &[TrackState]) {
        let is_current = |state: &TrackState| {
            current.is_empty() || current.iter().any(|track| track.index.0 == state.index)
        };
        for index in 0..declared.len() {
            let alike = |track: &DeclaredTrack| {
                track.kind == declared[index].kind && track.traits == declared[index].traits
            };
            let new: Vec<usize> = (0..declared.len())
                .filter(|at| self.0[*at].is_none() && alike(&declared[*at]))
                .collect();
            let old: Vec<usize> = (0..known.len())
                .filter(|at| {
                    let state = &known[*at];
                    has_traits(state, &declared[index])
                        && is_named_for(&state.name, declared[index].kind)
                        && is_current(state)
                        && self.is_free(*at)
                })
                .collect();
            if self.0[index].is_none() && new.len() == old.len() {
                for (new, old) in new.into_iter().zip(old) {
                    self.0[new] = Some(old);
                }
            }
        }
    }

    /// Lets the new representations of an MPD continue the tracks of those that have gone.
    fn by_order(&mut self, declared: &[DeclaredTrack], known: &[TrackState]) {
        for (index, track) in declared.iter().enumerate().filter(|(_, it)| is_track(&it.uri)) {
            let fits = |at: &usize| is_named_for(&known[*at].name, track.kind) && self.is_free(*at);
            self.0[index] = self.0[index].or_else(|| (0..known.len()).find(fits));
        }
    }

    /// Matches variants by their URI, because a variant may change its encoding. This does not
    /// apply to renditions: a rendition with other attributes is another language or has another
    /// audience.
    fn by_address(&mut self, declared: &[DeclaredTrack], known: &[TrackState]) {
        for (index, track) in declared.iter().enumerate() {
            let address = identity(&track.uri);
            let named = declared.iter().filter(|it| identity(&it.uri) == address);
            if self.0[index].is_some() || track.kind != TrackKind::Variant || named.count() > 1 {
                continue;
            }
            self.0[index] =
                (0..known.len()).find(|at| known[*at].identity == address && self.is_free(*at));
        }
    }
}

fn add(track: &DeclaredTrack, known: &mut Vec<TrackState>) -> Option<usize> {
    let index = known.iter().map(|state| state.index + 1).max().unwrap_or(0);
    if index > MAX_TRACK_INDEX {
        return None;
    }
    let prefix = prefix(track.kind);
    let name = (0..=index)
        .map(|number| format!("{prefix}{number}"))
        .find(|name| !known.iter().any(|state| state.name == *name))?;
    known.push(new_state(index, name, &track.uri));
    Some(known.len() - 1)
}

/// Returns the prefix of the names of tracks of this type.
fn prefix(kind: TrackKind) -> &'static str {
    match kind {
        TrackKind::Variant => "v",
        TrackKind::Audio => "a",
        TrackKind::Video => "angle",
        TrackKind::Subtitles => "s",
    }
}

fn has_traits(state: &TrackState, track: &DeclaredTrack) -> bool {
    state.traits == track.traits || state.traits == NO_TRAITS && track.traits.is_empty()
}

/// Returns whether a track of this type can have this name.
fn is_named_for(name: &str, kind: TrackKind) -> bool {
    name.starts_with(prefix(kind)) || kind == TrackKind::Variant && name == ONLY_TRACK
}

/// Returns the only track of an origin without a master playlist. If the origin had one before, it
/// continues the first variant.
pub(crate) fn only_track(uri: &str, known: &mut Vec<TrackState>) -> Option<Track> {
    let only = known.iter().position(|state| state.traits == ONLY_TRAITS);
    let named = || known.iter().position(|state| state.name == ONLY_TRACK);
    let variant = |state: &TrackState| is_named_for(&state.name, TrackKind::Variant);
    let at = only.or_else(named).or_else(|| known.iter().position(variant)).unwrap_or_else(|| {
        let index = known.iter().map(|state| state.index + 1).max().unwrap_or(0);
        known.push(new_state(index, ONLY_TRACK.to_owned(), uri));
        known.len() - 1
    });
    let state = &mut known[at];
    // An earlier release wrote no traits for the only track.
    let was_only = state.name == ONLY_TRACK && state.traits.is_empty();
    if state.traits != ONLY_TRAITS && !was_only {
        start_epoch(state);
    }
    ONLY_TRAITS.clone_into(&mut state.traits);
    let declared = DeclaredTrack {
        uri: uri.to_owned(),
        bandwidth_bps: 0,
        kind: TrackKind::Variant,
        group: String::new(),
        plays_with: Vec::new(),
        default_rendition: false,
        backup_uris: Vec::new(),
        traits: String::new(),
    };
    let track = describe(&declared, &known[at]);
    (track.index.0 <= MAX_TRACK_INDEX).then_some(track)
}

/// Begins a new numbering, because the track has another stream.
fn start_epoch(state: &mut TrackState) {
    state.epoch = state.epoch.saturating_add(1);
    state.segments.clear();
    state.inits.clear();
}

fn new_state(index: u32, name: String, uri: &str) -> TrackState {
    TrackState {
        index,
        name,
        identity: identity(uri).to_owned(),
        traits: String::new(),
        epoch: 0,
        segments: Vec::new(),
        inits: Vec::new(),
    }
}

fn describe(track: &DeclaredTrack, state: &TrackState) -> Track {
    Track {
        index: TrackIndex(state.index),
        name: state.name.clone(),
        uri: track.uri.clone(),
        bandwidth_bps: track.bandwidth_bps,
        kind: track.kind,
        group: track.group.clone(),
        plays_with: track.plays_with.clone(),
        default_rendition: track.default_rendition,
        backup_uris: track.backup_uris.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(uri: &str, kind: TrackKind, bandwidth_bps: u64) -> DeclaredTrack {
        DeclaredTrack {
            uri: format!("http://origin.example/{uri}"),
            bandwidth_bps,
            kind,
            group: String::new(),
            plays_with: Vec::new(),
            default_rendition: false,
            backup_uris: Vec::new(),
            traits: String::new(),
        }
    }

    fn names(tracks: &[Track]) -> Vec<(u32, &str)> {
        tracks.iter().map(|track| (track.index.0, track.name.as_str())).collect()
    }

    #[test]
    fn tracks_keep_their_names_over_rereads_and_restarts() {
        let mut known = Vec::new();
        let first = [
            declared("hi.m3u8?t=1", TrackKind::Variant, 2),
            declared("lo.m3u8", TrackKind::Variant, 1),
            declared("en.m3u8", TrackKind::Audio, 0),
        ];
        let tracks = assign(&first, &[], &mut known).expect("indices");
        assert_eq!(names(&tracks), [(0, "v0"), (1, "v1"), (2, "a0")]);
        let second = [first[1].clone(), declared("hi.m3u8?t=2", TrackKind::Variant, 2)];
        assert_eq!(
            names(&assign(&second, &tracks, &mut known).expect("indices")),
            [(1, "v1"), (0, "v0")]
        );
        let third = [declared("new.m3u8", TrackKind::Variant, 9)];
        assert_eq!(names(&assign(&third, &[], &mut known).expect("indices")), [(3, "v2")]);
    }

    #[test]
    fn viewers_keep_their_track_when_a_master_playlist_comes_or_goes() {
        let mut known = Vec::new();
        let uri = "http://origin.example/live.m3u8";
        let only = |known: &mut Vec<TrackState>| {
            let track = only_track(uri, known).expect("an index");
            let state = known.iter().find(|state| state.index == track.index.0);
            (track.name, state.expect("known").epoch)
        };
        assert_eq!(only(&mut known), ("main".to_owned(), 0));
        assert_eq!(only(&mut known), ("main".to_owned(), 0));
        let variants = ["hi.m3u8", "lo.m3u8"].map(|uri| declared(uri, TrackKind::Variant, 1));
        for _ in 0..2 {
            let tracks = assign(&variants, &[], &mut known).expect("indices");
            assert_eq!(names(&tracks), [(0, "main"), (1, "v0")]);
            assert_eq!(known[0].epoch, 1);
        }
        assert_eq!(only(&mut known), ("main".to_owned(), 2));
        let mut known = Vec::new();
        let spoken = variants
            .clone()
            .map(|variant| DeclaredTrack { traits: variant.uri.clone(), ..variant });
        let tracks = assign(&spoken, &[], &mut known).expect("indices");
        assert_eq!(names(&tracks), [(0, "v0"), (1, "v1")]);
        assert_eq!(only(&mut known), ("v0".to_owned(), 1));
        assert_eq!(only(&mut known), ("v0".to_owned(), 1));
        let tracks = assign(&spoken, &[], &mut known).expect("indices");
        assert_eq!(names(&tracks), [(0, "v0"), (1, "v1")]);
        assert_eq!(known[0].epoch, 2);
    }

    #[test]
    fn a_token_in_the_path_makes_no_new_track() {
        let mut known = Vec::new();
        let tracks = assign(&[declared("t1/hi.m3u8", TrackKind::Variant, 2)], &[], &mut known)
            .expect("indices");
        let moved = [declared("t2/hi.m3u8", TrackKind::Variant, 2)];
        assert_eq!(names(&assign(&moved, &tracks, &mut known).expect("indices")), [(0, "v0")]);
        assert_eq!(known.len(), 1);
    }

    fn spoken(uri: &str, language: &str) -> DeclaredTrack {
        DeclaredTrack {
            traits: format!("LANGUAGE={language}"),
            ..declared(uri, TrackKind::Audio, 0)
        }
    }

    #[test]
    fn languages_keep_their_names_whatever_their_addresses_and_order() {
        let mut known = Vec::new();
        let first = [spoken("t1/en.m3u8", "en"), spoken("t1/fr.m3u8", "fr")];
        let tracks = assign(&first, &[], &mut known).expect("indices");
        assert_eq!(names(&tracks), [(0, "a0"), (1, "a1")]);
        let second = [spoken("t2/fr.m3u8", "fr"), spoken("t2/en.m3u8", "en")];
        let tracks = assign(&second, &tracks, &mut known).expect("indices");
        assert_eq!(names(&tracks), [(1, "a1"), (0, "a0")]);
        // Another language at a known address is another track.
        let third = [spoken("t2/fr.m3u8", "de"), spoken("t2/en.m3u8", "en")];
        let tracks = assign(&third, &tracks, &mut known).expect("indices");
        assert_eq!(names(&tracks), [(2, "a2"), (0, "a0")]);
    }

    #[test]
    fn tracks_that_differ_only_in_the_query_are_distinguished() {
        let mut known = Vec::new();
        let first = [spoken("a.m3u8?l=en", "en"), spoken("a.m3u8?l=fr", "fr")];
        let tracks = assign(&first, &[], &mut known).expect("indices");
        let second = [first[1].clone(), first[0].clone()];
        let tracks = assign(&second, &tracks, &mut known).expect("indices");
        assert_eq!(names(&tracks), [(1, "a1"), (0, "a0")]);
    }

    #[test]
    fn remembered_names_are_limited() {
        let mut known = Vec::new();
        for round in 0..2 * REMEMBERED {
            let track = spoken(&format!("{round}.m3u8"), &round.to_string());
            assign(&[track], &[], &mut known).expect("indices");
        }
        assert!(known.len() <= REMEMBERED);
        assert_eq!(known.last().map(|state| state.index as usize), Some(2 * REMEMBERED - 1));
    }
}
