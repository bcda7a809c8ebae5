//! Tests how segments are served while their bytes arrive.

use super::*;

#[tokio::test]
async fn unknown_paths_are_404() {
    let scene = Scene::new().await;
    scene.headers();
    scene.complete(5, 10);
    for path in [
        "/",
        "/other/master.m3u8",
        "/other/v0/index.m3u8",
        "/other/v0/0-5.ts",
        "/demo/v9/index.m3u8",
        "/demo/v9/0-5.ts",
        "/demo/v0/0-6.ts",
        "/demo/v0/1-5.ts",
        "/demo/v0/0-5.mp4",
        "/demo/v0/0-5-init.ts",
        "/demo/v0/0-05.ts",
        "/demo/v0/nonsense",
    ] {
        assert_eq!(scene.get(path).await.status(), StatusCode::NOT_FOUND, "{path}");
    }
}

#[tokio::test]
async fn a_whole_object_is_served_whole_and_in_parts() {
    let scene = Scene::new().await;
    scene.headers();
    let length = CHUNK_SIZE * 2 + 1000;
    scene.complete(5, length);
    let body = bytes_of(5, length);
    let whole = scene.get("/demo/v0/0-5.ts").await;
    assert_eq!(whole.headers()["content-type"], "video/mp2t");
    assert_eq!(whole.headers()["cache-control"], "no-store");
    assert_eq!(whole.content_length(), Some(length as u64));
    assert_eq!(whole.bytes().await.unwrap(), body);
    let table = [
        ("bytes=0-9", 0..10),
        ("bytes=61430-61449", 61_430..61_450),
        ("bytes=-5", length - 5..length),
        ("bytes=122880-", 122_880..length),
    ];
    for (range, expected) in table {
        let request = scene.http.get(scene.url("/demo/v0/0-5.ts")).header("range", range);
        let part = request.timeout(DEADLINE).send().await.unwrap();
        assert_eq!(part.status(), StatusCode::PARTIAL_CONTENT, "{range}");
        let (first, last) = (expected.start, expected.end - 1);
        assert_eq!(part.headers()["content-range"], format!("bytes {first}-{last}/{length}"));
        assert_eq!(part.bytes().await.unwrap(), body.slice(expected), "{range}");
    }
    let request = scene.http.get(scene.url("/demo/v0/0-5.ts")).header("range", "bytes=999999-");
    let beyond = request.send().await.unwrap();
    assert_eq!(beyond.status(), StatusCode::RANGE_NOT_SATISFIABLE);
    assert_eq!(beyond.headers()["content-range"], format!("bytes */{length}"));
}

#[tokio::test]
async fn head_and_options_work_without_bytes() {
    let mut scene = Scene::new().await;
    scene.headers();
    scene.list(5, 1234);
    let head = scene.http.head(scene.url("/demo/v0/0-5.ts")).send().await.unwrap();
    assert_eq!(head.status(), StatusCode::OK);
    assert_eq!(head.headers()["content-length"], "1234");
    assert!(scene.events.try_recv().is_err(), "HEAD makes nobody fetch");
    let head = scene.http.head(scene.url("/demo/v0/index.m3u8")).send().await.unwrap();
    assert_eq!(head.status(), StatusCode::OK);
    let options = scene.http.request(Method::OPTIONS, scene.url("/demo/v0/0-5.ts"));
    let options = options.send().await.unwrap();
    assert_eq!(options.status(), StatusCode::NO_CONTENT);
    assert_eq!(options.headers()["access-control-allow-origin"], "*");
}

#[tokio::test]
async fn chunks_stream_as_they_arrive_in_whatever_order() {
    let mut scene = Scene::new().await;
    scene.headers();
    let length = CHUNK_SIZE * 3;
    let chunks = scene.list(5, length);
    let request = tokio::spawn(scene.http.get(scene.url("/demo/v0/0-5.ts")).send());
    let wanted = scene.next_event().await;
    assert!(matches!(wanted, Event::PlayerWants { object, within: None } if object.sequence == 5));
    scene.chunk(5, 2, &chunks[2]);
    scene.chunk(5, 0, &chunks[0]);
    // The first chunk is delivered while the second is still missing.
    let mut response = request.await.unwrap().unwrap();
    let mut received = Vec::new();
    while received.len() < CHUNK_SIZE {
        received.extend_from_slice(&response.chunk().await.unwrap().unwrap());
    }
    scene.chunk(5, 1, &chunks[1]);
    while let Some(bytes) = response.chunk().await.unwrap() {
        received.extend_from_slice(&bytes);
    }
    assert_eq!(received, bytes_of(5, length));
}

