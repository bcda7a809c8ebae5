//! Answers a player's request for a media playlist.
//!
//! Many players give up after a few errors. So while the origin fails, they get the last good playlist,
//! unless they have another CDN to turn to.
//!
//! A blocking reload (RFC 8216bis, section 6.2.5.2) is held here if the origin does not hold it. If the
//! segment does not come, the player gets the current playlist instead of an error, because hls.js gives up
//! after three errors.

use std::task::{Poll, ready};
use std::time::Duration;

use espalier_media::{ObjectKey, ObjectKind};
use http::StatusCode;

use super::Asked;
use super::arrival::Arrival;
use super::refresh::Refresh;
use super::reload::PATIENCE;
use super::verdict::Question;
use super::wanted::Wanted;
use crate::failure::{Failure, NOT_FOUND, UNAVAILABLE};
use crate::matcher::Verdict;
use crate::state::State;
use crate::whole_segments::{is_avplayer, without_parts};

/// How long the last good playlist stands in for a failing one.
pub(super) const STALE: Duration = Duration::from_secs(60);
/// For how many target durations a blocking reload is held.
const HELD: u32 = 3;
/// How long a playlist is held back while nothing of its newest segment arrives. If the CDN hangs, the player
/// learns of it so much later.
const SILENT_HOLD: Duration = Duration::from_millis(800);
/// How many segments after the newest one it may wait for.
const MAX_AHEAD: u64 = 2;

#[derive(Debug)]
pub(super) struct Playlist {
    name: String,
    asked: Asked,
    began_at: Duration,
    /// The newest playlist for the player.
    text: String,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    Refreshing(Refresh),
    /// A blocking reload waits for this time, or until the signer has seen a segment after this one.
    Held(Duration, Option<ObjectKey>),
    /// The playlist is held back until peers have delivered the segment that the player will request
    /// next, or until this time. The player would otherwise take the wait for a slow download.
    Describing {
        wanted: Box<Wanted>,
        question: Question,
        described_by: Duration,
        until: Duration,
    },
    Arriving(Arrival, Duration),
    Ready,
}

