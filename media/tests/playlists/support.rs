//! Renders playlists from descriptors, as peers do, and compares them with the origin's.

use espalier_media::hls::{self, MediaPlaylist, Variables, render_media_playlist};
use espalier_media::{Descriptor, ObjectHasher, ObjectKey, TrackHeader, TrackIndex};

pub(crate) const BASE: &str = "http://origin.example/live/main/index.m3u8?token=1";

pub(crate) const TRACK: TrackIndex = TrackIndex(4);

pub(crate) fn media(text: &str) -> MediaPlaylist {
    hls::parse_media_playlist(text.as_bytes(), BASE, &Variables::new()).expect("a media playlist")
}

/// Returns what a signer makes of a playlist: the header, and the descriptors in the order of their
/// keys.
pub(crate) fn describe(playlist: &MediaPlaylist) -> (TrackHeader, Vec<Descriptor>) {
    let hashed = || ObjectHasher::new().finish();
    let window = u32::try_from(playlist.segments.len()).expect("few");
    let header = playlist.header(TRACK, 3, playlist.media_sequence, window);
    let mut descriptors: Vec<Descriptor> = Vec::new();
    let mut run = None;
    for segment in &playlist.segments {
        if let Some(init) = &segment.init
            && run.as_ref().is_none_or(|(held, _)| held != init)
        {
            run = Some((init.clone(), segment.sequence));
            descriptors.push(init.descriptor(TRACK, 3, segment.sequence, hashed()));
        }
        let init = run.as_ref().filter(|_| segment.init.is_some()).map(|(_, first)| *first);
        descriptors.push(segment.descriptor(TRACK, 3, init, hashed()));
    }
    (header, descriptors)
}

pub(crate) fn local(key: &ObjectKey, ext: &str) -> String {
    format!("http://origin.example/live/main/{}", key.file_name(ext))
}

pub(crate) fn render(header: &TrackHeader, descriptors: &[Descriptor]) -> String {
    render_media_playlist(header, descriptors, local)
}

/// Returns what must be the same in a peer's playlist: everything except URIs and byte ranges. Init
/// sections are compared by the positions at which they change.
pub(crate) fn essence(playlist: &MediaPlaylist) -> MediaPlaylist {
    let mut essence = playlist.clone();
    // A peer always writes both sequence numbers.
    (essence.numbered, essence.counts_discontinuities) = (true, true);
    let mut runs: Vec<String> = Vec::new();
    for segment in &mut essence.segments {
        segment.uri.clear();
        segment.byte_range = None;
        if let Some(init) = &segment.init {
            let name = format!("{init:?}");
            if runs.last() != Some(&name) {
                runs.push(name);
            }
            segment.init = Some(std::sync::Arc::new(hls::DeclaredInit {
                uri: runs.len().to_string(),
                byte_range: None,
                key_lines: init.key_lines.clone(),
            }));
        }
    }
    essence
}

pub(crate) fn check_round_trip(text: &str) {
    let origin = media(text);
    let (header, descriptors) = describe(&origin);
    let rendered = render(&header, &descriptors);
    let again = media(&rendered);
    assert_eq!(essence(&again), essence(&origin), "{rendered}");
}

pub(crate) const TS: &str = "#EXTM3U
#EXT-X-VERSION:3
#EXT-X-INDEPENDENT-SEGMENTS
#EXT-X-TARGETDURATION:3
#EXT-X-MEDIA-SEQUENCE:17
#EXTINF:2.002000,
seg17.ts
#EXTINF:2.002000,a title, with a comma
/abs/seg18.ts
#EXTINF:1.5
http://cdn.example/seg19.ts
";

pub(crate) const MASTER: &str = "#EXTM3U
#EXT-X-VERSION:6
#EXT-X-SESSION-KEY:METHOD=AES-128,URI=\"session.key\"
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"aac\",NAME=\"English\",LANGUAGE=\"en\",DEFAULT=YES,URI=\"en/audio.m3u8\"
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"aac\",NAME=\"Deutsch\",LANGUAGE=\"de\",URI=\"de/audio.m3u8\"
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"aac-hi\",NAME=\"English\",DEFAULT=YES,URI=\"en/audio.m3u8\"
#EXT-X-MEDIA:TYPE=CLOSED-CAPTIONS,GROUP-ID=\"cc\",NAME=\"CC\",INSTREAM-ID=\"CC1\"
#EXT-X-STREAM-INF:BANDWIDTH=3000000,RESOLUTION=1280x720,AUDIO=\"aac\",CLOSED-CAPTIONS=\"cc\"
720/video.m3u8?t=1
#EXT-X-STREAM-INF:BANDWIDTH=800000,AUDIO=\"aac-hi\"
360/video.m3u8
#EXT-X-STREAM-INF:BANDWIDTH=820000,AUDIO=\"aac\"
360/video.m3u8
#EXT-X-I-FRAME-STREAM-INF:BANDWIDTH=86000,URI=\"720/iframes.m3u8\"
";
