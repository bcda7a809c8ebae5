//! The proxy's HTTP routes. README.md lists them.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Redirect, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use espalier_media::dash;
use espalier_media::hls::{self, Resource};
use espalier_media::limits::MAX_OBJECT_LEN;
use espalier_process::{accepts_gzip, gzip};
use ring::hmac;
use serde_json::Value;

use super::transfer::passed_on;
use super::urls::{split, with_query};
use super::{Asked, Proxy};
use crate::cdn::{CdnError, read_body};
use crate::error_chain;
use crate::retry_limiter::server;

pub(super) const NOT_FOUND: CdnError = CdnError::Status(StatusCode::NOT_FOUND);

pub(crate) fn router(proxy: Arc<Proxy>) -> Router {
    Router::new().fallback(axum::routing::get(answer)).with_state(proxy)
}

/// Allows pages of any origin to read every response, because the server belongs to the viewer.
pub(crate) async fn allow_all_origins(request: Request, next: Next) -> Response {
    let mut response = if request.method() == Method::OPTIONS {
        StatusCode::NO_CONTENT.into_response()
    } else {
        next.run(request).await
    };
    let headers = response.headers_mut();
    let mut set = |name, value| drop(headers.insert(name, HeaderValue::from_static(value)));
    set(header::ACCESS_CONTROL_ALLOW_ORIGIN, "*");
    set(header::ACCESS_CONTROL_ALLOW_HEADERS, "*");
    set(header::ACCESS_CONTROL_ALLOW_METHODS, "GET, HEAD, OPTIONS");
    set(header::ACCESS_CONTROL_EXPOSE_HEADERS, "*");
    response
}

async fn answer(
    State(proxy): State<Arc<Proxy>>,
    method: Method,
    local: Uri,
    headers: HeaderMap,
) -> Response {
    let asked =
        Asked { headers: Some(headers), query: local.query().unwrap_or_default().to_owned() };
    let path = local.path().strip_prefix(&format!("/{}/", proxy.folder)).unwrap_or_default();
    let answer = match path.split('/').collect::<Vec<_>>()[..] {
        ["master.m3u8"] => match proxy.master(&asked).await {
            Ok(text) => Ok(playlist(&asked, text)),
            Err(error) => proxy.leave_to_cdn(error),
        },
        ["steering.json"] => {
            let manifest = proxy.steer(&asked).await;
            manifest.map(|it| ([(header::CONTENT_TYPE, "application/json")], it).into_response())
        }
        ["-", signature, uri, _] => proxy.forward(signature, uri, &asked).await,
        [name, "index.m3u8"] => match proxy.playlist(name, &asked).await {
            Ok(text) => Ok(playlist(&asked, text)),
            Err(error) => {
                let uri = proxy.state().catalogue.renditions.get(name).map(|own| own.uri.clone());
                uri.and_then(|uri| proxy.referral(&uri, &error)).ok_or(error)
            }
        },
        [name, file] => proxy.media(name, file, &asked, method == Method::GET).await,
        _ => Err(NOT_FOUND),
    };
    answer.unwrap_or_else(|error| {
        let reason = error_chain(&error);
        // A forwarded path contains the remote URL with its tokens.
        let path = if path.starts_with("-/") { "-" } else { path };
        tracing::debug!(path, reason, "a player's request failed");
        let status = error.status().unwrap_or(StatusCode::BAD_GATEWAY);
        let retry = status.is_server_error().then_some([(header::RETRY_AFTER, "2")]);
        (status, retry, reason + "\n").into_response()
    })
}

/// Sends a playlist, compressed if the player accepts that.
fn playlist(asked: &Asked, text: String) -> Response {
    let fields = [
        (header::CONTENT_TYPE, "application/vnd.apple.mpegurl"),
        (header::CACHE_CONTROL, "no-cache"),
        (header::VARY, "accept-encoding"),
    ];
    if accepts_gzip(asked.header(&header::ACCEPT_ENCODING)) {
        return (fields, [(header::CONTENT_ENCODING, "gzip")], gzip(text.as_bytes()))
            .into_response();
    }
    (fields, text).into_response()
}

