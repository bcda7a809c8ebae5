//! Adds parts to a playlist that lists only whole segments. The parts are those that were found
//! while the segments were being written.

use std::collections::VecDeque;
use std::fmt::Write as _;

use espalier_media::hls::{self, MediaPlaylist, Segment, Variables};

use super::segment::{CutPart, PART};
use crate::fetch::FetchError;

/// The number of complete segments whose parts are listed.
const IN_PARTS: usize = 4;

/// The origin's own playlist.
#[derive(Debug)]
pub(super) struct Listing {
    text: String,
    /// The URL from which the playlist was read.
    pub(super) base: String,
    playlist: MediaPlaylist,
}

impl Listing {
    /// Reads a playlist. Returns `None` if its segments cannot be cut: it is not a media playlist,
    /// has ended, or lists parts itself, its segments are encrypted or have no init section, or the
    /// URL of its next segment is unknown.
    pub(super) fn read(text: &[u8], base: &str) -> Option<Self> {
        let playlist = hls::parse_media_playlist(text, base, &Variables::new()).ok()?;
        let newest = playlist.segments.last()?;
        let encrypted = newest.key_lines.iter().any(|line| !line.contains("METHOD=NONE"));
        let can_be_cut = playlist.numbered
            && !playlist.ended
            && playlist.parts.is_empty()
            && newest.init.is_some()
            && newest.byte_range.is_none()
            && !encrypted;
        let listing = Self {
            text: String::from_utf8_lossy(text).into_owned(),
            base: base.to_owned(),
            playlist,
        };
        (can_be_cut && listing.next().is_some()).then_some(listing)
    }

    /// Returns the newest segment.
    pub(super) fn newest(&self) -> Option<&Segment> {
        self.playlist.segments.last()
    }

    /// Returns the URL of the segment that is being written. Either the playlist contains it
    /// (`EXT-X-PREFETCH`), or it follows from the URLs of the last two segments.
    pub(super) fn next(&self) -> Option<String> {
        let mut lines = self.text.lines();
        let named = lines.find_map(|line| line.trim().strip_prefix("#EXT-X-PREFETCH:"));
        if let Some(named) = named {
            let base = url::Url::parse(&self.base).ok()?;
            return Some(base.join(named).ok()?.to_string());
        }
        match self.playlist.segments.as_slice() {
            [.., before, last] => following_url(&before.uri, &last.uri),
            _ => None,
        }
    }

    /// Returns `None` if the playlist does not list the segment. Otherwise returns whether the
    /// segment has the same init section, keys and discontinuity sequence number as the one before
    /// it. If it does not, parts that were published earlier lack this change.
    pub(super) fn lists(&self, uri: &str) -> Option<bool> {
        let segments = &self.playlist.segments;
        let at = segments.iter().position(|segment| segment.uri == uri)?;
        let continues = at.checked_sub(1).is_some_and(|before| {
            let (before, own) = (&segments[before], &segments[at]);
            before.init == own.init
                && before.key_lines == own.key_lines
                && before.discontinuity_sequence == own.discontinuity_sequence
        });
        Some(continues)
    }
}

/// The origin's playlist and the parts to add to it.
#[derive(Debug)]
pub(super) struct CutPlaylist {
    pub(super) listing: Listing,
    /// Why the origin's playlist cannot be read at the moment.
    pub(super) failure: Option<FetchError>,
    /// The URLs and the parts of the newest complete segments.
    complete: VecDeque<(String, Vec<CutPart>)>,
    /// The URL and the parts of the segment that is being written.
    growing: Option<(String, Vec<CutPart>)>,
    /// The duration of the longest part so far, in seconds.
    longest: f64,
}

impl CutPlaylist {
    pub(super) fn new(listing: Listing) -> Self {
        Self { listing, failure: None, complete: VecDeque::new(), growing: None, longest: PART }
    }

