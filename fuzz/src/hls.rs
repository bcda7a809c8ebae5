//! The input is the playlist's own URL in one line, and then versions of the playlist. A form feed
//! separates them. Each may be a delta update of the one before, and imports the variables of the
//! last master playlist.

use espalier_media::hls::{self, MediaPlaylist, Playlist, Variables};
use espalier_media::limits::{MAX_SEGMENTS, MAX_TRACKS, MAX_URI_LEN};
use espalier_media::{Descriptor, ObjectHasher, ObjectKey, TrackIndex};

const VERSIONS: usize = 3;

pub(crate) fn run(input: &[u8]) {
    let mut pieces = input.splitn(2, |byte| *byte == b'\n');
    let base = String::from_utf8_lossy(pieces.next().unwrap_or_default());
    let versions = pieces.next().unwrap_or_default().splitn(VERSIONS, |byte| *byte == b'\x0c');
    let (mut variables, mut known) = (Variables::new(), None);
    for body in versions {
        drop(hls::rewrite(body, &base, &variables, |_, uri| uri.to_owned()));
        if let Ok(update) = hls::parse_update(body, &base, &variables, known.take()) {
            check(&update.playlist);
            render(&update.playlist);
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

/// Describes the playlist as a signer does, and renders it as a peer does.
fn render(playlist: &MediaPlaylist) {
    let (track, hashed) = (TrackIndex(0), ObjectHasher::new().finish());
    let header = playlist.header(track, 0, playlist.media_sequence, 0);
    let uri = |key: &ObjectKey, extension: &str| key.file_name(extension);
    let mut descriptors: Vec<Descriptor> = Vec::new();
    for run in playlist.segments.chunk_by(|one, next| one.init == next.init) {
        let (init, first) = (run[0].init.as_ref(), run[0].sequence);
        descriptors.extend(init.map(|it| it.descriptor(track, 0, first, hashed.clone())));
        let init = init.map(|_| first);
        descriptors.extend(run.iter().map(|it| it.descriptor(track, 0, init, hashed.clone())));
    }
    let text = hls::render_media_playlist(&header, &descriptors, uri);
    let uris = text.lines().filter(|line| !line.starts_with('#'));
    assert_eq!(uris.count(), playlist.segments.len());

    let track = track.parts();
    let parts = playlist.parts.iter().map(|it| it.descriptor(track, 0, None, hashed.clone()));
    let closings = playlist.segments.iter().map(|it| it.closing(track, 0, None));
    descriptors = parts.chain(closings).collect();
    drop(hls::render_low_latency(&header, &descriptors, uri));
}
