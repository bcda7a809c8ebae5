//! Sends all of a peer's requests to the CDN, so that they share one back-off for each server. If the
//! master playlist names several CDNs, a request that fails goes to the next one.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use espalier_media::dash::Known;
use espalier_media::{MasterHeader, Statement};
use futures::FutureExt as _;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use reqwest::{RequestBuilder, Response, StatusCode, Url};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::AgentConfig;
use crate::retry_limiter::{RetryLimiter, RetryPermit, server};

/// How long a CDN that has failed is asked after the others.
const AVOIDED_FOR: Duration = Duration::from_secs(30);

/// The headers that a player has last sent to each server, such as cookies.
pub(crate) type PlayerHeaders = HashMap<String, HeaderMap>;

/// An HTTP client that waits for failing servers. Clones share what they know.
#[derive(Debug, Clone, Default)]
pub(crate) struct CdnClient {
    http: reqwest::Client,
    retry_limiter: Arc<RetryLimiter>,
    cdns: Arc<Mutex<Cdns>>,
    pub(super) mpd: Arc<super::playlist::Mpd>,
}

#[derive(Debug, Default)]
struct Cdns {
    master: Option<MasterHeader>,
    signed: Known,
    headers: Option<watch::Receiver<PlayerHeaders>>,
    /// The servers of the nodes, and the headers with the viewer's token.
    token: (Vec<String>, HeaderMap),
    /// When each server has failed last, if others have the same stream.
    failed: HashMap<String, Instant>,
}

/// A request that may be sent now.
pub(crate) struct Permitted<'a> {
    client: &'a CdnClient,
    permit: RetryPermit<'a>,
    /// The permit is for the first one.
    addresses: Vec<String>,
    is_urgent: bool,
}

impl CdnClient {
    pub(crate) fn new(http: reqwest::Client) -> Self {
        Self { http, retry_limiter: Arc::default(), cdns: Arc::default(), mpd: Arc::default() }
    }

    /// Adds these headers to all further requests.
    pub(crate) fn add_headers(&self, headers: watch::Receiver<PlayerHeaders>) {
        self.cdns().headers = Some(headers);
    }

    /// Shows the viewer's token to a stream's server that is a node's too, as after `espalier setup`.
    pub(crate) fn show_token(&self, config: &AgentConfig) {
        let nodes = config.orchestrators.iter().filter_map(|it| Url::parse(it).ok());
        let shown = [
            ("authorization", format!("Bearer {}", config.token)),
            ("x-peer-id", config.peer.to_string()),
        ];
        let shown =
            shown.into_iter().filter(|_| config.token != "public").filter_map(|(name, value)| {
                let mut value = HeaderValue::try_from(value).ok()?;
                value.set_sensitive(true);
                Some((HeaderName::from_static(name), value))
            });
        self.cdns().token =
            (nodes.map(|it| it.origin().ascii_serialization()).collect(), shown.collect());
    }

    /// Returns a client that knows the same, and uses other connections.
    pub(crate) fn with_connections(&self, http: reqwest::Client) -> Self {
        Self { http, retry_limiter: Arc::default(), ..self.clone() }
    }

    /// Prepares a request that does not wait for a failing server.
    pub(crate) fn request(&self, uri: &str) -> RequestBuilder {
        let cdns = self.cdns();
        let headers = cdns.headers.as_ref().and_then(|it| it.borrow().get(server(uri)).cloned());
        let token = cdns.token.0.iter().any(|it| it == server(uri)).then(|| cdns.token.1.clone());
        self.http.get(uri).headers(token.unwrap_or_default()).headers(headers.unwrap_or_default())
    }

    /// Learns the channel's CDNs, and the numbers of an MPD's segments.
    pub(crate) fn follow(&self, statement: &Statement) {
        let mut cdns = self.cdns();
        cdns.signed.observe(statement);
        if let Statement::Master(master) = statement {
            cdns.master = Some(master.clone());
        }
    }

    /// Returns a copy, because the engine must not wait while a long playlist is written.
    pub(super) fn signed(&self) -> Known {
        self.cdns().signed.clone()
    }

    /// Waits until the server may be asked. Reads of parts are urgent.
    pub(crate) async fn get(&self, uri: &str, is_urgent: bool) -> Permitted<'_> {
        let addresses = self.addresses(uri);
        let permit = self.retry_limiter.permit(&addresses[0], is_urgent).await;
        Permitted { client: self, permit, addresses, is_urgent }
    }

    /// Returns the addresses of a resource in the order in which to try them.
    fn addresses(&self, uri: &str) -> Vec<String> {
        let mut cdns = self.cdns();
        cdns.failed.retain(|_, at| at.elapsed() < AVOIDED_FOR);
        let others = cdns.master.iter().flat_map(|master| master.elsewhere(uri));
        let mut all: Vec<_> = std::iter::once(uri.to_owned()).chain(others).collect();
        all.sort_by_key(|uri| cdns.failed.get(server(uri)).copied());
        all
    }

    /// No code panics while it holds the lock, so the data behind a poisoned lock is consistent.
    fn cdns(&self) -> MutexGuard<'_, Cdns> {
        self.cdns.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Permitted<'_> {
    /// Sends the request as `prepare` has changed it, until a CDN has the resource or all have failed.
    pub(crate) async fn send(
        self,
        prepare: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> reqwest::Result<Response> {
        let Self { client, permit, addresses, is_urgent } = self;
        let is_good = |answer: &reqwest::Result<Response>| {
            answer.as_ref().is_ok_and(|response| response.status().is_success())
        };
        let ask = async |permit, uri: &str| {
            let answer = attempt(permit, prepare(client.request(uri))).await;
            if addresses.len() > 1 && !is_good(&answer) {
                client.cdns().failed.insert(server(uri).to_owned(), Instant::now());
            }
            answer
        };
        let mut answer = ask(permit, &addresses[0]).await;
        for next in &addresses[1..] {
            // A server that is in its back-off is left out.
            if !is_good(&answer)
                && let Some(permit) = client.retry_limiter.permit(next, is_urgent).now_or_never()
            {
                answer = ask(permit, next).await;
            }
        }
        answer
    }
}

/// Sends a request, and records whether the server answered.
async fn attempt(permit: RetryPermit<'_>, request: RequestBuilder) -> reqwest::Result<Response> {
    let answer = request.send().await;
    let is_troubled =
        |status: StatusCode| status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
    match &answer {
        Ok(response) if is_troubled(response.status()) => {
            let value = response.headers().get(RETRY_AFTER);
            let now = SystemTime::now();
            let asked = value.and_then(|it| espalier_process::retry_after(it.as_bytes(), now));
            permit.failed(asked);
        }
        Err(error) if !error.is_redirect() => permit.failed(None),
        Ok(_) | Err(_) => permit.answered(),
    }
    answer
}
