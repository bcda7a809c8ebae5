//! Tests viewers that cannot load the channel's playlists.

use super::*;

/// Segments with an init section, a key and a discontinuity.
fn programme(numbers: std::ops::Range<u64>) -> String {
    let tags = "#EXT-X-MAP:URI=\"init.mp4\"\n#EXT-X-KEY:METHOD=AES-128,URI=\"key\"\n#EXTINF";
    let text = window(numbers, "N.m4s").replacen("#EXTINF", tags, 1);
    text.replace("#EXTINF:2,\n6.m4s", "#EXT-X-DISCONTINUITY\n#EXTINF:2,\n6.m4s")
}

/// Starts a viewer without a URL of its own. `origin` replaces that of the scene's CDN.
async fn viewer(origin: Option<String>) -> Scene {
    let mut scene = Scene::configured(false, |config, _| config.source = None).await;
    scene.origin = origin.unwrap_or(scene.origin);
    let origin_uri = format!("{}/master.m3u8", scene.origin);
    scene.proxy.welcomed(&v1::Welcome { origin_uri, ..v1::Welcome::default() });
    scene
}

/// Publishes a playlist's track header, init section and segments.
fn relay(scene: &Scene, text: &str) {
    scene.deliver(&window(0..0, ""));
    let track = TrackIndex(0);
    let uri = format!("{}/live.m3u8", scene.origin);
    let playlist = hls::parse_media_playlist(text.as_bytes(), &uri, &BTreeMap::new()).unwrap();
    scene.publish(Publication::Header(Statement::Track(playlist.header(track, 0, 0, 4)).into()));
    let init = playlist.segments[0].init.as_ref().unwrap();
    let segments = playlist.segments.iter();
    let segments =
        segments.map(|segment| segment.descriptor(track, 0, Some(0), hashed(&segment.uri)));
    for object in std::iter::once(init.descriptor(track, 0, 0, hashed(&init.uri))).chain(segments) {
        let chunk = Publication::Chunk {
            object: object.key,
            index: ChunkIndex(0),
            bytes: content(&object.uri),
        };
        scene.publish(Publication::Listed(Statement::Object(object).into()));
        scene.publish(chunk);
    }
}

/// Returns what a playlist says about each segment.
fn meaning(text: &str, base: &str) -> Vec<hls::Segment> {
    hls::parse_media_playlist(text.as_bytes(), base, &BTreeMap::new()).unwrap().segments
}

/// Checks that a player gets what a viewer with a working CDN gets.
async fn plays_the_programme(scene: &Scene) {
    assert!(scene.get("master.m3u8").await.contains("\nv0/index.m3u8\n"));
    let text = scene.get("v0/index.m3u8").await;
    let usual = Scene::new().await;
    let expected = usual.list(programme(4..8)).await.replace(&usual.origin, &scene.origin);
    assert_eq!(meaning(&text, &scene.local), meaning(&expected, &scene.local));
    assert_eq!(scene.get("v0/0-4-init.mp4").await, "init.mp4");
    for number in 4..8 {
        assert_eq!(scene.get(&format!("v0/0-{number}.m4s")).await, format!("{number}.m4s"));
    }
}

#[tokio::test]
async fn playlists_that_need_origin_headers_come_from_the_tree() {
    for refused in [&["/master.m3u8", "/live.m3u8"][..], &["/live.m3u8"]] {
        let scene = viewer(None).await;
        refused.iter().for_each(|path| scene.put(path, StatusCode::FORBIDDEN));
        relay(&scene, &programme(2..8));
        plays_the_programme(&scene).await;
        assert_eq!(scene.proxy.statistics().plain_bytes, 0);
    }
}

#[tokio::test]
async fn a_viewer_that_cannot_reach_the_cdn_plays_from_the_tree() {
    // A socket that does not listen refuses connections. One that never accepts is like a silent firewall.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    for address in [closed.local_addr(), silent.local_addr()] {
        let scene = viewer(Some(format!("http://{}", address.unwrap()))).await;
        relay(&scene, &programme(4..8));
        plays_the_programme(&scene).await;
        relay(&scene, &(programme(4..9) + "#EXT-X-ENDLIST\n"));
        assert!(scene.get("v0/index.m3u8").await.ends_with("0-8.m4s\n#EXT-X-ENDLIST\n"));
    }
}

#[tokio::test]
async fn the_tree_shows_no_playlist_that_the_viewer_may_not_play() {
    for (scene, refused) in [
        (viewer(None).await, &["/master.m3u8", "/7.m4s"][..]),
        (viewer(None).await, &["/live.m3u8", "/7.m4s"]),
        (Scene::new().await, &["/master.m3u8"]),
        (Scene::new().await, &["/live.m3u8"]),
    ] {
        refused.iter().for_each(|path| scene.put(path, StatusCode::FORBIDDEN));
        relay(&scene, &programme(4..8));
        assert_eq!(scene.status("v0/index.m3u8").await, 403, "{refused:?}");
    }
}

#[tokio::test]
async fn a_viewer_returns_to_its_own_playlist() {
    let scene = viewer(None).await;
    scene.put("/live.m3u8", StatusCode::SERVICE_UNAVAILABLE);
    relay(&scene, &programme(4..8));
    assert!(scene.get("v0/index.m3u8").await.ends_with("0-7.m4s\n"));
    // The next try is due.
    scene.skip(Duration::from_secs(10));
    assert!(scene.list(programme(4..9)).await.ends_with("0-8.m4s\n"));
    assert!(scene.list(programme(4..10)).await.ends_with("0-9.m4s\n"), "it stays there");
}

#[tokio::test]
async fn the_engine_is_asked_for_the_track_whose_playlist_is_awaited() {
    let mut scene = viewer(None).await;
    scene.put("/live.m3u8", StatusCode::SERVICE_UNAVAILABLE);
    scene.deliver(&window(0..0, ""));
    let answer = tokio::spawn(scene.request("v0/index.m3u8").send());
    loop {
        let event = tokio::time::timeout(DEADLINE, scene.events.recv()).await.unwrap();
        if let Some(Event::TracksWanted { tracks }) = event {
            assert_eq!(tracks, ["v0".parse().unwrap()]);
            break;
        }
    }
    relay(&scene, &programme(4..8));
    assert_eq!(answer.await.unwrap().unwrap().status(), 200);
}

#[tokio::test]
async fn the_init_section_outlasts_the_segments_of_a_long_stream() {
    let scene = viewer(None).await;
    scene.put("/live.m3u8", StatusCode::SERVICE_UNAVAILABLE);
    relay(&scene, &programme(0..600));
    assert!(scene.get("v0/index.m3u8").await.ends_with("0-599.m4s\n"));
}
