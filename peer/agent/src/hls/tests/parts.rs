//! Tests segments in parts, for players that support parts and for those that do not.

use espalier_media::limits::PART_CHUNK_SIZE;

use super::*;

pub(super) const PARTS: TrackIndex = TRACK.parts();

impl Scene {
    /// Publishes the headers, including that of the track of parts.
    pub(super) fn in_parts(&self) {
        self.headers();
        self.epoch_in_parts(0);
    }

    /// Publishes the header of the track of parts for an epoch.
    pub(super) fn epoch_in_parts(&self, epoch: u32) {
        let header = TrackHeader {
            track: PARTS,
            epoch,
            lines: vec![
                "#EXT-X-TARGETDURATION:1".to_owned(),
                "#EXT-X-PART-INF:PART-TARGET=0.5".to_owned(),
                "#EXT-X-SERVER-CONTROL:PART-HOLD-BACK=1.5".to_owned(),
            ],
            ..track_header()
        };
        let header = Arc::new(Statement::Track(header));
        self.store.apply(Publication::Header(header));
    }

    /// Lists an object that has the duration of this many parts.
    pub(super) fn state(&self, key: ObjectKey, body: &[u8], parts: u32, line: &str) {
        let mut hasher = ObjectHasher::of(key.kind);
        hasher.push(body).unwrap();
        let descriptor = Descriptor {
            key,
            chunk_hashes: hasher.finish().chunk_hashes,
            duration: Duration::from_millis(500) * parts,
            lines: vec![line.to_owned()],
            ..descriptor(key.sequence, body)
        };
        let statement = Arc::new(Statement::Object(descriptor));
        self.store.apply(Publication::Listed(statement));
    }

    /// Lists a part and adds its bytes.
    fn part(&self, sequence: u64, part: u32, body: &'static [u8]) {
        self.part_of(0, (sequence, part), body);
    }

    /// Lists a part of an epoch and adds its bytes.
    pub(super) fn part_of(&self, epoch: u32, (sequence, part): (u64, u32), body: &'static [u8]) {
        let object = ObjectKey::part(PARTS, epoch, sequence, part);
        self.state(object, body, 1, "#EXT-X-PART:DURATION=0.5");
        self.store.apply(Publication::Chunk {
            object,
            index: ChunkIndex(0),
            bytes: Bytes::from_static(body),
        });
    }

    /// Lists the descriptor that marks a segment as complete. It has no bytes of its own.
    fn close(&self, sequence: u64) {
        let key = ObjectKey::segment(PARTS, 0, sequence);
        let part = |part| self.store.object(&ObjectKey::part(PARTS, 0, sequence, part));
        let parts = (0..).take_while(|number| part(*number).is_some()).count();
        self.state(key, &[], u32::try_from(parts).unwrap(), "#EXTINF:1.0,");
    }

    pub(super) async fn text(&self, path: &str) -> String {
        self.get(path).await.text().await.unwrap()
    }
}

async fn scene() -> Scene {
    let scene = Scene::new().await;
    scene.in_parts();
    scene.part(5, 0, b"ab");
    scene.part(5, 1, b"cde");
    scene.close(5);
    scene.part(6, 0, b"fg");
    scene
}

#[tokio::test]
async fn segments_are_listed_and_served_in_parts_and_whole() {
    let scene = scene().await;
    let text = scene.text("/demo/v0/index.m3u8").await;
    for line in [
        "#EXT-X-PART:DURATION=0.5,URI=\"0-5-p1.ts\"",
        "#EXTINF:1.0,\n0-5.ts",
        "#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"0-6-p1.ts\"",
    ] {
        assert!(text.contains(line), "{line} in\n{text}");
    }
    assert_eq!(scene.text("/demo/v0/0-5-p1.ts").await, "cde");
    assert_eq!(scene.text("/demo/v0/0-5.ts").await, "abcde");
    let request = scene.http.get(scene.url("/demo/v0/0-5.ts"));
    let across = request.header("range", "bytes=1-3").send().await.unwrap();
    assert_eq!(across.status(), StatusCode::PARTIAL_CONTENT);
    assert_eq!(across.text().await.unwrap(), "bcd");
    let later = scene.get("/demo/v0/0-6-p2.ts").await;
    assert_eq!(later.status(), StatusCode::NOT_FOUND, "it is not next");
}

