//! The input is a stream of MP4. The result must not depend on how its bytes arrive.

use espalier_media::fragment::{Piece, Pieces, Timescale};
use espalier_media::track_format::{TrackFormat, frame_count};
use espalier_media::{Completeness, CompletenessCheck, ObjectKind};

pub(crate) fn run(input: &[u8]) {
    let whole = read(input, input.len().max(1));
    assert_eq!(whole, read(input, 7));
    let mut timescale = None;
    for piece in whole.0 {
        match piece {
            Piece::Init(init) => {
                drop(TrackFormat::read(&init));
                timescale = Timescale::read(&init);
            }
            Piece::Fragment(fragment) => {
                let frames = frame_count(&fragment);
                let timing = timescale.and_then(|it| it.timing(&fragment));
                assert!(timing.is_none() || frames.is_some());
            }
        }
    }
}

fn read(input: &[u8], at_once: usize) -> (Vec<Piece>, [Completeness; 2]) {
    let (mut pieces, mut check) = (Pieces::default(), CompletenessCheck::default());
    let mut all = Vec::new();
    for bytes in input.chunks(at_once) {
        check.push(bytes);
        pieces.push(bytes);
        all.extend(std::iter::from_fn(|| pieces.next_piece().ok()?));
    }
    (all, [ObjectKind::Init, ObjectKind::Segment].map(|kind| check.finish(kind)))
}
