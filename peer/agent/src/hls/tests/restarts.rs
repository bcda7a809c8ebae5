//! Tests that playlists continue if the origin restarts its numbering.

use std::collections::BTreeMap;

use espalier_media::hls::{self, MediaPlaylist, Variables};

use super::parts::PARTS;
use super::*;

const V0: &str = "/demo/v0/index.m3u8";
const V1: &str = "/demo/v1/index.m3u8";

/// A player that reloads a playlist. It checks that the playlist always continues the previous one.
#[derive(Default)]
struct Player {
    /// The address and the discontinuity sequence number of each segment so far.
    had: BTreeMap<u64, (String, u64)>,
    /// The same for each part, by its segment's number and its own.
    parts: BTreeMap<(u64, u32), (String, u64)>,
    /// The numbers at the top of the last playlist.
    top: (u64, u64),
}

impl Player {
    async fn reloads(&mut self, scene: &Scene, path: &str) -> MediaPlaylist {
        let text = scene.get(path).await.text().await.unwrap();
        let playlist =
            hls::parse_media_playlist(text.as_bytes(), "http://peer/", &Variables::new());
        let playlist = playlist.unwrap();
        let tag = "#EXT-X-DISCONTINUITY-SEQUENCE:";
        let gone = text.lines().find_map(|line| line.strip_prefix(tag));
        let top = (playlist.media_sequence, gone.unwrap().parse().unwrap());
        let ((first, gone), before) = (top, self.top);
        assert!(first >= before.0 && gone >= before.1, "{before:?}, then {text}");
        self.top = top;
        if let Some((last, _)) = self.had.last_key_value() {
            assert!(first <= last + 1, "segments are missing after {last}: {text}");
        }
        for segment in &playlist.segments {
            let own = (segment.uri.clone(), segment.discontinuity_sequence);
            let known = self.had.entry(segment.sequence).or_insert(own.clone());
            assert_eq!(*known, own, "segment {} has changed: {text}", segment.sequence);
        }
        for part in &playlist.parts {
            let own = (part.uri.clone(), part.discontinuity_sequence);
            let known = self.parts.entry((part.sequence, part.number));
            assert_eq!(*known.or_insert(own.clone()), own, "{text}");
        }
        playlist
    }

    fn names(&self) -> Vec<&str> {
        let names = self.had.values();
        names.map(|(uri, _)| uri.trim_start_matches("http://peer/")).collect()
    }
}

impl Scene {
    /// Publishes the header of an epoch in which the origin has listed this many segments so far.
    fn restarts(&self, track: TrackIndex, epoch: u32, window_segments: u32) {
        let header = TrackHeader { track, epoch, window_segments, ..track_header() };
        let header = Arc::new(Statement::Track(header));
        self.store.apply(Publication::Header(header));
    }

    fn list_of(&self, track: TrackIndex, epoch: u32, sequence: u64) {
        let mut descriptor = descriptor(sequence, b"x");
        (descriptor.key.track, descriptor.key.epoch) = (track, epoch);
        self.list_one(descriptor);
    }

    fn list_one(&self, descriptor: Descriptor) {
        let object = descriptor.key;
        let statement = Arc::new(Statement::Object(descriptor));
        self.store.apply(Publication::Listed(statement));
        self.store.apply(Publication::Chunk {
            object,
            index: ChunkIndex(0),
            bytes: Bytes::from_static(b"x"),
        });
    }
}

