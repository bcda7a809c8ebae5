//! Reads the text of playlists, for the engine and for players. An MPD is loaded once for all tracks.

use std::time::{Duration, SystemTime};

use espalier_media::dash::{Answer, Reader, is_mpd, is_track};
use espalier_media::limits::MAX_PLAYLIST_LEN;
use reqwest::StatusCode;
use reqwest::header::{AGE, DATE};
use tokio::time::Instant;

use super::CdnClient;
use super::response::CdnError;

/// How much of a stream a playlist is needed for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Extent {
    Newest,
    All,
}

/// The channel's MPD, and when it was loaded.
pub(super) type Mpd = tokio::sync::Mutex<(Reader, Option<Instant>)>;

/// Reads a playlist. Returns its text, and its URL after redirects.
pub(crate) async fn read_playlist(
    http: &CdnClient,
    uri: &str,
    extent: Extent,
) -> Result<(Vec<u8>, String), CdnError> {
    let (most, timeout) = match extent {
        Extent::Newest => (64, Duration::from_secs(5)),
        Extent::All => (usize::MAX, Duration::from_secs(60)),
    };
    let get = |uri, timeout| Box::pin(read(http, uri, timeout));
    let first = match is_track(uri) {
        true => None,
        false => match get(uri.to_owned(), timeout).await? {
            answer if is_mpd(&answer.body) => Some(answer),
            answer => return Ok((answer.body, answer.url.into())),
        },
    };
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
    let text = reader.playlist(uri, &http.signed(), most, SystemTime::now())?;
    Ok((text.into(), uri.to_owned()))
}

/// Of a text that is too long only the beginning is read, which is still long enough to be refused.
async fn read(http: &CdnClient, uri: String, timeout: Duration) -> Result<Answer, CdnError> {
    let (get, sent) = (http.get(&uri, false).await, SystemTime::now());
    let mut response = get.send(|get| get.timeout(timeout)).await?;
    if response.status() != StatusCode::OK {
        return Err(CdnError::Status(response.status()));
    }
    let (url, received, mut body) = (response.url().clone(), SystemTime::now(), Vec::new());
    let dated = [DATE, AGE].map(|it| Some(response.headers().get(it)?.to_str().ok()?.to_owned()));
    while body.len() <= MAX_PLAYLIST_LEN
        && let Some(bytes) = response.chunk().await?
    {
        body.extend_from_slice(&bytes);
    }
    Ok(Answer { url, body, dated, sent, received })
}