#[tokio::test]
async fn the_next_part_and_the_playlist_that_has_it_are_waited_for() {
    let scene = scene().await;
    let next = scene.get("/demo/v0/0-6-p1.ts");
    let playlist = scene.text("/demo/v0/index.m3u8?_HLS_msn=6&_HLS_part=1");
    let comes = async {
        // By then both requests are usually waiting. A later one is answered at once.
        tokio::time::sleep(Duration::from_millis(100)).await;
        scene.part(6, 1, b"hi");
    };
    let (next, playlist, ()) = tokio::join!(next, playlist, comes);
    assert_eq!(next.text().await.unwrap(), "hi");
    assert!(playlist.contains("URI=\"0-6-p1.ts\""), "{playlist}");
}

#[tokio::test]
async fn the_part_that_a_playlist_hints_is_never_unknown() {
    let scene = Scene::with(true, Duration::from_millis(50)).await;
    scene.in_parts();
    scene.part(5, 0, b"ab");
    scene.part(5, 1, b"cde");
    scene.close(5);
    let hint = async || {
        let text = scene.text("/demo/v0/index.m3u8").await;
        let mut lines = text.lines();
        let hint = lines.find_map(|line| line.strip_prefix("#EXT-X-PRELOAD-HINT:TYPE=PART,URI="));
        hint.unwrap().trim_matches('"').to_owned()
    };
    let table = [(0, "0-6-p0.ts"), (1, "0-6-p1.ts"), (2, "0-7-p0.ts")];
    for (parts, expected) in table {
        if let Some(newest) = u32::checked_sub(parts, 1) {
            scene.part(6, newest, b"fg");
        }
        assert_eq!(hint().await, expected);
        let hinted = scene.get(&format!("/demo/v0/{expected}")).await;
        assert_eq!(hinted.status(), StatusCode::SERVICE_UNAVAILABLE, "{expected}");
        assert_eq!(hinted.headers()["retry-after"], "2");
    }
    // The segment has more parts than the previous one, so another part arrives before the hinted
    // one.
    let long = Scene::new().await;
    long.in_parts();
    long.part(5, 0, b"ab");
    long.close(5);
    long.part(6, 0, b"fg");
    let comes = async {
        for (sequence, part, body) in [(6, 1, b"hi"), (7, 0, b"jk")] {
            tokio::time::sleep(Duration::from_millis(50)).await;
            long.part(sequence, part, body);
        }
    };
    let (hinted, ()) = tokio::join!(long.get("/demo/v0/0-7-p0.ts"), comes);
    assert_eq!(hinted.text().await.unwrap(), "jk");
}

/// Players measure their bandwidth with the parts, so a part must be sent without pauses.
#[tokio::test]
async fn a_part_is_sent_when_all_of_it_is_here() {
    let scene = scene().await;
    let body = bytes_of(6, 20_000);
    let object = ObjectKey::part(PARTS, 0, 6, 1);
    scene.state(object, &body, 1, "#EXT-X-PART:DURATION=0.5");
    let chunk = |index: u32, bytes: Bytes| {
        let index = ChunkIndex(index);
        scene.store.apply(Publication::Chunk { object, index, bytes });
    };
    chunk(0, body.slice(..PART_CHUNK_SIZE));
    let mut answer = std::pin::pin!(scene.get("/demo/v0/0-6-p1.ts"));
    let early = tokio::time::timeout(Duration::from_millis(100), &mut answer);
    assert!(early.await.is_err(), "it began with half a part");
    chunk(1, body.slice(PART_CHUNK_SIZE..));
    assert_eq!(answer.await.bytes().await.unwrap(), body);
}

