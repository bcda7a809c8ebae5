//! Sends a viewer's requests to the CDN, with its cookies and its player's headers.
//!
//! Redirects are followed here, so that each hop gets only the headers that the proxy engine allows for it.
//! reqwest compares a hop only with the one before it, ignores the scheme, and knows no custom headers.
//!
//! The engine's downloads share one back-off for each server. If the master playlist names several CDNs,
//! one that fails goes to the next.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use espalier_media::dash::Known;
use espalier_media::{MasterHeader, Statement};
use espalier_peer_core::PeerId;
use espalier_peer_proxy::{Access, CookieJar, Credentials, Source, server, web_url};
use reqwest::cookie::{CookieStore as _, Jar};
use reqwest::header::{
    AUTHORIZATION, COOKIE, HeaderMap, HeaderName, HeaderValue, LOCATION, RETRY_AFTER,
};
use reqwest::{ClientBuilder, RequestBuilder, Response, StatusCode, Url, redirect};
use tokio::time::Instant;

use super::response::CdnError;
use crate::retry_limiter::RetryLimiter;
use crate::{AgentConfig, ForwardProxies, lock};

/// How long a CDN that has failed is asked after the others.
const AVOIDED_FOR: Duration = Duration::from_secs(30);

/// Players have time limits of their own. This one ends what they have forgotten.
const SILENCE: Duration = Duration::from_secs(60);
/// The header that tells an origin which peer sent a request.
pub(super) const PEER_HEADER: &str = "x-peer-id";
const MAX_REDIRECTS: usize = 10;

/// An HTTP client that waits for failing servers. Clones share what they know.
#[derive(Debug, Clone)]
pub(crate) struct CdnClient {
    http: reqwest::Client,
    peer: Option<PeerId>,
    jar: Arc<Jar>,
    credentials: Arc<Credentials>,
    retry_limiter: Arc<RetryLimiter>,
    cdns: Arc<Mutex<Cdns>>,
    pub(super) mpd: Arc<super::playlist::Mpd>,
}

#[derive(Debug, Default)]
struct Cdns {
    master: Option<MasterHeader>,
    signed: Known,
    /// When each server has failed last.
    failed: HashMap<String, Instant>,
}

impl CdnClient {
    /// Creates a client for the requests of players. They name the `peer`, if there is one.
    pub(crate) fn new(peer: Option<PeerId>) -> reqwest::Result<Self> {
        let jar = Arc::default();
        let http = connections(peer, &jar).build()?;
        Ok(Self {
            http,
            peer,
            jar,
            credentials: Arc::default(),
            retry_limiter: Arc::default(),
            cdns: Arc::default(),
            mpd: Arc::default(),
        })
    }

    /// Returns the same client with the headers that the proxy engine knows now.
    pub(crate) fn with(&self, credentials: Arc<Credentials>) -> Self {
        Self { credentials, ..self.clone() }
    }

    pub(crate) fn cookies(&self) -> Arc<dyn CookieJar> {
        Arc::new(Cookies(Arc::clone(&self.jar)))
    }

    /// Moves the user and the password in a stream's URL into a header.
    pub(crate) fn source(&self, uri: &str) -> Source {
        match self.http.get(uri).build() {
            Ok(request) => {
                Source { url: request.url().to_string(), login: request.headers().clone() }
            }
            Err(_) => Source { url: uri.to_owned(), login: HeaderMap::new() },
        }
    }

    /// Returns a client that knows the same, and uses other connections.
    pub(crate) fn reconnected(&self) -> reqwest::Result<Self> {
        self.configured(self.peer, |it| it)
    }

    /// The same, with other settings.
    pub(super) fn configured(
        &self,
        peer: Option<PeerId>,
        configure: impl FnOnce(ClientBuilder) -> ClientBuilder,
    ) -> reqwest::Result<Self> {
        let http = configure(connections(peer, &self.jar)).build()?;
        Ok(Self { http, retry_limiter: Arc::default(), ..self.clone() })
    }

