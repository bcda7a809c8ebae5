//! Tests origins that list whole segments, which the signer cuts into parts while they are being
//! written.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use axum::body::Bytes;
use espalier_media::fragment::samples::{fragment, init};
use espalier_media::{ObjectKey, ObjectKind, StatementKey, TrackIndex};
use espalier_signer::{Signer, SignerConfig, SignerHandle, SignerState};
use tokio::sync::watch;

use crate::low_latency::{LowLatency, Style};
use crate::support::{
    Origin, Reader, Resource, anywhere, descriptors, headers, segments, wait_for,
};

const TRACK: TrackIndex = TrackIndex(0);
/// The number of fragments in a segment. Each lasts half a second.
const FRAGMENTS: u32 = 4;
const PLAYLIST: &str = "/live/index.m3u8";

fn cutting_signer(origin: &Origin) -> SignerHandle {
    Signer::start(SignerConfig {
        origin: espalier_signer::Origin::open(origin.url(PLAYLIST)),
        key: StatementKey::from_seed(&[9; 32]),
        state: SignerState::default(),
        client: anywhere().cutting_segments(true),
    })
    .expect("a signer")
}

/// A packager whose newest segment can be read while it is being written.
struct Packager {
    origin: Origin,
    /// The segment that is being written.
    number: u32,
    written: Vec<u8>,
    /// Whether responses continue with the bytes that are written later. Otherwise the segment is a
    /// growing file, and a response has the bytes so far.
    chunked: bool,
    writer: watch::Sender<Bytes>,
    /// The segment with which the clock of the media starts at zero again.
    restarted: u32,
    /// The segments with which another init section begins, and its file name.
    maps: BTreeMap<u32, &'static str>,
}

impl Packager {
    async fn start(chunked: bool) -> Self {
        let origin = Origin::start().await;
        origin.put("/live/init.mp4", Resource::Bytes(init().into()));
        let mut packager = Self {
            origin,
            number: 0,
            written: Vec::new(),
            chunked,
            writer: watch::Sender::default(),
            restarted: 0,
            maps: BTreeMap::new(),
        };
        for _ in 0..3 {
            (0..FRAGMENTS).for_each(|_| packager.write());
            packager.list();
        }
        packager
    }

    fn sign(&self) -> SignerHandle {
        cutting_signer(&self.origin)
    }

    fn path(&self) -> String {
        format!("/live/{}.m4s", self.number)
    }

    /// Writes another fragment.
    fn write(&mut self) {
        let length = u32::try_from(fragment(0, true).len()).expect("short");
        let place = u32::try_from(self.written.len()).expect("short") / length;
        let begin = ((self.number - self.restarted) * FRAGMENTS + place) * 500;
        self.written.extend(fragment(begin, place == 0));
        let bytes = Bytes::copy_from_slice(&self.written);
        if self.chunked {
            if place == 0 {
                self.writer = watch::Sender::default();
                let growing = Resource::Growing(self.writer.subscribe());
                self.origin.put(&self.path(), growing);
            }
            self.writer.send_replace(bytes);
        } else {
            self.origin.put(&self.path(), Resource::Bytes(bytes));
        }
    }

    /// Writes another fragment, and waits until the signer has read it.
    async fn write_until_read(&mut self) {
        let path = self.path();
        let before = self.origin.hits(&path);
        self.write();
        // A second request for a growing file shows that the first one has read the earlier bytes.
        let requests = before + if self.chunked { 1 } else { 2 };
        let is_read = || (self.origin.hits(&path) >= requests).then_some(());
        wait_for(&format!("{path} is read"), is_read).await;
    }

    /// Completes the segment and lists it in the playlist.
    fn list(&mut self) {
        let whole = Resource::Bytes(Bytes::from(std::mem::take(&mut self.written)));
        self.writer = watch::Sender::default();
        self.origin.put(&self.path(), whole);
        self.number += 1;
        self.write_playlist();
    }

    fn write_playlist(&self) {
        let first = self.number.saturating_sub(7);
        let mut text = format!(
            "#EXTM3U\n# does not wait\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:{first}\n#EXT-X-MAP:URI=\"init.mp4\"\n"
        );
        for number in first..self.number {
            if number > 0 && number == self.restarted {
                text += "#EXT-X-DISCONTINUITY\n";
            }
            if let Some(init) = self.maps.get(&number) {
                let _infallible = writeln!(text, "#EXT-X-MAP:URI=\"{init}\"");
            }
            let _infallible = writeln!(text, "#EXTINF:2.0,\n{number}.m4s");
        }
        self.origin.put_text(PLAYLIST, &text);
    }
}

