//! The local server of an app. What it cannot handle, it redirects to the CDN.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use espalier_media::hls::{self, Resource};
use espalier_media::{dash, limits::MAX_PLAYLIST_LEN};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::Shared;
use super::addresses::extension;
use super::tree::Offer;
use super::upstream::{Transfer, body, offset};
use crate::agent::{listen, serve};
use crate::cdn::{CdnClient, Extent, read_playlist};
use crate::hls::{allow_all_origins, content_type};

/// How long a connection on loopback may take.
const PROBE: Duration = Duration::from_millis(200);
const PLAYLIST: [(header::HeaderName, &str); 2] =
    [(header::CONTENT_TYPE, "application/vnd.apple.mpegurl"), (header::CACHE_CONTROL, "no-cache")];

pub(super) struct Server {
    shared: Arc<Shared>,
    task: Option<JoinHandle<()>>,
}

impl Server {
    pub(super) fn start(shared: Arc<Shared>, listener: TcpListener) -> Self {
        let routes = axum::Router::new()
            .fallback(get(answer))
            .layer(axum::middleware::from_fn(allow_all_origins));
        let task =
            serve(listener, routes.with_state(Arc::clone(&shared)), CancellationToken::new());
        Self { shared, task: Some(task) }
    }

    /// Listens on the same port again if the socket is lost. iOS takes it from a suspended app.
    pub(super) async fn restore(&mut self) {
        let address = self.shared.addresses.socket;
        if matches!(timeout(PROBE, TcpStream::connect(address)).await, Ok(Ok(_))) {
            return;
        }
        if let Some(task) = self.task.take() {
            task.abort();
            drop(task.await);
        }
        if let Ok((listener, _)) = listen(address).await {
            *self = Self::start(Arc::clone(&self.shared), listener);
        }
    }
}

async fn answer(State(shared): State<Arc<Shared>>, local: Uri, headers: HeaderMap) -> Response {
    let Some((resource, uri)) = shared.addresses.remote(local.path()) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    shared.upstream.remember(&uri, &headers);
    let asked = with_query(&uri, local.query());
    let range = headers.get(header::RANGE).and_then(|it| it.to_str().ok());
    let answer = match resource {
        Resource::Playlist => {
            shared.upstream.persist(|client| playlist(&shared, client, &uri, &asked)).await
        }
        Resource::Media => match from_tree(&shared, &uri, range).await {
            None => from_cdn(&shared, &asked, range).await,
            found => found,
        },
    };
    match answer {
        Some(answer) => answer,
        None if dash::is_track(&uri) => StatusCode::BAD_GATEWAY.into_response(),
        None => Redirect::temporary(&asked).into_response(),
    }
}

/// Adds the player's own parameters to an address, such as those of a blocking reload. A delta update
/// would lack segments that the catalogue needs.
fn with_query(uri: &str, query: Option<&str>) -> String {
    let added =
        query.into_iter().flat_map(|it| it.split('&')).filter(|it| !it.starts_with("_HLS_skip="));
    let bare = uri.split('#').next().unwrap_or(uri).to_owned();
    added
        .fold(bare, |uri, pair| format!("{uri}{}{pair}", if uri.contains('?') { '&' } else { '?' }))
}

async fn playlist(shared: &Shared, client: CdnClient, uri: &str, asked: &str) -> Option<Response> {
    let (mut text, mut base, mut headers) = (Vec::new(), String::new(), HeaderMap::new());
    let is_entry = uri == shared.source;
    if !dash::is_track(uri) {
        let mut response = match client.request(asked).send().await {
            Ok(response) => response,
            // Some players would stay at the CDN after a redirect, although the line was only down.
            Err(_) => return (!is_entry).then(|| StatusCode::BAD_GATEWAY.into_response()),
        };
        (base, headers) = (response.url().to_string(), passed_on(shared, &response));
        if !response.status().is_success() {
            return (!is_entry).then(|| (response.status(), headers).into_response());
        }
        while text.len() <= MAX_PLAYLIST_LEN
            && let Some(bytes) = response.chunk().await.ok()?
        {
            text.extend_from_slice(&bytes);
        }
    }
    // Playlists cannot say what a DRM system needs to know of an MPD.
    let is_clear = || !String::from_utf8_lossy(&text).contains("ContentProtection");
    if dash::is_track(uri) || dash::is_mpd(&text) && is_clear() {
        (text, base) = read_playlist(&client, uri, Extent::All).await.ok()?;
    }
    let variables = shared.state().catalogue.variables();
    let local =
        hls::rewrite(&text, &base, &variables, |kind, uri| shared.addresses.local(kind, uri))
            .ok()?;
    if is_entry && let Ok(entry) = hls::parse(&text, &base) {
        shared.state().catalogue.enter(entry, uri);
    }
    if let Ok(update) = hls::parse_update(&text, &base, &variables, None) {
        shared.state().catalogue.update(uri, update);
    }
    Some((headers, PLAYLIST, local).into_response())
}

