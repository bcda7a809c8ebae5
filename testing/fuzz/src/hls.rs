//! The input is the playlist's own URL in one line, and then versions of the playlist. A form feed
//! separates them. Each may be a delta update of the one before, and imports the variables of the
//! last master playlist.

use espalier_media::hls::{self, MediaPlaylist, Playlist, Variables};
use espalier_media::limits::{MAX_SEGMENTS, MAX_TRACKS, MAX_URI_LEN};

const VERSIONS: usize = 3;

pub(crate) fn run(input: &[u8]) {
    let mut pieces = input.splitn(2, |byte| *byte == b'\n');
    let base = String::from_utf8_lossy(pieces.next().unwrap_or_default());
    let versions = pieces.next().unwrap_or_default().splitn(VERSIONS, |byte| *byte == b'\x0c');
    let mut variables = Variables::new();
    let mut known = None;
    for body in versions {
        let numbers =
            hls::Renumbering { media_sequence: 1, discontinuity_sequence: 1, begins_run: true };
        for numbers in [None, Some(numbers)] {
            let text =
                hls::rewrite(body, &base, &variables, numbers, |_, uri| Some(uri.to_owned()));
            drop(hls::pathways(&text.unwrap_or_default()));
        }
        if let Ok(update) = hls::parse_update(body, &base, &variables, known.take()) {
            check(&update.playlist);

            known = Some(update.playlist);
        } else if let Ok(Playlist::Master(master)) = hls::parse(body, &base) {
            assert!((1..=MAX_TRACKS).contains(&master.tracks.len()));
            assert!(master.playlist(&["name"; MAX_TRACKS]).starts_with("#EXTM3U\n"));
            variables = master.variables;
        }
    }
}

fn check(playlist: &MediaPlaylist) {
    assert!(playlist.segments.len() <= MAX_SEGMENTS);
    for (index, segment) in (0..).zip(&playlist.segments) {
        assert_eq!(segment.sequence.checked_sub(playlist.media_sequence), Some(index));
        assert!(segment.uri.starts_with("http") && segment.uri.len() <= MAX_URI_LEN);
    }
    assert!(playlist.parts.is_sorted_by_key(|part| part.sequence));
}
