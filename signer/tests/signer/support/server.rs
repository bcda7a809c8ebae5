//! The HTTP server of the tests' origin.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use espalier_media::hls::samples::delta_update;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};

use super::REFUSES;

/// The response to requests for a path.
#[derive(Clone)]
pub(crate) enum Resource {
    /// These bytes, or the requested range of them.
    Bytes(Bytes),
    /// These bytes. Ranges are ignored.
    Whole(Bytes),
    /// These bytes, which are compressed with gzip.
    Gzip(Bytes),
    /// A redirect to this URL.
    Redirect(String),
    /// A redirect to this URL, which sets a cookie.
    Login(String, &'static str),
    /// A response with this status.
    Status(u16),
    /// A refusal that asks to wait for so many seconds.
    TooMany { retry_after: u32 },
    /// More bytes than an object may have.
    Endless,
    /// These bytes, after the gate has been opened.
    Gated(Bytes, Arc<Semaphore>),
    /// The bytes so far and those that are written later, until the writer is dropped.
    Growing(watch::Receiver<Bytes>),
    /// Does not exist yet. Requests are held until the resource changes.
    Coming,
}

/// A request that the origin has answered.
#[derive(Debug, Clone)]
pub(crate) struct Hit {
    /// The requested path.
    pub(crate) path: String,
    /// The `X-Peer-Id` header.
    pub(crate) peer: String,
    /// The `User-Agent` header.
    pub(crate) agent: String,
    /// The `X-Key` header.
    pub(crate) key: String,
    /// The `Cookie` header.
    pub(crate) cookie: String,
    /// The value of `_HLS_msn`: the segment that the playlist must list.
    pub(crate) waits_for: Option<u64>,
    /// Whether the request has `_HLS_skip`, which permits a delta update.
    pub(crate) skips: bool,
    /// When the request arrived.
    pub(crate) at: Instant,
}

/// A running origin.
#[derive(Clone)]
pub(crate) struct Origin {
    address: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    resources: Mutex<BTreeMap<String, Resource>>,
    log: Mutex<Vec<Hit>>,
    /// The paths of the requests that were held.
    held: Mutex<BTreeSet<String>>,
    changes: watch::Sender<()>,
}

impl Origin {
    /// Starts an origin without resources.
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let shared = Arc::new(Shared::default());
        let router = Router::new().fallback(answer).with_state(Arc::clone(&shared));
        tokio::spawn(async move {
            axum::serve(listener, router).await.expect("the origin");
        });
        Self { address, shared }
    }

    /// Returns the URL of a path.
    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// Sets the response to requests for a path.
    pub(crate) fn put(&self, path: &str, resource: Resource) {
        self.resources().insert(path.to_owned(), resource);
        self.shared.changes.send_replace(());
    }

    /// Sets a text as the response to requests for a path.
    pub(crate) fn put_text(&self, path: &str, text: &str) {
        self.put(path, Resource::Bytes(Bytes::copy_from_slice(text.as_bytes())));
    }

    /// Returns all answered requests so far.
    pub(crate) fn log(&self) -> Vec<Hit> {
        self.shared.log.lock().expect("the log").clone()
    }

    /// Returns how many requests for a path were answered.
    pub(crate) fn hits(&self, path: &str) -> usize {
        self.log().iter().filter(|hit| hit.path == path).count()
    }

    /// Returns whether a request for this path was held.
    pub(crate) fn has_held(&self, path: &str) -> bool {
        let held = self.shared.held.lock().expect("the held requests");
        held.contains(path)
    }

    fn resources(&self) -> MutexGuard<'_, BTreeMap<String, Resource>> {
        self.shared.resources.lock().expect("the resources")
    }
}

async fn answer(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let path = request.uri().path().to_owned();
    let query = request.uri().query().unwrap_or_default();
    let directive = |name: &str| {
        let text = query.split('&').find_map(|pair| pair.strip_prefix(name))?;
        Some(text.parse::<u64>().expect("a number"))
    };
    let waits_for = directive("_HLS_msn=");
    let part = directive("_HLS_part=");
    let find = || {
        let resources = shared.resources.lock().expect("the resources");
        resources.get(&path).cloned()
    };
    let mut changes = shared.changes.subscribe();
    let mut resource = find();
    if matches!(resource, Some(Resource::Coming)) {
        let mut held = shared.held.lock().expect("the held requests");
        held.insert(path.clone());
    }
    while matches!(resource, Some(Resource::Coming))
        || waits_for.is_some_and(|number| !lists(resource.as_ref(), number, part))
    {
        changes.changed().await.expect("the origin goes on");
        resource = find();
    }
    if let Some(Resource::Bytes(text)) = &resource
        && waits_for.is_some()
        && String::from_utf8_lossy(text).contains(REFUSES)
    {
        resource = Some(Resource::Status(400));
    }
    let skips = query.contains("_HLS_skip=YES");
    if let Some(Resource::Bytes(text)) = &mut resource
        && skips
    {
        *text = without_known(text);
    }
    let response = respond(resource, request.headers()).await;
    let text = |name: &str| {
        request.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned)
    };
    let hit = Hit {
        path,
        peer: text("x-peer-id").unwrap_or_default(),
        agent: text("user-agent").unwrap_or_default(),
        key: text("x-key").unwrap_or_default(),
        cookie: text("cookie").unwrap_or_default(),
        waits_for,
        skips,
        at: Instant::now(),
    };
    shared.log.lock().expect("the log").push(hit);
    response
}

