//! Tests that a peer's playlist with parts, rendered from descriptors, matches the origin's.

use espalier_media::hls::{self, MediaPlaylist, Variables, render_low_latency};
use espalier_media::{Descriptor, ObjectHasher, ObjectKey, TrackHeader, TrackIndex};

const BASE: &str = "http://origin.example/live/index.m3u8";
const TRACK: TrackIndex = TrackIndex(4);

const ORIGIN: &str = "#EXTM3U
#EXT-X-VERSION:9
#EXT-X-TARGETDURATION:1
#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1.5,CAN-SKIP-UNTIL=6
#EXT-X-PART-INF:PART-TARGET=0.5
#EXT-X-MEDIA-SEQUENCE:4
#EXT-X-MAP:URI=\"init.mp4\"
#EXT-X-PROGRAM-DATE-TIME:2026-01-01T00:00:00.000Z
#EXT-X-PART:DURATION=0.5,URI=\"4.0.m4s\",INDEPENDENT=YES
#EXT-X-PART:DURATION=0.5,URI=\"4.1.m4s\"
#EXTINF:1.0,
4.m4s
#EXT-X-DISCONTINUITY
#EXT-X-PART:DURATION=0.5,URI=\"5.m4s\",BYTERANGE=\"100@0\",INDEPENDENT=YES
#EXT-X-PART:DURATION=0.5,URI=\"5.m4s\",BYTERANGE=\"50\"
#EXTINF:1.0,a title
#EXT-X-BYTERANGE:150@0
5.m4s
#EXT-X-PART:DURATION=0.5,URI=\"6.0.m4s\",INDEPENDENT=YES
#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"6.1.m4s\"
";

fn media(text: &str) -> MediaPlaylist {
    hls::parse_media_playlist(text.as_bytes(), BASE, &Variables::new()).expect("a media playlist")
}

/// Returns what a signer makes of a playlist with parts: the header, and the descriptors in the
/// order of their keys.
fn describe(playlist: &MediaPlaylist) -> (TrackHeader, Vec<Descriptor>) {
    let hashed = || ObjectHasher::new().finish();
    let track = TRACK.parts();
    let init = playlist.parts.iter().find_map(|part| part.init.clone());
    let init = init.map(|init| init.descriptor(track, 0, 4, hashed()));
    let parts = playlist.parts.iter().map(|part| part.descriptor(track, 0, Some(4), hashed()));
    let closings = playlist.segments.iter().map(|segment| segment.closing(track, 0, Some(4)));
    let mut all: Vec<_> = init.into_iter().chain(parts).chain(closings).collect();
    all.sort_by_key(|one| one.key);
    (playlist.header(track, 0, 4, 6), all)
}

fn render(header: &TrackHeader, descriptors: &[Descriptor]) -> String {
    render_low_latency(header, descriptors, ObjectKey::file_name)
}

#[test]
fn a_playlist_with_parts_is_the_same_at_a_peer() {
    let origin = media(ORIGIN);
    let (header, descriptors) = describe(&origin);
    let text = render(&header, &descriptors);
    let ours = media(&text);
    let parts = |playlist: &MediaPlaylist| {
        let parts = playlist.parts.iter();
        let essence = parts.map(|part| {
            let place = (part.sequence, part.number, part.discontinuity_sequence);
            (place, part.duration, part.program_date_time_ms, part.lines.clone())
        });
        essence.collect::<Vec<_>>()
    };
    assert_eq!(parts(&ours), parts(&origin), "{text}");
    let segments = |playlist: &MediaPlaylist| {
        let segments = playlist.segments.iter();
        let essence = segments.map(|segment| (segment.sequence, segment.duration));
        essence.collect::<Vec<_>>()
    };
    assert_eq!(segments(&ours), segments(&origin));
    assert_eq!(ours.part_target, origin.part_target);
    for line in [
        "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1.5",
        "#EXTINF:1.0,a title",
        "#EXT-X-PART:DURATION=0.5,URI=\"0-5-p1.m4s\"",
        "#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"0-6-p1.m4s\"",
    ] {
        assert!(text.lines().any(|one| one == line), "{line} in\n{text}");
    }
    assert!(!text.contains("BYTERANGE"), "parts are files here: {text}");
}

