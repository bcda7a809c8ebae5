//! Tests the statistics, and what a relay serves.

use super::*;

#[tokio::test]
async fn statistics_say_what_was_completed_and_from_where() {
    let scene = Scene::new().await;
    scene.headers();
    scene.complete(5, 100);
    let deadline = Instant::now() + DEADLINE;
    let stats: serde_json::Value = loop {
        let text = scene.get("/stats").await.text().await.unwrap();
        let stats: serde_json::Value = serde_json::from_str(&text).unwrap();
        if stats["objects"].as_array().is_some_and(|objects| !objects.is_empty()) {
            break stats;
        }
        assert!(Instant::now() < deadline, "the object was never recorded: {stats}");
    };
    let object = &stats["objects"][0];
    let expected = <sha2::Sha256 as sha2::Digest>::digest(bytes_of(5, 100));
    let expected: String = expected.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(object["sha256"], expected);
    assert_eq!((&object["track"], &object["sequence"]), (&"v0".into(), &5.into()));
    assert_eq!(object["from"]["parent"], 100);
    assert_eq!(object["verified"], true);
    assert_eq!(stats["peer"], "0000000000000007");
    assert_eq!(stats["session"], "detached");
}

#[tokio::test]
async fn statistics_say_how_far_the_viewer_is_behind_live() {
    let scene = Scene::new().await;
    scene.headers();
    for sequence in 4..9 {
        scene.complete(sequence, 10);
    }
    let behind = async || {
        let stats = scene.get("/stats").await.text().await.unwrap();
        let stats: serde_json::Value = serde_json::from_str(&stats).unwrap();
        stats["playout"]["behind_live_ms"].as_u64().unwrap()
    };
    // The virtual player has not started here. Segments last 400 ms.
    let table = [
        ("/demo/v0/index.m3u8", 0),
        ("/demo/v0/0-7.ts", 800),
        ("/demo/v0/0-8.ts", 800),
        ("/demo/v0/0-6.ts", 1_200),
    ];
    for (path, expected) in table {
        assert_eq!(scene.get(path).await.status(), StatusCode::OK);
        assert_eq!(behind().await, expected, "{path}");
    }
    let head = scene.http.head(scene.url("/demo/v0/0-4.ts")).send();
    drop(head.await.unwrap());
    assert_eq!(behind().await, 1_200, "HEAD plays nothing");
}

#[tokio::test]
async fn a_relay_serves_only_people_and_scripts() {
    let scene = Scene::with(false, Duration::from_millis(50)).await;
    scene.headers();
    scene.complete(5, 100);
    for (path, status) in [
        ("/stats", StatusCode::OK),
        ("/metrics", StatusCode::OK),
        ("/healthz", StatusCode::OK),
        ("/demo/master.m3u8", StatusCode::NOT_FOUND),
        ("/demo/v0/0-5.ts", StatusCode::NOT_FOUND),
    ] {
        assert_eq!(scene.get(path).await.status(), status, "{path}");
    }
    let metrics = scene.get("/metrics").await.text().await.unwrap();
    for line in metrics.lines() {
        assert!(line.trim_start_matches("# TYPE ").starts_with("espalier_peer_"), "{line}");
    }
    assert!(metrics.contains("espalier_peer_received_cdn_bytes_total 0"), "{metrics}");
}
