//! Serves segments, parts and init sections.
//!
//! The peer receives a track either in whole segments or in parts, but players may request both. So
//! a requested object can consist of several objects of the store, which are called its pieces
//! here.

use std::ops::Range;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use espalier_media::{ByteRange, Descriptor, ObjectKey, ObjectKind, TrackKind, hls};
use espalier_process::{RequestedRange, requested_range};
use futures::{StreamExt as _, stream};
use tokio::time::Instant;

use super::body::Reading;
use super::playlists::{not_found, not_yet, wait_for};
use super::viewer::TimelinePosition;
use super::{BLOCKED, Served, content_type, own_programme};
use crate::store::PlayerObject;

/// `GET /<channel>/<track>/<file>`. [`ObjectKey::file_name`] describes the names of files.
pub(super) async fn object(
    State(served): State<Arc<Served>>,
    Path((channel, track, file)): Path<(String, String, String)>,
    method: Method,
    headers: HeaderMap,
) -> Response {
    if channel != served.channel {
        return not_found("this peer serves another channel");
    }
    let record = || {
        let place = place(&served, &track, &file).filter(|_| method == Method::GET);
        if let Some((kind, place)) = place {
            served.viewer.reads(kind, place, Instant::now());
        }
    };
    let (pieces, ext) = match expected(&served, &track, &file).await {
        Expected::Listed(pieces, ext) => (pieces, ext),
        Expected::Late => return not_yet(),
        Expected::Unknown => {
            let past = from_past(&served, &track, &file, headers.get(header::RANGE)).await;
            let Some(past) = past else {
                return not_found("there is no such object, or it has left the playlist");
            };
            record();
            return past;
        }
    };
    record();
    if let Some(own) = own_programme::instead_of(&served, &pieces, headers.get(header::RANGE)).await
    {
        return own;
    }
    if let Some(plain) = from_cdn(&served, &pieces, headers.get(header::RANGE)).await {
        return plain;
    }
    let length = pieces.iter().map(|piece| piece.length()).sum();
    let asked = headers.get(header::RANGE).and_then(|value| value.to_str().ok());
    let (status, range) = match requested_range(asked, length) {
        RequestedRange::Whole => (StatusCode::OK, 0..length),
        RequestedRange::Part(range) => (StatusCode::PARTIAL_CONTENT, range),
        RequestedRange::Unsatisfiable => {
            let all = (header::CONTENT_RANGE, format!("bytes */{length}"));
            return (StatusCode::RANGE_NOT_SATISFIABLE, [all]).into_response();
        }
    };
    let mut response = if method == Method::HEAD {
        Response::new(Body::empty())
    } else {
        let mut readings = readings(&served, &pieces, &range);
        // The status can change only until the first bytes are sent.
        if let Some(first) = readings.first_mut()
            && !first.ready().await
        {
            if first.is_lost() {
                return not_found("this object is no longer available");
            }
            let plain = from_cdn(&served, &pieces, headers.get(header::RANGE)).await;
            return plain.unwrap_or_else(not_yet);
        }
        let bytes = readings.into_iter().map(Reading::into_stream);
        Response::new(Body::from_stream(stream::iter(bytes).flatten()))
    };
    *response.status_mut() = status;
    let mut set = |name, value: String| {
        if let Ok(value) = value.parse() {
            response.headers_mut().insert(name, value);
        }
    };
    set(header::CONTENT_TYPE, content_type(ext).to_owned());
    set(header::CONTENT_LENGTH, (range.end - range.start).to_string());
    set(header::ACCEPT_RANGES, "bytes".to_owned());
    // The peer already has the bytes on this machine. And if a channel is created anew, it has
    // other bytes at the same URL.
    set(header::CACHE_CONTROL, "no-store".to_owned());
    if status == StatusCode::PARTIAL_CONTENT {
        let last = range.end.saturating_sub(1);
        set(header::CONTENT_RANGE, format!("bytes {}-{last}/{length}", range.start));
    }
    response
}

/// Returns where the requested media are on the timeline, or `None` for an init section.
fn place(served: &Served, track: &str, file: &str) -> Option<(TrackKind, TimelinePosition)> {
    let store = &served.store;
    let index = store.track_named(track)??;
    let (key, _) = ObjectKey::from_file_name(index, file)?;
    let kind = store.master(|master| master.track(index).map(|track| track.kind))??;
    let is_media = key.kind != ObjectKind::Init;
    let place = is_media.then(|| TimelinePosition::of(&key, &store.current(index)?))??;
    Some((kind, place))
}

