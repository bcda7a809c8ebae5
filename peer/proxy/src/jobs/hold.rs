//! Holds a request until the relay engine receives its track, or has reached its position.
//!
//! ```text
//!  live:     Opening ─► Joining ─┬─► delivery
//!  shifted:  Seeking ────────────┘
//! ```

use std::task::{Poll, ready};
use std::time::Duration;

use espalier_media::Place;
use espalier_peer_core::Event;

use super::wanted::Wanted;
use crate::patience::GLANCE;
use crate::state::State;

/// For how long after a peer's start requests wait for the first descriptors. The player's own downloads
/// could fill a connection that it shares with other viewers.
const OPENING: Duration = Duration::from_secs(1);
/// How long a request waits for the session and its track while the CDN is spared.
const JOINING: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) enum Hold {
    /// A new peer waits for its first descriptors.
    Opening,
    /// While the CDN is closed, a player that begins with a track waits for its descriptors until this time.
    Joining(Duration),
    /// The relay engine moves to this place, once it has been told.
    Seeking(Option<Place>),
}

impl Hold {
    pub(super) fn new(state: &State, wanted: &Wanted) -> Self {
        if wanted.is_shifted(state) { Self::Seeking(None) } else { Self::Opening }
    }

    /// Returns whether the tree may have the request's object.
    pub(super) fn poll(&mut self, state: &mut State, wanted: &Wanted) -> Poll<bool> {
        match self {
            Self::Opening => {
                let Some(store) = &state.store else { return Poll::Ready(false) };
                if !state.config.is_app() && store.is_empty() {
                    ready!(state.at(store.started_at + OPENING));
                }
                let wait = if may_come(state, wanted) { JOINING } else { Duration::ZERO };
                *self = Self::Joining(state.now + wait);
                self.poll(state, wanted)
            }
            Self::Joining(until) => {
                if awaits_track(state, wanted) {
                    ready!(state.at(*until));
                }
                Poll::Ready(true)
            }
            Self::Seeking(told) => seek(state, wanted, told),
        }
    }
}

/// The player may only glance at the track, or have waited for it in vain before.
fn may_come(state: &State, wanted: &Wanted) -> bool {
    let mut played = state.player.demand.played(state.now);
    !state.copies.is_expected(wanted.position.kind)
        && played.any(|(name, _)| *name == wanted.playlist)
}

/// Returns whether the CDN is closed, and the request's track has yet to be described.
fn awaits_track(state: &State, wanted: &Wanted) -> bool {
    let Some(store) = state.store.as_ref().filter(|store| store.is_cdn_closed) else {
        return false;
    };
    let track = state.playlists.catalogue.track(&wanted.playlist);
    let newest = track
        .and_then(|track| store.descriptors(track.index, wanted.position.key.kind, None).pop());
    newest.is_none_or(|newest| store.has_left(newest.key.track))
}

/// Takes the relay engine to a request behind live. Returns whether it describes that segment in time.
fn seek(state: &mut State, wanted: &Wanted, told: &mut Option<Place>) -> Poll<bool> {
    if !may_follow(state, wanted) {
        return Poll::Ready(false);
    }
    if told.is_none() {
        *told = place(state, wanted);
        told.iter().for_each(|place| state.tell(Event::PlayerSeeks(place.clone())));
    }
    let sought = state.store.as_ref().zip(told.as_ref());
    let is_described = sought.is_some_and(|(store, place)| store.describes(place));
    if wanted.is_starting(state) || !state.player.shift.awaits_descriptor(is_described, state.now) {
        return Poll::Ready(is_described);
    }
    state.wake_every(GLANCE / 2, wanted.began_at);
    Poll::Pending
}

/// Returns whether the relay engine may move to a request. It stays with the main player, and with any that watches
/// live through this proxy, so others would wait in vain.
fn may_follow(state: &State, wanted: &Wanted) -> bool {
    let demand = &state.player.demand;
    demand.wanted(state.now).is_some_and(|live| live.is_empty())
        && !demand.is_preview(&wanted.position, state.now)
        && !state.downlink.is_narrow
        && !state.cannot_share()
}

fn place(state: &State, wanted: &Wanted) -> Option<Place> {
    state.store.as_ref()?;
    let track = state.playlists.catalogue.track(&wanted.playlist)?;
    Some(Place::of_url(track.index, &wanted.request.url, wanted.request.range))
}
