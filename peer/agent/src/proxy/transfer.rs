//! Streams media to the player. If the source fails or the network changes, the CDN sends the rest.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use bytes::{Buf as _, Bytes};
use espalier_media::limits::MAX_OBJECT_LEN;
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use reqwest::header::{self, HeaderMap};
use reqwest::{Response, StatusCode};
use tokio::time::Instant;

use super::Proxy;
use crate::cdn::CdnError;

/// How often a response is continued.
const MAX_CONTINUED: u32 = 3;

pub(super) type Source = BoxStream<'static, io::Result<Bytes>>;

pub(super) struct Transfer {
    pub(super) proxy: Arc<Proxy>,
    pub(super) uri: String,
    /// The position of the next byte in the resource, and the end if that is known.
    pub(super) position: u64,
    pub(super) end: Option<u64>,
    pub(super) source: Source,
    /// Gets the whole body, before the player has its last byte.
    pub(super) witness: Option<Box<dyn FnOnce(Bytes) + Send>>,
}

impl Transfer {
    pub(super) fn into_body(self) -> Body {
        let state = (self, Vec::new(), 0);
        Body::from_stream(stream::try_unfold(
            state,
            |(mut this, mut copy, mut continued)| async move {
                let next = this.next(&mut continued).await?;
                this.witness.take_if(|_| copy.len() as u64 > MAX_OBJECT_LEN);
                if let Some(bytes) = next.as_ref().filter(|_| this.witness.is_some()) {
                    copy.extend_from_slice(bytes);
                }
                if let Some(witness) =
                    this.witness.take_if(|_| next.is_none() || this.end == Some(this.position))
                {
                    witness(std::mem::take(&mut copy).into());
                }
                io::Result::Ok(next.map(|bytes| (bytes, (this, copy, continued))))
            },
        ))
    }

    async fn next(&mut self, continued: &mut u32) -> io::Result<Option<Bytes>> {
        while self.end != Some(self.position) {
            match self.source.next().await {
                Some(Ok(mut bytes)) => {
                    let left = self.end.and_then(|end| usize::try_from(end - self.position).ok());
                    bytes.truncate(left.unwrap_or(usize::MAX));
                    self.position = self.position.saturating_add(bytes.len() as u64);
                    return Ok(Some(bytes));
                }
                None if self.end.is_none() => break,
                _ if *continued == MAX_CONTINUED => return Err(io::ErrorKind::UnexpectedEof.into()),
                None | Some(Err(_)) => *continued += 1,
            }
            let last = self.end.map(|end| (end - 1).to_string()).unwrap_or_default();
            let response =
                self.proxy.fetch(&self.uri, Some(&format!("bytes={}-{last}", self.position))).await;
            let response = response.and_then(successful).map_err(io::Error::other)?;
            self.source = self.proxy.source(response, self.position);
        }
        Ok(None)
    }
}

impl Proxy {
    /// Requests media. They must not be compressed, so that positions in them are known.
    pub(super) async fn fetch(&self, uri: &str, range: Option<&str>) -> Result<Response, CdnError> {
        let prepare = |request: reqwest::RequestBuilder| {
            let request = request.header(header::ACCEPT_ENCODING, "identity");
            range.into_iter().fold(request, |request, range| request.header(header::RANGE, range))
        };
        // The player of an MPD sees only one of its CDNs, so the proxy changes between them.
        let is_dash = self
            .state()
            .catalogue
            .renditions
            .values()
            .any(|it| espalier_media::dash::is_track(&it.uri));
        self.persist(|client| async move {
            match is_dash {
                true => client.get(uri, true, async {}, prepare).await,
                false => client.send(uri, prepare).await,
            }
        })
        .await
    }

    /// Returns a response's bytes from a position in the resource on, and counts them.
    pub(super) fn source(self: &Arc<Self>, response: Response, position: u64) -> Source {
        let Some(mut skipped) = position.checked_sub(offset(&response)) else {
            return stream::iter([Err(io::ErrorKind::InvalidData.into())]).boxed();
        };
        let chunks = stream::try_unfold(
            (response, self.client.subscribe()),
            |(mut response, mut network)| async {
                let chunk = tokio::select! {
                    chunk = response.chunk() => chunk.map_err(io::Error::other)?,
                    Ok(()) = network.changed() => return Err(io::ErrorKind::NetworkDown.into()),
                };
                Ok(chunk.map(|it| (it, (response, network))))
            },
        );
        let proxy = Arc::clone(self);
        let counted = chunks.map_ok(move |mut bytes| {
            let mut state = proxy.state();
            state.plain_bytes += bytes.len() as u64;
            state.presence.loaded(Instant::now());
            let surplus = usize::try_from(skipped).unwrap_or(usize::MAX).min(bytes.len());
            skipped -= surplus as u64;
            bytes.advance(surplus);
            bytes
        });
        counted.boxed()
    }
}

pub(super) fn successful(response: Response) -> Result<Response, CdnError> {
    let status = response.status();
    if status.is_success() { Ok(response) } else { Err(CdnError::Status(status)) }
}

/// Returns the position in the resource at which a response begins. Some servers state the requested
/// range, but send the whole file.
pub(super) fn offset(response: &Response) -> u64 {
    let range = response.headers().get(header::CONTENT_RANGE).and_then(|it| it.to_str().ok());
    let number = |at| range?.split([' ', '-', '/']).nth(at)?.parse::<u64>().ok();
    let is_whole = number(3).is_some_and(|all| response.content_length() == Some(all));
    number(1).filter(|_| response.status() == StatusCode::PARTIAL_CONTENT && !is_whole).unwrap_or(0)
}

/// Returns the headers of a response that the player needs.
pub(super) fn passed_on(response: &Response) -> HeaderMap {
    use header::{ACCEPT_RANGES, AGE, CONTENT_RANGE, CONTENT_TYPE, DATE, RETRY_AFTER};
    let names = [ACCEPT_RANGES, AGE, CONTENT_RANGE, CONTENT_TYPE, DATE, RETRY_AFTER].into_iter();
    names.filter_map(|name| Some((name.clone(), response.headers().get(name)?.clone()))).collect()
}
