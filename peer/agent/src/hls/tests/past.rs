//! Tests older segments that the origin still lists and that the peer reads from the CDN.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use super::*;

/// Starts a CDN that lists segments 0 to 8 of an event. Returns its address.
async fn event_at_the_cdn() -> String {
    let segments = (0..9).map(|number| format!("#EXTINF:0.4,\ns{number}.ts\n"));
    let list = format!(
        "#EXTM3U\n#EXT-X-PLAYLIST-TYPE:EVENT\n#EXT-X-TARGETDURATION:1\n#EXT-X-MEDIA-SEQUENCE:0\n{}",
        segments.collect::<String>()
    );
    let cdn = axum::Router::new()
        .route("/v0.m3u8", axum::routing::get(async || list))
        .fallback(async |uri: axum::http::Uri| uri.path().to_owned());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let base = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, cdn).await });
    base
}

#[tokio::test]
async fn earlier_segments_of_the_origins_playlist_come_from_the_cdn() {
    // The first stream removes old segments. The second keeps all of them.
    what_is_listed_from_before(9, 1).await;
    what_is_listed_from_before(0, 0).await;
}

async fn what_is_listed_from_before(window_segments: u32, first: u64) {
    let scene = Scene::new().await;
    let track = format!("{}/v0.m3u8", event_at_the_cdn().await);
    let header = TrackHeader { window_segments, ..track_header() };
    scene.headers_of(track, header);
    for sequence in 7..10 {
        scene.complete(sequence, 10);
    }
    let playlist = scene.get("/demo/v0/index.m3u8").await.text().await.unwrap();
    let listed: Vec<&str> = playlist.lines().filter(|line| !line.starts_with('#')).collect();
    let expected = (first..10).map(|number| format!("0-{number}.ts"));
    assert_eq!(listed, expected.collect::<Vec<_>>());
    let number = format!("#EXT-X-MEDIA-SEQUENCE:{first}\n");
    assert!(playlist.contains(&number), "{playlist}");
    let before = scene.get("/demo/v0/0-3.ts").await;
    assert_eq!(before.headers()["content-type"], "video/mp2t");
    assert_eq!(before.text().await.unwrap(), "/s3.ts");
    // These bytes are reported to the node, because they are load on the CDN.
    assert_eq!(scene.store.plain_bytes(), 6);
    let own = scene.get("/demo/v0/0-8.ts").await.bytes().await.unwrap();
    assert_eq!(own, bytes_of(8, 10));
    assert_eq!(scene.get("/demo/v0/0-11.ts").await.status(), StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn a_segment_that_the_engine_has_forgotten_comes_from_the_cdn() {
    let mut scene = Scene::new().await;
    scene.headers();
    let listed = Descriptor {
        uri: format!("{}/s5.ts", event_at_the_cdn().await),
        ..descriptor(5, b"its bytes")
    };
    let (object, statement) = (listed.key, Arc::new(Statement::Object(listed)));
    scene.store.apply(Publication::Listed(statement));
    scene.store.apply(Publication::Evicted { object });
    let request = tokio::spawn(scene.http.get(scene.url("/demo/v0/0-5.ts")).send());
    assert!(
        matches!(scene.next_event().await, Event::PlayerWants { object: o, within: None } if o == object)
    );
    scene.store.forgotten(&object);
    assert_eq!(request.await.unwrap().unwrap().text().await.unwrap(), "/s5.ts");
}

#[tokio::test]
async fn the_origins_playlist_may_import_variables() {
    let list = "#EXTM3U\n#EXT-X-PLAYLIST-TYPE:EVENT\n#EXT-X-TARGETDURATION:1\n\
        #EXT-X-DEFINE:IMPORT=\"folder\"\n#EXTINF:0.4,\n{$folder}/0.ts\n#EXTINF:0.4,\n1.ts\n";
    let cdn = axum::Router::new()
        .route("/v0.m3u8", axum::routing::get(async move || list))
        .fallback(async |uri: axum::http::Uri| uri.path().to_owned());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let track = format!("http://{}/v0.m3u8", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, cdn).await });
    let scene = Scene::new().await;
    let header = TrackHeader { window_segments: 0, ..track_header() };
    let playlist = "#EXTM3U\n#EXT-X-DEFINE:NAME=\"folder\",VALUE=\"old\"\n\
        #EXT-X-STREAM-INF:BANDWIDTH=1\nv0/index.m3u8\n";
    scene.headers_with(playlist, track, header);
    scene.complete(1, 10);
    let text = scene.get("/demo/v0/index.m3u8").await.text().await.unwrap();
    assert!(text.contains("0-0.ts"), "{text}");
    let before = scene.get("/demo/v0/0-0.ts").await;
    assert_eq!(before.text().await.unwrap(), "/old/0.ts");
}

