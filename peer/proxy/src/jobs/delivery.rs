//! Answers a request for a segment or a part with verified bytes, or lets it go to the CDN.
//!
//! ```text
//!  Describing ─► Arriving ─┬─► Tree
//!       │            │     └─► Late: the CDN sends the rest
//!       └────────────┴───────► Cdn
//! ```
//!
//! [`Patience`] says how long each phase may last. An HTTP response cannot be taken back, so it begins only
//! when the object is complete, or when the player would soon stop waiting for its head.

use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use espalier_media::{Descriptor, ObjectKey};
use espalier_peer_core::{Event, SILENT_AFTER};

use super::arrival::Arrival;
use super::samples::Samples;
use super::verdict::{Question, is_signer_silent};
use super::wanted::Wanted;
use crate::matcher::Verdict;
use crate::patience::{GLANCE, RARER_PROBES};
use crate::state::State;

/// How long a player waits for the head of a response. Until then, the CDN can still replace it.
pub(super) const HEAD_WAIT: Duration = Duration::from_secs(5);
/// A sampled object must be complete before its response begins, so it may flow for so many segments.
const SAMPLED_SEGMENTS: u32 = 2;

#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) wanted: Wanted,
    /// Since when the player waits for the tree, apart from the time in which the request was held.
    since: Duration,
    /// Whether the relay engine may fetch the object behind live. A starting player is quicker itself.
    pulls: bool,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    Describing(Question),
    Arriving(Box<Piece>),
}

/// The object that is arriving.
#[derive(Debug)]
struct Piece {
    offered: Offered,
    samples: Option<Samples>,
    /// How many of its chunks are there, in any order.
    loaded: usize,
    wanted_at: Duration,
    moved_at: Duration,
    longest_silence: Duration,
    is_late: bool,
}

/// The signed object that a request means, and what has arrived of it.
#[derive(Debug)]
pub(super) struct Offered {
    pub(super) object: Arc<Descriptor>,
    pub(super) arrival: Arrival,
}

#[derive(Debug)]
pub(super) enum Outcome {
    Tree(Offered),
    /// The player gets what has arrived, and the rest from the CDN.
    Late(Offered),
    Cdn,
}

impl Delivery {
    pub(super) fn new(state: &State, wanted: Wanted) -> Self {
        let pulls = !wanted.is_starting(state);
        Self { wanted, since: state.now, pulls, phase: Phase::Describing(Question::default()) }
    }

    pub(super) fn poll(&mut self, state: &mut State) -> Poll<Outcome> {
        let outcome = self.step(state);
        if outcome.is_pending() {
            state.wake_every(GLANCE, self.since);
        }
        let outcome = ready!(outcome);
        self.record_timing(state);
        if matches!(outcome, Outcome::Tree(_)) {
            state.player.presence.participation.taken(state.now);
        } else {
            self.watch_download(state);
        }
        Poll::Ready(outcome)
    }

    fn step(&mut self, state: &mut State) -> Poll<Outcome> {
        if matches!(self.phase, Phase::Describing(_)) {
            let verdict = ready!(self.describe(state));
            let Some(piece) = verdict.and_then(|verdict| self.follow(state, verdict)) else {
                return Poll::Ready(Outcome::Cdn);
            };
            self.phase = Phase::Arriving(Box::new(piece));
        }
        let Phase::Arriving(piece) = &mut self.phase else { return Poll::Pending };
        let flows = flows(state, &self.wanted, self.pulls, piece.offered.object.key);
        let outcome = ready!(piece.poll(state, &self.wanted, flows, self.since));
        if !matches!(outcome, Outcome::Tree(_)) {
            leave_to_player(state, piece.offered.object.key);
        }
        Poll::Ready(outcome)
    }