    /// Replaces the origin's playlist. The segment that was being written has no parts any more.
    pub(super) fn update(&mut self, listing: Listing) {
        if listing.playlist.last_sequence() < self.listing.playlist.last_sequence() {
            // A restarted packager may use the URLs again, for other segments.
            self.complete.clear();
        }
        self.listing = listing;
        self.growing = None;
    }

    /// Adds the parts of a complete segment. They may not have been listed while it was written.
    pub(super) fn add_complete(&mut self, uri: String, parts: Vec<CutPart>) {
        self.measure(&parts);
        self.complete.push_back((uri, parts));
        if self.complete.len() > IN_PARTS {
            self.complete.pop_front();
        }
    }

    /// Sets the parts of the segment that is being written.
    pub(super) fn set_growing(&mut self, uri: &str, parts: &[CutPart]) {
        self.measure(parts);
        self.growing = Some((uri.to_owned(), parts.to_vec()));
    }

    fn measure(&mut self, parts: &[CutPart]) {
        let durations = parts.iter().map(|part| part.seconds);
        self.longest = durations.fold(self.longest, f64::max);
    }

    /// Returns whether the playlist lists a segment or, if `part` is given, this part of it.
    pub(super) fn lists(&self, sequence: u64, part: Option<u64>) -> bool {
        let last = self.listing.playlist.last_sequence().unwrap_or(0);
        let growing = self.growing.as_ref().map_or(0, |(_, parts)| parts.len() as u64);
        last >= sequence || last + 1 == sequence && part.is_some_and(|part| part < growing)
    }

    /// Returns the text of the playlist with its parts.
    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        let mut segments = self.listing.playlist.segments.iter();
        let mut control = String::from("CAN-BLOCK-RELOAD=YES");
        for line in self.listing.text.lines().map(str::trim) {
            if let Some(own) = line.strip_prefix("#EXT-X-SERVER-CONTROL:") {
                control.extend([",", own]);
            }
        }
        // Each addition is written once, however often the origin repeats the line that it follows.
        let (mut control, mut complete) = (Some(control), Vec::from_iter(&self.complete));
        for line in self.listing.text.lines().map(str::trim) {
            let is_replaced = ["#EXT-X-SERVER-CONTROL:", "#EXT-X-PREFETCH:"];
            if line.is_empty() || is_replaced.iter().any(|tag| line.starts_with(tag)) {
                continue;
            }
            if !line.starts_with('#')
                && let Some(segment) = segments.next()
                && let Some(at) = complete.iter().position(|(uri, _)| *uri == segment.uri)
            {
                let (uri, parts) = complete.remove(at);
                write_parts(&mut text, uri, parts);
            }
            text += line;
            text.push('\n');
            if line.trim_start_matches('\u{feff}') == "#EXTM3U"
                && let Some(control) = control.take()
            {
                // No part may be longer than the target, so it is rounded up.
                let target = (self.longest * 1_000.0 - 1e-6).ceil() / 1_000.0;
                let _infallible = writeln!(
                    text,
                    "#EXT-X-SERVER-CONTROL:{control},PART-HOLD-BACK={:.3}\n\
                     #EXT-X-PART-INF:PART-TARGET={target:.3}",
                    3.0 * target
                );
            }
        }
        if let Some((uri, parts)) = &self.growing {
            write_parts(&mut text, uri, parts);
        }
        text
    }
}

fn write_parts(text: &mut String, uri: &str, parts: &[CutPart]) {
    for part in parts {
        let independent = if part.independent { ",INDEPENDENT=YES" } else { "" };
        let _infallible = writeln!(
            text,
            "#EXT-X-PART:DURATION={:.5},URI=\"{uri}\",BYTERANGE=\"{}@{}\"{independent}",
            part.seconds, part.length, part.offset
        );
    }
}