async fn from_tree(shared: &Arc<Shared>, uri: &str, range: Option<&str>) -> Option<Response> {
    let (tree, track, requested) = {
        let (mut state, now) = (shared.state(), Instant::now());
        let requested = state.catalogue.request(uri, range)?;
        state.presence.requested(requested.target, now);
        let tree = state.tree.clone()?;
        tree.served.empty_at.send_replace(state.playback.empty_at(now));
        let tracks = tree.served.store.master(|master| state.catalogue.tracks(master))?;
        (tree, *tracks.get(&requested.playlist)?, requested)
    };
    let Offer::Bytes(length, source) =
        tree.left.run_until_cancelled(tree.offer(track, &requested)).await??
    else {
        shared.state().presence.taken();
        return None;
    };
    let position = requested.object.range.map_or(0, |it| it.offset);
    let mut response = Response::builder()
        .header(header::CONTENT_TYPE, content_type(extension(uri).unwrap_or_default()))
        .header(header::CONTENT_LENGTH, length);
    if range.is_some() {
        let all = requested.object.range.map_or(length.to_string(), |_| "*".to_owned());
        let bytes = format!("bytes {position}-{}/{all}", position + length - 1);
        response =
            response.status(StatusCode::PARTIAL_CONTENT).header(header::CONTENT_RANGE, bytes);
    }
    let (shared, uri, end) = (Arc::clone(shared), uri.to_owned(), Some(position + length));
    let transfer = Transfer { shared, uri, position, end, source, is_from_tree: true };
    response.body(Body::from_stream(transfer.into_stream())).ok()
}

async fn from_cdn(shared: &Arc<Shared>, uri: &str, range: Option<&str>) -> Option<Response> {
    let response = shared.upstream.media(uri, range).await.ok()?;
    let (status, mut headers) = (response.status(), passed_on(shared, &response));
    if !status.is_success() {
        return Some((status, headers).into_response());
    }
    let (position, length) = (offset(&response), response.content_length());
    headers.extend(length.map(|it| (header::CONTENT_LENGTH, it.into())));
    let (source, end) =
        (body(Arc::clone(shared), response, 0), length.map(|it| position.saturating_add(it)));
    let transfer = Transfer {
        shared: Arc::clone(shared),
        uri: uri.to_owned(),
        position,
        end,
        source,
        is_from_tree: false,
    };
    Some((status, headers, Body::from_stream(transfer.into_stream())).into_response())
}

/// Returns the headers of a response that the player needs. It sends cookies back to their server only.
fn passed_on(shared: &Shared, response: &reqwest::Response) -> HeaderMap {
    use header::{ACCEPT_RANGES, AGE, CONTENT_RANGE, CONTENT_TYPE, DATE, RETRY_AFTER, SET_COOKIE};
    let (all, folder) = (response.headers(), shared.addresses.folder(response.url().as_str()));
    let cookies = all.get_all(SET_COOKIE).iter().filter_map(|cookie| {
        let pair = cookie.to_str().ok()?.split(';').next()?;
        Some((SET_COOKIE, format!("{pair}; Path={folder}").parse().ok()?))
    });
    let names = [ACCEPT_RANGES, AGE, CONTENT_RANGE, CONTENT_TYPE, DATE, RETRY_AFTER].into_iter();
    names.filter_map(|name| Some((name.clone(), all.get(name)?.clone()))).chain(cookies).collect()
}