    /// Waits for the request's descriptor. The verdict is [`Verdict::Wait`] if that is overdue.
    fn describe(&mut self, state: &mut State) -> Poll<Option<Verdict>> {
        let Phase::Describing(question) = &mut self.phase else { return Poll::Ready(None) };
        let verdict = question.poll(state, &self.wanted);
        let Some(newest) = question.newest().filter(|_| verdict.is_pending()) else {
            return verdict;
        };
        let is_live = !self.wanted.is_shifted(state);
        if state.downlink.is_narrow || needs_probe(state, &self.wanted, &newest) {
            return Poll::Ready(None);
        }
        let time_left = self.wanted.patience(state).time_left(&newest, state.now - self.since);
        if is_live && !time_left.is_zero() {
            ready!(state.at(self.wanted.began_at + HEAD_WAIT));
        }
        Poll::Ready(Some(Verdict::Wait(newest)))
    }

    /// Asks the relay engine for the object of a verdict.
    fn follow(&mut self, state: &mut State, verdict: Verdict) -> Option<Piece> {
        let needs_samples = matches!(verdict, Verdict::Sample(_));
        let object = match verdict {
            Verdict::Serve(object) | Verdict::Sample(object) => object,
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
        let wanted = &self.wanted;
        let mut arrival = Arrival::new(state, object.key);
        let is_held = arrival.poll(state) == Poll::Ready(true);
        let may_come = is_held || flows(state, wanted, self.pulls, object.key);
        if object.length == 0 || !may_come || needs_probe(state, wanted, &object) {
            leave_to_player(state, object.key);
            return None;
        }
        let patience = wanted.patience(state);
        let waited = state.now - self.since;
        let within = if is_held { patience.buffer } else { patience.within(&object, waited) };
        let store = state.store.as_ref()?;
        let loaded = store.loaded(object.key);
        // The silence may have begun before the player asked.
        let is_begun = loaded > 0 && !is_held && patience.is_watched(&object);
        let moved_at = if is_begun { store.chunk_at } else { state.now };
        state.copies.expect(wanted.position.kind, None);
        want(state, object.key, within);
        Some(Piece {
            samples: needs_samples.then(|| Samples::new(state, wanted, object.length)),
            offered: Offered { object, arrival },
            loaded,
            wanted_at: state.now,
            moved_at,
            longest_silence: Duration::ZERO,
            is_late: false,
        })
    }

    /// Records whether a live object that the tree has came in time. Lateness says nothing about the tree if
    /// the player is about to switch up, and is no reason to leave it if the CDN is no alternative.
    fn record_timing(&self, state: &mut State) {
        let wanted = &self.wanted;
        let (object, is_late) = match (&self.phase, &wanted.overdue) {
            (Phase::Arriving(piece), _) => (&piece.offered.object, piece.is_late),
            (Phase::Describing(_), Some(newest)) => (newest, true),
            (Phase::Describing(_), None) => return,
        };
        let is_received = !object.is_unread && flows(state, wanted, false, object.key);
        let is_excused = state.downlink.rate.is_climbing(wanted.rung, state.now)
            || state.spares_cdn(&wanted.playlist);
        if is_received && !is_excused {
            state.player.presence.participation.timed(state.now, object.length, is_late);
        }
    }

    /// If the player's own download beside the tree is slow too, the connection is.
    fn watch_download(&self, state: &mut State) {
        let wanted = &self.wanted;
        let receives = state
            .newest(&wanted.playlist)
            .is_some_and(|newest| !newest.is_unread && flows(state, wanted, true, newest.key));
        if receives && !state.load().has_parts {
            state.downlink.watch(wanted.rung, wanted.position.target, state.now);
        }
    }
}

impl Piece {
    fn poll(
        &mut self,
        state: &mut State,
        wanted: &Wanted,
        flows: bool,
        since: Duration,
    ) -> Poll<Outcome> {
        let samples = self.samples.as_mut().map(|samples| samples.poll(state));
        // The CDN has failed, which says nothing about its bytes. The player must see that in time.
        if samples == Some(Poll::Ready(None)) {
            return Poll::Ready(Outcome::Cdn);
        }
        self.note_progress(state);
        match self.offered.arrival.poll(state) {
            Poll::Pending => return self.await_chunks(state, wanted, flows),
            Poll::Ready(false) => return Poll::Ready(Outcome::Cdn),
            Poll::Ready(true) => {}
        }
        let Offered { object, arrival } = &self.offered;
        if let Some(samples) = samples {
            let Poll::Ready(Some(ends)) = samples else {
                let time_left = wanted.patience(state).time_left(object, state.now - since);
                let is_over = time_left.is_zero() || state.is_due(wanted.began_at + HEAD_WAIT);
                return if is_over { Poll::Ready(Outcome::Cdn) } else { Poll::Pending };
            };
            let is_equal = Samples::confirm(&ends, arrival.chunks.iter());
            let matcher = state.matcher(wanted.position.kind);
            matcher.sampled(wanted.request.clone(), Arc::clone(object), is_equal);
            if !is_equal {
                return Poll::Ready(Outcome::Cdn);
            }
        }
        if wanted.patience(state).is_watched(object) {
            state.downlink.rate.waited(self.longest_silence);
        }
        Poll::Ready(Outcome::Tree(self.offered.take()))
    }

