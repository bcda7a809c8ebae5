//! Why the CDN has not delivered something.

use espalier_media::hls::PlaylistError;
use http::StatusCode;

/// Why a request has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The server has answered with this status.
    #[error("the server answered {0}")]
    Status(StatusCode),
    /// It has not answered, or the connection broke.
    #[error("{0}")]
    Unreachable(String),
    /// Its answer cannot be used.
    #[error("{0}")]
    Unusable(String),
}

pub(crate) const NOT_FOUND: Failure = Failure::Status(StatusCode::NOT_FOUND);
pub(crate) const UNAVAILABLE: Failure = Failure::Status(StatusCode::SERVICE_UNAVAILABLE);

impl From<PlaylistError> for Failure {
    fn from(error: PlaylistError) -> Self {
        let first: &dyn std::error::Error = &error;
        let causes = std::iter::successors(Some(first), |error| error.source());
        let start = "the response is not a valid playlist".to_owned();
        Self::Unusable(causes.fold(start, |text, cause| format!("{text}: {cause}")))
    }
}

impl Failure {
    /// Returns the server's status, if that is the reason.
    #[must_use]
    pub fn status(&self) -> Option<StatusCode> {
        if let Self::Status(status) = self { Some(*status) } else { None }
    }

    /// Returns whether the reason may be that the viewer's URL has expired.
    pub(crate) fn has_expired(&self) -> bool {
        self.status().is_some_and(|status| matches!(status.as_u16(), 401 | 403 | 404 | 410))
    }

    /// Returns whether the server does not let this viewer in.
    pub(crate) fn is_refusal(&self) -> bool {
        self.status().is_some_and(|status| matches!(status.as_u16(), 401 | 403))
    }
}
