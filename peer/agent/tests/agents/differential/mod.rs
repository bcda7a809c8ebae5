//! Compares generated streams at the origin with the same streams through a peer. Tags, dates,
//! keys, init sections, sequence numbers and bytes must be the same.

mod stream;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::stream::{Stream, serve};
use self::view::{read, read_master};
use crate::support::peer::Peer;
use crate::support::{Node, Origin, wait_for};

/// How many streams are played. Each has different features.
const STREAMS: u64 = 24;
/// How many are played at the same time. With more, a slow machine falls behind the origins.
const AT_ONCE: usize = 8;
/// How many segments of each stream are compared at least.
const SEGMENTS: usize = 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_player_sees_through_a_peer_what_the_origin_has() {
    let streams: Vec<Arc<Stream>> = (0..STREAMS).map(|seed| Arc::new(Stream::new(seed))).collect();
    let base = serve(streams.clone()).await;
    for streams in streams.chunks(AT_ONCE) {
        let compared = streams.iter().map(|stream| {
            let uri = format!("{base}/{}/{}", stream.seed, stream.entry());
            tokio::spawn(play(Arc::clone(stream), uri))
        });
        futures::future::try_join_all(compared).await.unwrap();
    }
}

/// Plays a stream through a peer and compares each of its tracks.
async fn play(stream: Arc<Stream>, uri: String) {
    let node = Node::start(&Origin::elsewhere(uri.clone())).await;
    let peer = Peer::start(&node).await;
    node.assign_tracks(&peer.id, stream.tracks());
    let local = format!("http://{}/demo", peer.agent.local_address().unwrap());
    if stream.tracks() == ["main"] {
        compare(&stream, uri, format!("{local}/main/index.m3u8")).await;
    } else {
        let here = format!("{local}/master.m3u8");
        let (lines, here) =
            wait_for("a master playlist", || async { read_master(&here).await.ok() }).await;
        let (expected, there) = read_master(&uri).await.unwrap();
        assert_eq!(lines, expected, "{stream:?}");
        let tracks = there.into_iter().zip(here);
        let compared = tracks.map(|(there, here)| compare(&stream, there, here));
        futures::future::join_all(compared).await;
    }
    peer.agent.shutdown().await;
}

/// Compares each segment that a peer lists with the same segment at the origin.
async fn compare(stream: &Stream, uri: String, local: String) {
    wait_for(&format!("a playlist of {stream:?}"), || async { read(&local).await.ok() }).await;
    let mut seen = BTreeMap::new();
    let mut expected = BTreeMap::new();
    let mut dates = 0;
    while seen.len() < SEGMENTS {
        let there = read(&uri).await.unwrap();
        let here = read(&local).await.unwrap();
        dates += here.ranges.len();
        for range in &here.ranges {
            let known = there.ranges.contains(range) || stream.has_range(range);
            assert!(known, "{stream:?}: nobody wrote {range}");
        }
        expected.extend(there.segments.into_iter().map(|segment| (segment.sequence, segment)));
        for segment in here.segments {
            // One side may still list a segment that the other has already removed.
            if let Some(expected) = expected.get(&segment.sequence) {
                assert_eq!(&segment, expected, "{stream:?}");
                seen.insert(segment.sequence, segment);
            }
        }
        tokio::time::sleep(stream::RHYTHM).await;
    }
    assert_eq!(dates > 0, stream.has_ranges(), "{stream:?}");
}
