//! Serves routes on loopback, and files with ranges.

use std::net::SocketAddr;

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::serve::ListenerExt as _;
use espalier_media::{RequestedRange, requested_range};
use tokio::net::TcpListener;

/// Serves routes on a free port, until the runtime ends.
pub async fn serve(router: Router) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let listener = listener.tap_io(|connection| drop(connection.set_nodelay(true)));
    tokio::spawn(axum::serve(listener, router).into_future());
    address
}

/// Answers a request that has these headers with a file, or with the requested range of it.
pub fn file(bytes: impl Into<Bytes>, headers: &HeaderMap) -> Response {
    let bytes: Bytes = bytes.into();
    let range = headers.get(header::RANGE).and_then(|range| range.to_str().ok());
    match requested_range(range, bytes.len() as u64) {
        RequestedRange::Whole => bytes.into_response(),
        RequestedRange::Part(range) => {
            let place = format!("bytes {}-{}/{}", range.start, range.end - 1, bytes.len());
            let index = |position| usize::try_from(position).expect("within the file");
            let part = bytes.slice(index(range.start)..index(range.end));
            (StatusCode::PARTIAL_CONTENT, [(header::CONTENT_RANGE, place)], part).into_response()
        }
        RequestedRange::Unsatisfiable => StatusCode::RANGE_NOT_SATISFIABLE.into_response(),
    }
}
