//! Brings a media playlist up to date: from the viewer's CDN, in a new session there, or from the tree.

use std::task::{Poll, ready};
use std::time::Duration;

use http::StatusCode;

use super::Asked;
use super::master::{Enter, Open};
use super::playlist::awaited;
use super::reload::{PATIENCE, Reload};
use super::signed::{Admission, SignedReload};
use crate::failure::{Failure, UNAVAILABLE};
use crate::fallback::{self, Obstacle};
use crate::state::State;
use crate::urls::server;

/// How long another try of the CDN may delay a playlist.
const RETRY_WAIT: Duration = Duration::from_secs(1);
/// A playlist that has failed for fewer target durations keeps its window and its parts.
const BLIP: u32 = 2;
/// The shortest time between two attempts to get a new session.
const RENEWAL: Duration = Duration::from_secs(4);

/// Reloads a media playlist from wherever the viewer can.
#[derive(Debug)]
pub(super) struct Refresh {
    name: String,
    asked: Asked,
    phase: Box<Phase>,
}

#[derive(Debug)]
enum Phase {
    /// No player has requested the master playlist yet.
    Opening(Open),
    /// The CDN has failed lately, so the tree is asked first.
    Signed(SignedReload),
    /// The CDN has until this time.
    Own(OwnRefresh, Duration),
    /// It has failed, and the tree may stand in.
    Admitting(Admission, Failure),
    StandingIn(SignedReload, Failure),
}

impl Refresh {
    pub(super) fn new(state: &mut State, name: &str, asked: &Asked) -> Self {
        let phase = if state.playlists.catalogue.master.is_none() {
            Phase::Opening(Open::new(state, &asked.plain()))
        } else {
            first_phase(state, name, asked)
        };
        Self { name: name.to_owned(), asked: asked.clone(), phase: Box::new(phase) }
    }

    pub(super) fn poll(&mut self, state: &mut State) -> Poll<Result<(), Failure>> {
        let Self { name, asked, phase } = self;
        let outcome = loop {
            **phase = match &mut **phase {
                Phase::Opening(open) => {
                    ready!(open.poll(state))?;
                    first_phase(state, name, asked)
                }
                Phase::Signed(reload) => {
                    if ready!(reload.poll(state, name)) {
                        return Poll::Ready(Ok(()));
                    }
                    Phase::Own(OwnRefresh::new(state, name, asked), Duration::MAX)
                }
                Phase::Own(own, until) => {
                    let outcome = own.poll(state, name, asked);
                    let outcome = ready!(state.by(*until, outcome)).unwrap_or(Err(UNAVAILABLE));
                    let Err(failure) = outcome else { break outcome };
                    let obstacle = Obstacle::of(&failure).filter(|_| needs_substitute(state, name));
                    let Some(obstacle) = obstacle else { break Err(failure) };
                    Phase::Admitting(Admission::new(state, obstacle, asked), failure)
                }
                Phase::Admitting(admission, failure) => {
                    if !ready!(admission.poll(state)) {
                        break Err(failure.clone());
                    }
                    Phase::StandingIn(SignedReload::new(state, name, asked), failure.clone())
                }
                Phase::StandingIn(reload, failure) => {
                    if !ready!(reload.poll(state, name)) {
                        break Err(failure.clone());
                    }
                    state.playlists.fallback.begin(name, state.now);
                    return Poll::Ready(Ok(()));
                }
            };
        };
        state.playlists.fallback.end(name);
        Poll::Ready(outcome)
    }
}

fn first_phase(state: &mut State, name: &str, asked: &Asked) -> Phase {
    let until = match state.playlists.fallback.phase(name, state.now) {
        fallback::Phase::Tree => return Phase::Signed(SignedReload::new(state, name, asked)),
        fallback::Phase::Retry => state.now + RETRY_WAIT,
        fallback::Phase::Cdn => Duration::MAX,
    };
    Phase::Own(OwnRefresh::new(state, name, asked), until)
}