impl Asked {
    pub(super) fn header(&self, name: &header::HeaderName) -> Option<&str> {
        self.headers.as_ref()?.get(name)?.to_str().ok()
    }
}

impl Proxy {
    /// Redirects an app's player to the CDN if it may succeed there, with its own cookies, certificates
    /// or DRM system. It would stay there, so passing errors are not a reason.
    fn leave_to_cdn(&self, error: CdnError) -> Result<Response, CdnError> {
        let may_succeed = error.status().is_none() || error.is_refusal();
        let Some(source) = self.source.as_ref().filter(|_| self.is_app && may_succeed) else {
            return Err(error);
        };
        self.state().redirected =
            Some(format!("the player was sent to the CDN: {}", error_chain(&error)));
        Ok(Redirect::temporary(source).into_response())
    }

    /// Redirects the player to a server that has refused a request without the player's credentials. It
    /// then sees the server's name, and decides itself what to send there.
    pub(super) fn referral(&self, uri: &str, error: &CdnError) -> Option<Response> {
        // The URL of an MPD's track is one that only the proxy can read.
        let may_succeed =
            error.is_refusal() && !dash::is_track(uri) && self.client().withholds_credentials(uri);
        may_succeed.then(|| {
            if !std::mem::replace(&mut self.state().has_referred, true) {
                let reason = format!(
                    "the player was sent to {}, which refuses requests without its credentials",
                    server(uri)
                );
                tracing::warn!("{reason}; see --send-credentials-to");
                self.state().redirected = Some(format!("{reason}; see `send_credentials_to`"));
            }
            Redirect::temporary(uri).into_response()
        })
    }

    /// Returns a local URL for a key or the like, if it needs credentials that only the proxy has.
    pub(super) fn forwarded(&self, resource: Resource, uri: &str) -> Option<String> {
        (resource == Resource::Other && self.client.borrow().holds_credentials(uri)).then(|| {
            let signature = BASE64.encode(hmac::sign(&self.key, uri.as_bytes()));
            let file = split(uri).0.rsplit('/').next().unwrap_or_default();
            format!("/{}/-/{signature}/{}/{file}", self.folder, BASE64.encode(uri))
        })
    }

    /// Answers a [forwarded](Self::forwarded) URL. The playlists and asset lists of interstitials contain
    /// further ones.
    async fn forward(
        &self,
        signature: &str,
        uri: &str,
        asked: &Asked,
    ) -> Result<Response, CdnError> {
        let [signature, uri] = [signature, uri].map(|it| BASE64.decode(it).unwrap_or_default());
        hmac::verify(&self.key, &uri, &signature).map_err(|_| NOT_FOUND)?;
        let uri = with_query(&String::from_utf8_lossy(&uri), &asked.query);
        self.client().remember(&uri, asked.headers.as_ref());
        let response = self.fetch(&uri, asked.header(&header::RANGE)).await?;
        if let Some(referral) = self.referral(&uri, &CdnError::Status(response.status())) {
            return Ok(referral);
        }
        let (status, headers, base) =
            (response.status(), passed_on(&response), response.url().clone());
        let body = read_body(response, MAX_OBJECT_LEN).await?;
        let variables = self.state().catalogue.variables.clone();
        let local = |resource, uri: &str| self.forwarded(resource, uri);
        if let Ok(text) = hls::rewrite(&body, base.as_str(), &variables, None, local) {
            return Ok(playlist(asked, text));
        }
        let mut list: Value = serde_json::from_slice(&body).unwrap_or_default();
        let Some(assets) = list.get_mut("ASSETS").and_then(Value::as_array_mut) else {
            return Ok((status, headers, body).into_response());
        };
        for uri in assets.iter_mut().filter_map(|it| it.get_mut("URI")) {
            if let Some(url) = uri.as_str().and_then(|it| base.join(it).ok()) {
                *uri = local(Resource::Other, url.as_str()).unwrap_or(url.into()).into();
            }
        }
        Ok(([(header::CONTENT_TYPE, "application/json")], list.to_string()).into_response())
    }
}
