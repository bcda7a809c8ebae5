//! The HTTP client of a device or of the signer. Like that of the native peer, it follows redirects, keeps
//! cookies, and reads MPDs as playlists. A server's reply is made at once, and then travels.

use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use espalier_media::dash::{self, Known, MpdError, Reader};
use espalier_media::{RequestedRange, requested_range};
use espalier_peer_core::PeerId;
use espalier_peer_proxy::{CookieJar, Head};
use http::header::{CONTENT_RANGE, COOKIE, LOCATION, RANGE, SET_COOKIE};
use http::{HeaderMap, HeaderValue, StatusCode};
use url::Url;

use crate::network::Network;

/// Returns the headers for a hop of a request, given its first URL and that of the hop.
type Headers<'a> = &'a dyn Fn(&Url, &Url) -> HeaderMap;

/// A request as a server sees it.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) from: PeerId,
    pub(crate) url: Url,
    pub(crate) headers: HeaderMap,
}

/// A server's response.
#[derive(Debug, Clone)]
pub(crate) struct Reply {
    pub(crate) head: Head,
    pub(crate) body: Bytes,
    /// Its length on the wire.
    pub(crate) sent: u64,
}

impl Reply {
    pub(crate) fn new(status: StatusCode, body: impl Into<Bytes>) -> Self {
        let body = body.into();
        let sent = body.len() as u64;
        Self { head: Head { status, length: Some(sent), ..Head::default() }, body, sent }
    }

    pub(crate) fn with(mut self, name: http::HeaderName, value: &str) -> Self {
        self.head.headers.extend(value.parse::<HeaderValue>().ok().map(|value| (name, value)));
        self
    }
}

/// Returns a file, or the range of it that a request names.
pub(crate) fn ranged(file: Bytes, request: &Request) -> Reply {
    let range = request.headers.get(RANGE).and_then(|value| value.to_str().ok());
    match requested_range(range, file.len() as u64) {
        RequestedRange::Whole => Reply::new(StatusCode::OK, file),
        RequestedRange::Part(part) => {
            let stated = format!("bytes {}-{}/{}", part.start, part.end - 1, file.len());
            let [start, end] = [part.start, part.end].map(|at| usize::try_from(at).unwrap_or(0));
            Reply::new(StatusCode::PARTIAL_CONTENT, file.slice(start..end))
                .with(CONTENT_RANGE, &stated)
        }
        RequestedRange::Unsatisfiable => Reply::new(StatusCode::RANGE_NOT_SATISFIABLE, ""),
    }
}

#[derive(Debug, Default)]
pub(super) struct Client {
    pub(super) jar: Arc<Jar>,
    mpd: Reader,
    /// The numbers of an MPD's segments, as the signer has chosen them.
    pub(super) signed: Known,
}

/// Keeps one cookie, which all servers get.
#[derive(Debug, Default)]
pub(super) struct Jar(Mutex<Option<HeaderValue>>);

impl Jar {
    fn cookie(&self) -> std::sync::MutexGuard<'_, Option<HeaderValue>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CookieJar for Jar {
    fn has_any(&self, _: &Url) -> bool {
        self.cookie().is_some()
    }
}

impl Network {
    /// Returns the reply to a request, or nothing if the server hangs.
    pub(crate) fn send_request(
        &mut self,
        from: PeerId,
        url: &str,
        range: Option<&str>,
        headers: Headers,
    ) -> Option<Reply> {
        let first = Url::parse(url).expect("invariant: playlists have valid URLs");
        let jar = Arc::clone(&self.device(from).client.jar);
        let mut url = first.clone();
        loop {
            let mut headers = headers(&first, &url);
            headers.extend(jar.cookie().clone().map(|cookie| (COOKIE, cookie)));
            headers
                .extend(range.and_then(|range| Some((RANGE, range.parse::<HeaderValue>().ok()?))));
            let request = Request { from, url, headers };
            let mut reply = self.serve(&request)?;
            if let Some(cookie) = reply.head.headers.get(SET_COOKIE) {
                *jar.cookie() = Some(cookie.clone());
            }
            let location = reply.head.headers.get(LOCATION).and_then(|value| value.to_str().ok());
            let Some(next) = location.and_then(|location| request.url.join(location).ok()) else {
                reply.head.url = request.url.into();
                return Some(reply);
            };
            url = next;
        }
    }

    /// The same for a playlist or an MPD, whose segments are listed after a `delay`.
    pub(crate) fn read_playlist(
        &mut self,
        from: PeerId,
        url: &str,
        delay: Duration,
        headers: Headers,
    ) -> Option<Reply> {
        let reply = self.send_request(from, url.split('#').next()?, None, headers)?;
        if !dash::is_mpd(&reply.body) {
            return Some(reply);
        }
        let now = SystemTime::UNIX_EPOCH + self.now;
        let client = &mut self.device(from).client;
        if !client.mpd.serves(url) {
            client.mpd = Reader::new(url);
        }
        let answer = dash::Answer {
            url: reply.head.url.parse().ok()?,
            body: reply.body.to_vec(),
            dated: [None, None],
            sent: now,
            received: now,
        };
        // These MPDs name no time server, so the reader never waits.
        let no_server = |_, _| std::future::ready(Err::<dash::Answer, _>(MpdError::Empty));
        let accepted = pin!(client.mpd.accept(answer, no_server))
            .poll(&mut Context::from_waker(Waker::noop()));
        assert!(matches!(accepted, Poll::Ready(Ok(()))), "{accepted:?}");
        let text = client.mpd.playlist(url, &client.signed, usize::MAX, now - delay).ok()?;
        let head = Head { url: url.to_owned(), ..reply.head };
        Some(Reply { head, body: text.into(), sent: reply.sent })
    }

    /// Tells a client the numbers that the signer has given an MPD's segments.
    pub(crate) fn learn_numbers(&mut self, peer: PeerId, statement: &espalier_media::Statement) {
        self.device(peer).client.signed.observe(statement);
    }
}
