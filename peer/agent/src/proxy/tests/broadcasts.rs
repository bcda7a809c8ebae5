//! Plays the kinds of streams that broadcasters send: with ads, tokens, several CDNs and long windows.

use super::*;

/// Returns a playlist that begins with segment 0. `|` stands for a discontinuity.
fn listing(uris: &str) -> String {
    uris.split(' ').fold(window(0..0, ""), |text, uri| match uri {
        "|" => text + "#EXT-X-DISCONTINUITY\n",
        _ => format!("{text}#EXTINF:2,\n{uri}\n"),
    })
}

/// Plays the viewer's playlist from its second segment on, and checks that each has the viewer's own
/// bytes. Returns where they came from: `t` is the tree, `s` the tree after samples, and `C` the CDN.
async fn play(scene: &Scene, own: &str) -> String {
    let local = scene.list(own.to_owned()).await;
    let uris = |text| str::lines(text).filter(|line| !line.starts_with('#'));
    let mut sources = String::new();
    for (file, uri) in uris(&local).zip(uris(own)).skip(1) {
        let before = scene.hits("");
        assert_eq!(scene.get(&format!("v0/{file}")).await, content(uri), "{uri}");
        sources.push(['t', 'C', 's'][scene.hits("") - before]);
    }
    sources
}

#[tokio::test]
async fn each_viewer_gets_its_own_ads_and_shares_the_programme() {
    let signed = listing("0.ts 1.ts 2.ts | ad/x.ts ad/y.ts | 5.ts 6.ts 7.ts");
    for (own, expected) in [
        ("0.ts 1.ts 2.ts | ad/a.ts ad/b.ts | 5.ts 6.ts 7.ts", "ttCCttt"),
        ("0.ts 1.ts 2.ts | ad/a.ts ad/b.ts ad/c.ts | 5.ts 6.ts 7.ts", "ttCCCttt"),
        ("0.ts 1.ts 2.ts | ad/a.ts | 5.ts 6.ts 7.ts", "ttCttt"),
    ] {
        let scene = Scene::new().await;
        scene.deliver(&signed);
        assert_eq!(play(&scene, &listing(own)).await, expected, "{own}");
    }
}

#[tokio::test]
async fn a_viewer_that_joins_in_a_break_gets_its_own_ad_under_a_common_name() {
    let scene = Scene::new().await;
    let stream = |session| listing(&format!("0.ts | ad.ts?{session} | 2.ts"));
    scene.deliver(&stream("session=signer"));
    scene.put("/ad.ts?session=ann", axum::response::Redirect::temporary("/for-ann.ts"));
    scene.list(stream("session=ann")).await;
    assert_eq!(scene.get("v0/0-1.ts").await, "for-ann.ts");
    assert_eq!(scene.get("v0/0-2.ts").await, "2.ts");
    assert_eq!(scene.hits("/ad.ts"), 1, "the ad is reported once");
}

#[tokio::test]
async fn sessions_with_numbers_of_their_own_are_shared() {
    let scene = Scene::new().await;
    scene.deliver(&window(0..8, "N.ts"));
    assert_eq!(play(&scene, &listing("3.ts 4.ts 5.ts 6.ts 7.ts")).await, "tttt");
}

#[tokio::test]
async fn segments_are_shared_although_each_viewer_has_its_own_key_url() {
    let scene = Scene::new().await;
    let stream = |session| {
        let key = format!("#EXT-X-KEY:METHOD=AES-128,URI=\"key?{session}\"\n#EXTINF");
        window(0..4, "N.ts").replacen("#EXTINF", &key, 1)
    };
    scene.deliver(&stream("signer"));
    assert_eq!(play(&scene, &stream("ann")).await, "ttt");
    let text = scene.get("v0/index.m3u8").await;
    assert!(text.contains("/key?ann\"") && !text.contains("signer"), "{text}");
}

#[tokio::test]
async fn a_viewer_with_a_session_cookie_shares_once_it_has_proved_its_bytes() {
    let scene = Scene::new().await;
    scene.put("/master.m3u8", ([("set-cookie", "session=ann")], MASTER));
    for number in 0..10 {
        scene.rule(&format!("/{number}.ts"), |request| match request.headers().get("cookie") {
            Some(cookie) if cookie == "session=ann" => file(request),
            Some(_) | None => StatusCode::FORBIDDEN.into_response(),
        });
    }
    scene.deliver(&window(0..10, "N.ts"));
    assert_eq!(play(&scene, &window(0..10, "N.ts")).await, "CCCCCCsss");
}

#[tokio::test]
async fn a_session_at_a_cdn_without_ranges_plays_and_is_shared_if_the_policy_names_it() {
    for is_named in [false, true] {
        let scene = Scene::new().await;
        let viewer_address_parts =
            is_named.then(|| "[?&]session=[^&]*".to_owned()).into_iter().collect();
        scene.proxy.welcomed(&v1::Welcome { viewer_address_parts, ..v1::Welcome::default() });
        (0..10).for_each(|number| scene.put(&format!("/{number}.ts"), format!("{number}.ts")));
        scene.deliver(&window(0..10, "N.ts?session=signer"));
        scene.list(window(0..10, "N.ts?session=ann")).await;
        for number in 1..10 {
            assert_eq!(scene.get(&format!("v0/0-{number}.ts")).await, format!("{number}.ts"));
        }
        assert_eq!(scene.hits(".ts") == 0, is_named);
    }
}

