//! Reads the origin's answers: their status, their redirects and their bodies.

use bytes::{Bytes, BytesMut};
use espalier_media::ByteRange;
use espalier_media::limits::MAX_OBJECT_LEN;
use reqwest::header::{AGE, HeaderMap, LOCATION};
use reqwest::{Response, StatusCode};
use url::Url;

use super::error::{FetchError, describe};

/// Passes each piece of an object to `take`, which returns whether to continue.
pub(super) async fn object_body(
    response: Response,
    byte_range: Option<ByteRange>,
    take: impl FnMut(&[u8]) -> bool + Send,
) -> Result<(), FetchError> {
    match byte_range {
        None => {
            let response = expect(response, StatusCode::OK)?;
            pieces(response, (0, MAX_OBJECT_LEN), None, take).await
        }
        // An origin that does not support ranges sends the whole resource.
        Some(range) if response.status() == StatusCode::OK => {
            let place = (range.offset, range.length);
            pieces(response, place, Some(range.length), take).await
        }
        Some(range) => {
            let response = expect(response, StatusCode::PARTIAL_CONTENT)?;
            let place = (0, range.length.saturating_add(1));
            pieces(response, place, Some(range.length), take).await
        }
    }
}

/// Returns whether an answer says that it was stored: by its age (RFC 9111, section 5.1), or in a
/// header such as `Cache-Status` (RFC 9211) or `X-Cache`.
pub(super) fn is_from_cache(headers: &HeaderMap) -> bool {
    headers.iter().any(|(name, value)| {
        let value = String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase();
        let reports = name.as_str().ends_with("cache") || name.as_str().ends_with("cache-status");
        name == AGE && value != "0" || reports && value.contains("hit")
    })
}

/// Returns the URL to which an answer redirects, if it does.
pub(super) fn redirected(response: &Response) -> Result<Option<Url>, FetchError> {
    let moved = matches!(response.status().as_u16(), 301 | 302 | 303 | 307 | 308);
    let Some(to) = response.headers().get(LOCATION).filter(|_| moved) else {
        return Ok(None);
    };
    let to = String::from_utf8_lossy(to.as_bytes());
    let next = response.url().join(&to).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let nowhere = || FetchError::Connection("the redirect has no valid URL".to_owned());
    next.map(Some).ok_or_else(nowhere)
}

/// Adds the delivery directives in the URL of a playlist to the URL to which it redirects, if they
/// are missing there. Otherwise the origin does not know what to wait for.
pub(super) fn with_directives(mut next: Url, from: &Url) -> Url {
    let is_directive = |name: &str| name.starts_with("_HLS_");
    let directives: Vec<_> = from.query_pairs().filter(|(name, _)| is_directive(name)).collect();
    if !directives.is_empty() && !next.query_pairs().any(|(name, _)| is_directive(&name)) {
        next.query_pairs_mut().extend_pairs(directives);
    }
    next
}

/// Skips the first `skip` bytes of an answer and passes the next ones to `take`, at most `most`. If
/// `expected` is given, their number must be exactly that.
pub(super) async fn pieces(
    mut response: Response,
    (mut skip, most): (u64, u64),
    expected: Option<u64>,
    mut take: impl FnMut(&[u8]) -> bool + Send,
) -> Result<(), FetchError> {
    let mut length = 0;
    while let Some(bytes) = response.chunk().await.map_err(|error| describe(&error))? {
        let skipped = skip.min(bytes.len() as u64);
        skip -= skipped;
        let bytes = bytes.slice(usize::try_from(skipped).unwrap_or(bytes.len())..);
        let left = most - length;
        let kept = usize::try_from(left).unwrap_or(usize::MAX).min(bytes.len());
        if expected.is_none() && kept < bytes.len() || !take(&bytes[..kept]) {
            return Err(FetchError::TooLong(MAX_OBJECT_LEN));
        }
        length += kept as u64;
        if expected.is_some() && length == most {
            break;
        }
    }
    match expected {
        Some(expected) if expected != length => Err(FetchError::Range),
        Some(_) | None => Ok(()),
    }
}

pub(super) async fn body(mut response: Response, limit: usize) -> Result<Bytes, FetchError> {
    let mut body = BytesMut::new();
    while let Some(bytes) = response.chunk().await.map_err(|error| describe(&error))? {
        if body.len() + bytes.len() > limit {
            return Err(FetchError::TooLong(limit as u64));
        }
        body.extend_from_slice(&bytes);
    }
    Ok(body.freeze())
}

pub(super) fn expect(response: Response, status: StatusCode) -> Result<Response, FetchError> {
    if response.status() == status {
        Ok(response)
    } else {
        Err(FetchError::Status(response.status().as_u16()))
    }
}
