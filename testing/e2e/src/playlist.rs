//! A minimal parser for media playlists, sufficient to follow a stream like a player.
//!
//! It is independent of Espalier's own parser, which is under test.

/// A segment in a media playlist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Media sequence number.
    pub sequence: u64,
    /// URI as written in the playlist.
    pub uri: String,
    /// URI of the segment's init section, as written in the playlist.
    pub init: Option<String>,
    /// Duration from `EXTINF`, in milliseconds.
    pub duration_ms: u64,
    /// Whether the segment has an `EXT-X-PROGRAM-DATE-TIME` tag.
    pub dated: bool,
    /// Whether the segment has an `EXT-X-DISCONTINUITY` tag.
    pub discontinuity: bool,
}

/// The content of a media playlist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Playlist {
    /// The segments, oldest first.
    pub segments: Vec<Listed>,
    /// Whether the playlist has an `EXT-X-ENDLIST` tag.
    pub ended: bool,
}

/// Parses a media playlist. Returns `None` if the text is not a valid playlist.
#[must_use]
pub fn parse(text: &str) -> Option<Playlist> {
    let mut lines = text.lines().map(str::trim);
    if lines.next() != Some("#EXTM3U") {
        return None;
    }
    let mut playlist = Playlist::default();
    let mut sequence = 0;
    let mut init = None;
    let mut duration_ms = 0;
    let mut dated = false;
    let mut discontinuity = false;
    for line in lines.filter(|line| !line.is_empty()) {
        if let Some(value) = line.strip_prefix("#EXT-X-MEDIA-SEQUENCE:") {
            sequence = value.parse().ok()?;
        } else if let Some(value) = line.strip_prefix("#EXTINF:") {
            duration_ms = milliseconds(value.split(',').next()?)?;
        } else if let Some(attributes) = line.strip_prefix("#EXT-X-MAP:") {
            let (_, rest) = attributes.split_once("URI=\"")?;
            init = Some(rest.split('"').next()?.to_owned());
        } else if line.starts_with("#EXT-X-PROGRAM-DATE-TIME:") {
            dated = true;
        } else if line == "#EXT-X-DISCONTINUITY" {
            discontinuity = true;
        } else if line == "#EXT-X-ENDLIST" {
            playlist.ended = true;
        } else if !line.starts_with('#') {
            let uri = line.to_owned();
            let init = init.clone();
            playlist.segments.push(Listed {
                sequence,
                uri,
                init,
                duration_ms,
                dated,
                discontinuity,
            });
            sequence += 1;
            (duration_ms, dated, discontinuity) = (0, false, false);
        }
    }
    Some(playlist)
}

/// Converts seconds to milliseconds without floating point: "2.000000" → 2000.
fn milliseconds(seconds: &str) -> Option<u64> {
    let (whole, fraction) = seconds.split_once('.').unwrap_or((seconds, ""));
    let digits: String = fraction.chars().chain("000".chars()).take(3).collect();
    Some(whole.parse::<u64>().ok()? * 1000 + digits.parse::<u64>().ok()?)
}

/// Returns the URIs of the media playlists in a master playlist, in order. Returns an empty list
/// for other texts.
#[must_use]
pub fn variants(text: &str) -> Vec<String> {
    let mut after_variant = false;
    let mut found = Vec::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        if after_variant && !line.starts_with('#') {
            found.push(line.to_owned());
        }
        after_variant = line.starts_with("#EXT-X-STREAM-INF:");
    }
    found
}

#[cfg(test)]
mod tests {
    use super::{Listed, Playlist, parse, variants};

    #[test]
    fn reads_what_a_player_needs() {
        let text = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:41\n\
                    #EXT-X-MAP:URI=\"1-41-init.mp4\"\n#EXTINF:2.000000,\n\
                    #EXT-X-PROGRAM-DATE-TIME:2026-01-01T00:00:00.000+0000\n1-41.m4s\n\
                    #EXT-X-DISCONTINUITY\n#EXTINF:1.96,\n1-42.m4s\n#EXT-X-ENDLIST\n";
        let segment = |sequence, uri: &str, duration_ms, dated, discontinuity| Listed {
            sequence,
            uri: uri.to_owned(),
            init: Some("1-41-init.mp4".to_owned()),
            duration_ms,
            dated,
            discontinuity,
        };
        let segments = vec![
            segment(41, "1-41.m4s", 2000, true, false),
            segment(42, "1-42.m4s", 1960, false, true),
        ];
        assert_eq!(parse(text), Some(Playlist { segments, ended: true }));
    }

    #[test]
    fn refuses_what_is_no_playlist() {
        for text in
            ["", "<html>", "#EXTM3U\n#EXTINF:abc,\na.ts", "#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:-1"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn reads_the_variants_of_a_master() {
        let text = "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nv0/index.m3u8\n\n\
                    #EXT-X-STREAM-INF:BANDWIDTH=2\nv1/index.m3u8\n";
        assert_eq!(variants(text), ["v0/index.m3u8", "v1/index.m3u8"]);
        assert!(variants("#EXTM3U\n#EXTINF:2,\na.ts").is_empty());
    }
}
