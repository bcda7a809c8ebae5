//! Loads a media playlist from the viewer's CDN, and replaces the URLs of playlists and media in it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use espalier_media::dash;
use espalier_media::hls::{self, MediaPlaylist, Resource};

use super::Asked;
use super::forward::forwarded;
use super::master::FIRST_WAIT;
use super::playlist::{STALE, awaited};
use crate::calls::Pending;
use crate::command::CallKind;
use crate::delta;
use crate::failure::{Failure, NOT_FOUND, UNAVAILABLE};
use crate::state::State;
use crate::store::Store;
use crate::urls::{split, with_query};

/// After so many target durations a playlist is frozen, and a refusal is final. Blocking reloads take three.
pub(super) const PATIENCE: u32 = 4;

/// A playlist, and its URL after redirects.
type Loaded = (Bytes, String);

/// Loads a playlist with the player's headers and parameters.
#[derive(Debug)]
pub(super) struct Load(Pending);

impl Load {
    pub(super) fn new(state: &mut State, uri: &str, asked: &Asked) -> Self {
        state.remember(uri, asked.headers());
        let url = with_query(uri, if dash::is_track(uri) { "" } else { &asked.query });
        let delay = state.playlists.uploads.delay(state.now);
        Self(state.call(url, CallKind::Playlist { refuses_drm: state.config.is_app(), delay }))
    }

    pub(super) fn poll(&self, state: &mut State) -> Poll<Result<Loaded, Failure>> {
        // An MPD grows when it is read as a playlist, so the shell applies the limit to what it receives.
        let loaded = state.calls.whole(&self.0, u64::MAX);
        loaded.map_ok(|(head, body)| (body, head.url))
    }
}

/// Loads a media playlist from the first of its pathway's clones that has it.
#[derive(Debug)]
pub(super) struct Reload {
    /// The request with the origin's numbers.
    asked: Asked,
    /// The segment and the part for which the player waits.
    awaited: Option<(u64, usize)>,
    /// How long each URL may take; `None` for the playlist's first load.
    patience: Option<Duration>,
    /// The current URL comes first.
    urls: VecDeque<String>,
    until: Duration,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// The URLs so far have failed, the last one for this reason.
    Next(Failure),
    /// A delta update is to complete this playlist.
    Delta(Load, Arc<MediaPlaylist>),
    Whole(Load),
    /// Only a second look shows whether the first playlist was still being written.
    Again(Load),
    /// The signer's parts are added. The number is that of the store's revision at the last attempt.
    Cutting(Loaded, Option<u64>),
}

impl Reload {
    pub(super) fn new(state: &State, name: &str, asked: &Asked) -> Self {
        let own = state.playlists.catalogue.renditions.get(name);
        let urls = own.map(|own| state.playlists.steering.urls(&own.uri, &own.pathway));
        let shift = own.map_or(0, |own| own.listing.shift());
        let known = own.filter(|own| own.loaded.is_some());
        // Whether a delta update is possible depends on what the proxy knows, not the player.
        let dropped = if own.is_some_and(|own| own.is_cut) { "_HLS_" } else { "_HLS_skip=" };
        let pairs = asked.query.split('&');
        let part = pairs.clone().find_map(|pair| pair.strip_prefix("_HLS_part=")?.parse().ok());
        let number = pairs.clone().find_map(awaited);
        let renumbered = |pair: &str| match awaited(pair) {
            Some(number) => format!("_HLS_msn={}", number.wrapping_sub(shift)),
            None => pair.to_owned(),
        };
        let kept: Vec<_> =
            pairs.filter(|pair| !pair.starts_with(dropped)).map(renumbered).collect();
        Self {
            asked: asked.with(kept.join("&")),
            awaited: number.map(|number| (number.wrapping_sub(shift), part.unwrap_or(usize::MAX))),
            patience: known.map(|own| FIRST_WAIT.max(own.listing.target * PATIENCE)),
            urls: urls.unwrap_or_default().into(),
            until: state.now,
            phase: Phase::Next(NOT_FOUND),
        }
    }

    pub(super) fn poll(&mut self, state: &mut State, name: &str) -> Poll<Result<(), Failure>> {
        while let Some(url) = self.urls.front().cloned() {
            let loaded = ready!(self.load(state, name, &url));
            match loaded.and_then(|(body, base)| accept(state, name, &url, &body, &base)) {
                Ok(()) => return Poll::Ready(Ok(())),
                Err(failure) => self.phase = Phase::Next(failure),
            }
            self.urls.pop_front();
        }
        Poll::Ready(Err(if let Phase::Next(last) = &self.phase { last.clone() } else { NOT_FOUND }))
    }

