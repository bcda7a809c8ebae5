//! Finds the viewer's own URL of a signed object, at the CDN that its player has chosen.
//!
//! A wrong guess costs one download and is never played, because the relay engine verifies the bytes.

use std::collections::BTreeSet;
use std::task::{Poll, ready};
use std::time::Duration;

use espalier_media::{Descriptor, ObjectKey, ObjectKind};

use super::Asked;
use super::master::Enter;
use super::refresh::Refresh;
use crate::matcher::Matcher;
use crate::state::State;
use crate::urls::{Field, Urls, by_analogy, server, split};
use crate::whole_ms;

/// For how long a playlist is searched for an object that the signer has seen first.
const SEARCH: Duration = Duration::from_millis(1_500);
/// How often it is reloaded in that time, for a segment and for a part.
const SEGMENT_INTERVAL: Duration = Duration::from_millis(500);
const PART_INTERVAL: Duration = Duration::from_millis(100);
/// How many of the newest URLs show the pattern of a playlist's names.
const COMPARED: usize = 4;

#[derive(Debug)]
pub(super) struct Locate {
    object: ObjectKey,
    /// The signer's URL.
    uri: String,
    /// Whether that is the last resort. Without a player, nothing proves which URLs are not ads.
    may_borrow: bool,
    /// When the search ends, once a look has found nothing.
    until: Option<Duration>,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// No player has requested the master playlist yet.
    Entering(Enter),
    /// The next look is at this time.
    Pausing(Duration),
    Refreshing(Refresh),
    Looking,
    Exhausted,
}

impl Locate {
    pub(super) fn new(state: &State, object: ObjectKey, uri: String) -> Self {
        let has_player = state.config.is_app() || state.latency().is_some();
        let phase = if !has_player && state.config.source.is_none() {
            Phase::Exhausted
        } else if state.playlists.catalogue.master.is_none() {
            Phase::Entering(Enter::new(state, &Asked::own(state), false))
        } else {
            Phase::Pausing(state.now)
        };
        Self { object, uri, may_borrow: !has_player, until: None, phase }
    }

    /// Returns no URL if the viewer's playlist has something else in the object's place.
    pub(super) fn poll(&mut self, state: &mut State) -> Poll<Option<String>> {
        if let Some(node) = &state.config.generated_at {
            return Poll::Ready(self.uri.rsplit('/').next().map(|file| format!("{node}{file}")));
        }
        loop {
            self.phase = match &mut self.phase {
                Phase::Entering(enter) => {
                    drop(ready!(enter.poll(state)));
                    Phase::Pausing(state.now)
                }
                Phase::Pausing(until) => {
                    ready!(state.at(*until));
                    self.prepare(state)
                }
                Phase::Refreshing(refresh) => {
                    drop(ready!(refresh.poll(state)));
                    Phase::Looking
                }
                Phase::Looking => match self.look(state) {
                    Ok(url) => return Poll::Ready(Some(url)),
                    Err(next) => next,
                },
                Phase::Exhausted => {
                    let may_borrow = self.may_borrow || self.object.kind == ObjectKind::Init;
                    return Poll::Ready(may_borrow.then(|| self.uri.clone()));
                }
            };
        }
    }

    /// Reloads the playlist before a look, unless it is fresh.
    fn prepare(&self, state: &mut State) -> Phase {
        let Some(name) = playlist_of(state, self.object) else { return Phase::Exhausted };
        let is_fresh = match self.until {
            None => is_current(state, &name),
            Some(_) => state.now < self.reload_at(state, &name),
        };
        if is_fresh {
            return Phase::Looking;
        }
        Phase::Refreshing(Refresh::new(state, &name, &Asked::own(state)))
    }

    /// Returns the URL, or else what to do next.
    fn look(&mut self, state: &State) -> Result<String, Phase> {
        let name = playlist_of(state, self.object).ok_or(Phase::Exhausted)?;
        if let Some(url) = find(state, &name, self.object, &self.uri) {
            return Ok(url);
        }
        // A player that is silent may only have been asleep, so the signer's ad is still not its own.
        let is_unwanted = state.player.requests > 0 || is_programme(state, &name, &self.uri);
        self.may_borrow &= !(is_current(state, &name) && is_unwanted);
        let is_first = self.until.is_none();
        if state.now >= *self.until.get_or_insert(state.now + SEARCH) {
            return Err(Phase::Exhausted);
        }
        // A reload that has failed is not repeated at once.
        let reload_at = self.reload_at(state, &name);
        let has_failed = !is_first && reload_at <= state.now;
        Err(Phase::Pausing(if has_failed { state.now + self.interval() } else { reload_at }))
    }

