//! Decides whether the tree answers a request for a segment or a part.
//!
//! ```text
//!  live:     Opening ─► Joining ─┬─► Describing ─┬─► Sampling ─┬─► the tree's bytes
//!  shifted:  Seeking ────────────┘               └─► Arriving ─┘
//! ```
//!
//! Each phase can also leave the request to the viewer's CDN.

use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use espalier_media::{Descriptor, ObjectKey, Place};
use espalier_peer_core::{Event, SILENT_AFTER};

use super::arrival::Arrival;
use super::sample::Sample;
use super::verdict::Question;
use super::wanted::Wanted;
use crate::demand::STARTING_BUFFER;
use crate::matcher::Verdict;
use crate::reception::STARTING;
use crate::state::State;

/// For how long after a peer's start requests wait for the first descriptors. The player's own downloads
/// could fill a connection that it shares with other viewers.
const OPENING: Duration = Duration::from_secs(1);
/// How long a request behind live waits for the session and its descriptor at most.
const SEEK_WAIT: Duration = Duration::from_secs(2);
/// How long a part may take to be signed after it is complete.
const PART_WAIT: Duration = Duration::from_millis(700);
/// How long a response waits for all of its bytes. Until it begins, the CDN can still replace it.
pub(super) const HEAD_WAIT: Duration = Duration::from_secs(5);
/// While the CDN is closed, the relay engine has the last resort. Timeouts then only guard against its faults.
const WATCHDOG: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(super) struct Offer {
    pub(super) wanted: Wanted,
    began_at: Duration,
    /// When the player needs the media.
    needed_at: Duration,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// A new peer waits for its first descriptors.
    Opening,
    /// While the CDN is closed, a player that begins with a track waits for its descriptors until this time.
    Joining(Duration),
    /// The relay engine has until this time to reach the place, once it has been told.
    Seeking(Duration, Option<Place>),
    Describing(Question),
    /// The sample and the object have until this time.
    Sampling(Offered, Sample, Duration),
    Arriving(Offered),
}

/// The signed object that a request means, and what has arrived of it.
#[derive(Debug)]
pub(super) struct Offered {
    pub(super) object: Arc<Descriptor>,
    pub(super) arrival: Arrival,
}

impl Offer {
    pub(super) fn new(state: &mut State, wanted: Wanted) -> Self {
        let needed_at = wanted.record(state).max(state.now);
        // A peer that writes the playlist has to stay at the live edge.
        let phase = if wanted.is_near_live() || state.playlists.fallback.is_active(&wanted.playlist)
        {
            Phase::Opening
        } else if state.player.lacks_archive {
            Phase::Seeking(state.now, None)
        } else {
            let spare = (needed_at - state.now).saturating_sub(STARTING_BUFFER);
            Phase::Seeking(state.now + spare.min(SEEK_WAIT), None)
        };
        Self { wanted, began_at: state.now, needed_at, phase }
    }

    /// Returns the object once the response can begin, or nothing if the CDN is to answer.
    pub(super) fn poll(&mut self, state: &mut State) -> Poll<Option<Offered>> {
        loop {
            let next = match &mut self.phase {
                Phase::Opening => ready!(self.open(state)),
                Phase::Joining(until) => {
                    if awaits_track(state, &self.wanted) {
                        ready!(state.at(*until));
                    }
                    Some(Phase::Describing(Question::new(state.now + self.patience(state))))
                }
                Phase::Seeking(until, told) => {
                    let is_described = ready!(seek(state, &self.wanted, *until, told));
                    state.player.lacks_archive =
                        !is_described && (state.player.lacks_archive || *until > self.began_at);
                    is_described.then(|| Phase::Describing(Question::new(state.now)))
                }
                Phase::Describing(question) => {
                    let verdict = ready!(question.poll(state, &self.wanted));
                    verdict.and_then(|verdict| self.follow(state, verdict))
                }
                Phase::Sampling(offered, sample, until) => {
                    let is_equal = compare(state, &self.wanted, offered, sample);
                    let is_equal = ready!(state.by(*until, is_equal)) == Some(true);
                    return Poll::Ready(offered.settle(state, is_equal));
                }
                Phase::Arriving(offered) => {
                    let is_complete = offered.poll(state, &self.wanted);
                    let is_complete = ready!(state.by(self.began_at + HEAD_WAIT, is_complete));
                    let is_usable =
                        is_complete.unwrap_or_else(|| offered.may_begin(state, &self.wanted));
                    return Poll::Ready(offered.settle(state, is_usable));
                }
            };
            let Some(next) = next else { return Poll::Ready(None) };
            self.phase = next;
        }
    }

    fn open(&self, state: &mut State) -> Poll<Option<Phase>> {
        let Some(store) = &state.store else { return Poll::Ready(None) };
        if !state.config.is_app() && store.is_empty() {
            ready!(state.at(store.started_at + OPENING));
        }
        // The player may only glance at the track, or have waited for it in vain before.
        let mut played = state.player.demand.played(state.now);
        let may_come = !state.copies.is_expected(self.wanted.position.kind)
            && played.any(|(name, _)| *name == self.wanted.playlist);
        Poll::Ready(Some(Phase::Joining(if may_come { state.now + STARTING } else { state.now })))
    }

    /// Returns how long a live request waits for its descriptor.
    fn patience(&self, state: &State) -> Duration {
        let duration = self.wanted.position.duration;
        // The other half of the buffer is for the download.
        let usual = if self.wanted.is_part() {
            duration + PART_WAIT
        } else {
            ((self.needed_at - self.began_at) / 2).min(HEAD_WAIT)
        };
        // A descriptor that is a segment late may never come.
        patience(state, usual).min(usual.max(duration.min(HEAD_WAIT)))
    }