    /// Loads the whole playlist from one URL, by way of a delta update if possible.
    fn load(&mut self, state: &mut State, name: &str, url: &str) -> Poll<Result<Loaded, Failure>> {
        loop {
            self.phase = match &mut self.phase {
                Phase::Next(_) => {
                    self.until = state.now + self.patience.unwrap_or(STALE);
                    self.begin(state, name, url)
                }
                Phase::Delta(load, known) => {
                    let (body, base) = ready!(in_time(state, load, self.until))?;
                    let variables = &state.playlists.catalogue.variables;
                    let whole = delta::complete(&body, &base, variables, known);
                    if let Some(deltas) = state.playlists.deltas.get_mut(name) {
                        deltas.record(whole.is_some(), state.now);
                    }
                    match whole {
                        Some(whole) => Phase::Cutting((whole.into(), base), None),
                        None => Phase::Whole(Load::new(state, url, &self.asked)),
                    }
                }
                Phase::Whole(load) => {
                    let loaded = ready!(in_time(state, load, self.until))?;
                    if self.patience.is_none() && !loaded.0.ends_with(b"\n") {
                        Phase::Again(Load::new(state, url, &self.asked))
                    } else {
                        Phase::Cutting(loaded, None)
                    }
                }
                Phase::Again(load) => Phase::Cutting(ready!(load.poll(state))?, None),
                Phase::Cutting(loaded, revision) => {
                    let current = state.store.as_ref().map(|store| store.revision);
                    if revision.is_none() {
                        let own = state.playlists.catalogue.renditions.get(name);
                        self.until =
                            state.now + own.map_or(Duration::ZERO, |own| own.listing.target);
                    } else if *revision == current {
                        ready!(state.at(self.until));
                    }
                    *revision = current;
                    let Some(cut) = with_parts(state, name, loaded) else {
                        return Poll::Ready(Ok(loaded.clone()));
                    };
                    if Some(cut.next) <= self.awaited {
                        ready!(state.at(self.until));
                    }
                    return Poll::Ready(Ok((cut.text.into(), loaded.1.clone())));
                }
            };
        }
    }

    fn begin(&self, state: &mut State, name: &str, url: &str) -> Phase {
        let deltas = state.playlists.deltas.get(name);
        let Some(known) = deltas.and_then(|deltas| deltas.basis(url, state.now)) else {
            return Phase::Whole(Load::new(state, url, &self.asked));
        };
        // Caches expect directives last and in lexical order.
        let query = format!("{}&{}", self.asked.query, delta::DIRECTIVE);
        Phase::Delta(Load::new(state, url, &self.asked.with(query.trim_start_matches('&'))), known)
    }
}

fn in_time(state: &mut State, load: &Load, until: Duration) -> Poll<Result<Loaded, Failure>> {
    let loaded = load.poll(state);
    state.by(until, loaded).map(|loaded| loaded.unwrap_or(Err(UNAVAILABLE)))
}

/// Adds the parts that the signer has cut. Only the very playlist that the signer reads gets them, because
/// any other may continue with an ad of its own.
fn with_parts(state: &mut State, name: &str, (body, base): &Loaded) -> Option<hls::Cut> {
    let own = state.playlists.catalogue.renditions.get(name)?;
    let track = state.playlists.catalogue.track(name).filter(|track| track.uri == own.uri)?;
    let parts = state.store.as_ref()?.in_parts(track.index)?;
    let is_plain = !state.config.is_app() && !state.identifies_viewer(&own.uri);
    let cut = is_plain.then(|| hls::with_parts(body, base, &parts))??;
    state.playlists.catalogue.renditions.get_mut(name)?.is_cut = true;
    Some(cut)
}

/// Takes a media playlist that was requested from `url`, and came from `base` after redirects.
pub(super) fn accept(
    state: &mut State,
    name: &str,
    url: &str,
    body: &[u8],
    base: &str,
) -> Result<(), Failure> {
    let now = state.now;
    let catalogue = &mut state.playlists.catalogue;
    let runs = catalogue.renditions.values().map(|rendition| rendition.listing.run);
    let latest = runs.max_by_key(|run| run.epoch).unwrap_or_default();
    let own = catalogue.renditions.get_mut(name).ok_or(NOT_FOUND)?;
    let body = own.written(body);
    let mut update = hls::parse_update(body, base, &catalogue.variables, None)?;
    state.playlists.deltas.entry(name.to_owned()).or_default().keep(url, &update, now);
    own.listing.align(&mut update.playlist, now);
    let playlist = &update.playlist;
    // Without sequence numbers, names are stable only if no segment is removed. The signer checks that.
    let is_unsigned = !state.config.is_app() && state.store.as_ref().is_some_and(Store::is_empty);
    if is_unsigned && !(playlist.numbered || playlist.lists_all || playlist.ended) {
        return Err(UNAVAILABLE);
    }
    let is_empty = playlist.segments.is_empty() && own.loaded.is_some();
    if is_empty || !own.listing.update(&update, base, latest, now) {
        return Ok(());
    }
    let text = for_player(state, name, body, base, playlist)?;
    state.playlists.catalogue.renditions.get_mut(name).ok_or(NOT_FOUND)?.loaded = Some((text, now));
    Ok(())
}

/// Returns a playlist with local URLs.
fn for_player(
    state: &State,
    name: &str,
    body: &[u8],
    base: &str,
    playlist: &MediaPlaylist,
) -> Result<String, Failure> {
    let catalogue = &state.playlists.catalogue;
    let listing = &catalogue.renditions.get(name).ok_or(NOT_FOUND)?.listing;
    let root = state.config.app_root.as_deref();
    let folder = root.map(|root| format!("{root}{name}/")).unwrap_or_default();
    let local = |resource, uri: &str| {
        if resource == Resource::Playlist {
            let all = catalogue.renditions.iter();
            let alike = all.filter(|(_, other)| split(&other.uri).0 == split(uri).0);
            let (name, _) = alike.max_by_key(|(_, other)| other.uri == uri)?;
            return Some(format!("{}{name}/index.m3u8", root.unwrap_or("../")));
        }
        let file = listing.name(resource, playlist).map(|file| format!("{folder}{file}"));
        file.or_else(|| forwarded(state, resource, uri))
    };
    Ok(hls::rewrite(body, base, &catalogue.variables, listing.renumbering(playlist), local)?)
}
