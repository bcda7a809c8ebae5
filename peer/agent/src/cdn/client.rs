//! Sends a viewer's requests to the CDN, with its cookies and its player's headers.
//!
//! The engine's downloads share one back-off for each server. If the master playlist names several CDNs,
//! one that fails goes to the next.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use espalier_media::dash::Known;
use espalier_media::{MasterHeader, Statement};
use espalier_peer_core::PeerId;
use reqwest::cookie::{CookieStore as _, Jar};
use reqwest::header::{COOKIE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use reqwest::{ClientBuilder, RequestBuilder, Response, StatusCode, Url};
use tokio::time::Instant;

use crate::AgentConfig;
use crate::retry_limiter::{RetryLimiter, server};

/// How long a CDN that has failed is asked after the others.
const AVOIDED_FOR: Duration = Duration::from_secs(30);

/// Players have time limits of their own. This one ends what they have forgotten.
const SILENCE: Duration = Duration::from_secs(60);
/// The header that tells an origin which peer sent a request.
pub(super) const PEER_HEADER: &str = "x-peer-id";
/// For how many servers the player's headers are kept.
const MAX_SERVERS: usize = 64;
/// How the names of headers begin that belong to one request or one connection.
const NOT_REPEATED: &str =
    "host connection keep-alive proxy- upgrade http2- transfer- content- accept-encoding range if-";
/// How the names of headers begin that do not say who the viewer is.
const ANONYMOUS: &str = "accept user-agent origin referer sec- cache-control pragma priority dnt icy- cmcd- x-peer-id x-playback-session-id";

/// An HTTP client that waits for failing servers. Clones share what they know.
#[derive(Debug, Clone)]
pub(crate) struct CdnClient {
    http: reqwest::Client,
    peer: Option<PeerId>,
    jar: Arc<Jar>,
    retry_limiter: Arc<RetryLimiter>,
    cdns: Arc<Mutex<Cdns>>,
    pub(super) mpd: Arc<super::playlist::Mpd>,
}

#[derive(Debug, Default)]
struct Cdns {
    master: Option<MasterHeader>,
    signed: Known,
    /// The headers that a player has last sent to each server.
    headers: HashMap<String, HeaderMap>,
    /// The server whose URL had a user and a password, and the header with them.
    login: Option<(String, HeaderMap)>,
    /// The servers of the nodes, and the headers with the viewer's token.
    token: (Vec<String>, HeaderMap),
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
            retry_limiter: Arc::default(),
            cdns: Arc::default(),
            mpd: Arc::default(),
        })
    }

    /// Keeps a player's headers for all further requests to a server, also those of the engine.
    pub(crate) fn remember(&self, uri: &str, headers: Option<&HeaderMap>) {
        let Some(headers) = headers else { return };
        // A browser's cookies belong to other programs on this host.
        let is_foreign =
            |name: &HeaderName| name == COOKIE && headers.contains_key("sec-fetch-mode");
        let kept =
            headers.iter().filter(|(name, _)| !is_among(name, NOT_REPEATED) && !is_foreign(name));
        let all = &mut self.cdns().headers;
        if all.len() > MAX_SERVERS {
            all.clear();
        }
        all.insert(
            server(uri).to_owned(),
            kept.map(|(name, value)| (name.clone(), value.clone())).collect(),
        );
    }

    /// Keeps a URL's user and password for all requests to its server, and returns it without them.
    pub(crate) fn log_in(&self, uri: &str) -> String {
        let Ok(request) = self.http.get(uri).build() else { return uri.to_owned() };
        let (url, headers) = (request.url().to_string(), request.headers());
        self.cdns().login =
            (!headers.is_empty()).then(|| (server(&url).to_owned(), headers.clone()));
        url
    }

    /// Returns whether a request gets credentials here that the player does not have.
    pub(crate) fn holds_credentials(&self, uri: &str) -> bool {
        let has_token = |(nodes, token): &(Vec<String>, HeaderMap)| {
            !token.is_empty() && nodes.iter().any(|it| it == server(uri))
        };
        self.has_session(uri) || has_token(&self.cdns().token)
    }

    /// Returns whether a request tells the CDN who the viewer is.
    pub(crate) fn identifies_viewer(&self, uri: &str) -> bool {
        let is_personal = |headers: &HeaderMap| headers.keys().any(|it| !is_among(it, ANONYMOUS));
        self.has_session(uri) || self.cdns().headers.get(server(uri)).is_some_and(is_personal)
    }

    fn cookies(&self, uri: &str) -> Option<HeaderValue> {
        self.jar.cookies(&Url::parse(uri).ok().filter(|_| uri.starts_with("http"))?)
    }

    fn has_session(&self, uri: &str) -> bool {
        self.cookies(uri).is_some()
            || self.cdns().login.as_ref().is_some_and(|it| it.0 == server(uri))
    }

    /// Shows the viewer's token to a stream's server that is a node's too, as after `espalier setup`.
    pub(crate) fn show_token(&self, config: &AgentConfig) {
        let nodes = config.orchestrators.iter().filter_map(|it| Url::parse(it).ok());
        let shown = [
            ("authorization", format!("Bearer {}", config.token)),
            (PEER_HEADER, config.peer.to_string()),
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

    /// Prepares a request that does not wait for a failing server.
    pub(crate) fn request(&self, uri: &str) -> RequestBuilder {
        let cdns = self.cdns();
        let mut headers = cdns.headers.get(server(uri)).cloned();
        // The jar is not consulted for a request that has cookies already.
        if let Some(own) = headers.as_mut().and_then(|it| it.get_mut(COOKIE))
            && let Some(kept) = self.cookies(uri)
            && let Ok(both) = [kept.as_bytes(), b"; ", own.as_bytes()].concat().try_into()
        {
            *own = both;
        }
        let login = cdns.login.clone().filter(|it| it.0 == server(uri)).map(|it| it.1);
        let token = cdns.token.0.iter().any(|it| it == server(uri)).then(|| cdns.token.1.clone());
        [token, login, headers]
            .into_iter()
            .flatten()
            .fold(self.http.get(uri), RequestBuilder::headers)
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
    ) -> reqwest::Result<Response> {
        let addresses = self.addresses(uri);
        let (mut uri, mut others) = (&addresses[0], addresses[1..].iter());
        self.retry_limiter.permit(uri, is_urgent).await;
        begins.await;
        loop {
            let answer = prepare(self.request(uri)).send().await;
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
    fn record(&self, uri: &str, answer: &reqwest::Result<Response>) {
        let is_troubled =
            |it: StatusCode| it.is_server_error() || it == StatusCode::TOO_MANY_REQUESTS;
        match answer {
            Ok(response) if is_troubled(response.status()) => {
                let (value, now) = (response.headers().get(RETRY_AFTER), SystemTime::now());
                let asked = value.and_then(|it| espalier_process::retry_after(it.as_bytes(), now));
                self.retry_limiter.failed(uri, asked);
            }
            Err(error) if !error.is_redirect() => self.retry_limiter.failed(uri, None),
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

    /// No code panics while it holds the lock, so the data behind a poisoned lock is consistent.
    fn cdns(&self) -> MutexGuard<'_, Cdns> {
        self.cdns.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn connections(peer: Option<PeerId>, jar: &Arc<Jar>) -> ClientBuilder {
    let id = peer.and_then(|it| HeaderValue::try_from(it.to_string()).ok());
    reqwest::Client::builder()
        .user_agent(concat!("espalier-peer/", env!("CARGO_PKG_VERSION")))
        .default_headers(
            id.map(|it| (HeaderName::from_static(PEER_HEADER), it)).into_iter().collect(),
        )
        .cookie_provider(Arc::clone(jar))
        .connect_timeout(SILENCE)
        .read_timeout(SILENCE)
        .referer(false)
}

fn is_among(name: &HeaderName, prefixes: &str) -> bool {
    prefixes.split(' ').any(|it| name.as_str().starts_with(it))
}
