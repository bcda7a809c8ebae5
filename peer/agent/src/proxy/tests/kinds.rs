//! Tests kinds of HLS streams that particular packagers and CDNs produce.

use super::*;

/// Returns a playlist like [`window`], whose first segment has another number than its name says.
fn miscounted(numbers: std::ops::Range<u64>, first: u64) -> String {
    let own = format!("SEQUENCE:{}", numbers.start);
    window(numbers, "N.ts").replace(&own, &format!("SEQUENCE:{first}"))
}

/// Returns the sequence number, the discontinuity sequence and the file of a playlist's last segment.
fn last(text: &str) -> String {
    let playlist = hls::parse_media_playlist(text.as_bytes(), "http://p/", &BTreeMap::new());
    let segment = playlist.unwrap().segments.pop().unwrap();
    let file = file_name(&segment.uri);
    format!("{} {} {file}", segment.sequence, segment.discontinuity_sequence)
}

/// Requests a segment, and publishes a playlist's objects only once the proxy has the request.
async fn get_before_it_is_signed(scene: &Scene, path: &str, signed: &str) {
    let answer = scene.begin(path).await;
    scene.deliver(signed);
    answer.await.unwrap().unwrap().error_for_status().unwrap().bytes().await.unwrap();
}

#[tokio::test]
async fn segments_keep_their_numbers_while_those_of_the_origin_waver() {
    let scene = Scene::new().await;
    for (numbers, first, expected) in [
        (10..16, 10, "15 0 0-15.ts"),
        (11..17, 9, "16 0 0-16.ts"),
        (12..18, 10, "17 0 0-17.ts"),
        // Another server is a segment behind.
        (11..17, 14, "17 0 0-17.ts"),
        (13..19, 13, "18 0 0-18.ts"),
        (14..20, 16, "19 0 0-19.ts"),
    ] {
        assert_eq!(last(&scene.list(miscounted(numbers, first)).await), expected);
    }
    assert_eq!(scene.get("v0/0-18.ts").await, "18.ts");
    scene.put("/live.m3u8?_HLS_msn=22", miscounted(15..21, 17));
    assert_eq!(last(&scene.get("v0/index.m3u8?_HLS_msn=20").await), "20 0 0-20.ts");
}

#[tokio::test]
async fn a_name_that_is_used_again_is_another_segment() {
    let cycle = |numbers: std::ops::Range<u64>| {
        let text = window(numbers.clone(), "<N>.ts");
        numbers.fold(text, |text, number| {
            text.replace(&format!("<{number}>"), &(number % 3).to_string())
        })
    };
    let scene = Scene::new().await;
    for first in 10..18 {
        let expected = format!("{0} 0 0-{0}.ts", first + 3);
        assert_eq!(last(&scene.list(cycle(first..first + 4)).await), expected);
    }
}

#[tokio::test]
async fn a_segment_with_a_timestamp_in_its_folder_is_awaited_and_keeps_its_escapes() {
    let name = "20250608T0N/v_N.ts?session=AA%2fCd%2B8/x+k==";
    let scene = Scene::new().await;
    scene.deliver(&window(4..8, name));
    scene.list(window(4..10, name)).await;
    scene.get("v0/0-7.ts").await;
    get_before_it_is_signed(&scene, "v0/0-8.ts", &window(8..9, name)).await;
    assert_eq!(scene.hits(".ts"), 0);
    scene.get("v0/0-9.ts").await;
    assert_eq!(scene.hits(&name.replace('N', "9")), 1);
}

#[tokio::test]
async fn late_descriptors_are_awaited_if_the_viewers_playlist_was_as_late() {
    for (has_paused, hits) in [(true, 0), (false, 1)] {
        let scene = Scene::new().await;
        scene.deliver(&window(4..8, "N.ts"));
        scene.list(window(4..8, "N.ts")).await;
        scene.get("v0/0-7.ts").await;
        scene.publish(Publication::Bypass { track: "v0".parse().unwrap(), active: true });
        // A cache has kept the playlist for five segments, or has only just had another one.
        for _ in 0..if has_paused { 5 } else { 0 } {
            scene.skip(Duration::from_secs(2));
            scene.list(window(4..8, "N.ts")).await;
        }
        scene.list(window(4..13, "N.ts")).await;
        get_before_it_is_signed(&scene, "v0/0-8.ts", &window(8..13, "N.ts")).await;
        assert_eq!(scene.hits(".ts"), hits);
    }
}

