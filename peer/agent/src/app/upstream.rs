//! Sends the player's requests to the CDN, with its headers, and continues answers that break off.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures::stream::{self, BoxStream, Stream, StreamExt as _, TryStreamExt as _};
use reqwest::header::{ACCEPT_ENCODING, HeaderMap, RANGE};
use reqwest::{Response, StatusCode};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Shared;
use crate::cdn::{CdnClient, PlayerHeaders};
use crate::retry_limiter::server;
use crate::{StartError, error_chain};

/// Players have time limits of their own. This one ends what they have forgotten.
const SILENCE: Duration = Duration::from_secs(60);
/// For how many servers the player's headers are kept.
const MAX_SERVERS: usize = 64;
/// How often an answer is continued.
const MAX_CONTINUED: u32 = 3;
/// How the names of headers begin that belong to one request or one connection.
const NOT_REPEATED: [&str; 11] = [
    "host",
    "connection",
    "keep-alive",
    "proxy-",
    "upgrade",
    "http2-",
    "transfer-",
    "content-",
    "accept-encoding",
    "range",
    "if-",
];

#[derive(Debug)]
pub(super) struct Upstream {
    /// Changes with the device's network.
    pub(super) client: watch::Sender<CdnClient>,
    headers: watch::Sender<PlayerHeaders>,
}

fn connections() -> reqwest::Result<reqwest::Client> {
    reqwest::Client::builder().connect_timeout(SILENCE).read_timeout(SILENCE).referer(false).build()
}

impl Upstream {
    pub(super) fn new(headers: watch::Sender<PlayerHeaders>) -> Result<Self, StartError> {
        let client =
            CdnClient::new(connections().map_err(|it| StartError::Http(error_chain(&it)))?);
        client.add_headers(headers.subscribe());
        Ok(Self { client: watch::Sender::new(client), headers })
    }

    pub(super) fn reconnect(&self) {
        if let Ok(http) = connections() {
            self.client.send_modify(|client| *client = client.with_connections(http));
        }
    }

    /// Keeps a request's headers for all further requests to its server, also those of the agent.
    pub(super) fn remember(&self, uri: &str, headers: &HeaderMap) {
        let kept = headers
            .iter()
            .filter(|(name, _)| !NOT_REPEATED.iter().any(|it| name.as_str().starts_with(it)));
        self.headers.send_modify(|all| {
            if all.len() > MAX_SERVERS {
                all.clear();
            }
            all.insert(
                server(uri).to_owned(),
                kept.map(|(name, value)| (name.clone(), value.clone())).collect(),
            );
        });
    }

    /// Does some work, and begins it again whenever the network changes.
    pub(super) async fn persist<F: Future>(&self, work: impl Fn(CdnClient) -> F) -> F::Output {
        let mut clients = self.client.subscribe();
        loop {
            let client = clients.borrow_and_update().clone();
            tokio::select! {
                done = work(client) => return done,
                Ok(()) = clients.changed() => {}
            }
        }
    }

    /// Requests media. They must not be compressed, so that positions in them are known.
    pub(super) async fn media(&self, uri: &str, range: Option<&str>) -> reqwest::Result<Response> {
        self.persist(|client| {
            let request = client.request(uri).header(ACCEPT_ENCODING, "identity");
            range.into_iter().fold(request, |request, range| request.header(RANGE, range)).send()
        })
        .await
    }
}

/// An answer to the player. If its source fails or the network changes, the CDN sends the rest.
pub(super) struct Transfer {
    pub(super) shared: Arc<Shared>,
    pub(super) uri: String,
    /// The position of the next byte in the resource, and the end if that is known.
    pub(super) position: u64,
    pub(super) end: Option<u64>,
    pub(super) source: BoxStream<'static, io::Result<Bytes>>,
    pub(super) is_from_tree: bool,
}

/// Returns the body of a response without its first bytes, and counts it.
pub(super) fn body(
    shared: Arc<Shared>,
    response: Response,
    mut skipped: u64,
) -> BoxStream<'static, io::Result<Bytes>> {
    let counted = response.bytes_stream().map_err(io::Error::other).map_ok(move |mut bytes| {
        shared.count_plain(bytes.len() as u64);
        shared.state().presence.loaded(Instant::now());
        let surplus = usize::try_from(skipped).unwrap_or(usize::MAX).min(bytes.len());
        skipped -= surplus as u64;
        bytes.advance(surplus);
        bytes
    });
    counted.boxed()
}

impl Transfer {
    pub(super) fn into_stream(self) -> impl Stream<Item = io::Result<Bytes>> {
        let network = self.shared.upstream.client.subscribe();
        stream::try_unfold(
            (self, network, 0),
            |(mut this, mut network, mut continued)| async move {
                while this.end != Some(this.position) {
                    let next = tokio::select! {
                        next = this.source.next() => next,
                        Ok(()) = network.changed() => Some(Err(io::ErrorKind::NetworkDown.into())),
                    };
                    match next {
                        Some(Ok(bytes)) => {
                            return Ok(Some((this.pass(bytes), (this, network, continued))));
                        }
                        None if this.end.is_none() => break,
                        _ if continued == MAX_CONTINUED => {
                            return Err(io::ErrorKind::UnexpectedEof.into());
                        }
                        None | Some(Err(_)) => this.continue_at_cdn().await?,
                    }
                    continued += 1;
                }
                Ok(None)
            },
        )
    }

    fn pass(&mut self, mut bytes: Bytes) -> Bytes {
        let left = self.end.and_then(|end| usize::try_from(end - self.position).ok());
        bytes.truncate(left.unwrap_or(usize::MAX));
        self.position += bytes.len() as u64;
        if self.is_from_tree && self.end == Some(self.position) {
            self.shared.state().presence.taken();
        }
        bytes
    }

    async fn continue_at_cdn(&mut self) -> io::Result<()> {
        let last = self.end.map(|end| (end - 1).to_string()).unwrap_or_default();
        let range = format!("bytes={}-{last}", self.position);
        let response = self.shared.upstream.media(&self.uri, Some(&range)).await;
        let response = response.and_then(Response::error_for_status).map_err(io::Error::other)?;
        let skipped =
            self.position.checked_sub(offset(&response)).ok_or(io::ErrorKind::InvalidData)?;
        (self.source, self.is_from_tree) =
            (body(Arc::clone(&self.shared), response, skipped), false);
        Ok(())
    }
}

/// Returns the position in the resource at which a response begins.
pub(super) fn offset(response: &Response) -> u64 {
    let range = response.headers().get(reqwest::header::CONTENT_RANGE);
    let first = range.and_then(|it| it.to_str().ok()?.split([' ', '-']).nth(1)?.parse().ok());
    first.filter(|_| response.status() == StatusCode::PARTIAL_CONTENT).unwrap_or(0)
}
