//! Tests playlists of whole segments, and how long requests for them wait.

use super::*;

#[tokio::test]
async fn without_data_players_get_a_retry_time() {
    let scene = Scene::with(true, Duration::from_millis(50)).await;
    for path in ["/demo/master.m3u8", "/demo/v0/index.m3u8"] {
        let response = scene.get(path).await;
        assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE, "{path}");
        assert_eq!(response.headers()["retry-after"], "2", "{path}");
    }
    scene.headers();
    assert_eq!(scene.get("/demo/master.m3u8").await.status(), StatusCode::OK);
    let empty = scene.get("/demo/v1/index.m3u8").await;
    assert_eq!(empty.status(), StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test]
async fn the_first_playlist_request_waits_for_the_first_segment() {
    let scene = Scene::new().await;
    let early = tokio::spawn(scene.http.get(scene.url("/demo/v0/index.m3u8")).send());
    scene.headers();
    scene.list(5, 10);
    let response = tokio::time::timeout(DEADLINE, early).await.unwrap().unwrap().unwrap();
    assert_eq!(response.status(), StatusCode::OK);
    assert!(response.text().await.unwrap().contains("0-5.ts"));
}

#[tokio::test]
async fn playlists_list_the_window_with_our_names() {
    let scene = Scene::new().await;
    scene.headers();
    for sequence in 4..9 {
        scene.list(sequence, 10);
    }
    let master = scene.get("/demo/master.m3u8").await;
    assert_eq!(master.headers()["content-type"], "application/vnd.apple.mpegurl");
    assert!(master.text().await.unwrap().contains("v0/index.m3u8"));
    let media = scene.get("/demo/v0/index.m3u8").await;
    assert_eq!(media.headers()["access-control-allow-origin"], "*");
    assert_eq!(media.headers()["cache-control"], "no-cache");
    let text = media.text().await.unwrap();
    assert!(text.contains("#EXT-X-MEDIA-SEQUENCE:6"), "{text}");
    let listed: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(listed, ["0-6.ts", "0-7.ts", "0-8.ts"]);
}

#[tokio::test]
async fn playlists_are_compressed_if_the_client_accepts_it() {
    let scene = Scene::new().await;
    scene.headers();
    scene.list(5, 10);
    let plain = Client::builder().no_gzip().build().unwrap();
    for path in ["/demo/master.m3u8", "/demo/v0/index.m3u8"] {
        let get = || plain.get(scene.url(path));
        let text = get().send().await.unwrap();
        assert_eq!(text.headers()["vary"], "accept-encoding");
        assert_eq!(text.headers().get("content-encoding"), None);
        let small = get().header("accept-encoding", "gzip, deflate").send().await.unwrap();
        assert_eq!(small.headers()["content-encoding"], "gzip");
        let expected = text.bytes().await.unwrap();
        assert_eq!(small.bytes().await.unwrap(), espalier_process::gzip(&expected));
    }
}