/// Returns a response with an object that the peer has never had, if the origin still lists it.
async fn from_past(
    served: &Served,
    track: &str,
    file: &str,
    range: Option<&HeaderValue>,
) -> Option<Response> {
    let track = served.store.track_named(track)??;
    let (key, _) = ObjectKey::from_file_name(track, file)?;
    if served.store.is_outdated(&key) {
        return None;
    }
    served.past.object(&key, range).await
}

/// The result of looking for the object that a URL names.
enum Expected<'f> {
    /// The object is listed. These are its pieces and its file name extension.
    Listed(Vec<Arc<PlayerObject>>, &'f str),
    /// The object is the next part, but it did not arrive in time.
    Late,
    /// The object is not listed, and it is not the next part.
    Unknown,
}

/// Looks for the object that a URL names. Players request the next part in advance, so the request
/// waits for it.
///
/// The playlist may have hinted at a part that does not come, for example because an advertisement
/// begins. When something else has come instead, the part is unknown (RFC 8216bis, section 6.2.6).
async fn expected<'f>(served: &Served, track: &str, file: &'f str) -> Expected<'f> {
    let index = served.store.track_named(track).flatten();
    let named = index.and_then(|index| ObjectKey::from_file_name(index, file));
    let Some((key, ext)) = named else {
        return Expected::Unknown;
    };
    let found = || {
        let pieces = find(served, &key).or_else(|| opening_of_next(served, &key))?;
        let of_kind = pieces.first()?.descriptor()?.ext() == ext;
        of_kind.then_some(Expected::Listed(pieces, ext))
    };
    let settled = || found().or_else(|| (!is_next(served, &key)).then_some(Expected::Unknown));
    let view = served.store.current(key.track.whole());
    let patience =
        view.map(|view| view.target_duration() * BLOCKED).unwrap_or_default().min(served.part_wait);
    let found = wait_for(served, Instant::now() + patience, settled).await;
    found.unwrap_or(Expected::Late)
}

/// Returns whether this can be the next part: the next one of the newest segment, or the first one
/// of the segment after it.
fn is_next(served: &Served, key: &ObjectKey) -> bool {
    let view = served.store.in_parts(key.track);
    let newest = view.and_then(|view| view.last_part());
    newest.is_some_and(|newest| {
        let track = newest.track;
        let opens = ObjectKey::part(track, newest.epoch, newest.sequence.saturating_add(1), 0);
        [newest.behind(), opens].contains(&ObjectKey { track, ..*key })
    })
}

/// Returns the first part of the next segment if `key` names the part after a segment's last one.
///
/// Until a segment is complete, nobody knows which part is its last one. So players may request one
/// part too many, and continue with what they get. That is not possible if the next segment has
/// another init section or key, or begins with a discontinuity.
fn opening_of_next(served: &Served, key: &ObjectKey) -> Option<Vec<Arc<PlayerObject>>> {
    let segment =
        served.store.object(&ObjectKey::segment(key.track.parts(), key.epoch, key.sequence))?;
    let parts = parts_of(served, segment.descriptor()?)?;
    let is_behind = key.kind == ObjectKind::Part && usize::try_from(key.part) == Ok(parts.len());
    let next = key.sequence.checked_add(1)?;
    let next = ObjectKey::part(key.track.parts(), key.epoch, next, 0);
    let next = served.store.object(&next)?;
    let (last, opening) = (parts.last()?.descriptor()?, next.descriptor()?);
    let continues = is_behind
        && last.init_sequence == opening.init_sequence
        && last.key_lines == opening.key_lines
        && last.discontinuity_sequence == opening.discontinuity_sequence;
    continues.then(|| vec![next])
}

/// Returns the pieces of an object. If the store has a segment both whole and in parts, the form
/// that is complete is preferred, and then the form in which the peer receives the track now.
pub(crate) fn find(served: &Served, key: &ObjectKey) -> Option<Vec<Arc<PlayerObject>>> {
    let store = &served.store;
    let whole = store.object(key).map(|object| vec![object]);
    let in_parts = in_parts(served, key);
    let is_complete = |pieces: &Vec<Arc<PlayerObject>>| pieces.iter().all(|it| it.is_complete());
    if in_parts.as_ref().is_some_and(is_complete) || whole.is_none() {
        return in_parts;
    }
    let comes_in_parts = store.in_parts(key.track.whole()).is_some();
    match whole.as_ref().is_some_and(is_complete) || !comes_in_parts {
        true => whole,
        false => in_parts.or(whole),
    }
}