#[tokio::test]
async fn invalid_or_impossible_blocking_requests_are_answered_at_once() {
    let scene = scene().await;
    let part_of_nothing = scene.get("/demo/v0/index.m3u8?_HLS_part=1").await;
    assert_eq!(part_of_nothing.status(), StatusCode::BAD_REQUEST);
    let header = TrackHeader { track: PARTS, end_sequence: Some(6), ..track_header() };
    let header = Arc::new(Statement::Track(header));
    scene.store.apply(Publication::Header(header));
    let begun = Instant::now();
    let mut held = std::pin::pin!(scene.text("/demo/v0/index.m3u8?_HLS_msn=7"));
    let early = tokio::time::timeout(Duration::from_millis(100), &mut held);
    assert!(early.await.is_err(), "nothing has come yet");
    scene.close(6);
    let last = held.await;
    assert!(last.contains("#EXT-X-ENDLIST"), "{last}");
    let beyond = scene.text("/demo/v0/index.m3u8?_HLS_msn=99&_HLS_part=1").await;
    assert!(beyond.contains("#EXT-X-ENDLIST"), "{beyond}");
    // If the track had not ended, the request would be held for 3 s.
    assert!(begun.elapsed() < Duration::from_secs(2));
}

#[tokio::test]
async fn a_playlist_tells_how_far_the_other_renditions_are() {
    let scene = scene().await;
    let other = ObjectKey::segment(TrackIndex(1), 0, 5);
    let header = TrackHeader { track: other.track, ..track_header() };
    let header = Arc::new(Statement::Track(header));
    scene.store.apply(Publication::Header(header));
    scene.state(other, b"x", 2, "#EXTINF:1.0,");
    let report = "#EXT-X-RENDITION-REPORT:URI=\"../v1/index.m3u8\",LAST-MSN=5\n";
    let text = scene.text("/demo/v0/index.m3u8").await;
    assert!(text.contains(report), "{text}");
    scene.store.apply(Publication::Evicted { object: other });
    let text = scene.text("/demo/v0/index.m3u8").await;
    assert!(!text.contains("REPORT"), "the peer has left it: {text}");
}

/// Players do not know which part is the last one, so they may request the one after it.
#[tokio::test]
async fn a_part_behind_the_last_one_is_the_next_segments_first() {
    let scene = scene().await;
    assert_eq!(scene.text("/demo/v0/0-5-p2.ts").await, "fg");
    let later = scene.get("/demo/v0/0-5-p3.ts").await;
    assert_eq!(later.status(), StatusCode::NOT_FOUND);
    scene.part(6, 1, b"hi");
    let hinted = scene.get("/demo/v0/0-6-p2.ts");
    let playlist = scene.text("/demo/v0/index.m3u8?_HLS_msn=6&_HLS_part=2");
    let comes = async {
        scene.close(6);
        // By then both requests are usually waiting. A later one is answered at once.
        tokio::time::sleep(Duration::from_millis(100)).await;
        scene.part(7, 0, b"jk");
    };
    let (hinted, playlist, ()) = tokio::join!(hinted, playlist, comes);
    assert_eq!(hinted.text().await.unwrap(), "jk");
    assert!(playlist.contains("URI=\"0-7-p0.ts\""), "{playlist}");
}

#[tokio::test]
async fn a_part_that_never_comes_is_not_waited_for() {
    let scene = scene().await;
    let begun = Instant::now();
    let hinted = scene.get("/demo/v0/0-6-p1.ts");
    let comes = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        scene.close(6);
        let object = ObjectKey::part(PARTS, 0, 7, 0);
        let behind_a_gap = Descriptor {
            key: object,
            lines: vec!["#EXT-X-PART:DURATION=0.5".to_owned()],
            discontinuity_sequence: 1,
            ..descriptor(7, b"jk")
        };
        let statement = Arc::new(Statement::Object(behind_a_gap));
        scene.store.apply(Publication::Listed(statement));
    };
    let (hinted, ()) = tokio::join!(hinted, comes);
    assert_eq!(hinted.status(), StatusCode::NOT_FOUND);
    assert!(begun.elapsed() < Duration::from_secs(2));
}

#[tokio::test]
async fn a_peer_that_is_given_whole_segments_again_serves_them() {
    let scene = scene().await;
    for object in [(5, 0), (5, 1), (6, 0)].map(|(s, p)| ObjectKey::part(PARTS, 0, s, p)) {
        scene.store.apply(Publication::Evicted { object });
    }
    scene.complete(5, 10);
    scene.complete(6, 10);
    let text = scene.text("/demo/v0/index.m3u8").await;
    assert!(text.contains("0-6.ts") && !text.contains("PART"), "{text}");
    let whole = scene.get("/demo/v0/0-5.ts").await.bytes().await.unwrap();
    assert_eq!(whole, bytes_of(5, 10));
}

