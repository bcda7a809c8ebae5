//! Tests origins that send invalid data, are slow, or cannot be reached.

use std::assert_matches;

use espalier_media::TrackIndex;
use espalier_signer::{OriginState, Signer, SignerConfig, SignerState, StartError};

use super::{cmaf, key, start, until_state};
use crate::support::{
    Live, Origin, Reader, Resource, descriptors, refusing_port, segments, wait_for,
};

#[tokio::test]
async fn redirects_are_followed_and_resolved_against_but_not_forever() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/real/");
    live.publish([1]);
    origin.put("/entry.m3u8", Resource::Redirect("/hop.m3u8".to_owned()));
    origin.put("/hop.m3u8", Resource::Redirect("/real/index.m3u8".to_owned()));
    let signer = start(origin.url("/entry.m3u8"));
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 1).await;
    let uri = segments(&reader.events).next().map(|descriptor| descriptor.uri.clone());
    assert_eq!(uri, Some(origin.url("/real/seg1.ts")));
    origin.put("/loop.m3u8", Resource::Redirect("/loop.m3u8".to_owned()));
    let lost = start(origin.url("/loop.m3u8"));
    assert!(until_state(&lost, OriginState::Unreachable).await.contains("redirects"));
}

#[tokio::test]
async fn playlists_are_read_as_servers_send_them() {
    let windows = |text: &str| {
        let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        Resource::Bytes(text.into())
    };
    let gzip = |text: &str| Resource::Gzip(compressed(text.as_bytes()).into());
    let forms: [&dyn Fn(&str) -> Resource; 2] = [&windows, &gzip];
    for form in forms {
        let origin = Origin::start().await;
        let mut live = Live::new(&origin, "/live/");
        live.publish([1, 2]);
        let text = live.text().replace(".ts", ".ts?token=a%2Fb&n=1");
        origin.put(&live.path(), form(&text));
        let signer = start(live.url());
        let mut reader = Reader::new(&signer);
        reader.until_segment(0, 2).await;
        let last = segments(&reader.events).last().expect("a segment");
        assert_eq!(last.uri, origin.url("/live/seg2.ts?token=a%2Fb&n=1"));
        assert_eq!(last.lines, ["#EXTINF:1.000,"]);
        assert_eq!(last.length, live.segment_bytes(2).len() as u64);
    }
}

/// Returns bytes in the gzip format (RFC 1952), in a block that is stored as it is.
fn compressed(bytes: &[u8]) -> Vec<u8> {
    let checksum = bytes.iter().fold(u32::MAX, |sum, byte| {
        (0..8).fold(sum ^ u32::from(*byte), |sum, _| {
            let carry = if sum & 1 == 1 { 0xedb8_8320 } else { 0 };
            (sum >> 1) ^ carry
        })
    });
    let length = u16::try_from(bytes.len()).expect("short");
    let head = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255, 1];
    let mut packed = head.to_vec();
    packed.extend(length.to_le_bytes());
    packed.extend((!length).to_le_bytes());
    packed.extend(bytes);
    packed.extend((!checksum).to_le_bytes());
    packed.extend(u32::from(length).to_le_bytes());
    packed
}

#[tokio::test]
async fn a_frozen_origin_is_reported_and_recovers() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish([1, 2]);
    let signer = start(live.url());
    let problem = until_state(&signer, OriginState::Frozen).await;
    assert_eq!(problem, "no new segment since 2");
    live.publish([3]);
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 3).await;
    until_state(&signer, OriginState::Live).await;
}

#[tokio::test]
async fn errors_and_invalid_data_are_reported_until_they_end() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish([1]);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 1).await;
    let faults = [
        (Resource::Status(404), OriginState::Unreachable, "HTTP 404"),
        (Resource::Status(503), OriginState::Unreachable, "HTTP 503"),
        (Resource::Bytes("<html>".into()), OriginState::Invalid, "#EXTM3U"),
        (
            Resource::Bytes("#EXTM3U\n#EXT-X-TARGETDURATION:1\nx.ts\n".into()),
            OriginState::Invalid,
            "line 3: a URI without EXTINF",
        ),
        (Resource::Endless, OriginState::Unreachable, "longer than"),
    ];
    for (number, (fault, state, problem)) in (2..).zip(faults) {
        origin.put(&live.path(), fault);
        let told = until_state(&signer, state).await;
        let matching = wait_for(problem, || {
            let now = signer.status().origin.problem;
            now.contains(problem).then_some(now)
        });
        assert!(matching.await.contains(problem), "{told}");
        live.publish([number]);
        reader.until_segment(0, number).await;
        until_state(&signer, OriginState::Live).await;
    }
}

#[tokio::test]
async fn an_origin_that_is_not_there_yet_is_waited_for() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    let signer = start(live.url());
    assert_eq!(until_state(&signer, OriginState::Unreachable).await, "HTTP 404");
    live.publish([1]);
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 1).await;
    until_state(&signer, OriginState::Live).await;
    let (_refusing, nowhere) = refusing_port();
    let nowhere = start(format!("{nowhere}/index.m3u8"));
    assert!(until_state(&nowhere, OriginState::Unreachable).await.contains("cannot connect"));
}

