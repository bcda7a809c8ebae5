//! The input is versions of an MPD, which a form feed separates. They are read as a signer does.

use std::future::ready;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use espalier_media::dash::{Answer, Known, Reader, is_mpd};
use espalier_media::hls::{self, Variables};
use futures::FutureExt as _;

const URI: &str = "http://origin.example/live/a.mpd?token=1";
const VERSIONS: usize = 2;
/// The number of segments that a signer asks for.
const LISTED: usize = 16;

pub(crate) fn run(input: &[u8]) {
    let mut reader = Reader::new(URI);
    let mut now = UNIX_EPOCH + Duration::from_secs(1_000);
    for body in input.splitn(VERSIONS, |byte| *byte == b'\x0c').filter(|body| is_mpd(body)) {
        let url = URI.parse().expect("invariant: the constant is a URL");
        let answer =
            Answer { url, body: body.into(), dated: [None, None], sent: now, received: now };
        if let Some(Ok(())) = reader.accept(answer, |_, _| ready(Err(()))).now_or_never() {
            list(&mut reader, now);
        }
        now += Duration::from_secs(30);
    }
}

/// Reads the master playlist, and its first and its last track.
fn list(reader: &mut Reader, now: SystemTime) -> Option<()> {
    let known = Known::default();
    let master = reader.playlist(URI, &known, LISTED, now).ok()?;
    let tracks = hls::parse_master(master.as_bytes(), URI).ok()?.tracks;
    let last = tracks.last()?;
    for uri in [&tracks.first()?.uri, last.backup_uris.last().unwrap_or(&last.uri)] {
        let text = reader.playlist(uri, &known, LISTED, now).ok()?;
        let playlist = hls::parse_media_playlist(text.as_bytes(), URI, &Variables::new()).ok()?;
        assert!((1..=LISTED).contains(&playlist.segments.len()), "{text}");
    }
    Some(())
}