/// Returns whether a playlist lists this segment or part. Returns `true` for other resources.
fn lists(resource: Option<&Resource>, number: u64, part: Option<u64>) -> bool {
    let Some(Resource::Bytes(text)) = resource else {
        return true;
    };
    let text = String::from_utf8_lossy(text);
    text.contains(REFUSES)
        || text.contains("# does not wait")
        || text.contains("#EXT-X-ENDLIST")
        || text.contains(&format!("{number}.ts\n"))
        || part.is_some_and(|part| text.contains(&format!("# has {number}.{part}\n")))
}

/// Returns a delta update, if the playlist supports it and is long enough.
fn without_known(text: &Bytes) -> Bytes {
    let text = String::from_utf8_lossy(text);
    let boundary = text
        .split("CAN-SKIP-UNTIL=")
        .nth(1)
        .and_then(|rest| rest.split([',', '\n']).next()?.parse().ok());
    match boundary {
        Some(boundary) => Bytes::from(delta_update(&text, boundary)),
        None => Bytes::from(text.into_owned()),
    }
}

async fn respond(resource: Option<Resource>, headers: &HeaderMap) -> Response {
    match resource {
        None => StatusCode::NOT_FOUND.into_response(),
        Some(Resource::Status(status)) => {
            StatusCode::from_u16(status).expect("a status").into_response()
        }
        Some(Resource::Login(to, cookie)) => {
            (StatusCode::FOUND, [(header::LOCATION, to.as_str()), (header::SET_COOKIE, cookie)])
                .into_response()
        }
        Some(Resource::TooMany { retry_after }) => {
            let wait = [(header::RETRY_AFTER, retry_after.to_string())];
            (StatusCode::TOO_MANY_REQUESTS, wait).into_response()
        }
        Some(Resource::Redirect(to)) => {
            (StatusCode::FOUND, [(header::LOCATION, to)]).into_response()
        }
        Some(Resource::Bytes(bytes)) => part(bytes, headers),
        Some(Resource::Whole(bytes)) => bytes.into_response(),
        Some(Resource::Gzip(bytes)) => {
            ([(header::CONTENT_ENCODING, "gzip")], bytes).into_response()
        }
        Some(Resource::Gated(bytes, gate)) => {
            let _open = gate.acquire().await.expect("a gate");
            bytes.into_response()
        }
        Some(Resource::Growing(bytes)) => growing(bytes, headers),
        Some(Resource::Coming) => unreachable!("it is waited for"),
        Some(Resource::Endless) => {
            let chunk = Bytes::from(vec![0u8; 1 << 20]);
            let stream =
                futures::stream::repeat_with(move || Ok::<_, std::io::Error>(chunk.clone()));
            Body::from_stream(stream).into_response()
        }
    }
}

/// Responds with the current bytes, or also with those that are written later (RFC 8673).
fn growing(bytes: watch::Receiver<Bytes>, headers: &HeaderMap) -> Response {
    let range = headers.get(header::RANGE).map(|range| range.to_str());
    let range = range.map(|range| range.expect("a text"));
    let rest = range.and_then(|range| range.strip_suffix("-9007199254740991"));
    let from = match (range, rest) {
        (Some(_), None) => {
            let bytes = bytes.borrow().clone();
            return part(bytes, headers);
        }
        (Some(_), Some(rest)) => rest["bytes=".len()..].parse().expect("a number"),
        (None, _) => 0,
    };
    let sent = futures::stream::unfold((bytes, from), |(mut bytes, sent)| async move {
        // The last bytes may arrive together with the end of the writer.
        let _more = bytes.wait_for(|now| now.len() > sent).await.is_ok();
        let now = bytes.borrow_and_update().clone();
        let new = now.slice(sent.min(now.len())..);
        (!new.is_empty()).then_some((Ok::<_, std::io::Error>(new), (bytes, now.len())))
    });
    let status = match from {
        0 => StatusCode::OK,
        _ => StatusCode::PARTIAL_CONTENT,
    };
    (status, Body::from_stream(sent)).into_response()
}

fn part(bytes: Bytes, headers: &HeaderMap) -> Response {
    let etag =
        format!("\"{:x}\"", bytes.iter().fold(7u64, |h, b| h.wrapping_mul(31) ^ u64::from(*b)));
    if headers.get(header::IF_NONE_MATCH).is_some_and(|asked| asked == etag.as_str()) {
        return StatusCode::NOT_MODIFIED.into_response();
    }
    let range = headers.get(header::RANGE).and_then(|range| range.to_str().ok());
    let Some(range) = range.and_then(|range| range.strip_prefix("bytes=")) else {
        return ([(header::ETAG, etag)], bytes).into_response();
    };
    let (first, last) = range.split_once('-').expect("a range");
    let first: usize = first.parse().expect("first");
    let last = last.parse().unwrap_or(usize::MAX - 1);
    if first >= bytes.len() {
        return StatusCode::RANGE_NOT_SATISFIABLE.into_response();
    }
    let part = bytes.slice(first..(last + 1).min(bytes.len()));
    (StatusCode::PARTIAL_CONTENT, part).into_response()
}