#[tokio::test]
async fn a_cdn_that_fails_is_not_asked_for_each_playlist() {
    let asked = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&asked);
    let cdn = axum::Router::new().fallback(async move || {
        counted.fetch_add(1, Ordering::Relaxed);
        StatusCode::SERVICE_UNAVAILABLE
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let track = format!("http://{}/v0.m3u8", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, cdn).await });
    let scene = Scene::new().await;
    let header = TrackHeader { window_segments: 0, ..track_header() };
    scene.headers_of(track, header);
    scene.complete(7, 10);
    for _ in 0..3 {
        let playlist = scene.get("/demo/v0/index.m3u8").await.text().await.unwrap();
        assert!(playlist.contains("0-7.ts"), "{playlist}");
    }
    assert_eq!(asked.load(Ordering::Relaxed), 1);
}

/// Starts a CDN that lists twelve segments from `first` on. Segments up to number 3 need the init
/// section `a.mp4`, and later ones need `b.mp4`.
async fn window_at_the_cdn(first: &Arc<AtomicU64>, asked: &Arc<AtomicU32>) -> String {
    let (first, asked) = (Arc::clone(first), Arc::clone(asked));
    let playlist = async move || {
        asked.fetch_add(1, Ordering::Relaxed);
        let first = first.load(Ordering::Relaxed);
        let segments = (first..first + 12).map(|number| {
            let init = if number < 4 { "a" } else { "b" };
            format!("#EXT-X-MAP:URI=\"{init}.mp4\"\n#EXTINF:0.4,\ns{number}.m4s\n")
        });
        let segments: String = segments.collect();
        format!("#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXT-X-MEDIA-SEQUENCE:{first}\n{segments}")
    };
    let cdn = axum::Router::new()
        .route("/v0.m3u8", axum::routing::get(playlist))
        .fallback(async |uri: axum::http::Uri| uri.path().to_owned());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let track = format!("http://{}/v0.m3u8", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, cdn).await });
    track
}

#[tokio::test]
async fn an_init_section_keeps_its_name_while_the_origins_window_moves() {
    let (first, asked) = (Arc::new(AtomicU64::new(1)), Arc::default());
    let scene = Scene::new().await;
    let header = TrackHeader { window_segments: 12, ..track_header() };
    scene.headers_of(window_at_the_cdn(&first, &asked).await, header);
    let list = |object: Descriptor| {
        let statement = Arc::new(Statement::Object(object));
        scene.store.apply(Publication::Listed(statement));
    };
    // The second init section got its name from the signer when segment 4 was new.
    list(Descriptor {
        key: ObjectKey::init(TRACK, 0, 4),
        uri: "http://origin/b.mp4".to_owned(),
        lines: Vec::new(),
        ..descriptor(4, b"b")
    });
    let own = |sequence| {
        list(Descriptor {
            init_sequence: Some(4),
            uri: format!("http://origin/s{sequence}.m4s"),
            ..descriptor(sequence, b"x")
        });
    };
    let inits = async || {
        let playlist = scene.get("/demo/v0/index.m3u8").await.text().await.unwrap();
        let maps = playlist.lines().filter(|line| line.contains("-MAP:"));
        maps.map(str::to_owned).collect::<Vec<_>>()
    };
    let named = [1, 4].map(|number| format!("#EXT-X-MAP:URI=\"0-{number}-init.mp4\""));
    (11..13).for_each(own);
    assert_eq!(inits().await, named);
    // The CDN's playlist is read again before the peer needs its new segments. When the third read
    // begins, the second one has ended.
    first.store(3, Ordering::Relaxed);
    (13..15).for_each(own);
    let deadline = Instant::now() + DEADLINE;
    while asked.load(Ordering::Relaxed) < 3 {
        assert!(Instant::now() < deadline, "it is not read again");
        assert_eq!(inits().await, named);
    }
    assert_eq!(inits().await, named);
    // A player may still use the previous playlist.
    let left = scene.get("/demo/v0/0-1.m4s").await;
    assert_eq!(left.text().await.unwrap(), "/s1.m4s");
}

#[tokio::test]
async fn an_unread_segment_that_the_origin_lacks_is_requested_up_to_four_times() {
    for (misses, status) in [(3, StatusCode::OK), (u32::MAX, StatusCode::BAD_GATEWAY)] {
        let asked = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&asked);
        let cdn = axum::Router::new().fallback(async move || {
            let is_missing = counted.fetch_add(1, Ordering::Relaxed) < misses;
            if is_missing { StatusCode::NOT_FOUND } else { StatusCode::OK }
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("http://{}/s5.ts", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, cdn).await });
        let scene = Scene::new().await;
        scene.headers();
        let listed = Descriptor { uri, is_unread: true, ..descriptor(5, b"") };
        scene.store.apply(Publication::Listed(Arc::new(Statement::Object(listed))));
        assert_eq!(scene.get("/demo/v0/0-5.ts").await.status(), status);
        assert_eq!(asked.load(Ordering::Relaxed), 4);
    }
}
