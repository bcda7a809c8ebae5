//! Validation of the requests of `espalier.v1.ChannelService`.

use core::time::Duration;
use std::collections::BTreeMap;

use espalier_orchestrator_core::PolicyDraft;
use espalier_orchestrator_node::channels::directory::NewChannel;
use espalier_orchestrator_node::channels::{ChannelError, check_policy};
use espalier_orchestrator_node::registry::{ChannelRecord, HeaderRecord, MAX_TTL};
use espalier_proto::convert::Faults;
use espalier_proto::v1;
use espalier_signer::OriginHeaders;
use url::Url;

use super::channel_changes::headers_in;
use super::resource::short;
use crate::services::policies::policy_in;

/// The longest URI that is accepted, in bytes.
const MAX_URI: usize = 2_048;
/// The most labels of a channel, and their longest keys and values in bytes.
const MAX_LABELS: usize = 32;
const MAX_KEY: usize = 63;
const MAX_VALUE: usize = 255;

pub(super) fn given_policy(
    field: &str,
    policy: Option<&v1::Policy>,
) -> Result<PolicyDraft, ChannelError> {
    let mut faults = Faults::default();
    let given = policy_in(&mut faults, field, policy);
    faults.result(Some(given)).map_err(ChannelError::Invalid)
}

/// Returns the error for a request with one mistake.
pub fn invalid(field: &str, problem: &str) -> ChannelError {
    ChannelError::Invalid(Faults::one(field, problem))
}

pub(super) fn check_create(request: v1::CreateChannelRequest) -> Result<NewChannel, ChannelError> {
    let mut faults = Faults::default();
    let id = faults.parse("channel_id", &request.channel_id);
    let Some(channel) = request.channel else {
        faults.add("channel", "is missing");
        return Err(ChannelError::Invalid(faults.0));
    };
    if !channel.name.is_empty() && channel.name != format!("channels/{}", request.channel_id) {
        faults.add("channel.name", "does not match channel_id: leave it empty");
    }
    check_uri(&mut faults, "channel.origin_uri", &channel.origin_uri);
    if !channel.signer_uri.is_empty() {
        check_uri(&mut faults, "channel.signer_uri", &channel.signer_uri);
    }
    check_labels(&mut faults, &channel.labels);
    let policy = policy_in(&mut faults, "channel.policy", channel.policy.as_ref());
    if let Err(ChannelError::Invalid(mistakes)) = check_policy(&policy) {
        faults.0.extend(mistakes);
    }
    let id = faults.result(id).map_err(ChannelError::Invalid)?;
    let signer_uri = Some(channel.signer_uri).filter(|uri| !uri.is_empty());
    let origin_headers = headers_in(&channel.origin_headers);
    check_headers(&origin_headers, signer_uri.is_some())?;
    Ok(NewChannel {
        id,
        origin_uri: channel.origin_uri,
        signer_uri,
        policy,
        origin_headers,
        labels: channel.labels,
    })
}

pub(super) fn check_labels(faults: &mut Faults, labels: &BTreeMap<String, String>) {
    if labels.len() > MAX_LABELS {
        return faults.add("channel.labels", format!("has more than {MAX_LABELS} entries"));
    }
    for (key, value) in labels {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte);
        let problem = if !(1..=MAX_KEY).contains(&key.len()) || !key.bytes().all(allowed) {
            format!("a key has 1 to {MAX_KEY} letters, digits and characters of `-_./`")
        } else if value.len() > MAX_VALUE || value.chars().any(char::is_control) {
            format!("a value has at most {MAX_VALUE} bytes, and no control characters")
        } else {
            continue;
        };
        faults.add("channel.labels", format!("cannot have `{}`: {problem}", short(key)));
    }
}

/// Refuses to change `signer_uri`, which is immutable, in an update without a field mask. Without
/// this check, the update would return OK although the field keeps its value.
pub(super) fn check_fixed(
    record: &ChannelRecord,
    wanted: &v1::Channel,
    mask: Option<&prost_types::FieldMask>,
) -> Result<(), ChannelError> {
    let whole = mask.is_none_or(|mask| mask.paths.iter().all(|path| path == "*"));
    let signer = record.signer_uri.as_deref().unwrap_or_default();
    let changed = !wanted.signer_uri.is_empty() && wanted.signer_uri != signer;
    if whole && changed {
        return Err(invalid(
            "channel.signer_uri",
            "cannot be changed: create another channel, or name only the fields to change in `update_mask`",
        ));
    }
    Ok(())
}