    /// Asks the relay engine for the object of a verdict.
    fn follow(&mut self, state: &mut State, verdict: Verdict) -> Option<Phase> {
        let (object, needs_sample) = match verdict {
            Verdict::Serve(object) => (object, false),
            Verdict::Sample(object) => (object, true),
            Verdict::Cdn(object) => {
                leave_to_player(state, object?);
                return None;
            }
            Verdict::Wait(newest) => {
                self.wanted.overdue = Some(newest);
                return None;
            }
            Verdict::Past => return None,
        };
        // Parts are too short for an estimate of the buffer.
        let is_known = !self.wanted.is_part() || state.player.buffer.is_some();
        let within = is_known.then(|| self.needed_at.saturating_sub(state.now));
        state.copies.expect(self.wanted.position.kind, None);
        want(state, object.key, within);
        if object.length == 0 {
            leave_to_player(state, object.key);
            return None;
        }
        let offered = Offered { arrival: Arrival::new(state, object.key), object };
        if !needs_sample {
            return Some(Phase::Arriving(offered));
        }
        let until = state.now + patience(state, self.wanted.position.target * 2);
        let sample = Sample::new(state, &self.wanted, offered.object.length);
        Some(Phase::Sampling(offered, sample, until))
    }
}

impl Offered {
    /// Returns whether the object is complete, once it is or there is no point in waiting. If the CDN has
    /// failed the relay engine, the player must see that while it has time to retry or to change its CDN.
    fn poll(&mut self, state: &State, wanted: &Wanted) -> Poll<bool> {
        let is_complete = self.arrival.poll(state);
        if self.arrival.has_failed(state) && has_cdn(state, wanted) {
            Poll::Ready(false)
        } else {
            is_complete
        }
    }

    /// Returns whether to begin the response although bytes are missing, as those of a long segment may be.
    /// From then on, the player can no longer get the CDN's error.
    fn may_begin(&self, state: &State, wanted: &Wanted) -> bool {
        let is_flowing =
            !self.arrival.chunks.is_empty() && state.now < self.arrival.grown_at + SILENT_AFTER;
        is_flowing || !has_cdn(state, wanted)
    }

    fn settle(&mut self, state: &mut State, is_usable: bool) -> Option<Self> {
        if !is_usable {
            leave_to_player(state, self.object.key);
            return None;
        }
        state.player.presence.proved();
        Some(Self { object: Arc::clone(&self.object), arrival: std::mem::take(&mut self.arrival) })
    }
}

/// Returns whether the CDN is an alternative to the tree: it is open to the viewer, and has sent the playlist.
fn has_cdn(state: &State, wanted: &Wanted) -> bool {
    !state.store.as_ref().is_some_and(|store| store.is_cdn_closed)
        && !state.playlists.fallback.is_active(&wanted.playlist)
}

/// Returns whether the viewer's URL has the bytes of an object.
fn compare(
    state: &mut State,
    wanted: &Wanted,
    offered: &mut Offered,
    sample: &mut Sample,
) -> Poll<bool> {
    let ends = sample.poll(state);
    // The CDN has failed, which says nothing about its bytes.
    if ends == Poll::Ready(None) || !ready!(offered.poll(state, wanted)) {
        return Poll::Ready(false);
    }
    let chunks = offered.arrival.chunks.iter();
    let is_equal = ready!(ends).is_some_and(|ends| Sample::agrees(&ends, chunks));
    let matcher = state.matcher(wanted.position.kind);
    matcher.sampled(wanted.request.clone(), Arc::clone(&offered.object), is_equal);
    Poll::Ready(is_equal)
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

/// Takes the relay engine to a request behind live. Returns whether it describes that segment by this time.
fn seek(
    state: &mut State,
    wanted: &Wanted,
    until: Duration,
    told: &mut Option<Place>,
) -> Poll<bool> {
    if told.is_none() {
        *told = place(state, wanted);
        told.iter().for_each(|place| state.tell(Event::PlayerSeeks(place.clone())));
    }
    let sought = state.store.as_ref().zip(told.as_ref());
    if sought.is_some_and(|(store, place)| store.describes(place)) {
        return Poll::Ready(true);
    }
    state.at(until).map(|()| false)
}

fn place(state: &State, wanted: &Wanted) -> Option<Place> {
    // Another player may watch live through this proxy.
    let is_free = state.player.demand.wanted(state.now)?.is_empty() && !state.cannot_share();
    let is_preview = state.player.demand.is_preview(&wanted.position, state.now);
    state.store.as_ref().filter(|_| is_free && !is_preview)?;
    let track = state.playlists.catalogue.track(&wanted.playlist)?;
    Some(Place::of_url(track.index, &wanted.request.url, wanted.request.range))
}

/// Returns how long to wait for bytes that the relay engine has been asked for.
pub(super) fn patience(state: &State, usual: Duration) -> Duration {
    let is_closed = state.store.as_ref().is_some_and(|store| store.is_cdn_closed);
    if is_closed { usual.max(WATCHDOG) } else { usual }
}

pub(super) fn want(state: &mut State, key: ObjectKey, within: Option<Duration>) {
    for object in piece_keys(state, key) {
        state.tell(Event::PlayerWants { object, within });
    }
}

/// Tells the relay engine that the player gets an object from the CDN.
fn leave_to_player(state: &mut State, key: ObjectKey) {
    for object in piece_keys(state, key) {
        state.tell(Event::PlayerFetches { object });
    }
}

fn piece_keys(state: &State, key: ObjectKey) -> Vec<ObjectKey> {
    let pieces = state.store.iter().flat_map(|store| store.pieces(key));
    pieces.map(|piece| piece.descriptor.key).collect()
}
