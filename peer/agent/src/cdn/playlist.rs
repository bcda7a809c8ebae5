//! Reads the text of playlists. An MPD becomes playlists, and is loaded once for all tracks.

use std::time::{Duration, SystemTime};

use espalier_media::dash::{Answer, Reader, is_mpd, is_track};
use espalier_media::limits::MAX_PLAYLIST_LEN;
use reqwest::header::{AGE, DATE};
use reqwest::{RequestBuilder, Response};
use tokio::time::Instant;

use super::CdnClient;
use super::response::CdnError;

/// The channel's MPD, and when it was loaded.
pub(super) type Mpd = tokio::sync::Mutex<(Reader, Option<Instant>)>;

/// Reads a playlist. Returns its text, and its URL after redirects. Playlists cannot describe an MPD's
/// DRM systems, so a caller with an alternative `refuses_drm`. An MPD's segments are listed after a `delay`.
pub(crate) async fn read_playlist(
    http: &CdnClient,
    uri: &str,
    refuses_drm: bool,
    delay: Duration,
) -> Result<(Vec<u8>, String), CdnError> {
    let get =
        |uri: String, limit| Box::pin(async move { read_text(http, &uri, Some(limit)).await });
    let first = match is_track(uri) {
        true => None,
        false => match read_text(http, uri, None).await? {
            answer if is_mpd(&answer.body) => Some(answer),
            answer => return Ok((answer.body, answer.url.into())),
        },
    };
    if refuses_drm
        && first
            .as_ref()
            .is_some_and(|it| String::from_utf8_lossy(&it.body).contains("ContentProtection"))
    {
        return Err(CdnError::Unusable("the MPD uses DRM"));
    }
    let (reader, loaded) = &mut *http.mpd.lock().await;
    if !reader.serves(uri) {
        (*reader, *loaded) = (Reader::new(uri), None);
    }
    if first.is_some() || loaded.is_none_or(|at| at.elapsed() > reader.pause()) {
        match first {
            Some(answer) => reader.accept(answer, get).await?,
            None => reader.load(get, SystemTime::now()).await?,
        }
        *loaded = Some(Instant::now());
    }
    let text = reader.playlist(uri, &http.signed(), usize::MAX, SystemTime::now() - delay)?;
    Ok((text.into(), uri.to_owned()))
}

/// Reads a text. The time `limit` applies to each hop.
async fn read_text(
    http: &CdnClient,
    uri: &str,
    limit: Option<Duration>,
) -> Result<Answer, CdnError> {
    let sent = SystemTime::now();
    let limited = |request| limit.into_iter().fold(request, RequestBuilder::timeout);
    let response = http.send(uri, limited).await?;
    if !response.status().is_success() {
        return Err(CdnError::Status(response.status()));
    }
    let (url, received) = (response.url().clone(), SystemTime::now());
    let dated = [DATE, AGE].map(|it| Some(response.headers().get(it)?.to_str().ok()?.to_owned()));
    let body = read_body(response, MAX_PLAYLIST_LEN as u64).await?;
    Ok(Answer { url, body, dated, sent, received })
}

pub(crate) async fn read_body(mut response: Response, most: u64) -> Result<Vec<u8>, CdnError> {
    let mut body = Vec::new();
    while let Some(bytes) = response.chunk().await? {
        body.extend_from_slice(&bytes);
        if body.len() as u64 > most {
            return Err(CdnError::TooLong(most));
        }
    }
    Ok(body)
}
