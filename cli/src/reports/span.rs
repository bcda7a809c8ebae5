//! The options `--from` and `--to`.

use espalier_process::parse_duration;
use prost_types::Timestamp;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The length of a date such as 2026-03-01.
const DATE: usize = 10;

#[derive(Debug, clap::Args)]
pub(super) struct SpanArgs {
    /// The beginning: 2026-03-01, '2026-03-01 20:15' (in UTC), a time in RFC 3339, or 2h for two
    /// hours ago (default: a day before the end)
    #[arg(long, value_name = "TIME", value_parser = moment)]
    pub(super) from: Option<Timestamp>,
    /// The end, in the same forms; a date includes its whole day (default: now)
    #[arg(long, value_name = "TIME", value_parser = end)]
    pub(super) to: Option<Timestamp>,
}

pub(super) fn moment(text: &str) -> Result<Timestamp, String> {
    let found = parse(text.trim(), OffsetDateTime::now_utc());
    let seconds = found.ok_or("write a time such as 2026-03-01, '2026-03-01 20:15' or 2h")?;
    Ok(Timestamp { seconds, nanos: 0 })
}

fn end(text: &str) -> Result<Timestamp, String> {
    let is_date = text.trim().len() == DATE && text.contains('-');
    let seconds = moment(text)?.seconds + if is_date { 86_400 } else { 0 };
    Ok(Timestamp { seconds, nanos: 0 })
}

/// Returns seconds since the Unix epoch.
fn parse(text: &str, now: OffsetDateTime) -> Option<i64> {
    if let Ok(ago) = parse_duration(text) {
        return Some(now.unix_timestamp() - i64::try_from(ago.as_secs()).ok()?);
    }
    let text = text.replacen(' ', "T", 1);
    let completed = ["", "Z", ":00Z", "T00:00:00Z"].map(|rest| format!("{text}{rest}"));
    let time = completed.iter().find_map(|it| OffsetDateTime::parse(it, &Rfc3339).ok())?;
    Some(time.unix_timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_several_forms() {
        let now = OffsetDateTime::from_unix_timestamp(100_000).unwrap();
        for (text, expected) in [
            ("yesterday", None),
            ("1970-02-30", None),
            ("5", None),
            ("1h", Some(96_400)),
            ("1970-01-02", Some(86_400)),
            ("1970-01-01 01:01", Some(3660)),
            ("1970-01-01T01:01:01", Some(3661)),
            ("1970-01-01T03:00:00+02:00", Some(3600)),
        ] {
            assert_eq!(parse(text, now), expected, "{text}");
        }
        assert_eq!(end("1970-01-02").unwrap().seconds, 2 * 86_400);
        assert_eq!(end("1970-01-02 00:00").unwrap().seconds, 86_400);
    }
}