/// Returns an init section with half as many ticks per second as that of [`init`].
fn slow_init() -> Vec<u8> {
    let mut bytes = init();
    let mut places = bytes.windows(4);
    let at = places.position(|it| it == 1_000_u32.to_be_bytes()).expect("a timescale");
    bytes[at..at + 4].copy_from_slice(&500_u32.to_be_bytes());
    bytes
}

#[tokio::test]
async fn segments_are_offered_in_parts_while_they_are_written() {
    for chunked in [true, false] {
        let mut packager = Packager::start(chunked).await;
        let signer = packager.sign();
        let mut reader = Reader::new(&signer);
        reader.until_segment(0, 2).await;
        // Parts are only signed after a comparison of one segment with its parts.
        packager.write_until_read().await;
        (1..FRAGMENTS).for_each(|_| packager.write());
        packager.list();
        for part in 0..FRAGMENTS {
            packager.write();
            let key = ObjectKey::part(TRACK.parts(), 0, 4, part);
            let what = format!("part {key}, chunked: {chunked}");
            let is_told = |events: &[_]| descriptors(events).any(|it| it.key == key);
            reader.until(&what, is_told).await;
        }
        packager.list();
        let is_whole = |events: &[_]| {
            segments(events).any(|it| it.key == ObjectKey::segment(TRACK.parts(), 0, 4))
        };
        reader.until("segment 4 is said to be whole", is_whole).await;
        let parts: Vec<_> = descriptors(&reader.events)
            .filter(|it| it.key.kind == ObjectKind::Part)
            .map(|it| (it.key.sequence, it.key.part))
            .collect();
        let expected = (3..5).flat_map(|number| (0..FRAGMENTS).map(move |part| (number, part)));
        assert_eq!(parts, expected.collect::<Vec<_>>(), "chunked: {chunked}");
    }
}

#[tokio::test]
async fn the_parts_go_on_after_the_playlist_has_failed() {
    for written in [0, 2] {
        let mut packager = Packager::start(false).await;
        let signer = packager.sign();
        let mut reader = Reader::new(&signer);
        reader.until_segment(0, 2).await;
        let whole = |number| {
            let key = ObjectKey::segment(TRACK.parts(), 0, number);
            move |events: &[_]| descriptors(events).any(|it| it.key == key)
        };
        for _ in 0..FRAGMENTS {
            packager.write_until_read().await;
        }
        packager.list();
        reader.until("segment 3 in parts", whole(3)).await;
        for _ in 0..written {
            packager.write_until_read().await;
        }
        packager.origin.put(PLAYLIST, Resource::Status(503));
        let has_problem = || !signer.status().origin.problem.is_empty();
        wait_for("the problem", || has_problem().then_some(())).await;
        packager.write_playlist();
        wait_for("its end", || (!has_problem()).then_some(())).await;
        for _ in written..FRAGMENTS {
            packager.write_until_read().await;
        }
        packager.list();
        reader.until("segment 4 in parts", whole(4)).await;
        let parts = headers(&reader.events).filter(|it| it.track.is_parts());
        let ended = parts.filter(|it| it.end_sequence.is_some()).count();
        assert_eq!(ended, 0, "{written} fragments were written");
    }
}

#[tokio::test]
async fn the_playlist_is_read_on_while_an_init_section_is_missing() {
    let mut packager = Packager::start(true).await;
    let signer = packager.sign();
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 2).await;
    packager.maps.insert(3, "missing.mp4");
    (0..FRAGMENTS).for_each(|_| packager.write());
    packager.list();
    let is_requested = || (packager.origin.hits("/live/missing.mp4") > 0).then_some(());
    wait_for("a request for the init section", is_requested).await;
    packager.maps.insert(4, "init.mp4");
    (0..FRAGMENTS).for_each(|_| packager.write());
    packager.list();
    reader.until_segment(0, 4).await;
    let whole: Vec<_> = segments(&reader.events)
        .filter(|it| !it.key.track.is_parts())
        .map(|it| it.key.sequence)
        .collect();
    assert_eq!(whole, [0, 1, 2, 4]);
}

