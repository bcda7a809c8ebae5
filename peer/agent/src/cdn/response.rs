//! Checks whether a response of the CDN fits its request, and says why a read failed.

use espalier_media::ByteRange;
use espalier_media::hls::PlaylistError;
use espalier_peer_core::FetchUpdate;
use reqwest::StatusCode;
use reqwest::header::{CONTENT_RANGE, HeaderMap};

use crate::error_chain;

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CdnError {
    #[error("the server answered {0}")]
    Status(StatusCode),
    #[error("the server's Content-Range {0:?} does not fit the request")]
    ContentRange(String),
    #[error("the body is longer than {0} bytes")]
    TooLong(u64),
    #[error("the response is not a valid playlist")]
    NoPlaylist(#[from] PlaylistError),
    #[error("{0}")]
    Unusable(&'static str),
    #[error(transparent)]
    Mpd(#[from] espalier_media::dash::MpdError),
    #[error("the request failed")]
    Http(#[source] reqwest::Error),
}

impl From<reqwest::Error> for CdnError {
    /// Omits the address, because its query may contain secrets.
    fn from(error: reqwest::Error) -> Self {
        Self::Http(error.without_url())
    }
}

impl CdnError {
    pub(crate) fn status(&self) -> Option<StatusCode> {
        if let Self::Status(status) = self { Some(*status) } else { None }
    }

    /// Returns whether the reason may be that the viewer's URL has expired.
    pub(crate) fn has_expired(&self) -> bool {
        self.status().is_some_and(|it| matches!(it.as_u16(), 401 | 403 | 404 | 410))
    }

    /// Returns whether the server does not let this viewer in.
    pub(crate) fn is_refusal(&self) -> bool {
        self.status().is_some_and(|status| matches!(status.as_u16(), 401 | 403))
    }

    pub(super) fn into_update(self) -> FetchUpdate {
        let status = self.status().map(|it| it.as_u16());
        FetchUpdate::Failed { status, reason: error_chain(&self) }
    }
}

/// Returns whether a response is a part (206) or the whole resource (200).
///
/// # Errors
/// The status is another one, no part was requested, or the part does not begin at the requested
/// offset.
pub(super) fn is_partial(
    status: StatusCode,
    headers: &HeaderMap,
    range: Option<ByteRange>,
) -> Result<bool, CdnError> {
    match (status, range) {
        (StatusCode::OK, _) => Ok(false),
        (StatusCode::PARTIAL_CONTENT, Some(range)) => {
            let text = headers.get(CONTENT_RANGE).and_then(|v| v.to_str().ok()).unwrap_or_default();
            let first = text
                .strip_prefix("bytes ")
                .and_then(|rest| rest.split_once('-'))
                .and_then(|(first, _)| first.trim().parse::<u64>().ok());
            if first == Some(range.offset) {
                Ok(true)
            } else {
                Err(CdnError::ContentRange(text.to_owned()))
            }
        }
        (status, _) => Err(CdnError::Status(status)),
    }
}
