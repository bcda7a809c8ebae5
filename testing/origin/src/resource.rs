//! The kinds of responses that an origin can give.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use tokio::sync::{Semaphore, watch};

use crate::server::file;

/// The response to requests for a path.
#[derive(Clone)]
pub enum Resource {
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
    TooMany {
        /// The value of `Retry-After`.
        retry_after: u32,
    },
    /// More bytes than an object may have.
    Endless,
    /// These bytes, after the gate has been opened.
    Gated(Bytes, Arc<Semaphore>),
    /// The bytes so far and those that are written later, until the writer is dropped.
    Growing(watch::Receiver<Bytes>),
    /// Does not exist yet. Requests are held until the resource changes.
    Coming,
    /// Whatever a function makes of the request.
    Rule(Arc<dyn Fn(&Request) -> Response + Send + Sync>),
}

pub(crate) async fn respond(resource: Option<Resource>, request: Request) -> Response {
    let headers = request.headers().clone();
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
        Some(Resource::Bytes(bytes)) => with_validator(bytes, &headers),
        Some(Resource::Whole(bytes)) => bytes.into_response(),
        Some(Resource::Gzip(bytes)) => {
            ([(header::CONTENT_ENCODING, "gzip")], bytes).into_response()
        }
        Some(Resource::Gated(bytes, gate)) => {
            let _open = gate.acquire().await.expect("a gate");
            bytes.into_response()
        }
        Some(Resource::Growing(bytes)) => growing(bytes, &headers),
        Some(Resource::Rule(rule)) => rule(&request),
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
            return with_validator(bytes, headers);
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

/// Responds with a file and its `ETag`, or with 304 if the client has it.
fn with_validator(bytes: Bytes, headers: &HeaderMap) -> Response {
    let hash = bytes.iter().fold(7u64, |hash, byte| hash.wrapping_mul(31) ^ u64::from(*byte));
    let etag = format!("\"{hash:x}\"");
    if headers.get(header::IF_NONE_MATCH).is_some_and(|asked| asked == etag.as_str()) {
        return StatusCode::NOT_MODIFIED.into_response();
    }
    ([(header::ETAG, etag)], file(bytes, headers)).into_response()
}
