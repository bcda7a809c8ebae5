//! Tests origins whose first answer is not their last: unfinished files, limits, ended sessions, and
//! another type of playlist.

use std::time::Duration;

use axum::body::Bytes;
use espalier_media::ObjectKind;
use espalier_signer::OriginState;

use super::{start, until_state};
use crate::support::{Live, Origin, Reader, Resource, descriptors, segments, wait_for, whole_init};

fn master_of(live: &Live) -> String {
    format!("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\n{}\n", live.url())
}

#[tokio::test]
async fn an_init_section_is_read_until_it_has_a_whole_movie() {
    let whole = whole_init("of a track");
    for length in [0, whole.len() - 1] {
        let origin = Origin::start().await;
        origin.put("/live/init.mp4", Resource::Bytes(whole.slice(..length)));
        let mut live = Live::new(&origin, "/live/");
        live.head += "#EXT-X-MAP:URI=\"init.mp4\"\n";
        live.publish(1..4);
        let signer = start(live.url());
        let mut reader = Reader::new(&signer);
        let problem = until_state(&signer, OriginState::Unreachable).await;
        assert_eq!(problem, "the init section of segment 1: the file is incomplete");
        origin.put("/live/init.mp4", Resource::Bytes(whole.clone()));
        reader.until_segment(0, 3).await;
        let inits = descriptors(&reader.events).filter(|it| it.key.kind == ObjectKind::Init);
        let lengths: Vec<u64> = inits.map(|it| it.length).collect();
        assert_eq!(lengths, [whole.len() as u64]);
    }
}

#[tokio::test]
async fn a_segment_that_ends_within_a_packet_is_read_again() {
    let origin = Origin::start().await;
    let whole = Bytes::from([&[0x47][..], &[1; 187]].concat().repeat(500));
    let mut live = Live::new(&origin, "/live/");
    live.head = live.head.replace("DURATION:1", "DURATION:4");
    live.publish(1..6);
    origin.put("/live/seg1.ts", Resource::Bytes(whole.slice(..2_048)));
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    let is_read = || (origin.hits("/live/seg1.ts") > 0).then_some(());
    wait_for("the first read", is_read).await;
    origin.put("/live/seg1.ts", Resource::Bytes(whole.clone()));
    reader.until_segment(0, 1).await;
    let signed = segments(&reader.events).next().expect("a segment");
    assert_eq!(signed.length, whole.len() as u64);
}

#[tokio::test]
async fn nothing_is_requested_before_the_time_in_retry_after() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish([1]);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 1).await;
    origin.put(&live.path(), Resource::TooMany { retry_after: 6 });
    let problem = until_state(&signer, OriginState::Unreachable).await;
    assert_eq!(problem, "HTTP 429: the origin limits the number of requests");
    let refused = origin.log().len();
    live.publish([2]);
    reader.until_segment(0, 2).await;
    let log = origin.log();
    assert!(log[refused].at - log[refused - 1].at >= Duration::from_secs(6));
}

#[tokio::test]
async fn a_session_that_has_ended_is_replaced() {
    for status in [401, 403] {
        let origin = Origin::start().await;
        let mut old = Live::new(&origin, "/session1/");
        old.publish(1..4);
        origin.put_text("/master.m3u8", &master_of(&old));
        let signer = start(origin.url("/master.m3u8"));
        let mut reader = Reader::new(&signer);
        reader.until_segment(0, 3).await;
        let mut new = Live::new(&origin, "/session2/");
        new.same_as = Some(Box::new(old.clone()));
        new.publish(1..5);
        origin.put_text("/master.m3u8", &master_of(&new));
        origin.put(&old.path(), Resource::Status(status));
        // Without a reason, the master playlist is read again after the tests' deadline.
        reader.until_segment(0, 4).await;
    }
}

#[tokio::test]
async fn the_track_continues_when_a_master_playlist_comes_and_goes() {
    let origin = Origin::start().await;
    let mut alone = Live::new(&origin, "/live/");
    alone.publish(1..4);
    let signer = start(alone.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 3).await;
    let mut variant = Live::new(&origin, "/high/");
    variant.publish(50..53);
    origin.put_text(&alone.path(), &master_of(&variant));
    reader.until_segment(1, 52).await;
    alone.publish([4]);
    reader.until_segment(2, 4).await;
    assert!(segments(&reader.events).all(|it| it.key.track.0 == 0));
    let master = signer.master().expect("a master header");
    assert_eq!((master.revision, master.tracks[0].name.as_str()), (3, "main"));
}
