//! Blocking reloads and delta updates of playlists.

use axum::body::Bytes;
use espalier_media::hls::samples::delta_update;

use crate::resource::Resource;

/// A line in the playlists of an origin that refuses requests which it should hold.
pub const REFUSES: &str = "# refuses to wait";

/// Returns whether a playlist lists this segment or part. Returns `true` for other resources.
pub(crate) fn lists(resource: Option<&Resource>, number: u64, part: Option<u64>) -> bool {
    let Some(Resource::Bytes(text)) = resource else {
        return true;
    };
    let text = String::from_utf8_lossy(text);
    text.contains(REFUSES)
        || text.contains("# does not wait")
        || text.contains("#EXT-X-ENDLIST")
        || text.contains(&format!("{number}.ts\n"))
        || part.is_some_and(|part| text.contains(&format!("# has {number}.{part}\n")))
}

/// Returns a delta update, if the playlist supports it and is long enough.
pub(crate) fn without_known(text: &Bytes) -> Bytes {
    let text = String::from_utf8_lossy(text);
    let boundary = text
        .split("CAN-SKIP-UNTIL=")
        .nth(1)
        .and_then(|rest| rest.split([',', '\n']).next()?.parse().ok());
    match boundary {
        Some(boundary) => Bytes::from(delta_update(&text, boundary)),
        None => Bytes::from(text.into_owned()),
    }
}