#[tokio::test]
async fn events_and_long_windows_can_be_played_from_their_beginning() {
    for (count, tag) in [(40, "#EXT-X-PLAYLIST-TYPE:EVENT\n"), (3_600, "")] {
        let scene = Scene::new().await;
        for end in [count, count + 1] {
            let text = window(0..end, "N.ts").replacen("#EXTINF", &format!("{tag}#EXTINF"), 1);
            let own = scene.list(text).await;
            assert!(own.contains(tag));
            assert_eq!(own.matches(".ts\n").count() as u64, end);
        }
        assert_eq!(scene.get("v0/0-0.ts").await, "0.ts");
    }
}

#[tokio::test]
async fn the_tags_of_vendors_stay_with_their_segments() {
    let scene = Scene::new().await;
    for tags in [
        "#EXT-OATCLS-SCTE35:/DAlAAAA+w==\n#EXT-X-CUE-OUT:15.000\n",
        "#EXT-X-CUE-OUT-CONT:ElapsedTime=2.0,Duration=15,SCTE35=/DAlAAAA+w==\n",
        "#EXT-X-CUE-OUT-CONT:4/15\n",
        "#EXT-X-CUE-IN\n",
        "#EXT-X-ALLOW-CACHE:NO\n#WV-CYPHER-VERSION Version 5.0  (Debug) 03:01:33\n",
        "#EXT-X-KEY:METHOD=AES-128,URI=\"https://keys.example/k?ecm=A%2FB\",IV=0X00\n",
    ] {
        let text = window(4..8, "N.ts").replace("5.ts\n", &format!("5.ts\n{tags}"));
        let own = scene.list(text).await;
        assert!(own.contains(&format!("0-5.ts\n{tags}#EXTINF:2,\n0-6.ts")), "{own}");
    }
}

#[tokio::test]
async fn thumbnails_and_interstitials_lead_to_the_origin() {
    let scene = Scene::new().await;
    let images = "#EXT-X-IMAGE-STREAM-INF:BANDWIDTH=1,CODECS=\"jpeg\",URI=\"images.m3u8?n=100\"\n";
    scene.put("/master.m3u8", format!("{MASTER}{images}"));
    let master = scene.get("master.m3u8").await;
    assert!(master.contains(&format!("\"{}/images.m3u8?n=100\"", scene.origin)), "{master}");
    let range = "#EXT-X-DATERANGE:ID=\"ad\",CLASS=\"com.apple.hls.interstitial\",\
        START-DATE=\"2026-01-01T00:00:00Z\",X-ASSET-LIST=\"/out/list.json\"\n";
    let own = scene.list(window(4..8, "N.ts") + range).await;
    assert!(own.ends_with(&format!("\"{}/out/list.json\"\n", scene.origin)), "{own}");
}

#[tokio::test]
async fn a_playlist_that_is_played_keeps_its_session_when_the_master_playlist_opens_another() {
    let scene = Scene::new().await;
    for session in ["w1", "w2"] {
        scene.put("/master.m3u8", MASTER.replace("live", &format!("{session}/live")));
        scene.put(&format!("/{session}/live.m3u8"), window(4..8, &format!("{session}_N.ts")));
        scene.get("master.m3u8").await;
        scene.get("v0/index.m3u8").await;
        assert_eq!(scene.get("v0/0-6.ts").await, "w1_6.ts");
    }
}

/// Some firewalls refuse requests without one.
#[tokio::test]
async fn requests_have_a_user_agent_although_the_player_sends_none() {
    let scene = Scene::new().await;
    scene.list(window(4..8, "N.ts")).await;
    scene.rule("/5.ts", |request| {
        request.headers()["user-agent"].as_bytes().to_vec().into_response()
    });
    assert!(scene.get("v0/0-5.ts").await.starts_with("espalier-peer/"));
}