    /// Sends a request as `prepare` has changed it, and follows redirects. Does not wait for a failing
    /// server.
    pub(crate) async fn send(
        &self,
        uri: &str,
        prepare: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<Response, CdnError> {
        let first = web_url(uri).ok_or(CdnError::Unusable("the URL is invalid"))?;
        let mut hop = first.clone();
        for _ in 0..=MAX_REDIRECTS {
            let headers = self.headers(&first, &hop);
            let response = prepare(self.http.get(hop).headers(headers)).send().await?;
            match redirected(&response) {
                Some(next) => hop = next,
                None => return Ok(response),
            }
        }
        Err(CdnError::Unusable("there are too many redirects"))
    }

    fn headers(&self, first: &Url, hop: &Url) -> HeaderMap {
        let mut headers = self.credentials.headers(first, hop);
        // The jar is not consulted for a request that has cookies already.
        if let Some(own) = headers.get_mut(COOKIE)
            && let Some(kept) = self.jar.cookies(hop)
            && let Ok(both) = [kept.as_bytes(), b"; ", own.as_bytes()].concat().try_into()
        {
            *own = both;
        }
        headers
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

    /// Waits until the server may be asked, and runs `begins`. Then sends the request as `prepare` has
    /// changed it, until a CDN has the resource or all have failed. Reads of parts are urgent.
    pub(crate) async fn get(
        &self,
        uri: &str,
        is_urgent: bool,
        begins: impl Future,
        prepare: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<Response, CdnError> {
        let addresses = self.addresses(uri);
        let (mut uri, mut others) = (&addresses[0], addresses[1..].iter());
        self.retry_limiter.permit(uri, is_urgent).await;
        begins.await;
        loop {
            let answer = self.send(uri, &prepare).await;
            self.record(uri, &answer);
            if answer.as_ref().is_ok_and(|it| it.status().is_success()) {
                return answer;
            }
            self.cdns().failed.insert(server(uri).to_owned(), Instant::now());
            // A server that is in its back-off is left out.
            match others.find(|it| self.retry_limiter.take_turn(it, is_urgent).is_ok()) {
                Some(next) => uri = next,
                None => return answer,
            }
        }
    }

    /// Records whether a server has answered.
    fn record(&self, uri: &str, answer: &Result<Response, CdnError>) {
        let is_troubled =
            |it: StatusCode| it.is_server_error() || it == StatusCode::TOO_MANY_REQUESTS;
        match answer {
            Ok(response) if is_troubled(response.status()) => {
                let (value, now) = (response.headers().get(RETRY_AFTER), SystemTime::now());
                let asked = value.and_then(|it| espalier_process::retry_after(it.as_bytes(), now));
                self.retry_limiter.failed(uri, asked);
            }
            Err(CdnError::Http(_)) => self.retry_limiter.failed(uri, None),
            Ok(_) | Err(_) => self.retry_limiter.answered(uri),
        }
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

    fn cdns(&self) -> MutexGuard<'_, Cdns> {
        lock(&self.cdns)
    }
}

#[derive(Debug)]
struct Cookies(Arc<Jar>);

impl CookieJar for Cookies {
    fn has_any(&self, url: &Url) -> bool {
        self.0.cookies(url).is_some()
    }
}

/// Returns the viewer's token, and the origins that get its player's credentials.
pub(crate) fn access(config: &AgentConfig) -> Access {
    Access {
        nodes: config.orchestrators.clone(),
        token: token(config).unwrap_or_default(),
        trusted: config.send_credentials_to.clone(),
    }
}

fn token(config: &AgentConfig) -> Option<HeaderMap> {
    if config.token == "public" {
        return None;
    }
    let mut bearer = HeaderValue::try_from(format!("Bearer {}", config.token)).ok()?;
    bearer.set_sensitive(true);
    let peer = HeaderValue::try_from(config.peer.to_string()).ok()?;
    Some(HeaderMap::from_iter([
        (AUTHORIZATION, bearer),
        (HeaderName::from_static(PEER_HEADER), peer),
    ]))
}

fn connections(peer: Option<PeerId>, jar: &Arc<Jar>) -> ClientBuilder {
    let id = peer.and_then(|it| HeaderValue::try_from(it.to_string()).ok());
    ForwardProxies::from_environment()
        .configure(espalier_process::http_client())
        .user_agent(concat!("espalier-peer/", env!("CARGO_PKG_VERSION")))
        .default_headers(
            id.map(|it| (HeaderName::from_static(PEER_HEADER), it)).into_iter().collect(),
        )
        .cookie_provider(Arc::clone(jar))
        .connect_timeout(SILENCE)
        .read_timeout(SILENCE)
        .redirect(redirect::Policy::none())
}

/// Returns the URL to which a response redirects.
fn redirected(response: &Response) -> Option<Url> {
    let has_moved = matches!(response.status().as_u16(), 301..=303 | 307 | 308);
    let location = response.headers().get(LOCATION).filter(|_| has_moved)?;
    web_url(response.url().join(&String::from_utf8_lossy(location.as_bytes())).ok()?.as_str())
}