/// Renders the playlist of an origin that has listed a segment with parts of these lengths, and
/// only the parts of the next one so far. Returns the part that it hints.
fn hinted(segment: &[f64], newest: &[f64]) -> Option<String> {
    let part = |seconds: &f64| format!("#EXT-X-PART:DURATION={seconds},URI=\"part.m4s\"\n");
    let parts = |lengths: &[f64]| lengths.iter().map(part).collect::<String>();
    let text = format!(
        "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-PART-INF:PART-TARGET=1.0\n\
         #EXT-X-MAP:URI=\"init.mp4\"\n{}#EXTINF:{:.2},\n0.m4s\n{}",
        parts(segment),
        segment.iter().sum::<f64>(),
        parts(newest)
    );
    let (header, descriptors) = describe(&media(&text));
    let text = render(&header, &descriptors);
    let mut lines = text.lines();
    let hint = lines.find_map(|line| line.strip_prefix("#EXT-X-PRELOAD-HINT:TYPE=PART,URI="));
    Some(hint?.trim_matches('"').to_owned())
}

#[test]
fn no_further_part_is_hinted_for_a_complete_segment() {
    let table: [(&[f64], &[f64], &str); 5] = [
        (&[0.5; 4], &[0.5; 3], "0-1-p3.m4s"),
        (&[0.5; 4], &[0.5; 4], "0-2-p0.m4s"),
        // Segments differ by a frame.
        (&[0.52, 0.52, 0.52, 0.48], &[0.5; 4], "0-2-p0.m4s"),
        // The last part may be a short one.
        (&[1.0, 1.0, 1.0, 0.4], &[1.0; 3], "0-1-p3.m4s"),
        (&[1.0, 1.0, 1.0, 0.4], &[1.0, 1.0, 1.0, 0.4], "0-2-p0.m4s"),
    ];
    for (segment, newest, expected) in table {
        let hint = hinted(segment, newest);
        assert_eq!(hint.as_deref(), Some(expected), "{newest:?}");
    }
}

#[test]
fn the_hold_back_is_always_set() {
    let origin = |control: &str| {
        let text = ORIGIN.replace("PART-HOLD-BACK=1.5,CAN-SKIP-UNTIL=6", control);
        let (header, descriptors) = describe(&media(&text));
        render(&header, &descriptors)
    };
    for (given, expected) in [
        ("HOLD-BACK=3,PART-HOLD-BACK=1.0", "HOLD-BACK=3,PART-HOLD-BACK=1.0\n"),
        ("HOLD-BACK=3", "PART-HOLD-BACK=1.500,HOLD-BACK=3\n"),
        ("PART-HOLD-BACK=0.5", "YES,PART-HOLD-BACK=1.500\n"),
    ] {
        let text = origin(given);
        assert!(text.contains(expected), "{given}: {text}");
    }
    // This origin does not say anything about its server.
    let (mut header, descriptors) = describe(&media(ORIGIN));
    header.lines.retain(|line| !line.contains("SERVER-CONTROL"));
    let text = render(&header, &descriptors);
    let own = "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1.500\n";
    assert!(text.contains(own), "{text}");
}

#[test]
fn parts_after_a_missing_one_are_not_listed() {
    let (header, mut descriptors) = describe(&media(ORIGIN));
    let first = ObjectKey::part(TRACK.parts(), 0, 5, 0);
    descriptors.retain(|one| one.key != first);
    let text = render(&header, &descriptors);
    assert_eq!(media(&text).media_sequence, 6, "{text}");
    let second = ObjectKey::part(TRACK.parts(), 0, 6, 0);
    descriptors.retain(|one| one.key != second);
    assert!(!render(&header, &descriptors).contains("#EXT-X-PART:"));
}

#[test]
fn a_stream_that_has_ended_has_no_next_part() {
    let (mut header, mut descriptors) = describe(&media(ORIGIN));
    descriptors.retain(|one| one.key.sequence < 6);
    header.end_sequence = Some(5);
    let text = render(&header, &descriptors);
    assert!(text.ends_with("#EXT-X-ENDLIST\n"), "{text}");
    assert!(!text.contains("PRELOAD"), "{text}");
    // The last segment's parts arrive before the descriptor which states that the segment is
    // complete.
    descriptors.retain(|one| one.key != ObjectKey::segment(TRACK.parts(), 0, 5));
    let text = render(&header, &descriptors);
    assert!(!text.contains("ENDLIST"), "{text}");
    assert!(!text.contains("PRELOAD"), "no part follows: {text}");
}
