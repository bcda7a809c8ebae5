//! Finds the comments and unknown tags before the first segment that apply to the whole playlist.
//!
//! By its position alone, such a line could also belong to the first segment. It applies to the
//! whole playlist if it is written before the first segment again after that segment has changed,
//! and is not written before the second segment.

use std::collections::BTreeSet;

use espalier_media::hls::{MediaPlaylist, Segment};

/// Tags that apply to one segment, or to the media from that segment on.
const OF_SEGMENTS: &[&str] = &[
    "#EXTINF",
    "#EXT-X-DISCONTINUITY",
    "#EXT-X-PROGRAM-DATE-TIME",
    "#EXT-X-GAP",
    "#EXT-X-BITRATE",
    "#EXT-X-CUE",
];

/// The lines that stay at the head of a playlist while its segments change.
#[derive(Debug, Default)]
pub(crate) struct LastingLines {
    /// The sequence number of the last playlist's first segment, and the lines that only that
    /// segment had.
    last: Option<(u64, Vec<String>)>,
    lines: Vec<String>,
}

impl LastingLines {
    /// Updates the lines with the next playlist.
    pub(crate) fn read(&mut self, playlist: &MediaPlaylist) {
        let [first, second, ..] = playlist.segments.as_slice() else {
            return;
        };
        let said = said_before(first, second);
        if let Some((sequence, before)) = &self.last
            && *sequence != first.sequence
        {
            let before: BTreeSet<_> = before.iter().collect();
            let lasting = said.iter().filter(|line| before.contains(line));
            self.lines = lasting.cloned().collect();
        }
        self.last = Some((first.sequence, said));
    }

    /// Returns the lines that apply to the whole playlist, in their order.
    pub(crate) fn lines(&self) -> impl Iterator<Item = String> + '_ {
        self.lines.iter().cloned()
    }
}

fn said_before(first: &Segment, second: &Segment) -> Vec<String> {
    let of_segment = |line: &str| OF_SEGMENTS.iter().any(|tag| line.starts_with(tag));
    let (lines, repeated) = (first.lines.iter(), BTreeSet::from_iter(&second.lines));
    lines.filter(|line| !of_segment(line) && !repeated.contains(line)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use espalier_media::hls;

    use super::*;

    fn playlist(first: u64, head: &str) -> MediaPlaylist {
        let mut text =
            format!("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:{first}\n{head}");
        for sequence in first..first + 4 {
            let note = if sequence == 4 { "#note on 4\n" } else { "" };
            text += &format!("{note}#on-each\n#EXTINF:2,\n{sequence}.ts\n");
        }
        let base = "http://origin.example/live.m3u8";
        hls::parse_media_playlist(text.as_bytes(), base, &hls::Variables::new())
            .expect("a playlist")
    }

    #[test]
    fn constant_lines_belong_to_the_playlist() {
        let mut lasting = LastingLines::default();
        let mut after = |first, head| {
            lasting.read(&playlist(first, head));
            lasting.lines().collect::<Vec<_>>()
        };
        assert!(after(2, "#WV-X 1\n").is_empty());
        assert!(after(2, "#WV-X 1\n").is_empty(), "nothing has changed yet");
        assert_eq!(after(3, "#WV-X 1\n"), ["#WV-X 1"]);
        assert_eq!(after(4, "#WV-X 1\n"), ["#WV-X 1"]);
        assert!(after(5, "").is_empty());
    }
}
