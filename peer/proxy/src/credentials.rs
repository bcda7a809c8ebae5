//! Decides which headers each request to a CDN gets.
//!
//! Invariant: a credential is sent only to the origin (scheme, host and port) that it belongs to, wherever
//! playlists and redirects lead. A player sees only the proxy's address and cannot tell hosts apart, so its
//! credentials belong to the stream's own origin, and to those that the viewer has named.
//!
//! Cookies that a server sets are not handled here. The client's jar scopes them as a browser does.

use std::collections::BTreeMap;

use http::header::{COOKIE, HeaderMap, HeaderName, HeaderValue, REFERER};
use url::{Origin, Url};

/// For how many origins the player's headers are kept.
const MAX_ORIGINS: usize = 64;
/// The headers that belong to one request or one connection. A final hyphen makes a name a prefix.
const NOT_REPEATED: &str = "host connection keep-alive proxy- upgrade upgrade- http2- transfer- \
    content- accept-encoding range if-";
/// The headers that do not say who the viewer is. Any other may be a credential.
const ANONYMOUS: &str = "accept accept- user-agent origin referer sec- cache-control pragma \
    priority dnt icy- cmcd- x-peer-id x-playback-session-id";

/// What a viewer adds to its player's requests, and who gets the player's own credentials.
#[derive(Debug, Clone, Default)]
pub struct Access {
    /// The URLs of the nodes. After `espalier setup`, the stream's server is a node's too.
    pub nodes: Vec<String>,
    /// The headers with the viewer's token, which only they get.
    pub token: HeaderMap,
    /// The further origins that get the player's credentials.
    pub trusted: Vec<TrustedOrigin>,
}

/// Knows the headers for each request.
#[derive(Debug, Clone, Default)]
pub struct Credentials {
    /// The headers with which a player has last requested something that is at each origin.
    player: BTreeMap<String, HeaderMap>,
    /// The origin of the stream's URL, and the header with the user and the password in that URL.
    source: Option<Origin>,
    login: HeaderMap,
    /// The further origins that get the player's credentials.
    trusted: Vec<Origin>,
    /// The origins of the nodes, and the headers with the viewer's token.
    nodes: Vec<Origin>,
    token: HeaderMap,
}

impl Credentials {
    pub(crate) fn new(access: Access) -> Self {
        let mut credentials = Self::default();
        credentials.configure(access);
        credentials
    }

    /// Takes the viewer's token and settings. An app may get a new token for each session.
    pub(crate) fn configure(&mut self, Access { nodes, token, trusted }: Access) {
        self.nodes =
            nodes.iter().filter_map(|node| Some(Url::parse(node).ok()?.origin())).collect();
        self.token = token;
        self.trusted = trusted.into_iter().map(|named| named.0).collect();
    }

    /// Sets the stream's URL, and the header with the user and the password that it had.
    pub(crate) fn log_in(&mut self, source: &Url, login: HeaderMap) {
        self.source = Some(source.origin());
        self.login = login;
    }

    /// Keeps a player's headers for all further requests to a URL's origin, also those of the engine.
    pub(crate) fn remember(&mut self, url: &Url, headers: &HeaderMap) {
        // A browser's cookies belong to other programs on this host.
        let is_foreign =
            |name: &HeaderName| name == COOKIE && headers.contains_key("sec-fetch-mode");
        if self.player.len() > MAX_ORIGINS {
            self.player.clear();
        }
        let kept = select(headers, |name| !is_among(name, NOT_REPEATED) && !is_foreign(name));
        self.player.insert(url.origin().ascii_serialization(), kept);
    }

    /// Returns the headers for one hop of a request that began at `first`.
    #[must_use]
    pub fn headers(&self, first: &Url, hop: &Url) -> HeaderMap {
        let mut headers = self.own(hop);
        headers.extend(self.of_player(first, hop));
        headers
    }

    /// Returns whether a request gets credentials here that the player does not have.
    pub(crate) fn adds_any(&self, url: &Url) -> bool {
        !self.own(url).is_empty()
    }

    /// Returns whether a request lacks something that the player has sent for it.
    pub(crate) fn withholds_any(&self, url: &Url) -> bool {
        self.sent_to(url).is_some_and(|sent| *sent != self.of_player(url, url))
    }

    /// Returns whether the viewer has a login for a URL, or its player says who it is.
    pub(crate) fn are_personal(&self, url: &Url) -> bool {
        let is_personal = |sent: &HeaderMap| sent.keys().any(|name| !is_among(name, ANONYMOUS));
        self.is_source(url) && !self.login.is_empty() || self.sent_to(url).is_some_and(is_personal)
    }

    fn sent_to(&self, url: &Url) -> Option<&HeaderMap> {
        self.player.get(&url.origin().ascii_serialization())
    }

    fn is_source(&self, url: &Url) -> bool {
        self.source == Some(url.origin())
    }

    fn own(&self, url: &Url) -> HeaderMap {
        let mut headers = HeaderMap::new();
        if self.nodes.contains(&url.origin()) {
            headers.extend(self.token.clone());
        }
        if self.is_source(url) {
            headers.extend(self.login.clone());
        }
        headers
    }

