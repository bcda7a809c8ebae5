//! Creates the endpoints through which this peer connects to gRPC servers.
//!
//! HTTP/2 pings detect a dead server within seconds. An `http://` URI means no TLS. An `https://`
//! URI means TLS with the system's certificate authorities, or with those in a given file. Systems that
//! keep none in a file, such as Windows and Android, get those of Mozilla.
//!
//! A URI's path goes before the path of each call, so a node can live below a folder of a web server.

use std::path::Path;
use std::time::Duration;

use tonic::transport::{Certificate, Channel, ClientTlsConfig, Uri};
use tonic::{Request, Status};
use tower::service_fn;

use crate::forward_proxies::{ForwardProxies, ForwardProxy};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// Where Linux distributions keep the system's certificate authorities, as one PEM file.
const SYSTEM_AUTHORITIES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

/// A gRPC server, and the way there.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    /// Its URI has no slash after a path.
    transport: tonic::transport::Endpoint,
    proxy: Option<ForwardProxy>,
}

impl Endpoint {
    pub(crate) fn uri(&self) -> &Uri {
        self.transport.uri()
    }

    /// Returns the host to which this machine connects: the proxy, or else the server.
    pub(crate) fn first_hop(&self) -> &str {
        self.proxy.as_ref().map_or(self.uri(), ForwardProxy::uri).host().unwrap_or_default()
    }

    /// Limits the time of each call.
    pub(crate) fn timeout(self, limit: Duration) -> Self {
        Self { transport: self.transport.timeout(limit), ..self }
    }

    /// Connects, and returns a client. `create` is the `with_origin` of a generated client.
    pub(crate) async fn connect<C>(
        &self,
        create: fn(Channel, Uri) -> C,
    ) -> Result<C, tonic::transport::Error> {
        let channel = match self.proxy.clone() {
            Some(proxy) => {
                let tunnels = service_fn(move |server| proxy.clone().tunnel(server));
                self.transport.connect_with_connector(tunnels).await?
            }
            None => self.direct().connect().await?,
        };
        Ok(create(channel, self.uri().clone()))
    }

    /// Returns a client that connects with its first call.
    pub(crate) fn connect_lazy<C>(&self, create: fn(Channel, Uri) -> C) -> C {
        let channel = match self.proxy.clone() {
            Some(proxy) => {
                let tunnels = service_fn(move |server| proxy.clone().tunnel(server));
                self.transport.connect_with_connector_lazy(tunnels)
            }
            None => self.direct().connect_lazy(),
        };
        create(channel, self.uri().clone())
    }

    /// A tunnel has a time limit of its own, whose error names the proxy.
    fn direct(&self) -> tonic::transport::Endpoint {
        self.transport.clone().connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true)
    }
}

/// Why a URI cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum EndpointError {
    /// It is not an `http://` or `https://` URI with a host.
    #[error("{0:?} is not of the form http://host:port or https://host:port")]
    Uri(String),
    /// The file with certificate authorities cannot be read.
    #[error("the certificate authorities in {path} cannot be read")]
    Authorities {
        /// The file's path.
        path: String,
        /// The I/O error.
        #[source]
        source: std::io::Error,
    },
    /// The TLS settings were rejected.
    #[error("TLS cannot be set up")]
    Tls(#[source] tonic::transport::Error),
}

/// Creates an endpoint for a URI. Certificate authorities come from the file `ca`, or from the
/// system if it is `None`.
///
/// # Errors
/// The URI is malformed, or it asks for TLS, which cannot be set up.
pub(crate) fn parse(uri: &str, ca: Option<&Path>) -> Result<Endpoint, EndpointError> {
    let server = normalized(uri).ok_or_else(|| EndpointError::Uri(uri.to_owned()))?;
    let proxy = ForwardProxies::from_environment().tunnelling_to(&server);
    let mut transport = tonic::transport::Endpoint::from(server)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true);
    if transport.uri().scheme_str() == Some("https") {
        transport = transport.tls_config(trusting(ca)?).map_err(EndpointError::Tls)?;
    }
    Ok(Endpoint { transport, proxy })
}

/// Returns a server's URI as [`Endpoint::uri`] does, if it is valid.
pub(crate) fn normalized(uri: &str) -> Option<Uri> {
    espalier_peer_proxy::web_url(uri)?;
    uri.split(['?', '#']).next()?.trim_end_matches('/').parse().ok()
}

/// Creates a request to a node with the viewer's token.
pub(crate) fn authorized<T>(message: T, token: &str) -> tonic::Result<Request<T>> {
    let bearer = format!("Bearer {token}").parse().map_err(|_| {
        Status::invalid_argument("the token contains characters that are not allowed in a header")
    })?;
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", bearer);
    Ok(request)
}

fn trusting(ca: Option<&Path>) -> Result<ClientTlsConfig, EndpointError> {
    let system = || SYSTEM_AUTHORITIES.iter().map(Path::new).find(|path| path.exists());
    let Some(path) = ca.or_else(system) else {
        return Ok(ClientTlsConfig::new().trust_anchors(webpki_roots::TLS_SERVER_ROOTS.to_vec()));
    };
    std::fs::read(path)
        .map(|pem| ClientTlsConfig::new().ca_certificate(Certificate::from_pem(pem)))
        .map_err(|source| EndpointError::Authorities { path: path.display().to_string(), source })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn only_http_uris_with_a_host_are_dialled() {
        for bad in ["", "127.0.0.1:7300", "ftp://host", "http://", "not a uri"] {
            assert_matches!(parse(bad, None), Err(EndpointError::Uri(_)), "{bad}");
        }
        assert!(parse("http://127.0.0.1:7300", None).is_ok());
    }

    #[test]
    fn a_path_is_kept_without_its_last_slash() {
        for (uri, path) in [
            ("http://host", "/"),
            ("http://host/?a=1", "/"),
            ("http://host/espalier", "/espalier"),
            ("http://host/a/espalier/#top", "/a/espalier"),
        ] {
            assert_eq!(parse(uri, None).unwrap().uri().path_and_query().unwrap(), path, "{uri}");
        }
    }

    #[test]
    fn missing_authorities_are_named() {
        let error = parse("https://host", Some(Path::new("/nowhere/ca.pem"))).unwrap_err();
        assert!(error.to_string().contains("/nowhere/ca.pem"));
    }
}
