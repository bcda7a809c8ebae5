//! Estimates the work of decoding a viewer's message before it is decoded.
//!
//! An empty entry of a list takes two bytes on the wire, next to nothing with gzip, and hundreds of
//! bytes in memory. The services check the lengths of lists, but only after all entries exist.

use core::any::TypeId;

use prost::bytes::Buf as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::v1;

/// What a message may cost. The largest valid one, an `Open` with 512 KiB of children, costs 45,000.
const BUDGET: usize = 50_000;
/// The cost of a nested message. Any other field costs 1.
const NESTED: usize = 10;

/// The fields of a message that are messages, and the same for each of those.
struct Shape(&'static [(u32, Shape)]);

const FLAT: Shape = Shape(&[]);
const OPEN: Shape = Shape(&[(7, FLAT)]);
const PEER_MESSAGE: Shape = Shape(&[(1, OPEN), (5, FLAT)]);

/// Whether decoding these bytes costs more than any valid message. Only the messages that callers
/// without an API token can send are examined.
pub(crate) fn is_excessive<T: 'static>(bytes: &[u8]) -> bool {
    let shapes = [
        (TypeId::of::<v1::PeerMessage>(), PEER_MESSAGE),
        (TypeId::of::<v1::SendRequest>(), Shape(&[(3, PEER_MESSAGE)])),
        (TypeId::of::<v1::AttachRequest>(), Shape(&[(1, OPEN)])),
        (TypeId::of::<v1::MeasureRequest>(), Shape(&[(6, FLAT)])),
    ];
    let mut cost = 0;
    if let Some((_, shape)) = shapes.iter().find(|(kind, _)| *kind == TypeId::of::<T>()) {
        add_cost(bytes, shape, &mut cost);
    }
    cost > BUDGET
}

/// Stops at the budget, or at malformed bytes, which the decoder reports.
fn add_cost(mut bytes: &[u8], shape: &Shape, cost: &mut usize) -> Option<()> {
    while bytes.has_remaining() && *cost <= BUDGET {
        let (number, kind) = decode_key(&mut bytes).ok()?;
        match shape.0.iter().find(|it| it.0 == number && kind == WireType::LengthDelimited) {
            Some((_, nested)) => {
                let length = decode_varint(&mut bytes).ok()?.try_into().ok()?;
                let (message, rest) = bytes.split_at_checked(length)?;
                *cost += NESTED;
                add_cost(message, nested, cost)?;
                bytes = rest;
            }
            None => {
                *cost += 1;
                skip_field(kind, number, &mut bytes, DecodeContext::default()).ok()?;
            }
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    fn excessive<T: Message + 'static>(message: T) -> bool {
        is_excessive::<T>(&message.encode_to_vec())
    }

    fn opening(open: &v1::Open) -> [bool; 3] {
        let message = v1::PeerMessage { kind: Some(v1::peer_message::Kind::Open(open.clone())) };
        [
            excessive(v1::AttachRequest { open: Some(open.clone()) }),
            excessive(v1::SendRequest { messages: vec![message.clone()], ..Default::default() }),
            excessive(message),
        ]
    }

    #[test]
    fn long_lists_of_empty_entries_are_found_at_any_depth() {
        let (many, names) = (100_000, vec![String::new(); 100_000]);
        let messages = vec![Default::default(); many];
        assert!(excessive(v1::SendRequest { messages, ..Default::default() }));
        let measurements = vec![Default::default(); many];
        assert!(excessive(v1::MeasureRequest { measurements, ..Default::default() }));
        let wanted = v1::WantTracks { tracks: names.clone(), parts: false };
        assert!(excessive(v1::PeerMessage {
            kind: Some(v1::peer_message::Kind::WantTracks(wanted))
        }));
        let edge = v1::HeldEdge { children: names.clone(), ..Default::default() };
        for open in [
            v1::Open { tracks: names, ..Default::default() },
            v1::Open { held: vec![Default::default(); many], ..Default::default() },
            v1::Open { held: vec![edge], ..Default::default() },
        ] {
            assert_eq!(opening(&open), [true; 3]);
        }
    }

    #[test]
    fn the_largest_valid_message_passes() {
        let edge = v1::HeldEdge {
            track: "v".to_owned(),
            source: Some(Default::default()),
            standby: Some(Default::default()),
            children: vec!["00c0ffee00c0ffee".to_owned(); 28],
            stripe: 7,
        };
        let open = v1::Open { held: vec![edge; 1_024], ..Default::default() };
        assert!(open.encoded_len() > 512 * 1_024);
        assert_eq!(opening(&open), [false; 3]);
    }
}