#[tokio::test]
async fn parts_do_not_get_the_init_section_from_before_a_restart() {
    let mut packager = Packager::start(false).await;
    let signer = packager.sign();
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 2).await;
    for number in 3..7 {
        if number == 5 {
            // The playlist does not show the restart before it lists the new segment.
            let other = [&init()[..], b"\0\0\0\x08free"].concat();
            let other = Resource::Bytes(other.into());
            packager.origin.put("/live/other.mp4", other);
            packager.restarted = number;
            packager.maps.insert(number, "other.mp4");
        }
        for _ in 0..FRAGMENTS {
            packager.write_until_read().await;
        }
        packager.list();
        let whole = match number {
            // Parts are only signed after a comparison of one segment with its parts.
            3 | 5 => ObjectKey::segment(TRACK, 0, number.into()),
            _ => ObjectKey::segment(TRACK.parts(), 0, number.into()),
        };
        let is_told = |events: &[_]| descriptors(events).any(|it| it.key == whole);
        reader.until(&format!("segment {whole}"), is_told).await;
    }
    let objects = || descriptors(&reader.events);
    let part = |number| {
        let key = ObjectKey::part(TRACK.parts(), 0, number, 0);
        objects().find(|it| it.key == key)
    };
    let init = |number| {
        let key = part(number)?.init_key();
        Some(objects().find(|it| Some(it.key) == key)?.uri.clone())
    };
    assert_eq!(init(4), Some(packager.origin.url("/live/init.mp4")));
    assert!(part(5).is_none(), "{:?}", part(5));
    assert_eq!(init(6), Some(packager.origin.url("/live/other.mp4")));
}

#[tokio::test]
async fn parts_have_their_own_duration_after_a_restart_with_the_same_init_file() {
    for are_listed_at_once in [false, true] {
        let mut packager = Packager::start(false).await;
        let signer = packager.sign();
        let mut reader = Reader::new(&signer);
        reader.until_segment(0, 2).await;
        for number in 3..7 {
            if number == 5 {
                let slow = Resource::Bytes(slow_init().into());
                packager.origin.put("/live/init.mp4", slow);
                packager.restarted = number;
            }
            // After the restart, each fragment lasts a second.
            let fragments = if number < 5 { FRAGMENTS } else { FRAGMENTS / 2 };
            for _ in 0..fragments {
                if number == 5 && are_listed_at_once {
                    packager.write();
                } else {
                    packager.write_until_read().await;
                }
            }
            packager.list();
            if number == 4 && are_listed_at_once {
                // The signer does not see the playlist before it also lists the next segment.
                continue;
            }
            let whole = ObjectKey::segment(TRACK, 0, number.into());
            let is_told = |events: &[_]| descriptors(events).any(|it| it.key == whole);
            reader.until(&format!("segment {whole}"), is_told).await;
        }
        let whole = ObjectKey::segment(TRACK.parts(), 0, 6);
        let is_told = |events: &[_]| descriptors(events).any(|it| it.key == whole);
        let what = format!("{whole} in parts, listed at once: {are_listed_at_once}");
        reader.until(&what, is_told).await;
    }
}

#[tokio::test]
async fn an_origin_without_growing_segments_is_read_as_ever() {
    let mut packager = Packager::start(false).await;
    let signer = packager.sign();
    let mut reader = Reader::new(&signer);
    for number in 3..8 {
        (0..FRAGMENTS).for_each(|_| packager.written.extend(fragment(0, true)));
        packager.list();
        reader.until_segment(0, number).await;
    }
    assert_eq!(signer.status().tracks.len(), 1, "there are no parts");
    assert!(signer.status().origin.problem.is_empty());
}

#[tokio::test]
async fn an_origin_with_parts_of_its_own_is_asked_to_hold_requests() {
    let mut live = LowLatency::start(Style::default()).await;
    let signer = cutting_signer(&live.origin);
    wait_for("a track of parts", || (signer.status().tracks.len() == 2).then_some(())).await;
    live.add();
    wait_for("a request for the next part", || {
        live.origin.log().iter().find_map(|hit| hit.waits_for)
    })
    .await;
}