#[tokio::test]
async fn a_playlist_request_is_held_until_its_segment_is_listed() {
    let scene = Scene::new().await;
    scene.headers();
    scene.list(5, 10);
    let held = tokio::spawn(scene.http.get(scene.url("/demo/v0/index.m3u8?_HLS_msn=6")).send());
    let plain = scene.get("/demo/v0/index.m3u8").await.text().await.unwrap();
    assert!(!plain.contains("0-6.ts"));
    scene.list(6, 10);
    let text = held.await.unwrap().unwrap().text().await.unwrap();
    assert!(text.contains("0-6.ts"));
    // A segment that is already listed is answered at once, and one that never comes after three
    // target durations.
    let now = scene.get("/demo/v0/index.m3u8?_HLS_msn=3").await;
    assert_eq!(now.status(), StatusCode::OK);
    let late = scene.get("/demo/v0/index.m3u8?_HLS_msn=7").await.text().await.unwrap();
    assert!(late.contains("0-6.ts") && !late.contains("0-7.ts"));
    let ahead = scene.get("/demo/v0/index.m3u8?_HLS_msn=99").await;
    assert_eq!(ahead.status(), StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn a_blocking_reload_without_news_ends_with_the_old_playlist() {
    let scene = Scene::new().await;
    scene.headers();
    scene.list(5, 10);
    let tag = scene.get("/demo/v0/index.m3u8").await.headers()["etag"].clone();
    let again = || {
        let request = scene.http.get(scene.url("/demo/v0/index.m3u8"));
        request.header("if-none-match", tag.clone()).timeout(DEADLINE).send()
    };
    assert_eq!(again().await.unwrap().status(), StatusCode::NOT_MODIFIED);
    let held = tokio::spawn(again());
    scene.list(6, 10);
    assert_eq!(held.await.unwrap().unwrap().status(), StatusCode::OK);
}

/// The peer wants the rendition `v1` but is assigned `v0` instead.
#[tokio::test]
async fn a_player_is_shown_the_rendition_that_comes_instead_of_the_one_it_reads() {
    let scene = Scene::with(true, Duration::from_millis(100)).await;
    scene.headers();
    let path = "/demo/v1/index.m3u8";
    let early = tokio::spawn(scene.http.get(scene.url(path)).send());
    assert_eq!(early.await.unwrap().unwrap().status(), StatusCode::SERVICE_UNAVAILABLE);
    scene.complete(5, 10);
    let text = loop {
        let response = scene.get(path).await;
        if response.status() == StatusCode::OK {
            break response.text().await.unwrap();
        }
        scene.complete(6, 10);
    };
    assert!(text.contains("../v0/0-5.ts"), "{text}");
    assert_eq!(scene.get("/demo/v1/../v0/0-5.ts").await.status(), StatusCode::OK);
}

#[tokio::test]
async fn a_late_track_is_replaced_only_after_the_peer_has_left_it() {
    let scene = Scene::new().await;
    scene.headers();
    let now = crate::store::unix_ms();
    let list = |track: u32, sequence: u64, ago_ms: u64| {
        let mut listed = descriptor(sequence, b"x");
        listed.key.track = TrackIndex(track);
        listed.program_date_time_ms = i64::try_from(now - ago_ms).ok();
        let statement = Arc::new(Statement::Object(listed));
        scene.store.apply(Publication::Listed(statement));
    };
    let mut header = track_header();
    header.track = TrackIndex(1);
    let header = Arc::new(Statement::Track(header));
    scene.store.apply(Publication::Header(header));
    list(1, 9, 10_000);
    list(0, 4, 20_000);
    let asked = tokio::spawn(scene.http.get(scene.url("/demo/v0/index.m3u8")).send());
    tokio::time::sleep(Duration::from_millis(100)).await;
    list(0, 9, 10_000);
    let text = asked.await.unwrap().unwrap().text().await.unwrap();
    assert!(text.contains("\n0-9.ts"), "{text}");
    list(1, 14, 0);
    let text = scene.get("/demo/v0/index.m3u8").await.text().await.unwrap();
    assert!(text.contains("\n0-9.ts") && !text.contains("../v1/"), "{text}");
    scene.store.apply(Publication::Evicted { object: ObjectKey::segment(TRACK, 0, 9) });
    let text = scene.get("/demo/v0/index.m3u8").await.text().await.unwrap();
    assert!(text.contains("../v1/0-14.ts"), "{text}");
}

#[tokio::test]
async fn a_track_to_which_the_peer_returns_begins_with_its_new_segments() {
    let scene = Scene::new().await;
    scene.headers();
    scene.complete(5, 10);
    // The peer leaves the track.
    let object = ObjectKey::segment(TRACK, 0, 5);
    scene.store.apply(Publication::Evicted { object });
    let asked = tokio::spawn(scene.http.get(scene.url("/demo/v0/index.m3u8")).send());
    tokio::time::sleep(Duration::from_millis(100)).await;
    scene.complete(40, 10);
    let text = asked.await.unwrap().unwrap().text().await.unwrap();
    assert!(text.contains("\n0-40.ts") && !text.contains("0-5.ts"), "{text}");
}

#[tokio::test]
async fn reading_another_track_makes_the_peer_want_it() {
    let mut scene = Scene::with(true, Duration::from_millis(50)).await;
    scene.headers();
    scene.list(5, 10);
    drop(scene.get("/demo/v0/index.m3u8").await);
    drop(scene.get("/demo/v0/index.m3u8").await);
    drop(scene.get("/demo/v1/index.m3u8").await);
    for expected in [vec!["v0"], vec!["v0", "v1"]] {
        let Event::TracksWanted { tracks } = scene.next_event().await else {
            panic!("another event")
        };
        let expected: Vec<_> = expected.into_iter().map(|n| n.parse().unwrap()).collect();
        assert_eq!(tracks, expected);
    }
}
