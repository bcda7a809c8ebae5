//! Asks the matcher what a request means, and waits for a descriptor that is still to come.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use espalier_media::{Descriptor, MasterHeader, ObjectKey, dash};

use super::wanted::Wanted;
use crate::demand::Position;
use crate::matcher::Verdict;
use crate::state::State;
use crate::store::Store;
use crate::whole_ms;

/// By how many target durations a signer may be ahead of the viewer's playlist, or behind it.
const SIGNER_LAG: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct Question {
    /// The store's revision at the last answer, and the newest descriptor then.
    asked: Option<(u64, Arc<Descriptor>)>,
}

impl Question {
    /// Returns the descriptor whose successor was last awaited.
    pub(super) fn newest(&self) -> Option<Arc<Descriptor>> {
        self.asked.as_ref().map(|(_, newest)| Arc::clone(newest))
    }

    /// Returns no verdict if the tree does not have the request's track, and [`Verdict::Wait`] only if the
    /// descriptor will not come. The caller limits the wait.
    pub(super) fn poll(&mut self, state: &mut State, wanted: &Wanted) -> Poll<Option<Verdict>> {
        let Some(revision) = state.store.as_ref().map(|store| store.revision) else {
            return Poll::Ready(None);
        };
        if self.asked.as_ref().is_some_and(|(known, _)| *known == revision) {
            return Poll::Pending;
        }
        let verdict = decide(state, wanted);
        let Some(Verdict::Wait(newest)) = &verdict else { return Poll::Ready(verdict) };
        // The peer is returning to this track, so the descriptor is not overdue.
        if state.store.as_ref().is_some_and(|store| store.has_left(newest.key.track)) {
            return Poll::Ready(None);
        }
        if is_signer_silent(state, &wanted.playlist, newest.key) {
            return Poll::Ready(verdict);
        }
        self.asked = Some((revision, Arc::clone(newest)));
        Poll::Pending
    }
}

/// Returns whether no descriptor will soon follow the `newest`. The relay engine cannot tell a failed signer
/// from an origin that lists nothing new, as behind a cache. But the viewer's own playlist shows it.
pub(super) fn is_signer_silent(state: &State, playlist: &str, newest: ObjectKey) -> bool {
    let Some(store) = &state.store else { return true };
    let has_origin_resumed = || {
        let listing = &state.playlists.catalogue.renditions.get(playlist)?.listing;
        let pause = listing.pause.as_ref()?;
        let lag = listing.target * SIGNER_LAG;
        let had_kept_up = store.object(newest)?.listed_at + lag > pause.start;
        Some(had_kept_up && state.now < pause.end + lag)
    };
    store.is_silent(newest) && has_origin_resumed() != Some(true)
}

fn decide(state: &mut State, wanted: &Wanted) -> Option<Verdict> {
    let Wanted { playlist, request, position, .. } = wanted;
    let store = state.store.as_ref()?;
    let catalogue = &state.playlists.catalogue;
    let run = catalogue.renditions.get(playlist)?.listing.run;
    let track = catalogue.track(playlist).filter(|_| position.key.epoch == run.epoch)?;
    // The tree's playlist names the very objects, so there is nothing to match.
    if state.playlists.fallback.is_active(playlist) && !request.has_credentials {
        let is_listed = |object: &Arc<Descriptor>| {
            object.key.sequence == position.key.sequence && object.uri == request.url
        };
        let listed =
            store.descriptors(track.index, position.key.kind, None).into_iter().rfind(is_listed);
        if let Some(object) = listed.filter(|object| !object.is_unread) {
            return Some(Verdict::Serve(object));
        }
    }
    let objects = store.descriptors(track.index, position.key.kind, run.since);
    let mut request = request.clone();
    if let Some((master, newest)) = store.master.as_ref().zip(objects.last())
        && dash::is_track(&track.uri)
    {
        request.url = nearest_base(master, request.url, &newest.uri);
    }

    // A viewer that has left the track still learns whether its bytes are the signed ones again.
    let overheard = store.overheard(track.index, position.key.kind);
    let signed = if overheard.is_empty() { &objects } else { &overheard };
    let matcher = state.matchers.entry(position.kind).or_default();
    let has_proved = matcher.weigh(signed, |body, objects| store.equal(body, objects));
    let is_proving = has_proved && !matcher.lacks_ranges && matcher.proven_url().is_some();
    let verdict = matcher.decide(&request, &objects);
    let is_free = state.downlink.is_narrow
        || objects.last().is_none_or(|last| last.is_unread || store.is_silent(last.key));
    if is_proving {
        state.player.presence.participation.taken(state.now);
    } else if is_free || is_early(store, &objects, position, &verdict) {
        state.player.presence.participation.excused(state.now);
    }
    // The first name of a period or of an ad cannot be foreseen, but it may well be the signer's.
    let may_follow = |newest: &&Arc<Descriptor>| {
        let middle = |date: i64| date.checked_add_unsigned(whole_ms(newest.duration) / 2);
        let is_before =
            newest.program_date_time_ms.is_some_and(|date| request.date_ms > middle(date));
        is_before && !newest.is_unread && !state.copies.is_expected(position.kind)
    };
    match (verdict, objects.last().filter(may_follow)) {
        (Verdict::Cdn(None), Some(newest)) => Some(Verdict::Wait(Arc::clone(newest))),
        (verdict, _) => Some(verdict),
    }
}

/// Returns whether the player has yet to reach what the tree delivers. Its playlist may be delayed, so the
/// distance from that playlist's end does not always show it.
fn is_early(
    store: &Store,
    objects: &[Arc<Descriptor>],
    position: &Position,
    verdict: &Verdict,
) -> bool {
    let read = objects.iter().rev().take_while(|object| !object.is_unread);
    let received: Vec<_> = read.filter(|object| store.has_received(object.key)).collect();
    let span: Duration = received.iter().map(|object| object.duration).sum();
    let is_before = match verdict {
        Verdict::Past => true,
        Verdict::Cdn(Some(key)) => received.last().is_some_and(|oldest| *key < oldest.key),
        Verdict::Cdn(None) | Verdict::Serve(_) | Verdict::Sample(_) | Verdict::Wait(_) => false,
    };
    position.behind > span || is_before && position.is_near_live(span)
}

/// Returns a URL below the base URL that is most like the `signed` one. The base URLs of an MPD have the same
/// files, and it is not the player that chooses among them.
fn nearest_base(master: &MasterHeader, url: String, signed: &str) -> String {
    let common = |url: &String| url.bytes().zip(signed.bytes()).take_while(|(a, b)| a == b).count();
    master.elsewhere(&url).into_iter().chain([url]).max_by_key(common).unwrap_or_default()
}