/// Returns the URL that follows two URLs which differ in one number: `seg-11.m4s` after
/// `seg-09.m4s` and `seg-10.m4s`.
fn following_url(before: &str, last: &str) -> Option<String> {
    let (before, last) = (tokens(before), tokens(last));
    if before.len() != last.len() {
        return None;
    }
    let mut differing = (0..last.len()).filter(|at| before[*at] != last[*at]);
    let (at, None) = (differing.next()?, differing.next()) else {
        return None;
    };
    let number = |text: &str| text.parse::<u64>().ok();
    let (first, second) = (number(before[at])?, number(last[at])?);
    let next = second.checked_add(second.checked_sub(first)?)?;
    let width = last[at].len();
    let next = format!("{next:0width$}");
    let tokens = last
        .iter()
        .enumerate()
        .map(|(place, token)| if place == at { next.as_str() } else { token });
    Some(tokens.collect())
}

/// Splits a text into runs of digits and runs of other characters.
fn tokens(text: &str) -> Vec<&str> {
    text.as_bytes()
        .chunk_by(|one, other| one.is_ascii_digit() == other.is_ascii_digit())
        .scan(0, |begin, token| {
            let from = *begin;
            *begin += token.len();
            Some(&text[from..*begin])
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: &str = "http://cdn.example/live/index.m3u8";

    fn plain(extra: &str) -> String {
        format!(
            "#EXTM3U\r\n#EXT-X-TARGETDURATION:2\r\n#EXT-X-SERVER-CONTROL:HOLD-BACK=6\r\n#EXT-X-MEDIA-SEQUENCE:7\r\n\
             #EXT-X-MAP:URI=\"init.mp4\"\r\n#EXTINF:2,\r\n7.m4s\r\n#EXTINF:2,\r\n8.m4s\r\n{extra}"
        )
    }

    fn listing(text: &str) -> Option<Listing> {
        Listing::read(text.as_bytes(), BASE)
    }

    #[test]
    fn the_next_url_follows_from_two() {
        for (before, last, next) in [
            ("a/seg-09.m4s?t=5", "a/seg-10.m4s?t=5", Some("a/seg-11.m4s?t=5")),
            ("v2/099.m4s", "v2/100.m4s", Some("v2/101.m4s")),
            ("t180000.m4s", "t360000.m4s", Some("t540000.m4s")),
            ("1.m4s?t=5", "2.m4s?t=6", None),
            ("a.m4s", "b.m4s", None),
            ("2.m4s", "1.m4s", None),
            ("1.m4s", "1.m4s", None),
            ("ü1.m4s", "ü2.m4s", Some("ü3.m4s")),
        ] {
            assert_eq!(following_url(before, last).as_deref(), next, "{last}");
        }
    }

    #[test]
    fn playlists_that_cannot_be_cut_are_left_alone() {
        let next = |text: &str| listing(text).and_then(|it| it.next());
        let counted = Some("http://cdn.example/live/9.m4s".to_owned());
        assert_eq!(next(&plain("")), counted);
        let named = Some("http://cdn.example/live/next.m4s".to_owned());
        assert_eq!(next(&plain("#EXT-X-PREFETCH:next.m4s\r\n")), named);
        for (what, text) in [
            ("it has ended", plain("#EXT-X-ENDLIST\r\n")),
            (
                "it is encrypted",
                plain("").replace("#EXTINF", "#EXT-X-KEY:METHOD=AES-128,URI=\"k\"\n#EXTINF"),
            ),
            ("it has no init section", plain("").replace("#EXT-X-MAP", "#EXT-X-OTHER")),
            (
                "it has parts",
                plain("#EXT-X-PART:DURATION=0.5,URI=\"9.0.m4s\"\n")
                    .replace("#EXTM3U", "#EXTM3U\n#EXT-X-PART-INF:PART-TARGET=0.5"),
            ),
            ("the next URL is unknown", plain("").replace("7.m4s", "x.m4s")),
            (
                "it is a master playlist",
                "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\na.m3u8\n".to_owned(),
            ),
        ] {
            assert!(listing(&text).is_none(), "{what}: {text}");
        }
    }

    #[test]
    fn repeated_lines_do_not_repeat_what_is_added() {
        let text = plain(&"#EXTM3U\n#EXTINF:2,\n8.m4s\n".repeat(100)) + "#EXT-X-PREFETCH:9.m4s";
        let mut playlist = CutPlaylist::new(listing(&text).unwrap());
        playlist.add_complete("http://cdn.example/live/8.m4s".to_owned(), vec![CutPart::default()]);
        for tag in ["#EXT-X-SERVER-CONTROL:", "#EXT-X-PART:"] {
            assert_eq!(playlist.text().matches(tag).count(), 1, "{tag}");
        }
    }

    #[test]
    fn the_text_is_a_playlist_with_parts() {
        let part = |number: u64| CutPart {
            offset: number * 100,
            length: 100,
            seconds: 0.5,
            independent: number == 0,
        };
        let address = |name: &str| format!("http://cdn.example/live/{name}.m4s");
        let mut playlist = CutPlaylist::new(listing(&plain("")).unwrap());
        playlist.add_complete(address("8"), (0..4).map(part).collect());
        playlist.set_growing(&address("9"), &[part(0)]);
        assert!(playlist.lists(8, None) && playlist.lists(9, Some(0)));
        assert!(
            !playlist.lists(9, None) && !playlist.lists(9, Some(1)) && !playlist.lists(10, Some(0))
        );
        let text = playlist.text();
        let read = hls::parse_media_playlist(text.as_bytes(), BASE, &Variables::new()).unwrap();
        let places = read.parts.iter().map(|part| (part.sequence, part.number));
        assert_eq!(places.collect::<Vec<_>>(), [(8, 0), (8, 1), (8, 2), (8, 3), (9, 0)]);
        assert!(read.blocks_reload && text.contains("HOLD-BACK=6"));
        assert_eq!(read.parts[1].uri, address("8"));
        assert_eq!(read.parts[1].byte_range.map(|it| it.offset), Some(100));
        assert_eq!(read.segments.len(), 2);
    }

    #[test]
    fn no_part_is_longer_than_the_target() {
        for (seconds, count) in [(0.1, 20), (0.5, 4), (8.0 / 15.0, 4), (1.0, 2)] {
            // The segment lasts two seconds.
            let parts = vec![CutPart { length: 100, seconds, ..CutPart::default() }; count];
            let address = |name: &str| format!("http://cdn.example/live/{name}.m4s");
            let mut complete = CutPlaylist::new(listing(&plain("")).unwrap());
            complete.add_complete(address("8"), parts.clone());
            let mut growing = CutPlaylist::new(listing(&plain("")).unwrap());
            growing.set_growing(&address("9"), &parts);
            for text in [complete.text(), growing.text()] {
                let read =
                    hls::parse_media_playlist(text.as_bytes(), BASE, &Variables::new()).unwrap();
                let target = read.part_target.unwrap();
                let longest = read.parts.iter().map(|part| part.duration).max().unwrap();
                assert!(longest <= target, "{longest:?} > {target:?}");
            }
        }
    }

    #[test]
    fn a_restarted_packager_may_use_urls_again() {
        let parts = vec![CutPart::default()];
        let mut playlist = CutPlaylist::new(listing(&plain("")).unwrap());
        playlist.add_complete("http://cdn.example/live/8.m4s".to_owned(), parts);
        playlist.update(listing(&plain("#EXTINF:2,\n9.m4s\n")).unwrap());
        assert!(playlist.text().contains("#EXT-X-PART:"));
        let restarted = plain("").replace("SEQUENCE:7", "SEQUENCE:0");
        playlist.update(listing(&restarted).unwrap());
        assert!(!playlist.text().contains("#EXT-X-PART:"));
    }

    #[test]
    fn a_change_that_begins_with_a_segment_is_noticed() {
        let address = "http://cdn.example/live/8.m4s";
        assert_eq!(listing(&plain("")).unwrap().lists(address), Some(true));
        assert_eq!(listing(&plain("")).unwrap().lists("9.m4s"), None);
        let cut = plain("").replace("8.m4s", "#EXT-X-DISCONTINUITY\n8.m4s");
        assert_eq!(listing(&cut).unwrap().lists(address), Some(false));
    }
}
