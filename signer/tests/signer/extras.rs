//! Tests what low-latency origins offer beyond parts: preload hints, delta updates and rendition
//! reports.

use espalier_media::{ObjectHasher, ObjectKind};

use crate::low_latency::{Hinted, LowLatency, PARTS, Style};
use crate::parts::{parts, sign, until_part};
use crate::support::{Live, Origin, Reader, Resource, segments, wait_for};

/// Signs an origin with hints until it has added this many parts, each after the previous one was
/// signed. Checks the signed bytes. Returns the origin, and the paths of the parts if they are
/// files.
async fn follow(style: Style, count: usize) -> (LowLatency, Vec<String>) {
    let mut live = LowLatency::start(style).await;
    let signer = sign(&live);
    let mut reader = Reader::new(&signer);
    until_part(&mut reader, live.now.0 - 1, PARTS - 1).await;
    let mut paths = Vec::new();
    for number in 0..count {
        let (segment, part) = live.now;
        let path = LowLatency::part_path(segment, part);
        let is_requested = || match style.hints {
            Some(Hinted::Part) => style.ranges || live.origin.has_held(&path),
            Some(Hinted::Nothing | Hinted::Beginning) => number > 3 || live.origin.hits(&path) == 1,
            None => true,
        };
        wait_for("the request for what is hinted at", || is_requested().then_some(())).await;
        live.add();
        until_part(&mut reader, segment, part).await;
        paths.push(path);
    }
    for signed in parts(&reader.events) {
        let mut hasher = ObjectHasher::of(ObjectKind::Part);
        let bytes = LowLatency::part_bytes(signed.key.sequence, signed.key.part);
        hasher.push(&bytes).expect("short");
        let expected = hasher.finish().chunk_hashes;
        assert_eq!(signed.chunk_hashes, expected, "{}", signed.key);
    }
    (live, paths)
}

#[tokio::test]
async fn a_hinted_part_is_requested_before_it_exists_and_then_used() {
    let style = Style { hints: Some(Hinted::Part), ..Style::default() };
    let (live, paths) = follow(style, 14).await;
    let hits: Vec<_> = paths.iter().map(|path| live.origin.hits(path)).collect();
    assert_eq!(hits[..2], [2, 2], "the first ones are compared");
    // On a busy machine some hinted bytes come too late, and the part is requested again.
    let once = hits.iter().filter(|hits| **hits == 1).count();
    assert!(once >= 4, "{hits:?}");
}

#[tokio::test]
async fn one_hinted_request_gives_all_ranges_of_a_segment() {
    let style = Style { ranges: true, hints: Some(Hinted::Part), ..Style::default() };
    let (live, _) = follow(style, 14).await;
    // The first hinted segment has number 3. Two of its parts are compared.
    let hits = [4, 5].map(|segment| live.origin.hits(&format!("/live/{segment}.ts")));
    assert!(hits.contains(&2), "hinted, and whole: {hits:?}");
}

#[tokio::test]
async fn hints_that_are_of_no_use_cost_a_few_requests() {
    for hints in [Hinted::Nothing, Hinted::Beginning] {
        let style = Style { hints: Some(hints), ..Style::default() };
        let (live, paths) = follow(style, 7).await;
        let hits: Vec<_> = paths.iter().map(|path| live.origin.hits(path)).collect();
        // The fourth hint is followed before the third one has been judged.
        assert_eq!(hits, [2, 2, 2, 2, 1, 1, 1], "{hints:?}");
    }
}

#[tokio::test]
async fn known_segments_are_left_out_of_long_playlists() {
    let style = Style { skips: true, ..Style::default() };
    let mut live = LowLatency::start(style).await;
    let signer = sign(&live);
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, live.now.0 - 1).await;
    for _ in 0..4 * PARTS {
        let (segment, part) = live.now;
        live.add();
        until_part(&mut reader, segment, part).await;
    }
    let signed = |events: &[_]| {
        let signed = segments(events).filter(|it| !it.key.track.is_parts());
        signed.map(|it| it.key.sequence).collect::<Vec<_>>()
    };
    let all: Vec<_> = (0..live.now.0).collect();
    reader.until("all segments", |events| signed(events) == all).await;
    let log = live.origin.log();
    let polls = log.iter().filter(|hit| hit.path == "/live/index.m3u8");
    let skips: Vec<_> = polls.map(|hit| hit.skips).collect();
    let whole = skips.iter().filter(|skips| !**skips).count();
    // The playlist of the first six seconds is too short for delta updates.
    assert!(skips.len() > whole + 2 * PARTS as usize, "{skips:?}");
    assert_eq!(skips.last(), Some(&true));
}

#[tokio::test]
async fn a_new_rendition_starts_where_another_one_reports_it_to_be() {
    let origin = Origin::start().await;
    let master = |last: &str, size: &str| {
        let first = "#EXT-X-STREAM-INF:BANDWIDTH=2\nhigh/index.m3u8\n";
        let other = format!("#EXT-X-STREAM-INF:BANDWIDTH=1,RESOLUTION={size}\n{last}/index.m3u8\n");
        origin.put_text("/master.m3u8", &format!("#EXTM3U\n{first}{other}"));
    };
    let mut high = Live::new(&origin, "/high/");
    high.head += "#EXT-X-RENDITION-REPORT:URI=\"../low/index.m3u8\",LAST-MSN=5\n";
    let mut old = Live::new(&origin, "/old/");
    master("old", "640x360");
    high.publish([4, 5]);
    old.publish([4, 5]);
    let signer = crate::origin::start(origin.url("/master.m3u8"));
    let mut reader = Reader::new(&signer);
    let both = |events: &[_]| segments(events).filter(|it| it.key.sequence == 5).count() == 2;
    reader.until("both renditions", both).await;
    let mut low = Live::new(&origin, "/low/");
    low.publish([4]);
    master("low", "320x180");
    origin.put(&old.path(), Resource::Status(410));
    // The playlist without segment 5 is an outdated copy.
    wait_for("the new rendition", || (signer.master()?.revision == 2).then_some(())).await;
    low.publish([5]);
    let third = |events: &[_]| segments(events).filter(|it| it.key.sequence == 5).count() == 3;
    reader.until("the new rendition", third).await;
    let log = origin.log();
    let first = log.iter().find(|hit| hit.path == low.path());
    assert_eq!(first.expect("a request").waits_for, Some(5));
}
