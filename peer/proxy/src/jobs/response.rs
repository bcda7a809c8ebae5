//! Reads the heads of the CDN's responses, and writes those for the player.

use std::ops::Range;

use espalier_media::{RequestedRange, requested_range};
use http::header::{
    ACCEPT_RANGES, AGE, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, DATE,
    RETRY_AFTER,
};
use http::{HeaderMap, HeaderName, StatusCode};

use crate::command::Answer;
use crate::event::Head;
use crate::failure::Failure;

impl Head {
    pub(super) fn successful(self) -> Result<Self, Failure> {
        if self.status.is_success() { Ok(self) } else { Err(Failure::Status(self.status)) }
    }

    /// Returns the position in the resource at which the body begins. Some servers state the requested
    /// range, but send the whole file.
    pub(super) fn offset(&self) -> u64 {
        let range = self.headers.get(CONTENT_RANGE).and_then(|value| value.to_str().ok());
        let number = |at| range?.split([' ', '-', '/']).nth(at)?.parse::<u64>().ok();
        let is_whole = number(3).is_some_and(|all| self.length == Some(all));
        number(1).filter(|_| self.status == StatusCode::PARTIAL_CONTENT && !is_whole).unwrap_or(0)
    }

    /// Returns the headers that the player needs.
    pub(super) fn passed_on(&self) -> HeaderMap {
        let names = [ACCEPT_RANGES, AGE, CONTENT_RANGE, CONTENT_TYPE, DATE, RETRY_AFTER];
        let field = |name: HeaderName| Some((name.clone(), self.headers.get(name)?.clone()));
        names.into_iter().filter_map(field).collect()
    }
}

/// Leaves out values that no header can have.
pub(super) fn header_map<'a>(fields: impl IntoIterator<Item = (HeaderName, &'a str)>) -> HeaderMap {
    // Only the conversion from bytes accepts a value that is not ASCII.
    let field = |(name, value): (_, &str)| Some((name, value.as_bytes().try_into().ok()?));
    fields.into_iter().filter_map(field).collect()
}

/// Returns the head of the response to a request with this `Range`, and the bytes that it announces.
pub(super) fn media_head(
    range: Option<&str>,
    length: u64,
    extension: &str,
) -> (Answer, Range<u64>) {
    let (status, stated, bytes) = match requested_range(range, length) {
        RequestedRange::Whole => (StatusCode::OK, None, 0..length),
        RequestedRange::Part(part) => {
            let stated = format!("bytes {}-{}/{length}", part.start, part.end - 1);
            (StatusCode::PARTIAL_CONTENT, Some(stated), part)
        }
        RequestedRange::Unsatisfiable => {
            (StatusCode::RANGE_NOT_SATISFIABLE, Some(format!("bytes */{length}")), 0..0)
        }
    };
    let mut headers = header_map([
        (CONTENT_TYPE, content_type(extension)),
        (ACCEPT_RANGES, "bytes"),
        // Another session has other bytes at the same URL.
        (CACHE_CONTROL, "no-store"),
    ]);
    headers.insert(CONTENT_LENGTH, (bytes.end - bytes.start).into());
    headers.extend(header_map(stated.as_deref().map(|stated| (CONTENT_RANGE, stated))));
    (Answer::Streamed(status, headers), bytes)
}

fn content_type(extension: &str) -> &'static str {
    match extension {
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
