//! Sends all of a peer's requests to the CDN, so that they share one back-off for each server.

use std::sync::Arc;
use std::time::SystemTime;

use reqwest::header::RETRY_AFTER;
use reqwest::{RequestBuilder, Response, StatusCode};

use crate::retry_limiter::{RetryLimiter, RetryPermit};

/// An HTTP client that waits for failing servers. Clones share what they know.
#[derive(Debug, Clone, Default)]
pub(crate) struct CdnClient {
    http: reqwest::Client,
    retry_limiter: Arc<RetryLimiter>,
}

/// A request that may be sent now.
pub(crate) struct Permitted<'a> {
    permit: RetryPermit<'a>,
    request: RequestBuilder,
}

impl CdnClient {
    pub(super) fn new(http: reqwest::Client) -> Self {
        Self { http, retry_limiter: Arc::default() }
    }

    /// Waits until the server may be asked. Reads of parts are urgent.
    pub(crate) async fn get(&self, uri: &str, is_urgent: bool) -> Permitted<'_> {
        Permitted {
            permit: self.retry_limiter.permit(uri, is_urgent).await,
            request: self.http.get(uri),
        }
    }
}

impl Permitted<'_> {
    /// Sends the request as `prepare` has changed it, and records whether the server answered.
    pub(crate) async fn send(
        self,
        prepare: impl FnOnce(RequestBuilder) -> RequestBuilder,
    ) -> reqwest::Result<Response> {
        let answer = prepare(self.request).send().await;
        let is_troubled = |status: StatusCode| {
            status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS
        };
        match &answer {
            Ok(response) if is_troubled(response.status()) => {
                let value = response.headers().get(RETRY_AFTER);
                let now = SystemTime::now();
                let asked = value.and_then(|it| espalier_process::retry_after(it.as_bytes(), now));
                self.permit.failed(asked);
            }
            Err(error) if !error.is_redirect() => self.permit.failed(None),
            Ok(_) | Err(_) => self.permit.answered(),
        }
        answer
    }
}