/// Returns whether a failing playlist leaves the player without an alternative.
fn needs_substitute(state: &State, name: &str) -> bool {
    let Some(own) = state.playlists.catalogue.renditions.get(name) else { return false };
    let is_blip = own.is_fresh(own.listing.target * BLIP, state.now);
    state.may_fall_back()
        && !own.has_backup
        && (state.playlists.fallback.is_active(name) || !is_blip)
}

/// Reloads a media playlist from the CDN, in a new session if its own has ended.
#[derive(Debug)]
enum OwnRefresh {
    AsAsked(Reload),
    /// A packager that has restarted refuses to wait for the old numbers.
    WithoutWaiting(Reload),
    /// The master playlist has until this time to open a new session.
    Renewing(Enter, Duration),
    Renewed(Reload),
}

impl OwnRefresh {
    fn new(state: &State, name: &str, asked: &Asked) -> Self {
        Self::AsAsked(Reload::new(state, name, asked))
    }

    fn poll(&mut self, state: &mut State, name: &str, asked: &Asked) -> Poll<Result<(), Failure>> {
        let outcome = match self {
            Self::AsAsked(reload) => {
                let outcome = ready!(reload.poll(state, name));
                if outcome == Err(Failure::Status(StatusCode::BAD_REQUEST))
                    && is_next(state, name, asked)
                {
                    *self = Self::WithoutWaiting(Reload::new(state, name, &asked.plain()));
                    return self.poll(state, name, asked);
                }
                outcome
            }
            Self::WithoutWaiting(reload) => ready!(reload.poll(state, name)),
            Self::Renewing(enter, until) => {
                let entered = enter.poll(state);
                ready!(state.by(*until, entered));
                follow_move(state, name);
                *self = Self::Renewed(Reload::new(state, name, &asked.plain()));
                return self.poll(state, name, asked);
            }
            Self::Renewed(reload) => return reload.poll(state, name),
        };
        if !takes_renewal(state, name, outcome.as_ref().is_err_and(Failure::has_expired)) {
            return Poll::Ready(outcome);
        }
        *self = Self::Renewing(Enter::new(state, &asked.plain(), true), state.now + RENEWAL);
        self.poll(state, name, asked)
    }
}

/// Returns whether a blocking reload asks for one of the next two segments.
fn is_next(state: &State, name: &str, asked: &Asked) -> bool {
    let listing = state.playlists.catalogue.renditions.get(name).map(|own| &own.listing);
    let newest = listing
        .and_then(|listing| Some(listing.newest()?.key.sequence.wrapping_add(listing.run.shift)));
    let mut numbers = asked.query.split('&').filter_map(awaited);
    numbers.any(|number| Some(number.saturating_sub(2)) <= newest)
}

/// Returns whether to look for a playlist's new URL now.
fn takes_renewal(state: &mut State, name: &str, has_expired: bool) -> bool {
    let catalogue = &state.playlists.catalogue;
    let Some(own) = catalogue.renditions.get(name).filter(|own| !own.has_backup) else {
        return false;
    };
    let is_frozen =
        own.listing.grown_at.is_none_or(|at| state.now > at + own.listing.target * PATIENCE);
    let has_moved = || {
        state.config.source.is_none()
            && catalogue.track(name).is_some_and(|track| track.uri != own.uri)
    };
    let is_due = (has_expired || is_frozen && has_moved())
        && state.playlists.renewed_at.is_none_or(|at| state.now > at + RENEWAL);
    if is_due {
        state.playlists.renewed_at = Some(state.now);
    }
    is_due
}

/// Follows the signer to another origin, if the viewer has no URL of its own and this one has frozen.
fn follow_move(state: &mut State, name: &str) {
    let catalogue = &mut state.playlists.catalogue;
    let signed = catalogue.track(name).filter(|_| state.config.source.is_none());
    let Some(uri) = signed.map(|track| track.uri.clone()) else { return };
    let Some(own) = catalogue.renditions.get_mut(name) else { return };
    let is_frozen =
        own.listing.grown_at.is_some_and(|at| state.now > at + own.listing.target * PATIENCE);
    if server(&own.uri) != server(&uri) || is_frozen {
        own.uri = uri;
    }
}
