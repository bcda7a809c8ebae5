//! Tests what is signed of each object that an origin lists.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use espalier_media::{ByteRange, ObjectKey, TrackIndex};
use espalier_signer::{FeedEvent, OriginState};
use tokio::sync::Semaphore;

use super::{cmaf, start};
use crate::support::{Live, Origin, Reader, Resource, descriptors, headers, segments, wait_for};

#[tokio::test]
async fn a_media_playlist_is_signed_object_by_object() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish(10..14);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 13).await;
    live.publish([14]);
    reader.until_segment(0, 14).await;

    assert_eq!(reader.segment_numbers(0), [10, 11, 12, 13, 14]);
    for descriptor in segments(&reader.events) {
        let bytes = live.segment_bytes(descriptor.key.sequence);
        assert_eq!(descriptor.length, bytes.len() as u64);
        for (index, chunk) in (0..).zip(bytes.chunks(espalier_media::CHUNK_SIZE)) {
            let index = espalier_media::ChunkIndex(index);
            assert_eq!(descriptor.verify_chunk(index, chunk), Ok(()));
        }
    }
    let master = signer.master().expect("a master header");
    assert_eq!((master.tracks.len(), master.tracks[0].name.as_str()), (1, "main"));
    assert!(master.playlist.is_empty());
    assert_eq!(headers(&reader.events).next().map(|header| header.window_segments), Some(4));
    let status = signer.status();
    assert_eq!(status.origin.state, OriginState::Live);
    assert_eq!(status.tracks[0].newest_sequence, Some(14));
    assert_eq!(status.tracks[0].target_duration, Duration::from_secs(1));
    assert!(status.tracks[0].rate_bps > 8 * 70_000, "{:?}", status.tracks);
    // The first new segments are read twice, and one of them once more in a trial.
    let reads = [10, 11, 12, 13, 14].map(|number| origin.hits(&live.segment_path(number)));
    assert_eq!(reads, [1, 1, 1, 3, 2]);
    assert!(origin.log().iter().all(|hit| hit.peer == "signer"));
    signer.shutdown().await;
}

#[tokio::test]
async fn objects_are_announced_before_they_are_signed() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish([1]);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 1).await;
    live.publish([2]);
    reader.until_segment(0, 2).await;
    let key = ObjectKey::segment(TrackIndex(0), 0, 2);
    let announced = reader.events.iter().position(|event| {
        matches!(event, FeedEvent::Announce(a) if a.key == key && a.uri == origin.url("/live/seg2.ts"))
    });
    let signed = reader.events.iter().position(|event| {
        matches!(event, FeedEvent::Statement(s) if s.statement().as_object().is_some_and(|d| d.key == key))
    });
    assert!(announced.expect("announced") < signed.expect("signed"));
}

#[tokio::test]
async fn statements_leave_in_order_though_a_download_is_slow() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    let gate = Arc::new(Semaphore::new(0));
    live.publish([1, 2, 3]);
    origin.put("/live/seg2.ts", Resource::Gated(live.segment_bytes(2), Arc::clone(&gate)));
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    wait_for("segment 3 read", || (origin.hits("/live/seg3.ts") == 1).then_some(())).await;
    reader.until_segment(0, 1).await;
    assert_eq!(reader.segment_numbers(0), [1]);
    gate.add_permits(1);
    reader.until_segment(0, 3).await;
    assert_eq!(reader.segment_numbers(0), [1, 2, 3]);
}

#[tokio::test]
async fn byte_ranges_are_objects_of_their_own() {
    for whole in [false, true] {
        let origin = Origin::start().await;
        let bytes: Bytes = (0..200_000u32).map(|i| (i % 251) as u8).collect::<Vec<_>>().into();
        let all =
            if whole { Resource::Whole(bytes.clone()) } else { Resource::Bytes(bytes.clone()) };
        origin.put("/live/all.mp4", all);
        origin.put_text(
            "/live/index.m3u8",
            "#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXT-X-MAP:URI=\"all.mp4\",BYTERANGE=\"500@0\"\n\
             #EXTINF:1,\n#EXT-X-BYTERANGE:100000@500\nall.mp4\n\
             #EXTINF:1,\n#EXT-X-BYTERANGE:99000\nall.mp4\n",
        );
        let signer = start(origin.url("/live/index.m3u8"));
        let mut reader = Reader::new(&signer);
        reader.until_segment(0, 1).await;
        let objects: Vec<_> = descriptors(&reader.events).collect();
        let ranges: Vec<_> = objects.iter().filter_map(|d| d.byte_range).collect();
        let range = |offset, length| ByteRange { offset, length };
        assert_eq!(ranges, [range(0, 500), range(500, 100_000), range(100_500, 99_000)]);
        let first = &bytes[500..500 + espalier_media::CHUNK_SIZE];
        assert_eq!(objects[1].verify_chunk(espalier_media::ChunkIndex(0), first), Ok(()));
        // The init section and the newest segment are read twice.
        assert_eq!(origin.hits("/live/all.mp4"), 5);
    }
}

