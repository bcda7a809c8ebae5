//! Loads a channel's MPD once for all of its tracks.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use espalier_media::dash::{Answer, Known, Reader, is_track};
use espalier_media::limits::MAX_PLAYLIST_LEN;
use reqwest::header::{AGE, DATE};
use reqwest::{Response, StatusCode};
use tokio::time::{Instant, sleep, sleep_until};

use super::response::{body, expect};
use super::{FetchError, OriginClient, PlaylistAnswer};

/// The number of segments in a playlist.
const LISTED: usize = 16;
/// A load of this age still answers a poll.
const FRESH: Duration = Duration::from_millis(100);
/// How long the second signer waits for the first one's numbers.
const PATIENCE: Duration = Duration::from_secs(15);

/// What all signers of a channel have signed.
#[derive(Debug, Clone, Default)]
pub(crate) struct Signed(Arc<Mutex<Known>>);

impl Signed {
    /// No code panics while it holds the lock, so the data behind a poisoned lock is consistent.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The MPD of one channel, if it has one.
#[derive(Debug, Default)]
pub(super) struct Mpd {
    signed: Signed,
    /// For a second signer: how many segments were known when it began, and until when it waits for more.
    awaited: Option<(u64, Instant)>,
    loaded: tokio::sync::Mutex<Loaded>,
}

#[derive(Debug, Default)]
struct Loaded {
    reader: Reader,
    at: Option<Instant>,
    error: Option<FetchError>,
}

pub(super) async fn answer(response: Response, sent: SystemTime) -> Result<Answer, FetchError> {
    let response = expect(response, StatusCode::OK)?;
    let (url, received) = (response.url().clone(), SystemTime::now());
    let dated = [DATE, AGE].map(|it| Some(response.headers().get(it)?.to_str().ok()?.to_owned()));
    Ok(Answer { url, dated, sent, received, body: body(response, MAX_PLAYLIST_LEN).await?.into() })
}

impl OriginClient {
    /// Returns a client for one channel, which numbers an MPD's segments as they were signed.
    pub(crate) fn continuing(self, signed: Signed, is_second: bool) -> Self {
        let awaited = is_second.then(|| (signed.lock().observed, Instant::now() + PATIENCE));
        Self { mpd: Some(Arc::new(Mpd { signed, awaited, ..Mpd::default() })), ..self }
    }

    /// Returns whether an address is known to belong to an MPD.
    pub(super) async fn is_mpd(&self, uri: &str) -> bool {
        let Some(mpd) = self.mpd.as_ref().filter(|_| !is_track(uri)) else { return is_track(uri) };
        let loaded = mpd.loaded.lock().await;
        loaded.reader.serves(uri) && loaded.error.is_none()
    }

    /// Returns a playlist of an MPD. `first` is the answer that has shown that it is one.
    pub(super) async fn mpd_playlist(
        &self,
        uri: &str,
        first: Option<Answer>,
    ) -> Result<PlaylistAnswer, FetchError> {
        let (mpd, asked) = (self.mpd.clone().unwrap_or_default(), Instant::now());
        let get = |uri: String, timeout| async move {
            let sent = SystemTime::now();
            answer(Box::pin(self.get(&uri, None, timeout)).await?, sent).await
        };
        while mpd.awaited.is_some_and(|(count, until)| {
            mpd.signed.lock().observed == count && Instant::now() < until
        }) {
            sleep(FRESH).await;
        }
        let mut loaded = mpd.loaded.lock().await;
        if !loaded.reader.serves(uri) {
            *loaded = Loaded { reader: Reader::new(uri), ..Loaded::default() };
        }
        if let Some(first) = first {
            loaded.error = loaded.reader.accept(first, get).await.err().map(FetchError::from);
            loaded.at = Some(asked);
        } else if loaded.at.is_none_or(|at| at + FRESH < asked) {
            sleep_until(loaded.at.map_or(asked, |at| at + loaded.reader.pause())).await;
            loaded.error = loaded.reader.load(get, SystemTime::now()).await.err();
            loaded.at = Some(Instant::now());
        }
        loaded.error.clone().map_or(Ok(()), Err)?;
        let text = loaded.reader.playlist(uri, &mpd.signed.lock(), LISTED, SystemTime::now())?;
        // The same MPD may describe more segments later, so it has no entity tag.
        Ok(PlaylistAnswer::Body { text: text.into(), uri: uri.to_owned(), etag: None })
    }
}
