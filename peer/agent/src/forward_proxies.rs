//! The HTTP proxies that `http_proxy`, `https_proxy`, `all_proxy` and `no_proxy` name.
//!
//! Calls to nodes and downloads follow the same rules, which are curl's with two exceptions: loopback
//! addresses never use a proxy, and `HTTP_PROXY` counts too. Links to other peers never use one.

use std::time::Duration;

use axum::http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use reqwest::ClientBuilder;
use tokio::net::TcpStream;
use tower::ServiceExt as _;
use url::Url;

use crate::error_chain;

const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";
const EVERY_HOST: &str = "*,0.0.0.0/0,::/0";
/// How long a proxy may take to open a tunnel. A session gives up later, so its error names the proxy.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(4);

/// Chooses the proxy for each server.
pub struct ForwardProxies {
    /// The proxies for `http://` and `https://` URLs, with their passwords.
    http: Option<Url>,
    https: Option<Url>,
    matcher: Matcher,
}

/// A proxy that opens TCP connections with `CONNECT`.
#[derive(Debug, Clone)]
pub(crate) struct ForwardProxy(Intercept);

/// Why a proxy has opened no tunnel. The text includes the cause, because gRPC statuses show no sources.
#[derive(Debug, thiserror::Error)]
#[error("the proxy {proxy} did not connect to {server}: {cause}")]
pub(crate) struct TunnelError {
    proxy: String,
    server: String,
    cause: String,
}

impl ForwardProxies {
    /// Reads the environment variables.
    #[must_use]
    pub fn from_environment() -> Self {
        Self::new(|name| std::env::var(name).ok())
    }

    fn new(variable: impl Fn(&str) -> Option<String>) -> Self {
        let value = |name: &str| {
            let values = [variable(name), variable(&name.to_uppercase())];
            values.into_iter().flatten().find(|value| !value.trim().is_empty())
        };
        let [http, https] = ["http_proxy", "https_proxy"]
            .map(|name| proxy_url(value(name).or_else(|| value("all_proxy"))?.trim()));
        let direct = value("no_proxy").unwrap_or_default();
        let direct = if direct.trim() == "*" { EVERY_HOST } else { &direct };
        let matcher = Matcher::builder()
            .http(http.as_ref().map_or("", Url::as_str))
            .https(https.as_ref().map_or("", Url::as_str))
            .no(format!("{LOOPBACK},{direct}"))
            .build_lossy();
        Self { http, https, matcher }
    }

    /// Makes an HTTP client use these proxies.
    pub fn configure(self, client: ClientBuilder) -> ClientBuilder {
        client.proxy(reqwest::Proxy::custom(move |server| self.url_for(server).cloned()))
    }

    /// Returns the proxy that tunnels gRPC calls to a server. One that needs TLS itself cannot.
    pub(crate) fn tunnelling_to(&self, server: &Uri) -> Option<ForwardProxy> {
        let proxy = self.matcher.intercept(server)?;
        (proxy.uri().scheme_str() == Some("http")).then_some(ForwardProxy(proxy))
    }

    fn url_for(&self, server: &Url) -> Option<&Url> {
        self.matcher.intercept(&server.as_str().parse().ok()?)?;
        if server.scheme() == "https" { self.https.as_ref() } else { self.http.as_ref() }
    }
}

impl std::fmt::Debug for ForwardProxies {
    /// Leaves the passwords out.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.matcher.fmt(formatter)
    }
}

impl ForwardProxy {
    /// Returns its URL without a password.
    pub(crate) fn uri(&self) -> &Uri {
        self.0.uri()
    }

    /// Opens a TCP connection to a server.
    pub(crate) async fn tunnel(self, server: Uri) -> Result<TokioIo<TcpStream>, TunnelError> {
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        let tunnel = Tunnel::new(self.uri().clone(), tcp);
        let tunnel = self.0.basic_auth().cloned().into_iter().fold(tunnel, Tunnel::with_auth);
        let cause = match tokio::time::timeout(TUNNEL_TIMEOUT, tunnel.oneshot(server.clone())).await
        {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) => error_chain(&error),
            Err(_) => format!("no answer within {TUNNEL_TIMEOUT:?}"),
        };
        let [proxy, server] = [self.uri(), &server]
            .map(|uri| uri.authority().map(ToString::to_string).unwrap_or_default());
        Err(TunnelError { proxy, server, cause })
    }
}

/// Parses the value of a variable. A SOCKS proxy is ignored.
fn proxy_url(value: &str) -> Option<Url> {
    let scheme = if value.contains("://") { "" } else { "http://" };
    espalier_peer_proxy::web_url(&format!("{scheme}{value}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxies(environment: &str) -> ForwardProxies {
        let pairs = environment.split(' ').filter_map(|pair| pair.split_once('='));
        ForwardProxies::new(|name| Some(pairs.clone().find(|pair| pair.0 == name)?.1.to_owned()))
    }

    #[test]
    fn calls_and_downloads_use_the_proxy_that_the_environment_names() {
        for (environment, server, expected) in [
            ("", "http://tv.example", None),
            ("http_proxy=http://a:1", "http://tv.example", Some("a")),
            ("http_proxy=a:1", "http://tv.example:7300", Some("a")),
            ("http_proxy=a:1", "https://tv.example", None),
            ("http_proxy=a:1 https_proxy=b:1", "https://tv.example", Some("b")),
            ("HTTPS_PROXY=a:1", "https://tv.example", Some("a")),
            ("HTTPS_PROXY=a:1 https_proxy=b:1", "https://tv.example", Some("b")),
            ("all_proxy=a:1 https_proxy=", "https://tv.example", Some("a")),
            ("all_proxy=a:1 http_proxy=b:1", "http://tv.example", Some("b")),
            ("all_proxy=socks5://a:1", "http://tv.example", None),
            ("all_proxy=a:1 no_proxy=other,.example", "http://tv.example", None),
            ("all_proxy=a:1 no_proxy=v.example", "http://tv.example", Some("a")),
            ("all_proxy=a:1 NO_PROXY=10.0.0.0/8", "http://10.1.2.3", None),
            ("all_proxy=a:1 no_proxy=*", "http://10.1.2.3", None),
            ("all_proxy=a:1", "http://127.0.0.2:7300", None),
            ("all_proxy=a:1", "http://localhost:7300", None),
            ("all_proxy=a:1", "https://[::1]:7300", None),
        ] {
            let proxies = proxies(environment);
            let tunnel = proxies.tunnelling_to(&server.parse().unwrap());
            let for_calls = tunnel.as_ref().and_then(|proxy| proxy.uri().host());
            let for_downloads = proxies.url_for(&server.parse().unwrap()).and_then(Url::host_str);
            assert_eq!([for_calls, for_downloads], [expected; 2], "{environment} for {server}");
        }
    }
}
