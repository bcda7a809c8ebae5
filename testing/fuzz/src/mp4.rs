//! The input is a stream of MP4. The result must not depend on how its bytes arrive.

use espalier_media::fragment::{Piece, Pieces, Timescale};
use espalier_media::track_format::{TrackFormat, frame_count};
use espalier_media::{Completeness, CompletenessCheck, ObjectKind};

pub(crate) fn run(input: &[u8]) {
    assert_eq!(read(input, input.len().max(1)), read(input, 7));
}

/// Returns the number of pieces, and whether the input is a whole init section or segment.
fn read(input: &[u8], at_once: usize) -> (usize, [Completeness; 2]) {
    let mut pieces = Pieces::default();
    let mut check = CompletenessCheck::default();
    let mut count = 0;
    let mut timescale = None;
    for bytes in input.chunks(at_once) {
        check.push(bytes);
        pieces.push(bytes);
        while let Ok(Some(piece)) = pieces.next_piece() {
            count += 1;
            match piece {
                Piece::Init(init) => {
                    drop(TrackFormat::read(&init));
                    timescale = Timescale::read(&init);
                }
                Piece::Fragment(fragment) => {
                    let timing = timescale.and_then(|timescale| timescale.timing(&fragment));
                    assert!(frame_count(&fragment).is_some() || timing.is_none());
                }
            }
        }
    }
    (count, [ObjectKind::Init, ObjectKind::Segment].map(|kind| check.finish(kind)))
}
