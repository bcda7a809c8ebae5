//! Times as milliseconds since the Unix epoch, and their other forms.

use prost_types::Timestamp;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// A minute in milliseconds.
pub const MINUTE: i64 = 60_000;
/// An hour in milliseconds.
pub const HOUR: i64 = 60 * MINUTE;
/// A day in milliseconds.
pub const DAY: i64 = 24 * HOUR;

/// Returns the beginning of the step that a time is in.
pub fn floor(time: i64, step: i64) -> i64 {
    time.saturating_sub(time.rem_euclid(step))
}

/// Converts a time for the API.
pub fn timestamp(time: i64) -> Timestamp {
    Timestamp {
        seconds: time.div_euclid(1000),
        nanos: i32::try_from(time.rem_euclid(1000) * 1_000_000).unwrap_or(0),
    }
}

/// Converts a time of the API.
pub fn milliseconds(time: Timestamp) -> i64 {
    let whole = time.seconds.saturating_mul(1000);
    whole.saturating_add(i64::from(time.nanos / 1_000_000))
}

/// Formats a time to the second, in UTC. It is empty outside the years 0 to 9999.
pub fn rfc3339(time: i64) -> String {
    let known = OffsetDateTime::from_unix_timestamp(time.div_euclid(1000)).ok();
    known.and_then(|date| date.format(&Rfc3339).ok()).unwrap_or_default()
}

/// Parses a time in RFC 3339.
pub fn parse(text: &str) -> Option<i64> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    Some(time.unix_timestamp() * 1000)
}

/// Returns the beginning of the calendar month that a time is in.
pub fn month_of(time: i64) -> i64 {
    let day =
        OffsetDateTime::from_unix_timestamp(time.div_euclid(1000)).map_or(1, |date| date.day());
    floor(time, DAY) - i64::from(day - 1) * DAY
}