#[tokio::test]
async fn a_resource_shorter_than_its_range_is_given_up() {
    let origin = Origin::start().await;
    origin.put_text("/live/all.mp4", "short");
    let mut live = Live::new(&origin, "/live/");
    live.list(1, "#EXT-X-BYTERANGE:100@0\n");
    origin.put_text("/live/seg1.ts", "short");
    live.publish([2]);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 2).await;
    assert_eq!(reader.segment_numbers(0), [2]);
}

#[tokio::test]
async fn encrypted_segments_are_untouched_and_keys_never_asked_for() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish_with(1, "#EXT-X-KEY:METHOD=AES-128,URI=\"key/1\"\n");
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 1).await;
    let descriptor = segments(&reader.events).next().expect("a segment");
    let uri = origin.url("/live/key/1");
    assert_eq!(descriptor.key_lines, [format!("#EXT-X-KEY:METHOD=AES-128,URI=\"{uri}\"")]);
    assert_eq!(descriptor.length, live.segment_bytes(1).len() as u64);
    assert_eq!(origin.hits("/live/key/1"), 0);
}

#[tokio::test]
async fn cues_and_late_date_ranges_arrive() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish_with(1, "#EXT-X-CUE-OUT:DURATION=30\n");
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 1).await;
    // Add the date range now, to a segment that is already listed.
    let date_range = "#EXT-X-DATERANGE:ID=\"x\",START-DATE=\"2026-11-23T07:00:00Z\"";
    live.listed[0].1 += &format!("{date_range}\n");
    live.publish([2]);
    reader.until_segment(0, 2).await;
    let lines: Vec<_> =
        segments(&reader.events).map(|descriptor| descriptor.lines.clone()).collect();
    assert_eq!(lines[0], ["#EXT-X-CUE-OUT:DURATION=30", "#EXTINF:1.000,"]);
    assert_eq!(lines[1], ["#EXTINF:1.000,"]);
    let last = headers(&reader.events).last().expect("a header");
    assert!(last.lines.iter().any(|line| line == date_range), "{last:?}");
}

#[tokio::test]
async fn gaps_are_described_and_not_read() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish([1]);
    live.list(2, "#EXT-X-GAP\n");
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 2).await;
    assert_eq!(origin.hits("/live/seg2.ts"), 0);
    assert_eq!(segments(&reader.events).last().map(|descriptor| descriptor.length), Some(0));
}

#[tokio::test]
async fn cmaf_with_renditions_and_init_sections() {
    let origin = Origin::start().await;
    let mut tracks = cmaf(&origin);
    for live in &mut tracks {
        live.publish([5, 6]);
    }
    let signer = start(origin.url("/cmaf/master.m3u8"));
    let mut reader = Reader::new(&signer);
    reader
        .until("segment 6 of three tracks", |events| {
            segments(events).filter(|descriptor| descriptor.key.sequence == 6).count() == 3
        })
        .await;
    let master = signer.master().expect("a master header");
    let names: Vec<&str> = master.tracks.iter().map(|track| track.name.as_str()).collect();
    assert_eq!(names, ["v0", "v1", "a0"]);
    assert!(master.playlist.contains("URI=\"a0/index.m3u8\""), "{}", master.playlist);
    assert!(master.playlist.contains("\nv0/index.m3u8\n"), "{}", master.playlist);
    for track in &master.tracks {
        let keys: Vec<ObjectKey> = descriptors(&reader.events)
            .map(|descriptor| descriptor.key)
            .filter(|key| key.track == track.index)
            .collect();
        let index = track.index;
        let expected = [
            ObjectKey::init(index, 0, 5),
            ObjectKey::segment(index, 0, 5),
            ObjectKey::segment(index, 0, 6),
        ];
        assert_eq!(keys, expected);
    }
    assert!(segments(&reader.events).all(|descriptor| descriptor.init_sequence == Some(5)));
    for name in ["hi", "lo", "en"] {
        assert_eq!(origin.hits(&format!("/cmaf/{name}/init.mp4")), 1);
    }
}