#[tokio::test]
async fn an_evicted_object_is_asked_for_again() {
    let mut scene = Scene::new().await;
    scene.headers();
    scene.complete(5, 100);
    let object = ObjectKey::segment(TRACK, 0, 5);
    scene.store.apply(Publication::Evicted { object });
    let request = tokio::spawn(scene.http.get(scene.url("/demo/v0/0-5.ts")).send());
    assert!(
        matches!(scene.next_event().await, Event::PlayerWants { object: o, within: None } if o == object)
    );
    scene.chunk(5, 0, &bytes_of(5, 100));
    assert_eq!(request.await.unwrap().unwrap().bytes().await.unwrap(), bytes_of(5, 100));
}

#[tokio::test]
async fn a_response_ends_when_the_rest_is_lost() {
    let scene = Scene::new().await;
    scene.headers();
    let chunks = scene.list(5, CHUNK_SIZE * 2);
    scene.chunk(5, 0, &chunks[0]);
    let mut begun = scene.get("/demo/v0/0-5.ts").await;
    assert!(begun.chunk().await.unwrap().is_some());
    scene.list(6, 100);
    let waiting = tokio::spawn(scene.http.get(scene.url("/demo/v0/0-6.ts")).send());
    for sequence in [5, 6] {
        let object = ObjectKey::segment(TRACK, 0, sequence);
        scene.store.apply(Publication::Lost { object });
    }
    let ends = async {
        while let Ok(Some(_)) = begun.chunk().await {}
        waiting.await.unwrap().unwrap().status()
    };
    // Without the news, the server would wait for 30 s.
    let status = tokio::time::timeout(DEADLINE, ends).await.unwrap();
    assert_eq!(status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn an_eviction_in_the_middle_of_a_body_is_survived() {
    let mut scene = Scene::new().await;
    scene.headers();
    let length = CHUNK_SIZE * 2;
    let chunks = scene.list(5, length);
    scene.chunk(5, 0, &chunks[0]);
    let mut response = scene.get("/demo/v0/0-5.ts").await;
    let first = scene.next_event().await;
    assert!(matches!(first, Event::PlayerWants { .. }));
    scene.store.apply(Publication::Evicted { object: ObjectKey::segment(TRACK, 0, 5) });
    assert!(matches!(scene.next_event().await, Event::PlayerWants { .. }));
    scene.chunk(5, 1, &chunks[1]);
    let mut received = Vec::new();
    while let Some(bytes) = response.chunk().await.unwrap() {
        received.extend_from_slice(&bytes);
    }
    assert_eq!(received, bytes_of(5, length));
}

#[tokio::test]
async fn verified_and_unverified_bytes_never_share_a_response() {
    let mut scene = Scene::new().await;
    scene.headers();
    let chunks = scene.list(5, CHUNK_SIZE * 2);
    scene.chunk(5, 0, &chunks[0]);
    let mut response = scene.get("/demo/v0/0-5.ts").await;
    assert!(matches!(scene.next_event().await, Event::PlayerWants { .. }));
    let object = ObjectKey::segment(TRACK, 0, 5);
    let body = vec![Bytes::from(vec![7; CHUNK_SIZE * 2])];
    scene.store.apply(Publication::Unverified { object, descriptor: None, body });
    let cut = loop {
        match response.chunk().await {
            Ok(Some(_)) => {}
            Ok(None) => break false,
            Err(_) => break true,
        }
    };
    assert!(cut, "a response that began with verified bytes must not end well");
    let again = scene.get("/demo/v0/0-5.ts").await.bytes().await.unwrap();
    assert_eq!(again, vec![7; CHUNK_SIZE * 2]);
}

#[tokio::test]
async fn a_bypassed_segment_is_listed_and_served() {
    let scene = Scene::new().await;
    scene.headers();
    scene.complete(5, 100);
    let mut unsigned = descriptor(6, &[]);
    unsigned.length = 4;
    let object = unsigned.key;
    scene.store.apply(Publication::Unverified {
        object,
        descriptor: Some(Arc::new(unsigned)),
        body: vec![Bytes::from_static(b"ab"), Bytes::from_static(b"cd")],
    });
    let text = scene.get("/demo/v0/index.m3u8").await.text().await.unwrap();
    assert!(text.contains("0-6.ts"), "{text}");
    assert_eq!(scene.get("/demo/v0/0-6.ts").await.bytes().await.unwrap(), "abcd");
    // The signed descriptor arrives later. The bytes are still those that were played.
    scene.list(6, 77);
    assert_eq!(scene.get("/demo/v0/0-6.ts").await.bytes().await.unwrap(), "abcd");
}
