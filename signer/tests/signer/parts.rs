//! Tests origins that list the parts of segments.

use std::time::Duration;

use espalier_media::{
    Descriptor, MasterHeader, ObjectHasher, ObjectKey, ObjectKind, SignedStatement, Statement,
    StatementKey, Track, TrackHeader, TrackIndex, TrackKind,
};
use espalier_signer::{Inserted, OriginState, SignerHandle, StatementWindow};

use crate::low_latency::{LowLatency, PARTS, Style};
use crate::support::{Reader, Resource, descriptors, headers, segments, wait_for};

const TRACK: TrackIndex = TrackIndex(0);

pub(crate) fn sign(live: &LowLatency) -> SignerHandle {
    crate::origin::start(live.origin.url("/live/index.m3u8"))
}

pub(crate) fn parts(events: &[espalier_signer::FeedEvent]) -> impl Iterator<Item = &Descriptor> {
    descriptors(events).filter(|it| it.key.kind == ObjectKind::Part)
}

pub(crate) async fn until_part(reader: &mut Reader, sequence: u64, part: u32) {
    let key = ObjectKey::part(TRACK.parts(), 0, sequence, part);
    reader.until(&format!("part {key}"), |events| parts(events).any(|it| it.key == key)).await;
}

#[tokio::test]
async fn each_part_is_signed_as_soon_as_it_is_there() {
    for ranges in [false, true] {
        let style = Style { ranges, ..Style::default() };
        let mut live = LowLatency::start(style).await;
        let signer = sign(&live);
        let mut reader = Reader::new(&signer);
        // The track of parts begins with the newest complete segment.
        until_part(&mut reader, 2, 3).await;
        for _ in 0..2 * PARTS + 1 {
            let (segment, part) = live.now;
            live.add();
            until_part(&mut reader, segment, part).await;
        }
        let told: Vec<_> = parts(&reader.events).map(|it| it.key).collect();
        let expected = (2..5)
            .flat_map(|segment| (0..PARTS).map(move |part| (segment, part)))
            .chain([(5, 0)])
            .map(|(s, p)| ObjectKey::part(TRACK.parts(), 0, s, p));
        assert_eq!(told, expected.collect::<Vec<_>>(), "ranges: {ranges}");
        let second = parts(&reader.events)
            .find(|it| (it.key.sequence, it.key.part) == (4, 1))
            .expect("it was told");
        let mut hasher = ObjectHasher::of(ObjectKind::Part);
        hasher.push(&LowLatency::part_bytes(4, 1)).expect("short");
        assert_eq!(second.chunk_hashes, hasher.finish().chunk_hashes);
        assert_eq!(second.chunk_count(), 2);
        assert_eq!(second.lines, ["#EXT-X-PART:DURATION=0.25"]);
        assert_eq!(second.program_date_time_ms, Some(1_767_225_604_250));
        assert_eq!(second.byte_range.is_some(), ranges);
        // After the parts of a segment comes the descriptor which states that the segment is
        // complete. It has no bytes of its own.
        let closed: Vec<_> = segments(&reader.events)
            .filter(|it| it.key.track == TRACK.parts())
            .map(|it| (it.key.sequence, it.length))
            .collect();
        assert_eq!(closed, [(2, 0), (3, 0), (4, 0)]);
        let header = headers(&reader.events).find(|it| it.track == TRACK.parts());
        let target = header.expect("a header").target_duration;
        assert_eq!(target.as_millis(), 250);
        let names = signer.status().tracks.into_iter().map(|it| it.name);
        assert_eq!(names.collect::<Vec<_>>(), ["main", "main-parts"]);
        // There is one blocking request for each part.
        let hits = live.origin.log();
        let polls = hits.iter().filter(|hit| hit.path == "/live/index.m3u8").count();
        assert!(polls <= 2 + 2 * PARTS as usize + 2, "{polls} polls");
    }
}

#[tokio::test]
async fn segments_that_are_not_their_parts_are_carried_whole() {
    let style = Style { extra: b"more", ..Style::default() };
    let mut live = LowLatency::start(style).await;
    let signer = sign(&live);
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 2).await;
    // One segment alone may have been read incompletely.
    (0..PARTS).for_each(|_| live.add());
    let mut status = signer.watch_status();
    let noticed = status.wait_for(|now| now.origin.problem.contains("from their parts"));
    let noticed = tokio::time::timeout(crate::support::DEADLINE, noticed).await;
    let state = noticed.expect("in time").expect("a signer").origin.state;
    assert_eq!(state, OriginState::Live);
    (0..PARTS).for_each(|_| live.add());
    reader.until_segment(0, 4).await;
    assert_eq!(parts(&reader.events).count(), 0);
}

