//! The proxy's HTTP server. It passes each request to the engine, and sends the engine's answer.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use espalier_peer_proxy::membership::Verdict;
use espalier_peer_proxy::{Answer, Command, Event, PlayerRequest, RequestId};
use espalier_process::{accepts_gzip, gzip};
use futures::stream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::Proxy;

/// How long a request is held in the waiting room. Few players repeat one that has failed.
const HOLD: Duration = Duration::from_secs(60);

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
    if let Some(refusal) = waiting_room(&proxy).await {
        return refusal;
    }
    let encodings = headers.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    let may_compress = accepts_gzip(encodings);
    let request = PlayerRequest {
        path: local.path().to_owned(),
        query: local.query().unwrap_or_default().to_owned(),
        headers,
        is_head: method != Method::GET,
    };
    let mut open = OpenRequest::new(proxy, request);
    let Some(Command::Answer(_, answer)) = open.commands.recv().await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    match answer {
        Answer::Playlist(text) => playlist(text, may_compress),
        Answer::Whole(status, headers, body) => (status, headers, Body::from(body)).into_response(),
        Answer::Streamed(status, headers) => {
            let body = Body::from_stream(stream::try_unfold(open, OpenRequest::next));
            (status, headers, body).into_response()
        }
    }
}

/// Holds a request while the viewer waits for a full origin. Returns the answer if that takes too long.
async fn waiting_room(proxy: &Proxy) -> Option<Response> {
    let mut verdict = proxy.verdict.subscribe();
    let place = |last: &Option<Verdict>| last.map_or(0, |last| last.place);
    timeout(HOLD, verdict.wait_for(|last| place(last) == 0)).await.is_err().then(|| {
        let place = place(&proxy.verdict.borrow());
        let text = format!("the server is full; you are number {place} in the queue\n");
        (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "1")], text).into_response()
    })
}

fn playlist(text: String, may_compress: bool) -> Response {
    let fields = [
        (header::CONTENT_TYPE, "application/vnd.apple.mpegurl"),
        (header::CACHE_CONTROL, "no-cache"),
        (header::VARY, "accept-encoding"),
    ];
    if may_compress {
        return (fields, [(header::CONTENT_ENCODING, "gzip")], gzip(text.as_bytes()))
            .into_response();
    }
    (fields, text).into_response()
}

/// A request that the engine knows of. The server drops it when the player has closed it.
struct OpenRequest {
    proxy: Arc<Proxy>,
    id: RequestId,
    commands: mpsc::UnboundedReceiver<Command>,
}

impl OpenRequest {
    fn new(proxy: Arc<Proxy>, request: PlayerRequest) -> Self {
        let (sender, commands) = mpsc::unbounded_channel();
        let id = RequestId(proxy.shell().next_id());
        proxy.shell().requests.insert(id, sender);
        proxy.handle(Event::Request(id, request));
        Self { proxy, id, commands }
    }

    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        match self.commands.recv().await {
            Some(Command::Send(_, bytes)) => {
                self.proxy.handle(Event::Sent(self.id, bytes.len() as u64));
                Ok(Some((bytes, self)))
            }
            Some(Command::End(_)) => Ok(None),
            Some(_) | None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.proxy.shell().requests.remove(&self.id);
        self.proxy.handle(Event::Abandoned(self.id));
    }
}