    fn of_player(&self, first: &Url, hop: &Url) -> HeaderMap {
        let Some(sent) = self.sent_to(first) else { return HeaderMap::new() };
        if self.is_source(hop) || self.trusted.contains(&hop.origin()) {
            return sent.clone();
        }
        let mut headers = select(sent, |name| is_among(name, ANONYMOUS));
        // A page's URL may contain a token. Protection against hotlinking needs only its origin.
        if let Some(page) = headers.remove(REFERER).as_ref().and_then(origin_only) {
            headers.insert(REFERER, page);
        }
        headers
    }
}

/// An origin that gets the player's credentials although the stream's URL has another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustedOrigin(Origin);

impl std::str::FromStr for TrustedOrigin {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_origin = |url: &Url| {
            let bare = format!("{}/", url.origin().ascii_serialization());
            matches!(url.scheme(), "http" | "https") && url.as_str() == bare
        };
        let url = Url::parse(text).ok().filter(is_origin);
        url.map(|url| Self(url.origin()))
            .ok_or("must be a URL without a path, such as https://cdn.example")
    }
}

/// Parses a URL that a viewer may request.
#[must_use]
pub fn web_url(uri: &str) -> Option<Url> {
    Url::parse(uri).ok().filter(|url| matches!(url.scheme(), "http" | "https"))
}

fn origin_only(referer: &HeaderValue) -> Option<HeaderValue> {
    let page = Url::parse(referer.to_str().ok()?).ok()?;
    let origin = Some(page.origin()).filter(Origin::is_tuple)?;
    format!("{}/", origin.ascii_serialization()).try_into().ok()
}

fn select(headers: &HeaderMap, is_kept: impl Fn(&HeaderName) -> bool) -> HeaderMap {
    let kept = headers.iter().filter(|(name, _)| is_kept(name));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn is_among(name: &HeaderName, list: &str) -> bool {
    let name = name.as_str();
    list.split(' ').any(|entry| name == entry || entry.ends_with('-') && name.starts_with(entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "https://a.example/live.m3u8";
    const ALL: &str = "agent key ann s=1 https://tv.example/?token=1";
    const ANONYMOUS_ONLY: &str = "agent https://tv.example/";

    fn map(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let pair = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), value.parse().unwrap())
        };
        pairs.iter().map(pair).collect()
    }

    fn viewer() -> Credentials {
        let mut credentials = Credentials::new(Access {
            nodes: vec!["https://node.example".to_owned()],
            token: map(&[("authorization", "Bearer token")]),
            trusted: vec!["https://second.example".parse().unwrap()],
        });
        credentials.log_in(&SOURCE.parse().unwrap(), map(&[("authorization", "login")]));
        credentials
    }

    fn values(credentials: &Credentials, first: &str, hop: &str) -> String {
        let headers = credentials.headers(&first.parse().unwrap(), &hop.parse().unwrap());
        let names = ["user-agent", "origin-key", "authorization", "cookie", "referer", "range"];
        let values = names.into_iter().filter_map(|name| headers.get(name)?.to_str().ok());
        values.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_players_credentials_reach_only_the_streams_origin_and_the_named_ones() {
        let sent = map(&[
            ("user-agent", "agent"),
            ("origin-key", "key"),
            ("authorization", "ann"),
            ("cookie", "s=1"),
            ("referer", "https://tv.example/?token=1"),
            ("range", "bytes=0-"),
        ]);
        for (url, expected) in [
            ("https://a.example/1.ts", ALL),
            ("https://A.example:443/1.ts", ALL),
            ("https://second.example/1.ts", ALL),
            ("http://a.example/1.ts", ANONYMOUS_ONLY),
            ("http://a.example:443/1.ts", ANONYMOUS_ONLY),
            ("https://a.example:8443/1.ts", ANONYMOUS_ONLY),
            ("https://ads.a.example/1.ts", ANONYMOUS_ONLY),
            ("https://a.example@b.example/1.ts", ANONYMOUS_ONLY),
        ] {
            let mut credentials = viewer();
            credentials.remember(&SOURCE.parse().unwrap(), &sent);
            assert_eq!(values(&credentials, SOURCE, url), expected, "redirected to {url}");
            let listed = url.parse().unwrap();
            credentials.remember(&listed, &sent);
            assert_eq!(values(&credentials, url, url), expected, "listed as {url}");
            assert_eq!(credentials.withholds_any(&listed), expected != ALL, "{url}");
            assert!(credentials.are_personal(&listed), "{url}");
        }
    }

    #[test]
    fn the_login_and_the_token_reach_only_their_own_origins() {
        for (url, expected) in [
            ("https://a.example/1.ts", "login"),
            ("https://node.example/1.ts", "Bearer token"),
            ("https://second.example/1.ts", ""),
            ("http://a.example:443/1.ts", ""),
            ("http://node.example:443/1.ts", ""),
            ("https://node.example:8443/1.ts", ""),
        ] {
            for first in [url, SOURCE, "https://node.example/"] {
                assert_eq!(values(&viewer(), first, url), expected, "from {first} to {url}");
            }
        }
    }

    #[test]
    fn only_an_origin_can_be_trusted() {
        for (text, is_valid) in [
            ("https://cdn.example", true),
            ("http://cdn.example:8080/", true),
            ("cdn.example", false),
            ("ftp://cdn.example", false),
            ("https://cdn.example/live", false),
            ("https://ann@cdn.example", false),
        ] {
            assert_eq!(text.parse::<TrustedOrigin>().is_ok(), is_valid, "{text}");
        }
    }
}