#[tokio::test]
async fn a_playlist_continues_after_two_restarts() {
    let scene = Scene::new().await;
    scene.headers();
    (4..8).for_each(|sequence| scene.list_of(TRACK, 0, sequence));
    let mut player = Player::default();
    player.reloads(&scene, V0).await;
    // The request waits for the player's number 8, which is the first segment after the restart.
    let next = player.reloads(&scene, "/demo/v0/index.m3u8?_HLS_msn=8");
    let restarts = async {
        // By then the request is usually waiting. A later one is answered at once.
        tokio::time::sleep(Duration::from_millis(50)).await;
        scene.restarts(TRACK, 1, 1);
        scene.list_of(TRACK, 1, 0);
    };
    let (next, ()) = tokio::join!(next, restarts);
    assert_eq!((next.media_sequence, next.last_sequence()), (6, Some(8)));
    let last = next.segments.last().unwrap();
    assert_eq!(last.lines, ["#EXT-X-DISCONTINUITY", "#EXTINF:0.4,"]);
    // Everything that is listed can be read.
    for segment in &next.segments {
        let path = segment.uri.replace("http://peer/", "/demo/v0/");
        assert_eq!(scene.get(&path).await.status(), StatusCode::OK, "{path}");
    }
    scene.restarts(TRACK, 1, 2);
    scene.list_of(TRACK, 1, 1);
    player.reloads(&scene, V0).await;
    // The second restart comes before the segments of the first epoch have left the playlist.
    scene.restarts(TRACK, 2, 1);
    scene.list_of(TRACK, 2, 0);
    let both = player.reloads(&scene, V0).await;
    assert_eq!(both.segments.len(), 3);
    for sequence in 1..5 {
        scene.restarts(TRACK, 2, 3);
        scene.list_of(TRACK, 2, sequence);
        player.reloads(&scene, V0).await;
    }
    let names: Vec<String> = "0-5 0-6 0-7 1-0 1-1 2-0 2-1 2-2 2-3 2-4"
        .split(' ')
        .map(|name| format!("{name}.ts"))
        .collect();
    assert_eq!(player.names(), names);
    assert_eq!(player.top, (12, 2));
    let far = scene.get("/demo/v0/index.m3u8?_HLS_msn=17").await;
    assert_eq!(far.status(), StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn a_player_that_comes_after_the_restart_gets_the_same_numbers_from_all_renditions() {
    let scene = Scene::new().await;
    scene.headers();
    (4..8).for_each(|sequence| scene.list_of(TRACK, 0, sequence));
    let mut before = Player::default();
    before.reloads(&scene, V0).await;
    scene.restarts(TRACK, 1, 3);
    (0..3).for_each(|sequence| scene.list_of(TRACK, 1, sequence));
    before.reloads(&scene, V0).await;
    scene.list_of(TRACK, 1, 3);
    // The peer receives the other rendition only since the restart.
    let other = TrackIndex(1);
    scene.restarts(other, 1, 3);
    (1..4).for_each(|sequence| scene.list_of(other, 1, sequence));
    let [mut after, mut switched] = [Player::default(), Player::default()];
    let own = after.reloads(&scene, V0).await;
    let switched = switched.reloads(&scene, V1).await;
    let place = |playlist: &MediaPlaylist| {
        let segments = playlist.segments.iter();
        let place = segments.map(|it| (it.sequence, it.discontinuity_sequence, it.uri.clone()));
        place.collect::<Vec<_>>()
    };
    assert_eq!(place(&own), place(&switched));
    assert_eq!(own.media_sequence, 9);
}

#[tokio::test]
async fn renditions_that_end_with_different_segments_continue_without_a_gap() {
    let scene = Scene::new().await;
    let other = TrackIndex(1);
    scene.headers();
    scene.restarts(other, 0, 3);
    (4..8).for_each(|sequence| scene.list_of(TRACK, 0, sequence));
    (4..7).for_each(|sequence| scene.list_of(other, 0, sequence));
    let mut players = [(V0, Player::default()), (V1, Player::default())];
    for (path, player) in &mut players {
        player.reloads(&scene, path).await;
    }
    for track in [TRACK, other] {
        scene.restarts(track, 1, 1);
        scene.list_of(track, 1, 0);
    }
    for ((path, player), expected) in players.iter_mut().zip([8, 7]) {
        let playlist = player.reloads(&scene, path).await;
        assert_eq!(playlist.last_sequence(), Some(expected), "{path}");
        let last = playlist.segments.last().unwrap();
        assert_eq!(last.discontinuity_sequence, 1, "{path}");
    }
}

#[tokio::test]
async fn a_low_latency_playlist_continues_if_the_origin_is_restarted_within_a_segment() {
    let scene = Scene::new().await;
    scene.in_parts();
    scene.part_of(0, (5, 0), b"a");
    scene.part_of(0, (5, 1), b"b");
    scene.state(ObjectKey::segment(PARTS, 0, 5), &[], 2, "#EXTINF:1.0,");
    scene.part_of(0, (6, 0), b"cd");
    let mut player = Player::default();
    player.reloads(&scene, V0).await;
    let hinted = scene.get("/demo/v0/0-6-p1.ts");
    let next = player.reloads(&scene, "/demo/v0/index.m3u8?_HLS_msn=6&_HLS_part=1");
    let restarts = async {
        // By then both requests are usually waiting. Later ones are answered at once.
        tokio::time::sleep(Duration::from_millis(50)).await;
        scene.epoch_in_parts(1);
        scene.part_of(1, (0, 0), b"ef");
    };
    let (hinted, next, ()) = tokio::join!(hinted, next, restarts);
    assert_eq!(hinted.status(), StatusCode::NOT_FOUND, "it never comes");
    // The segment that the origin did not finish ends with its last part.
    let last = next.segments.last().unwrap();
    assert_eq!((last.sequence, last.duration.as_millis()), (6, 500));
    assert_eq!(scene.text("/demo/v0/0-6.ts").await, "cd");
    let newest = next.parts.last().unwrap();
    assert_eq!((newest.sequence, newest.discontinuity_sequence), (7, 1));
    assert_eq!(newest.uri, "http://peer/1-0-p0.ts");
    let text = scene.text(V0).await;
    assert!(text.contains("TYPE=PART,URI=\"1-0-p1.ts\""), "{text}");
    // The same happens again.
    scene.part_of(1, (0, 1), b"gh");
    player.reloads(&scene, "/demo/v0/index.m3u8?_HLS_msn=7&_HLS_part=1").await;
    scene.epoch_in_parts(2);
    scene.part_of(2, (0, 0), b"ij");
    let next = player.reloads(&scene, "/demo/v0/index.m3u8?_HLS_msn=8&_HLS_part=0").await;
    assert_eq!(next.parts.last().unwrap().uri, "http://peer/2-0-p0.ts");
    assert_eq!(player.names(), ["0-5.ts", "0-6.ts", "1-0.ts"]);
    // A player that comes now gets the same playlist.
    let mut late = Player::default();
    assert_eq!(late.reloads(&scene, V0).await, next);
}

#[tokio::test]
async fn reports_have_the_numbers_of_their_renditions() {
    let scene = Scene::new().await;
    scene.in_parts();
    scene.part_of(0, (5, 0), b"ab");
    scene.state(ObjectKey::segment(PARTS, 0, 5), &[], 1, "#EXTINF:0.5,");
    let other = TrackIndex(1);
    scene.list_of(other, 0, 5);
    scene.restarts(other, 0, 3);
    drop(scene.get(V0).await);
    scene.restarts(other, 1, 1);
    scene.list_of(other, 1, 0);
    let text = scene.text(V0).await;
    assert!(text.contains("\"../v1/index.m3u8\",LAST-MSN=6\n"), "{text}");
    let mut player = Player::default();
    let playlist = player.reloads(&scene, V1).await;
    assert_eq!(playlist.last_sequence(), Some(6));
}

/// After the restart, the CDN may have other bytes at the same address.
#[tokio::test]
async fn segments_from_before_the_restart_are_listed_only_while_the_peer_has_them() {
    let scene = Scene::new().await;
    scene.headers();
    (4..8).for_each(|sequence| scene.list_of(TRACK, 0, sequence));
    let mut player = Player::default();
    player.reloads(&scene, V0).await;
    scene.restarts(TRACK, 1, 1);
    scene.list_of(TRACK, 1, 0);
    assert_eq!(player.reloads(&scene, V0).await.media_sequence, 6);
    let object = ObjectKey::segment(TRACK, 0, 6);
    scene.store.apply(Publication::Evicted { object });
    assert_eq!(player.reloads(&scene, V0).await.media_sequence, 7);
}

#[tokio::test]
async fn an_event_that_is_restarted_continues_as_a_live_stream() {
    let scene = Scene::new().await;
    let event = |epoch, end_sequence| TrackHeader {
        epoch,
        end_sequence,
        window_segments: 0,
        lines: vec!["#EXT-X-TARGETDURATION:1".to_owned(), "#EXT-X-PLAYLIST-TYPE:EVENT".to_owned()],
        ..track_header()
    };
    // The CDN does not have older segments.
    let cdn = axum::Router::new().fallback(async || StatusCode::SERVICE_UNAVAILABLE);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let track = format!("http://{}/v0.m3u8", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, cdn).await });
    scene.headers_of(track.clone(), event(0, None));
    (0..3).for_each(|sequence| scene.list_of(TRACK, 0, sequence));
    let first = scene.get(V0).await.text().await.unwrap();
    assert!(first.contains("TYPE:EVENT"), "{first}");
    scene.headers_of(track, event(1, Some(1)));
    scene.list_of(TRACK, 1, 0);
    let mut player = Player::default();
    let all = player.reloads(&scene, V0).await;
    assert_eq!((all.segments.len(), all.lists_all), (4, false));
    // The last number of the new epoch is 1, which the playlist counts as 4.
    assert!(!all.ended);
    scene.list_of(TRACK, 1, 1);
    let all = player.reloads(&scene, V0).await;
    assert_eq!((all.last_sequence(), all.ended), (Some(4), true));
}

