//! Creates the endpoints through which this peer connects to gRPC servers.
//!
//! HTTP/2 pings detect a dead server within seconds. An `http://` URI means no TLS. An `https://`
//! URI means TLS with the system's certificate authorities, or with those in a given file. Systems that
//! keep none in a file, such as Windows and Android, get those of Mozilla.

use std::path::Path;
use std::time::Duration;

use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};
use tonic::{Request, Status};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// Where Linux distributions keep the system's certificate authorities, as one PEM file.
const SYSTEM_AUTHORITIES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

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
    let bad = || EndpointError::Uri(uri.to_owned());
    let parsed = url::Url::parse(uri).map_err(|_| bad())?;
    if !matches!(parsed.scheme(), "http" | "https") || parsed.host_str().is_none() {
        return Err(bad());
    }
    let endpoint = Endpoint::from_shared(uri.to_owned())
        .map_err(|_| bad())?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true)
        .tcp_nodelay(true);
    if parsed.scheme() == "http" {
        return Ok(endpoint);
    }
    endpoint.tls_config(trusting(ca)?).map_err(EndpointError::Tls)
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
    use super::*;

    #[test]
    fn only_http_uris_with_a_host_are_dialled() {
        for bad in ["", "127.0.0.1:7300", "ftp://host", "http://", "not a uri"] {
            assert!(matches!(parse(bad, None), Err(EndpointError::Uri(_))), "{bad}");
        }
        assert!(parse("http://127.0.0.1:7300", None).is_ok());
    }

    #[test]
    fn missing_authorities_are_named() {
        let error = parse("https://host", Some(Path::new("/nowhere/ca.pem"))).unwrap_err();
        assert!(error.to_string().contains("/nowhere/ca.pem"));
    }
}
