//! Takes playlists from the tree, where [`fallback`](crate::fallback) allows that.

use std::task::{Poll, ready};
use std::time::Duration;

use espalier_media::Track;

use super::Asked;
use super::master::FIRST_WAIT;
use super::reload::accept;
use crate::calls::Pending;
use crate::fallback::Obstacle;
use crate::signed_playlist;
use crate::state::State;
use crate::store::Store;

/// How long the CDN may take for the first master playlist, or for the start of a segment.
pub(super) const CDN_WAIT: Duration = Duration::from_secs(4);
/// The target duration of a playlist that has yet to be read.
const SHORTEST_TARGET: Duration = Duration::from_secs(1);
/// For how many target durations after a player's reload its track is still needed.
const NEEDED: u32 = 2;

impl State {
    /// Only a viewer that plays the channel's own URL may get the channel's playlists.
    pub(super) fn may_fall_back(&self) -> bool {
        self.config.source.is_none()
    }
}

/// Finds out whether the viewer may have the tree's playlists. After a refusal, its CDN has to show that.
#[derive(Debug)]
pub(super) struct Admission {
    obstacle: Obstacle,
    asked: Asked,
    until: Duration,
    /// The request for the first byte of a segment.
    sample: Option<Pending>,
}

impl Admission {
    pub(super) fn new(state: &State, obstacle: Obstacle, asked: &Asked) -> Self {
        // A player that has yet to start may be quicker than the first statements.
        let is_new = state.playlists.catalogue.renditions.values().all(|own| own.loaded.is_none());
        let until = if is_new { state.now + FIRST_WAIT } else { state.now };
        Self { obstacle, asked: asked.clone(), until, sample: None }
    }

    pub(super) fn poll(&mut self, state: &mut State) -> Poll<bool> {
        if let Some(sample) = &self.sample {
            let head = state.calls.head(sample);
            let head = ready!(state.by(self.until, head)).and_then(Result::ok);
            return Poll::Ready(head.is_some_and(|head| head.status.is_success()));
        }
        ready!(state.await_store(self.until, |store| store.master.is_some() && !store.is_empty()));
        if self.obstacle == Obstacle::Unreachable {
            return Poll::Ready(true);
        }
        let Some(newest) = state.store.as_ref().and_then(Store::newest) else {
            return Poll::Ready(false);
        };
        state.remember(&newest.uri, self.asked.headers());
        self.sample = Some(state.fetch(&newest.uri, Some("bytes=0-0".to_owned())));
        self.until = state.now + CDN_WAIT;
        self.poll(state)
    }
}

/// Reloads a media playlist from the tree, unless that has no more than the CDN's last one.
#[derive(Debug)]
pub(super) struct SignedReload {
    track: Option<Track>,
    /// Until when a player waits for the track. The proxy's own reloads must not keep a track alive.
    until: Option<Duration>,
}

impl SignedReload {
    pub(super) fn new(state: &mut State, name: &str, asked: &Asked) -> Self {
        let track = state.playlists.catalogue.track(name).cloned();
        let until = (track.is_some() && asked.headers.is_some()).then_some(state.now + FIRST_WAIT);
        if let Some(until) = until {
            state.playlists.fallback.need(name, until);
            state.player.requests += 1;
        }
        Self { track, until }
    }

    /// Returns whether the player has a playlist now.
    pub(super) fn poll(&self, state: &mut State, name: &str) -> Poll<bool> {
        let Some(track) = &self.track else { return Poll::Ready(false) };
        if let Some(until) = self.until {
            ready!(state.await_store(until, |store| store.receives(track.index)));
            let own = state.playlists.catalogue.renditions.get(name);
            let target = own.map_or(Duration::ZERO, |own| own.listing.target).max(SHORTEST_TARGET);
            state.playlists.fallback.need(name, state.now + target * NEEDED);
        }
        let accepted = news(state, name, track)
            .map(|text| accept(state, name, &track.uri, text.as_bytes(), &track.uri));
        Poll::Ready(accepted.is_some_and(|accepted| accepted.is_ok()))
    }
}

fn news(state: &State, name: &str, track: &Track) -> Option<String> {
    let (text, last) = signed_playlist::media(state.store.as_ref()?, track.index)?;
    let known = state.playlists.catalogue.renditions.get(name)?.listing.newest();
    let is_news = known.is_none_or(|known| known.key.sequence < last);
    (is_news || state.playlists.fallback.is_active(name)).then_some(text)
}
