//! The local HTTP server: HLS for any player, and statistics for people and scripts.
//!
//! Playlists are rendered from the store. Segments are sent chunk by chunk, as these are verified.
//! Every wait is bounded: a request for the first playlist waits for up to [`FIRST_WAIT`], one for
//! a certain segment or part, or for the next part itself, for up to [`BLOCKED`] target durations,
//! and a body for up to [`BODY_TIMEOUT`] for its next chunk. If the engine gives up an object, the
//! wait ends at once, with status 404 if no byte was sent.
//!
//! If the origin restarts its numbering, the playlists continue theirs ([`numbering`]).
//!
//! The server follows RFC 8216bis (draft 22), with one exception. If a requested playlist does not
//! come, it sends the present one instead of an error (section 6.2.5.2), because hls.js gives up
//! after three errors.

mod body;
mod demand;
mod numbering;
mod objects;
mod own_programme;
mod past;
mod playlist;
mod playlists;
#[cfg(test)]
mod tests;
mod viewer;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use tokio::sync::watch;
use tokio::time::Instant;

use self::demand::Demand;
use self::numbering::Numbering;
pub(crate) use self::objects::{find, readings};
pub(crate) use self::own_programme::has_same_bytes;
use self::past::Past;
pub(crate) use self::playlists::wait_for;
pub(crate) use self::viewer::Viewer;
use crate::engine_task::EngineHandle;
use crate::entry::Entry;
use crate::stats;
use crate::store::Store;

/// How long a playlist request waits for the first segment.
pub(crate) const FIRST_WAIT: Duration = Duration::from_secs(10);
/// How long a request for a certain segment or part waits until it is listed, in target durations
/// (RFC 8216bis, section 6.2.5.2).
pub(crate) const BLOCKED: u32 = 3;
/// How long a segment's body waits for its next chunk.
pub(crate) const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// What all requests share.
#[derive(Debug)]
pub(crate) struct Served {
    pub(crate) channel: String,
    pub(crate) store: Arc<Store>,
    pub(crate) engine: EngineHandle,
    pub(crate) identity: stats::Identity,
    pub(crate) viewer: Arc<Viewer>,
    demand: Demand,
    numbering: Numbering,
    past: Arc<Past>,
    pub(crate) entry: Option<Arc<Entry>>,
    /// When the player's buffer will be empty, if its app says so.
    pub(crate) empty_at: watch::Sender<Option<Instant>>,
    first_wait: Duration,
    /// Limits the wait for the next part further, in tests.
    part_wait: Duration,
}

impl Served {
    pub(crate) fn new(
        channel: String,
        store: Arc<Store>,
        engine: EngineHandle,
        identity: stats::Identity,
        viewer: Arc<Viewer>,
        (cdn, entry): (crate::cdn::CdnClient, Option<Arc<Entry>>),
    ) -> Self {
        let past = Past::new(cdn, Arc::clone(&store));
        Self {
            channel,
            store,
            engine,
            identity,
            viewer,
            demand: Demand::default(),
            numbering: Numbering::default(),
            past: Arc::new(past),
            entry,
            first_wait: FIRST_WAIT,
            part_wait: Duration::MAX,
            empty_at: watch::Sender::default(),
        }
    }

    pub(crate) fn buffer(&self) -> Option<Duration> {
        self.empty_at.borrow().map(|at| at.saturating_duration_since(Instant::now()))
    }
}

/// Creates the routes. Without `player` there are only `/stats`, `/metrics` and `/healthz`.
pub(crate) fn router(served: Arc<Served>, player: bool) -> Router {
    let router = Router::new()
        .route("/stats", get(stats::stats))
        .route("/metrics", get(stats::metrics))
        .route("/healthz", get(healthz));
    let router = if player {
        router
            .route("/{channel}/master.m3u8", get(playlists::master))
            .route("/{channel}/{track}/index.m3u8", get(playlists::media))
            .route("/{channel}/{track}/{file}", get(objects::object))
    } else {
        router
    };
    router.layer(middleware::from_fn(allow_all_origins)).with_state(served)
}

async fn healthz(State(served): State<Arc<Served>>) -> Response {
    let render = |_: &_| "ok\n".to_owned();
    stats::answer(&served, "text/plain; charset=utf-8", render).await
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

/// Returns the media type for a file name extension.
pub(crate) fn content_type(ext: &str) -> &'static str {
    match ext {
        "ts" | "m2ts" | "mts" => "video/mp2t",
        "mp4" | "m4s" | "m4v" | "cmfv" | "m4f" | "mov" => "video/mp4",
        "m4a" | "cmfa" => "audio/mp4",
        "aac" => "audio/aac",
        "mp3" => "audio/mpeg",
        "ac3" => "audio/ac3",
        "ec3" => "audio/eac3",
        "vtt" | "webvtt" => "text/vtt",
        "ttml" | "cmft" => "application/mp4",
        _ => "application/octet-stream",
    }
}
