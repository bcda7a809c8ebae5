//! Checks whether a response of the CDN fits its request, and says why a read failed.

use espalier_media::ByteRange;
use espalier_peer_core::FetchUpdate;
use espalier_peer_proxy::Failure;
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

    /// Returns the same for the proxy engine.
    pub(crate) fn failure(&self) -> Failure {
        match self.status() {
            Some(status) => Failure::Status(status),
            None if matches!(self, Self::Http(_)) => Failure::Unreachable(error_chain(self)),
            None => Failure::Unusable(error_chain(self)),
        }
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