/// Checks the headers that the signer is to send to the origin.
pub(super) fn check_headers(
    headers: &[HeaderRecord],
    signed_elsewhere: bool,
) -> Result<(), ChannelError> {
    if signed_elsewhere && !headers.is_empty() {
        return Err(invalid(
            "channel.origin_headers",
            "cannot be set for an external signer: start the signer with --origin-header",
        ));
    }
    let pairs = headers.iter().map(|header| (header.name.as_str(), header.value.as_str()));
    let checked = OriginHeaders::new(pairs);
    checked.map_err(|error| invalid("channel.origin_headers", &error.to_string()))?;
    Ok(())
}

pub(super) fn check_role(role: i32) -> Result<bool, ChannelError> {
    match v1::PeerRole::try_from(role) {
        Ok(v1::PeerRole::Relay) => Ok(true),
        Ok(v1::PeerRole::Unspecified | v1::PeerRole::Contributor | v1::PeerRole::Consumer) => {
            Ok(false)
        }
        Err(_unknown) => Err(invalid("role", "must be CONTRIBUTOR, CONSUMER or RELAY")),
    }
}

pub(super) fn check_uri(faults: &mut Faults, field: &str, text: &str) {
    let is_web = |url: Url| matches!(url.scheme(), "http" | "https") && url.has_host();
    let problem = if text.is_empty() {
        "is missing".to_owned()
    } else if text.chars().any(char::is_control) {
        "contains control characters".to_owned()
    } else if espalier_process::has_invisible(text.trim_ascii()) {
        "has invisible characters, such as direction marks".to_owned()
    } else if text.len() > MAX_URI {
        format!("is longer than {MAX_URI} bytes")
    } else if !Url::parse(text).is_ok_and(is_web) {
        format!("is not an http(s) URI: `{}`", short(text))
    } else {
        return;
    };
    faults.add(field, problem);
}

pub(super) fn check_ttl(ttl: Option<prost_types::Duration>) -> Result<Duration, ChannelError> {
    let ttl = ttl.ok_or_else(|| invalid("ttl", "is missing"))?;
    let ttl = Duration::try_from(ttl).map_err(|_| invalid("ttl", "is not a valid duration"))?;
    if ttl < Duration::from_secs(1) || ttl > MAX_TTL {
        return Err(invalid("ttl", "is not between one second and 30 days"));
    }
    Ok(ttl)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uris_are_http_with_a_host() {
        for (uri, good) in [
            ("http://example.org/live.m3u8", true),
            (" http://example.org/live.m3u8 ", true),
            ("\u{a0}http://example.org/live.m3u8", false),
            ("http://example.org/live.m3u8\u{200e}", false),
            ("https://[::1]:8443/a?b=c", true),
            ("", false),
            ("ftp://example.org/x", false),
            ("file:///etc/passwd", false),
            ("http://", false),
            ("http://example.org/a\u{1b}[2J", false),
            ("http://example.org/a\nb", false),
            ("/live.m3u8", false),
            ("javascript:alert(1)", false),
        ] {
            let mut faults = Faults::default();
            check_uri(&mut faults, "uri", uri);
            assert_eq!(faults.0.is_empty(), good, "{uri}");
        }
    }

    #[test]
    fn lifetimes_have_limits() {
        let ttl =
            |seconds, nanos| check_ttl(Some(prost_types::Duration { seconds, nanos })).is_ok();
        for (seconds, nanos, good) in [
            (1, 0, true),
            (30 * 86_400, 0, true),
            (0, 0, false),
            (30 * 86_400, 1, false),
            (-1, 0, false),
        ] {
            assert_eq!(ttl(seconds, nanos), good, "{seconds}.{nanos}");
        }
        assert!(check_ttl(None).is_err());
    }
}
