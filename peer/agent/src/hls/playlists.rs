//! Serves the master playlist and the media playlists.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use espalier_media::hls::{self, Variables};
use espalier_media::{MasterHeader, Track, TrackIndex, TrackKind, whole_name};
use espalier_peer_core::{Event, TrackName};
use espalier_process::{accepts_gzip, gzip};
use tokio::time::{Instant, timeout_at};

use super::playlist::Playlist;
use super::{BLOCKED, Served, demand};

const TYPE: (HeaderName, &str) = (header::CONTENT_TYPE, "application/vnd.apple.mpegurl");
/// A player may cache a playlist, but must revalidate it before each use.
const REVALIDATE: (HeaderName, &str) = (header::CACHE_CONTROL, "no-cache");

/// `GET /<channel>/master.m3u8`
pub(super) async fn master(
    State(served): State<Arc<Served>>,
    Path(channel): Path<String>,
    headers: HeaderMap,
) -> Response {
    if channel != served.channel {
        return not_found("this peer serves another channel");
    }
    let rendered = || served.store.master(hls::render_master);
    match wait_for(&served, Instant::now() + served.first_wait, rendered).await {
        Some(text) => answer(&headers, text),
        None => not_yet(),
    }
}

/// `GET /<channel>/<track>/index.m3u8`
pub(super) async fn media(
    State(served): State<Arc<Served>>,
    Path((channel, track)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response {
    if channel != served.channel {
        return not_found("this peer serves another channel");
    }
    let now = Instant::now();
    let until = now + served.first_wait;
    let known = || served.store.track_named(&track);
    let index = match wait_for(&served, until, known).await {
        Some(Some(index)) => index,
        Some(None) => return not_found("there is no such track"),
        None => return not_yet(),
    };
    let linger = demand::linger(served.store.current(index).as_ref());
    served.viewer.reloads(now, linger);
    if served.demand.is_first() {
        served.demand.assume(received_with(&served, index).await, now);
    }
    let (is_new, wanted) = served.demand.asked(&track, now, linger);
    if let Some(tracks) = wanted {
        served.engine.tell(Event::TracksWanted { tracks });
    }
    if is_new {
        served.numbering.begins(index);
    }
    let Some(first) = present(&served, index, is_new, until).await else {
        return not_yet();
    };
    let known_tag = headers.get(header::IF_NONE_MATCH).and_then(|value| value.to_str().ok());
    let directives = Directives::of(query.as_deref().unwrap_or_default());
    let playlist = match next(&served, index, first, (directives, known_tag)).await {
        Ok(playlist) => playlist,
        Err(mistake) => return (StatusCode::BAD_REQUEST, mistake).into_response(),
    };
    served.numbering.sends(index, playlist.ends);
    let tag = (header::ETAG, playlist.tag.clone());
    if known_tag == Some(playlist.tag.as_str()) {
        return (StatusCode::NOT_MODIFIED, [tag]).into_response();
    }
    ([tag], answer(&headers, playlist.text)).into_response()
}

/// Returns the tracks that the peer receives now and that a player can play together with this one.
async fn received_with(served: &Served, index: TrackIndex) -> Vec<TrackName> {
    let received =
        served.engine.snapshot().await.map(|snapshot| snapshot.tracks).unwrap_or_default();
    let names = received.iter().filter_map(|track| {
        let name = track.track.as_str();
        whole_name(name).unwrap_or(name).parse().ok()
    });
    let names: BTreeSet<TrackName> = names.collect();
    let beside = |master: &MasterHeader| {
        // A player plays one variant at a time.
        let is_variant = |track: &Track| track.kind == TrackKind::Variant;
        let has_variant = master.track(index).is_some_and(is_variant);
        let other = |name: &TrackName| master.track_named(name.as_str());
        let fits = |name: &TrackName| {
            other(name).is_some_and(|it| it.index != index && !(has_variant && is_variant(it)))
        };
        names.into_iter().filter(fits).collect()
    };
    served.store.master(beside).unwrap_or_default()
}

/// Returns the present playlist of a track. Waits for the first segment, and for the CDN's playlist
/// if the origin lists older segments than the peer.
async fn present(
    served: &Arc<Served>,
    index: TrackIndex,
    is_new: bool,
    until: Instant,
) -> Option<Playlist> {
    let half = until - served.first_wait / 2;
    // The segments of a new track arrive from the oldest on, so at first the track seems to lag
    // behind the others. If the peer returns to a track, the old segments are outdated.
    let was_left = || {
        let view = served.store.current(index);
        view.is_some_and(|view| !view.is_taken())
    };
    let catches_up = || is_new && (served.store.ahead_of(index, false).is_some() || was_left());
    let own = || (!catches_up()).then(|| Playlist::of(served, index, false))?;
    let mut first = wait_for(served, half, own).await;
    if first.is_none() {
        first = wait_for(served, until, || Playlist::of(served, index, true)).await;
    }
    let first = first?;
    if let Some(view) = served.store.current(index)
        && served.past.update(origin_of(served, index), &view).await
    {
        return Playlist::of(served, index, false).or(Some(first));
    }
    Some(first)
}

/// Waits until a playlist has what the player requests, or returns why that is a mistake.
async fn next(
    served: &Served,
    index: TrackIndex,
    first: Playlist,
    (directives, known_tag): (Directives, Option<&str>),
) -> Result<Playlist, &'static str> {
    let Directives { msn, part } = directives;
    if first.has_ended() {
        // Nothing will be added.
        return Ok(first);
    }
    let target_duration = first.target_duration;
    Ok(match (msn, known_tag) {
        (None, _) if part.is_some() => return Err("_HLS_part needs _HLS_msn\n"),
        (Some(msn), _) if first.is_far_ahead(msn, part) => {
            return Err("that is too far ahead\n");
        }
        (Some(msn), _) => {
            let lists = |playlist: &Playlist| playlist.lists(msn, part);
            hold(served, index, first, target_duration * BLOCKED, lists).await
        }
        (None, Some(tag)) => {
            let differs = |playlist: &Playlist| playlist.tag != tag;
            hold(served, index, first, target_duration.mul_f64(1.5), differs).await
        }
        (None, None) => first,
    })
}

/// Sends a playlist, compressed if the player accepts that.
fn answer(headers: &HeaderMap, text: String) -> Response {
    let accepted = headers.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    let fields = [TYPE, REVALIDATE, (header::VARY, "accept-encoding")];
    if accepts_gzip(accepted) {
        let encoding = [(header::CONTENT_ENCODING, "gzip")];
        return (fields, encoding, gzip(text.as_bytes())).into_response();
    }
    (fields, text).into_response()
}

/// Returns the URL of a track's playlist at the CDN, for this viewer, and the variables that the
/// playlist may import.
fn origin_of(
    served: &Arc<Served>,
    track: TrackIndex,
) -> impl Future<Output = (String, Variables)> + use<> {
    let served = Arc::clone(served);
    async move {
        if let Some(entry) = &served.entry
            && let Some(own) = entry.playlist(track).await
        {
            return (own, entry.variables().await);
        }
        let uri = served.store.master(|master| Some(master.track(track)?.uri.clone()));
        (uri.flatten().unwrap_or_default(), served.store.variables())
    }
}

/// The delivery directives of a request. Others are not supported.
#[derive(Debug, Clone, Copy)]
struct Directives {
    /// The segment to wait for.
    msn: Option<u64>,
    /// The part of the segment to wait for.
    part: Option<u32>,
}

impl Directives {
    fn of(query: &str) -> Self {
        let number = |name: &str| -> Option<u64> {
            let mut pairs = query.split('&');
            pairs.find_map(|pair| pair.strip_prefix(name))?.parse().ok()
        };
        let part = number("_HLS_part=");
        Self {
            msn: number("_HLS_msn="),
            part: part.map(|part| u32::try_from(part).unwrap_or(u32::MAX)),
        }
    }
}

/// Waits until the playlist satisfies `enough`. When the time is up, it returns the present one.
async fn hold(
    served: &Served,
    index: TrackIndex,
    first: Playlist,
    patience: Duration,
    enough: impl Fn(&Playlist) -> bool,
) -> Playlist {
    let until = Instant::now() + patience;
    let suffices = |playlist: &Playlist| enough(playlist) || playlist.has_ended();
    let newer = || Playlist::of(served, index, true).filter(suffices);
    match wait_for(served, until, newer).await {
        Some(playlist) => playlist,
        None => Playlist::of(served, index, true).unwrap_or(first),
    }
}

/// Calls `look` again after each change of the store, until it returns something or the time is up.
pub(crate) async fn wait_for<T>(
    served: &Served,
    until: Instant,
    look: impl Fn() -> Option<T>,
) -> Option<T> {
    let mut changes = served.store.changes();
    loop {
        changes.mark_unchanged();
        if let Some(found) = look() {
            return Some(found);
        }
        timeout_at(until, changes.changed()).await.ok()?.ok()?;
    }
}

pub(super) fn not_found(why: &'static str) -> Response {
    (StatusCode::NOT_FOUND, format!("{why}\n")).into_response()
}

/// Answers that nothing has arrived yet, and that the client may ask again after two seconds.
pub(super) fn not_yet() -> Response {
    let retry = (header::RETRY_AFTER, "2");
    (StatusCode::SERVICE_UNAVAILABLE, [retry], "nothing has arrived yet\n").into_response()
}