#[tokio::test]
async fn a_jump_back_uses_the_newest_token_of_an_old_segment() {
    let scene = Scene::new().await;
    scene.put("/20.ts?token=old", StatusCode::FORBIDDEN);
    scene.list(window(0..300, "N.ts?token=old")).await;
    scene.list(window(1..301, "N.ts?token=new")).await;
    assert_eq!(scene.get("v0/0-20.ts").await, "20.ts");
}

/// Starts a viewer whose stream is at two CDNs, and whose player is at the first.
async fn at_two_cdns() -> Scene {
    let scene = Scene::new().await;
    let pathway =
        |id, cdn| format!("#EXT-X-STREAM-INF:BANDWIDTH=1,PATHWAY-ID=\"{id}\"\n{cdn}/live.m3u8\n");
    let master =
        format!("#EXTM3U\n{}{}", pathway("A", &scene.origin), pathway("B", &scene.elsewhere));
    scene.put("/master.m3u8", master);
    scene.deliver(&window(0..8, "N.ts"));
    scene.list(window(0..8, "N.ts")).await;
    scene.get("v0/0-4.ts").await;
    scene
}

#[tokio::test]
async fn a_steered_player_stays_in_the_tree_and_takes_the_engines_downloads_along() {
    let scene = at_two_cdns().await;
    let mut download = scene.download(7, "7.ts");
    assert_eq!(url_of(&mut download).await, Some(format!("{}/7.ts", scene.origin)));
    // A download from a slow CDN ends with this.
    let mut has_changed = Box::pin(download.stopped());
    scene.get("v0/0-5.ts").await;
    assert!(futures::poll!(&mut has_changed).is_pending());

    for file in ["index.m3u8", "0-6.ts", "0-7.ts"] {
        scene.get(&format!("v0.1/{file}")).await;
    }
    tokio::time::timeout(DEADLINE, has_changed).await.unwrap();
    let url = url_of(&mut scene.download(7, "7.ts")).await;
    assert_eq!(url, Some(format!("{}/7.ts", scene.elsewhere)));
    // One segment proves the second CDN, and two samples confirm the next.
    assert_eq!(["/6.ts", "/7.ts"].map(|file| scene.hits(file)), [1, 2]);
}

#[tokio::test]
async fn a_player_with_a_second_cdn_sees_the_first_ones_errors_at_once() {
    let scene = at_two_cdns().await;
    scene.list(window(1..9, "N.ts?signature=first")).await;
    scene.put("/8.ts?signature=first", StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(scene.status("v0/0-8.ts").await, 503);
    scene.put("/live.m3u8", StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(scene.status("v0/index.m3u8").await, 503);
    scene.put("/live.m3u8", window(1..9, "N.ts?signature=second"));
    assert_eq!(scene.get("v0.1/0-8.ts").await, "8.ts");
}

#[tokio::test]
async fn a_player_behind_live_takes_the_engine_to_each_of_its_positions() {
    let recording = window(0..400, "N.ts") + "#EXT-X-ENDLIST\n";
    let event =
        window(0..400, "N.ts").replace("#EXT-X-MEDIA", "#EXT-X-PLAYLIST-TYPE:EVENT\n#EXT-X-MEDIA");
    for stream in [recording, event] {
        let mut scene = Scene::new().await;
        scene.deliver(&window(0..4, "N.ts"));
        scene.list(stream).await;
        // Other viewers have only the beginning.
        for (number, hits) in [(1, 0), (2, 0), (200, 1), (100, 2)] {
            assert_eq!(scene.get(&format!("v0/0-{number}.ts")).await, format!("{number}.ts"));
            assert_eq!(scene.hits(".ts"), hits);
            let uri = format!("{}/{number}.ts", scene.origin);
            let place = espalier_media::Place::of_url(TrackIndex(0), &uri, None);
            let mut events = std::iter::from_fn(|| scene.events.try_recv().ok());
            assert!(events.any(|event| matches!(event, Event::PlayerSeeks(at) if at == place)));
        }
    }
}

#[tokio::test]
async fn a_segment_of_a_uhd_stream_comes_from_the_tree() {
    let scene = Scene::new().await;
    // Six seconds at 25 Mbit/s.
    let body: Bytes = (0..18_750_000 / 4).flat_map(u32::to_le_bytes).collect();
    let mut hasher = ObjectHasher::new();
    hasher.push(&body).unwrap();
    let signed = hasher.finish();
    scene.deliver(&window(0..2, "N.ts"));
    let object = espalier_media::Descriptor {
        key: ObjectKey::segment(TrackIndex(0), 0, 2),
        uri: format!("{}/2.ts", scene.origin),
        length: signed.length,
        chunk_hashes: signed.chunk_hashes,
        ..scene.newest()
    };
    scene.publish(Publication::Listed(Statement::Object(object.clone()).into()));
    for (chunk, index) in body.chunks(object.key.kind.chunk_size()).zip(0..) {
        let bytes = body.slice_ref(chunk);
        scene.publish(Publication::Chunk { object: object.key, index: ChunkIndex(index), bytes });
    }
    scene.list(window(0..3, "N.ts")).await;
    let played = scene.request("v0/0-2.ts").send().await.unwrap().bytes().await.unwrap();
    assert!(played == body);
    assert_eq!(scene.hits(".ts"), 0);
}