#[tokio::test]
async fn a_segment_that_never_comes_is_passed_over() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish([1]);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 1).await;
    live.list(2, "");
    let problem = wait_for("a problem", || {
        let origin = signer.status().origin;
        (origin.state == OriginState::Unreachable).then_some(origin.problem)
    });
    assert_eq!(problem.await, "segment 2: HTTP 404");
    let tries = origin.hits("/live/seg2.ts");
    assert!((3..=6).contains(&tries), "{tries} tries");
    live.publish([3]);
    reader.until_segment(0, 3).await;
    assert_eq!(reader.segment_numbers(0), [1, 3]);
    until_state(&signer, OriginState::Live).await;
}

#[tokio::test]
async fn segments_wait_for_their_init_section() {
    let origin = Origin::start().await;
    let mut live = cmaf(&origin).swap_remove(0);
    live.publish([5, 6]);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 6).await;
    live.publish_with(7, "#EXT-X-MAP:URI=\"late.mp4\"\n");
    let late = "/cmaf/hi/late.mp4";
    let requests = async |count| {
        let have_come = || (origin.hits(late) >= count).then_some(());
        wait_for(&format!("{count} requests"), have_come).await;
    };
    // No other object is requested so often.
    requests(7).await;
    assert_eq!(
        until_state(&signer, OriginState::Unreachable).await,
        "the init section of segment 7: HTTP 404"
    );
    live.publish([8]);
    let (before, segment) = (origin.hits(late), live.segment_path(8));
    wait_for("segment 8 is read", || (origin.hits(&segment) == 1).then_some(())).await;
    requests(before + 1).await;
    origin.put_text(late, "another init section");
    reader.until_segment(0, 8).await;
    until_state(&signer, OriginState::Live).await;
    let uris = [5, 6, 7, 8].map(|number| {
        let mut objects = descriptors(&reader.events);
        let segment = segments(&reader.events).find(|it| it.key.sequence == number);
        let key = segment.and_then(|segment| segment.init_key());
        let init = objects.find(|it| Some(it.key) == key);
        init.expect("an init section").uri.clone()
    });
    let (first, late) = (origin.url("/cmaf/hi/init.mp4"), origin.url(late));
    assert_eq!(uris, [first.clone(), first, late.clone(), late]);
}

#[tokio::test]
async fn segments_are_not_signed_if_their_init_section_cannot_be() {
    let origin = Origin::start().await;
    let mut live = cmaf(&origin).swap_remove(0);
    live.publish([5]);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 5).await;
    // This key applies to the init section. With an absolute URI, its line is longer than a statement
    // may contain.
    let long = "x".repeat(espalier_media::limits::MAX_LINE_LEN - 50);
    let lines = format!(
        "#EXT-X-KEY:METHOD=AES-128,URI=\"key\",X-LONG=\"{long}\"\n\
         #EXT-X-MAP:URI=\"init.mp4?other\"\n#EXT-X-KEY:METHOD=NONE\n"
    );
    live.publish_with(6, &lines);
    let problem = until_state(&signer, OriginState::Invalid).await;
    let expected = "the init section of segment 6: it cannot be signed";
    assert!(problem.starts_with(expected), "{problem}");
    live.publish_with(7, "#EXT-X-MAP:URI=\"init.mp4\"\n");
    reader.until_segment(0, 7).await;
    assert_eq!(reader.segment_numbers(0), [5, 7]);
}

#[tokio::test]
async fn an_object_beyond_the_limit_is_refused_at_once() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish([1]);
    origin.put("/live/seg1.ts", Resource::Endless);
    live.publish([2]);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 2).await;
    assert_eq!(reader.segment_numbers(0), [2]);
    assert_eq!(origin.hits("/live/seg1.ts"), 1);
}

#[test]
fn invalid_origins_are_refused() {
    for uri in
        ["", "origin.example/live", "ftp://origin.example/live", "file:///etc/passwd", "http://"]
    {
        let config = SignerConfig {
            origin: espalier_signer::Origin::open(uri),
            key: key(),
            state: SignerState::default(),
            client: espalier_signer::OriginClient::new(None).expect("a client"),
        };
        assert_matches!(Signer::start(config), Err(StartError::Origin(_)), "{uri}");
    }
}

#[tokio::test]
async fn a_changed_master_playlist_is_read_again_when_a_track_is_gone() {
    let origin = Origin::start().await;
    let mut tracks = cmaf(&origin);
    for live in &mut tracks {
        live.publish([5]);
    }
    let signer = start(origin.url("/cmaf/master.m3u8"));
    let mut reader = Reader::new(&signer);
    reader.until("three tracks", |events| segments(events).count() == 3).await;
    let mut moved = Live::new(&origin, "/cmaf/elsewhere/");
    moved.publish([5]);
    origin.put_text(
        "/cmaf/master.m3u8",
        "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nlo/index.m3u8\n\
         #EXT-X-STREAM-INF:BANDWIDTH=2\nelsewhere/index.m3u8\n",
    );
    origin.put("/cmaf/hi/index.m3u8", Resource::Status(410));
    let master =
        wait_for("another master header", || signer.master().filter(|master| master.revision == 2))
            .await;
    let names: Vec<(u32, &str)> =
        master.tracks.iter().map(|track| (track.index.0, track.name.as_str())).collect();
    assert_eq!(names, [(1, "v1"), (3, "v2")]);
    reader
        .until("a segment of the new track", |events| {
            segments(events).any(|descriptor| descriptor.key.track == TrackIndex(3))
        })
        .await;
}