    fn note_progress(&mut self, state: &State) {
        let key = self.offered.object.key;
        let loaded = state.store.as_ref().map_or(0, |store| store.loaded(key));
        if loaded > self.loaded {
            self.loaded = loaded;
            self.moved_at = state.now;
        }
        self.longest_silence = self.longest_silence.max(state.now - self.moved_at);
    }

    /// Decides whether to go on waiting for an incomplete object.
    fn await_chunks(&mut self, state: &mut State, wanted: &Wanted, flows: bool) -> Poll<Outcome> {
        let Offered { object, arrival } = &self.offered;
        let patience = wanted.patience(state);
        let spares_cdn = patience.spares_cdn;
        // The player must see a failure of the CDN while it has time to retry or to change its CDN.
        let has_failed = arrival.has_failed(state) && !spares_cdn;
        if !flows || has_failed || state.now - self.moved_at >= patience.watchdog(object) {
            return Poll::Ready(Outcome::Cdn);
        }
        // Samples confirm only whole objects. A beginning that comes from memory at once would hide a collapsed
        // connection from the player.
        let has_beginning =
            self.samples.is_none() && !arrival.chunks.is_empty() && state.now > self.wanted_at;
        if patience.is_late(object, state.now - self.wanted_at, self.longest_silence) {
            self.is_late = true;
            state.downlink.rate.waited(self.longest_silence * 2);
            let outcome =
                if has_beginning { Outcome::Late(self.offered.take()) } else { Outcome::Cdn };
            return Poll::Ready(outcome);
        }
        ready!(state.at(wanted.began_at + HEAD_WAIT));
        let is_flowing = !arrival.chunks.is_empty() && state.now < arrival.grown_at + SILENT_AFTER;
        if !is_flowing && !spares_cdn {
            return Poll::Ready(Outcome::Cdn);
        }
        if self.samples.is_none() {
            return Poll::Ready(Outcome::Tree(self.offered.take()));
        }
        let is_over = state.now >= self.wanted_at + wanted.position.target * SAMPLED_SEGMENTS;
        if is_over && !spares_cdn { Poll::Ready(Outcome::Cdn) } else { Poll::Pending }
    }
}

impl Offered {
    pub(super) fn take(&mut self) -> Self {
        Self { object: Arc::clone(&self.object), arrival: std::mem::take(&mut self.arrival) }
    }
}

/// Returns whether the tree delivers an object's track. Otherwise only what is in memory can be served.
fn flows(state: &State, wanted: &Wanted, pulls: bool, key: ObjectKey) -> bool {
    if state.playlists.fallback.is_active(&wanted.playlist) {
        return true;
    }
    let is_received = if wanted.is_shifted(state) {
        pulls
    } else {
        !is_signer_silent(state, &wanted.playlist, key)
    };
    is_received && !state.downlink.is_narrow
}

/// Returns whether the player should measure its connection with this object.
fn needs_probe(state: &mut State, wanted: &Wanted, object: &Descriptor) -> bool {
    let rarity = if wanted.patience(state).spares_cdn { RARER_PROBES } else { 1 };
    let duration = object.duration.saturating_mul(rarity);
    !state.playlists.fallback.is_active(&wanted.playlist)
        && state.downlink.rate.needs_probe(wanted.rung, duration, state.now)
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