#[tokio::test]
async fn segments_that_were_lost_with_the_whole_track_are_not_listed_before_parts() {
    let scene = Scene::new().await;
    scene.headers();
    scene.complete(4, 10);
    let object = ObjectKey::segment(TRACK, 0, 4);
    scene.store.apply(Publication::Evicted { object });
    scene.in_parts();
    scene.part(5, 0, b"ab");
    scene.close(5);
    let text = scene.text("/demo/v0/index.m3u8").await;
    assert!(text.contains("0-5.ts") && !text.contains("0-4.ts"), "{text}");
}

#[tokio::test]
async fn segments_that_a_player_knows_stay_listed_when_parts_begin() {
    let scene = Scene::new().await;
    scene.headers();
    scene.complete(3, 10);
    scene.complete(4, 10);
    assert!(scene.text("/demo/v0/index.m3u8").await.contains("0-3.ts"));
    for sequence in [3, 4] {
        let object = ObjectKey::segment(TRACK, 0, sequence);
        scene.store.apply(Publication::Evicted { object });
    }
    scene.in_parts();
    scene.part(5, 0, b"ab");
    scene.close(5);
    let text = scene.text("/demo/v0/index.m3u8").await;
    let names = text.lines().filter(|line| !line.starts_with('#'));
    assert_eq!(names.collect::<Vec<_>>(), ["0-3.ts", "0-4.ts", "0-5.ts"]);
}

#[tokio::test]
async fn a_segment_of_which_the_origin_lacks_a_part_comes_whole_from_the_cdn() {
    let cdn = axum::Router::new().fallback(async |uri: axum::http::Uri| uri.path().to_owned());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let uri = format!("http://{}/s5.ts", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, cdn).await });
    let scene = Scene::new().await;
    scene.in_parts();
    scene.part(5, 0, b"ab");
    let gap = "#EXT-X-PART:DURATION=0.5,GAP=YES";
    scene.state(ObjectKey::part(PARTS, 0, 5, 1), &[], 1, gap);
    let closing = Descriptor {
        key: ObjectKey::segment(PARTS, 0, 5),
        duration: Duration::from_secs(1),
        uri,
        ..descriptor(5, &[])
    };
    let statement = Arc::new(Statement::Object(closing));
    scene.store.apply(Publication::Listed(statement));
    assert_eq!(scene.text("/demo/v0/0-5.ts").await, "/s5.ts");
}

#[tokio::test]
async fn whole_segments_are_listed_before_those_in_parts() {
    let scene = Scene::new().await;
    scene.headers();
    scene.complete(4, 10);
    scene.in_parts();
    scene.part(5, 0, b"ab");
    scene.close(5);
    let text = scene.text("/demo/v0/index.m3u8").await;
    assert!(text.contains("#EXTINF:0.4,\n0-4.ts"), "{text}");
    assert!(text.contains("#EXTINF:1.0,\n0-5.ts"), "{text}");
    let own = scene.get("/demo/v0/0-4.ts").await.bytes().await.unwrap();
    assert_eq!(own, bytes_of(4, 10));
}

#[tokio::test]
async fn a_player_in_the_middle_of_a_segment_does_not_wait_for_a_track_that_was_left() {
    let scene = Scene::new().await;
    scene.headers();
    let chunks = scene.list(5, CHUNK_SIZE * 2);
    scene.chunk(5, 0, &chunks[0]);
    let mut response = scene.get("/demo/v0/0-5.ts").await;
    let first = response.chunk().await.unwrap();
    assert!(first.is_some_and(|bytes| !bytes.is_empty()));
    let object = ObjectKey::segment(TRACK, 0, 5);
    scene.store.apply(Publication::Evicted { object });
    scene.in_parts();
    scene.part(6, 0, b"ab");
    let rest = async {
        while response.chunk().await?.is_some() {}
        Ok::<_, reqwest::Error>(())
    };
    let ended = tokio::time::timeout(DEADLINE / 2, rest).await;
    assert!(ended.expect("it ends at once").is_err(), "the segment is not whole");
}