/// Without an initialization vector, players use the segment's number.
#[tokio::test]
async fn encrypted_segments_keep_their_initialization_vectors() {
    let scene = Scene::new().await;
    scene.headers();
    scene.list_of(TRACK, 0, 7);
    drop(scene.get(V0).await);
    scene.restarts(TRACK, 1, 3);
    let keys = [
        "#EXT-X-KEY:METHOD=AES-128,URI=\"k\"",
        "#EXT-X-KEY:METHOD=AES-128,URI=\"k\",IV=0x1",
        "#EXT-X-KEY:METHOD=SAMPLE-AES,URI=\"k\",KEYFORMAT=\"com.apple.streamingkeydelivery\"",
    ];
    for (sequence, key) in (10..).zip(keys) {
        scene.list_one(Descriptor {
            key: ObjectKey::segment(TRACK, 1, sequence),
            key_lines: vec![key.to_owned()],
            ..descriptor(sequence, b"x")
        });
    }
    let text = scene.get(V0).await.text().await.unwrap();
    let keys = keys.map(str::to_owned);
    let expected = [format!("{},IV=0x{:032X}", keys[0], 10), keys[1].clone(), keys[2].clone()];
    let listed = text.lines().filter(|line| line.contains("URI="));
    assert_eq!(listed.collect::<Vec<_>>(), expected, "{text}");
}

#[tokio::test]
async fn older_segments_that_become_known_late_are_not_listed_before_what_a_player_has() {
    let scene = Scene::new().await;
    scene.headers();
    (6..8).for_each(|sequence| scene.list_of(TRACK, 0, sequence));
    let mut player = Player::default();
    player.reloads(&scene, V0).await;
    scene.list_of(TRACK, 0, 5);
    let playlist = player.reloads(&scene, V0).await;
    assert_eq!(playlist.media_sequence, 6);
}