    fn interval(&self) -> Duration {
        if self.object.kind == ObjectKind::Part { PART_INTERVAL } else { SEGMENT_INTERVAL }
    }

    /// Returns from when on the playlist is old enough to be reloaded.
    fn reload_at(&self, state: &State, name: &str) -> Duration {
        let own = state.playlists.catalogue.renditions.get(name);
        let loaded = own.and_then(|own| own.loaded.as_ref());
        loaded.map_or(Duration::ZERO, |(_, at)| *at + self.interval())
    }
}

fn is_current(state: &State, name: &str) -> bool {
    let own = state.playlists.catalogue.renditions.get(name);
    own.is_some_and(|own| own.listing.has_ended || own.is_fresh(own.listing.target * 2, state.now))
}

/// Returns the playlist of an object's track, at the CDN that the player has used last.
pub(super) fn playlist_of(state: &State, key: ObjectKey) -> Option<String> {
    let catalogue = &state.playlists.catalogue;
    let is_of_track = |name: &&String| {
        catalogue.track(name).is_some_and(|track| track.index == key.track.whole())
    };
    let playheads = state.player.demand.playheads.iter().filter(|(name, _)| is_of_track(name));
    let played = playheads.max_by_key(|(_, playhead)| playhead.requested_at).map(|(name, _)| name);
    played.or_else(|| catalogue.renditions.keys().find(is_of_track)).cloned()
}

/// Returns whether a URL cannot be an ad's, whose every request would count as a view.
pub(super) fn is_programme(state: &State, name: &str, url: &str) -> bool {
    state.playlists.catalogue.renditions.get(name).is_some_and(|own| {
        let proven = state.matchers.get(&own.kind()).and_then(Matcher::proven_url);
        !own.listing.has_breaks
            || proven.is_some_and(|proven| by_analogy(url, proven, proven).is_some())
    })
}

/// Searches a playlist for the object that the signer has at `uri`.
fn find(state: &State, name: &str, object: ObjectKey, uri: &str) -> Option<String> {
    let own = state.playlists.catalogue.renditions.get(name)?;
    let store = state.store.as_ref()?;
    let listed =
        || own.listing.objects.values().rev().filter(|entry| entry.key.kind == object.kind);
    // The signer may have cut parts from segments, so the playlist need not list any.
    let newest = listed().next().or(own.listing.newest())?;
    let learned = state.matchers.get(&own.kind()).and_then(|matcher| matcher.own_url(uri));
    let here = format!("{}{}", server(&newest.uri), &uri[server(uri).len()..]);
    let mut guesses: Vec<_> = [uri.to_owned()].into_iter().chain(learned).chain([here]).collect();
    guesses.extend(store.master.as_ref()?.elsewhere(uri));

    // An object that is not listed yet differs from the newest one only where that differs from others.
    let urls = Urls::default();
    let changes =
        |url: &str| urls.differences(url, &newest.uri).into_iter().map(|found| found.field);
    // The newest parts may all belong to one segment.
    let earlier = listed().find(|entry| entry.key.sequence != newest.key.sequence);
    let counters: BTreeSet<_> = listed()
        .chain(own.listing.segments().rev())
        .take(COMPARED)
        .chain(earlier)
        .filter(|entry| entry.discontinuity_sequence == newest.discontinuity_sequence)
        .flat_map(|entry| changes(&entry.uri))
        .collect();
    let is_regular = counters.iter().all(|field| matches!(field, Field::Word { .. }));
    let is_next = |url: &str| is_regular && changes(url).all(|field| counters.contains(&field));
    let fits = |url: &&String| listed().any(|entry| entry.uri == **url) || is_next(url);
    if let Some(url) = guesses.iter().find(fits) {
        return Some(url.clone());
    }

    let date = store.object(object).and_then(|signed| signed.descriptor.program_date_time_ms);
    let is_in_place = |entry: &Descriptor| match entry.program_date_time_ms.zip(date) {
        _ if object.kind == ObjectKind::Init => true,
        Some((own, signed)) => own.abs_diff(signed) < whole_ms(entry.duration) / 2,
        None => (entry.key.sequence, entry.key.part) == (object.sequence, object.part),
    };
    let path = |url: &str| split(url).0.get(server(url).len()..).unwrap_or_default().to_owned();
    let is_named = |entry: &&Descriptor| guesses.iter().any(|url| path(url) == path(&entry.uri));
    let named: Vec<_> = listed().filter(is_named).take(2).collect();
    let placed =
        || listed().find(|entry| is_in_place(entry) && is_programme(state, name, &entry.uri));
    let found = if let [only] = named[..] { Some(only) } else { placed() };
    found.map(|entry| entry.uri.clone())
}