impl Playlist {
    pub(super) fn new(state: &mut State, name: &str, asked: &Asked) -> Self {
        Self {
            name: name.to_owned(),
            asked: asked.clone(),
            began_at: state.now,
            text: String::new(),
            phase: refresh(state, name, asked),
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn poll(&mut self, state: &mut State) -> Poll<Result<String, Failure>> {
        loop {
            self.phase = match &mut self.phase {
                Phase::Refreshing(refresh) => {
                    let failure = ready!(refresh.poll(state)).err();
                    self.text = current(state, &self.name, failure)?;
                    let held = self.hold(state)?;
                    held.or_else(|| await_newest(state, &self.name)).unwrap_or(Phase::Ready)
                }
                Phase::Held(until, before) => {
                    if newest_signed(state, &self.name) == *before {
                        ready!(state.at(*until));
                    }
                    refresh(state, &self.name, &self.asked.without(&["_HLS_msn=", "_HLS_part="]))
                }
                Phase::Describing { wanted, question, described_by, until } => {
                    let verdict = question.poll(state, wanted);
                    let verdict = ready!(state.by(*described_by, verdict)).flatten();
                    let is_pushed = state.store.as_ref().is_some_and(|store| store.is_fed_by_peers);
                    match verdict.filter(|_| is_pushed) {
                        Some(Verdict::Serve(object) | Verdict::Sample(object)) => {
                            Phase::Arriving(Arrival::new(state, object.key), *until)
                        }
                        Some(_) | None => Phase::Ready,
                    }
                }
                Phase::Arriving(arrival, until) => {
                    let arrived = arrival.poll(state);
                    let since =
                        if arrival.chunks.is_empty() { self.began_at } else { arrival.grown_at };
                    ready!(state.by((since + SILENT_HOLD).min(*until), arrived));
                    Phase::Ready
                }
                Phase::Ready => {
                    let text = std::mem::take(&mut self.text);
                    let hides_parts =
                        state.config.is_app() && self.asked.headers().is_some_and(is_avplayer);
                    return Poll::Ready(Ok(if hides_parts { without_parts(&text) } else { text }));
                }
            };
        }
    }

    /// Returns how a blocking reload waits, if the playlist lacks its segment.
    fn hold(&self, state: &State) -> Result<Option<Phase>, Failure> {
        let listing = state.playlists.catalogue.renditions.get(&self.name).map(|own| &own.listing);
        let is_ours = !self.text.contains("CAN-BLOCK-RELOAD=YES");
        let live = listing.filter(|listing| is_ours && !listing.has_ended);
        let Some((listing, newest)) = live.and_then(|listing| Some((listing, listing.newest()?)))
        else {
            return Ok(None);
        };
        let until = self.began_at + listing.target * HELD;
        match judge(&self.asked.query, newest.key.sequence.wrapping_add(listing.shift())) {
            Reload::Invalid => Err(Failure::Status(StatusCode::BAD_REQUEST)),
            Reload::Early if state.now < until => {
                // Players poll an unchanged playlist at this interval too.
                let next_poll = until.min(state.now + listing.target / 2);
                Ok(Some(Phase::Held(next_poll, newest_signed(state, &self.name))))
            }
            Reload::Early | Reload::Ready => Ok(None),
        }
    }
}

fn refresh(state: &mut State, name: &str, asked: &Asked) -> Phase {
    if let Some(deltas) = state.playlists.deltas.get_mut(name) {
        deltas.are_wanted = asked.query.contains("_HLS_skip=");
    }
    Phase::Refreshing(Refresh::new(state, name, asked))
}

/// Returns the playlist for the player after a reload. It is the last good one while the origin fails.
fn current(state: &mut State, name: &str, failure: Option<Failure>) -> Result<String, Failure> {
    let Some(rendition) = state.playlists.catalogue.renditions.get(name) else {
        return Err(failure.unwrap_or(NOT_FOUND));
    };
    let target = rendition.listing.target;
    let grace = |failure: &Failure| match failure.status().map(|status| status.as_u16()) {
        _ if rendition.has_backup => Duration::ZERO,
        Some(400) => Duration::ZERO,
        // An app may be able to get another URL.
        Some(401 | 403) if state.config.is_app() => target * PATIENCE,
        _ => STALE,
    };
    if let Some(failure) = failure.filter(|failure| !rendition.is_fresh(grace(failure), state.now))
    {
        return Err(failure);
    }
    state.player.demand.reloaded(name, target, state.now);
    state.player.requests += 1;
    Ok(rendition.loaded.as_ref().ok_or(UNAVAILABLE)?.0.clone())
}

/// Returns the newest segment that the signer has seen of a playlist's track.
fn newest_signed(state: &State, name: &str) -> Option<ObjectKey> {
    let track = state.playlists.catalogue.track(name)?.index;
    Some(state.store.as_ref()?.descriptors(track, ObjectKind::Segment, None).pop()?.key)
}

/// Begins to wait for the newest segment, if the player chooses its rendition and requests that next.
fn await_newest(state: &State, name: &str) -> Option<Phase> {
    let catalogue = &state.playlists.catalogue;
    (catalogue.has_choice() && !state.downlink.is_narrow).then_some(())?;
    let newest = catalogue.renditions.get(name)?.listing.newest()?;
    let playhead = state.player.demand.playheads.get(name);
    let playhead = playhead.filter(|playhead| playhead.last.key.behind() == newest.key)?;
    let patience = playhead.needed_at.saturating_sub(state.now).min(playhead.last.target) / 2;
    let until = state.now + patience;
    Some(Phase::Describing {
        wanted: Box::new(Wanted::new(state, name, newest)?),
        question: Question::default(),
        described_by: until.min(state.now + SILENT_HOLD),
        until,
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reload {
    Ready,
    Early,
    Invalid,
}

/// Judges a request's query by the number of the newest segment in the player's playlist.
fn judge(query: &str, newest: u64) -> Reload {
    match query.split('&').find_map(awaited) {
        None if query.split('&').any(|pair| pair.starts_with("_HLS_part=")) => Reload::Invalid,
        Some(number) if number > newest.saturating_add(MAX_AHEAD) => Reload::Invalid,
        Some(number) if number > newest => Reload::Early,
        Some(_) | None => Reload::Ready,
    }
}

/// Parses the parameter that names the segment for which a blocking reload waits.
pub(super) fn awaited(parameter: &str) -> Option<u64> {
    parameter.strip_prefix("_HLS_msn=")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_next_two_segments_are_awaited() {
        for (query, expected) in [
            ("", Reload::Ready),
            ("_HLS_msn=7", Reload::Ready),
            ("_HLS_msn=8&_HLS_part=0", Reload::Early),
            ("token=1&_HLS_msn=9", Reload::Early),
            ("_HLS_msn=10", Reload::Invalid),
            ("_HLS_part=0", Reload::Invalid),
        ] {
            assert_eq!(judge(query, 7), expected, "{query}");
        }
    }
}