#[tokio::test]
async fn parts_end_where_segments_come_without_and_come_again() {
    let mut live = LowLatency::start(Style::default()).await;
    let signer = sign(&live);
    until_part(&mut Reader::new(&signer), 2, 3).await;
    live.add_bare();
    wait_for("the track of parts is gone", || (signer.status().tracks.len() == 1).then_some(()))
        .await;
    for _ in 0..2 * PARTS {
        live.add();
    }
    // New subscribers receive the new parts, and a header according to which the track has not
    // ended.
    let mut reader = Reader::new(&signer);
    until_part(&mut reader, 5, 3).await;
    let header = headers(&reader.events).filter(|it| it.track == TRACK.parts());
    assert_eq!(header.last().expect("a header").end_sequence, None);
}

#[tokio::test]
async fn parts_end_where_the_origin_does_not_hold_requests() {
    let mut live = LowLatency::start(Style::default()).await;
    let signer = sign(&live);
    let mut reader = Reader::new(&signer);
    until_part(&mut reader, 2, 3).await;
    let text = live.text().replace("#EXTM3U\n", "#EXTM3U\n# does not wait\n");
    live.origin.put_text("/live/index.m3u8", &text);
    wait_for("the track of parts is gone", || {
        let status = signer.status();
        let is_explained = status.origin.problem.contains("does not hold requests");
        (status.tracks.len() == 1 && is_explained).then_some(())
    })
    .await;
    for _ in 0..PARTS {
        live.add();
    }
    reader.until_segment(0, 3).await;
    assert_eq!(parts(&reader.events).count(), PARTS as usize);
}

#[tokio::test]
async fn a_redirected_request_is_held_too() {
    let mut live = LowLatency::start(Style::default()).await;
    let target = "/live/index.m3u8";
    let redirect = Resource::Redirect(target.to_owned());
    live.origin.put("/entry.m3u8", redirect);
    let signer = crate::origin::start(live.origin.url("/entry.m3u8"));
    let mut reader = Reader::new(&signer);
    until_part(&mut reader, 2, 3).await;
    for _ in 0..PARTS {
        let (segment, part) = live.now;
        live.add();
        until_part(&mut reader, segment, part).await;
    }
    let log = live.origin.log();
    let mut polls = log.iter().filter(|hit| hit.path == target);
    assert!(polls.any(|hit| hit.waits_for.is_some()), "{log:?}");
}

#[test]
fn a_new_master_header_leaves_the_parts_alone() {
    let track = Track {
        index: TRACK,
        name: "main".to_owned(),
        uri: "https://cdn.example/main.m3u8".to_owned(),
        bandwidth_bps: 1,
        kind: TrackKind::Variant,
        group: String::new(),
        plays_with: Vec::new(),
        default_rendition: true,
        backup_uris: Vec::new(),
    };
    let master = |revision| {
        Statement::Master(MasterHeader {
            revision,
            tracks: vec![track.clone()],
            playlist: String::new(),
        })
    };
    let header = |track| {
        Statement::Track(TrackHeader {
            track,
            epoch: 0,
            from_sequence: 1,
            target_duration: Duration::from_millis(250),
            lines: Vec::new(),
            window_segments: 6,
            end_sequence: None,
        })
    };
    let gone = TrackIndex(1).parts();
    let statements = [master(1), header(TRACK.parts()), header(gone), master(2)];
    let mut window = StatementWindow::default();
    for statement in statements {
        let key = StatementKey::from_seed(&[1; 32]);
        let signed = SignedStatement::sign(statement, &key).expect("it is short");
        assert_eq!(window.insert(signed), Inserted::New);
    }
    let tracks = window.snapshot().into_iter().filter_map(|signed| match signed.statement() {
        Statement::Track(header) => Some(header.track),
        Statement::Master(_) | Statement::Object(_) => None,
    });
    assert_eq!(tracks.collect::<Vec<_>>(), [TRACK.parts()]);
}
