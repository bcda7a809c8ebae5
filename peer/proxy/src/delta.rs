//! Delta updates of one media playlist (RFC 8216bis, sections 6.2.5.1 and 6.3.7).
//!
//! The proxy requests them while its player does, and completes them, so the rest of the proxy and the
//! player see only whole playlists. Any other player may need the new tokens in a whole playlist.

use std::sync::Arc;
use std::time::Duration;

use espalier_media::hls::{self, MediaPlaylist, Update, Variables};

use crate::segment_lines;
use crate::urls::split;

/// Date ranges are never skipped, which `v2` would allow.
pub(crate) const DIRECTIVE: &str = "_HLS_skip=YES";
const TAG: &str = "#EXT-X-SKIP:";
/// An update that does not fit costs a second request. After so many in a row, there is a pause.
const MAX_FAILURES: u32 = 3;
const PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Deltas {
    /// Whether the player's last reload asked for a delta update.
    pub(crate) are_wanted: bool,
    known: Option<Known>,
    failures: u32,
    paused_until: Option<Duration>,
}

#[derive(Debug)]
struct Known {
    url: String,
    playlist: Arc<MediaPlaylist>,
    /// Later updates may skip segments that this playlist lacks.
    usable_until: Duration,
}

impl Deltas {
    /// Keeps a whole playlist, if its server offers delta updates.
    pub(crate) fn keep(&mut self, url: &str, update: &Update, now: Duration) {
        let usable_until = update.delivery.skip_until.and_then(|time| now.checked_add(time / 2));
        self.known = usable_until.map(|usable_until| Known {
            url: url.to_owned(),
            playlist: Arc::new(update.playlist.clone()),
            usable_until,
        });
    }

    /// Returns the playlist to complete, if the next request to this URL is for a delta update.
    pub(crate) fn basis(&self, url: &str, now: Duration) -> Option<Arc<MediaPlaylist>> {
        let known = self.known.as_ref()?;
        let is_due = self.are_wanted && Some(now) >= self.paused_until;
        (is_due && known.url == url && now < known.usable_until)
            .then(|| Arc::clone(&known.playlist))
    }

    /// Records whether an update could be completed.
    pub(crate) fn record(&mut self, has_fitted: bool, now: Duration) {
        self.failures = if has_fitted { 0 } else { self.failures.saturating_add(1) };
        if self.failures >= MAX_FAILURES {
            self.paused_until = Some(now + PAUSE);
        }
    }
}

/// Returns a response with the segments that it skips, or `None` if they are not known for certain.
pub(crate) fn complete(
    body: &[u8],
    base: &str,
    variables: &Variables,
    known: &MediaPlaylist,
) -> Option<Vec<u8>> {
    let text = String::from_utf8_lossy(body);
    let Some((head, rest)) = text.split_once(TAG) else { return Some(body.to_vec()) };
    let (attributes, tail) = rest.split_once('\n')?;
    let count = attributes.split(',').find_map(|pair| pair.strip_prefix("SKIPPED-SEGMENTS="))?;
    let count: usize = count.trim().parse().ok()?;
    let mut whole = hls::parse_update(body, base, variables, Some(known.clone())).ok()?.playlist;
    // Some servers leave out the init section although they skip no segment.
    let lacks_init =
        count == 0 && whole.segments.first()?.init.is_some() && !text.contains("#EXT-X-MAP");
    // Players accept the numbers only before the first segment.
    if lacks_init || tail.contains("-SEQUENCE:") {
        return None;
    }
    let skipped = whole.segments.get_mut(..count)?;
    if let Some(first) = skipped.first_mut() {
        first.lines.retain(|line| head.lines().all(|written| written.trim() != line));
    }
    let folder = split(base).0.trim_end_matches(|letter| letter != '/');
    for segment in skipped.iter_mut() {
        segment.uri = relative(&segment.uri, folder).to_owned();
    }
    Some([head, &segment_lines::write(skipped), tail].concat().into())
}

