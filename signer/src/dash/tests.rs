use espalier_media::TrackKind;
use espalier_media::hls::{self, MediaPlaylist, Playlist};

use super::*;

const ORIGIN: &str = "http://origin.example/live/a.mpd?key=1";
const LIVE: &str = r#"type="dynamic" availabilityStartTime="1970-01-01T00:00:00Z""#;

/// Returns a period with a video representation `v` and an audio representation `a`.
fn period(attributes: &str, video: &str, audio: &str) -> String {
    format!(
        r#"<Period {attributes}>
        <AdaptationSet contentType="audio" codecs="mp4a.40.2">{audio}
          <Representation id="a" bandwidth="64000"/></AdaptationSet>
        <AdaptationSet contentType="video">{video}
          <Representation id="v" bandwidth="3000000" codecs="avc1.64001f"/></AdaptationSet>
        </Period>"#
    )
}

fn template(attributes: &str, timeline: &str) -> String {
    let timeline = match timeline {
        "" => String::new(),
        _ => format!("<SegmentTimeline>{timeline}</SegmentTimeline>"),
    };
    format!(
        r#"<SegmentTemplate initialization="$RepresentationID$.mp4" {attributes}>{timeline}</SegmentTemplate>"#
    )
}

fn translated(head: &str, periods: &str, asked: &str, seconds: u64) -> Result<String, MpdError> {
    let body = format!("<?xml version=\"1.0\"?>\n<MPD {head}>{periods}</MPD>");
    assert!(is_mpd(body.as_bytes()));
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
    playlist(body.as_bytes(), (asked, &ORIGIN.parse().unwrap()), now)
}

fn listed(head: &str, periods: &str, id: &str, seconds: u64) -> MediaPlaylist {
    let asked = format!("{ORIGIN}#representation={id}");
    let text = translated(head, periods, &asked, seconds).unwrap();
    hls::parse_media_playlist(text.as_bytes(), ORIGIN, &hls::Variables::new()).unwrap()
}

/// Returns the number and the file of the first and of the last segment.
fn ends(playlist: &MediaPlaylist) -> [(u64, &str); 2] {
    let ends = [playlist.segments.first(), playlist.segments.last()].map(Option::unwrap);
    ends.map(|it| (it.sequence, it.uri.rsplit('/').next().unwrap()))
}

#[test]
fn representations_are_tracks_with_examples_of_their_segments() {
    let same = template(r#"media="$RepresentationID$/$Number$.m4s?t=9" duration="2""#, "");
    let periods = format!("<BaseURL>//cdn.example/x/</BaseURL>{}", period("", &same, &same));
    let text = translated(LIVE, &periods, ORIGIN, 60).unwrap();
    let Ok(Playlist::Master(master)) = hls::parse(text.as_bytes(), ORIGIN) else {
        panic!("{text}");
    };
    let video = master.tracks.iter().find(|it| it.kind == TrackKind::Variant).unwrap();
    let example = |number| format!("example=http%3A%2F%2Fcdn.example%2Fx%2Fv%2F{number}.m4s");
    let uri = format!("{ORIGIN}#representation=v&{}&{}", example(1), example(2));
    assert_eq!((&video.uri, video.bandwidth_bps), (&uri, 3_064_000));
    assert_eq!(master.tracks.len(), 2);
    let first = &listed(LIVE, &periods, "a", 60).segments[0];
    assert_eq!(first.uri, "http://cdn.example/x/a/15.m4s?t=9");
    assert_eq!(first.init.as_ref().unwrap().uri, "http://cdn.example/x/a.mp4");
}

#[test]
fn a_segment_is_listed_when_it_is_complete() {
    let head = format!(r#"{LIVE} timeShiftBufferDepth="PT10S""#);
    let number = r#"media="$Number%03d$.m4s" timescale="1000""#;
    let time = r#"media="$Time$.m4s" timescale="1000" startNumber="7""#;
    let low_latency = format!(r#"{number} duration="2000" availabilityTimeOffset="1.9""#);
    for (attributes, timeline, expected) in [
        (&*low_latency, "", [(26, "026.m4s"), (30, "030.m4s")]),
        (number, r#"<S t="0" d="2000" r="-1"/>"#, [(26, "026.m4s"), (30, "030.m4s")]),
        (time, r#"<S t="5" d="2000" r="1"/><S d="1000"/>"#, [(7, "5.m4s"), (9, "4005.m4s")]),
        (
            time,
            r#"<S t="0" d="2000" r="-1"/><S t="6000" d="900"/>"#,
            [(7, "0.m4s"), (10, "6000.m4s")],
        ),
    ] {
        let same = template(attributes, timeline);
        let playlist = listed(&head, &period("", &same, &same), "v", 61);
        assert_eq!(ends(&playlist), expected, "{same}");
        assert!(!playlist.ended);
    }
}

#[test]
fn segments_without_numbers_keep_theirs_while_the_window_moves() {
    let attributes = r#"media="$Time$.m4s" timescale="1000""#;
    let sequence = |step: u64| {
        let start = 1_700_000_000_960 + step * 1_920;
        let video = template(attributes, &format!(r#"<S t="{start}" d="1920" r="4"/>"#));
        let early = start - step % 3 * 20;
        let audio = template(attributes, &format!(r#"<S t="{early}" d="1941"/><S d="1899"/>"#));
        let periods = period("", &video, &audio);
        ["v", "a"].map(|id| ends(&listed(LIVE, &periods, id, 1_800_000_000))[0].0 - step)
    };
    assert!((1..50).all(|step| sequence(step) == sequence(0)));
}

#[test]
fn the_last_period_with_a_segment_counts() {
    let of = |name: &str| template(&format!(r#"media="{name}$Number$.m4s" duration="2""#), "");
    let periods = period(r#"start="PT0S" duration="PT59S""#, &of("a"), &of("a"))
        + &period("", &of("b"), &of("b"));
    assert_eq!(ends(&listed(LIVE, &periods, "v", 60))[1], (30, "a30.m4s"));
    assert_eq!(ends(&listed(LIVE, &periods, "v", 63)), [(1, "b1.m4s"), (2, "b2.m4s")]);
    let over = listed(r#"type="static" mediaPresentationDuration="PT64S""#, &periods, "v", 99);
    assert_eq!((ends(&over)[1], over.ended), ((3, "b3.m4s"), true));
}

#[test]
fn what_cannot_be_used_is_named() {
    let good = template(r#"media="$Number$.m4s" duration="2""#, "");
    let gone = format!("{ORIGIN}#representation=x");
    for (periods, asked, seconds, expected) in [
        (period("", "<SegmentBase/>", ""), ORIGIN, 60, "no SegmentTemplate"),
        (period("", &good, &good), ORIGIN, 1, "no video or audio segments yet"),
        (period("", &good, &good), &gone, 60, "no longer has"),
        ("<Period".to_owned(), ORIGIN, 60, "cannot be read"),
    ] {
        let error = translated(LIVE, &periods, asked, seconds).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    assert!(!is_mpd(b"#EXTM3U\n# <MPD\n"));
}
