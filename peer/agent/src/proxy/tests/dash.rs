//! Tests streams whose source is an MPD. Nothing is signed, as while no node runs.

use std::sync::atomic::{AtomicU32, Ordering};

use super::*;

/// It leaves it to the clock which segments exist.
const MPD: &str = r#"<MPD type="dynamic" availabilityStartTime="1970-01-01T00:00:00Z"
    minimumUpdatePeriod="PT2S" timeShiftBufferDepth="PT600S"><Period start="PT0S">
    <AdaptationSet mimeType="video/mp4"><SegmentTemplate media="$Number$.m4s" duration="60"/>
    <Representation id="v" bandwidth="9000"/></AdaptationSet></Period></MPD>"#;

/// Returns the numbers of the segments that the player's playlist lists.
async fn listed(scene: &Scene) -> Vec<u64> {
    let text = scene.get("v0/index.m3u8").await;
    let number = |line: &str| line.strip_prefix("0-")?.strip_suffix(".m4s")?.parse().ok();
    text.lines().filter_map(number).collect()
}

#[tokio::test]
async fn a_request_waits_for_a_new_segment_that_is_still_being_uploaded() {
    for refusal in [StatusCode::NOT_FOUND, StatusCode::FORBIDDEN] {
        let scene = Scene::new().await;
        scene.put("/master.m3u8", MPD);
        let numbers = listed(&scene).await;
        let newest = numbers[numbers.len() - 1];
        let requests = AtomicU32::new(0);
        scene.rule(&format!("/{newest}.m4s"), move |request| {
            let is_there = requests.fetch_add(1, Ordering::Relaxed) == 2;
            if is_there { file(request) } else { refusal.into_response() }
        });
        assert_eq!(scene.get(&format!("v0/0-{newest}.m4s")).await, format!("{newest}.m4s"));

        // An old segment has expired.
        let oldest = format!("{}.m4s", numbers[0]);
        scene.put(&format!("/{oldest}"), refusal);
        assert_eq!(scene.status(&format!("v0/0-{oldest}")).await, refusal);
        assert_eq!(scene.hits(&oldest), 1);
    }
}

#[tokio::test]
async fn segments_are_listed_later_once_they_have_been_late() {
    let scene = Scene::new().await;
    scene.put("/master.m3u8", MPD.replace("duration=\"60\"", "duration=\"2\""));
    let late = listed(&scene).await.pop().unwrap();
    let requests = AtomicU32::new(0);
    scene.rule(&format!("/{late}.m4s"), move |request| {
        let is_there = requests.fetch_add(1, Ordering::Relaxed) == 6;
        if is_there { file(request) } else { StatusCode::NOT_FOUND.into_response() }
    });
    scene.get(&format!("v0/0-{late}.m4s")).await;
    let newest = listed(&scene).await.pop().unwrap();
    let age_ms = crate::completed_objects::unix_ms() - newest * 2_000;
    assert!(age_ms >= 3_000, "{age_ms}");
}

#[tokio::test]
async fn an_hls_player_gets_the_cdns_answer_to_a_missing_segment() {
    let scene = Scene::new().await;
    scene.list(window(4..8, "N.ts")).await;
    scene.put("/7.ts", StatusCode::NOT_FOUND);
    assert_eq!((scene.status("v0/0-7.ts").await, scene.hits("7.ts")), (404, 1));
}