/// Returns a URL without the playlist's folder, if it then means the same. Absolute URLs take much longer
/// to parse, and could make a long playlist exceed its limit.
fn relative<'a>(url: &'a str, folder: &str) -> &'a str {
    let is_path =
        |rest: &&str| rest.starts_with(char::is_alphanumeric) && !split(rest).0.contains(':');
    url.strip_prefix(folder).filter(is_path).unwrap_or(url)
}

#[cfg(test)]
mod tests {
    use espalier_media::hls::samples::delta_update;

    use super::*;

    const URL: &str = "http://cdn/live.m3u8";
    const SECOND: Duration = Duration::from_secs(1);

    /// Returns a playlist of ten segments. `tags` returns the further lines of each.
    fn playlist(first: u64, tags: fn(u64, bool) -> String) -> String {
        let head = format!(
            "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-SERVER-CONTROL:CAN-SKIP-UNTIL=6\n\
             #EXT-X-MEDIA-SEQUENCE:{first}\n"
        );
        (first..first + 10).fold(head, |text, number| {
            format!("{text}{}#EXTINF:2,\n{number}.ts\n", tags(number, number == first))
        })
    }

    fn parse(text: &[u8]) -> Update {
        hls::parse_update(text, URL, &Variables::new(), None).unwrap()
    }

    #[test]
    fn a_completed_update_means_the_same_as_the_whole_playlist() {
        let table: [fn(u64, bool) -> String; 5] = [
            |_, _| String::new(),
            |number, _| format!("#EXT-X-PROGRAM-DATE-TIME:2026-01-01T00:00:{:02}Z\n", number * 2),
            |number, is_first| match number {
                5 => "#EXT-X-DISCONTINUITY\n#EXT-X-MAP:URI=\"ad.mp4\",BYTERANGE=\"9@1\"\n".into(),
                _ if is_first => "#EXT-X-MAP:URI=\"init.mp4\"\n".into(),
                _ => String::new(),
            },
            |number, _| match number % 3 {
                0 => "#EXT-X-KEY:METHOD=NONE\n".into(),
                _ => format!("#EXT-X-KEY:METHOD=AES-128,URI=\"key{}\"\n", number / 3),
            },
            |number, _| format!("#EXT-X-BYTERANGE:5@{number}\n"),
        ];
        for tags in table {
            let mut known = parse(playlist(0, tags).as_bytes());
            for first in 1..4 {
                let whole = playlist(first, tags);
                let update = delta_update(&whole, 6.0);
                assert!(update.contains(TAG), "{update}");
                let text = complete(update.as_bytes(), URL, &Variables::new(), &known.playlist);
                known = parse(&text.unwrap());
                assert_eq!(known, parse(whole.as_bytes()), "{update}");
            }
        }
    }

    #[test]
    fn a_url_is_shortened_only_if_it_still_means_the_same() {
        for (url, expected) in [
            ("http://cdn/a/v/1.ts?until=12:00", Some("v/1.ts?until=12:00")),
            ("http://cdn/a/T12:00.ts", None),
            ("http://cdn/a//1.ts", None),
            ("http://cdn/a/?segment=1", None),
            ("http://ads/a/1.ts", None),
        ] {
            assert_eq!(relative(url, "http://cdn/a/"), expected.unwrap_or(url));
        }
    }

    #[test]
    fn updates_are_requested_while_they_are_wanted_and_likely_to_fit() {
        let mut deltas = Deltas::default();
        let update = parse(playlist(0, |_, _| String::new()).as_bytes());
        let now = Duration::from_secs(100);
        deltas.keep(URL, &update, now);
        assert!(deltas.basis(URL, now).is_none(), "the player asks for none");
        deltas.are_wanted = true;
        assert!(deltas.basis(URL, now + SECOND * 2).is_some());
        assert!(deltas.basis(URL, now + SECOND * 3).is_none(), "the playlist is too old");
        assert!(deltas.basis(&format!("{URL}?session=2"), now).is_none());
        for has_fitted in [false, false, true, false, false, false] {
            assert!(deltas.basis(URL, now).is_some());
            deltas.record(has_fitted, now);
        }
        assert!(deltas.basis(URL, now).is_none());
        deltas.keep(URL, &update, now + PAUSE);
        assert!(deltas.basis(URL, now + PAUSE).is_some());
    }
}