/// Returns the pieces of an object from the track of parts, if all of them are listed there.
fn in_parts(served: &Served, key: &ObjectKey) -> Option<Vec<Arc<PlayerObject>>> {
    let store = &served.store;
    let track = key.track.parts();
    let listed = store.object(&ObjectKey { track, ..*key })?;
    if key.kind != ObjectKind::Segment || listed.statement().is_unread() {
        return Some(vec![listed]);
    }
    parts_of(served, listed.descriptor()?)
}

/// Returns the parts of a segment on a track of parts, if all of them are listed.
fn parts_of(served: &Served, segment: &Descriptor) -> Option<Vec<Arc<PlayerObject>>> {
    let (store, key) = (&served.store, segment.key);
    let part = |part| store.object(&ObjectKey::part(key.track, key.epoch, key.sequence, part));
    let parts: Vec<_> = (0..).map_while(part).collect();
    let described: Vec<_> = parts.iter().filter_map(|it| it.descriptor()).collect();
    let are_all = hls::are_all_parts(&described, segment);
    (are_all && !parts.is_empty()).then_some(parts)
}

/// Answers with the CDN's response if a piece is missing and will not arrive through the engine.
async fn from_cdn(
    served: &Served,
    pieces: &[Arc<PlayerObject>],
    range: Option<&HeaderValue>,
) -> Option<Response> {
    let left = left_behind(served, pieces)?;
    if served.store.is_outdated(&left.key) {
        let why = "the origin has been restarted since it had this object";
        return Some(not_found(why));
    }
    let plain = served.past.plain(&left, range).await;
    Some(plain.unwrap_or_else(not_yet))
}

/// Returns the object to read from the CDN if a piece is missing and will not arrive, because the
/// peer has left the track since the piece was listed, because nobody shares it, or because the
/// origin never had it.
fn left_behind(served: &Served, pieces: &[Arc<PlayerObject>]) -> Option<Descriptor> {
    let store = &served.store;
    let is_left = |piece: &&Arc<PlayerObject>| {
        let Some(key) = piece.descriptor().map(|it| it.key) else {
            return false;
        };
        // The store may have replaced the piece since.
        let is_forgotten = store.object(&key).is_some_and(|it| it.is_forgotten());
        is_forgotten
            || piece.statement().is_unread()
            || piece.is_gone() && store.has_left(key.track)
    };
    let gone = pieces.iter().find(is_left);
    // The origin can lack a part (`GAP=YES`) although it has the whole segment.
    let gap = || pieces.iter().find(|piece| pieces.len() > 1 && piece.length() == 0);
    let descriptor = gone.or_else(gap)?.descriptor()?;
    let key = descriptor.key;
    if pieces.len() == 1 && !(key.track.is_parts() && key.kind == ObjectKind::Segment) {
        return Some(descriptor.clone());
    }
    // The CDN also has the whole segment. If that is a range of a file, a tag says so.
    let object = store.object(&ObjectKey { kind: ObjectKind::Segment, part: 0, ..key })?;
    let mut whole = object.descriptor()?.clone();
    let mut tags = whole.lines.iter();
    whole.byte_range = tags.find_map(|line| {
        let (length, offset) = line.strip_prefix("#EXT-X-BYTERANGE:")?.split_once('@')?;
        Some(ByteRange { offset: offset.trim().parse().ok()?, length: length.trim().parse().ok()? })
    });
    Some(whole)
}

/// Creates the readers that together return a range of an object.
pub(crate) fn readings(
    served: &Arc<Served>,
    pieces: &[Arc<PlayerObject>],
    range: &Range<u64>,
) -> Vec<Reading> {
    let mut begin = 0;
    let mut readings = Vec::new();
    for piece in pieces {
        let end = begin + piece.length();
        let (from, to) = (range.start.max(begin), range.end.min(end));
        if from < to {
            let own = from - begin..to - begin;
            readings.push(Reading::new(Arc::clone(served), Arc::clone(piece), own));
        }
        begin = end;
    }
    readings
}
