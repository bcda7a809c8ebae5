//! Decides whether the segments of a playlist have reliable numbers.
//!
//! Without `EXT-X-MEDIA-SEQUENCE` the numbers start at 0, which is correct only until the origin
//! removes a segment. Some packagers write the tag from then on. Others never write it, and then
//! nobody can tell which segments are new. The numbers are therefore used only after the first
//! segment has stayed for two target durations.
//!
//! Other packagers write the tag, but do not increase the number when they remove a segment.

use std::time::Duration;

use espalier_media::ByteRange;
use espalier_media::hls::MediaPlaylist;

use crate::numbering::identity;

/// The last playlists of one track.
#[derive(Debug, Default)]
pub(crate) struct Unnumbered {
    /// The value of `EXT-X-MEDIA-SEQUENCE` in the last playlist, if it had one.
    number: Option<u64>,
    /// The segments of the last playlist.
    listed: Vec<(String, Option<ByteRange>)>,
    /// The time since which the first segment has been the same.
    since: Duration,
    /// Whether the origin has removed a segment.
    removes: bool,
}

/// Whether the numbers of a playlist's segments are reliable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Numbers {
    Known,
    /// A later playlist will show it.
    Unclear,
    Unknown,
}

impl Unnumbered {
    /// Judges the next playlist. `is_followed` says whether segments of the track have been signed.
    pub(crate) fn judge(
        &mut self,
        playlist: &MediaPlaylist,
        is_followed: bool,
        now: Duration,
    ) -> Numbers {
        let segments = playlist.segments.iter();
        let listed: Vec<_> =
            segments.map(|it| (identity(&it.uri).to_owned(), it.byte_range)).collect();
        let Some(first) = listed.first() else {
            return Numbers::Known;
        };
        if playlist.ended || playlist.lists_all {
            return Numbers::Known;
        }
        let number = playlist.numbered.then_some(playlist.media_sequence);
        if number != self.number {
            *self = Self { number, since: now, ..Self::default() };
        }
        match self.listed.iter().position(|known| known == first) {
            Some(0) => {}
            Some(_) => self.removes = true,
            // All segments are others, so the origin has restarted.
            None => {
                *self = Self { number, since: now, ..Self::default() };
            }
        }
        self.listed = listed;
        if self.removes {
            Numbers::Unknown
        } else if playlist.numbered
            || is_followed
            || now >= self.since + playlist.target_duration * 2
        {
            Numbers::Known
        } else {
            Numbers::Unclear
        }
    }
}

#[cfg(test)]
mod tests {
    use espalier_media::hls::{Variables, parse_media_playlist};

    use super::*;

    fn playlist(names: &[&str]) -> MediaPlaylist {
        playlist_with("", names)
    }

    fn playlist_with(tags: &str, names: &[&str]) -> MediaPlaylist {
        let lines = names.iter().map(|name| format!("#EXTINF:2,\n{name}.ts\n"));
        let head = format!("#EXTM3U\n#EXT-X-TARGETDURATION:2\n{tags}");
        let text = head + &lines.collect::<String>();
        let base = "http://origin.example/live.m3u8";
        parse_media_playlist(text.as_bytes(), base, &Variables::new()).expect("a playlist")
    }

    #[test]
    fn segments_are_numbered_until_one_is_removed_or_the_origin_restarts() {
        let mut unnumbered = Unnumbered::default();
        let mut is_followed = false;
        for (second, names, expected) in [
            (0, ["a0", "a1"], Numbers::Unclear),
            (3, ["a0", "a1"], Numbers::Unclear),
            (4, ["a0", "a1"], Numbers::Known),
            (5, ["a0", "a1"], Numbers::Known),
            (6, ["a1", "a2"], Numbers::Unknown),
            (7, ["a1", "a2"], Numbers::Unknown),
            (8, ["b0", "b1"], Numbers::Known),
            (9, ["b1", "b2"], Numbers::Unknown),
        ] {
            let now = Duration::from_secs(second);
            let numbers = unnumbered.judge(&playlist(&names), is_followed, now);
            assert_eq!(numbers, expected, "after {second} s");
            is_followed |= numbers == Numbers::Known;
        }
    }

    #[test]
    fn a_number_that_stays_while_segments_are_removed_is_not_reliable() {
        let mut unnumbered = Unnumbered::default();
        for (number, names, expected) in [
            (0, ["a0", "a1"], Numbers::Known),
            (0, ["a0", "a1"], Numbers::Known),
            (0, ["a1", "a2"], Numbers::Unknown),
            (0, ["a1", "a2"], Numbers::Unknown),
            (0, ["a2", "a3"], Numbers::Unknown),
            // The packager was restarted with other options.
            (0, ["b0", "b1"], Numbers::Known),
            (1, ["b1", "b2"], Numbers::Known),
            (5, ["b5", "b6"], Numbers::Known),
        ] {
            let tag = format!("#EXT-X-MEDIA-SEQUENCE:{number}\n");
            let playlist = playlist_with(&tag, &names);
            let numbers = unnumbered.judge(&playlist, true, Duration::ZERO);
            assert_eq!(numbers, expected, "{number}, {names:?}");
        }
    }
}
