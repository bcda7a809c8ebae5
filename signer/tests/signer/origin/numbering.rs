//! Tests streams that continue, end, or restart their numbering.

use espalier_media::ObjectKind;
use espalier_signer::{FeedEvent, OriginState};

use super::{cmaf, start, start_with, until_state};
use crate::support::{Live, Origin, Reader, Resource, descriptors, headers, segments, wait_for};

#[tokio::test]
async fn a_restarted_numbering_is_a_new_epoch() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish(100..104);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 103).await;
    live.renumber();
    live.publish([0, 1]);
    reader.until_segment(1, 1).await;
    assert_eq!(reader.segment_numbers(1), [0, 1]);
    let header = headers(&reader.events).last().expect("a header");
    assert_eq!((header.epoch, header.from_sequence), (1, 0));
    wait_for("the epoch is in the state", || {
        (signer.watch_state().borrow().tracks[0].epoch == 1).then_some(())
    })
    .await;
    let epochs: Vec<u32> = signer
        .feed()
        .snapshot()
        .iter()
        .filter_map(|statement| {
            statement.statement().as_object().map(|descriptor| descriptor.key.epoch)
        })
        .collect();
    assert_eq!(epochs, [1, 1]);
    until_state(&signer, OriginState::Live).await;
}

#[tokio::test]
async fn reused_numbers_are_a_new_epoch_too() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish(0..4);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 3).await;
    live.renumber();
    live.prefix = "other".to_owned();
    live.publish(0..5);
    reader.until_segment(1, 4).await;
    assert_eq!(reader.segment_numbers(1), [0, 1, 2, 3, 4]);
}

#[tokio::test]
async fn segments_that_get_other_numbers_are_not_signed_again() {
    let origin = Origin::start().await;
    let mut live = cmaf(&origin).remove(0);
    live.publish(10..16);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 15).await;
    origin.put(&live.segment_path(16), Resource::Bytes(live.segment_bytes(16)));
    let text = live.text().replace("SEQUENCE:10", "SEQUENCE:8") + "#EXTINF:1.000,\nseg16.ts\n";
    origin.put_text(&live.path(), &text);
    reader.until_segment(1, 14).await;
    assert_eq!(reader.segment_numbers(1), [14]);
    let newest = segments(&reader.events).last().expect("a segment");
    assert_eq!(newest.uri, origin.url(&live.segment_path(16)));
    // A signer that signs all segments has the same header and the same init section.
    let header = headers(&reader.events).last().expect("a header");
    assert_eq!((header.from_sequence, newest.init_sequence), (8, Some(8)));
}

#[tokio::test]
async fn an_old_answer_is_no_new_epoch() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish(0..4);
    let old = live.text();
    live.publish([4, 5]);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 5).await;
    origin.put_text(&live.path(), &old);
    assert_eq!(
        until_state(&signer, OriginState::Invalid).await,
        "the playlist went back from segment 5 to 3"
    );
    live.publish([6]);
    reader.until_segment(0, 6).await;
    assert_eq!(reader.segment_numbers(0), [0, 1, 2, 3, 4, 5, 6]);
    until_state(&signer, OriginState::Live).await;
}

#[tokio::test]
async fn an_origin_that_stays_back_is_a_new_epoch() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish(0..6);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 5).await;
    live.renumber();
    live.publish(0..3);
    reader.until_segment(1, 2).await;
}

#[tokio::test]
async fn the_end_of_the_stream_is_published_and_withdrawn() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish([1, 2]);
    let signer = start(live.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 2).await;
    live.end();
    reader
        .until("the end", |events| headers(events).any(|header| header.end_sequence == Some(2)))
        .await;
    until_state(&signer, OriginState::Ended).await;
    live.ended = false;
    live.publish([3]);
    reader.until_segment(0, 3).await;
    assert_eq!(headers(&reader.events).last().map(|header| header.end_sequence), Some(None));
}

#[tokio::test]
async fn all_of_what_has_ended_is_signed_but_of_a_live_stream_only_the_end() {
    let origin = Origin::start().await;
    let mut long = Live::new(&origin, "/live/");
    long.window = 40;
    long.publish(0..40);
    let signer = start(long.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 39).await;
    assert_eq!(reader.segment_numbers(0), (28..40).collect::<Vec<_>>());
    long.end();
    let signer = start(long.url());
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 39).await;
    assert_eq!(reader.segment_numbers(0), (0..40).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_restarted_signer_continues_with_equal_bytes() {
    let origin = Origin::start().await;
    let mut tracks = cmaf(&origin);
    for live in &mut tracks {
        live.publish([5, 6, 7]);
    }
    let first = start(origin.url("/cmaf/master.m3u8"));
    let mut reader = Reader::new(&first);
    let newest =
        |events: &[FeedEvent]| segments(events).filter(|d| d.key.sequence == 7).count() == 3;
    reader.until("three tracks", newest).await;
    let before: Vec<_> = reader.statements().map(|signed| signed.encoded().clone()).collect();
    first.shutdown().await;
    let state = first.watch_state().borrow().clone();
    let json = serde_json::to_vec(&state).expect("JSON");
    let state = serde_json::from_slice(&json).expect("a state");
    let second = start_with(origin.url("/cmaf/master.m3u8"), state);
    let mut reader = Reader::new(&second);
    reader.until("three tracks", newest).await;
    assert_eq!(before.len(), 1 + 3 * 5);
    for signed in reader.statements() {
        assert!(before.contains(signed.encoded()), "{signed:?}");
    }
}

#[tokio::test]
async fn init_sections_and_epochs_survive_a_restart() {
    let origin = Origin::start().await;
    let mut tracks = cmaf(&origin);
    let live = &mut tracks[0];
    live.window = 2;
    live.publish([5, 6]);
    let first = start(live.url());
    let mut reader = Reader::new(&first);
    reader.until_segment(0, 6).await;
    live.publish([7, 8]);
    reader.until_segment(0, 8).await;
    first.shutdown().await;
    let state = first.watch_state().borrow().clone();
    let second = start_with(live.url(), state.clone());
    let mut reader = Reader::new(&second);
    reader.until_segment(0, 8).await;
    let init = descriptors(&reader.events).find(|d| d.key.kind == ObjectKind::Init);
    assert_eq!(init.map(|descriptor| descriptor.key.sequence), Some(5));
    second.shutdown().await;
    // The origin restarts while no signer runs.
    live.renumber();
    live.publish([0, 1]);
    let third = start_with(live.url(), state);
    let mut reader = Reader::new(&third);
    reader.until_segment(1, 1).await;
    assert!(reader.segment_numbers(0).is_empty());
}
